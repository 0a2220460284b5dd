//! The rules that must hold in every state, and the events that a check must contain.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::{Configuration, Entry, LogId, NodeId, Role, Start, Term};

use crate::model::disk::Server;

/// A rule that must hold in every state: the five properties in Figure 3 of the Raft paper, and the
/// rules on which they depend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Rule {
    /// At most one leader in each term (section 5.2).
    ElectionSafety,
    /// A leader never overwrites or deletes entries in its own log (section 5.3).
    LeaderAppendOnly,
    /// If two logs contain an entry with the same index and term, they are equal up to this entry
    /// (section 5.3).
    LogMatching,
    /// If an entry is committed in a term, it is in the logs of the leaders of all later terms
    /// (section 5.4).
    LeaderCompleteness,
    /// Two servers never apply different entries at the same index, and each server applies its
    /// entries in order (section 5.4.3).
    StateMachineSafety,
    /// All servers that know an index to be committed have the same entry there. A server's commit
    /// index decreases only in a crash.
    CommittedNeverUndone,
    /// A committed entry is durable on a majority of the voters. In a joint configuration, it is
    /// durable on a majority of the old and of the new voters.
    CommittedIsDurable,
    /// The votes for a leader are durable on a majority of the voters.
    VotesAreDurable,
    /// A read sees everything that was committed before it began (thesis, 6.4).
    ReadSafety,
    /// The log on a disk has no gaps.
    NoGap,
    /// No disk of the model loses durable state, so no server finds evidence of a rollback.
    NoFalseRollback,
}

/// An event that a check must reach at least once, to show that the check covers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A leader was elected in term 1.
    ElectedInTerm1,
    /// A leader was elected in term 2.
    ElectedInTerm2,
    /// A leader was elected in term 3 or later.
    ElectedLater,
    /// A command was committed.
    CommandCommitted,
    /// An entry of an earlier term was committed by the leader of a later term.
    OlderTermCommitted,
    /// A server forgot entries of its log, or replaced them by entries of another leader.
    Truncated,
    /// A crash lost at least one write.
    WriteLost,
    /// A crash lost no write.
    CleanCrash,
    /// A message arrived twice.
    Duplicated,
    /// A message was lost.
    Lost,
    /// A server replaced the state of its state machine by a snapshot.
    Installed,
    /// A read was confirmed and could be answered.
    ReadAnswered,
    /// A read failed, because the leader changed or there was none.
    ReadFailed,
    /// A joint configuration was committed, the first of the two entries of a membership change.
    JointCommitted,
    /// A final configuration was committed, the second of the two entries of a membership change.
    ChangeCommitted,
    /// A leader stepped down without learning of a new term.
    SteppedDown,
    /// A leader resigned and forgot at least one entry.
    Forgotten,
    /// After a restart, a server's log was more up-to-date than before.
    Restored,
}

impl Event {
    /// All events.
    pub const ALL: [Self; 18] = [
        Self::ElectedInTerm1,
        Self::ElectedInTerm2,
        Self::ElectedLater,
        Self::CommandCommitted,
        Self::OlderTermCommitted,
        Self::Truncated,
        Self::WriteLost,
        Self::CleanCrash,
        Self::Duplicated,
        Self::Lost,
        Self::Installed,
        Self::ReadAnswered,
        Self::ReadFailed,
        Self::JointCommitted,
        Self::ChangeCommitted,
        Self::SteppedDown,
        Self::Forgotten,
        Self::Restored,
    ];
}

/// For each event, how often it happened in all transitions. This includes transitions to states
/// that were visited before.
#[derive(Debug, Default)]
pub(super) struct EventCounts([AtomicU64; Event::ALL.len()]);

impl EventCounts {
    pub(super) fn note(&self, event: Event) {
        self.0[event as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how often an event happened.
    #[must_use]
    pub(super) fn count(&self, event: Event) -> u64 {
        self.0[event as usize].load(Ordering::Relaxed)
    }
}

/// Returns true if `agrees` is true for a majority of the voters and, in a joint configuration,
/// also for a majority of the old voters. This function does not use the code of `raft`, because it
/// could then not find errors there.
pub(super) fn majority(configuration: &Configuration, agrees: impl Fn(NodeId) -> bool) -> bool {
    let is_majority = |half: &BTreeSet<NodeId>| {
        half.is_empty() || 2 * half.iter().filter(|&&node| agrees(node)).count() > half.len()
    };
    !configuration.voters.is_empty()
        && is_majority(&configuration.voters)
        && is_majority(&configuration.outgoing)
}

/// Returns true if the log on a disk contains the entry `id`, or contained it before compaction.
pub(super) fn holds(disk: &Start, id: LogId) -> bool {
    id.index < disk.compacted.index
        || id == disk.compacted
        || disk.entries.iter().any(|entry| entry.id == id)
}

/// Returns true if two logs are equal up to the last entry that both contain.
pub(super) fn logs_match(a: &Server, b: &Server) -> bool {
    let b_entries: Vec<&Entry> = b.core.entries().collect();
    let Some(first) = b_entries.first().map(|entry| entry.id.index) else {
        return true;
    };

    // Go backwards. From the first entry with the same id in both logs on, all must be equal.
    let mut shared = false;
    for entry in a.core.entries().rev() {
        let other = entry
            .id
            .index
            .checked_sub(first)
            .and_then(|at| b_entries.get(usize::try_from(at).ok()?));
        let Some(other) = other else { continue };
        shared |= other.id == entry.id;
        if shared && **other != *entry {
            return false;
        }
    }
    true
}

/// Checks Leader Append-Only: returns false if a server changed or deleted its log entries while it
/// stayed leader of the same term. Compaction is allowed.
pub(super) fn only_appended(before: &Server, after: &Server) -> bool {
    let led = |server: &Server| {
        (server.core.role() == Role::Leader).then(|| server.core.hard_state().term)
    };
    if led(before).is_none() || led(before) != led(after) {
        return true;
    }

    let compacted = after.core.compacted().index;
    let kept = before
        .core
        .entries()
        .filter(|entry| entry.id.index > compacted);
    let mut now = after.core.entries();
    kept.into_iter().all(|entry| now.next() == Some(entry))
}

/// Returns true if a server forgot or replaced entries of its log in this step.
pub(super) fn truncated(before: &Server, after: &Server) -> bool {
    let compacted = after.core.compacted().index;
    before.core.entries().any(|entry| {
        entry.id.index > compacted && after.core.term_at(entry.id.index) != Some(entry.id.term)
    })
}

/// Returns the event for an election in `term`.
pub(super) fn elected(term: Term) -> Event {
    match term {
        0 | 1 => Event::ElectedInTerm1,
        2 => Event::ElectedInTerm2,
        _ => Event::ElectedLater,
    }
}
