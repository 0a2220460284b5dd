//! Equal replicas: two state machines that applied the same entries hold the same data (Raft paper,
//! section 2). The hash of a state machine covers all changes so far, so it is enough to compare
//! the hashes.

use std::collections::BTreeMap;

use raft::{Index, NodeId};
use replica::StateMachine;

use super::{Checked, broken};

#[derive(Debug, Default)]
pub(super) struct EqualReplicas {
    /// For each log index, the state of the first server that applied the entry.
    states: BTreeMap<Index, AppliedState>,
}

#[derive(Clone, Copy, Debug)]
struct AppliedState {
    node: NodeId,
    hash: u64,
    time_ms: u64,
}

impl EqualReplicas {
    pub(super) fn check(&mut self, node: NodeId, machine: &StateMachine) -> Checked {
        let index = machine.applied().index;
        let state = AppliedState {
            node,
            hash: machine.hash(),
            time_ms: machine.time().unix_ms(),
        };

        let first = self.states.entry(index).or_insert(state);
        if first.hash != state.hash || first.time_ms != state.time_ms {
            return broken(
                "equal replicas",
                format!(
                    "after log entry {index}, the state of server {node} differs from that of server {}",
                    first.node
                ),
            );
        }
        Ok(())
    }
}
