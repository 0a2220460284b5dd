//! Linearizable reads without a log entry: `ReadIndex` (thesis, 6.4).
//!
//! A leader may answer a read from the state at the current commit index, if it is still the leader
//! *after* the read began. So each read needs a round of heartbeats that starts after the read
//! began. A majority must answer this round or a later one. Reads that arrive during a round wait
//! for the next round. Each round has its own number, so that delayed answers to an earlier round
//! do not confirm newer reads.

use crate::core::{Core, RoleState};
use crate::{Index, Message, NodeId, ReadState};

/// A read that waits until the leader has confirmed its leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ReadRequest {
    pub(crate) from: NodeId,
    pub(crate) id: u64,
}

/// Reads that wait for a confirmation by a majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reads {
    /// Number of the latest round of heartbeats.
    pub(crate) round: u64,
    /// Reads that wait for the next round of heartbeats.
    waiting: Vec<ReadRequest>,
    in_progress: Option<ReadRound>,
}

/// A round of heartbeats that is in progress, and the reads that it will confirm.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ReadRound {
    number: u64,
    /// The commit index when the round started.
    index: Index,
    requests: Vec<ReadRequest>,
}

impl Reads {
    /// Returns all waiting reads, in the order in which they arrived.
    pub(crate) fn into_requests(self) -> impl Iterator<Item = ReadRequest> {
        let in_progress = self
            .in_progress
            .into_iter()
            .flat_map(|round| round.requests);
        in_progress.chain(self.waiting)
    }
}

impl Core {
    /// Starts a read with this id. A leader confirms its leadership; a follower asks the leader.
    pub(crate) fn read(&mut self, id: u64) {
        let from = self.config.id;
        match (&mut self.role, self.leader) {
            (RoleState::Leader(leader), _) => {
                leader.reads.waiting.push(ReadRequest { from, id });
                self.start_read_round();
            }
            (_, Some(leader)) => {
                self.forwarded_reads.insert(id);
                self.send(leader, Message::ReadIndex { id });
            }
            (_, None) => self.out.reads.push(ReadState { id, index: None }),
        }
    }

    /// Handles a follower's request for a read index. Does nothing if this server is not the
    /// leader: the follower will learn of the new leader and fail the read itself.
    pub(crate) fn handle_read_index(&mut self, from: NodeId, id: u64) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.reads.waiting.push(ReadRequest { from, id });
            self.start_read_round();
        }
    }

    pub(crate) fn handle_read_index_reply(&mut self, id: u64, index: Index) {
        if self.forwarded_reads.remove(&id) {
            let index = Some(index);
            self.out.reads.push(ReadState { id, index });
        }
    }

    /// Starts a round of heartbeats for the waiting reads. Does nothing while another round is in
    /// progress, or while no entry of the leader's term is committed: until then, the commit
    /// index may be lower than the index that an earlier leader acknowledged (section 8).
    pub(crate) fn start_read_round(&mut self) {
        let committed = self.committed;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        if leader.reads.in_progress.is_some()
            || leader.reads.waiting.is_empty()
            || committed < leader.first_of_term
        {
            return;
        }

        leader.reads.in_progress = Some(ReadRound {
            number: leader.reads.round + 1,
            index: committed,
            requests: std::mem::take(&mut leader.reads.waiting),
        });
        self.send_round();

        // A leader that is the only voter gets no replies.
        self.confirm_reads();
    }

    /// Answers the reads whose round of heartbeats was answered by a majority.
    pub(crate) fn confirm_reads(&mut self) {
        let own = self.config.id;
        let configuration = self.log.configuration().membership;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };

        // A partitioned leader may have been deposed without knowing it, and would serve stale
        // reads. If a majority still answers in this term, no later leader had been elected when
        // the round started, so the round's index covers every write acknowledged before its reads
        // began (thesis, 6.4, step 3).
        let round = leader.reads.round;
        let confirmed = configuration.quorum(|node| match leader.progress.get(&node) {
            _ if node == own => round,
            Some(progress) => progress.round,
            None => 0,
        });
        let in_progress = leader
            .reads
            .in_progress
            .take_if(|round| confirmed.is_some_and(|confirmed| confirmed >= round.number));
        let Some(ReadRound {
            index, requests, ..
        }) = in_progress
        else {
            return;
        };

        assert!(
            index >= leader.first_of_term,
            "a read index covers all entries of earlier leaders (section 8)"
        );

        // The state machine may lag behind the commit index, so the server that serves the read
        // must first apply its log up to `index` (step 4).
        for ReadRequest { from, id } in requests {
            if from == own {
                let index = Some(index);
                self.out.reads.push(ReadState { id, index });
            } else {
                self.send(from, Message::ReadIndexReply { id, index });
            }
        }

        // More reads may have arrived during this round.
        self.start_read_round();
    }

    /// Reports a failure for each read that waits for an answer from the former leader.
    pub(crate) fn fail_forwarded_reads(&mut self) {
        let forwarded_reads = std::mem::take(&mut self.forwarded_reads);
        let failed = forwarded_reads
            .into_iter()
            .map(|id| ReadState { id, index: None });
        self.out.reads.extend(failed);
    }
}
