//! Limits the time for which the slow requests of many connections delay the other clients.
//!
//! A request that has waited for more than [`MAX_WAIT`] is *late*. The server executes a late
//! request only if it is cheap, and otherwise replies BUSY. This also applies to closed
//! connections, because the server cannot know whether their requests are still wanted.
//!
//! A *pipeline* is the work that a connection does without letting other tasks run.
//! A request that waits in the kernel or in the scheduler has no known arrival time. So after a
//! slow pipeline, the server lets all connections read their requests and enter a [`Queue`] before
//! it executes the next pipeline.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::coarse_time;

/// Waiting time after which a request is late.
pub const MAX_WAIT: Duration = Duration::from_secs(5);
/// Duration from which a pipeline is slow. Shorter pipelines of 10,000 connections take less than
/// [`MAX_WAIT`] together.
pub const SLOW_PIPELINE: Duration = Duration::from_micros(400);
/// Waiting time from which the queue stays in use without a slow pipeline.
const LONG_WAIT: Duration = Duration::from_millis(100);
/// Time after which a pipeline of late requests ends. Thousands of connections may wait behind it.
pub const LATE_PIPELINE_TIME: Duration = Duration::from_micros(500);

/// The connections that wait to execute a pipeline. Connections use the queue only shortly after a
/// slow pipeline.
#[derive(Debug)]
pub struct Queue {
    turn: Semaphore,
    /// The [`coarse_time`] until which connections must enter the queue, in microseconds.
    used_until_us: AtomicU64,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            turn: Semaphore::new(1),
            used_until_us: AtomicU64::new(0),
        }
    }
}

impl Queue {
    /// Returns true if a request that arrives at the [`coarse_time`] `now` must call
    /// [`Queue::wait`].
    pub fn is_used(&self, now: Duration) -> bool {
        (now.as_micros() as u64) < self.used_until_us.load(Ordering::Relaxed)
    }

    /// Waits for the turn of this connection.
    pub async fn wait(&self) -> Option<SemaphorePermit<'_>> {
        let began = coarse_time();
        let turn = self.turn.acquire().await.ok();
        // The queue moves by one connection in each round of the scheduler. Connections that bypass
        // it would make these rounds long.
        if coarse_time() - began >= LONG_WAIT {
            self.use_for(LONG_WAIT);
        }
        turn
    }

    fn use_for(&self, duration: Duration) {
        let until_us = (coarse_time() + duration).as_micros() as u64;
        self.used_until_us.fetch_max(until_us, Ordering::Relaxed);
    }

    /// Lets the other connections enter the queue after a slow pipeline that took `duration`.
    /// `turn` is the result of [`Queue::wait`], if any.
    pub async fn admit_others(&self, turn: Option<SemaphorePermit<'_>>, duration: Duration) {
        self.use_for(duration);
        let _turn = turn.or_else(|| self.turn.try_acquire().ok());
        tokio::task::yield_now().await;
    }
}
