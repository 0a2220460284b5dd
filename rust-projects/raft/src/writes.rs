//! Writes that are not durable yet, and the index up to which the log is durable.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use crate::{Index, WriteNumber};

/// Tracks pending disk writes, and the last log index that each one makes durable. If entries of a
/// pending write are overwritten, its index is lowered. Otherwise, completing the old write would
/// mark the new entries as durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Writes {
    /// Number of the latest write.
    last: WriteNumber,
    /// All writes up to this number are durable.
    durable: WriteNumber,
    /// The writes that are not durable yet, each with the last index that it makes durable.
    outstanding: VecDeque<(WriteNumber, Index)>,
    /// Index up to which the log is durable.
    stable: Index,
    /// Number of the latest write that contains a term and vote.
    hard_state: WriteNumber,
}

/// The hash contains write numbers relative to the last durable write. So states that differ only
/// in the number of earlier writes have equal hashes, and a model checker treats them as one state.
impl Hash for Writes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self {
            last,
            durable,
            outstanding,
            stable,
            hard_state,
        } = self;

        (last - durable, stable).hash(state);
        hard_state.saturating_sub(*durable).hash(state);
        for (number, last_index) in outstanding {
            (number - durable, last_index).hash(state);
        }
    }
}

impl Writes {
    /// Creates the state for a log that is durable up to index `stable`.
    pub(crate) fn new(stable: Index) -> Self {
        Self {
            stable,
            ..Self::default()
        }
    }

    pub(crate) fn stable(&self) -> Index {
        self.stable
    }

    pub(crate) fn last(&self) -> WriteNumber {
        self.last
    }

    pub(crate) fn is_durable(&self, number: WriteNumber) -> bool {
        number <= self.durable
    }

    /// Returns the number of the next write.
    pub(crate) fn next(&self) -> WriteNumber {
        self.last + 1
    }

    /// Returns the number of the latest write that contains a term and vote.
    pub(crate) fn hard_state(&self) -> WriteNumber {
        self.hard_state
    }

    /// Records that the next write contains a new term or vote.
    pub(crate) fn change_hard_state(&mut self) {
        self.hard_state = self.next();
    }

    /// Starts a write, and returns its number. Once it is durable, the log is durable up to
    /// `last_index`.
    pub(crate) fn begin(&mut self, last_index: Index) -> WriteNumber {
        self.last += 1;
        self.outstanding.push_back((self.last, last_index));
        self.last
    }

    /// Records that the entries from index `first` on were deleted.
    pub(crate) fn overwrite(&mut self, first: Index) {
        self.stable = self.stable.min(first - 1);
        for (_, last_index) in &mut self.outstanding {
            *last_index = (*last_index).min(first - 1);
        }
    }

    /// Records that the log was replaced by an empty log that begins after `index`. The snapshot up
    /// to `index` is already durable.
    pub(crate) fn reset(&mut self, index: Index) {
        self.overwrite(1);
        self.stable = index;
    }

    /// Records that all writes up to `number` are durable. Late, repeated and unknown numbers have
    /// no effect.
    pub(crate) fn complete(&mut self, number: WriteNumber) {
        let number = number.min(self.last);
        self.durable = self.durable.max(number);

        while let Some(&(oldest, last_index)) = self.outstanding.front() {
            if oldest > number {
                break;
            }
            self.stable = self.stable.max(last_index);
            self.outstanding.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn completion_of_a_write_confirms_all_earlier_writes() {
        let mut writes = Writes::new(0);
        writes.begin(1);
        writes.begin(2);
        let third = writes.begin(3);
        writes.complete(third);
        assert_eq!(writes.stable(), 3);
        writes.complete(1);
        assert_eq!(writes.stable(), 3);
        assert!(writes.is_durable(third));
        writes.complete(99);
        assert!(
            !writes.is_durable(writes.next()),
            "a write that has not begun must not count as durable"
        );
    }

    /// One operation on a log and its disk.
    #[derive(Clone, Debug)]
    enum Step {
        /// The server deletes the last `dropped` entries and writes `written` new ones.
        Write { dropped: u64, written: u64 },
        /// The server installs a snapshot that is this many entries ahead of the log, in a separate
        /// write.
        Reset(u64),
        /// The disk completes this many writes, and the server learns of it.
        Complete(u64),
        /// The server learns again of a completion that was already reported.
        Repeat,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..3u64, 1..3u64).prop_map(|(dropped, written)| Step::Write { dropped, written }),
            1 => (1..3u64).prop_map(Step::Reset),
            4 => (1..3u64).prop_map(Step::Complete),
            1 => Just(Step::Repeat),
        ]
    }

    /// A log in which each entry is unique, and a disk that carries out the writes in order.
    #[derive(Default)]
    struct Replay {
        /// The entries after index `start`, each represented by a unique number.
        log: Vec<u64>,
        start: u64,
        next_entry: u64,
        queue: VecDeque<(WriteNumber, u64, Vec<u64>)>,
        disk: Vec<u64>,
        disk_start: u64,
        done: WriteNumber,
    }

    impl Replay {
        fn last(&self) -> u64 {
            self.start + self.log.len() as u64
        }

        fn sync(&mut self) {
            if let Some((number, start, log)) = self.queue.pop_front() {
                (self.disk_start, self.disk) = (start, log);
                self.done = number;
            }
        }

        /// Returns the index up to which the disk holds the same entries as the log. The entries of
        /// a snapshot count as durable.
        fn durable(&self) -> u64 {
            if self.disk_start != self.start {
                return self.start;
            }
            let same = self.disk.iter().zip(&self.log);
            self.start + same.take_while(|(disk, log)| disk == log).count() as u64
        }
    }

    proptest! {
            #[test]
            fn durable_index_never_exceeds_the_last_entry_on_disk(
                steps in prop::collection::vec(step(), 1..60),
            ) {
                let mut writes = Writes::new(0);
                let mut replay = Replay::default();
                for step in steps {
                    match step {
                        Step::Write { dropped, written } => {
                            let first = replay.last() - dropped.min(replay.log.len() as u64) + 1;
                            if first <= replay.last() {
                                writes.overwrite(first);
                            }
                            replay.log.truncate(usize::try_from(first - 1 - replay.start).unwrap());
                            for _ in 0..written {
                                replay.next_entry += 1;
                                replay.log.push(replay.next_entry);
                            }
                            let number = writes.begin(replay.last());
                            replay.queue.push_back((number, replay.start, replay.log.clone()));
                        }
                        Step::Reset(ahead) => {
                            replay.start = replay.last() + ahead;
                            replay.log.clear();
                            writes.reset(replay.start);
                            let number = writes.begin(replay.start);
                            replay.queue.push_back((number, replay.start, Vec::new()));
                        }
                        Step::Complete(count) => {
                            for _ in 0..count {
                                replay.sync();
                            }
                            writes.complete(replay.done);
                        }
                        Step::Repeat => writes.complete(replay.done.saturating_sub(1)),
                    }
                    prop_assert!(
                        writes.stable() <= replay.durable(),
                        "the durable index is higher than the last entry on the disk"
                    );
                    if replay.queue.is_empty() {
                        prop_assert_eq!(
                            writes.stable(),
                            replay.last(),
                            "after the last write, the whole log must be durable"
                        );
                    }
                    prop_assert!(writes.is_durable(replay.done));
                    prop_assert!(!writes.is_durable(replay.done + 1));
                }
            }

            #[test]
            fn hash_of_pending_writes_does_not_depend_on_completed_writes(
                before in 0..5u64,
                changes in prop::collection::vec(any::<bool>(), 0..4),
            ) {
                let hash = |writes: &Writes| BuildHasherDefault::<DefaultHasher>::default().hash_one(writes);
                let mut new = Writes::new(7);
    let mut old = Writes::new(0);
                for index in 0..=before {
                    let number = old.begin(index + 7 - before);
                    old.complete(number);
                }
                for (index, changes) in changes.into_iter().enumerate() {
                    for writes in [&mut new, &mut old] {
                        if changes {
                            writes.change_hard_state();
                        }
                        writes.begin(8 + index as u64);
                    }
                }
                prop_assert_eq!(hash(&new), hash(&old));
                new.change_hard_state();
                prop_assert_ne!(hash(&new), hash(&old));
            }
        }
}
