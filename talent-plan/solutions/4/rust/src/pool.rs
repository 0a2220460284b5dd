//! A fixed number of threads for work that blocks.

use std::panic::{self, AssertUnwindSafe};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

type Work = Box<dyn FnOnce() + Send>;

/// Threads that take closures from one queue. Dropping the pool waits for all closures.
pub struct ThreadPool {
    /// `None` only while the pool is dropped.
    queue: Option<Sender<Work>>,
    workers: Vec<JoinHandle<()>>,
}

impl ThreadPool {
    pub fn new(threads: usize) -> Self {
        let (sender, receiver) = mpsc::channel();
        let receiver = Arc::new(Mutex::new(receiver));

        let mut workers = Vec::new();
        for _ in 0..threads {
            let receiver = Arc::clone(&receiver);
            workers.push(thread::spawn(move || run_worker(&receiver)));
        }

        let queue = Some(sender);
        Self { queue, workers }
    }

    /// Adds a closure to the queue, and returns at once.
    pub fn spawn(&self, work: impl FnOnce() + Send + 'static) {
        let queue = self.queue.as_ref().expect("the pool is not dropped");
        queue.send(Box::new(work)).expect("the pool has a thread");
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        // Without a sender, `recv` fails as soon as the queue is empty.
        self.queue = None;
        for worker in self.workers.drain(..) {
            worker.join().expect("a worker catches all panics");
        }
    }
}

fn run_worker(queue: &Mutex<Receiver<Work>>) {
    loop {
        // The guard lives only during this statement, so the work runs without the lock.
        let next = queue.lock().expect("`recv` does not panic").recv();
        let Ok(work) = next else { return };

        // A panic has already printed its message.
        let _ = panic::catch_unwind(AssertUnwindSafe(work));
    }
}
