//! The transfers that a wallet has signed.
//!
//! A transfer is saved here before the operator sees it. A repeated command therefore finds it, and
//! does not sign the same payment with a second nonce, whatever the operator says.

use application::{Amount, Error, Profile, ProfileReader, Report, Result, write_private};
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
    fn pays(&self, ledger: &Ledger, operation: Operation) -> bool {
        let own = self.transfer.operation;
        (own.to, own.amount) == (operation.to, operation.amount) && !ledger.is_stale(&self.transfer)
    }
}

impl<'l> Outbox<'l> {
    /// Reads a wallet's transfers. Forgets the settled ones, except those whose command the user
    /// may repeat: the last one, and the unfinished ones. Keeps the stale ones for a warning.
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
        entries.retain(|entry| {
            let transfer = &entry.transfer;
            let is_executed = ledger
                .outcome(transfer)
                .is_some_and(|outcome| outcome.is_executed);
            let may_be_repeated = !entry.is_finished || last == Some(*transfer);
            ledger.is_stale(transfer)
                || !ledger.is_settled(transfer)
                || (is_executed && may_be_repeated)
        });

        Ok(Self {
            ledger,
            file,
            entries,
        })
    }

    /// Returns the pending transfers of an account, ordered by nonce.
    pub(super) fn pending(&self, account: u16) -> Vec<Transfer> {
        let mut transfers = Vec::from_iter(self.entries.iter().map(|entry| entry.transfer));
        transfers.retain(|transfer| {
            transfer.operation.from == account && self.ledger.is_pending(transfer)
        });
        transfers.sort_by_key(|transfer| transfer.nonce);
        transfers
    }

    /// Returns the pending transfers up to the first gap in their nonces. A stale transfer leaves
    /// such a gap, and the next new transfer fills it.
    pub(super) fn ready(&self, account: u16) -> Vec<Transfer> {
        let numbered = self
            .pending(account)
            .into_iter()
            .zip(self.ledger.nonce(account)..);
        numbered
            .map_while(|(transfer, nonce)| (transfer.nonce == nonce).then_some(transfer))
            .collect()
    }

    /// Returns a warning for each stale transfer.
    pub(super) fn warnings(&self) -> Vec<String> {
        let transfers = self.entries.iter().map(|entry| &entry.transfer);
        let stale = transfers.filter(|transfer| self.ledger.is_stale(transfer));
        stale
            .map(|transfer| warning(self.ledger, transfer))
            .collect()
    }

    /// Adds a pending transfer that a copy of the wallet has signed in another directory.
    pub(super) fn adopt(&mut self, &transfer: &Transfer) {
        let known = self.pending(transfer.operation.from);
        if known.iter().all(|known| known.nonce != transfer.nonce) {
            let entry = Entry {
                transfer,
                is_finished: true,
            };
            self.entries.insert(0, entry);
        }
    }

    /// Returns the last transfer if it makes the same payment, its command has not finished, and it
    /// is not cancelled.
    pub(super) fn interrupted(&self, operation: Operation) -> Option<Transfer> {
        let last = self.entries.last()?;
        if last.is_finished || !last.pays(self.ledger, operation) {
            return None;
        }

        let outcome = self.ledger.outcome(&last.transfer);
        let is_cancelled = outcome.is_some_and(|outcome| !outcome.is_executed);
        (!is_cancelled).then_some(last.transfer)
    }

    /// Fails if a remembered transfer makes the same payment.
    pub(super) fn refuse_repetition(&self, operation: Operation) -> Result<()> {
        let Some(same) = self
            .entries
            .iter()
            .rfind(|entry| entry.pays(self.ledger, operation))
        else {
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

    /// Saves a new transfer. Forgets the stale ones, except those that stay on hold.
    pub(super) fn add(&mut self, profile: &Profile, &transfer: &Transfer) -> Result<()> {
        self.entries.retain(|Entry { transfer: old, .. }| {
            let is_replaced =
                (old.operation.from, old.nonce) == (transfer.operation.from, transfer.nonce);
            !self.ledger.is_stale(old) || (is_on_hold(self.ledger, old) && !is_replaced)
        });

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

/// Returns whether a stale transfer has a number that is free, so that its user can get it again.
fn is_on_hold(ledger: &Ledger, transfer: &Transfer) -> bool {
    let Operation { from, to, .. } = transfer.operation;
    // Accounts are numbered without gaps, so if either one is missing, the higher one is.
    ledger.opening(from.max(to)).is_none() && ledger.outcome(transfer).is_none()
}

fn warning(ledger: &Ledger, stale: &Transfer) -> String {
    let is_executed = ledger
        .outcome(stale)
        .is_some_and(|outcome| outcome.is_executed);
    let state = if is_executed && ledger.is_signed(stale) {
        "A batch contains it nevertheless: see who was paid with `zk-prove rollup show`"
    } else if is_on_hold(ledger, stale) {
        "It is on hold until the account is back, or a new transfer takes its place"
    } else {
        "It is not paid, and you keep the ether: send it again"
    };

    let amount = Amount(stale.operation.amount);
    let to = stale.operation.to;
    format!(
        "warning: a reorganisation has changed an account of your transfer of {amount} ether to account {to}. {state}."
    )
}
