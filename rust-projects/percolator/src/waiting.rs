//! Queues of requests that wait for pessimistic locks.
//!
//! # What it is
//!
//! One queue for each locked key, with the requests that wait for it.
//!
//! # What it guarantees
//!
//! When a lock is released, the waiting transaction with the lowest start timestamp gets the next
//! turn: it has probably waited longest and holds the most locks.
//!
//! # Limits
//!
//! The caller cancels a request at its deadline. The queues grant no locks. The request whose turn
//! it is must retry, and may find that another request was faster or that the key has changed. If
//! the key is locked again, the other requests wait for [the new holder](WaitQueues::held_by).
//! Otherwise the next request is woken.
//!
//! # How it works
//!
//! ```text
//!   k is held by 9:   30, 12 and 20 wait
//!   9 commits:        12 is woken and gets the lock; 20 and 30 wait for 12 now
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{Ticket, Timestamp};

/// A request that waits for a pessimistic lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiter {
    /// Identifies the request; chosen by the caller, and unique among the waiting requests.
    pub ticket: Ticket,
    /// Start timestamp of the waiting transaction.
    pub start_ts: Timestamp,
    /// Start timestamp of the transaction that holds the lock.
    pub holder: Timestamp,
}

/// The waiting requests, by key.
#[derive(Debug, Default)]
pub struct WaitQueues {
    /// Waiting requests of each key, by start timestamp and then by ticket, as a transaction may
    /// have several requests.
    queues: BTreeMap<Bytes, BTreeMap<(Timestamp, Ticket), Waiter>>,
    /// Key and start timestamp of each waiting request.
    tickets: BTreeMap<Ticket, (Bytes, Timestamp)>,
}

impl WaitQueues {
    /// Creates an empty set of queues.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `waiter` to the queue of `key`, and removes its ticket from any other queue.
    pub fn wait(&mut self, key: Bytes, waiter: Waiter) {
        self.cancel(waiter.ticket);
        self.tickets
            .insert(waiter.ticket, (key.clone(), waiter.start_ts));
        let queue = self.queues.entry(key).or_default();
        queue.insert((waiter.start_ts, waiter.ticket), waiter);
    }

    /// Makes all requests in the queue of `key` wait for the new lock holder. Returns the changed
    /// requests as they were before the change.
    pub fn held_by(&mut self, key: &[u8], holder: Timestamp) -> Vec<Waiter> {
        let Some(queue) = self.queues.get_mut(key) else {
            return Vec::new();
        };

        let mut changed = Vec::new();
        for waiter in queue.values_mut() {
            if waiter.holder != holder {
                changed.push(waiter.clone());
                waiter.holder = holder;
            }
        }
        changed
    }

    /// Removes and returns the request whose turn it is after the lock on `key` was released.
    pub fn next(&mut self, key: &[u8]) -> Option<Waiter> {
        let &(_, ticket) = self.queues.get(key)?.keys().next()?;
        self.cancel(ticket)
    }

    /// Removes and returns the request with this ticket; `None` if it does not wait.
    pub fn cancel(&mut self, ticket: Ticket) -> Option<Waiter> {
        let (key, start_ts) = self.tickets.remove(&ticket)?;
        let queue = self.queues.get_mut(&key)?;
        let waiter = queue.remove(&(start_ts, ticket));
        if queue.is_empty() {
            self.queues.remove(&key);
        }
        waiter
    }

    /// Returns the number of waiting requests.
    #[must_use]
    pub fn len(&self) -> usize {
        self.tickets.len()
    }

    /// Returns true if no request waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tickets.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiter(ticket: Ticket, start: u64) -> Waiter {
        Waiter {
            ticket,
            start_ts: Timestamp(start),
            holder: Timestamp(9),
        }
    }

    fn tickets(waiters: Vec<Waiter>) -> Vec<Ticket> {
        waiters.into_iter().map(|waiter| waiter.ticket).collect()
    }

    #[test]
    fn lock_waiters_are_woken_in_order_of_start_timestamp() {
        let mut queues = WaitQueues::new();
        queues.wait("k".into(), waiter(1, 30));
        queues.wait("k".into(), waiter(2, 12));
        queues.wait("other".into(), waiter(3, 5));
        queues.wait("k".into(), waiter(4, 20));
        queues.wait("k".into(), waiter(5, 12));
        let woken = std::iter::from_fn(|| queues.next(b"k")).collect();
        assert_eq!(tickets(woken), [2, 5, 4, 1]);
        assert_eq!(queues.len(), 1);
    }

    #[test]
    fn waiters_are_updated_when_the_lock_holder_changes() {
        let mut queues = WaitQueues::new();
        queues.wait("k".into(), waiter(1, 30));
        queues.wait("k".into(), waiter(2, 12));
        queues.wait("other".into(), waiter(3, 5));
        assert_eq!(tickets(queues.held_by(b"k", Timestamp(10))), [2, 1]);
        assert_eq!(queues.held_by(b"k", Timestamp(10)), []);
        assert_eq!(queues.next(b"k").unwrap().holder, Timestamp(10));
        assert_eq!(queues.next(b"other").unwrap().holder, Timestamp(9));
    }
}
