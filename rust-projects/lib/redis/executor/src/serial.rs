//! Execution by the only writer of the data: a single server, or the leader of a cluster.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use commands::clock::StoreTime;
use commands::eviction::LimitKind;
use commands::keyspace::ExpiryList;
use commands::{Database, LocalState, Result};
use resp::Reply;
use storage::{Op, Reader};

use crate::execute::EXPIRY_STEP_KEYS;
use crate::request::Body;
use crate::scripting::{Interpreter, RunningScripts};
use crate::watch::WatchTable;
use crate::{Budget, Effects, Request, View, Watch, execute};

/// Time for which a request may wait in a backend's queue. It is then refused with `BUSY`.
pub const MAX_WAIT: Duration = Duration::from_secs(5);
/// Interval at which a backend should execute [`Request::expire`].
pub const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// Number of evicted keys after which a client's request gets its turn. Commands cannot add data
/// until the eviction has caught up.
const MAX_EVICTED_AT_ONCE: u64 = 100_000;
/// Time without an eviction after which the next one is logged again, in milliseconds.
const EVICTION_QUIET_MS: u64 = 10 * 60 * 1000;

/// Number of expired keys to look for, for each key that gets a TTL.
const EXPIRY_DEBT_PER_TTL: usize = 2;

/// Executes requests one after another. Every write to the Redis keys must pass through it.
pub struct Executor {
    local: Arc<LocalState>,
    scripts: Interpreter,
    watches: RefCell<WatchTable>,
    /// Number of expired keys to look for: two for each key that got a TTL. The periodic expiry
    /// alone gets too little time if many clients write.
    expiry_debt: usize,
    /// Number of keys that may still be evicted before the next request of a client.
    eviction_allowance: u64,
    /// The steady time of the last eviction, in milliseconds.
    last_eviction_ms: Option<u64>,
}

impl Executor {
    /// Creates an executor. `local` must know all earlier changes of the data. `epoch` must differ
    /// from that of each earlier executor whose clients may still be connected. `clock` measures
    /// the time of scripts.
    pub fn new(local: Arc<LocalState>, epoch: u64, clock: fn() -> Duration) -> Self {
        local.restart_eviction();
        Self {
            local,
            scripts: Interpreter::new(clock),
            watches: RefCell::new(WatchTable::new(epoch)),
            expiry_debt: 0,
            eviction_allowance: MAX_EVICTED_AT_ONCE,
            last_eviction_ms: None,
        }
    }

    /// Lists the scripts of this executor in `running`, so that they can be killed.
    #[must_use]
    pub fn listed_in(self, running: RunningScripts) -> Self {
        Self {
            scripts: self.scripts.listed_in(running),
            ..self
        }
    }

    /// Returns a step of eviction or expiry that earlier writes have made necessary. Before each
    /// request of a client, execute and commit these steps until there is none.
    #[inline]
    pub fn next_maintenance(&self) -> Option<Request> {
        if self.expiry_debt >= 2 * EXPIRY_STEP_KEYS {
            Some(Request::expire())
        } else if self.eviction_allowance > 0 && self.local.needs_eviction() {
            Some(Request::new(Database::default(), Body::Evict))
        } else {
            None
        }
    }

    /// Works like [`execute`]. `reader` must show the effects of all earlier calls, except those
    /// that the backend has discarded.
    ///
    /// # Errors
    /// As [`execute`].
    #[inline(always)]
    pub fn execute(
        &mut self,
        request: &Request,
        reader: &dyn Reader,
        now: StoreTime,
        budget: &Budget,
        effects: &mut Effects,
    ) -> Result<Reply> {
        let view = View {
            scripts: Some(&self.scripts),
            watcher: Some(&self.watches),
            ..View::new(reader, now, &self.local)
        };
        let start = effects.batch.len();
        let evicted_before = effects.evicted_keys;
        let result = execute(request, &view, budget, effects);
        self.record(&effects.batch.ops()[start..]);

        let has_more = result.is_ok() && effects.has_more;
        match &request.body {
            Body::Evict => {
                let evicted = effects.evicted_keys - evicted_before;
                if evicted > 0 {
                    self.log_eviction(effects.eviction_cause, now);
                }
                // A step that removed no key counts too, so that the allowance always runs out.
                let rest = self.eviction_allowance.saturating_sub(evicted.max(1));
                self.eviction_allowance = if has_more { rest } else { 0 };
            }
            Body::Expire if has_more => {
                self.expiry_debt = self.expiry_debt.saturating_sub(EXPIRY_STEP_KEYS);
            }
            // The periodic expiry lets an eviction continue while no client writes.
            Body::Expire => {
                self.expiry_debt = 0;
                self.eviction_allowance = MAX_EVICTED_AT_ONCE;
            }
            _ => self.eviction_allowance = MAX_EVICTED_AT_ONCE,
        }

        // After an error, the backend may execute the transaction again.
        if let Body::Transaction(_, watches) = &request.body
            && result.is_ok()
        {
            self.unwatch(watches);
        }
        result
    }

    /// Frees the memory for `watches`. A transaction does this for its own watches.
    pub fn unwatch(&mut self, watches: &[Watch]) {
        self.watches.get_mut().unwatch(watches);
    }

    /// Logs the first eviction of a series.
    #[cold]
    fn log_eviction(&mut self, cause: LimitKind, now: StoreTime) {
        let previous_ms = self.last_eviction_ms.replace(now.steady_ms);
        if previous_ms.is_some_and(|ms| now.steady_ms < ms + EVICTION_QUIET_MS) {
            return;
        }

        let reason = match cause {
            LimitKind::Memory => {
                "the keys have filled the memory budget: to keep them, raise --max-memory, or the memory limit of the container"
            }
            LimitKind::Data => {
                "the data has reached its size limit: to keep it, raise --max-data-size, which defaults to --max-memory"
            }
        };
        tracing::warn!("evicting keys, because {reason}");
    }

    #[inline]
    fn record(&mut self, changes: &[Op]) {
        if changes.is_empty() {
            return;
        }

        self.watches.get_mut().record(changes);
        self.local.record(changes);
        let sets_ttl = |op: &&Op| matches!(op, Op::Put { key, .. } if ExpiryList::is_entry(key));
        self.expiry_debt += EXPIRY_DEBT_PER_TTL * changes.iter().filter(sets_ttl).count();
    }
}
