//! The leader's side of requests: queues them, hands them to the caller as jobs, and proposes the
//! effects.
//!
//! ```text
//!   Forward --> queue --> Job --(the caller runs it)--> Event::Executed --> log
//!                          ^                                  |
//!                          '---------- pending state <--------'
//! ```
//!
//! One job runs at a time, and the next one does not wait for a commit. A job takes the pending
//! state with it, and returns it only if all its entries get into the log. So no request ever sees
//! effects that were dropped.
//!
//! A job may take any time. The leader then announces the delay, so that the servers let their
//! clients wait.
//!
//! During a [write stall](storage::WriteStall) of the leader's engine, writes stay in the queue,
//! and a long delay is announced in the same way.

use std::collections::{BTreeMap, VecDeque};

use raft::{Index, Input, NodeId, Refused, Term, Time};

use crate::execution::job::{Job, JobId, JobResult, Outcome, Task};
use crate::execution::pending::PendingState;
use crate::format::request::{MAX_BOOT, Request, RequestId};
use crate::message::PeerMessage;
use crate::protocol::reads::{Question, Reads, Unchanged};
use crate::server::{Server, extra_time};
use crate::state::error::StateMachineError;
use crate::state::sessions::WINDOW;

/// Maximum number of requests in one job.
const MAX_JOB_REQUESTS: usize = 1024;
/// Number of times that the leader announces a long job within one request timeout.
const NOTICES_PER_TIMEOUT: u32 = 5;
/// Length of the delay in such a notice, in intervals between notices. The job may end with a very
/// large entry. While the leader copies it for the network, neither a notice nor a keep-alive
/// leaves.
const ANNOUNCED_INTERVALS: u32 = 3;

/// One attempt of a server to get a request executed.
#[derive(Debug)]
struct Attempt {
    task: Task,
    number: u64,
    arrived: Time,
}

impl Attempt {
    /// Returns true if a read waits for this attempt.
    fn is_barrier(&self) -> bool {
        matches!(self.task.request, Request::Barrier)
    }

    /// Returns the promise that this attempt will never be in the log.
    fn refusal(&self, why: Refused) -> PeerMessage {
        PeerMessage::NotProposed {
            boot: self.task.origin.boot,
            sequence: self.task.origin.sequence,
            attempt: self.number,
            why,
        }
    }
}

#[derive(Debug)]
struct RunningJob {
    attempts: Vec<Attempt>,
    maintains: bool,
    /// The time at which the leader announces that the job is still running.
    next_notice: Time,
    /// True once the leader has done so.
    is_long: bool,
}

/// The requests that this server has accepted as the leader of its current term.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// The server's term when it started. It does not know which requests it proposed in this term
    /// or earlier ones.
    started_in: Term,
    /// The latest attempt from each server: its boot, and the number of the attempt.
    latest_attempts: BTreeMap<NodeId, (u64, u64)>,
    /// Each server limits its own unanswered requests, and so the size of this queue.
    queue: VecDeque<Attempt>,
    running: Option<RunningJob>,
    /// Number of the latest job.
    jobs: u64,
    pending: Option<PendingState>,
    /// False until the core has confirmed that it accepts further entries.
    is_log_open: bool,
    next_maintenance: Time,
    /// The entry that must be applied before the next maintenance.
    maintenance_after: Index,
    /// See [`Job::offset_ms`].
    offset_ms: Option<i64>,
}

impl Proposals {
    pub(crate) fn new(started_in: Term) -> Self {
        Self {
            started_in,
            ..Self::default()
        }
    }

    /// Handles a forwarded request. If the request is refused, the sender gets `NotProposed`, which
    /// promises that this attempt will never be in the log. So each attempt is handled only once,
    /// even if the network duplicates it, and only in the term in which the sender knew this server
    /// as the leader. Attempts from before this server's restart get no answer.
    pub(crate) fn forwarded(
        &mut self,
        server: &mut Server,
        from: NodeId,
        term: Term,
        number: u64,
        task: Task,
    ) {
        let origin = task.origin;
        // Ignore invalid ids. Sessions would store them forever, and might then ignore valid
        // requests of the same server.
        if origin.node != from || origin.boot >= MAX_BOOT || origin.oldest > origin.sequence {
            return;
        }

        let latest = self.latest_attempts.entry(from).or_default();
        if (origin.boot, number) <= *latest || term <= self.started_in {
            return;
        }
        *latest = (origin.boot, number);

        let attempt = Attempt {
            task,
            number,
            arrived: server.now.time,
        };
        let outside_window = origin.sequence >= origin.oldest.saturating_add(WINDOW);
        if !server.leads_in(term) {
            refuse(server, [attempt], Refused::NotLeader(server.core.leader()));
        } else if outside_window
            || (from != server.core.id() && server.is_behind())
            || self.is_delayed(server, origin)
        {
            refuse(server, [attempt], Refused::Busy);
        } else {
            self.queue.push_back(attempt);
        }
    }

    /// Returns true if an earlier attempt of this request is in a long job, or waits for that or
    /// for the end of a write stall. Further attempts would pile up. Their refusal does not
    /// reach the client while the earlier one is open.
    fn is_delayed(&self, server: &Server, origin: RequestId) -> bool {
        let long_job = self.running.as_ref().filter(|job| job.is_long);
        if long_job.is_none() && server.write_stall().is_none() {
            return false;
        }

        let identity = |id: RequestId| (id.node, id.boot, id.sequence);
        let running = long_job.into_iter().flat_map(|job| &job.attempts);
        running
            .chain(&self.queue)
            .any(|attempt| identity(attempt.task.origin) == identity(origin))
    }

    /// Drops the pending state and refuses all requests. Their servers send them to the new leader.
    pub(crate) fn leader_changed(&mut self, server: &mut Server) {
        let running = self.running.take().into_iter().flat_map(|job| job.attempts);
        let why = Refused::NotLeader(server.core.leader());
        refuse(server, running.chain(self.queue.drain(..)), why);

        self.pending = None;
        self.is_log_open = false;
        self.offset_ms = None;
        self.maintenance_after = 0;
        server.is_executing = false;
        server.stamp_ms = 0;
    }

    /// Lets the next job propose a new offset of the Unix time.
    pub(crate) fn set_offset(&mut self, offset_ms: i64) {
        self.offset_ms = Some(offset_ms);
        self.next_maintenance = Time::ZERO;
        self.maintenance_after = 0;
    }

    /// Returns the time at which a job must begin, or must be announced.
    pub(crate) fn deadline(&self, server: &Server) -> Option<Time> {
        match &self.running {
            Some(running) => Some(running.next_notice),
            None if !self.is_log_open || server.steady.is_none() => None,
            None if self.queue.is_empty() => self.maintenance_time(server),
            None => match server.write_stall() {
                Some(stall) if !self.queue.iter().any(Attempt::is_barrier) => {
                    Some(server.now.time + stall.delay)
                }
                _ => Some(server.now.time),
            },
        }
    }

    fn maintenance_time(&self, server: &Server) -> Option<Time> {
        let is_ready = self.maintenance_after <= server.machine.applied().index;
        is_ready.then_some(self.next_maintenance)
    }

    pub(crate) fn take_job(
        &mut self,
        server: &mut Server,
    ) -> Result<Option<Job>, StateMachineError> {
        let now = server.now.time;
        let is_due = self.running.is_none() && self.deadline(server).is_some_and(|at| at <= now);
        let Some(time) = server.time().filter(|_| is_due) else {
            return Ok(None);
        };

        // Reuse the pending state until the entries that it was read from are applied. Then read it
        // again, to free the applied changes.
        let pending = match self.pending.take() {
            Some(pending) if server.machine.applied().index < pending.read_up_to => pending,
            old => PendingState {
                completed: old.map_or_default(|old| old.completed),
                ..PendingState::read(&server.core, &server.machine)?
            },
        };

        // The time of the log must never go back.
        let logged_ms = server.stamp_ms.max(pending.state.time.steady_ms);
        server.stamp_ms = time.steady_ms.max(logged_ms);
        server.is_executing = true;

        let maintains = self.maintenance_time(server).is_some_and(|at| at <= now);
        let attempts = self.take_attempts(server);
        let running = self.running.insert(RunningJob {
            attempts,
            maintains,
            next_notice: now + server.settings.request_timeout / NOTICES_PER_TIMEOUT,
            is_long: false,
        });

        self.jobs += 1;
        Ok(Some(Job {
            id: JobId {
                term: server.core.hard_state().term,
                number: self.jobs,
            },
            pending,
            steady_ms: server.stamp_ms,
            alarm: server.alarm,
            maintains,
            offset_ms: self.offset_ms.take_if(|_| maintains),
            tasks: running
                .attempts
                .iter()
                .map(|attempt| attempt.task.clone())
                .collect(),
        }))
    }

    /// Removes the attempts for the next job from the queue.
    fn take_attempts(&mut self, server: &Server) -> Vec<Attempt> {
        if server.write_stall().is_some() {
            let (barriers, writes) = self.queue.drain(..).partition(Attempt::is_barrier);
            self.queue = writes;
            return barriers.into();
        }

        let count = self.queue.len().min(MAX_JOB_REQUESTS);
        self.queue.drain(..count).collect()
    }

    /// Proposes the entries of a job, unless its term has ended. Requests without an entry wait as
    /// `reads`.
    pub(crate) fn finish(
        &mut self,
        server: &mut Server,
        reads: &mut Reads,
        result: JobResult,
    ) -> Result<(), StateMachineError> {
        let is_current =
            result.id.term == server.core.hard_state().term && result.id.number == self.jobs;
        let Some(mut running) = self.running.take_if(|_| is_current) else {
            return Ok(());
        };
        let executed = *result.executed?;
        server.is_executing = false;
        self.is_log_open = false;

        // The requests that the job did not reach begin the next job, in the same order.
        for attempt in running.attempts.drain(executed.outcomes.len()..).rev() {
            self.queue.push_front(attempt);
        }

        let delay = extra_time(executed.entries.iter().map(bytes::Bytes::len).sum());
        if !delay.is_zero() {
            server.announce_delay(delay);
        }
        if let Err(why) = server.propose(Input::Propose(executed.entries))? {
            refuse(server, running.attempts, why);
            return Ok(());
        }

        self.pending = Some(executed.pending);
        for bytes in executed.written {
            server.alarm.count(bytes);
        }
        for (attempt, outcome) in running.attempts.into_iter().zip(executed.outcomes) {
            match outcome {
                Outcome::Logged => {}
                Outcome::Unchanged(client, replies) => {
                    let unchanged = Unchanged {
                        term: result.id.term,
                        index: server.core.last().index,
                        origin: attempt.task.origin,
                        replies,
                        refusal: attempt.refusal(Refused::NotLeader(None)),
                    };
                    reads.wait(server, client, Question::Unchanged(Box::new(unchanged)));
                }
                Outcome::Refused(why) => {
                    server.alarm.has_refused |= why == Refused::DiskFull;
                    refuse(server, [attempt], why);
                }
            }
        }

        if running.maintains {
            self.maintenance_after = server.core.last().index;
            self.next_maintenance = server.now.time;
            if !executed.needs_maintenance {
                self.next_maintenance += server.settings.expiry_interval;
            }
        }
        Ok(())
    }

    /// Announces a long job or write stall, and refuses the requests that cannot be committed in
    /// time.
    pub(crate) fn keep_deadlines(&mut self, server: &mut Server) -> Result<(), StateMachineError> {
        let now = server.now.time;
        let interval = server.settings.request_timeout / NOTICES_PER_TIMEOUT;
        if let Some(job) = self.running.as_mut().filter(|job| job.next_notice <= now) {
            job.next_notice = now + interval;
            job.is_long = true;
            server.announce_delay(interval * ANNOUNCED_INTERVALS);
        }

        let has_waited = |attempt: &Attempt| attempt.arrived + interval <= now;
        if self.queue.front().is_some_and(has_waited)
            && server.core.delayed_until() <= now
            && server.write_stall().is_some()
        {
            server.announce_delay(interval);
        }

        let delayed_until = server.core.delayed_until();
        // Refuse well before the sender's timeout, after which its client would only learn that the
        // outcome is unknown.
        let max_wait = server.settings.request_timeout * 3 / 5;
        let is_old = |attempt: &Attempt| attempt.arrived.max(delayed_until) + max_wait < now;
        let old = self.queue.partition_point(is_old);
        refuse(server, self.queue.drain(..old), Refused::Busy);

        if !self.is_log_open && server.is_leader() {
            // Ask with an empty proposal, so that an overloaded leader executes nothing in vain.
            match server.propose(Input::Propose(Vec::new()))? {
                Ok(_) => self.is_log_open = true,
                // The requests wait until earlier entries are committed.
                Err(Refused::Busy) => {}
                Err(why) => refuse(server, self.queue.drain(..), why),
            }
        }
        Ok(())
    }
}

/// Tells the servers that made these attempts that the attempts will never be in the log.
fn refuse(server: &mut Server, attempts: impl IntoIterator<Item = Attempt>, why: Refused) {
    for attempt in attempts {
        server.send_to(attempt.task.origin.node, attempt.refusal(why));
    }
}
