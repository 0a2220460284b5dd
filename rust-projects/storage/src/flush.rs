//! Code shared by the engines that wrap another library: positions of batches, group flush, and
//! the poisoned state.
//!
//! Many writers share one flush. A writer that needs durability first waits for the flush in
//! progress. Then one of the waiting writers starts the next flush, which covers all batches
//! applied so far. The other writers find their batches flushed.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use crate::file::FileSystem;
use crate::kvs::Purpose;
use crate::{Batch, EngineKind, Error, Op, Result, Seq, SyncPolicy};

/// Disk space in bytes that new values must leave free; at most a quarter of the disk.
const SPARE_BYTES: u64 = 256 << 20;

/// Refuses a batch that stores values if the disk of `dir` is nearly full. The libraries cannot
/// undo a write that they began, so a full disk would poison the engine.
pub fn check_space(files: &dyn FileSystem, dir: &Path, batch: &Batch) -> Result<()> {
    if Purpose::of(batch) != Purpose::Growth {
        return Ok(());
    }

    let bytes = batch.ops().iter().map(|op| match op {
        Op::Put { key, value } => (key.len() + value.len()) as u64,
        Op::Delete { .. } | Op::DeleteRange { .. } => 0,
    });
    let space = files.space(dir);
    // A library may write a value twice: to its log, and to its tree.
    if space.available < SPARE_BYTES.min(space.total / 4) + 2 * bytes.sum::<u64>() {
        Err(Error::DiskFull { path: dir.into() })
    } else {
        Ok(())
    }
}

/// A storage library whose writes are flushed in groups.
pub trait Backend: Send + Sync + 'static {
    /// A snapshot of the applied batches. All readers except [`crate::Durability::latest`] use it
    /// once these batches are flushed.
    type View: Send + Sync;

    /// Returns a view of all applied batches. The caller ensures that no batch is applied during
    /// the call.
    fn view(&self) -> Self::View;

    /// Makes all batches durable that were applied before this method was called.
    fn flush(&self) -> Result<()>;
}

/// The position of the last flushed batch, and a view of the engine's content up to this batch.
pub struct Flushed<V> {
    seq: Seq,
    /// The content as of the last flush.
    pub view: V,
}

/// The condition under which a flush reaches the library.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FlushMode {
    IfUnflushed,
    Always,
}

struct Shared<B: Backend> {
    policy: SyncPolicy,
    backend: B,
    /// Held while a batch is applied, so that batches are numbered in the order in which they are
    /// applied.
    writer: Mutex<()>,
    applied: AtomicU64,
    /// Held during a flush.
    flushing: Mutex<()>,
    /// Replaced by one atomic store, so that position and view always match.
    flushed: ArcSwap<Flushed<B::View>>,
    poison: OnceLock<String>,
    stop: Mutex<bool>,
    stopped: Condvar,
}

impl<B: Backend> Shared<B> {
    fn check(&self) -> Result<()> {
        match self.poison.get() {
            Some(cause) => Err(Error::Poisoned {
                cause: cause.clone(),
            }),
            None => Ok(()),
        }
    }

    fn poison(&self, failure: &Error) -> Error {
        let cause = || match failure {
            // The usual message says that deletes still work.
            Error::DiskFull { path } => format!("the disk of {} is full", path.display()),
            other => other.to_string(),
        };
        Error::Poisoned {
            cause: self.poison.get_or_init(cause).clone(),
        }
    }

    /// Makes all applied batches durable. Returns the last flushed position.
    fn flush(&self, mode: FlushMode) -> Result<Seq> {
        let target = self.applied.load(Ordering::Acquire);
        let _flushing = self.flushing.lock();
        self.check()?;

        // Another thread may have flushed all batches up to `target` in the meantime.
        if mode == FlushMode::Always || self.flushed.load().seq < target {
            let reached = {
                let _writer = self.writer.lock();
                Flushed {
                    seq: self.applied.load(Ordering::Acquire),
                    view: self.backend.view(),
                }
            };
            let flushed = self.backend.flush();
            flushed.map_err(|failure| self.poison(&failure))?;
            self.flushed.store(Arc::new(reached));
        }
        Ok(self.flushed.load().seq)
    }

    /// Flushes every `interval`. Flushes once more and returns when the engine is dropped.
    fn flush_regularly(&self, interval: Duration) {
        loop {
            let mut guard = self.stop.lock();
            self.stopped
                .wait_while_for(&mut guard, |stop| !*stop, interval);
            let stop = *guard;
            drop(guard);

            // After a failure the engine is poisoned, and the next write reports the error.
            if self.flush(FlushMode::IfUnflushed).is_err() || stop {
                return;
            }
        }
    }
}

/// The batch positions, the group flush and the poisoned state of one engine.
pub struct Flusher<B: Backend> {
    shared: Arc<Shared<B>>,
    thread: Option<JoinHandle<()>>,
}

impl<B: Backend> Flusher<B> {
    /// Creates the flusher of an engine. If `policy` has an interval, also starts a thread that
    /// flushes at this interval. The thread's name contains `kind`.
    pub fn new(kind: EngineKind, policy: SyncPolicy, backend: B) -> Result<Self> {
        let shared = Arc::new(Shared {
            policy,
            flushed: ArcSwap::from_pointee(Flushed {
                seq: 0,
                view: backend.view(),
            }),
            backend,
            writer: Mutex::new(()),
            applied: AtomicU64::new(0),
            flushing: Mutex::new(()),
            poison: OnceLock::new(),
            stop: Mutex::new(false),
            stopped: Condvar::new(),
        });

        let thread = match policy {
            SyncPolicy::Interval(interval) => {
                // An interval of zero would keep a core busy.
                let interval = interval.max(Duration::from_millis(1));
                let shared = Arc::clone(&shared);
                let thread = std::thread::Builder::new()
                    .name(format!("{kind}-flush"))
                    .spawn(move || shared.flush_regularly(interval));
                Some(thread.map_err(|failure| Error::Backend {
                    engine: kind,
                    message: format!("cannot start the flush thread: {failure}"),
                })?)
            }
            SyncPolicy::Always | SyncPolicy::Never => None,
        };
        Ok(Self { shared, thread })
    }

    /// Returns the wrapped library.
    pub fn backend(&self) -> &B {
        &self.shared.backend
    }

    /// Returns the state as of the last flush.
    pub fn flushed(&self) -> arc_swap::Guard<Arc<Flushed<B::View>>> {
        self.shared.flushed.load()
    }

    /// Returns the sync policy of the engine.
    pub fn policy(&self) -> SyncPolicy {
        self.shared.policy
    }

    /// Runs `apply`, which applies one batch, while no other batch is applied. Returns the position
    /// of the batch. A failure poisons the engine, because a part of the batch may have been
    /// written.
    pub fn apply(&self, apply: impl FnOnce() -> Result<()>) -> Result<Seq> {
        let _writer = self.shared.writer.lock();
        self.shared.check()?;
        apply().map_err(|failure| self.shared.poison(&failure))?;
        Ok(self.shared.applied.fetch_add(1, Ordering::AcqRel) + 1)
    }

    /// Returns the position of the last applied batch, which may not be durable yet.
    pub fn applied(&self) -> Seq {
        self.shared.applied.load(Ordering::Acquire)
    }

    /// Returns the last position that the sync policy allows to acknowledge.
    pub fn acknowledged(&self) -> Seq {
        match self.shared.policy {
            SyncPolicy::Always => self.flushed().seq,
            SyncPolicy::Interval(_) | SyncPolicy::Never => self.applied(),
        }
    }

    /// Flushes if the sync policy demands it, and returns the acknowledged position.
    pub fn commit(&self) -> Result<Seq> {
        match self.shared.policy {
            SyncPolicy::Always => self.shared.flush(FlushMode::IfUnflushed),
            SyncPolicy::Interval(_) | SyncPolicy::Never => {
                self.shared.check()?;
                Ok(self.applied())
            }
        }
    }

    /// Flushes under any sync policy, and returns the durable position.
    pub fn sync(&self) -> Result<Seq> {
        // Flush even if no batch was applied: the data of an earlier, killed process may be in the
        // page cache only.
        self.shared.flush(FlushMode::Always)
    }

    /// Returns the failure that has poisoned the engine, if any.
    pub fn poisoned(&self) -> Option<String> {
        self.shared.poison.get().cloned()
    }
}

impl<B: Backend> Drop for Flusher<B> {
    fn drop(&mut self) {
        *self.shared.stop.lock() = true;
        self.shared.stopped.notify_all();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already printed its own message.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::mpsc;

    use super::*;

    struct Fake<F>(F);

    impl<F: Fn() -> Result<()> + Send + Sync + 'static> Backend for Fake<F> {
        type View = ();

        fn view(&self) {}

        fn flush(&self) -> Result<()> {
            (self.0)()
        }
    }

    fn flusher<F: Fn() -> Result<()> + Send + Sync + 'static>(
        policy: SyncPolicy,
        flush: F,
    ) -> Flusher<Fake<F>> {
        Flusher::new(EngineKind::Sled, policy, Fake(flush)).unwrap()
    }

    fn failing() -> Result<()> {
        Err(Error::io(
            "sync",
            Path::new("/data"),
            rustix::io::Errno::IO.into(),
        ))
    }

    #[test]
    fn nearly_full_disk_accepts_only_deletions() {
        let disk = crate::file::fault::FaultFs::new();
        let dir = Path::new("/");
        let mut put = Batch::new();
        let mut delete = Batch::new();
        put.put("key", "value");
        delete.delete("key");
        disk.set_capacity(Some(1 << 20));
        check_space(&disk, dir, &put).unwrap();
        let file = disk.create(Path::new("/other")).unwrap();
        file.write_all_at(&vec![1; 800 << 10], 0).unwrap();
        let refused = check_space(&disk, dir, &put);
        assert!(matches!(refused, Err(Error::DiskFull { .. })));
        check_space(&disk, dir, &delete).unwrap();
    }

    #[test]
    fn failed_flush_poisons_the_engine_and_is_never_retried() {
        let tries = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&tries);
        let flusher = flusher(SyncPolicy::Always, move || {
            counter.fetch_add(1, Ordering::Relaxed);
            failing()
        });
        flusher.apply(|| Ok(())).unwrap();
        for _ in 0..2 {
            assert!(matches!(flusher.commit(), Err(Error::Poisoned { .. })));
        }
        assert_eq!(tries.load(Ordering::Relaxed), 1);
        assert_eq!(flusher.acknowledged(), 0);
        let refused = flusher.apply(|| panic!("a poisoned engine applies nothing"));
        assert!(matches!(refused, Err(Error::Poisoned { .. })));
        assert!(flusher.poisoned().unwrap().contains("cannot sync /data"));
    }

    #[test]
    fn failed_write_poisons_the_flusher() {
        let flusher = flusher(SyncPolicy::Never, || Ok(()));
        assert!(matches!(
            flusher.apply(failing),
            Err(Error::Poisoned { .. })
        ));
        assert!(flusher.commit().is_err() && flusher.sync().is_err());
        assert_eq!(flusher.applied(), 0);
    }

    #[test]
    fn writers_that_wait_for_a_flush_share_the_next_flush() {
        let (started, on_start) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let released = Mutex::new(released);
        let flushes = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&flushes);
        let flusher = flusher(SyncPolicy::Always, move || {
            counter.fetch_add(1, Ordering::Relaxed);
            started.send(()).unwrap();
            released.lock().recv().unwrap();
            Ok(())
        });
        std::thread::scope(|scope| {
            flusher.apply(|| Ok(())).unwrap();
            scope.spawn(|| flusher.commit().unwrap());
            on_start.recv().unwrap();
            for _ in 0..10 {
                flusher.apply(|| Ok(())).unwrap();
                scope.spawn(|| assert_eq!(flusher.commit().unwrap(), 11));
            }
            assert_eq!(flusher.acknowledged(), 0);
            release.send(()).unwrap();
            release.send(()).unwrap();
        });
        assert_eq!(flushes.load(Ordering::Relaxed), 2);
        assert_eq!(flusher.acknowledged(), 11);
    }

    #[test]
    fn interval_policy_flushes_in_the_background_and_on_close() {
        for interval in [Duration::from_millis(1), Duration::from_secs(3600)] {
            let (flushed, on_flush) = mpsc::channel();
            let first = AtomicBool::new(true);
            let policy = SyncPolicy::Interval(interval);
            let flusher = flusher(policy, move || {
                if first.swap(false, Ordering::Relaxed) {
                    flushed.send(()).unwrap();
                }
                Ok(())
            });
            flusher.apply(|| Ok(())).unwrap();
            assert_eq!(flusher.acknowledged(), 1);
            if interval > Duration::from_secs(1) {
                drop(flusher);
            }
            on_flush.recv_timeout(test_support::DEADLINE).unwrap();
        }
    }
}
