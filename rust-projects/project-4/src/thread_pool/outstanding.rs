//! Counts unfinished jobs, for pools whose threads can't be joined.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

#[derive(Default)]
struct Shared {
    count: Mutex<usize>,
    none_left: Condvar,
}

/// The number of unfinished jobs of a pool. Dropping this value waits until all jobs are finished.
#[derive(Default)]
pub(super) struct Outstanding {
    shared: Arc<Shared>,
}

/// An unfinished job. The job counts as finished when the ticket is dropped, which also happens
/// after a panic.
pub(super) struct Ticket {
    shared: Arc<Shared>,
}

impl Outstanding {
    /// Counts a new job as unfinished until the ticket is dropped.
    pub(super) fn ticket(&self) -> Ticket {
        *self.shared.count() += 1;
        Ticket {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl Shared {
    fn count(&self) -> MutexGuard<'_, usize> {
        // Ignore poisoning: the count is always consistent.
        self.count.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Outstanding {
    fn drop(&mut self) {
        let mut count = self.shared.count();
        while *count > 0 {
            count = self
                .shared
                .none_left
                .wait(count)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut count = self.shared.count();
        *count -= 1;
        if *count == 0 {
            self.shared.none_left.notify_all();
        }
    }
}
