//! The threads that sync a log for writers who do not wait themselves.
//!
//! A write that arrives during a sync would wait for its end, and then for a whole further one. So
//! the threads start the next sync while earlier ones are running, if the disk gains from that. The
//! module `schedule` decides.

mod schedule;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};

use schedule::Schedule;

/// Maximum number of syncs of a log that run at a time.
pub const MAX_SYNCS: usize = 4;

/// Threads that call a function for group commit. Dropping this value [stops](Self::stop) them.
#[derive(Debug)]
pub struct SyncThreads {
    shared: Arc<Shared>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug)]
struct Shared {
    /// The origin of the schedule's times.
    started: Instant,
    /// `None` once the threads must end.
    schedule: Mutex<Option<Schedule>>,
    changed: Condvar,
}

impl SyncThreads {
    /// Starts threads with this `name`. `sync` must make all writes so far durable. It returns
    /// false if it has found none.
    ///
    /// # Errors
    /// The operating system cannot start a thread.
    pub fn start(
        name: &str,
        sync: impl Fn() -> bool + Clone + Send + 'static,
    ) -> std::io::Result<Self> {
        let started = Self {
            shared: Arc::new(Shared {
                started: Instant::now(),
                schedule: Mutex::new(Some(Schedule::default())),
                changed: Condvar::new(),
            }),
            threads: Mutex::default(),
        };

        for _ in 0..MAX_SYNCS {
            let shared = Arc::clone(&started.shared);
            let sync = sync.clone();
            let thread = thread::Builder::new().name(name.to_owned());
            let thread = thread.spawn(move || shared.run(sync))?;
            started.threads.lock().push(thread);
        }
        Ok(started)
    }

    /// Asks for a sync that begins after this call, on behalf of this number of clients'
    /// `requests`.
    pub fn request(&self, requests: usize) {
        let mut guard = self.shared.schedule.lock();
        let Some(schedule) = &mut *guard else {
            return;
        };

        let before = schedule.next_start();
        schedule.request(requests);
        let has_changed = schedule.next_start() != before;
        drop(guard);
        if has_changed {
            self.shared.changed.notify_one();
        }
    }

    /// Returns true if the recent syncs took so long that overlapping them is worthwhile.
    pub fn is_disk_slow(&self) -> bool {
        let schedule = self.shared.schedule.lock();
        schedule.as_ref().is_some_and(Schedule::is_disk_slow)
    }

    /// Waits for the running syncs, and starts no further ones.
    pub fn stop(&self) {
        *self.shared.schedule.lock() = None;
        self.shared.changed.notify_all();
        for thread in self.threads.lock().drain(..) {
            // The panic hook has already reported a panic of the thread.
            let _ = thread.join();
        }
    }
}

impl Drop for SyncThreads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn run(&self, sync: impl Fn() -> bool) {
        let mut guard = self.schedule.lock();
        while let Some(schedule) = &mut *guard {
            let now = self.started.elapsed();
            match schedule.next_start() {
                None => self.changed.wait(&mut guard),
                Some(at) if now < at => drop(self.changed.wait_for(&mut guard, at - now)),
                Some(_) => {
                    let running = schedule.begin(now);
                    let has_synced = MutexGuard::unlocked(&mut guard, &sync);
                    if let Some(schedule) = &mut *guard {
                        schedule.end(running, has_synced.then(|| self.started.elapsed()));
                    }
                }
            }
        }
    }
}
