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

/// Returns the gas limit of the deployment, from the report of its simulation.
pub(super) fn deployment_gas(chain: &Snapshot, dry_run: &Report) -> Result<u64> {
    let mut fields: serde_json::Value = serde_json::from_str(&dry_run.json)?;
    let gas = serde_json::from_value(fields["gas"].take())?;
    Ok(chain.max_gas_limit(gas)?)
}

/// Returns the sum of the gas limits of a deployed vote's calls, up to its result.
pub(super) fn voting_gas(chain: &Snapshot, voters: usize) -> Result<u64> {
    let limit = |workload| chain.max_gas_limit(chain.estimate_gas(workload)?);
    Ok(limit(TRUSTEE)? + limit(BALLOT)? * voters as u64)
}

/// Checks that an account can send transactions whose gas limits add up to `gas`. A node accepts a
/// transaction only if its sender could pay for the whole limit at the highest offered price.
pub(super) fn require(chain: &Snapshot, account: Address, gas: u64) -> Result<()> {
    let needed = chain.max_gas_price()?.saturating_mul(gas.into());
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
