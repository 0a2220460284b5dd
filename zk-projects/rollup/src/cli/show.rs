//! The overview of a rollup.

use std::fmt;

use alloy_primitives::Address;
use application::{Amount, Profile, Result};
use chain::{Event, Snapshot};
use serde::Serialize;
use smart_contracts::abi::Rollup;

use super::deployment::Deployed;
use super::{NAME, user};
use crate::ledger::Ledger;
use crate::operation::{OUTSIDE, Operation};
use crate::operator::Store;

#[derive(Serialize)]
pub(super) struct Overview {
    frozen: bool,
    waiting_requests: usize,
    /// The transfers that no batch contains yet; `None` without the operator's store.
    pending: Option<Vec<String>>,
    accounts: Vec<AccountRow>,
    batches: Vec<BatchRow>,
}

#[derive(Serialize)]
struct AccountRow {
    account: u16,
    balance: Amount,
    /// The ether that waits for `withdraw`.
    owed: Amount,
    owner: Address,
}

#[derive(Serialize)]
struct BatchRow {
    gas: u64,
    operations: Vec<String>,
}

impl Overview {
    pub(super) fn read(profile: &Profile) -> Result<Self> {
        let (chain, ledger) = &Deployed::from_profile(profile)?.read()?;
        let state = ledger.state()?;

        let accounts = ledger.openings().iter().filter_map(|opening| {
            let number = opening.account;
            let account = state.accounts().get(number).ok()?;
            let is_paid_out = ledger.is_paid_out(&opening.request);
            Some(user::owed(chain, ledger, number).map(|owed| AccountRow {
                account: number,
                balance: Amount(if is_paid_out { 0 } else { account.balance }),
                owed,
                owner: opening.request.sender,
            }))
        });

        let batches = batch_gas(chain, ledger)?
            .into_iter()
            .zip(&ledger.batches)
            .map(|(gas, operations)| BatchRow {
                gas,
                operations: operations.iter().filter_map(describe).collect(),
            });

        let store = profile.store_handle(NAME);
        let plan = store
            .was_used()
            .then(|| store.with(|engine| Ok(Store::new(engine, ledger).plan(ledger)?)));

        Ok(Self {
            frozen: ledger.frozen,
            waiting_requests: ledger.waiting().len(),
            pending: plan.and_then(Result::ok).map(|plan| {
                plan.transfers()
                    .filter_map(|transfer| describe(&transfer))
                    .collect()
            }),
            accounts: accounts.collect::<Result<_>>()?,
            batches: batches.collect(),
        })
    }
}

/// Returns the gas of each batch. The batches of one transaction get equal shares.
fn batch_gas(chain: &Snapshot, ledger: &Ledger) -> Result<Vec<u64>> {
    let is_batch = |event: &&Event| event.decode::<Rollup::Batch>(ledger.contract).is_some();
    let batches = Vec::from_iter(ledger.events.iter().filter(is_batch));

    let mut gas = Vec::new();
    for group in batches.chunk_by(|a, b| a.transaction == b.transaction) {
        let share = chain.gas_of(group[0])? / group.len() as u64;
        gas.extend(group.iter().map(|_| share));
    }
    Ok(gas)
}

pub(super) fn describe(operation: &Operation) -> Option<String> {
    let amount = Amount(operation.amount);
    match (operation.from, operation.to) {
        (OUTSIDE, OUTSIDE) => None,
        (OUTSIDE, to) => Some(format!("deposit of {amount} to {to}")),
        (from, OUTSIDE) => Some(format!("{amount} from {from} to outside")),
        (from, to) => Some(format!("{amount} from {from} to {to}")),
    }
}

impl fmt::Display for Overview {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "{:>7} {:>12} {:>12}  owner",
            "account", "ether", "to withdraw"
        )?;
        for AccountRow {
            account,
            balance,
            owed,
            owner,
        } in &self.accounts
        {
            writeln!(out, "{account:>7} {balance:>12} {owed:>12}  {owner}")?;
        }

        writeln!(
            out,
            "\n{:>7} {:>12} {:>8}  operations",
            "batch", "gas", "gas each"
        )?;
        for (number, BatchRow { gas, operations }) in (1..).zip(&self.batches) {
            let each = gas / operations.len().max(1) as u64;
            writeln!(
                out,
                "{number:>7} {gas:>12} {each:>8}  {}",
                operations.join("; ")
            )?;
        }
        writeln!(out, "\nAn ordinary transfer costs 21000 gas.")?;

        if self.frozen {
            return writeln!(out, "The rollup is frozen.");
        }
        writeln!(
            out,
            "Deposits and exits that wait for a batch: {}",
            self.waiting_requests
        )?;
        match self.pending.as_deref() {
            None => writeln!(
                out,
                "Transfers that wait for a batch: unknown without the operator's store"
            ),
            Some([]) => writeln!(out, "Transfers that wait for a batch: none"),
            Some(pending) => writeln!(
                out,
                "Transfers that wait for a batch: {}",
                pending.join("; ")
            ),
        }
    }
}
