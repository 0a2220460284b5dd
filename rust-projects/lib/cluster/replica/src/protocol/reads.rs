//! Linearizable reads. A server asks the leader for the commit index, and answers a read once it
//! has applied the entry at this index. One question serves all reads that wait.
//!
//! ```text
//!   waiting --ask, index--> ready --applied--> answered
//! ```
//!
//! A read that arrives while a question is open waits for the next question, because the answer may
//! be older than the read. If an answer is late, the server asks again, but still uses the late
//! answer.

use std::sync::Arc;

use raft::{Index, Input, ReadState, Refused, Term, Time};

use crate::client::Client;
use crate::event::{Answer, ConfirmedLeader};
use crate::format::request::RequestId;
use crate::message::PeerMessage;
use crate::server::Server;
use crate::state::error::StateMachineError;

/// A client's question that needs a majority to confirm the leader.
#[derive(Debug)]
pub(crate) enum Question {
    /// Asks for the moment of a linearizable read.
    Read,
    /// Asks whether this server is still the leader in this term.
    Leadership(Term),
    /// Asks whether the replies to a write are right.
    Unchanged(Box<Unchanged>),
}

/// A write of the leader's own client that has changed nothing, so it has only read the pending
/// state. Its replies are right if that is committed, and no other server has led meanwhile.
#[derive(Debug)]
pub(crate) struct Unchanged {
    pub(crate) term: Term,
    /// The last entry of the pending state.
    pub(crate) index: Index,
    pub(crate) origin: RequestId,
    pub(crate) replies: Vec<u8>,
    /// The message that lets this server send the request to the next leader.
    pub(crate) refusal: PeerMessage,
}

#[derive(Debug)]
struct WaitingRead {
    client: Client,
    question: Question,
    /// Id of the first question to the leader after the read arrived. The answer to this or any
    /// later question serves the read.
    first_id: u64,
    deadline: Time,
}

impl WaitingRead {
    /// Returns the entry that must be applied before the answer, for the commit index `committed`.
    fn needed_index(&self, committed: Index) -> Index {
        match &self.question {
            Question::Unchanged(write) => committed.max(write.index),
            Question::Read | Question::Leadership(_) => committed,
        }
    }
}

/// A question about the commit index that the leader has not answered yet.
#[derive(Debug)]
struct OpenQuestion {
    id: u64,
    retry_at: Time,
}

/// All reads that are not answered yet.
#[derive(Debug)]
pub(crate) struct Reads {
    last_id: u64,
    waiting: Vec<WaitingRead>,
    asked: Option<OpenQuestion>,
    /// Reads for which the leader has returned a commit index. Each read waits until the entry at
    /// this index is applied.
    ready: Vec<(Index, WaitingRead)>,
    /// The earliest time at which this server can ask the leader for the commit index again.
    not_before: Time,
}

impl Reads {
    pub(crate) fn new(nonce: u64) -> Self {
        Self {
            // Ids of questions to the leader must differ from those before the restart, because
            // answers to old questions may still arrive.
            last_id: nonce,
            waiting: Vec::new(),
            asked: None,
            ready: Vec::new(),
            not_before: Time::ZERO,
        }
    }

    fn all(&self) -> impl Iterator<Item = &WaitingRead> {
        let ready = self.ready.iter().map(|(_, waiting)| waiting);
        self.waiting.iter().chain(ready)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let deadline = self.all().map(|waiting| waiting.deadline).min();
        let retry_at = match &self.asked {
            Some(asked) => Some(asked.retry_at),
            None if self.waiting.is_empty() => None,
            None => Some(self.not_before),
        };
        [deadline, retry_at].into_iter().flatten().min()
    }

    pub(crate) fn try_again(&mut self, now: Time) {
        self.not_before = now;
        if let Some(asked) = &mut self.asked {
            asked.retry_at = now;
        }
    }

    pub(crate) fn wait(&mut self, server: &Server, client: Client, question: Question) {
        self.waiting.push(WaitingRead {
            client,
            question,
            first_id: self.last_id + 1,
            deadline: server.now.time + server.settings.request_timeout,
        });
    }

    fn question_answered(&mut self, server: &Server, read: ReadState) {
        let is_latest = self.asked.take_if(|asked| asked.id == read.id).is_some();
        match read.index {
            Some(index) => {
                let is_served = |waiting: &mut WaitingRead| waiting.first_id <= read.id;
                let served = self.waiting.extract_if(.., is_served);
                self.ready
                    .extend(served.map(|it| (it.needed_index(index), it)));
            }
            None if is_latest => self.not_before = server.now.time + server.settings.retry,
            None => {}
        }
    }

    /// Asks the leader for the commit index if new reads need it, answers the reads that are ready,
    /// and fails those that have waited too long. Returns the writes whose replies are confirmed.
    pub(crate) fn retry_reads(
        &mut self,
        server: &mut Server,
    ) -> Result<Vec<Unchanged>, StateMachineError> {
        let now = server.now.time;
        self.refuse_to_lead(server);
        self.take_answers(server);

        // Stop waiting for an overdue answer, so that a new question can be asked.
        self.asked.take_if(|asked| asked.retry_at <= now);
        let may_ask = self.asked.is_none() && self.not_before <= now;
        if may_ask && !self.waiting.is_empty() {
            self.last_id += 1;
            let id = self.last_id;
            let retry_at = now + server.settings.retry;
            self.asked = Some(OpenQuestion { id, retry_at });
            server.drive(Input::Read { id })?;
            self.take_answers(server);
        }

        let confirmed = self.answer_ready(server);
        self.time_out_reads(server, now);
        Ok(confirmed)
    }

    /// Refuses all questions about leadership in a term in which this server is no longer the
    /// leader.
    fn refuse_to_lead(&mut self, server: &mut Server) {
        let term = server.core.hard_state().term;
        let leads = server.is_leader().then_some(term);
        let refusal = Answer::Refused(Refused::NotLeader(server.core.leader()));
        let answers = &mut server.actions.answers;

        let mut is_kept = |waiting: &WaitingRead| match &waiting.question {
            Question::Unchanged(write) if leads != Some(write.term) => {
                server.loopback.push_back(write.refusal.clone());
                false
            }
            &Question::Leadership(term) if leads != Some(term) => {
                answers.push((waiting.client, refusal.clone()));
                false
            }
            Question::Leadership(_) | Question::Read | Question::Unchanged(_) => true,
        };
        self.waiting.retain(&mut is_kept);
        self.ready.retain(|(_, waiting)| is_kept(waiting));
    }

    fn take_answers(&mut self, server: &mut Server) {
        for read in std::mem::take(&mut server.read_states) {
            self.question_answered(server, read);
        }
    }

    fn answer_ready(&mut self, server: &mut Server) -> Vec<Unchanged> {
        let mut confirmed = Vec::new();
        let Some(now) = server.time().filter(|_| !server.is_in_doubt()) else {
            return confirmed;
        };
        let applied = server.machine.applied().index;

        for (_, waiting) in self.ready.extract_if(.., |(index, _)| *index <= applied) {
            let answer = match waiting.question {
                Question::Read => Answer::Readable(now),
                // The server is the leader in this `term`: `refuse_to_lead` has removed the
                // questions about other terms.
                Question::Leadership(term) => Answer::Leads(ConfirmedLeader {
                    term,
                    engine: Arc::clone(server.machine.engine()),
                }),
                Question::Unchanged(write) => {
                    confirmed.push(*write);
                    continue;
                }
            };
            server.actions.answers.push((waiting.client, answer));
        }
        confirmed
    }

    fn time_out_reads(&mut self, server: &mut Server, now: Time) {
        let earliest = server.earliest_timeout();
        let answers = &mut server.actions.answers;
        let mut keeps_waiting = |waiting: &mut WaitingRead| {
            waiting.deadline = waiting.deadline.max(earliest);
            let is_old = waiting.deadline <= now;
            // A write has its own deadline.
            if is_old && !matches!(waiting.question, Question::Unchanged(_)) {
                answers.push((waiting.client, Answer::NoLeader));
            }
            !is_old
        };
        self.waiting.retain_mut(&mut keeps_waiting);
        self.ready.retain_mut(|(_, waiting)| keeps_waiting(waiting));
    }
}
