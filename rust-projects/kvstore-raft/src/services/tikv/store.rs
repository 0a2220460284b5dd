//! Executes requests of `percolator` on the replicated state, with the latches and checks that
//! `percolator` demands of a server.
//!
//! ```text
//!   read    announce to InFlight --> does this node lead? --> snapshot --> execute
//!                        '--> its oracle issued the timestamp -^
//!   change  latch --> announce to InFlight --> snapshot --> execute --> log --> applied --> unlatch, wake waiters
//!                                                              '--> nothing to change: does this node lead? --> reply
//! ```
//!
//! A write does not confirm leadership first. If its changes commit in the term in which they were
//! computed, no other node led in between. A decision that changes nothing is returned only after a
//! majority has confirmed the leadership.
//!
//! A read at a timestamp that this node's oracle issued, in this term or earlier, needs no
//! confirmation either. Later leaders issue no timestamps below it, and commit nothing below their
//! own timestamps. So every two-phase commit below the timestamp was already locked or
//! committed here when the timestamp was issued. Commits without a second phase are different:
//! while this node leads, [`ConcurrencyManager`] knows those in progress. So a read is first
//! announced there, and waits for commits that may get a lower timestamp. Then the node checks
//! again that it leads.
//!
//! Once a change is computed, it continues after its client has disconnected: the latches are held
//! until the change is applied, or until it is certain that this will never happen. A request that
//! still waits for its latches ends with its client, and frees its memory.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use percolator::{
    Column, ConcurrencyManager, Effects, LastChanges, Latches, MvccReader, Refusal, Request,
    SafePoints, Ticket, Timestamp, decode_key,
};
use proto::tikv::errorpb;
use raft::{Refused, Term};
use redis_replica::Answer;
use replica::{Changes, ConfirmedLeader, Epoch, StateEngine};
use storage::{Batch, Limits, Op, Reader};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::failure::Failure;
use super::forward::{LeaderChannel, LeaderLocation};
use super::limits::{MAX_CHANGE_BYTES, MAX_TIKV_ENTRY_BYTES};
use super::oracle::{Allocation, LeaderOracle, WINDOW_KEY};
use super::waiters::Waiters;
use super::work::{Class, Readers, detached};
use crate::metrics::Metrics;
use crate::node::cluster_state::{Leadership, Shared, TikvClock};
use crate::node::request_queue::NodeHandle;

/// Maximum time that a request waits for its part of the quota for client requests, or for a
/// leader. The request is not refused at once, because clients do not retry after such an error.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);
/// Pause before a change that the log did not accept is proposed again.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Approximate memory of a change in addition to its bytes.
const CHANGE_OVERHEAD_BYTES: usize = 64;

/// The store of a node. It executes all requests of TiKV's clients.
pub(super) struct Store {
    shared: Shared,
    inbox: NodeHandle,
    oracle: LeaderOracle,
    state: Mutex<State>,
    tickets: AtomicU64,
    last_changes: LastChanges,
    pub(super) readers: Readers,
    /// True with `--imitate-tikv`: see [`super::imitation`].
    pub(super) imitates_tikv: bool,
    to_leader: LeaderChannel,
    /// The deletion of a range has no latches, so it takes this lock exclusively. Every other
    /// change holds the lock in shared mode, from the time it takes its snapshot until it is
    /// applied.
    deleting: Arc<RwLock<()>>,
    /// Held while the safe points change.
    pub(super) changing_points: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
pub(super) struct State {
    latches: Latches,
    /// Channels that tell the waiting requests that they hold all of their latches.
    latch_waiters: HashMap<Ticket, oneshot::Sender<()>>,
    pub(super) in_flight: ConcurrencyManager,
    /// The last term in which `in_flight` received an upper bound on the timestamps of reads under
    /// earlier leaders.
    synced_in: Term,
    /// The last term in which a majority confirmed this node's leadership, and the engine that
    /// contains all commits of earlier leaders. The reference to the engine is weak, so that
    /// the owner can close the engine.
    lead: Option<(Term, Weak<dyn StateEngine>)>,
    pub(super) waiters: Waiters,
}

/// A request's latches, released when dropped.
pub(super) struct LatchGuard {
    store: Arc<Store>,
    pub(super) ticket: Ticket,
    /// True if the request's changes may pass the disk alarm.
    frees_space: bool,
    no_deletion: Option<OwnedRwLockReadGuard<()>>,
}

impl Drop for LatchGuard {
    fn drop(&mut self) {
        let mut state = self.store.state();
        state.in_flight.done(self.ticket);
        state.latch_waiters.remove(&self.ticket);
        for ready in state.latches.release(self.ticket) {
            if let Some(waiting) = state.latch_waiters.remove(&ready) {
                // If the waiting request was cancelled, the drop of its [`LatchGuard`] releases the
                // latches.
                let _ = waiting.send(());
            }
        }
    }
}

impl Store {
    pub(super) fn new(shared: Shared, inbox: NodeHandle) -> Self {
        let imitates_tikv = shared.read().imitation.is_some();
        Self {
            imitates_tikv,
            shared,
            inbox,
            oracle: LeaderOracle::default(),
            state: Mutex::default(),
            tickets: AtomicU64::new(1),
            last_changes: LastChanges::default(),
            readers: Readers::new(),
            to_leader: LeaderChannel::default(),
            deleting: Arc::default(),
            changing_points: Arc::default(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(super) fn metrics(&self) -> &Metrics {
        self.inbox.metrics()
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.inbox.is_stuck()
    }

    pub(super) fn node(&self) -> raft::NodeId {
        self.shared.read().identity.node
    }

    pub(super) fn leadership(&self) -> Leadership {
        self.shared.read().leadership.clone()
    }

    /// Returns the time for timestamps and TTLs, in milliseconds since 1970. Call it only after
    /// this node was confirmed as the leader.
    pub(super) fn now_ms(&self) -> u64 {
        let clock = self.shared.read().leadership.clock;
        clock.map_or_else(crate::system::now_ms, TikvClock::now_ms)
    }

    /// Returns [`Store::now_ms`]. A new leader first waits until it knows the time.
    ///
    /// # Errors
    /// [`Failure::NotLeader`].
    pub(super) async fn leader_now_ms(&self) -> Result<u64, Failure> {
        if self.presumed_lead().is_none() {
            self.lead().await?;
        }
        Ok(self.now_ms())
    }

    /// Returns the requested number of timestamps for each request. The timestamps are larger than
    /// all that were issued before.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn timestamps(
        &self,
        counts: &[u64],
    ) -> Result<Vec<percolator::Timestamps>, Failure> {
        let lead = self.lead().await?;
        let mut issued = Vec::with_capacity(counts.len());
        let mut now_ms = self.now_ms();
        let mut renewing = None;

        loop {
            match self.oracle.allocate(&lead, now_ms, counts, &mut issued)? {
                Allocation::Complete => return Ok(issued),
                // Another request may extend the window while this one waits for the lock, so try
                // again first.
                Allocation::NeedsWindow { .. } if renewing.is_none() => {
                    renewing = Some(self.oracle.renewing.lock().await);
                }
                Allocation::NeedsWindow { upto_ms } => {
                    self.persist_window(lead.term, upto_ms).await?;
                }
                Allocation::Exhausted => {
                    renewing = None;
                    sleep(Duration::from_millis(1)).await;
                    now_ms = self.now_ms();
                }
            }
        }
    }

    /// Issues one timestamp, which is larger than all that were issued before.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn next_timestamp(&self) -> Result<Timestamp, Failure> {
        Ok(self.timestamps(&[1]).await?[0].last())
    }

    /// Extends the window if timestamps were issued recently, so that later requests need not wait
    /// for a new window.
    ///
    /// # Errors
    /// [`Failure`]: the window was not extended, or the outcome is unknown.
    pub(super) async fn renew_window(&self) -> Result<(), Failure> {
        if self.oracle.renewal().is_none() {
            return Ok(());
        }

        let _renewing = self.oracle.renewing.lock().await;
        match self.oracle.renewal() {
            Some((term, upto_ms)) => self.persist_window(term, upto_ms).await,
            None => Ok(()),
        }
    }

    async fn persist_window(&self, term: Term, upto_ms: u64) -> Result<(), Failure> {
        let mut window = Batch::new();
        window.put(WINDOW_KEY, upto_ms.to_be_bytes().to_vec());
        self.apply_anywhere(term, window).await?;
        self.oracle.window_persisted(term, upto_ms);
        Ok(())
    }

    /// Returns the location of the leader. Waits for an election until `deadline`.
    pub(super) async fn locate_leader(&self, deadline: Instant) -> LeaderLocation {
        self.to_leader.locate(&self.shared, deadline).await
    }

    /// Confirms with a majority that this node leads. Returns the term, and the engine, which
    /// contains everything that is committed.
    ///
    /// # Errors
    /// [`Failure::NotLeader`].
    pub(super) async fn lead(&self) -> Result<ConfirmedLeader, Failure> {
        match self.inbox.lead().await {
            Answer::Leads(lead) => {
                self.state().lead = Some((lead.term, Arc::downgrade(&lead.engine)));
                Ok(lead)
            }
            _ => Err(Failure::NotLeader),
        }
    }

    /// Returns the term and the engine without asking a majority, for a decision that is confirmed
    /// later. Returns `None` unless a majority has already confirmed this node's leadership in
    /// the current term.
    fn presumed_lead(&self) -> Option<ConfirmedLeader> {
        let (term, engine) = self.state().lead.clone()?;
        let view = self.shared.read();
        let leads = view.leadership.leader == Some(view.identity.node);
        let engine = engine.upgrade()?;
        (leads && view.leadership.term == term).then_some(ConfirmedLeader { term, engine })
    }

    /// Confirms that no other node led between the start of `term` and now, so that a decision of
    /// this term may be returned.
    ///
    /// # Errors
    /// [`Failure::NotLeader`].
    async fn confirm(&self, term: Term) -> Result<(), Failure> {
        if self.lead().await?.term == term {
            Ok(())
        } else {
            Err(Failure::NotLeader)
        }
    }

    fn columns<'a>(&'a self, view: &'a dyn Reader) -> MvccReader<'a> {
        MvccReader::new(view).with_cache(&self.last_changes)
    }

    fn ticket(&self) -> Ticket {
        self.tickets.fetch_add(1, Ordering::Relaxed)
    }

    /// Carries out a request that reads at `ts` and changes nothing.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn read_at<R: Request>(
        self: &Arc<Self>,
        mut request: R,
        ts: Timestamp,
        epoch: Epoch,
    ) -> Result<R::Reply, Failure> {
        let presumed = self.presumed_lead();
        let issuer = presumed.filter(|lead| self.oracle.has_issued(lead.term, ts));
        if issuer.is_none() && ts != Timestamp::MAX {
            self.check_issued(ts).await?;
        }
        self.announce(&mut request).await?;

        // Check again that this node leads. Otherwise the next leader may apply a commit below `ts`
        // for which this read has not waited.
        let leads = |lead: &ConfirmedLeader| {
            self.presumed_lead()
                .is_some_and(|now| now.term == lead.term)
        };
        let view = match issuer.filter(leads) {
            Some(lead) => {
                self.check_epoch(epoch)?;
                lead.engine.snapshot()?
            }
            None => self.view(epoch).await?,
        };

        self.check_safe_point(&*view, ts)?;
        let execute = |view: &dyn Reader| Ok(request.execute(self.columns(view))?);
        let effects = self.readers.run(Class::Client, &*view, execute).await?;
        Ok(effects.reply)
    }

    fn check_safe_point(&self, view: &dyn Reader, ts: Timestamp) -> Result<(), Failure> {
        if self.imitates_tikv {
            return Ok(());
        }
        safe_points(view)?.check(ts).map_err(Failure::Refused)
    }

    /// Registers a read, so that later commits without a second phase get a higher timestamp than
    /// the read. Waits for the commits in progress that may get a lower timestamp.
    async fn announce(self: &Arc<Self>, request: &mut impl Request) -> Result<(), Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let announced = request.announce(self.ticket(), &mut self.state().in_flight);
            let refusal = match announced {
                Ok(()) => return Ok(()),
                Err(refusal) => refusal,
            };
            let in_flight = match &refusal {
                Refusal::Locked(locks) if !self.imitates_tikv => {
                    locks.iter().map(|lock| lock.key.clone()).collect()
                }
                _ => return Err(Failure::Refused(refusal)),
            };

            // A commit in progress holds the latches of its keys until it is applied, so wait for
            // these latches.
            if timeout_at(deadline, self.latch(in_flight)).await.is_err() {
                return Err(Failure::Refused(refusal));
            }
        }
    }

    /// Checks that `ts` is not above the newest timestamp. Commits get higher timestamps than all
    /// reads, so a read at an invented timestamp could force later commits to use timestamps in
    /// the future.
    ///
    /// # Errors
    /// [`Failure::TimestampNotIssued`].
    pub(super) async fn check_issued(&self, ts: Timestamp) -> Result<(), Failure> {
        if ts > self.next_timestamp().await? {
            Err(Failure::TimestampNotIssued(ts))
        } else {
            Ok(())
        }
    }

    /// Checks the [`Request::highest_ts`] of a client's request. A commit timestamp may be one
    /// above the newest timestamp.
    ///
    /// # Errors
    /// [`Failure::TimestampNotIssued`].
    pub(super) async fn check_not_in_future(&self, highest: Timestamp) -> Result<(), Failure> {
        let term = self.shared.read().leadership.term;
        let previous = highest.previous().unwrap_or_default();
        if self.oracle.has_issued(term, previous) {
            return Ok(());
        }
        self.check_issued(highest).await
    }

    /// Returns a snapshot that contains everything committed before this call.
    ///
    /// # Errors
    /// [`Failure::NotLeader`], [`Failure::Stale`].
    pub(super) async fn view(
        &self,
        epoch: Epoch,
    ) -> Result<Box<dyn Reader + Send + Sync>, Failure> {
        let lead = self.lead().await?;
        self.check_epoch(epoch)?;
        Ok(lead.engine.snapshot()?)
    }

    fn check_epoch(&self, epoch: Epoch) -> Result<(), Failure> {
        if self.leadership().epoch == epoch {
            Ok(())
        } else {
            Err(Failure::Stale)
        }
    }

    /// Executes a request that may change data.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn change<R: Request>(
        self: &Arc<Self>,
        request: R,
        epoch: Epoch,
    ) -> Result<R::Reply, Failure> {
        let (held, term, effects) = self.execute(request, epoch, Class::Client).await?;
        self.finish(held, term, epoch, effects).await
    }

    /// Executes a request as [`Self::change`] does, but with [`Class::Internal`].
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn change_unlimited<R: Request>(
        self: &Arc<Self>,
        request: R,
        epoch: Epoch,
    ) -> Result<R::Reply, Failure> {
        let (held, term, effects) = self.execute(request, epoch, Class::Internal).await?;
        self.finish(held, term, epoch, effects).await
    }

    /// Latches the keys of a request, and computes its reply and its changes without applying them.
    /// Returns the latches, the term in which the changes are valid, and the reply with the
    /// changes.
    pub(super) async fn execute<R: Request>(
        self: &Arc<Self>,
        mut request: R,
        epoch: Epoch,
        class: Class,
    ) -> Result<(LatchGuard, Term, Result<Effects<R::Reply>, Failure>), Failure> {
        let mut held = self.latch(request.keys_to_latch()).await?;
        held.no_deletion = Some(Arc::clone(&self.deleting).read_owned().await);

        let lead = match self.presumed_lead() {
            Some(lead) => lead,
            None => self.lead().await?,
        };
        self.sync_max_ts(lead.term).await?;
        self.check_epoch(epoch)?;

        let announced = request.announce(held.ticket, &mut self.state().in_flight);
        announced.map_err(Failure::Refused)?;
        let view = lead.engine.snapshot()?;
        if let Some(start_ts) = request.locks_for() {
            self.check_safe_point(&*view, start_ts)?;
        }
        let execute = |view: &dyn Reader| Ok(request.execute(self.columns(view))?);
        let effects = self.readers.run(class, &*view, execute).await;

        // A transaction that has its locks may end on a full disk, because its locks would stop
        // readers and garbage collection.
        let changes_locks = effects
            .as_ref()
            .is_ok_and(|effects| effects.changes.ops().iter().any(changes_lock));
        held.frees_space =
            class == Class::Internal || (changes_locks && request.locks_for().is_none());
        Ok((held, lead.term, effects))
    }

    /// Applies the changes, releases the latches, and wakes requests that waited for removed locks,
    /// even if the caller is cancelled. If nothing is to be changed, confirms the leadership
    /// instead.
    pub(super) async fn finish<T>(
        &self,
        held: LatchGuard,
        term: Term,
        epoch: Epoch,
        effects: Result<Effects<T>, Failure>,
    ) -> Result<T, Failure> {
        let effects = match effects {
            Ok(effects) if !effects.changes.is_empty() => effects,
            other => {
                drop(held);
                self.confirm(term).await?;
                return other.map(|effects| effects.reply);
            }
        };

        let store = Arc::clone(&held.store);
        let changes = effects.changes;
        detached(async move {
            let unlocked = unlocked_keys(&changes);
            store.apply(term, epoch, changes, held.frees_space).await?;
            drop(held);

            let mut state = store.state();
            for key in &unlocked {
                state.waiters.wake(key);
            }
            Ok(())
        })
        .await?;
        Ok(effects.reply)
    }

    /// Waits until the caller holds the latches of all `keys`.
    pub(super) async fn latch(
        self: &Arc<Self>,
        keys: BTreeSet<Bytes>,
    ) -> Result<LatchGuard, Failure> {
        let ticket = self.ticket();
        let (sender, receiver) = oneshot::channel();
        let holds = {
            let mut state = self.state();
            let holds = state.latches.acquire(ticket, keys);
            if !holds {
                state.latch_waiters.insert(ticket, sender);
            }
            holds
        };

        let held = LatchGuard {
            store: Arc::clone(self),
            ticket,
            frees_space: false,
            no_deletion: None,
        };
        if !holds && receiver.await.is_err() {
            return Err(Failure::Broken(
                "a request that waited for a latch was dropped from the queue".into(),
            ));
        }
        Ok(held)
    }

    /// At the start of a term, issues a new timestamp, and tells `in_flight` that clients may have
    /// read up to this timestamp: all reads under earlier leaders had lower timestamps.
    async fn sync_max_ts(&self, term: Term) -> Result<(), Failure> {
        if self.state().synced_in >= term {
            return Ok(());
        }

        // Boxed, because this call is recursive.
        let now = Box::pin(self.next_timestamp()).await?;
        let mut state = self.state();
        state.in_flight.update_max_ts(now);
        state.synced_in = state.synced_in.max(term);
        Ok(())
    }

    /// Waits until all changes that have already taken their snapshot are applied or have failed.
    pub(super) async fn wait_for_changes(&self) {
        drop(self.exclude_changes().await);
    }

    /// Waits until no change is in progress, and keeps new ones out. New changes wait behind this
    /// call, so it lets them pass after each [`REQUEST_TIMEOUT`]. Otherwise slow changes that
    /// alternate with deletions would run one by one, and delay all others for minutes.
    async fn exclude_changes(&self) -> OwnedRwLockWriteGuard<()> {
        loop {
            if let Ok(alone) =
                timeout(REQUEST_TIMEOUT, Arc::clone(&self.deleting).write_owned()).await
            {
                return alone;
            }
        }
    }

    /// Applies changes that delete ranges, at a time when no other change has taken its snapshot
    /// but not reached the log yet. Otherwise a commit could write a record whose value is
    /// deleted. Without an `epoch`, the changes do not depend on the region.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn delete_ranges(
        self: &Arc<Self>,
        epoch: Option<Epoch>,
        changes: Batch,
    ) -> Result<(), Failure> {
        let store = Arc::clone(self);
        let term = self.lead().await?.term;
        let frees_space = true;

        let alone = self.exclude_changes().await;
        detached(async move {
            let _alone = alone;
            match epoch {
                Some(epoch) => store.apply(term, epoch, changes, frees_space).await,
                None => store.apply_anywhere(term, changes).await,
            }
        })
        .await
    }

    /// Applies changes that do not depend on the region's epoch, and may pass the disk alarm.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn apply_anywhere(&self, term: Term, batch: Batch) -> Result<(), Failure> {
        let frees_space = true;
        loop {
            let epoch = self.leadership().epoch;
            match self.apply(term, epoch, batch.clone(), frees_space).await {
                // Nothing was changed, because the epoch is outdated. Try again with the current
                // epoch.
                Err(Failure::Stale) => {}
                other => return other,
            }
        }
    }

    /// Applies changes that were computed in `term`.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn apply(
        &self,
        term: Term,
        epoch: Epoch,
        batch: Batch,
        frees_space: bool,
    ) -> Result<(), Failure> {
        let bytes = batch_bytes(&batch);
        if self.imitates_tikv && bytes > MAX_TIKV_ENTRY_BYTES {
            return Err(Failure::Region(Box::new(errorpb::Error {
                raft_entry_too_large: Some(errorpb::RaftEntryTooLarge::default()),
                ..errorpb::Error::default()
            })));
        }
        if bytes > MAX_CHANGE_BYTES {
            return Err(Failure::TooLarge(bytes));
        }
        // Check the limits here: a batch that the engine refuses would stop every node that applies
        // it.
        Limits::default().check(&batch)?;

        let adds_keys = || {
            batch
                .ops()
                .iter()
                .any(|op| matches!(op, storage::Op::Put { .. }))
        };
        if !frees_space && self.inbox.is_memory_exhausted() && adds_keys() {
            return Err(Failure::MemoryFull);
        }

        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let Ok(_permit) = timeout_at(deadline, self.inbox.permit(bytes)).await else {
            return Err(Failure::Busy);
        };

        loop {
            let changes = Changes {
                term,
                epoch,
                batch: batch.clone(),
                frees_space,
            };
            match self.inbox.commit_changes(changes).await {
                Answer::Done(_) => return Ok(()),
                Answer::Stale => return Err(Failure::Stale),
                Answer::Refused(Refused::Busy) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await;
                }
                Answer::Refused(Refused::Busy) => return Err(Failure::Busy),
                Answer::Refused(Refused::DiskFull) => return Err(Failure::DiskFull),
                Answer::Refused(_) | Answer::NoLeader => return Err(Failure::NotLeader),
                _ => {
                    // The node may have stopped for a repair, and may still appear to be the
                    // leader. The reads that have waited for these changes must
                    // not continue without them.
                    self.state().lead = None;
                    return Err(Failure::Unknown);
                }
            }
        }
    }
}

/// Reads the safe points from the replicated state.
///
/// # Errors
/// [`Failure::Broken`].
pub(super) fn safe_points(view: &dyn Reader) -> Result<SafePoints, Failure> {
    crate::data_dir::safe_points::read(view)?.ok_or_else(|| {
        Failure::Broken("the stored safe points of garbage collection have an unknown format; run `kvs-admin verify`".into())
    })
}

/// Returns the approximate memory of changes in bytes.
fn batch_bytes(batch: &Batch) -> usize {
    let bytes = |op: &Op| match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
        Op::DeleteRange { .. } => 0,
    };
    let ops = batch.ops().iter();
    ops.map(|op| bytes(op) + CHANGE_OVERHEAD_BYTES).sum()
}

fn changes_lock(op: &Op) -> bool {
    matches!(op, Op::Put { key, .. } | Op::Delete { key } if key.first() == Some(&Column::Lock.byte()))
}

/// Returns the user keys whose locks are removed.
fn unlocked_keys(changes: &Batch) -> Vec<Bytes> {
    let deleted = changes.ops().iter().filter_map(|op| match op {
        Op::Delete { key } if key.first() == Some(&Column::Lock.byte()) => {
            decode_key(Column::Lock, key).ok()
        }
        _ => None,
    });
    deleted.map(|(key, _)| key).collect()
}

#[cfg(test)]
mod tests;
