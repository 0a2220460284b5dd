//! Linearizable reads. A server asks the leader for the commit index, and answers a read once it
//! has applied the entry at this index. One question serves all reads that wait.
//!
//! ```text
//!   waiting --ask, index--> ready --applied--> answered
//! ```
//!
//! A step answers reads until their commands have read [`crate::Settings::apply_bytes`] in total.
//! The next step answers the remaining reads, so that many reads do not delay heartbeats. If such a
//! step was slow, expensive reads then pause for as long as it took, so that all other events
//! together get at least half of the time.
//!
//! A read that arrives while a question is open waits for the next question, because the answer may
//! be older than the read. If an answer is late, the server asks again, but still uses the late
//! answer. A stale read does not ask the leader. If it is expensive, it pauses like the other
//! reads.
//!
//! A read uses the current time, which is later than the time of the last applied entry. If it
//! finds a key that has expired in between, it waits for an entry with a later time. Otherwise a
//! server whose clock is slightly behind, or an entry that is not committed yet, could still see
//! the key.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use commands::clock::StoreTime;
use raft::{Index, Input, ReadState, Refused, Term, Time};
use resp::Reply;

use crate::backlog;
use crate::changes::Lead;
use crate::event::{Answer, Client};
use crate::record::Request;
use crate::replica::Replica;
use crate::state_machine::StateMachineError;

/// Duration of a step from which expensive reads pause.
const SLOW_STEP: Duration = Duration::from_millis(50);
/// The longest pause. A step can also seem slow because the process was stopped.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// A client's question that needs a majority to confirm the leader.
#[derive(Debug)]
enum Question {
    /// Executes a request that only reads.
    Request(Request),
    /// Executes an expensive stale read.
    Stale(Request),
    /// Asks whether this server is still the leader in this term.
    Lead(Term),
}

#[derive(Debug)]
struct Waiting {
    client: Client,
    question: Question,
    /// Id of the first question to the leader after the read arrived. The answer to this or any
    /// later question serves the read.
    first_id: u64,
    deadline: Time,
    /// The steady time at which the read was first executed. A retry uses the same time, so that
    /// it does not have to wait for the removal of keys that have expired since then.
    executed_ms: Option<u64>,
    /// True if the read was too expensive to be answered during a pause.
    is_expensive: bool,
}

#[derive(Debug)]
struct Asked {
    id: u64,
    again: Time,
}

/// All reads that are not answered yet.
#[derive(Debug)]
pub(crate) struct Reads {
    last_id: u64,
    waiting: Vec<Waiting>,
    asked: Option<Asked>,
    /// Reads for which the leader has returned a commit index. Each read waits until the entry at
    /// this index is applied.
    ready: Vec<(Index, Waiting)>,
    /// The earliest time at which this server can ask the leader for the commit index again.
    not_before: Time,
    /// The beginning of the previous step, if its reads have reached the limit. The next step
    /// knows how long it took.
    full_step: Option<Time>,
    /// The end of the current pause for expensive reads.
    paused_until: Option<Time>,
}

impl Reads {
    pub(crate) fn new(boot: u64) -> Self {
        Self {
            // Ids of questions to the leader must differ from those before the restart, because
            // answers to old questions may still arrive.
            last_id: boot << 40,
            waiting: Vec::new(),
            asked: None,
            ready: Vec::new(),
            not_before: Time::ZERO,
            full_step: None,
            paused_until: None,
        }
    }

    fn all(&self) -> impl Iterator<Item = &Waiting> {
        let ready = self.ready.iter().map(|(_, waiting)| waiting);
        self.waiting.iter().chain(ready)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let deadline = self.all().map(|waiting| waiting.deadline).min();
        let again = match &self.asked {
            Some(asked) => Some(asked.again),
            None if self.waiting.is_empty() => None,
            None => Some(self.not_before),
        };
        let all = [deadline, again, self.full_step, self.paused_until];
        all.into_iter().flatten().min()
    }

    /// Returns whether at least one read can be answered once the entries up to `applied` are
    /// applied.
    pub(crate) fn is_ready(&self, applied: Index) -> bool {
        let mut ready = self.ready.iter();
        ready.any(|(index, waiting)| *index <= applied && !self.is_paused(waiting))
    }

    fn is_paused(&self, waiting: &Waiting) -> bool {
        waiting.is_expensive && self.paused_until.is_some()
    }

    /// Begins or ends the pause for expensive reads.
    fn update_pause(&mut self, now: Time) {
        self.paused_until.take_if(|until| *until <= now);
        if let Some(began) = self.full_step.take()
            && now >= began + SLOW_STEP
        {
            let until = now + MAX_PAUSE.min(now - began);
            self.paused_until = self.paused_until.max(Some(until));
        }
    }

    pub(crate) fn try_again(&mut self, now: Time) {
        self.not_before = now;
        if let Some(asked) = &mut self.asked {
            asked.again = now;
        }
    }
}

impl Replica {
    pub(crate) fn queue_reads(&mut self, requests: Vec<(Client, Request)>) {
        for (client, request) in requests {
            self.wait(client, Question::Request(request));
        }
    }

    /// Queues a client's question whether this server is still the leader. A majority must confirm
    /// it.
    pub(crate) fn confirm_leadership(&mut self, client: Client) {
        self.wait(client, Question::Lead(self.core.hard_state().term));
    }

    fn wait(&mut self, client: Client, question: Question) {
        let waiting = self.waiting(client, question);
        self.reads.waiting.push(waiting);
    }

    fn waiting(&self, client: Client, question: Question) -> Waiting {
        Waiting {
            client,
            is_expensive: matches!(question, Question::Stale(_)),
            question,
            first_id: self.reads.last_id + 1,
            deadline: self.now.time + self.settings.request_timeout,
            executed_ms: None,
        }
    }

    /// Answers no expensive read before the time `until`, for example because the replies to
    /// earlier ones still take too much memory.
    pub fn pause_expensive_reads(&mut self, until: Time) {
        self.reads.paused_until = self.reads.paused_until.max(Some(until));
    }

    /// Like [`Self::read_stale`], but returns `None` if the request is expensive. Pass it to
    /// [`Self::queue_stale_read`] then.
    ///
    /// # Errors
    /// After a [`StateMachineError`], this server must stop.
    pub fn read_stale_if_cheap(
        &self,
        request: &Request,
    ) -> Result<Option<Vec<Reply>>, StateMachineError> {
        // Queued reads wait until the server knows the time.
        let Some(now) = self.time() else {
            return self.read_stale(request).map(Some);
        };
        let effects = self.machine.read_if_cheap(request, now)?;
        Ok(effects.map(|effects| effects.replies))
    }

    /// Queues an expensive stale read. A later step answers it as [`Self::read_stale`] does.
    pub fn queue_stale_read(&mut self, client: Client, request: Request) {
        let waiting = self.waiting(client, Question::Stale(request));
        self.reads.ready.push((0, waiting));
    }

    /// Executes a request that only reads, at once and without asking the leader. The replies show
    /// the state that this server has applied, which may be outdated by any amount of time.
    /// Later calls never see an older state. A client sees each write that it sent to this server
    /// as soon as the write is answered. Keys expire by this server's steady clock, even if the
    /// leader has extended their TTL in the meantime.
    ///
    /// A large request gets only the replies to its first commands, as in [`Answer::Replies`].
    ///
    /// # Errors
    /// After a [`StateMachineError`], this server must stop.
    pub fn read_stale(&self, request: &Request) -> Result<Vec<Reply>, StateMachineError> {
        let now = self.time().unwrap_or(self.machine.time());
        Ok(self.machine.read(request, now)?.replies)
    }

    pub(crate) fn question_answered(&mut self, read: ReadState) {
        let reads = &mut self.reads;
        let is_latest = reads.asked.take_if(|asked| asked.id == read.id).is_some();
        match read.index {
            Some(index) => {
                let is_served = |waiting: &mut Waiting| waiting.first_id <= read.id;
                let served = reads.waiting.extract_if(.., is_served);
                reads.ready.extend(served.map(|waiting| (index, waiting)));
            }
            None if is_latest => reads.not_before = self.now.time + self.settings.retry,
            None => {}
        }
    }

    /// Asks the leader for the commit index if new reads need it, answers the reads that are ready,
    /// and fails those that have waited too long.
    pub(crate) fn retry_reads(&mut self) -> Result<(), StateMachineError> {
        let now = self.now.time;
        self.refuse_to_lead();
        self.reads.update_pause(now);
        self.reads.asked.take_if(|asked| asked.again <= now);
        let may_ask = self.reads.asked.is_none() && self.reads.not_before <= now;
        if may_ask && !self.reads.waiting.is_empty() {
            self.reads.last_id += 1;
            let id = self.reads.last_id;
            let again = now + self.settings.retry;
            self.reads.asked = Some(Asked { id, again });
            self.drive(Input::Read { id })?;
        }
        self.answer_ready()?;
        self.time_out_reads(now);
        Ok(())
    }

    /// Refuses all questions about leadership in a term in which this server is no longer the
    /// leader.
    fn refuse_to_lead(&mut self) {
        let term = self.core.hard_state().term;
        let leads = self.is_leader().then_some(term);
        let refusal = Answer::Refused(Refused::NotLeader(self.core.leader()));
        let answers = &mut self.actions.answers;
        let mut is_kept = |waiting: &Waiting| match waiting.question {
            Question::Lead(term) if leads != Some(term) => {
                answers.push((waiting.client, refusal.clone()));
                false
            }
            Question::Lead(_) | Question::Request(_) | Question::Stale(_) => true,
        };
        let reads = &mut self.reads;
        reads.waiting.retain(&mut is_kept);
        reads.ready.retain(|(_, waiting)| is_kept(waiting));
    }

    fn answer_ready(&mut self) -> Result<(), StateMachineError> {
        let Some(now) = self.time() else {
            return Ok(());
        };
        let applied_ms = self.machine.time().steady_ms;
        let applied = self.machine.applied().index;
        let max_bytes = self.settings.apply_bytes;
        let read_bytes = Cell::new(0);
        let mut ready = std::mem::take(&mut self.reads.ready);
        let (is_paused, mut postponed) = (self.reads.paused_until.is_some(), Vec::new());
        let is_next = |(index, waiting): &mut (Index, Waiting)| {
            *index <= applied
                && read_bytes.get() < max_bytes
                && !(is_paused && waiting.is_expensive)
        };
        for (index, mut waiting) in ready.extract_if(.., is_next) {
            let answer = match waiting.question {
                Question::Request(ref request) => {
                    let steady_ms = waiting.executed_ms.unwrap_or(now.steady_ms).max(applied_ms);
                    let now = StoreTime { steady_ms, ..now };
                    let effects = if is_paused {
                        self.machine.read_if_cheap(request, now)?
                    } else {
                        Some(self.machine.read(request, now)?)
                    };
                    let Some(effects) = effects else {
                        read_bytes.update(|before| before + backlog::allowance(0));
                        waiting.is_expensive = true;
                        postponed.push((index, waiting));
                        continue;
                    };
                    read_bytes.update(|before| before + effects.read_bytes);
                    if effects.expired_from_ms > applied_ms {
                        waiting.executed_ms = Some(steady_ms);
                        self.reads.ready.push((applied + 1, waiting));
                        continue;
                    }
                    Answer::Replies(effects.replies)
                }
                Question::Stale(ref request) => {
                    let effects = self.machine.read(request, now)?;
                    read_bytes.update(|before| before + effects.read_bytes);
                    Answer::Replies(effects.replies)
                }
                // The server is the leader in this `term`: `refuse_to_lead` has removed the
                // questions about other terms.
                Question::Lead(term) => Answer::Leads(Lead {
                    term,
                    engine: Arc::clone(self.machine.engine()),
                }),
            };
            self.actions.answers.push((waiting.client, answer));
        }
        if !self.reads.ready.is_empty() {
            self.request_expiry();
        }
        if read_bytes.get() >= max_bytes && !is_paused {
            self.reads.full_step = Some(self.now.time);
        }
        ready.append(&mut postponed);
        ready.append(&mut self.reads.ready);
        self.reads.ready = ready;
        Ok(())
    }

    fn time_out_reads(&mut self, now: Time) {
        let answers = &mut self.actions.answers;
        let mut request_timeout = |waiting: &Waiting| {
            let is_old = waiting.deadline <= now;
            if is_old {
                let answer = match waiting.question {
                    Question::Stale(_) => Answer::Refused(Refused::Busy),
                    Question::Request(_) | Question::Lead(_) => Answer::NoLeader,
                };
                answers.push((waiting.client, answer));
            }
            !is_old
        };
        let reads = &mut self.reads;
        reads.waiting.retain(&mut request_timeout);
        reads.ready.retain(|(_, waiting)| request_timeout(waiting));
    }
}
