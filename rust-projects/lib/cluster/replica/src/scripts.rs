//! Requests that only the leader executes: those with scripts, and transactions after WATCH. Here,
//! both are called *scripts*.
//!
//! A script can give a different result on each server, and it can take longer than an election
//! timeout. So the leader executes it on another thread, and the log contains only its changes and
//! its replies.
//!
//! ```text
//!   Open ---- a script waits ----> Draining ---- whole log applied ----> Running(last entry)
//!    ^                             other writes wait                     other writes wait; the caller runs a Job with the waiting scripts
//!    '---- propose the results, then the other writes <---- Event::Executed ----'
//! ```
//!
//! The results are proposed only if the log still ends with the same entry. By Raft's log matching
//! property, every server then applies them to exactly the state from which they were computed. If
//! the log has grown, for example by a membership change, the scripts run again.
//!
//! A single Lua operation cannot be interrupted, and can take minutes. So the leader abandons a job
//! that is not finished in time: the other writes continue, and all scripts are refused until the
//! job has finished its current command.
//!
//! Scripts never conflict with each other or with other writes, and one round of replication serves
//! all that wait. Reads do not wait.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use commands::{Command, CommandKind};
use raft::{Input, LogId, Refused, Term, Time};
use resp::{Reply, ReplyLimits, ReplyParser};

use crate::changes::Changes;
use crate::event::{Answer, Client};
use crate::job::{Job, JobResult};
use crate::record::{Body, Record, Request};
use crate::replica::Replica;
use crate::requests::Attempt;
use crate::state_machine::StateMachineError;
use crate::watches;

/// Maximum number of scripts in one job.
const MAX_JOB_REQUESTS: usize = 1024;
/// Memory limit in bytes for each of the two queues: waiting scripts and waiting writes. A full
/// queue refuses further requests.
const MAX_QUEUE_BYTES: usize = 64 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    Draining,
    /// A job is running. The fields are the last log entry of the state that it reads, and its
    /// start time.
    Running(LogId, Time),
    /// A job still runs on the state after this entry, but its result will be dropped.
    Abandoned(LogId),
}

/// The requests that wait on the leader because of scripts.
#[derive(Debug, Default)]
pub(crate) struct ScriptQueue {
    phase: Phase,
    /// The term in which the requests were accepted.
    term: Term,
    waiting: Queue,
    writes: Queue,
    /// Changes of TiKV clients. The caller limits their number.
    pub(crate) changes: Vec<(Client, Changes)>,
    job: Option<Job>,
    /// Dropping this ends the running job before its next command.
    cancellation_token: Option<Arc<()>>,
}

impl ScriptQueue {
    /// Returns the size in bytes of the writes that wait for scripts.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.writes.bytes
    }

    /// Returns true while the leader should not add entries to its log.
    pub(crate) fn holds_log(&self) -> bool {
        matches!(self.phase, Phase::Draining | Phase::Running(..))
    }
}

/// Requests in the order of their arrival, each with the time of its arrival.
#[derive(Debug, Default)]
struct Queue {
    items: VecDeque<(Time, Attempt, Request)>,
    bytes: usize,
}

impl Queue {
    /// Removes up to `count` requests from the front.
    fn take(&mut self, count: usize) -> Vec<(Attempt, Request)> {
        let taken = self.items.drain(..count.min(self.items.len()));
        let taken: Vec<_> = taken
            .map(|(_, attempt, request)| (attempt, request))
            .collect();
        self.bytes -= taken
            .iter()
            .map(|(_, request)| memory_bytes(request))
            .sum::<usize>();
        taken
    }
}

pub(crate) fn memory_bytes(request: &Request) -> usize {
    const OVERHEAD_BYTES: usize = 64;
    let arguments = request.iter().flatten();
    arguments.fold(OVERHEAD_BYTES, |sum, argument| {
        sum + OVERHEAD_BYTES + argument.len()
    })
}

/// Returns whether the leader must execute the request. With little disk space this includes COPY,
/// whose size depends on all earlier writes.
fn needs_leader(request: &Request, has_little_headroom: bool) -> bool {
    let is_script = |args: &Vec<Bytes>| {
        Command::parse(args).is_ok_and(|command| {
            command.flow() == CommandKind::Script
                || (has_little_headroom && command.name() == "COPY")
        })
    };
    request.iter().any(is_script) || watches::ids(request).is_some()
}

impl Replica {
    /// Returns scripts that the caller must execute with [`Job::run`], preferably on another
    /// thread. Call it after each step. The leader proposes no writes until it gets the result
    /// in [`crate::Event::Executed`].
    pub fn take_job(&mut self) -> Option<Job> {
        self.scripts.job.take()
    }

    /// Proposes requests on the leader, except for those that must wait.
    pub(crate) fn accept(
        &mut self,
        mut requests: Vec<(Attempt, Request)>,
    ) -> Result<(), StateMachineError> {
        self.drop_former_term()?;
        let (holds_log, has_little_headroom) =
            (self.scripts.holds_log(), self.has_little_headroom());
        for (attempt, request) in requests.extract_if(.., |(_, request)| {
            holds_log || needs_leader(request, has_little_headroom)
        }) {
            let queue = if needs_leader(&request, has_little_headroom) {
                &mut self.scripts.waiting
            } else {
                &mut self.scripts.writes
            };
            if queue.bytes >= MAX_QUEUE_BYTES {
                self.refuse_attempts([attempt], Refused::Busy);
                continue;
            }
            queue.bytes += memory_bytes(&request);
            queue.items.push_back((self.now.time, attempt, request));
        }
        self.propose_commands(requests)
    }

    /// Refuses all waiting requests if the leadership in which they were accepted has ended. Their
    /// servers then send them to the next leader.
    fn drop_former_term(&mut self) -> Result<(), StateMachineError> {
        if self.leads_in(self.scripts.term) {
            return Ok(());
        }
        let former = std::mem::take(&mut self.scripts);
        self.scripts.term = self.core.hard_state().term;
        for (_, attempt, _) in former.waiting.items.into_iter().chain(former.writes.items) {
            self.refuse_attempts([attempt], Refused::NotLeader(self.core.leader()));
        }
        self.take_changes(former.changes)
    }

    /// Creates a job for the waiting scripts once the whole log is applied. Must be the last part
    /// of a step, so that other entries can be proposed between two jobs.
    pub(crate) fn start_scripts(&mut self) -> Result<(), StateMachineError> {
        if self.scripts.waiting.items.is_empty() {
            return Ok(());
        }
        self.drop_former_term()?;
        // A job gets only a part of the timeout `request_timeout`, so that there is still time to
        // commit the waiting writes.
        let max_job_time = self.settings.request_timeout * 3 / 5;
        match self.scripts.phase {
            _ if self.scripts.waiting.items.is_empty() => return Ok(()),
            Phase::Running(_, began) if self.now.time < began + max_job_time => return Ok(()),
            Phase::Running(base, _) | Phase::Abandoned(base) => return self.abandon_job(base),
            Phase::Open | Phase::Draining => self.scripts.phase = Phase::Draining,
        }
        let is_applied = self.machine.applied() == self.core.last();
        let Some(now) = self.time().filter(|_| is_applied) else {
            // On a full disk, the log may be applied only after one of the waiting writes has
            // deleted data.
            if self.refuse_old_scripts() {
                self.open_log()?;
            }
            return Ok(());
        };
        let waiting = self.scripts.waiting.items.iter().take(MAX_JOB_REQUESTS);
        let requests = waiting.map(|(_, attempt, request)| (attempt.origin, request));
        let cancellation_token =
            Arc::downgrade(self.scripts.cancellation_token.insert(Arc::default()));
        self.scripts.job = Some(Job::new(
            &self.machine,
            now.steady_ms,
            requests,
            cancellation_token,
        )?);
        self.scripts.phase = Phase::Running(self.core.last(), self.now.time);
        Ok(())
    }

    /// Refuses all waiting scripts, and proposes the writes that have waited.
    fn abandon_job(&mut self, base: LogId) -> Result<(), StateMachineError> {
        let waiting = self.scripts.waiting.take(usize::MAX).into_iter();
        self.refuse_attempts(waiting.map(|(attempt, _)| attempt), Refused::Busy);
        self.open_log()?;
        (self.scripts.phase, self.scripts.cancellation_token) = (Phase::Abandoned(base), None);
        Ok(())
    }

    /// Proposes the results of a job if they are still valid, and then the writes that have waited.
    pub(crate) fn finish_scripts(&mut self, result: JobResult) -> Result<(), StateMachineError> {
        self.drop_former_term()?;
        match self.scripts.phase {
            Phase::Running(base, _) if base == result.base => {}
            Phase::Abandoned(base) if base == result.base => return self.open_log(),
            _ => return Ok(()),
        }
        if self.core.last() == result.base {
            self.propose_results(result)?;
        }
        self.refuse_old_scripts();
        self.open_log()
    }

    /// Refuses the scripts whose clients will soon give up. Returns true if there were any.
    fn refuse_old_scripts(&mut self) -> bool {
        let too_old = self
            .now
            .time
            .saturating_sub(self.settings.request_timeout / 2);
        let waiting = &mut self.scripts.waiting;
        let count = waiting
            .items
            .partition_point(|(arrived, ..)| *arrived < too_old);
        let old = waiting.take(count).into_iter();
        self.refuse_attempts(old.map(|(attempt, _)| attempt), Refused::Busy);
        count > 0
    }

    fn propose_results(&mut self, result: JobResult) -> Result<(), StateMachineError> {
        let (mut attempts, mut entries) = (Vec::new(), Vec::new());
        for executed in result.executed {
            let Some(((attempt, _), executed)) = self.scripts.waiting.take(1).pop().zip(executed)
            else {
                continue;
            };
            if let Err(why) = self.admit_executed(&executed) {
                self.refuse_attempts([attempt], why);
                // The following scripts have seen the refused changes, so they must run again.
                break;
            }
            let (stamp_ms, body) = (result.stamp_ms, Body::Executed(attempt.origin, executed));
            attempts.push(attempt);
            entries.push(Record { stamp_ms, body }.encode());
        }
        if let Err(why) = self.propose(Input::Propose(entries))? {
            self.refuse_attempts(attempts, why);
        }
        Ok(())
    }

    fn open_log(&mut self) -> Result<(), StateMachineError> {
        self.scripts.phase = Phase::Open;
        let writes = self.scripts.writes.take(usize::MAX);
        self.propose_commands(writes)?;
        let changes = std::mem::take(&mut self.scripts.changes);
        self.take_changes(changes)
    }

    /// Answers this server's request number `sequence` with the replies from the leader: see
    /// [`crate::job::Executed::replies`].
    pub(crate) fn answer_script(&mut self, sequence: u64, replies: &[u8]) {
        let limits = ReplyLimits {
            max_line_bytes: replies.len(),
            ..ReplyLimits::default()
        };
        let answer = match ReplyParser::new(limits).parse(&mut BytesMut::from(replies)) {
            Ok(Some(Reply::Array(replies))) => Answer::Replies(replies),
            Ok(Some(reply)) => Answer::Replies(vec![reply; self.requests.commands(sequence)]),
            Ok(None) | Err(_) => Answer::Unknown,
        };
        self.actions
            .answers
            .extend(self.requests.answer(sequence, answer));
    }
}
