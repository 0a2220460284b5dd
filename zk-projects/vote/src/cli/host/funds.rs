//! The ether that the organiser needs. The time of an open vote cannot be stopped, so the account
//! must be able to pay for all ballots before it opens.

use alloy_primitives::Address;
use application::{Amount, Error, Result, Snapshot};

/// Rounded gas of the deployment.
pub(super) const DEPLOYMENT_GAS: u128 = 5_000_000;
/// Rounded gas of one trustee's calls, of closing the vote, and of the tally.
const TRUSTEE_GAS: u128 = 1_400_000;
const BALLOT_GAS: u128 = 330_000;
/// Factor by which the price of gas may rise during the vote.
const PRICE_MARGIN: u128 = 2;

/// Returns the gas that a deployed vote needs up to its result.
pub(super) fn voting_gas(voters: usize) -> u128 {
    TRUSTEE_GAS + BALLOT_GAS * voters as u128
}

/// Checks that an account can pay for `gas`, even if its price doubles.
pub(super) fn require(chain: &Snapshot, account: Address, gas: u128) -> Result<()> {
    let needed = chain.gas_price()?.saturating_mul(PRICE_MARGIN * gas);
    if chain.balance(account)?.saturating_to::<u128>() >= needed {
        return Ok(());
    }

    // A round amount stays the same while the price moves a little.
    let round = needed.next_multiple_of(Amount::whole(1).0 / 100);
    Err(Error::new(format_args!(
        "{account} has too little ether: fill it up to {} ether, because it pays for the contract and all ballots",
        Amount(round)
    )))
}
