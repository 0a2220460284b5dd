//! A fixed number of workers that take jobs from a shared queue.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::{self, JoinHandle};

use crossbeam_channel::{Receiver, Sender, unbounded};

use super::{PoolError, ThreadPool};

type Job = Box<dyn FnOnce() + Send + 'static>;

/// Workers that take jobs from a shared queue in order.
pub struct SharedQueueThreadPool {
    /// The sending side of the queue. It is `None` only while the pool is dropped: the workers end
    /// when the queue is closed.
    jobs: Option<Sender<Job>>,
    workers: Vec<JoinHandle<()>>,
}

impl ThreadPool for SharedQueueThreadPool {
    fn new(threads: u32) -> Result<Self, PoolError> {
        if threads == 0 {
            return Err(PoolError::NoThreads);
        }

        let (jobs, queue) = unbounded();
        // Create the pool first: if a worker can't be started, the pool is dropped, which ends the
        // other workers.
        let mut pool = Self {
            jobs: Some(jobs),
            workers: Vec::new(),
        };

        for number in 0..threads {
            let queue = queue.clone();
            let worker = thread::Builder::new()
                .name(format!("worker-{number}"))
                .spawn(move || work(&queue))?;
            pool.workers.push(worker);
        }
        Ok(pool)
    }

    fn spawn<F>(&self, job: F)
    where
        F: FnOnce() + Send + 'static,
    {
        self.jobs
            .as_ref()
            .expect("only drop closes the queue")
            .send(Box::new(job))
            .expect("workers end only after the queue is closed");
    }
}

impl Drop for SharedQueueThreadPool {
    fn drop(&mut self) {
        // Dropping the sender closes the queue. The workers finish the remaining jobs, and end.
        self.jobs = None;
        for worker in self.workers.drain(..) {
            // Ignore the result: workers catch the panics of their jobs, so they never fail.
            let _ = worker.join();
        }
    }
}

/// Runs one job after another, until the queue is closed and empty.
fn work(queue: &Receiver<Job>) {
    for job in queue {
        // The pool shares no data with the job, so a panic can't leave the pool inconsistent. The
        // panic's message is already printed.
        let _ = catch_unwind(AssertUnwindSafe(job));
    }
}
