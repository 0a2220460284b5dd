//! A queue that limits how long unauthenticated clients can delay the other tasks.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use tokio::sync::Semaphore;

/// Number of tasks that can continue in one round of the runtime's scheduler.
const TASKS_PER_ROUND: usize = 8;

/// A queue for tasks that work for unauthenticated clients. Without it, every other task would wait
/// for thousands of them. Clones share the queue.
#[derive(Debug, Clone)]
pub struct Turns(Arc<Semaphore>);

impl Default for Turns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(TASKS_PER_ROUND)))
    }
}

impl Turns {
    /// Waits for the turn of this task.
    pub(crate) async fn wait(&self) {
        let _place = self.0.acquire().await;
        tokio::task::yield_now().await;
    }

    /// Runs `work`, and waits for a turn each time before `work` continues.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            self.wait().await;
            let mut is_polled = false;
            let step = poll_fn(|context| match std::mem::replace(&mut is_polled, true) {
                false => work.as_mut().poll(context).map(Some),
                // `work` has woken this task.
                true => Poll::Ready(None),
            });
            if let Some(result) = step.await {
                return result;
            }
        }
    }
}
