//! The addresses of users. Users do not name an account by its number, because a wrong digit or a
//! reorganisation would pay a stranger.

use std::str::FromStr;

use alloy_primitives::{Address, U256};
use application::{Error, Result, parse_address};
use smart_contracts::words::word;

use crate::ledger::Ledger;
use crate::operation::{OUTSIDE, Wallet};

/// The receiver of a transfer.
#[derive(Debug, Clone, Copy)]
pub(super) enum Receiver {
    /// The account that an Ethereum account has opened. If it has several wallets, the [`tag`]
    /// chooses one.
    Owner(Address, Option<u32>),
    /// Account 0.
    Outside,
}

/// Returns the end of a public key. It can be short, because it only tells the wallets of one owner
/// apart.
fn tag([x, _]: [U256; 2]) -> u32 {
    x.wrapping_to()
}

/// Returns the address to which others can send ether.
pub(super) fn address(wallet: &Wallet) -> String {
    format!(
        "{}-{:08x}",
        wallet.owner(),
        tag(wallet.public_key().map(word))
    )
}

impl FromStr for Receiver {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        const FORM: &str = "expected `outside`, or the address that `zk-prove rollup address` prints for the receiver";
        match text.split_once('-') {
            None if text == "outside" => Ok(Self::Outside),
            _ if !text.starts_with("0x") => Err(FORM),
            None => Ok(Self::Owner(parse_address(text)?, None)),
            Some((owner, tag)) => {
                let tag = u32::from_str_radix(tag, 16).map_err(|_| FORM)?;
                Ok(Self::Owner(parse_address(owner)?, Some(tag)))
            }
        }
    }
}

impl Receiver {
    /// Returns the number of the receiver's account, which may not be final.
    pub(super) fn account(self, ledger: &Ledger) -> Result<u16> {
        let Self::Owner(owner, wanted) = self else {
            return Ok(OUTSIDE);
        };

        let mut openings = ledger.openings().iter().filter(|opening| {
            opening.request.sender == owner
                && wanted.is_none_or(|wanted| wanted == tag(opening.request.key))
        });
        let Some(first) = openings.next() else {
            return Err(Error::new(
                "the receiver has no account in the rollup: check the address, or ask the receiver to deposit first",
            ));
        };

        if openings.any(|other| other.request.key != first.request.key) {
            return Err(Error::new(format_args!(
                "{owner} has several wallets: pass the whole address that `zk-prove rollup address` prints for the receiver"
            )));
        }
        Ok(first.account)
    }
}
