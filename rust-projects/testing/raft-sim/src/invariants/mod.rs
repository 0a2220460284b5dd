//! The invariants that are checked after each step of a server. Each file contains one invariant.

mod election_safety;
mod equal_replicas;
mod exactly_once;
mod leader_append_only;
mod leader_completeness;
mod log_matching;
mod monotonic_reads;
mod state_machine_safety;

use raft::{Index, LogId, NodeId, Role, Term};
use replica::{Actions, Replica};

use crate::counters::Counters;

pub(crate) use exactly_once::ExactlyOnce;
pub(crate) use monotonic_reads::MonotonicReads;

/// A violated invariant, or another failure of a simulation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invariant `{invariant}` is violated: {description}")]
pub struct Violation {
    /// Name of the violated invariant.
    pub invariant: &'static str,
    /// Description of the observation that violates the invariant.
    pub description: String,
}

/// The result of checking an invariant.
pub(crate) type Checked = Result<(), Violation>;

pub(crate) fn broken(invariant: &'static str, description: impl Into<String>) -> Checked {
    Err(Violation {
        invariant,
        description: description.into(),
    })
}

pub(crate) fn must_stop(id: NodeId) -> impl Fn(replica::StateMachineError) -> Violation {
    move |error| Violation {
        invariant: "machine",
        description: format!("server {id} must stop: {error}"),
    }
}

/// A summary of a server's state before or after a step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeSummary {
    pub(crate) term: Term,
    pub(crate) role: Role,
    pub(crate) last: LogId,
    pub(crate) committed: Index,
    pub(crate) applied: LogId,
    pub(crate) compacted: Index,
    /// Index of the log entry with the current configuration, and whether the configuration is
    /// joint.
    pub(crate) configuration: (Index, bool),
}

impl NodeSummary {
    pub(crate) fn new(replica: &Replica) -> Self {
        let core = replica.core();
        let current = core.configuration();
        Self {
            term: core.hard_state().term,
            role: core.role(),
            last: core.last(),
            committed: core.committed(),
            applied: replica.machine().applied(),
            compacted: core.compacted().index,
            configuration: (current.index, current.membership.is_joint()),
        }
    }
}

/// One step of a server: the server's state before and after the step, and the resulting actions.
pub(crate) struct ObservedStep<'a> {
    pub(crate) node: NodeId,
    pub(crate) before: NodeSummary,
    pub(crate) after: NodeSummary,
    pub(crate) replica: &'a Replica,
    pub(crate) actions: &'a Actions,
}

impl ObservedStep<'_> {
    /// Returns whether the server became the leader in this step.
    pub(crate) fn newly_leads(&self) -> bool {
        self.after.role == Role::Leader
            && (self.before.role != Role::Leader || self.before.term != self.after.term)
    }
}

/// All invariants that compare the states of the servers.
#[derive(Debug, Default)]
pub(crate) struct Invariants {
    election_safety: election_safety::ElectionSafety,
    log_matching: log_matching::LogMatching,
    leader_completeness: leader_completeness::LeaderCompleteness,
    state_machine_safety: state_machine_safety::StateMachineSafety,
    equal_replicas: equal_replicas::EqualReplicas,
}

impl Invariants {
    /// Checks all invariants after a step of a server.
    pub(crate) fn check(&mut self, seen: &ObservedStep<'_>, counters: &mut Counters) -> Checked {
        self.election_safety.check(seen)?;
        leader_append_only::check(seen)?;
        self.log_matching.check(seen)?;
        self.leader_completeness.check(seen, counters)?;
        self.state_machine_safety.check(seen)?;
        self.equal_replicas.check(seen.node, seen.replica.machine())
    }

    /// Checks that the entry with the id `done` was applied. Returns a description if another entry
    /// was applied instead.
    pub(crate) fn check_done(&self, done: LogId) -> Result<(), String> {
        let applied = self.state_machine_safety.term_of(done.index);
        if applied == Some(done.term) {
            return Ok(());
        }
        Err(format!(
            "entry {done:?} was reported as applied, but the applied entry at this index has term {applied:?}"
        ))
    }

    /// Checks the invariants after a server has restarted.
    pub(crate) fn check_started(&mut self, node: NodeId, replica: &Replica) -> Checked {
        self.election_safety.check_started(node, replica)?;
        self.equal_replicas.check(node, replica.machine())
    }
}
