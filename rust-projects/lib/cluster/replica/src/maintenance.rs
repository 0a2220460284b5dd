//! Regular maintenance: deletes expired keys, makes the engine's data durable, compacts the log and
//! compares the replicas' hashes.

use commands::clock::SAVE_INTERVAL_MS;
use raft::{Core, Entry, Index, Input, LogId, Time};

use crate::backlog;
use crate::record::Body;
use crate::replica::Replica;
use crate::state_machine::StateMachineError;

/// Maximum number of log entries that the leader proposes at once to remove expired keys.
const MAX_EXPIRY_ENTRIES: usize = 64;

/// The state of the regular maintenance.
#[derive(Debug)]
pub(crate) struct Maintenance {
    next_expiry_check: Time,
    /// Number of [`Body::Advance`] entries that could not remove all expired keys, since the last
    /// search for such keys.
    pub(crate) unfinished_expiries: usize,
    /// The earliest time at which this follower tells the leader again which keys were read.
    pub(crate) next_read_report: Time,
    /// Index of the latest log entry that this leader proposed to delete expired keys or to
    /// compare the replicas' hashes. The leader proposes another such entry only after this
    /// one is applied.
    proposed: Index,
    last_check: Index,
    unflushed_bytes: usize,
    flushing: bool,
    flushed: Index,
    /// If set, the log is compacted up to this index after the next flush, even if the log is
    /// below its size limit.
    pub(crate) trim_to: Option<Index>,
    /// Size of the applied entries in the log, in bytes.
    log_bytes: usize,
    /// The compactions whose entries are kept on the disk for a follower: the index of the last
    /// entry, and the size of the entries in bytes.
    kept: Vec<(Index, usize)>,
}

impl Maintenance {
    /// Creates the state for a server that starts with the log of `core`.
    pub(crate) fn new(core: &Core, now: Time) -> Self {
        let applied = core.applied();
        let entries = core.entries().filter(|entry| entry.id.index <= applied);
        let log_bytes = entries.map(Entry::size).sum();
        Self {
            next_expiry_check: now,
            unfinished_expiries: 0,
            next_read_report: now,
            proposed: 0,
            last_check: applied,
            unflushed_bytes: log_bytes,
            flushing: false,
            // After a restart, it is unknown how much of the engine's data is durable.
            flushed: 0,
            trim_to: None,
            log_bytes,
            kept: Vec::new(),
        }
    }

    /// Returns the time at which the leader searches for expired keys again. Returns `None` on
    /// other servers. Also returns `None` while the leader's latest log entry to delete expired
    /// keys or to compare hashes is not applied.
    pub(crate) fn deadline(&self, is_leader: bool, applied: Index) -> Option<Time> {
        (is_leader && self.proposed <= applied).then_some(self.next_expiry_check)
    }

    /// Sets the time of the next search for expired keys.
    pub(crate) fn expire_at(&mut self, time: Time) {
        self.next_expiry_check = time;
    }

    pub(crate) fn applied(&mut self, entries: &[Entry]) {
        let bytes: usize = entries.iter().map(Entry::size).sum();
        self.unflushed_bytes += bytes;
        self.log_bytes += bytes;
    }

    /// Handles a change of leader. A new leader does not wait for the log entries that it proposed
    /// in an earlier term, because they may never be applied.
    pub(crate) fn leader_changed(&mut self) {
        self.proposed = 0;
    }

    /// Resets the size of the log to 0, because a snapshot up to the entry at `index` has replaced
    /// the log.
    pub(crate) fn installed(&mut self, index: Index) {
        self.flushed = index;
        self.log_bytes = 0;
    }
}

impl Replica {
    pub(crate) fn run_maintenance(&mut self) -> Result<(), StateMachineError> {
        let applied = self.machine.applied().index;
        let is_due = self.maintenance.unflushed_bytes >= self.settings.flush_bytes;
        if !self.maintenance.flushing && (is_due || self.maintenance.trim_to.is_some()) {
            self.maintenance.flushing = true;
            self.maintenance.unflushed_bytes = 0;
            self.actions.flush = Some(applied);
        }
        self.track_memory();
        if !self.is_leader() || self.scripts.holds_log() || self.maintenance.proposed > applied {
            return Ok(());
        }
        if self.machine.apply_state.backlog >= backlog::RESET_BYTES {
            self.propose_maintenance(Body::Advance)?;
        }
        if let Some(eviction) = self.machine.next_eviction()? {
            self.propose_maintenance(eviction)?;
        }
        if applied >= self.maintenance.last_check + self.settings.check_entries {
            self.maintenance.last_check = applied;
            let (at, noted) = self.machine.noted();
            self.propose_maintenance(Body::Check { at, noted })?;
        }
        if self.maintenance.next_expiry_check <= self.now.time {
            self.maintenance.next_expiry_check = self.now.time + self.settings.expiry_interval;
            self.propose_expiry()?;
        }
        Ok(())
    }

    /// Proposes an entry that removes expired keys and saves the time, if one of the two is due.
    fn propose_expiry(&mut self) -> Result<(), StateMachineError> {
        let unfinished = std::mem::take(&mut self.maintenance.unfinished_expiries);
        let Some((next, now)) = self.machine.next_expiry()?.zip(self.time()) else {
            return Ok(());
        };
        let save_ms = self.machine.time().steady_ms + SAVE_INTERVAL_MS;
        if !now.has_passed(next) && now.steady_ms < save_ms {
            return Ok(());
        }
        self.propose_maintenance(Body::Advance)?;
        // In the time of one commit, clients can write many more keys than one entry removes.
        let more = self.admit_expiries((2 * unfinished).min(MAX_EXPIRY_ENTRIES - 1));
        if more > 0
            && let Ok(LogId { index, .. }) = self.propose_records(vec![Body::Advance; more])?
        {
            self.maintenance.proposed = index;
        }
        Ok(())
    }

    fn propose_maintenance(&mut self, body: Body) -> Result<(), StateMachineError> {
        // If the proposal is refused, a later step repeats it.
        if self.admit_maintenance(&body)?
            && let Ok(LogId { index, .. }) = self.propose_records(vec![body])?
        {
            self.maintenance.proposed = index;
        }
        Ok(())
    }

    /// Compacts the log if it is too long, after the engine has made everything up to `index`
    /// durable.
    pub(crate) fn flushed(&mut self, index: Index) -> Result<(), StateMachineError> {
        self.maintenance.flushing = false;
        self.maintenance.flushed = self.maintenance.flushed.max(index);
        let Some(last) = self.compaction_end() else {
            return Ok(());
        };
        let configuration = self.core.configuration_at(last.index).clone();
        self.drive(Input::Compact(last.index))?;
        let rest = self.bytes_behind(0);
        let bytes = std::mem::replace(&mut self.maintenance.log_bytes, rest).saturating_sub(rest);
        self.maintenance.kept.push((last.index, bytes));
        self.release_kept_entries();
        // Drop an older snapshot, because the log does not continue from it any more. It would also
        // prevent the engine from deleting old data.
        self.snapshot
            .take_if(|snapshot| snapshot.meta.last.index < last.index);
        self.actions.purge = Some((last, configuration));
        Ok(())
    }

    /// Returns the last entry that can be deleted from the log. It must be durable in the engine,
    /// and not among the latest entries that are usually kept.
    fn compaction_end(&mut self) -> Option<LogId> {
        let durable = self.maintenance.flushed.min(self.core.applied());
        let is_long = self.maintenance.log_bytes >= self.settings.compact_bytes;
        let mut kept = 0;
        let mut before_tail = self
            .core
            .entries()
            .rev()
            .filter(|entry| {
                kept += entry.size();
                kept > self.settings.keep_bytes
            })
            .map(|entry| entry.id.index);
        let usual = is_long.then(move || before_tail.find(|&index| index <= durable));
        let early = self
            .maintenance
            .trim_to
            .take()
            .map(|last| last.min(durable));
        let end = usual.flatten().max(early)?;
        let term = self.core.term_at(end)?;
        (end > self.core.compacted().index).then(|| LogId::new(term, end))
    }

    /// Returns the index of the first entry that a follower needs after its snapshot. The caller
    /// must keep this entry and all later ones on its disk, also after
    /// [`crate::Actions::purge`].
    #[must_use]
    pub fn first_kept(&self) -> Option<Index> {
        self.core.kept_entries().map(|(_, first)| first).min()
    }

    /// Stops keeping entries for the followers that have caught up, and for those whose entries
    /// take too much disk space.
    pub(crate) fn release_kept_entries(&mut self) {
        for (peer, first) in self.core.kept_entries().collect::<Vec<_>>() {
            let has_caught_up = first > self.core.compacted().index
                && self.core.matched().any(|found| found == (peer, first - 1))
                && self.bytes_behind(first - 1) <= self.settings.keep_bytes;
            let needed = self
                .maintenance
                .kept
                .iter()
                .filter(|(last, _)| *last >= first);
            let bytes: usize = needed.map(|(_, bytes)| bytes).sum();
            let is_outrun = bytes as u64 > self.max_kept_bytes();
            if has_caught_up || is_outrun {
                self.core.release_entries(peer);
            }
            self.actions.outrun.extend(is_outrun.then_some(peer));
        }
        let first = self.first_kept().unwrap_or(Index::MAX);
        self.maintenance.kept.retain(|(last, _)| *last >= first);
    }

    /// Returns the total size of the applied log entries after `index`, in bytes.
    pub(crate) fn bytes_behind(&self, index: Index) -> usize {
        let applied = self.core.applied();
        let entries = self.core.entries().rev();
        entries
            .skip_while(|entry| entry.id.index > applied)
            .take_while(|entry| entry.id.index > index)
            .map(Entry::size)
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft::{Configuration, Payload};
    use storage::MemoryEngine;

    use crate::record::Record;
    use crate::state_machine::StateMachine;

    use super::*;

    fn machine() -> StateMachine {
        StateMachine::open(
            Arc::new(MemoryEngine::new()),
            &Configuration::of_voters([1]),
        )
        .unwrap()
    }

    /// Applies a log entry that compares hashes: a `Body::Check` with the fields `at` and `noted`.
    /// The entry gets the given `index`. Returns false if the hashes differ.
    fn check(machine: &mut StateMachine, index: Index, at: Index, noted: u64) -> bool {
        let body = Body::Check { at, noted };
        let record = Record { stamp_ms: 1, body };
        let entry = Entry {
            id: LogId::new(1, index),
            payload: Payload::Command(record.encode()),
        };
        machine.apply(&[entry], 1, 1, 1).is_ok()
    }

    /// A log entry that compares the replicas' hashes refers to an earlier entry of the same kind.
    /// A new leader may not know the latest of these entries, and then refers to the same entry
    /// as the former leader. This must not count as a difference.
    #[test]
    fn same_state_hash_can_be_checked_twice() {
        let mut machine = machine();
        assert!(check(&mut machine, 1, 0, 0));
        let (at, noted) = machine.noted();
        assert!(check(&mut machine, 2, at, noted));
        assert!(check(&mut machine, 3, at, noted));
    }

    #[test]
    fn state_hash_of_a_replica_must_match_the_leaders_hash() {
        let mut machine = machine();
        assert!(check(&mut machine, 1, 0, 0));
        let (at, noted) = machine.noted();
        assert!(!check(&mut machine, 2, at, noted ^ 1));
    }
}
