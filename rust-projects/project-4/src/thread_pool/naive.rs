//! A pool that starts a new thread for each job, as a baseline for the other pools.

use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use super::outstanding::Outstanding;
use super::{PoolError, ThreadPool};

/// A pool that starts a new thread for each job, and ignores the given number of threads.
#[derive(Default)]
pub struct NaiveThreadPool {
    outstanding: Outstanding,
}

impl ThreadPool for NaiveThreadPool {
    fn new(threads: u32) -> Result<Self, PoolError> {
        if threads == 0 {
            return Err(PoolError::NoThreads);
        }
        Ok(Self::default())
    }

    fn spawn<F>(&self, job: F)
    where
        F: FnOnce() + Send + 'static,
    {
        let ticket = self.outstanding.ticket();

        // If the thread can't be started, its closure is dropped. Keep the job in a shared slot, so
        // that it is not lost in this case.
        let slot = Arc::new(Mutex::new(Some(job)));
        let run = {
            let slot = Arc::clone(&slot);
            move || {
                let _ticket = ticket;
                if let Some(job) = take(&slot) {
                    job();
                }
            }
        };

        if thread::Builder::new().spawn(run).is_err() {
            // There are too many threads: run the job on the caller's thread, which also delays the
            // caller's next jobs.
            if let Some(job) = take(&slot) {
                let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(job));
            }
        }
    }
}

fn take<F>(slot: &Mutex<Option<F>>) -> Option<F> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take()
}
