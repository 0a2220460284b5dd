//! Requests that wait for the locks of other transactions: a queue for each key, and a graph that
//! detects deadlocks.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use percolator::{Deadlock, LockInfo, Ticket, Timestamp, WaitFor, WaitGraph, WaitQueues, Waiter};
use tokio::sync::oneshot;

/// The requests that wait for locks, the owners of these locks, and the channels that wake the
/// requests.
#[derive(Default)]
pub(super) struct Waiters {
    queues: WaitQueues,
    graph: WaitGraph,
    sleeping: HashMap<Ticket, oneshot::Sender<()>>,
    /// Keys for which a waiting request was woken and has not retried yet. Until this request has
    /// retried, no other request in the key's queue is woken. The value is true if the key was
    /// unlocked again in the meantime.
    turns: HashMap<Bytes, bool>,
    /// The metric that shows the number of waiting requests.
    gauge: Arc<AtomicUsize>,
}

impl Waiters {
    /// Sets the metric that shows the number of waiting requests.
    pub(super) fn set_gauge(&mut self, gauge: Arc<AtomicUsize>) {
        self.gauge = gauge;
    }

    /// Adds a request of the transaction `start_ts` to the queue of a lock. The returned channel
    /// wakes the request when it may retry.
    ///
    /// # Errors
    /// [`Deadlock`]: the transaction would wait for itself.
    pub(super) fn join(
        &mut self,
        start_ts: Timestamp,
        lock: &LockInfo,
        ticket: Ticket,
    ) -> Result<oneshot::Receiver<()>, Deadlock> {
        let wait = WaitFor {
            waiter: start_ts,
            holder: lock.start_ts,
            key: lock.key.clone(),
        };
        self.graph.wait(&wait)?;

        let waiter = Waiter {
            ticket,
            start_ts,
            holder: lock.start_ts,
        };
        self.queues.wait(lock.key.clone(), waiter);

        let (sender, receiver) = oneshot::channel();
        self.sleeping.insert(ticket, sender);
        self.gauge.store(self.sleeping.len(), Relaxed);
        Ok(receiver)
    }

    /// Handles the removal of a lock: wakes the oldest transaction in the key's queue, unless
    /// another one was woken and has not retried yet.
    pub(super) fn wake(&mut self, key: &[u8]) {
        if let Some(was_unlocked) = self.turns.get_mut(key) {
            *was_unlocked = true;
        } else if let Some(waiter) = self.queues.next(key) {
            self.graph.stop(waiter.start_ts, waiter.holder);
            self.turns.insert(Bytes::copy_from_slice(key), false);
            self.notify(waiter.ticket);
        }
    }

    fn notify(&mut self, ticket: Ticket) {
        if let Some(sleeping) = self.sleeping.remove(&ticket) {
            // Sending fails if the request was cancelled. The request then calls `leave` when it is
            // dropped.
            let _ = sleeping.send(());
        }
        self.gauge.store(self.sleeping.len(), Relaxed);
    }

    /// Records that the woken request has retried. `holder` is the transaction that now has the
    /// lock on `key`. If the key is not locked, wakes the next request in its queue.
    pub(super) fn end_turn(&mut self, key: &[u8], holder: Option<Timestamp>) {
        let was_unlocked = self.turns.remove(key).unwrap_or_default();
        let Some(holder) = holder.filter(|_| !was_unlocked) else {
            return self.wake(key);
        };

        let waiters = self.queues.held_by(key, holder);
        for waiter in &waiters {
            self.graph.stop(waiter.start_ts, waiter.holder);
        }

        let transactions = waiters.iter().map(|waiter| waiter.start_ts);
        let deadlocked = self
            .graph
            .wait_all(transactions, holder, &Bytes::copy_from_slice(key));
        for waiter in waiters {
            if deadlocked.contains(&waiter.start_ts) {
                // Wake the request: its next attempt returns the deadlock error.
                self.queues.cancel(waiter.ticket);
                self.notify(waiter.ticket);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.queues.len()
    }

    /// Removes a request that no longer waits. Returns true if the request was woken; the caller
    /// must then call [`Self::end_turn`].
    #[must_use]
    pub(super) fn leave(&mut self, ticket: Ticket) -> bool {
        let was_woken = self.sleeping.remove(&ticket).is_none();
        self.gauge.store(self.sleeping.len(), Relaxed);
        if let Some(waiter) = self.queues.cancel(ticket) {
            self.graph.stop(waiter.start_ts, waiter.holder);
        }
        was_woken
    }
}
