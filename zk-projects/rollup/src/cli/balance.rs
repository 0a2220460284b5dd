//! `rollup balance`: a wallet's ether at one block, without the operator.

use std::fmt;
use std::time::Instant;

use application::{Amount, Error, ProfileArgs, Report, Result, notice};
use serde::Serialize;

use super::deployment::Deployed;
use super::outbox::Outbox;
use super::user;
use crate::operation::{Transfer, Wallet};

/// Reports the balance; with `wait`, as soon as the wallet does not wait for a batch.
pub(super) fn run(place: &ProfileArgs, wallet: &Wallet, wait: bool) -> Result<Report> {
    // Opening the profile sends the transactions again that a reorganisation has removed.
    let profile = place.open()?;
    let rollup = Deployed::from_profile(&profile)?;
    let timeout = profile.node_options().timeout;
    drop(profile);

    let mut balance = Balance::read(&rollup, wallet)?;
    let began = Instant::now();
    if wait && balance.is_waiting() {
        notice("Waiting for the operator's batch ...");
    }
    while wait && balance.is_waiting() {
        if began.elapsed() > timeout {
            return Err(Error::new(
                "the batch has not come within --timeout: wait again, repeat a `send` that failed, or leave with `zk-prove rollup exit`",
            ));
        }
        std::thread::sleep(rollup.reader.network().block_time() / 2);
        balance = Balance::read(&rollup, wallet)?;
    }

    balance.warnings.iter().for_each(notice);
    Report::new(&balance)
}

#[derive(Default, Serialize)]
struct Balance {
    block: u64,
    balance: Amount,
    /// The ether that waits for `withdraw`.
    owed: Amount,
    waiting_deposits: Amount,
    /// The sum of the transfers from this directory that wait only for a batch.
    waiting_transfers: Amount,
    /// The sum of the further transfers, which come after an unused nonce.
    blocked_transfers: Amount,
    exit_waiting: bool,
    frozen: bool,
    warnings: Vec<String>,
}

impl Balance {
    fn read(rollup: &Deployed, wallet: &Wallet) -> Result<Self> {
        let (chain, ledger) = rollup.read()?;
        let state = ledger.state()?;
        let outbox = Outbox::load(&rollup.reader, &ledger, wallet)?;

        let mut total = Self {
            block: chain.block().number,
            frozen: ledger.frozen,
            warnings: outbox.warnings(),
            ..Self::default()
        };

        for opening in user::openings(&ledger, wallet)? {
            let account = opening.account;
            if ledger.is_paid_out(&opening.request) {
                continue;
            }

            total.balance.0 += state
                .accounts()
                .get(account)
                .map_or(0, |account| account.balance);
            total.owed.0 += user::owed(&chain, &ledger, account)?.0;
            total.waiting_deposits.0 += ledger.waiting_deposits(account);
            total.exit_waiting |= ledger.has_waiting_exit(account);

            let ready = total_amount(&outbox.ready(account));
            let pending = total_amount(&outbox.pending(account));
            total.waiting_transfers.0 += ready;
            total.blocked_transfers.0 += pending - ready;
        }
        Ok(total)
    }

    fn is_waiting(&self) -> bool {
        !self.frozen
            && (self.exit_waiting || self.waiting_deposits.0 > 0 || self.waiting_transfers.0 > 0)
    }
}

impl fmt::Display for Balance {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "You have {} ether in the rollup.", self.balance)?;

        for (label, amount) in [
            ("Ready for `withdraw`", self.owed),
            ("Deposits that wait for a batch", self.waiting_deposits),
            (
                "Your transfers that wait for a batch",
                self.waiting_transfers,
            ),
            (
                "Your transfers that wait until a new `send` replaces an undone one",
                self.blocked_transfers,
            ),
        ] {
            if amount.0 > 0 {
                writeln!(out, "{label}: {amount} ether")?;
            }
        }

        if self.frozen {
            writeln!(
                out,
                "The rollup is frozen: only `zk-prove rollup exit` can move ether."
            )?;
        } else if self.exit_waiting {
            writeln!(out, "Your exit waits for the operator.")?;
        }
        Ok(())
    }
}

fn total_amount(transfers: &[Transfer]) -> u128 {
    transfers
        .iter()
        .map(|transfer| transfer.operation.amount)
        .sum()
}
