//! The work under the lock of the [`Store`].

use std::cell::RefCell;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

use commands::clock::StoreTime;
use executor::{Budget, Effects, Error, Executor, Request, Result};
use resp::Reply;
use storage::{Reader, Seq};

use super::Store;
use super::clock::ClockUpdater;
use super::damage::DamagedAsEmpty;
use super::pending::{PendingChanges, PendingReader};

/// Maximum time for a script on a thread that serves connections.
pub(super) const SHORT_SCRIPT_TIME: Duration = Duration::from_millis(50);

/// The state that the lock protects.
pub(super) struct State {
    pub(super) executor: Executor,
    pub(super) time: ClockUpdater,
    /// The effects of the current request; reused to save allocations.
    effects: Effects,
    pending: RefCell<PendingChanges>,
    /// True if expiry or eviction has failed, and has removed no key since.
    has_warned: bool,
}

impl State {
    pub(super) fn new(executor: Executor, time: ClockUpdater) -> Self {
        Self {
            executor,
            time,
            effects: Effects::default(),
            pending: RefCell::default(),
            has_warned: false,
        }
    }
}

impl Store {
    /// Makes all later reads see the writes so far, even if they must wait for their commit.
    pub(super) fn raise_fence(&self) {
        let applied = self.host.engine.applied();
        self.fence.fetch_max(applied, Ordering::AcqRel);
    }

    /// Returns a snapshot of the acknowledged data, if that is valid and saves a wait for the disk.
    /// The caller holds the lock.
    pub(super) fn acknowledged(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        let (engine, committer) = (&self.host.engine, &self.host.committer);
        let acknowledged = engine.acknowledged();
        let is_useful = committer.syncs() && acknowledged < engine.applied();
        (is_useful && acknowledged >= self.fence.load(Ordering::Acquire) && !committer.has_failed())
            .then(|| engine.acknowledged_snapshot())?
    }
}

/// A request's permission to wait for the disk, which delays all other clients.
#[derive(Clone, Copy)]
pub(super) enum Reads {
    CachedOnly,
    MayWait,
}

/// The reason why a turn has discarded a request.
pub(super) enum RetryReason {
    /// It needs data from the disk.
    Disk,
    /// It takes more than [`SHORT_SCRIPT_TIME`].
    Time,
    /// It only reads, and exceeds a [short budget](Budget::shortened).
    LongRead,
    /// It has met an expired key in the acknowledged data.
    Expiry,
    /// Its reply must wait until the clients use less memory.
    Memory,
}

/// The store while its lock is held. The requests of one such *turn* all see the same time.
pub(super) struct LockedStore<'a> {
    store: &'a Store,
    state: MutexGuard<'a, State>,
    now: StoreTime,
    budget: Budget,
    /// True if scripts are discarded after [`SHORT_SCRIPT_TIME`].
    shortens_scripts: bool,
    /// True after a failed commit. Writes are then refused, and reads must not return changes that
    /// were never acknowledged.
    has_failed: bool,
    /// See [`LockedStore::ignore_pending_writes`].
    acknowledged: Option<Box<dyn Reader + Send + Sync>>,
    /// True if only [small replies](Budget::SMALL_REPLY_BYTES) are allowed.
    is_paused: bool,
    pub(super) read_bytes: usize,
}

impl<'a> LockedStore<'a> {
    /// Begins a turn on a thread that serves connections.
    pub(super) fn new(store: &'a Store) -> Self {
        let mut state = store.lock_state();
        state.pending.get_mut().clear();

        let settings = store.host.clients.settings().data();
        let budget = settings.apply(&store.local, store.budget);
        Self {
            store,
            state,
            shortens_scripts: budget.scripts.time > SHORT_SCRIPT_TIME,
            budget,
            now: store.host.clock.now(),
            has_failed: store.host.committer.has_failed(),
            acknowledged: None,
            is_paused: false,
            read_bytes: 0,
        }
    }

    /// Begins a turn in which a script or a transaction may use all its time.
    pub(super) fn with_full_time(store: &'a Store) -> Self {
        Self {
            shortens_scripts: false,
            ..Self::new(store)
        }
    }

    /// Lets this turn read the acknowledged data if all its `requests` can, so that their replies
    /// need not wait.
    #[inline]
    pub(super) fn ignore_pending_writes(&mut self, requests: &[Request]) {
        if requests[0].is_read_only() {
            let can_ignore = |_: &_| requests.iter().all(Request::can_ignore_pending_writes);
            self.acknowledged = self.store.acknowledged().filter(can_ignore);
        }
    }

    /// Makes requests with more than a small reply wait.
    pub(super) fn pause(&mut self) {
        self.is_paused = true;
        self.budget.reply_bytes = self.budget.reply_bytes.min(Budget::SMALL_REPLY_BYTES);
    }

    /// Announces the keys of the next `requests` to the engine.
    #[inline]
    pub(super) fn prefetch(&self, requests: &[Request]) {
        match &self.acknowledged {
            Some(data) => Request::prefetch(requests, &**data),
            None => Request::prefetch(requests, self.store.host.engine.latest()),
        }
    }

    /// Executes a client's request, and appends its reply to the `replies` for
    /// [`LockedStore::finish`]. Returns the reason instead if the request must be executed
    /// again.
    #[inline]
    pub(super) fn execute(
        &mut self,
        request: &Request,
        reads: Reads,
        replies: &mut Vec<Reply>,
    ) -> Option<RetryReason> {
        let engine = &*self.store.host.engine;
        // Also refuse writes that would change nothing. DEL would confirm that a key is absent, but
        // a write with an unknown outcome may create it at the restart.
        if self.has_failed && request.writes() {
            let cause = engine.poisoned().unwrap_or_default();
            replies.push(Error::from(storage::Error::Poisoned { cause }).to_reply());
            return None;
        }

        // Expire and evict first, so that the request finds free memory.
        if self.acknowledged.is_none() {
            self.remove_due_keys();
        }

        match self.run(request, reads) {
            Ok(_) if self.acknowledged.is_some() && self.state.effects.expired_from_ms > 0 => {
                return Some(RetryReason::Expiry);
            }
            Ok(reply) => {
                let state = &mut *self.state;
                let pending = state.pending.get_mut();
                pending.add(replies.len(), &mut state.effects, engine);
                replies.push(reply);
            }
            Err(error) if matches!(reads, Reads::CachedOnly) && needs_disk(&error) => {
                return Some(RetryReason::Disk);
            }
            Err(Error::OverBudget(_)) if self.is_paused => return Some(RetryReason::Memory),
            Err(error) if error.exceeds_budget() && self.can_use_snapshot(request) => {
                return Some(RetryReason::LongRead);
            }
            Err(Error::Timeout(time)) if time < self.budget.scripts.time => {
                return Some(RetryReason::Time);
            }
            Err(error) => replies.push(error.to_reply()),
        }
        None
    }

    /// Executes the steps of expiry and eviction that earlier writes have made necessary.
    #[inline(always)]
    fn remove_due_keys(&mut self) {
        while let Some(step) = self.state.executor.next_maintenance() {
            // Eviction cannot be left to the background task, because writes would get OOM.
            let step_reads = if self.store.local.needs_eviction() {
                Reads::MayWait
            } else {
                Reads::CachedOnly
            };
            let result = self.maintain(&step, step_reads);
            if result.is_err() || self.has_failed {
                break;
            }
        }
    }

    /// Submits the pending changes, and replaces the replies to those that the engine has refused.
    /// Returns the position that must be durable before the replies are sent.
    pub(super) fn finish(mut self, replies: &mut [Reply]) -> Seq {
        let engine = &*self.store.host.engine;
        let messages = self.state.pending.get_mut().finish(engine, replies);
        let position = if self.has_failed { 0 } else { engine.applied() };
        self.store.outbox.add(position, messages);
        if self.acknowledged.is_some() {
            0
        } else {
            position
        }
    }

    /// Removes some expired keys, and updates the clock. Returns whether there may be more expired
    /// keys; `None` if it needs the disk.
    pub(super) fn expire(mut self, reads: Reads) -> Option<bool> {
        let has_more = match self.maintain(&Request::expire(), reads) {
            Err(error) if needs_disk(&error) => return None,
            result => result.unwrap_or(false),
        };

        if !has_more {
            // The last write may have left an idle cache too far above its limit to restart.
            self.remove_due_keys();
            if self.state.time.follow_wall_clock() {
                // In earlier data, expired keys may exist again.
                self.store.raise_fence();
            }
        }
        self.state.time.save();
        self.finish(&mut []);
        Some(has_more)
    }

    /// Executes and submits a step of expiry or eviction. Returns [`Effects::has_more`].
    fn maintain(&mut self, step: &Request, reads: Reads) -> Result<bool> {
        if self.has_failed {
            return Ok(false);
        }

        let host = &self.store.host;
        self.state.pending.get_mut().submit(&*host.engine);
        let result = self
            .run(step, reads)
            .and_then(|_| self.submit_maintenance());

        if let Err(error) = &result
            && !needs_disk(error)
            && !self.state.has_warned
        {
            self.state.has_warned = true;
            tracing::warn!(%error, "cannot remove expired or evicted keys");
        }
        result
    }

    /// Submits the effects of the step that has just run. Returns [`Effects::has_more`].
    fn submit_maintenance(&mut self) -> Result<bool> {
        let host = &self.store.host;
        let state = &mut *self.state;
        let effects = &mut state.effects;
        if effects.batch.is_empty() {
            return Ok(effects.has_more);
        }

        effects.batch.set_frees_space(true);
        if let Err(error) = host.engine.submit(&effects.batch) {
            self.store.local.restart_eviction();
            return Err(error.into());
        }

        host.expired_keys.inc_by(effects.expired_keys);
        host.evicted_keys.inc_by(effects.evicted_keys);
        state.pending.get_mut().add_messages(None, effects);
        state.has_warned = false;
        Ok(effects.has_more)
    }

    #[inline]
    fn can_use_snapshot(&self, request: &Request) -> bool {
        request.is_read_only() && self.store.has_snapshots && !self.has_failed
    }

    /// Executes `request`, and leaves its effects in the state for the caller to submit.
    #[inline(always)]
    fn run(&mut self, request: &Request, reads: Reads) -> Result<Reply> {
        let can_use_snapshot = self.can_use_snapshot(request);
        let State {
            executor,
            effects,
            pending,
            ..
        } = &mut *self.state;

        let engine = &*self.store.host.engine;
        let latest = PendingReader { engine, pending };
        let exact: &dyn Reader = match &self.acknowledged {
            Some(data) => &**data,
            None if self.has_failed => engine,
            None => &latest,
        };
        let tolerant = DamagedAsEmpty(exact);
        let reader = tolerant.for_request(request);
        effects.clear();

        let mut short_budget;
        let budget = if can_use_snapshot {
            short_budget = self.budget.shortened(request);
            &short_budget
        } else if request.can_be_slow() && self.shortens_scripts {
            short_budget = self.budget;
            short_budget.scripts.time = SHORT_SCRIPT_TIME;
            &short_budget
        } else {
            &self.budget
        };

        let mut execute = || executor.execute(request, reader, self.now, budget, effects);
        let result = match reads {
            Reads::MayWait => execute(),
            Reads::CachedOnly => storage::file::without_waiting(execute),
        };

        self.read_bytes += effects.read_bytes;
        // The woken clients need the lock, so they see the changes.
        let clients = &self.store.host.clients;
        clients.report_changes(effects.batch.ops(), [&effects.messages[..]]);
        result
    }
}

fn needs_disk(error: &Error) -> bool {
    matches!(error, Error::Storage(error) if error.would_block())
}
