//! Checks whether the reads and writes of transactions can be explained by snapshot isolation.
//!
//! # What it is
//!
//! A checker for histories of transactions that read each key before they overwrite it. So the
//! versions of a key form a chain, their order is known, and an anomaly is a cycle of dependencies
//! (Adya, "Weak Consistency", 1999, section 4.2). The time grows with the number of dependencies. A
//! cycle is allowed if it contains two successive anti-dependencies, as in write skew. All other
//! cycles are forbidden (Cerone and Gotsman, "Analysing Snapshot Isolation", 2018, theorem 10). A
//! transaction also depends on those that ended before it began, so a snapshot that is too old is
//! an anomaly as well.
//!
//! # What it guarantees
//!
//! [`check`] finds an anomaly if there is one: a read of a version that was never written or
//! belongs to an aborted transaction, two transactions that overwrote the same version, or a
//! forbidden cycle, which it returns.
//!
//! # Limits
//!
//! It does not support transactions that write a key without reading it. All times must come from
//! one monotonic clock; equal times count as concurrent.
//!
//! # How it works
//!
//! ```text
//!   T1 writes x, T2 reads the x of T1          T1 --> T2   read dependency, and the same for overwriting
//!   T2 reads x, T3 overwrites it               T2 ~~> T3   anti-dependency: T2 came before T3, or did not see it
//!   T1 has ended, and then T2 begins           T1 --> T2   through nodes for the times at which transactions ended
//!
//!   search: after --> it follows both --> and ~~>, after ~~> only -->
//! ```

use std::collections::{BTreeMap, HashMap};
use std::fmt;

/// Number of a transaction: its position in the history.
pub type Writer = usize;

/// The outcome of a transaction, as its client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The transaction was committed, and the client knew it at this time.
    Committed(u64),
    /// The transaction has not taken effect and never will.
    Aborted,
    /// The client got no answer. The transaction counts as committed if another one read its
    /// writes.
    Unknown,
}

/// A transaction as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The time at which the transaction began.
    pub called: u64,
    /// The outcome of the transaction.
    pub fate: Fate,
    /// Keys that were only read. Each comes with the transaction whose write was read, or `None`
    /// for the initial value.
    pub reads: Vec<(u64, Option<Writer>)>,
    /// Keys that the transaction wrote or tried to write. Each comes with the transaction whose
    /// write it replaces, or `None` for the initial value.
    pub writes: Vec<(u64, Option<Writer>)>,
}

/// The reason why transaction B depends on transaction A (Adya, section 4.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependency {
    /// Transaction B read or overwrote the version of this key that transaction A wrote.
    Key(u64),
    /// Transaction B overwrote the version of this key that transaction A read.
    Anti(u64),
    /// Transaction B began after transaction A had ended.
    Time,
}

/// Violations of snapshot isolation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// A read returned a value that was never written to the key.
    NeverWritten {
        /// The reading transaction.
        reader: Writer,
        /// The key read.
        key: u64,
        /// The transaction that supposedly wrote the value.
        writer: Writer,
    },
    /// A read returned a value of an aborted transaction (Adya's G1a).
    AbortedRead {
        /// The reading transaction.
        reader: Writer,
        /// The key read.
        key: u64,
        /// The transaction that wrote the value.
        writer: Writer,
    },
    /// Two committed transactions overwrote the same version.
    LostUpdate {
        /// The key.
        key: u64,
        /// The two transactions that overwrote the version.
        writers: [Writer; 2],
    },
    /// A forbidden cycle. Each transaction depends on the one before it for the given reason, and
    /// the first one on the last.
    Cycle(Vec<(Writer, Dependency)>),
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverWritten {
                reader,
                key,
                writer,
            } => write!(
                f,
                "T{reader} read a version of key {key} that T{writer} never wrote"
            ),
            Self::AbortedRead {
                reader,
                key,
                writer,
            } => write!(
                f,
                "T{reader} read the value of key {key} that the aborted T{writer} wrote"
            ),
            Self::LostUpdate { key, writers } => write!(
                f,
                "T{} and T{} both overwrote the same version of key {key}",
                writers[0], writers[1]
            ),
            Self::Cycle(cycle) => {
                f.write_str("a circle:")?;
                for (writer, dependency) in cycle {
                    match dependency {
                        Dependency::Key(key) => write!(f, " --{key}-> T{writer}")?,
                        Dependency::Anti(key) => write!(f, " ~~{key}~> T{writer}")?,
                        Dependency::Time => write!(f, " --time-> T{writer}")?,
                    }
                }
                Ok(())
            }
        }
    }
}

/// The numbers of checked transactions and dependencies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Number of committed transactions, including those whose clients got no answer.
    pub committed: usize,
    /// Number of committed transactions whose clients got no answer.
    pub told_by_others: usize,
    /// Number of dependencies of all kinds.
    pub dependencies: usize,
}

/// Checks a history.
///
/// # Errors
/// The first [`Anomaly`] that was found.
pub fn check(history: &[Transaction]) -> Result<Checked, Box<Anomaly>> {
    let committed = find_committed(history)?;
    let graph = Graph::new(history, &committed)?;
    match graph.forbidden_cycle() {
        Some(cycle) => Err(Box::new(Anomaly::Cycle(cycle))),
        None => Ok(Checked {
            committed: committed.iter().filter(|committed| **committed).count(),
            told_by_others: (history.iter().zip(&committed))
                .filter(|(transaction, committed)| transaction.fate == Fate::Unknown && **committed)
                .count(),
            dependencies: graph.dependencies,
        }),
    }
}

/// Returns all versions that a transaction read, as key and writer.
fn versions_read(transaction: &Transaction) -> impl Iterator<Item = (u64, Option<Writer>)> {
    let reads = transaction.reads.iter().chain(&transaction.writes);
    reads.copied()
}

/// Returns for each transaction whether it was committed. Fails if a transaction read a value that
/// no committed transaction wrote.
fn find_committed(history: &[Transaction]) -> Result<Vec<bool>, Box<Anomaly>> {
    let mut committed: Vec<_> = history
        .iter()
        .map(|transaction| matches!(transaction.fate, Fate::Committed(_)))
        .collect();

    for (reader, transaction) in history.iter().enumerate() {
        for (key, writer) in versions_read(transaction) {
            let Some(writer) = writer else { continue };
            let wrote = history.get(writer).filter(|wrote| {
                let mut writes = wrote.writes.iter();
                writer != reader && writes.any(|(written, _)| *written == key)
            });
            let anomaly = match wrote.map(|wrote| wrote.fate) {
                Some(Fate::Committed(_)) => continue,
                Some(Fate::Unknown) => {
                    committed[writer] = true;
                    continue;
                }
                Some(Fate::Aborted) => Anomaly::AbortedRead {
                    reader,
                    key,
                    writer,
                },
                None => Anomaly::NeverWritten {
                    reader,
                    key,
                    writer,
                },
            };
            return Err(Box::new(anomaly));
        }
    }
    Ok(committed)
}

/// The graph of dependencies. Its nodes are the transactions, followed by one node for each time at
/// which transactions ended.
struct Graph {
    transactions: usize,
    /// For each node, the nodes that depend on it.
    edges: Vec<Vec<(usize, Dependency)>>,
    dependencies: usize,
}

impl Graph {
    fn new(history: &[Transaction], committed: &[bool]) -> Result<Self, Box<Anomaly>> {
        // For each version of a key, the transaction that overwrote it.
        let mut overwriters = HashMap::new();
        for (writer, transaction) in history.iter().enumerate().filter(|(id, _)| committed[*id]) {
            for &(key, replaced) in &transaction.writes {
                if let Some(other) = overwriters.insert((key, replaced), writer) {
                    let writers = [other, writer];
                    return Err(Box::new(Anomaly::LostUpdate { key, writers }));
                }
            }
        }

        let mut graph = Self {
            transactions: history.len(),
            edges: vec![Vec::new(); history.len()],
            dependencies: 0,
        };
        for (id, transaction) in history.iter().enumerate() {
            for (key, writer) in versions_read(transaction) {
                if let Some(writer) = writer {
                    graph.add_edge(writer, id, Dependency::Key(key));
                }
                match overwriters.get(&(key, writer)) {
                    Some(&overwriter) if overwriter != id => {
                        graph.add_edge(id, overwriter, Dependency::Anti(key));
                    }
                    _ => {}
                }
            }
        }

        graph.add_time_nodes(history);
        Ok(graph)
    }

    fn add_edge(&mut self, from: usize, to: usize, reason: Dependency) {
        self.edges[from].push((to, reason));
        self.dependencies += 1;
    }

    /// Adds the dependencies on time. A chain of nodes for the end times needs far fewer edges than
    /// one for each pair of transactions.
    fn add_time_nodes(&mut self, history: &[Transaction]) {
        let mut moments = BTreeMap::<u64, Vec<usize>>::new();
        for (id, transaction) in history.iter().enumerate() {
            if let Fate::Committed(moment) = transaction.fate {
                moments.entry(moment).or_default().push(id);
            }
        }

        let mut nodes = BTreeMap::new();
        for (moment, ended) in moments {
            let node = self.edges.len();
            self.edges.push(Vec::new());
            nodes.insert(moment, node);
            if node > self.transactions {
                self.add_edge(node - 1, node, Dependency::Time);
            }
            for id in ended {
                self.add_edge(id, node, Dependency::Time);
            }
        }

        for (id, transaction) in history.iter().enumerate() {
            if let Some((_, &node)) = nodes.range(..transaction.called).next_back() {
                self.add_edge(node, id, Dependency::Time);
            }
        }
    }

    /// Returns a cycle without two successive anti-dependencies, if there is one. Searches depth
    /// first, without recursion because paths are long.
    fn forbidden_cycle(&self) -> Option<Vec<(Writer, Dependency)>> {
        /// A node, and whether the search reached it by an anti-dependency.
        type State = (usize, bool);
        #[derive(Clone, Copy, PartialEq)]
        enum Mark {
            New,
            OnPath,
            Done,
        }

        // Each node has two marks, because the edges that may leave it depend on how it was
        // reached.
        let index = |(node, by_anti): State| 2 * node + usize::from(by_anti);
        let mut marks = vec![Mark::New; 2 * self.edges.len()];
        for start in 0..self.edges.len() {
            if marks[index((start, false))] != Mark::New {
                continue;
            }

            // The current path of the search: for each state, the dependency that led to it, and
            // how many of the state's own dependencies were already followed.
            let mut path: Vec<(State, Dependency, usize)> =
                vec![((start, false), Dependency::Time, 0)];
            marks[index((start, false))] = Mark::OnPath;
            while let Some((state, _, tried)) = path.last_mut() {
                let (node, by_anti) = *state;
                let Some(&(to, reason)) = self.edges[node].get(*tried) else {
                    marks[index((node, by_anti))] = Mark::Done;
                    path.pop();
                    continue;
                };
                *tried += 1;

                let is_anti = matches!(reason, Dependency::Anti(_));
                if by_anti && is_anti {
                    continue;
                }

                let state = (to, is_anti);
                match marks[index(state)] {
                    Mark::Done => {}
                    Mark::New => {
                        marks[index(state)] = Mark::OnPath;
                        path.push((state, reason, 0));
                    }
                    Mark::OnPath => {
                        let from = path.iter().position(|(on_path, ..)| *on_path == state)?;
                        let mut cycle = vec![(to, reason)];
                        let rest = &path[from + 1..];
                        cycle.extend(rest.iter().map(|((id, _), reason, _)| (*id, *reason)));
                        return Some(self.without_time_nodes(cycle));
                    }
                }
            }
        }
        None
    }

    fn without_time_nodes(&self, cycle: Vec<(usize, Dependency)>) -> Vec<(Writer, Dependency)> {
        let writers = cycle.into_iter();
        writers
            .filter(|(node, _)| *node < self.transactions)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const X: u64 = 1;
    const Y: u64 = 2;

    /// Returns a committed transaction that is concurrent with all others.
    fn concurrent(
        reads: &[(u64, Option<Writer>)],
        writes: &[(u64, Option<Writer>)],
    ) -> Transaction {
        Transaction {
            called: 0,
            fate: Fate::Committed(1000),
            reads: reads.to_vec(),
            writes: writes.to_vec(),
        }
    }

    fn anomaly(history: &[Transaction]) -> Anomaly {
        *check(history).unwrap_err()
    }

    #[test]
    fn sequential_transactions_are_allowed() {
        let history = [
            concurrent(&[], &[(X, None), (Y, None)]),
            concurrent(&[], &[(X, Some(0)), (Y, Some(0))]),
            concurrent(&[(X, Some(1)), (Y, Some(1))], &[]),
            concurrent(&[(X, None), (Y, None)], &[]),
        ];
        let checked = check(&history).unwrap();
        assert_eq!((checked.committed, checked.told_by_others), (4, 0));
    }

    #[test]
    fn write_skew_is_allowed() {
        let history = [
            concurrent(&[(Y, None)], &[(X, None)]),
            concurrent(&[(X, None)], &[(Y, None)]),
        ];
        assert!(check(&history).is_ok());
    }

    #[test]
    fn lost_update_is_detected() {
        let history = [concurrent(&[], &[(X, None)]), concurrent(&[], &[(X, None)])];
        let writers = [0, 1];
        assert_eq!(anomaly(&history), Anomaly::LostUpdate { key: X, writers });
    }

    #[test]
    fn read_of_only_half_a_transaction_is_detected() {
        let history = [
            concurrent(&[], &[(X, None), (Y, None)]),
            concurrent(&[(X, Some(0)), (Y, None)], &[]),
        ];
        let Anomaly::Cycle(cycle) = anomaly(&history) else {
            panic!("{:?}", anomaly(&history));
        };
        assert_eq!(cycle.len(), 2);
        assert!(cycle.contains(&(1, Dependency::Key(X))));
        assert!(cycle.contains(&(0, Dependency::Anti(Y))));
    }

    #[test]
    fn readers_that_see_writes_in_different_orders_are_detected() {
        let history = [
            concurrent(&[], &[(X, None)]),
            concurrent(&[], &[(Y, None)]),
            concurrent(&[(X, Some(0)), (Y, None)], &[]),
            concurrent(&[(X, None), (Y, Some(1))], &[]),
        ];
        assert!(matches!(anomaly(&history), Anomaly::Cycle(cycle) if cycle.len() == 4));
    }

    #[test]
    fn read_from_an_outdated_snapshot_is_detected() {
        let mut history = [concurrent(&[], &[(X, None)]), concurrent(&[(X, None)], &[])];
        assert!(
            check(&history).is_ok(),
            "concurrent transactions may read the old version"
        );
        history[0].fate = Fate::Committed(10);
        history[1].called = 11;
        assert!(matches!(anomaly(&history), Anomaly::Cycle(_)));
        history[1].called = 10;
        assert!(
            check(&history).is_ok(),
            "transactions with equal times are concurrent"
        );
    }

    #[test]
    fn real_time_order_of_transactions_is_transitive() {
        let mut history = [
            concurrent(&[], &[(X, None)]),
            concurrent(&[], &[(Y, None)]),
            concurrent(&[(X, None)], &[]),
        ];
        history[0].fate = Fate::Committed(10);
        history[1].fate = Fate::Committed(20);
        history[2].called = 30;
        assert!(matches!(anomaly(&history), Anomaly::Cycle(_)));
    }

    #[test]
    fn reads_of_aborted_or_unwritten_versions_are_detected() {
        let mut history = [
            concurrent(&[], &[(X, None)]),
            concurrent(&[(X, Some(0))], &[]),
        ];
        history[0].fate = Fate::Aborted;
        assert!(matches!(
            anomaly(&history),
            Anomaly::AbortedRead { writer: 0, .. }
        ));
        history[1].reads = vec![(Y, Some(0))];
        assert!(matches!(
            anomaly(&history),
            Anomaly::NeverWritten { key: Y, .. }
        ));
        history[1].reads = vec![(X, Some(7))];
        assert!(matches!(
            anomaly(&history),
            Anomaly::NeverWritten { writer: 7, .. }
        ));
    }

    #[test]
    fn unanswered_transaction_is_committed_if_its_write_was_read() {
        let mut history = vec![concurrent(&[], &[(X, None)]), concurrent(&[], &[(X, None)])];
        history[0].fate = Fate::Unknown;
        assert!(
            check(&history).is_ok(),
            "the unanswered transaction may not be committed"
        );
        history.push(concurrent(&[(X, Some(0))], &[]));
        assert!(matches!(anomaly(&history), Anomaly::LostUpdate { .. }));
    }

    #[test]
    fn reads_of_aborted_transactions_are_checked_too() {
        let mut history = [
            concurrent(&[], &[(X, None), (Y, None)]),
            concurrent(&[(Y, None)], &[(X, Some(0))]),
        ];
        history[1].fate = Fate::Aborted;
        assert!(matches!(anomaly(&history), Anomaly::Cycle(_)));
    }
}
