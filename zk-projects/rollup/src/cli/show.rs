//! The overview of a rollup.

use std::fmt;

use alloy_primitives::Address;
use application::{Amount, Profile, Result};
use serde::Serialize;
use smart_contracts::abi::Rollup;
use smart_contracts::evm::{Evm, Event};

use super::{store, user};
use crate::ledger::Ledger;
use crate::operation::Operation;

#[derive(Serialize)]
pub(super) struct Overview {
    frozen: bool,
    waiting_requests: usize,
    /// The transfers that no batch contains yet; `None` if the store cannot be read.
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
    pub(super) fn of(profile: &Profile, ledger: &Ledger) -> Result<Self> {
        let state = ledger.state()?;
        let accounts = ledger.openings().filter_map(|(number, opening)| {
            let account = state.accounts().get(number).ok()?;
            Some(user::owed(profile, ledger, number).map(|owed| AccountRow {
                account: number,
                balance: Amount(if ledger.is_paid_out(opening) {
                    0
                } else {
                    account.balance
                }),
                owed,
                owner: opening.sender,
            }))
        });
        let batches =
            batch_gas(profile.chain(), ledger)
                .zip(&ledger.batches)
                .map(|(gas, operations)| BatchRow {
                    gas,
                    operations: operations.iter().filter_map(describe).collect(),
                });
        let plan = store(profile, ledger).and_then(|store| Ok(store.plan(ledger)?));
        Ok(Self {
            frozen: ledger.frozen,
            waiting_requests: ledger.waiting().len(),
            pending: plan.ok().map(|plan| {
                plan.transfers()
                    .filter_map(|transfer| describe(&transfer))
                    .collect()
            }),
            accounts: accounts.collect::<Result<_>>()?,
            batches: batches.collect(),
        })
    }
}

/// Returns the gas of each batch.
pub(super) fn batch_gas(chain: &Evm, ledger: &Ledger) -> impl Iterator<Item = u64> {
    let is_batch = |event: &&Event| event.decode::<Rollup::Batch>(ledger.contract).is_some();
    chain
        .events()
        .iter()
        .filter(is_batch)
        .map(|event| event.gas)
}

pub(super) fn describe(operation: &Operation) -> Option<String> {
    let amount = Amount(operation.amount);
    match (operation.from, operation.to) {
        (0, 0) => None,
        (0, to) => Some(format!("deposit of {amount} to {to}")),
        (from, 0) => Some(format!("{amount} from {from} to outside")),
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
                "Transfers that wait for a batch: unknown, because the store cannot be read"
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
