//! State Machine Safety: if a server has applied a log entry at a given index to its state machine,
//! no other server will ever apply a different log entry for the same index (Raft paper, Figure 3;
//! section 5.4.3). It is enough to compare the terms of the entries, because the entry at an index
//! is unique within a term (Log Matching).

use std::collections::BTreeSet;

use raft::{Index, NodeId, Payload, Term};

use super::{Checked, ObservedStep, broken};

const NAME: &str = "state machine safety";

#[derive(Debug, Default)]
pub(super) struct StateMachineSafety {
    /// For each log index from 1 on, the term of the applied entry.
    applied: Vec<Term>,
    /// The requests in the applied entries: the server that received the request, the number of
    /// this server's start, and the number of the request.
    requests: BTreeSet<(NodeId, u64, u64)>,
}

impl StateMachineSafety {
    pub(super) fn check(&mut self, seen: &ObservedStep<'_>) -> Checked {
        let before = seen.before.applied;
        let after = seen.after.applied;
        if after == before {
            return Ok(());
        }

        if after.index <= before.index {
            return broken(
                NAME,
                format!(
                    "server {}: the last applied entry went back from {before:?} to {after:?}",
                    seen.node
                ),
            );
        }
        if after.index > seen.after.committed {
            return broken(
                NAME,
                format!(
                    "server {} applied {after:?} but its commit index is only {}",
                    seen.node, seen.after.committed
                ),
            );
        }

        let core = seen.replica.core();
        let known = self.applied.len();
        for index in before.index + 1..after.index {
            if let Some(term) = core.term_at(index) {
                self.apply(seen, index, term)?;
            }
        }
        self.apply(seen, after.index, after.term)?;

        if self.applied.len() > known {
            self.check_requests(seen, known as Index)?;
        }
        Ok(())
    }

    /// Returns the term of the entry that was applied at `index`, or `None` if no server has
    /// applied it yet.
    pub(super) fn term_of(&self, index: Index) -> Option<Term> {
        let position = usize::try_from(index.checked_sub(1)?).ok()?;
        self.applied.get(position).copied()
    }

    fn apply(&mut self, seen: &ObservedStep<'_>, index: Index, term: Term) -> Checked {
        let position = usize::try_from(index - 1).unwrap_or(usize::MAX);
        match self.applied.get(position) {
            Some(&known) if known == term => Ok(()),
            Some(&known) => broken(
                NAME,
                format!(
                    "server {} applied entry {index} of term {term}; another server applied an entry of term {known}",
                    seen.node
                ),
            ),
            None if position == self.applied.len() => {
                self.applied.push(term);
                Ok(())
            }
            None => broken(
                NAME,
                format!(
                    "server {} applied entry {index} before the entries that precede it",
                    seen.node
                ),
            ),
        }
    }

    /// Checks that the request of no newly applied entry was already in an earlier entry.
    fn check_requests(&mut self, seen: &ObservedStep<'_>, after: Index) -> Checked {
        let core = seen.replica.core();
        let start = core.compacted().index;
        let skip = usize::try_from(after.saturating_sub(start)).unwrap_or(0);
        let last = seen.after.applied.index;
        let new = core.entries().skip(skip);
        for entry in new.take_while(|entry| entry.id.index <= last) {
            if let Payload::Command(command) = &entry.payload
                && let Some(origin) = replica::origin_of(command)
                && !self
                    .requests
                    .insert((origin.node, origin.boot, origin.sequence))
            {
                return broken("exactly once", format!("the log contains {origin:?} twice"));
            }
        }
        Ok(())
    }
}
