//! The transactions of earlier commands, and what the user knows about them.
//!
//! A user who has not seen a command's result is likely to repeat the command. So an outcome counts
//! as reported only at the end of the command that has printed it. Until then, a transaction with
//! the same description is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::path::PathBuf;
use std::sync::{MutexGuard, PoisonError};
use std::time::Instant;

use super::Node;
use super::journal::{Entry, Journal, Verdict};
use super::progress::{self, notice};
use super::send::{follow, resend};
use super::status::{Outcome, Status, UNDECIDED, require_no_gap, status};
use crate::{Error, Finality, Receipt, Result, Signer};

/// Number of block times for which a command waits for the open transactions of earlier ones.
const PATIENCE: u32 = 3;
/// Number of blocks for which a transaction on a local chain stays in the journal, even if it is
/// final: `anvil_reorg` also replaces final blocks.
const LOCAL_DEPTH: u64 = 64;

/// The outcomes that this process has learnt, and that the journal does not call reported yet.
#[derive(Debug, Default)]
pub(super) struct Unreported {
    /// Entries that stay locked, so that simultaneous commands do not take them for interrupted.
    own: Vec<(Entry, Verdict)>,
    /// Abandoned entries whose outcome was printed.
    printed: BTreeMap<PathBuf, Verdict>,
}

fn unreported(node: &Node) -> MutexGuard<'_, Unreported> {
    node.unreported
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn keep_until_reported(node: &Node, mut entry: Entry, verdict: Verdict) {
    if entry.record.transaction.is_repeatable {
        // After an error, the next command reports the outcome again.
        let _ = entry.report(verdict);
    } else {
        unreported(node).own.push((entry, verdict));
    }
}

pub(super) fn mark_reported(node: &Node) -> Result<()> {
    let Unreported { own, printed } = mem::take(&mut *unreported(node));
    for (mut entry, verdict) in own {
        entry.report(verdict)?;
    }
    if !printed.is_empty() {
        let journal = node.journal()?;
        for entry in journal.abandoned()? {
            let mut entry = entry?;
            if let Some(verdict) = printed.get(&entry.path) {
                entry.report(*verdict)?;
            }
        }
    }
    Ok(())
}

pub(super) fn refuse_repetition(node: &Node, signer: &Signer, what: &str) -> Result<()> {
    while let Some(mut entry) = take_interrupted(node, what)? {
        let outcome = follow(node, signer, &mut entry)?;
        unreported(node).printed.remove(&entry.path);
        let verdict = outcome.verdict();
        let Ok(receipt) = outcome.result else {
            // Record the failure first, so that both transactions are never sent.
            entry.report(verdict)?;
            continue;
        };
        keep_until_reported(node, entry, verdict);
        return Err(Error::AlreadyDone {
            what: what.to_owned(),
            receipt: Box::new(receipt),
        });
    }
    Ok(())
}

fn take_interrupted(node: &Node, what: &str) -> Result<Option<Entry>> {
    if node.has_journal() {
        let journal = node.journal()?;
        for entry in journal.abandoned()? {
            let entry = entry?;
            if entry.record.reported.is_none() && entry.record.transaction.what == what {
                return Ok(Some(entry));
            }
        }
    }
    Ok(None)
}

pub(super) fn settle(node: &Node) -> Result<()> {
    if !node.has_journal() {
        return Ok(());
    }
    let (started, spinner) = (Instant::now(), progress::spinner());
    let patience = node.options.timeout.min(node.block_time() * PATIENCE);
    let mut settling = Settling {
        node,
        finalized: last_safe_block(node)?,
        done: BTreeSet::new(),
    };
    loop {
        let open = settling.examine_all()?;
        if open.is_empty() || started.elapsed() > patience {
            open.iter().for_each(notice);
            return Ok(());
        }
        spinner.tick();
        node.pause(started.elapsed());
    }
}

fn last_safe_block(node: &Node) -> Result<u64> {
    let finalized = node.rpc.head(Finality::Finalized)?.number;
    if !node.network.is_local() {
        return Ok(finalized);
    }
    let latest = node.rpc.head(Finality::Latest)?.number;
    Ok(finalized.min(latest.saturating_sub(LOCAL_DEPTH)))
}

struct Settling<'a> {
    node: &'a Node,
    /// Number of the last block that cannot be replaced.
    finalized: u64,
    /// The entries that need no further attention from this command.
    done: BTreeSet<PathBuf>,
}

impl Settling<'_> {
    /// Examines the abandoned entries, and returns a warning for each one that stays open.
    fn examine_all(&mut self) -> Result<Vec<String>> {
        let (journal, mut open) = (self.node.journal()?, Vec::new());
        for entry in journal.abandoned()? {
            let mut entry = entry?;
            if self.done.contains(&entry.path) {
                continue;
            }
            let cause = match self.examine(&journal, &mut entry) {
                Ok(None) => {
                    self.done.insert(entry.path);
                    continue;
                }
                Ok(Some(cause)) => cause.to_owned(),
                Err(error) => error.to_string(),
            };
            let record = &entry.record;
            open.push(format!(
                "warning: the outcome of {} (nonce {} of {}) is still unknown: {cause}",
                record.transaction.what, record.nonce, record.sender
            ));
        }
        Ok(open)
    }

    /// Takes the next step for an entry. Returns the reason if its outcome is not known.
    fn examine(&self, journal: &Journal, entry: &mut Entry) -> Result<Option<&'static str>> {
        if let Some(Verdict { block, .. }) = entry.record.reported
            && self.node.rpc.is_canonical(block)?
        {
            if block.number <= self.finalized {
                journal.remove(entry)?;
            }
            return Ok(None);
        }
        match status(self.node, &entry.record)? {
            Status::Decided(outcome) => announce(self.node, entry, &outcome).map(|()| None),
            _ if entry.record.is_given_up() => Ok(None),
            Status::Undecided => Ok(Some(UNDECIDED)),
            Status::Open { next_nonce } => {
                // A user who sees that a payment has vanished is also likely to repeat it.
                if entry.record.reported.take().is_some() {
                    entry.record.was_undone = true;
                    entry.save()?;
                }
                resend(self.node, entry)?;
                require_no_gap(&entry.record, next_nonce)?;
                Ok(Some("it is not in a block yet"))
            }
        }
    }
}

/// Prints an outcome that is new to the user.
fn announce(node: &Node, entry: &mut Entry, outcome: &Outcome) -> Result<()> {
    let (record, verdict) = (&entry.record, outcome.verdict());
    let prevents_repetition = record.reported.is_none() && !record.transaction.is_repeatable;
    if prevents_repetition
        && unreported(node).printed.insert(entry.path.clone(), verdict) == Some(verdict)
    {
        return Ok(());
    }
    let what = &record.transaction.what;
    let occasion = if record.was_undone || record.reported.is_some() {
        "After a reorganisation of the chain"
    } else {
        "From an earlier command"
    };
    match &outcome.result {
        Ok(Receipt { block, hash, .. }) => {
            notice(format_args!(
                "{occasion}: {what} took effect in block {block} (transaction {hash})."
            ));
        }
        Err(_) if record.is_given_up() => {}
        // This error advises a repetition, which the running command may already be.
        Err(Error::NonceTaken(nonce)) => notice(format_args!(
            "{occasion}: {what} did not take effect, because another transaction has used its nonce {nonce}."
        )),
        Err(error) => notice(format_args!("{occasion}: {what} failed: {error}")),
    }
    if prevents_repetition {
        Ok(())
    } else {
        entry.report(verdict)
    }
}
