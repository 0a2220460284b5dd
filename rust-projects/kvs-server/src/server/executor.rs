//! Executes commands in order; each one sees the changes of all earlier ones.
//!
//! A pipeline consists of the requests of one connection that have already arrived. One lock is
//! held during the whole pipeline. A command's changes are submitted to the engine before another
//! command reads (see `pending`), so each command reads only the engine. This module never waits
//! for the disk: the caller holds the replies back until the position returned by
//! [`Pipeline::finish`] is acknowledged.

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{
    Context, Decision, LocalState, Scripts, ServerInfo, Session, SessionContext, WatchTable,
    keyspace,
};
use resp::{Protocol, Reply};
use resp_server::prometheus::Counter;
use scripting::Interpreter;
use storage::{Batch, Durability, Limits, Op, Seq};

use super::EXPIRE_SLICE;
use super::clock::{Clock, ClockUpdater};
use super::committer::Committer;
use super::config::Config;
use super::damage::{DamagedAsEmpty, ignores_values};
use super::pending::{Pending, View};

/// Number of evicted keys after which other clients get their turn. Later requests continue the
/// eviction, and cannot add data until it ends.
const MAX_EVICTED_AT_ONCE: u64 = 100_000;

/// Executes the commands of all connections, one after another.
pub(crate) struct Executor {
    engine: Arc<dyn Durability>,
    committer: Arc<Committer>,
    limits: Limits,
    max_reply_bytes: usize,
    has_memory_limit: bool,
    pub(crate) evicted_keys: Arc<Counter>,
    pub(crate) expired_keys: Arc<Counter>,
    state: Mutex<State>,
}

struct State {
    scripts: Interpreter,
    watches: WatchTable,
    local: LocalState,
    /// True if the last eviction has failed.
    eviction_fails: bool,
    /// Number of keys with a TTL that were written, and that [`Pipeline::expire_for_writes`] has
    /// not handled yet.
    ttl_writes: usize,
    /// Changes of the current command; reused to save allocations.
    batch: Batch,
    /// Changes of earlier commands that are not submitted to the engine yet, and the replies that
    /// wait for their submission.
    pending: RefCell<Pending>,
    time: ClockUpdater,
}

impl Executor {
    /// Creates an executor over `engine` with the limits of `config`.
    pub(crate) fn new(
        engine: Arc<dyn Durability>,
        committer: Arc<Committer>,
        config: &Config,
    ) -> commands::Result<Self> {
        let engine_limits = engine.limits();
        let time = ClockUpdater::resume(Arc::clone(&engine))?;
        let local = LocalState::load(engine.latest())?;
        let memory_limit = config.clients.data_limit();
        if let Some(limit) = memory_limit {
            local.limit_memory(limit);
        }
        Ok(Self {
            has_memory_limit: memory_limit.is_some(),
            evicted_keys: Arc::default(),
            expired_keys: Arc::default(),
            limits: Limits {
                // SETRANGE and APPEND must not build a value that is too long for a reply.
                value_bytes: engine_limits.value_bytes.min(
                    config.max_value_bytes.min(config.max_message_bytes())
                        + keyspace::VALUE_OVERHEAD_BYTES,
                ),
                batch_bytes: engine_limits
                    .batch_bytes
                    .min(config.clients.client_memory_bytes()),
                ..engine_limits
            },
            max_reply_bytes: config.max_message_bytes(),
            state: Mutex::new(State {
                scripts: Interpreter::new(scripting::system_clock),
                watches: WatchTable::new(),
                local,
                eviction_fails: false,
                ttl_writes: 0,
                batch: Batch::new(),
                pending: RefCell::default(),
                time,
            }),
            engine,
            committer,
        })
    }

    /// Starts to execute the requests of a connection that have arrived together: locks the state,
    /// and reads the clock once for all of them.
    pub(crate) fn pipeline(&self) -> Pipeline<'_> {
        let mut state = self.lock();
        state.pending.get_mut().clear();
        Pipeline {
            executor: self,
            now: state.time.clock.now(),
            has_failed: self.committer.has_failed(),
            is_late: false,
            read_bytes: AtomicUsize::new(0),
            state,
        }
    }

    pub(crate) fn clock(&self) -> Arc<Clock> {
        Arc::clone(&self.lock().time.clock)
    }

    /// Ends a session and removes its watched keys.
    pub(crate) fn end(&self, session: &mut Session) {
        session.end(&mut self.lock().watches);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning: the next command overwrites everything that a panic left unfinished.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn has_ttl(op: &Op) -> bool {
    matches!(op, Op::Put { key, value } if keyspace::expiry_in(key, value).is_some())
}

/// The connection's next action after the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterReply {
    /// Continue with the client's next request.
    GoOn,
    /// Close the connection.
    Close,
}

/// The execution of requests that have arrived together. It locks the state until it ends, and uses
/// the same time for all requests.
pub(crate) struct Pipeline<'a> {
    executor: &'a Executor,
    now: StoreTime,
    state: MutexGuard<'a, State>,
    /// True after a failed commit. The engine then refuses writes, and reads must not return
    /// changes that were never acknowledged.
    has_failed: bool,
    /// True if the requests have waited for too long. Only the cheap ones are then executed.
    pub(crate) is_late: bool,
    read_bytes: AtomicUsize,
}

impl Pipeline<'_> {
    /// Returns the number of bytes that the requests so far have read from the engine. Each record
    /// counts as its size plus 256 bytes.
    pub(crate) fn read_bytes(&self) -> usize {
        self.read_bytes.load(Ordering::Relaxed)
    }

    /// Announces that the next requests of `session` will probably read `keys`.
    pub(crate) fn prefetch<'k>(&self, session: &Session, keys: impl Iterator<Item = &'k [u8]>) {
        keyspace::prefetch(self.executor.engine.latest(), session.database(), keys);
    }

    /// Executes one request. Its reply is appended to `replies` now or by a later call, at the
    /// latest by [`Pipeline::finish`].
    pub(crate) fn execute(
        &mut self,
        session: &mut Session,
        args: &[Bytes],
        host: &dyn ServerInfo,
        replies: &mut Vec<u8>,
    ) -> AfterReply {
        let is_full =
            self.executor.has_memory_limit && !self.has_failed && self.evict_or_warn(host);
        let protocol = session.reply_protocol();
        let state = &mut *self.state;
        state.batch.clear();
        let engine = &*self.executor.engine;
        let view = View {
            engine,
            has_failed: self.has_failed,
            is_late: self.is_late,
            pending: &state.pending,
            host,
            read_bytes: &self.read_bytes,
        };
        let tolerant = DamagedAsEmpty(&view);
        let mut env = SessionContext {
            context: Context {
                reader: if ignores_values(args) {
                    &tolerant
                } else {
                    &view
                },
                now: self.now,
                limits: self.executor.limits,
                scripts: Some(&state.scripts),
                max_reply_bytes: self.executor.max_reply_bytes,
                database: commands::Database::default(),
                is_full,
                local: &state.local,
            },
            batch: &mut state.batch,
            watches: &mut state.watches,
            host: &view,
            clock: resp_server::coarse_time,
        };
        // Borrow the reply: moving it takes a noticeable part of the time of a GET.
        let mut decision = session.handle(args, &mut env);
        let (reply, then) = match &mut decision {
            Ok(Decision::Reply(reply)) => (reply, AfterReply::GoOn),
            Ok(Decision::Close(reply)) => (reply, AfterReply::Close),
            Err(error) => (&mut error.to_reply(), AfterReply::GoOn),
        };
        state.scripts.end_request();
        let pending = state.pending.get_mut();
        if session.reply_protocol() != protocol {
            // HELLO and CLIENT REPLY affect later replies only, so finish the earlier replies
            // first.
            pending.submit(engine, self.has_failed);
        }
        if pending.is_submitted() {
            pending.encode(protocol, replies);
            if state.batch.is_empty() {
                // The engine has nothing to refuse, so the reply is final.
                if let Some(protocol) = session.reply_protocol() {
                    reply.encode(protocol, replies);
                }
                return then;
            }
        }
        if self.executor.has_memory_limit {
            state.local.record(state.batch.ops());
        }
        state.ttl_writes += state.batch.ops().iter().filter(|op| has_ttl(op)).count();
        pending.add(std::mem::replace(reply, Reply::Null), &mut state.batch);
        if pending.is_full() {
            pending.submit(engine, self.has_failed);
        }
        if pending.is_submitted() {
            pending.encode(session.reply_protocol(), replies);
        }
        then
    }

    /// Removes keys if the data exceeds the memory limit. Returns true if commands that add data
    /// must be refused.
    fn evict_or_warn(&mut self, host: &dyn ServerInfo) -> bool {
        let result = self.evict(host);
        let has_warned = std::mem::replace(&mut self.state.eviction_fails, result.is_err());
        if let Err(error) = &result
            && !has_warned
        {
            tracing::warn!(%error, "cannot evict keys; commands that add data are refused");
        }
        result.unwrap_or(true)
    }

    fn evict(&mut self, host: &dyn ServerInfo) -> commands::Result<bool> {
        let state = &mut *self.state;
        let view = View {
            engine: &*self.executor.engine,
            has_failed: self.has_failed,
            is_late: false,
            pending: &state.pending,
            host,
            read_bytes: &self.read_bytes,
        };
        let view = DamagedAsEmpty(&view);
        let mut total = 0;
        while total < MAX_EVICTED_AT_ONCE {
            let eviction = state.local.plan_eviction(&view, self.now)?;
            let mut batch = Batch::new();
            let evicted = eviction.apply(&view, &mut batch)?;
            if batch.is_empty() {
                return Ok(eviction.is_full);
            }
            self.executor.engine.submit(&batch)?;
            state.local.record(batch.ops());
            state.watches.touch(batch.ops());
            self.executor.evicted_keys.inc_by(evicted);
            if !eviction.is_full {
                return Ok(false);
            }
            total += evicted;
        }
        Ok(true)
    }

    pub(crate) fn time(&mut self) -> &mut ClockUpdater {
        &mut self.state.time
    }

    /// Removes up to `limit` expired entries. Returns whether there may be more expired entries,
    /// and the number of removed keys.
    pub(crate) fn expire(&mut self, limit: usize) -> commands::Result<(bool, usize)> {
        let state = &mut *self.state;
        state.batch.clear();
        if self.has_failed {
            return Ok((false, 0));
        }
        let engine = &*self.executor.engine;
        let (reader, max_bytes) = (
            &DamagedAsEmpty(engine.latest()),
            keyspace::EXPIRY_STEP_BYTES,
        );
        let swept = keyspace::expire_due(reader, self.now, limit, max_bytes, &mut state.batch)?;
        if state.batch.is_empty() {
            return Ok((false, 0));
        }
        let submitted = engine
            .submit(&state.batch)
            .map(|_| state.local.record(state.batch.ops()));
        state.batch.clear();
        submitted?;
        self.executor.expired_keys.inc_by(swept.keys as u64);
        Ok((swept.has_more, swept.keys))
    }

    /// Removes up to two expired keys for each key with a TTL that was written. The background task
    /// alone gets too little time if many clients write.
    fn expire_for_writes(&mut self) {
        if self.state.ttl_writes < EXPIRE_SLICE {
            return;
        }
        let mut wanted = 2 * std::mem::take(&mut self.state.ttl_writes);
        // The background task logs errors.
        while wanted > 0
            && let Ok((true, keys)) = self.expire(EXPIRE_SLICE)
        {
            wanted = wanted.saturating_sub(keys.max(1));
        }
    }

    /// Submits the pending changes and appends the missing replies. Returns a position: the replies
    /// must not be sent before all changes up to it are as durable as the sync policy promises.
    pub(crate) fn finish(mut self, protocol: Option<Protocol>, replies: &mut Vec<u8>) -> Seq {
        let pending = self.state.pending.get_mut();
        pending.submit(&*self.executor.engine, self.has_failed);
        pending.encode(protocol, replies);
        self.expire_for_writes();
        if self.has_failed {
            // The replies are based only on acknowledged data, so they need not wait.
            0
        } else {
            self.executor.engine.applied()
        }
    }
}
