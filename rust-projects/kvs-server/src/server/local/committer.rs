//! Makes changes durable, and notifies the connections that wait for this.
//!
//! Under [`SyncPolicy::Always`], [`SyncThreads`] commit. While they wait for the disk, connections
//! continue to execute commands, and the next commit covers all of them (group commit). Under the
//! other policies, a commit only passes bytes to the operating system. This is cheaper than waking
//! a thread, so the connection does it itself.
//!
//! Waking a thread, or a task from outside the runtime, costs a system call. So a single task,
//! [`Committer::relay`], does both for all connections.
//!
//! A failed commit is final. Connections that wait for it get [`OutcomeUnknown`], and there is no
//! retry.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::Instant;

use parking_lot::Mutex;
use service::prometheus::Durations;
use storage::sync_threads::SyncThreads;
use storage::{Durability, Seq, SyncPolicy};
use tokio::sync::Notify;

/// Error: a commit failed, so its replies must not be sent. After a restart, its changes may or may
/// not exist.
#[derive(Debug, Clone, thiserror::Error)]
#[error("UNKNOWN outcome: after a restart of the server, the change may exist or not ({cause})")]
pub(crate) struct OutcomeUnknown {
    cause: String,
}

/// Connections request commits here, and wait for them.
pub(crate) struct Committer {
    shared: Arc<Shared>,
    /// `None` unless the policy is [`SyncPolicy::Always`].
    threads: Option<SyncThreads>,
    /// Notifies [`Committer::relay`] that a connection has begun to wait.
    wanted: Notify,
    /// Number of waiting requests of which the threads do not know yet.
    new_requests: AtomicUsize,
    /// The waiting connections, each with the position that it needs.
    waiting: Mutex<Vec<(Seq, Waker)>>,
}

/// The state that the threads use too.
struct Shared {
    engine: Arc<dyn Durability>,
    /// Notifies [`Committer::relay`] of the end of a commit.
    committed: Notify,
    failed: AtomicBool,
    sync_durations: Durations,
}

impl Committer {
    /// Creates a committer for `engine`, and starts its threads under [`SyncPolicy::Always`].
    ///
    /// # Errors
    /// The operating system can't start a thread.
    pub(crate) fn start(engine: Arc<dyn Durability>) -> std::io::Result<Arc<Self>> {
        let shared = Arc::new(Shared {
            engine,
            committed: Notify::new(),
            failed: AtomicBool::new(false),
            sync_durations: Durations::default(),
        });
        let threads = (shared.engine.sync_policy() == SyncPolicy::Always).then(|| {
            let shared = Arc::clone(&shared);
            SyncThreads::start("committer", move || shared.commit_for_connections())
        });

        Ok(Arc::new(Self {
            shared,
            threads: threads.transpose()?,
            wanted: Notify::new(),
            new_requests: AtomicUsize::new(0),
            waiting: Mutex::default(),
        }))
    }

    /// Stops the threads after their current commits.
    pub(crate) fn stop(&self) {
        self.threads.iter().for_each(SyncThreads::stop);
    }

    /// Returns true if a commit waits for the disk.
    pub(crate) fn syncs(&self) -> bool {
        self.threads.is_some()
    }

    /// Returns the durations of the threads' commits.
    pub(crate) fn sync_durations(&self) -> &Durations {
        &self.shared.sync_durations
    }

    /// Returns true after a failed commit. The engine then takes no more writes.
    pub(crate) fn has_failed(&self) -> bool {
        self.shared.failed.load(Ordering::Acquire)
    }

    /// Returns true if all changes up to `position` are as durable as the sync policy promises.
    pub(crate) fn has_acknowledged(&self, position: Seq) -> bool {
        self.shared.engine.acknowledged() >= position
    }

    /// Waits until all changes up to `position` are as durable as the sync policy promises. Other
    /// connections execute their pending requests first, so that one commit covers all of them.
    /// `requests` is the number of replies that the caller holds back.
    ///
    /// # Errors
    /// [`OutcomeUnknown`] if the commit failed.
    pub(crate) async fn wait(&self, position: Seq, requests: usize) -> Result<(), OutcomeUnknown> {
        if self.has_acknowledged(position) {
            return Ok(());
        }

        // Without threads, the first connection that resumes commits for all. Yielding costs a lone
        // client a second `epoll_wait`, but lets requests that have just arrived join the commit.
        if !self.syncs() {
            tokio::task::yield_now().await;
            return if self.has_acknowledged(position) {
                Ok(())
            } else {
                self.shared.commit()
            };
        }

        self.new_requests.fetch_add(requests, Ordering::Relaxed);
        self.wanted.notify_one();
        let mut is_registered = false;
        poll_fn(|context| {
            // Lock before the checks, so that a commit that ends in between is not missed.
            let mut waiting = self.waiting.lock();
            if self.has_acknowledged(position) {
                return Poll::Ready(Ok(()));
            }
            if self.has_failed() {
                return Poll::Ready(Err(self.shared.unknown()));
            }

            // The same task polls again whenever its client sends more.
            if !std::mem::replace(&mut is_registered, true) {
                waiting.push((position, context.waker().clone()));
            }
            Poll::Pending
        })
        .await
    }

    /// Requests the commits that connections wait for, and wakes the connections after each commit.
    /// This task must run until the runtime ends: otherwise connections wait forever.
    pub(crate) async fn relay(self: Arc<Self>) {
        if let Some(threads) = &self.threads {
            tokio::join!(self.pass_on_requests(threads), self.wake_connections());
        }
    }

    async fn pass_on_requests(&self, threads: &SyncThreads) {
        loop {
            self.wanted.notified().await;
            // Let the requests join that have just arrived.
            tokio::task::yield_now().await;
            // One request covers the notifications of these too.
            std::pin::pin!(self.wanted.notified()).enable();
            threads.request(self.new_requests.swap(0, Ordering::Relaxed));
        }
    }

    async fn wake_connections(&self) {
        loop {
            self.shared.committed.notified().await;

            let mut waiting = self.waiting.lock();
            let acknowledged = self.shared.engine.acknowledged();
            let has_failed = self.has_failed();
            waiting
                .extract_if(.., |(position, _)| has_failed || *position <= acknowledged)
                .for_each(|(_, waker)| waker.wake());
        }
    }

    /// Starts to make the applied changes durable, without waiting for the result.
    pub(crate) fn request_commit(&self) {
        if self.has_acknowledged(self.shared.engine.applied()) {
            return;
        }
        if self.syncs() {
            self.wanted.notify_one();
        } else {
            // Ignore the result: `commit` logs an error and stores it for the waiting connections.
            let _ = self.shared.commit();
        }
    }

    /// Syncs all applied changes to the disk, under every sync policy.
    pub(crate) fn sync(&self) -> Result<(), OutcomeUnknown> {
        let synced = self.shared.engine.sync();
        synced.map(drop).map_err(|error| self.shared.fail(&error))
    }
}

impl Shared {
    /// Commits on one of the threads. Returns false if there was nothing to commit.
    fn commit_for_connections(&self) -> bool {
        let is_needed = self.engine.acknowledged() < self.engine.applied();
        if is_needed {
            let began = Instant::now();
            // Ignore the result: after an error, the engine refuses all further commits at once.
            let _ = self.commit();
            self.sync_durations.observe(began.elapsed());
        }
        // The engine also commits by itself, for example for a backup.
        self.committed.notify_one();
        is_needed
    }

    fn commit(&self) -> Result<(), OutcomeUnknown> {
        let committed = self.engine.commit();
        committed.map(drop).map_err(|error| self.fail(&error))
    }

    fn fail(&self, error: &storage::Error) -> OutcomeUnknown {
        if !self.failed.swap(true, Ordering::AcqRel) {
            tracing::error!(%error, "commit failed: writes are refused until a restart, reads continue");
        }
        self.unknown()
    }

    fn unknown(&self) -> OutcomeUnknown {
        let cause = self
            .engine
            .poisoned()
            .unwrap_or_else(|| "the server is stopping".to_owned());
        OutcomeUnknown {
            cause: cause.replace(['\r', '\n'], " "),
        }
    }
}
