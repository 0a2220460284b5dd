//! Equal replicas: two state machines that applied the same entries hold the same data (Raft paper,
//! section 2). The hash of a state machine covers all changes so far, so it is enough to compare
//! the hashes.

use std::collections::BTreeMap;

use raft::{Index, NodeId};
use replica::StateMachine;

use super::{Checked, broken};

#[derive(Debug, Default)]
pub(super) struct EqualReplicas {
    /// For each log index, the state's hash and time after this entry, and the first server that
    /// applied the entry.
    states: BTreeMap<Index, (u64, u64, NodeId)>,
}

impl EqualReplicas {
    pub(super) fn check(&mut self, node: NodeId, machine: &StateMachine) -> Checked {
        let index = machine.applied().index;
        let (hash, time_ms) = (machine.hash(), machine.time().unix_ms());
        let first = *self.states.entry(index).or_insert((hash, time_ms, node));
        if (first.0, first.1) != (hash, time_ms) {
            return broken(
                "equal replicas",
                format!(
                    "after log entry {index}, the state of server {node} differs from that of server {}",
                    first.2
                ),
            );
        }
        Ok(())
    }
}
