//! The ether that the organiser needs. The time of an open vote cannot be stopped, so the account
//! must be able to pay for all ballots before it opens.

use alloy_primitives::Address;
use application::{Amount, Error, Report, Result, Snapshot};
use chain::Workload;

/// One trustee's calls, closing the vote, and the tally.
const TRUSTEE: Workload = Workload {
    proofs: 2,
    new_slots: 16,
    storage_accesses: 260,
};
const BALLOT: Workload = Workload {
    proofs: 1,
    new_slots: 1,
    storage_accesses: 20,
};
/// Factor by which the price of gas may rise during the vote.
const PRICE_MARGIN: u128 = 2;

/// Returns the gas in the report of a simulated deployment.
pub(super) fn deployment_gas(dry_run: &Report) -> Result<u64> {
    let mut fields: serde_json::Value = serde_json::from_str(&dry_run.json)?;
    Ok(serde_json::from_value(fields["gas"].take())?)
}

/// Returns the gas that a deployed vote needs up to its result.
pub(super) fn voting_gas(chain: &Snapshot, voters: usize) -> Result<u64> {
    Ok(chain.estimate_gas(TRUSTEE)? + chain.estimate_gas(BALLOT)? * voters as u64)
}

/// Checks that an account can pay for `gas`, even if its price doubles.
pub(super) fn require(chain: &Snapshot, account: Address, gas: u64) -> Result<()> {
    let needed = chain
        .gas_price()?
        .saturating_mul(PRICE_MARGIN * u128::from(gas));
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
