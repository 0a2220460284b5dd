//! rayon's pool: each worker has its own queue, and idle workers steal jobs from the others.

use super::outstanding::Outstanding;
use super::{PoolError, ThreadPool};

/// rayon's work-stealing pool.
pub struct RayonThreadPool {
    // This field must come first. It is dropped first and waits for the jobs, because rayon's pool
    // does not wait when it is dropped.
    outstanding: Outstanding,
    pool: rayon::ThreadPool,
}

impl ThreadPool for RayonThreadPool {
    fn new(threads: u32) -> Result<Self, PoolError> {
        if threads == 0 {
            return Err(PoolError::NoThreads);
        }

        let pool = rayon::ThreadPoolBuilder::new()
            .num_threads(threads as usize)
            // Without a handler, rayon would abort the process. The panic's message is already
            // printed.
            .panic_handler(|_| {})
            .build()?;

        Ok(Self {
            outstanding: Outstanding::default(),
            pool,
        })
    }

    fn spawn<F>(&self, job: F)
    where
        F: FnOnce() + Send + 'static,
    {
        let ticket = self.outstanding.ticket();
        self.pool.spawn(move || {
            let _ticket = ticket;
            job();
        });
    }
}
