//! Latches: they ensure that requests that change the same key are handled one after another.
//!
//! # What it is
//!
//! A server computes the changes of a request from the stored data, and applies them later. In
//! between, it must not handle another request that changes the same keys: both requests could find
//! no lock, and both would lock the key. A latch per key makes the second request wait. The
//! Percolator paper uses Bigtable's row transactions for this (section 2.2).
//!
//! # What it guarantees
//!
//! Only one request at a time holds the latch of a key. Waiting requests get it in the order of
//! their arrival. There are no deadlocks: a request joins the queues of all of its keys in one
//! step, so it waits only for earlier requests.
//!
//! # Limits
//!
//! Reads take no latches, because they use a snapshot. A released request leaves no state.
//!
//! # How it works
//!
//! ```text
//!   1 wants a b      a: 1 2      1 holds all of its keys
//!   2 wants a c      b: 1 3      2 is second on a
//!   3 wants b c      c: 2 3      3 waits for both
//!   1 releases       a: 2   b: 3   c: 2 3      ->  2 now holds all of its keys
//! ```

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

/// Identifies a request; chosen by the caller, and unique among the requests that hold latches or
/// wait for them.
pub type Ticket = u64;

#[derive(Debug)]
struct LatchRequest {
    keys: BTreeSet<Bytes>,
    /// Number of latches that the request does not hold yet.
    missing: usize,
}

/// The latches of all keys.
#[derive(Debug, Default)]
pub struct Latches {
    queues: BTreeMap<Bytes, VecDeque<Ticket>>,
    requests: BTreeMap<Ticket, LatchRequest>,
}

impl Latches {
    /// Creates an empty set of latches.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues the request `ticket` for the latches of `keys`. Returns true if the request gets all
    /// of these latches immediately. Otherwise, a later [`Latches::release`] returns the
    /// ticket.
    ///
    /// # Panics
    /// If the ticket is in use.
    pub fn acquire(&mut self, ticket: Ticket, keys: BTreeSet<Bytes>) -> bool {
        assert!(
            !self.requests.contains_key(&ticket),
            "ticket {ticket} is in use"
        );

        let mut missing = 0;
        for key in &keys {
            let queue = self.queues.entry(key.clone()).or_default();
            if !queue.is_empty() {
                missing += 1;
            }
            queue.push_back(ticket);
        }

        self.requests.insert(ticket, LatchRequest { keys, missing });
        missing == 0
    }

    /// Removes `ticket`, whether it holds its latches or waits. Returns the tickets that now hold
    /// all of their latches, ordered by key. Ignores an unknown ticket.
    pub fn release(&mut self, ticket: Ticket) -> Vec<Ticket> {
        let Some(request) = self.requests.remove(&ticket) else {
            return Vec::new();
        };

        let mut ready = Vec::new();
        for key in request.keys {
            let Entry::Occupied(mut queue) = self.queues.entry(key) else {
                continue;
            };
            let was_first = queue.get().front() == Some(&ticket);
            queue.get_mut().retain(|&waiting| waiting != ticket);
            let Some(&first) = queue.get().front() else {
                queue.remove();
                continue;
            };

            // If the request held this latch, the next request in the queue gets it.
            if was_first && let Some(next) = self.requests.get_mut(&first) {
                next.missing -= 1;
                if next.missing == 0 {
                    ready.push(first);
                }
            }
        }
        ready
    }

    /// Returns true if no latch is held or waited for.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.queues.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn keys(names: &str) -> BTreeSet<Bytes> {
        let names = names.as_bytes().iter();
        names.map(|&name| Bytes::copy_from_slice(&[name])).collect()
    }

    #[test]
    fn requests_get_latches_in_order_of_arrival() {
        let mut latches = Latches::new();
        assert!(latches.acquire(1, keys("ab")));
        assert!(!latches.acquire(2, keys("ac")));
        assert!(!latches.acquire(3, keys("bc")));
        assert!(latches.acquire(4, keys("d")));
        assert_eq!(latches.release(1), [2]);
        assert_eq!(latches.release(2), [3]);
        assert_eq!(latches.release(3), []);
        assert_eq!(latches.release(4), []);
        assert!(latches.is_idle());
    }

    #[test]
    fn cancelling_a_waiting_request_unblocks_the_next_one() {
        let mut latches = Latches::new();
        assert!(latches.acquire(1, keys("a")));
        assert!(!latches.acquire(2, keys("ab")));
        assert!(!latches.acquire(3, keys("b")));
        assert_eq!(latches.release(2), [3]);
        assert!(!latches.acquire(4, keys("a")));
        assert_eq!(latches.release(1), [4]);
        assert_eq!(latches.release(9), [], "an unknown ticket");
    }

    proptest! {
        #[test]
        fn every_request_gets_exclusive_access_to_its_keys(
            steps in proptest::collection::vec((proptest::collection::btree_set(0..5_u8, 0..4), any::<prop::sample::Index>()), 1..60)
        ) {
            let mut latches = Latches::new();
            let mut wanted = BTreeMap::new();
            let mut holding = BTreeSet::new();
            let check = |holding: &BTreeSet<u64>, wanted: &BTreeMap<u64, BTreeSet<Bytes>>| {
                let held: Vec<_> = holding.iter().flat_map(|ticket| &wanted[ticket]).collect();
                assert_eq!(held.len(), held.iter().collect::<BTreeSet<_>>().len());
            };
            for (ticket, (keys, other)) in steps.into_iter().enumerate() {
                let ticket = ticket as u64;
                let keys: BTreeSet<_> = keys.into_iter().map(|key| Bytes::from(vec![key])).collect();
                wanted.insert(ticket, keys.clone());
                if latches.acquire(ticket, keys) {
                    holding.insert(ticket);
                }
                check(&holding, &wanted);
                if other.index(3) == 0 {
                    let tickets: Vec<_> = wanted.keys().copied().collect();
                    let gone = tickets[other.index(tickets.len())];
                    holding.remove(&gone);
                    wanted.remove(&gone);
                    holding.extend(latches.release(gone));
                    check(&holding, &wanted);
                }
            }
            while let Some(done) = holding.pop_first() {
                wanted.remove(&done);
                holding.extend(latches.release(done));
                check(&holding, &wanted);
            }
            prop_assert!(wanted.is_empty() && latches.is_idle(), "{:?}", wanted);
        }
    }
}
