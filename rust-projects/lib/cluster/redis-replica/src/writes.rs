//! Requests that the leader executes: writes, scripts and WATCH.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{LocalState, keyspace};
use executor::{Budget, Executor, Request, decode_reply, encode_reply};
use raft::Refused;
use replica::{Application, Effects, Failure, Transaction};
use resp::Reply;
use storage::clock::SAVE_INTERVAL_MS;

use crate::snapshot::error_reply;

/// Maximum size of the changes of one request, and of its reply, in bytes.
pub const MAX_EFFECT_BYTES: usize = 32 << 20;
/// Maximum size of both together in a log entry, which must fit into one message between servers.
const MAX_ENTRY_BYTES: usize = 48 << 20;
/// A job takes no further request once it has read and written this many bytes, or after this time.
const JOB_BYTES: usize = 4 << 20;
const JOB_TIME: Duration = Duration::from_millis(20);
/// Number of steps of expiry in one maintenance.
const EXPIRY_STEPS: usize = 8;

/// Returns the part of `budget` that a request on the leader may use.
#[must_use]
pub fn write_budget(mut budget: Budget) -> Budget {
    budget.limits.batch_bytes = MAX_EFFECT_BYTES;
    budget.reply_bytes = budget.reply_bytes.min(MAX_EFFECT_BYTES);
    budget.read_time = Some(Duration::from_secs(2));
    budget
}

/// Returns the request with which the leader executes the first of `requests`, and any number of
/// the following ones. The answer has a reply for each executed request.
#[must_use]
pub fn encode(requests: &[Request]) -> replica::Request {
    let mut out = Vec::with_capacity(requests.iter().map(Request::memory_bytes).sum());
    out.push(requests.iter().any(Request::can_be_slow).into());
    requests.iter().for_each(|request| request.encode(&mut out));
    replica::Request::Execute(out.into())
}

pub(crate) fn can_be_slow(encoded: &Bytes) -> bool {
    encoded.first() == Some(&1)
}

pub(crate) fn decode_replies(replies: Vec<u8>) -> Option<Vec<Reply>> {
    let mut rest = Bytes::from(replies);
    std::iter::from_fn(|| (!rest.is_empty()).then(|| decode_reply(&mut rest))).collect()
}

/// The numbers of keys that a server has removed as the leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removed {
    /// Keys whose TTL had ended.
    pub expired: u64,
    /// Keys that exceeded the memory limit.
    pub evicted: u64,
}

/// The executor during one job.
pub(crate) struct Writer {
    pub(crate) executor: Executor,
    pub(crate) local: Arc<LocalState>,
    pub(crate) budget: Budget,
    /// False on the thread that runs Raft.
    pub(crate) may_be_slow: bool,
    pub(crate) began: Duration,
    pub(crate) work_bytes: usize,
    pub(crate) removed: Removed,
}

impl Writer {
    fn run(
        &mut self,
        request: &Request,
        transaction: &Transaction<'_>,
    ) -> storage::Result<(Reply, executor::Effects)> {
        let (reader, now) = (transaction.reader(), transaction.now);
        let mut effects = executor::Effects::default();
        let execute = || {
            self.executor
                .execute(request, reader, now, &self.budget, &mut effects)
        };
        // A retry would cause the same panic on the next leader.
        let result = catch_unwind(AssertUnwindSafe(execute)).unwrap_or_else(|_| {
            effects.clear();
            Ok(Reply::error(
                "ERR internal error; nothing was done, see the leader's log output",
            ))
        });
        self.work_bytes += effects.read_bytes;
        Ok((result.or_else(error_reply)?, effects))
    }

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
        let (reply, executed) = self.run(request, transaction)?;
        let mut effects = Effects {
            batch: executed.batch,
            frees_space: !executed.needs_space,
            broadcast: executed.messages,
            ..only(&reply)
        };
        if effects.size() > MAX_ENTRY_BYTES {
            self.local.restart_eviction();
            effects = only(&Reply::error(format!(
                "ERR the request would write and return more than {MAX_ENTRY_BYTES} bytes; nothing was done, ask for less at a time"
            )));
        }
        Ok(self.write(effects, transaction)?)
    }

    /// Executes a step of expiry or eviction. Returns true if it has left work for another one.
    fn remove_keys(
        &mut self,
        step: &Request,
        transaction: &mut Transaction<'_>,
    ) -> Result<bool, Failure> {
        let (_, executed) = self.run(step, transaction)?;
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
    fn catch_up(&mut self, transaction: &mut Transaction<'_>) -> storage::Result<()> {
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
fn only(reply: &Reply) -> Effects {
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
        if can_be_slow(encoded) && !self.may_be_slow {
            return Err(Refused::Busy.into());
        }
        let mut rest = encoded.slice(encoded.len().min(1)..);
        loop {
            let Some(request) = Request::decode(&mut rest) else {
                let reply = Reply::error("ERR the leader does not know this command: upgrade it");
                return Ok(transaction.write(only(&reply))?);
            };
            self.catch_up(transaction)?;
            self.serve(&request, transaction)?;
            if rest.is_empty() || self.should_yield() {
                return Ok(());
            }
        }
    }

    fn maintain(&mut self, transaction: &mut Transaction<'_>) -> Result<bool, Failure> {
        let mut has_more = true;
        for _ in 0..EXPIRY_STEPS {
            has_more = has_more && self.remove_keys(&Request::expire(), transaction)?;
        }
        self.catch_up(transaction)?;
        // While keys have TTLs, an empty entry saves the time for the next start.
        let now = transaction.now;
        if now.steady_ms >= transaction.logged_ms + SAVE_INTERVAL_MS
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
