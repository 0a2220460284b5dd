//! Requests that the leader executes: writes, scripts that may write, and WATCH.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{LocalState, TooLarge, keyspace};
use executor::{Budget, Executor, Request, decode_reply, encode_reply};
use raft::Refused;
use replica::{Application, Effects, Failure, Transaction};
use resp::Reply;
use storage::clock::SAVE_INTERVAL_MS;

use crate::snapshot::error_reply;

/// Size in bytes that a request's changes and its reply may always have together. LMOVE both writes
/// and returns an element, which can have 16 MiB.
const MIN_ENTRY_LIMIT_BYTES: usize = 33 << 20;

/// Maximum size of the changes and the reply of one request together, in bytes, however large its
/// budget is. The engine must accept its log entry and some earlier ones as one batch.
pub const MAX_EFFECT_BYTES: usize = 896 << 20;
/// Number of copies of a request's changes on the leader of three nodes: the log entry, its record
/// for the disk, a message to each follower, and the engine's frame.
const WRITE_COPIES: usize = 5;
/// A job takes no further request once it has read and written this many bytes, or after this time.
const JOB_BYTES: usize = 4 << 20;
const JOB_TIME: Duration = Duration::from_millis(20);
/// A request on the thread that runs Raft may read [`JOB_BYTES`], for this time. If it needs more,
/// it is executed again on another thread.
const SHORT_READ_TIME: Duration = Duration::from_millis(100);
/// Number of steps of expiry in one maintenance.
const EXPIRY_STEPS: usize = 8;

/// Returns the part of `budget` that a request on the leader may use.
#[must_use]
pub fn write_budget(mut budget: Budget) -> Budget {
    budget.limits.batch_bytes = budget.limits.batch_bytes.min(MAX_EFFECT_BYTES);
    budget.reply_bytes = budget.reply_bytes.min(budget.limits.batch_bytes);
    budget.write_copies = WRITE_COPIES;
    budget
}

/// Returns the request with which the leader executes the first of `requests`, and any number of
/// the following ones. The answer has a reply for each executed request.
#[must_use]
pub fn encode(requests: &[Request]) -> replica::Request {
    let bytes = requests.iter().map(Request::memory_bytes).sum();
    let can_be_slow = bytes > JOB_BYTES || requests.iter().any(Request::can_be_slow);

    let mut out = Vec::with_capacity(bytes);
    // The first byte lets the leader choose a thread without decoding the requests.
    out.push(can_be_slow.into());
    requests.iter().for_each(|request| request.encode(&mut out));
    replica::Request::Execute(out.into())
}

pub(crate) fn can_be_slow(encoded: &Bytes) -> bool {
    encoded.first() == Some(&1)
}

pub(crate) fn decode_replies(replies: Vec<u8>) -> Option<Vec<Reply>> {
    let mut rest = Bytes::from(replies);
    let mut decoded = Vec::new();
    while !rest.is_empty() {
        decoded.push(decode_reply(&mut rest)?);
    }
    Some(decoded)
}

/// The numbers of keys that a server has removed as the leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removed {
    /// Keys whose TTL had ended.
    pub expired: u64,
    /// Keys that exceeded the memory limit.
    pub evicted: u64,
}

/// The way in which a job handles scripts and other long requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LongRequests {
    /// The job has a thread of its own.
    Execute,
    /// The job is on the thread that runs Raft, and the next one can get another thread.
    Postpone,
    /// A job of an earlier term still occupies the other thread.
    Refuse,
}

/// The executor during one job.
pub(crate) struct Writer {
    pub(crate) executor: Executor,
    pub(crate) local: Arc<LocalState>,
    pub(crate) budget: Budget,
    pub(crate) long_requests: LongRequests,
    /// True if the job has left a long request to the next one.
    pub(crate) has_postponed: bool,
    pub(crate) began: Duration,
    pub(crate) work_bytes: usize,
    pub(crate) removed: Removed,
}

impl Writer {
    fn run(
        &mut self,
        request: &Request,
        budget: Budget,
        transaction: &Transaction<'_>,
    ) -> (commands::Result<Reply>, executor::Effects) {
        let reader = transaction.reader();
        let now = transaction.now;
        let mut effects = executor::Effects::default();
        let result = self
            .executor
            .execute(request, reader, now, &budget, &mut effects);

        self.work_bytes += effects.read_bytes;
        (result, effects)
    }

    /// Adds `effects` to the log entry. The executor has already recorded them for eviction, so
    /// eviction starts again if they are refused.
    fn write(
        &mut self,
        effects: Effects,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), Refused> {
        self.work_bytes += effects.size();
        transaction
            .write(effects)
            .inspect_err(|_| self.local.restart_eviction())
    }

    fn serve(
        &mut self,
        request: &Request,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), Failure> {
        let must_be_short = self.long_requests != LongRequests::Execute;
        let mut budget = self.budget;
        if must_be_short {
            budget.read_bytes = JOB_BYTES;
            budget.read_time = Some(SHORT_READ_TIME);
        }

        let (result, executed) = self.run(request, budget, transaction);
        let reply = match result {
            Err(commands::Error::OverBudget(_)) if must_be_short => {
                return Err(self.postpone_or_refuse());
            }
            result => result.or_else(error_reply)?,
        };

        transaction.needed_ms = transaction.needed_ms.max(executed.expired_from_ms);

        let max_bytes = budget.limits.batch_bytes.max(MIN_ENTRY_LIMIT_BYTES);
        let mut effects = Effects {
            batch: executed.batch,
            frees_space: !executed.needs_space,
            broadcast: executed.messages,
            ..reply_only(&reply)
        };
        if effects.size() > max_bytes {
            self.local.restart_eviction();
            effects = reply_only(&Reply::error(format!(
                "ERR {} and return more than {max_bytes} bytes; nothing was done, ask for less at a time{}",
                TooLarge::Changes,
                budget.advice
            )));
        }
        Ok(self.write(effects, transaction)?)
    }

    /// Returns the failure for a long request that this job must not execute.
    fn postpone_or_refuse(&self) -> Failure {
        match self.long_requests {
            LongRequests::Postpone => Failure::Postponed,
            LongRequests::Execute | LongRequests::Refuse => Refused::Busy.into(),
        }
    }

    /// Executes a step of expiry or eviction. Returns true if it has left work for another one.
    fn remove_keys(
        &mut self,
        step: &Request,
        transaction: &mut Transaction<'_>,
    ) -> Result<bool, Failure> {
        let (result, executed) = self.run(step, self.budget, transaction);
        result.or_else(error_reply)?;

        if !executed.batch.is_empty() {
            let effects = Effects {
                batch: executed.batch,
                frees_space: true,
                replies: Vec::new(),
                broadcast: executed.messages,
            };
            self.write(effects, transaction)?;
            self.removed.expired += executed.expired_keys;
            self.removed.evicted += executed.evicted_keys;
        }
        Ok(executed.has_more)
    }

    /// Removes the keys that earlier writes have made due, as far as the disks allow.
    fn remove_due_keys(&mut self, transaction: &mut Transaction<'_>) -> storage::Result<()> {
        while let Some(step) = self.executor.next_maintenance() {
            match self.remove_keys(&step, transaction) {
                Err(Failure::Engine(error)) => return Err(error),
                Ok(_) if self.work_bytes < JOB_BYTES => {}
                _ => break,
            }
        }
        Ok(())
    }
}

/// Returns effects that consist of a reply.
fn reply_only(reply: &Reply) -> Effects {
    let mut replies = Vec::new();
    encode_reply(reply, &mut replies);
    Effects {
        replies,
        frees_space: true,
        ..Effects::default()
    }
}

impl Application for Writer {
    fn execute(
        &mut self,
        encoded: &Bytes,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), Failure> {
        if can_be_slow(encoded) && self.long_requests != LongRequests::Execute {
            return Err(self.postpone_or_refuse());
        }

        let mut has_replies = false;
        // The first byte is the mark that `can_be_slow` reads.
        let mut rest = encoded.slice(encoded.len().min(1)..);
        loop {
            let Some(request) = Request::decode(&mut rest) else {
                let reply = Reply::error("ERR the leader does not know this command: upgrade it");
                return Ok(transaction.write(reply_only(&reply))?);
            };

            self.remove_due_keys(transaction)?;
            match self.serve(&request, transaction) {
                // The client's server sends the remaining requests again.
                Err(Failure::Postponed) if has_replies => return Ok(()),
                Err(failure) => {
                    self.has_postponed = matches!(failure, Failure::Postponed);
                    return Err(failure);
                }
                Ok(()) => has_replies = true,
            }
            transaction.is_complete = rest.is_empty();
            if rest.is_empty() || self.should_yield() {
                return Ok(());
            }
        }
    }

    fn maintain(&mut self, transaction: &mut Transaction<'_>) -> Result<bool, Failure> {
        let mut has_more = true;
        for _ in 0..EXPIRY_STEPS {
            has_more = self.remove_keys(&Request::expire(), transaction)?;
            if !has_more {
                break;
            }
        }
        self.remove_due_keys(transaction)?;

        // While keys have TTLs, an empty entry saves the time for the next start.
        let now = transaction.now;
        if now.steady_ms >= transaction.logged_ms.saturating_add(SAVE_INTERVAL_MS)
            && matches!(
                keyspace::next_expiry(transaction.reader(), now),
                Ok(Some(_))
            )
        {
            transaction.write(Effects::default())?;
        }

        Ok(has_more || (self.removed.evicted > 0 && self.local.needs_eviction()))
    }

    fn should_yield(&self) -> bool {
        self.work_bytes >= JOB_BYTES || (self.budget.clock)() >= self.began + JOB_TIME
    }
}
