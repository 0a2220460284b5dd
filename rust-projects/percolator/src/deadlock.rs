//! Deadlock detection: finds cycles of transactions that wait for each other.
//!
//! # What it is
//!
//! The wait-for graph of pessimistic transactions, with the key that each one waits for. These
//! transactions hold locks while they wait, so a wait that closes a cycle would last until a lock
//! expires.
//!
//! # What it guarantees
//!
//! The graph never has a cycle. A wait that would close one is refused, and the error lists all
//! waits of the cycle.
//!
//! # Limits
//!
//! It knows only the waits that are reported to it. Callers must remove a wait when it ends. It
//! always refuses the wait that closes the cycle, even if another transaction of the cycle has less
//! work to lose.
//!
//! # How it works
//!
//! ```text
//!   10 waits for 11 on a     10 -> 11
//!   11 waits for 12 on b     10 -> 11 -> 12
//!   12 waits for 10 on c     12 -> 10 -> 11 -> 12: refused
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::Timestamp;

/// A wait of one transaction for another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitFor {
    /// Start timestamp of the waiting transaction.
    pub waiter: Timestamp,
    /// Start timestamp of the transaction that holds the lock.
    pub holder: Timestamp,
    /// Key that the holder has locked.
    pub key: Bytes,
}

/// The error for a lock request that would cause a deadlock.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "deadlock of {} transactions: transaction {} would wait for transaction {}, which has locked key {:?}",
    .cycle.len(), .cycle[0].waiter, .cycle[0].holder, .cycle[0].key
)]
pub struct Deadlock {
    /// The waits that form the cycle, beginning with the refused one. Each transaction waits for
    /// the next one, and the last waits for the first.
    pub cycle: Vec<WaitFor>,
}

/// The wait-for graph: which transaction waits for which.
#[derive(Debug, Default)]
pub struct WaitGraph {
    /// The keys of the waits, by start timestamp of the waiting transaction and then of the lock
    /// holder.
    edges: BTreeMap<Timestamp, BTreeMap<Timestamp, Bytes>>,
}

impl WaitGraph {
    /// Creates an empty graph.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a wait.
    ///
    /// # Errors
    /// [`Deadlock`] if the holder waits, directly or indirectly, for the waiter. The wait is then
    /// not added.
    pub fn wait(&mut self, wait: &WaitFor) -> Result<(), Deadlock> {
        if let Some(path) = self.path(wait.holder, wait.waiter) {
            let cycle = std::iter::once(wait.clone()).chain(path).collect();
            return Err(Deadlock { cycle });
        }
        self.insert(wait.waiter, wait.holder, wait.key.clone());
        Ok(())
    }

    /// Lets all `waiters` wait for the lock of `holder` on `key`, with a single search of the
    /// graph. Returns the waiters that would cause a deadlock; their waits are not added.
    pub fn wait_all(
        &mut self,
        waiters: impl Iterator<Item = Timestamp>,
        holder: Timestamp,
        key: &Bytes,
    ) -> BTreeSet<Timestamp> {
        // Find all transactions for which the holder waits, directly or indirectly.
        let mut reached = BTreeSet::from([holder]);
        let mut todo = vec![holder];
        while let Some(current) = todo.pop() {
            for &next in self
                .edges
                .get(&current)
                .into_iter()
                .flat_map(BTreeMap::keys)
            {
                if reached.insert(next) {
                    todo.push(next);
                }
            }
        }

        let mut refused = BTreeSet::new();
        for waiter in waiters {
            if reached.contains(&waiter) {
                refused.insert(waiter);
            } else {
                self.insert(waiter, holder, key.clone());
            }
        }
        refused
    }

    /// Removes the wait of `waiter` for `holder`.
    pub fn stop(&mut self, waiter: Timestamp, holder: Timestamp) {
        if let Some(holders) = self.edges.get_mut(&waiter) {
            holders.remove(&holder);
            if holders.is_empty() {
                self.edges.remove(&waiter);
            }
        }
    }

    /// Returns the number of waits.
    #[must_use]
    pub fn len(&self) -> usize {
        self.edges.values().map(BTreeMap::len).sum()
    }

    /// Returns true if no transaction waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.edges.is_empty()
    }

    fn insert(&mut self, waiter: Timestamp, holder: Timestamp, key: Bytes) {
        let holders = self.edges.entry(waiter).or_default();
        holders.insert(holder, key);
    }

    /// Returns the waits that lead from one transaction to another, found by depth-first search.
    /// Empty if both are the same transaction; `None` if there is no path.
    fn path(&self, from: Timestamp, to: Timestamp) -> Option<Vec<WaitFor>> {
        let mut visited = BTreeSet::from([from]);
        let mut path: Vec<WaitFor> = Vec::new();
        // For each transaction on the path, the waits that are not tried yet.
        let mut todo: Vec<Vec<WaitFor>> = Vec::new();

        let mut current = from;
        while current != to {
            todo.push(self.waits_of(current, &visited));
            // Go back to the last transaction on the path that has waits not tried yet.
            let next = loop {
                match todo.last_mut()?.pop() {
                    Some(next) if visited.insert(next.holder) => break next,
                    Some(_) => {}
                    None => {
                        todo.pop();
                        path.pop();
                    }
                }
            };
            current = next.holder;
            path.push(next);
        }
        Some(path)
    }

    /// Returns the waits of `waiter` for transactions that are not in `visited`.
    fn waits_of(&self, waiter: Timestamp, visited: &BTreeSet<Timestamp>) -> Vec<WaitFor> {
        let holders = self.edges.get(&waiter).into_iter().flatten();
        holders
            .filter(|(holder, _)| !visited.contains(holder))
            .map(|(&holder, key)| WaitFor {
                waiter,
                holder,
                key: key.clone(),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn wait_all_refuses_only_waiters_that_close_a_cycle() {
        let mut graph = WaitGraph::new();
        let key = Bytes::new();
        for (waiter, holder) in [(1, 2), (2, 3)] {
            graph.wait_all([Timestamp(waiter)].into_iter(), Timestamp(holder), &key);
        }
        let refused = graph.wait_all([3, 4].map(Timestamp).into_iter(), Timestamp(1), &key);
        assert_eq!((refused, graph.len()), ([Timestamp(3)].into(), 3));
    }

    fn wait(waiter: u64, holder: u64) -> WaitFor {
        WaitFor {
            waiter: Timestamp(waiter),
            holder: Timestamp(holder),
            key: format!("{waiter}-{holder}").into(),
        }
    }

    #[test]
    fn deadlock_error_contains_all_waits_of_the_cycle() {
        let mut graph = WaitGraph::new();
        for (waiter, holder) in [(10, 11), (10, 20), (11, 21), (11, 12), (21, 22)] {
            assert_eq!(graph.wait(&wait(waiter, holder)), Ok(()));
        }
        let deadlock = graph.wait(&wait(12, 10)).unwrap_err();
        assert_eq!(deadlock.cycle, [wait(12, 10), wait(10, 11), wait(11, 12)]);
        assert!(
            deadlock
                .to_string()
                .contains("3 transactions: transaction 12 would wait for transaction 10")
        );
        // The refused wait was not added, so the other transactions continue.
        assert_eq!(graph.wait(&wait(22, 12)), Ok(()));
    }

    #[test]
    fn a_transaction_that_waits_for_itself_is_a_deadlock() {
        let deadlock = WaitGraph::new().wait(&wait(5, 5)).unwrap_err();
        assert_eq!(deadlock.cycle, [wait(5, 5)]);
    }

    /// Returns true if a path of `edges` leads from `from` to `to`. This is a simple
    /// implementation, with which the test compares the wait-for graph.
    fn reaches(edges: &BTreeSet<(u64, u64)>, from: u64, to: u64) -> bool {
        let mut reached = BTreeSet::from([from]);
        for _ in 0..=edges.len() {
            let next = edges.iter().filter(|(waiter, _)| reached.contains(waiter));
            let next: Vec<_> = next.map(|&(_, holder)| holder).collect();
            reached.extend(next);
        }
        reached.contains(&to)
    }

    proptest! {
        #[test]
        fn lock_waits_are_refused_only_if_they_close_a_cycle(
            steps in proptest::collection::vec((0..8_u64, 0..8_u64, 0..4_u8), 1..60)
        ) {
            let mut graph = WaitGraph::new();
            let mut edges = BTreeSet::new();
            for (waiter, holder, what) in steps {
                if what == 0 {
                    (0..8).for_each(|holder| graph.stop(Timestamp(waiter), Timestamp(holder)));
                    edges.retain(|&(from, _)| from != waiter);
                    continue;
                }
                match graph.wait(&wait(waiter, holder)) {
                    Ok(()) => {
                        prop_assert!(!reaches(&edges, holder, waiter));
                        edges.insert((waiter, holder));
                    }
                    Err(Deadlock { cycle }) => {
                        prop_assert_eq!(&cycle[0], &wait(waiter, holder));
                        for (index, edge) in cycle.iter().enumerate() {
                            let next = &cycle[(index + 1) % cycle.len()];
                            prop_assert_eq!(edge.holder, next.waiter);
                            prop_assert!(index == 0 || edges.contains(&(edge.waiter.0, edge.holder.0)));
                        }
                    }
                }
                prop_assert_eq!(graph.len(), edges.len());
            }
        }
    }
}
