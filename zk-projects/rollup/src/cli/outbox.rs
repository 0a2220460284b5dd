//! The transfers that a wallet has signed.
//!
//! A transfer is saved here before the operator sees it. A repeated command therefore finds it, and
//! does not sign the same payment with a second nonce, whatever the operator says.

use application::{Error, Profile, ProfileReader, Report, Result, write_private};
use serde::{Deserialize, Serialize};

use super::receiver::address;
use crate::ledger::Ledger;
use crate::operation::{Operation, Transfer, Wallet};

const FOLDER: &str = "rollup-outbox";

pub(super) struct Outbox<'l> {
    ledger: &'l Ledger,
    file: String,
    /// The oldest comes first.
    entries: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    transfer: Transfer,
    /// False until the command that signed the transfer, or its repetition, has printed its
    /// success.
    is_finished: bool,
}

impl Entry {
    fn pays(&self, operation: Operation) -> bool {
        let own = self.transfer.operation;
        (own.to, own.amount) == (operation.to, operation.amount)
    }
}

impl<'l> Outbox<'l> {
    /// Reads a wallet's transfers. Forgets the settled ones, except those whose command the user
    /// may repeat: the last one, and the unfinished ones.
    pub(super) fn load(
        reader: &ProfileReader,
        ledger: &'l Ledger,
        wallet: &Wallet,
    ) -> Result<Self> {
        let file = format!("{}-{}.json", ledger.contract, address(wallet));
        let path = reader.directory().join(FOLDER).join(&file);
        let mut entries: Vec<Entry> = Vec::new();
        if path.try_exists().map_err(Error::file(&path))? {
            let damaged = "the file is damaged: look for your last transfer with `zk-prove rollup show`, and then remove the file";
            let parsed = serde_json::from_slice(&reader.file(FOLDER, &file)?);
            entries = parsed.map_err(|_| Error::file(&path)(damaged))?;
        }
        let last = entries.last().map(|entry| entry.transfer);
        entries.retain(
            |Entry {
                 transfer,
                 is_finished,
             }| {
                let is_executed = ledger.outcome(transfer).is_some_and(|it| it.is_executed);
                let may_be_repeated = !is_finished || last == Some(*transfer);
                !ledger.is_settled(transfer) || (is_executed && may_be_repeated)
            },
        );
        Ok(Self {
            ledger,
            file,
            entries,
        })
    }

    /// Returns the transfers of an account whose nonces no batch has used, ordered by nonce.
    pub(super) fn pending(&self, account: u16) -> Vec<Transfer> {
        let mut transfers = Vec::from_iter(self.entries.iter().map(|entry| entry.transfer));
        transfers.retain(|it| it.operation.from == account && self.ledger.outcome(it).is_none());
        transfers.sort_by_key(|transfer| transfer.nonce);
        transfers
    }

    /// Adds a pending transfer that a copy of the wallet has signed in another directory.
    pub(super) fn adopt(&mut self, transfer: Transfer) {
        let known = self.pending(transfer.operation.from);
        if known.iter().all(|known| known.nonce != transfer.nonce) {
            self.entries.insert(
                0,
                Entry {
                    transfer,
                    is_finished: true,
                },
            );
        }
    }

    /// Returns the last transfer if it makes the same payment, its command has not finished, and it
    /// is not cancelled.
    pub(super) fn interrupted(&self, operation: Operation) -> Option<Transfer> {
        let last = self
            .entries
            .last()
            .filter(|it| !it.is_finished && it.pays(operation))?;
        let outcome = self.ledger.outcome(&last.transfer);
        outcome
            .is_none_or(|it| it.is_executed)
            .then_some(last.transfer)
    }

    /// Fails if a remembered transfer makes the same payment.
    pub(super) fn refuse_repetition(&self, operation: Operation) -> Result<()> {
        let Some(same) = self.entries.iter().rfind(|entry| entry.pays(operation)) else {
            return Ok(());
        };
        let state = match self.ledger.outcome(&same.transfer) {
            None => "is already waiting for a batch",
            Some(outcome) if outcome.is_executed => "is already in a batch",
            Some(_) => "was cancelled, but a reorganisation can still undo that",
        };
        Err(Error::new(format_args!(
            "the same transfer {state}: to pay a second time, pass --again"
        )))
    }

    /// Saves a new transfer.
    pub(super) fn add(&mut self, profile: &Profile, transfer: Transfer) -> Result<()> {
        self.entries.push(Entry {
            transfer,
            is_finished: false,
        });
        profile.write_file(FOLDER, &self.file, &serde_json::to_vec(&self.entries)?)
    }

    /// Marks the last transfer as finished, once `report` is printed.
    pub(super) fn finish(mut self, profile: &Profile, report: Report) -> Result<Report> {
        if let Some(last) = self.entries.last_mut() {
            last.is_finished = true;
        }
        let path = profile.reader().directory().join(FOLDER).join(&self.file);
        let bytes = serde_json::to_vec(&self.entries)?;
        // If this fails, the next equal command says that it does not pay again.
        profile.after_printing(report, move || drop(write_private(&path, &bytes)))
    }
}
