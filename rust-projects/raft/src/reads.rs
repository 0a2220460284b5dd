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
pub(crate) struct Question {
    pub(crate) from: NodeId,
    pub(crate) id: u64,
}

/// Reads that wait for a confirmation by a majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reads {
    /// Number of the latest round of heartbeats.
    pub(crate) round: u64,
    /// Reads that wait for the next round of heartbeats.
    waiting: Vec<Question>,
    /// The round of heartbeats that is in progress: its number, the commit index when it started,
    /// and the reads that it will confirm.
    under_way: Option<(u64, Index, Vec<Question>)>,
}

impl Reads {
    /// Returns all waiting reads, in the order in which they arrived.
    pub(crate) fn into_questions(self) -> impl Iterator<Item = Question> {
        let under_way = self
            .under_way
            .into_iter()
            .flat_map(|(_, _, questions)| questions);
        under_way.chain(self.waiting)
    }
}

impl Core {
    /// Starts a read with this id. A leader confirms its leadership; a follower asks the leader.
    pub(crate) fn read(&mut self, id: u64) {
        let from = self.config.id;
        match (&mut self.part, self.leader) {
            (RoleState::Leader(leader), _) => {
                leader.reads.waiting.push(Question { from, id });
                self.begin_round();
            }
            (_, Some(leader)) => {
                self.asked.insert(id);
                self.send(leader, Message::ReadIndex { id });
            }
            (_, None) => self.out.reads.push(ReadState { id, index: None }),
        }
    }

    /// Handles a follower's request for a read index. Does nothing if this server is not the
    /// leader: the follower will learn of the new leader and fail the read itself.
    pub(crate) fn read_index_asked(&mut self, from: NodeId, id: u64) {
        if let RoleState::Leader(leader) = &mut self.part {
            leader.reads.waiting.push(Question { from, id });
            self.begin_round();
        }
    }

    pub(crate) fn read_index_answered(&mut self, id: u64, index: Index) {
        if self.asked.remove(&id) {
            let index = Some(index);
            self.out.reads.push(ReadState { id, index });
        }
    }

    /// Starts a round of heartbeats for the waiting reads. Does nothing while another round is in
    /// progress, or while no entry of the leader's term is committed: until then, the commit
    /// index may be lower than the index that an earlier leader acknowledged (section 8).
    pub(crate) fn begin_round(&mut self) {
        let committed = self.committed;
        let RoleState::Leader(leader) = &mut self.part else {
            return;
        };
        if leader.reads.under_way.is_some()
            || leader.reads.waiting.is_empty()
            || committed < leader.first_of_term
        {
            return;
        }
        let questions = std::mem::take(&mut leader.reads.waiting);
        leader.reads.under_way = Some((leader.reads.round + 1, committed, questions));
        self.send_round();
        self.confirm_reads();
    }

    /// Answers the reads whose round of heartbeats was answered by a majority.
    pub(crate) fn confirm_reads(&mut self) {
        let own = self.config.id;
        let (_, configuration) = self.log.configuration();
        let RoleState::Leader(leader) = &mut self.part else {
            return;
        };
        let round = leader.reads.round;
        let confirmed = configuration.quorum(|node| match leader.progress.get(&node) {
            _ if node == own => round,
            Some(progress) => progress.round,
            None => 0,
        });
        let under_way = leader
            .reads
            .under_way
            .take_if(|(round, ..)| confirmed.is_some_and(|confirmed| confirmed >= *round));
        let Some((_, index, questions)) = under_way else {
            return;
        };
        for Question { from, id } in questions {
            if from == own {
                let index = Some(index);
                self.out.reads.push(ReadState { id, index });
            } else {
                self.send(from, Message::ReadIndexReply { id, index });
            }
        }
        self.begin_round();
    }

    /// Reports a failure for each read that waits for an answer from the former leader.
    pub(crate) fn fail_asked(&mut self) {
        let asked = std::mem::take(&mut self.asked);
        let failed = asked.into_iter().map(|id| ReadState { id, index: None });
        self.out.reads.extend(failed);
    }
}
