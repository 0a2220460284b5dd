//! The ERC-20 token that backs a pool.

use alloy_primitives::{Address, U256};
use application::{Error, Profile, Result, Snapshot, chain, notice};
use smart_contracts::abi::DemoToken::mintCall;

use super::amount::Decimals;

alloy_sol_types::sol! {
    function decimals() returns (uint8);
    function balanceOf(address account) returns (uint256);
    function allowance(address owner, address spender) returns (uint256);
    function approve(address spender, uint256 amount);
}

/// A token contract.
#[derive(Debug, Clone, Copy)]
pub(super) struct Token {
    pub(super) address: Address,
    pub(super) decimals: Decimals,
    /// True if everyone can mint the token.
    pub(super) is_demo: bool,
}

impl Token {
    pub(super) fn demo(address: Address) -> Self {
        Self {
            address,
            decimals: Decimals(18),
            is_demo: true,
        }
    }

    /// Asks a token for its decimals.
    pub(super) fn read(chain: &Snapshot, address: Address) -> Result<Self> {
        let decimals = match chain.view(address, &decimalsCall {}) {
            // The function is optional in ERC-20. A network error must not count as its absence.
            Err(chain::Error::Reverted { .. }) => 0,
            answer => answer?,
        };
        Ok(Self {
            address,
            decimals: Decimals(decimals),
            is_demo: false,
        })
    }

    /// Checks that the contract at `address` answers like a token.
    pub(super) fn check(chain: &Snapshot, address: Address) -> Result<()> {
        let call = allowanceCall {
            owner: address,
            spender: address,
        };
        match chain.view(address, &call) {
            Ok(_) => Self::read(chain, address).map(drop),
            Err(chain::Error::Reverted { .. } | chain::Error::NoContract(_)) => {
                Err(Error::new(format_args!(
                    "{address} is not an ERC-20 token on this chain: check --token and --rpc-url"
                )))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the balance of the user's account, in the smallest unit.
    pub(super) fn balance(&self, profile: &Profile) -> Result<u128> {
        let call = balanceOfCall {
            account: profile.sender()?,
        };
        Ok(profile.latest()?.view(self.address, &call)?.saturating_to())
    }

    /// Fails unless the user's account has `units`.
    pub(super) fn require(&self, profile: &Profile, units: u128) -> Result<()> {
        let balance = self.balance(profile)?;
        if balance >= units {
            return Ok(());
        }

        let account = profile.sender()?;
        let balance = self.decimals.show(balance);
        let advice = if self.is_demo {
            "use `token mint`"
        } else {
            "add tokens to the account"
        };
        Err(Error::new(format_args!(
            "{account} has only {balance} tokens: deposit less, or {advice}"
        )))
    }

    /// Creates demo tokens in the user's account.
    pub(super) fn mint(&self, profile: &mut Profile, units: u128) -> Result<()> {
        let to = profile.sender()?;
        let amount = U256::from(units);
        profile.call(self.address, &mintCall { to, amount })?;
        Ok(())
    }

    /// Lets `pool` take at least `units` from the user's account.
    ///
    /// A new allowance is unlimited, because simultaneous deposits would overwrite each other's
    /// exact ones. The pool takes tokens only from the caller of `deposit`.
    pub(super) fn approve(&self, profile: &mut Profile, pool: Address, units: u128) -> Result<()> {
        let owner = profile.sender()?;
        let spender = pool;
        let allowed = profile
            .latest()?
            .view(self.address, &allowanceCall { owner, spender })?;
        if allowed >= U256::from(units) {
            return Ok(());
        }

        if !self.is_demo {
            notice(
                "Giving the pool an unlimited allowance. It takes tokens only when you deposit.",
            );
        }

        let approval = |amount| approveCall { spender, amount };
        // Some tokens change an allowance only from or to 0.
        if !allowed.is_zero() {
            profile.call(self.address, &approval(U256::ZERO))?;
        }
        profile.call(self.address, &approval(U256::MAX))?;
        Ok(())
    }
}
