//! The invariants of a single server, asserted after every step and in release builds too.
//!
//! The simulator compares all servers with each other, but a real cluster has no such observer. A
//! server that has broken one of these rules must stop before it sends or stores anything.
//!
//! The rules concern only the server's own state, so they hold whatever its peers send.

use crate::core::{Core, RoleState};
use crate::leader::Leader;
use crate::{Appended, HardState, Index, Message, Outputs};

/// The values before a step that the step may change in only one direction.
pub(crate) struct Before {
    hard_state: HardState,
    committed: Index,
    applied: Index,
    last: Index,
    was_leader: bool,
}

impl Core {
    pub(crate) fn before_step(&self) -> Before {
        Before {
            hard_state: self.hard_state,
            committed: self.committed,
            applied: self.applied,
            last: self.log.last().index,
            was_leader: matches!(self.role, RoleState::Leader(_)),
        }
    }

    /// Panics if the step that has produced `outputs` has broken an invariant.
    pub(crate) fn assert_invariants(&self, before: &Before, outputs: &Outputs) {
        self.assert_vote(before.hard_state);
        self.assert_indexes(before);
        self.assert_outputs(outputs);
        if let RoleState::Leader(leader) = &self.role {
            self.assert_leader(leader, before);
        }
    }

    /// Election Safety rests on these rules (sections 5.1 and 5.2).
    fn assert_vote(&self, before: HardState) {
        let HardState { term, voted_for } = self.hard_state;
        assert!(term >= before.term, "the term never decreases");
        if term == before.term && before.voted_for.is_some() {
            assert_eq!(voted_for, before.voted_for, "a vote is final in its term");
        }

        if let RoleState::Candidate(votes) = &self.role
            && votes.contains_key(&self.config.id)
        {
            assert!(
                self.writes.is_durable(self.writes.hard_state()),
                "a candidate counts its own vote only once it is durable"
            );
        }
    }

    fn assert_indexes(&self, before: &Before) {
        let Self {
            applied, committed, ..
        } = *self;
        assert!(
            committed >= before.committed && applied >= before.applied,
            "the commit index and the applied index never decrease"
        );

        let compacted = self.log.start().index;
        let durable = self.writes.stable();
        let last = self.log.last().index;
        assert!(
            [compacted, applied, committed, last].is_sorted(),
            "compacted {compacted} <= applied {applied} <= committed {committed} <= last {last}"
        );
        assert!(
            [applied, durable, last].is_sorted(),
            "applied {applied} <= durable {durable} <= last {last}"
        );
    }

    fn assert_outputs(&self, outputs: &Outputs) {
        if let Some(entry) = outputs.write.as_ref().and_then(|it| it.entries.last()) {
            assert_eq!(entry.id, self.log.last(), "a write ends with the log");
        }

        for outgoing in outputs.messages.iter().filter(|it| it.after.is_none()) {
            if let Message::AppendReply {
                outcome: Appended::Matched(index),
                ..
            } = outgoing.envelope.message
            {
                assert!(
                    index <= self.writes.stable(),
                    "a follower acknowledges only durable entries"
                );
            }
        }
    }

    fn assert_leader(&self, leader: &Leader, before: &Before) {
        let term = self.hard_state.term;
        let last = self.log.last().index;
        if before.was_leader && before.hard_state.term == term {
            assert!(last >= before.last, "a leader only appends (Figure 3)");
        }
        if self.committed > before.committed {
            assert_eq!(
                self.log.term_at(self.committed),
                Some(term),
                "a leader commits only with an entry of its own term (section 5.4.2)"
            );
        }

        for (&node, progress) in &leader.progress {
            assert!(
                progress.matched < progress.next && progress.next <= last + 1,
                "for server {node}, matched < next <= last + 1"
            );
        }
        assert!(
            leader.progress[&self.config.id].matched <= self.writes.stable(),
            "a leader counts itself only for durable entries (thesis, 10.2.1)"
        );
    }
}
