//! The threads for scripts and long reads, which must not delay heartbeats.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, mpsc};
use std::thread;

use parking_lot::Mutex;
use redis_replica::{Finished, Task};

use super::request_queue::{NodeHandle, NodeRequest};

/// The threads of one replica. They end when this value is dropped, so a replica that starts after
/// a repair never gets their results.
pub(super) struct Workers {
    tasks: mpsc::Sender<Task>,
    results: mpsc::Receiver<thread::Result<Finished>>,
}

impl Workers {
    pub(super) fn start(threads: usize, inbox: &NodeHandle) -> std::io::Result<Self> {
        let (tasks, queue) = mpsc::channel::<Task>();
        let (done, results) = mpsc::channel();
        let queue = Arc::new(Mutex::new(queue));

        for _ in 0..threads {
            let queue = Arc::clone(&queue);
            let done = done.clone();
            let inbox = inbox.clone();

            // The closure releases the lock before the task runs.
            let next = move || queue.lock().recv().ok();
            let work = move || {
                while let Some(task) = next() {
                    let result = catch_unwind(AssertUnwindSafe(|| task.run()));
                    if done.send(result).is_err() {
                        break;
                    }
                    inbox.send(NodeRequest::Finished);
                }
            };
            thread::Builder::new().name("executor".into()).spawn(work)?;
        }
        Ok(Self { tasks, results })
    }

    pub(super) fn run(&self, task: Task) {
        self.tasks
            .send(task)
            .expect("the threads run as long as this value exists");
    }

    /// Returns the result of a task that has ended. Continues the task's panic, if it had one.
    pub(super) fn finished(&self) -> Option<Finished> {
        let result = self.results.try_recv().ok()?;
        Some(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}
