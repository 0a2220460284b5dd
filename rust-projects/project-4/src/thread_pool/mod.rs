//! Three thread pools behind one trait.
//!
//! | pool | a job waits for | if a job panics |
//! |---|---|---|
//! | [`NaiveThreadPool`] | the start of its own thread | the job's thread ends, as after every job |
//! | [`SharedQueueThreadPool`] | a free worker; all workers share one queue | the worker catches the panic and continues |
//! | [`RayonThreadPool`] | a free worker; idle workers take jobs from busy ones | rayon catches the panic |
//!
//! # What it guarantees
//!
//! Every accepted job runs once. A job that panics neither ends the process nor reduces the number
//! of threads. Dropping a pool waits until all its jobs are done. `tests/all/thread_pools.rs`
//! checks this for all three pools.
//!
//! # Limits
//!
//! The queues have no limit, so the caller must limit the number of jobs. A job must not drop its
//! own pool, because it would wait for itself.

mod naive;
mod outstanding;
mod rayon;
mod shared_queue;

pub use naive::NaiveThreadPool;
pub use rayon::RayonThreadPool;
pub use shared_queue::SharedQueueThreadPool;

/// Reasons why a pool can't be created.
#[derive(Debug, thiserror::Error)]
pub enum PoolError {
    /// The number of threads is 0, so no job would ever run.
    #[error("a thread pool needs at least one thread")]
    NoThreads,
    /// The operating system can't start a thread. Use fewer threads.
    #[error("cannot start a thread: {0}")]
    Start(#[from] std::io::Error),
    /// rayon can't create its pool.
    #[error("cannot create the thread pool of rayon: {0}")]
    Rayon(#[from] ::rayon::ThreadPoolBuildError),
}

/// A pool of threads that run jobs.
pub trait ThreadPool: Sized + Send + 'static {
    /// Creates a pool of `threads` threads.
    ///
    /// # Errors
    /// [`PoolError::NoThreads`] if `threads` is 0; another [`PoolError`] if the threads can't be
    /// started.
    fn new(threads: u32) -> Result<Self, PoolError>;

    /// Runs `job` on a thread of the pool. Returns at once, even if no thread is free.
    fn spawn<F>(&self, job: F)
    where
        F: FnOnce() + Send + 'static;
}
