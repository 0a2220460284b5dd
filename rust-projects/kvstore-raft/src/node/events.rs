//! Logs and counts the changes of a node's replica. This module does not influence the replica.

use std::sync::Arc;

use commands::clock::MAX_SKEW_MS;
use raft::{Configuration, Core, Index, NodeId, Role, SnapshotMeta, Term};

use crate::metrics::Metrics;

/// Values of the replica whose changes are logged or counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ObservedState {
    term: Term,
    voted_for: Option<NodeId>,
    role: Role,
    leader: Option<NodeId>,
    /// Index of the log entry with the current members.
    configured: Index,
}

impl ObservedState {
    fn of(core: &Core) -> Self {
        let hard_state = core.hard_state();
        Self {
            term: hard_state.term,
            voted_for: hard_state.voted_for,
            role: core.role(),
            leader: core.leader(),
            configured: core.configuration().index,
        }
    }
}

pub(crate) struct Observer {
    metrics: Arc<Metrics>,
    seen: ObservedState,
    /// The last known leader and its term.
    last_leader: Option<(Term, NodeId)>,
    members: Configuration,
    is_clock_wrong: bool,
}

impl Observer {
    pub(crate) fn new(core: &Core, metrics: Arc<Metrics>) -> Self {
        let seen = ObservedState::of(core);
        Self {
            metrics,
            last_leader: seen.leader.map(|leader| (seen.term, leader)),
            members: core.configuration().membership.clone(),
            seen,
            is_clock_wrong: false,
        }
    }

    /// Logs and counts what has changed in the replica since the last call. Must be called after
    /// each step of the replica.
    pub(crate) fn observe(&mut self, core: &Core) {
        let now = ObservedState::of(core);
        if now == self.seen {
            return;
        }

        let before = std::mem::replace(&mut self.seen, now);
        // Compaction changes the index `configured`, but not the members.
        if now.configured != before.configured && *core.configuration().membership != self.members {
            self.members = core.configuration().membership.clone();
            tracing::info!(
                index = now.configured,
                voters = ?self.members.voters,
                learners = ?self.members.learners,
                joint = self.members.is_joint(),
                "membership changed"
            );
        }
        self.election(core.id(), before, now);
    }

    /// Logs when this node's wall clock becomes wrong, and when it is right again.
    pub(crate) fn check_clock(&mut self, skew_ms: Option<i64>) {
        let Some(skew_ms) = skew_ms else { return };
        if !self.is_clock_wrong && skew_ms.unsigned_abs() > MAX_SKEW_MS {
            self.is_clock_wrong = true;
            tracing::warn!(
                skew_ms,
                "the clock of this node differs from the time of the cluster: check its time synchronization (NTP)"
            );
        } else if self.is_clock_wrong && skew_ms.unsigned_abs() < MAX_SKEW_MS / 2 {
            self.is_clock_wrong = false;
            tracing::info!("the clock of this node agrees with the time of the cluster again");
        }
    }

    /// Logs and counts that a snapshot from the leader has replaced this node's state.
    pub(crate) fn installed(&self, snapshot: &SnapshotMeta) {
        self.metrics.snapshots_installed.inc();
        tracing::info!(
            index = snapshot.last.index,
            term = snapshot.last.term,
            "snapshot installed"
        );
    }

    /// Counts a snapshot transfer to a peer that has ended. `delivered` is true if the transfer
    /// succeeded.
    pub(crate) fn snapshot_sent(&self, delivered: bool) {
        let counter = if delivered {
            &self.metrics.snapshots_delivered
        } else {
            &self.metrics.snapshots_failed
        };
        counter.inc();
    }

    fn election(&mut self, own: NodeId, before: ObservedState, now: ObservedState) {
        let ObservedState { term, leader, .. } = now;
        if term > before.term && now.voted_for == Some(own) {
            self.metrics.elections_started.inc();
            tracing::info!(term, "starting election");
        }

        let was_leader = before.role == Role::Leader;
        let is_leader = now.role == Role::Leader;
        let keeps_leading = was_leader && is_leader && term == before.term;
        if was_leader && !keeps_leading {
            tracing::info!(term, led_term = before.term, ?leader, "stepped down");
        }
        if is_leader && !keeps_leading {
            self.metrics.elections_won.inc();
            tracing::info!(term, "became leader");
        }

        match leader {
            Some(leader) if self.last_leader != Some((term, leader)) => {
                self.last_leader = Some((term, leader));
                self.metrics.leader_changes.inc();
                if leader != own {
                    tracing::info!(term, leader, "following a leader");
                }
            }
            None if before.leader.is_some() && !was_leader => {
                tracing::info!(term, was = ?before.leader, "lost contact with the leader");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::{Config, Configuration, Envelope, Input, Message, Outputs, Start, Time};

    use super::*;

    struct Watched {
        core: Core,
        observer: Observer,
        now: Time,
    }

    impl Watched {
        fn new(voters: u64) -> Self {
            let start = Start {
                configuration: Configuration::from_voters(1..=voters),
                ..Start::default()
            };
            let core = Core::new(Config::new(1), start, Time::ZERO, 1);
            let observer = Observer::new(&core, Arc::default());
            Self {
                core,
                observer,
                now: Time::ZERO,
            }
        }

        fn step(&mut self, input: Input) -> Outputs {
            let out = self.core.step(self.now, input);
            self.observer.observe(&self.core);
            out
        }

        fn counts(&self) -> [u64; 3] {
            let metrics = &self.observer.metrics;
            [
                metrics.elections_started.get(),
                metrics.elections_won.get(),
                metrics.leader_changes.get(),
            ]
        }
    }

    #[test]
    fn started_and_won_elections_are_counted() {
        let mut watched = Watched::new(1);
        watched.now += std::time::Duration::from_secs(1);
        let out = watched.step(Input::Tick);
        assert_eq!(watched.counts(), [1, 0, 0]);
        let write = out.write.expect("the node writes its vote for itself");
        watched.step(Input::Persisted(write.number));
        assert_eq!(watched.counts(), [1, 1, 1]);
        watched.step(Input::Tick);
        assert_eq!(watched.counts(), [1, 1, 1], "nothing else happened");
    }

    #[test]
    fn only_a_different_leader_counts_as_leader_change() {
        let mut watched = Watched::new(3);
        let heartbeat = |from, term| {
            Input::Message(Envelope {
                from,
                to: 1,
                term,
                message: Message::Heartbeat {
                    session: 1,
                    committed: 0,
                    round: 1,
                },
            })
        };
        watched.step(heartbeat(2, 1));
        assert_eq!(watched.counts(), [0, 0, 1]);
        // After an election timeout, the node no longer knows its leader. Then the same leader
        // sends a heartbeat.
        watched.now += std::time::Duration::from_secs(1);
        watched.step(Input::Tick);
        assert_eq!(watched.core.leader(), None);
        watched.step(heartbeat(2, 1));
        assert_eq!(watched.counts(), [0, 0, 1]);
        watched.step(heartbeat(3, 2));
        assert_eq!(watched.counts(), [0, 0, 2]);
    }
}
