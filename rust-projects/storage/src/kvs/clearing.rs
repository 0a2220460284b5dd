//! The deletion of whole columns in constant time. A *column* is all keys with the same first byte.
//!
//! A range deletion gives each of its keys a tombstone in the index, which takes seconds for
//! millions of keys. For large columns, the writer only notes a [`Clearing`]. Readers treat the
//! values from before it as deleted, and background work adds the tombstones in slices.
//!
//! ```text
//!   batch 5: put a1, a2, a3     batch 6: clear column a     batch 7: put a2
//!
//!   index       a1: put 5     a2: put 7, tombstone 6, put 5     a3: put 5
//!   seen at 7   -             put 7                             -
//! ```
//!
//! The writer adds the tombstone of a key before it changes the key again. So the index ends up
//! with the same versions as after an immediate deletion. The log is the same from the start, and
//! recovery knows nothing of clearings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;

use super::index::{ScanPart, Skip, Version, Visibility};
use super::shared::{EngineInner, Writer};
use crate::{Direction, KeyRange, Seq};

/// Minimum number of keys in a clearing. Fewer keys get their tombstones at once.
pub(super) const MIN_KEYS: u64 = if cfg!(test) { 2 } else { 1000 };
/// Number of keys that get their tombstones each time the writer's lock is taken.
const SLICE: usize = 256;

/// A range deletion whose keys do not all have their tombstones yet.
#[derive(Debug, Clone)]
pub(super) struct Clearing {
    pub(super) columns: RangeInclusive<u8>,
    /// The version that its keys get.
    pub(super) tombstone: Version,
}

/// The unfinished clearings, the oldest first. Only the holder of the writer's lock changes them.
#[derive(Debug, Default)]
pub(super) struct Clearings {
    list: ArcSwap<Vec<Clearing>>,
    /// True if the list is not empty. Otherwise reads need not load it.
    exist: AtomicBool,
}

impl Clearings {
    #[inline]
    pub(super) fn exist(&self) -> bool {
        self.exist.load(Ordering::Acquire)
    }

    /// Returns the versions of `key` that a reader at `seq` sees.
    ///
    /// Call it before reading the index. A clearing that ends in between may otherwise be missed
    /// both here and in a node that was replaced.
    #[inline]
    pub(super) fn visibility(&self, key: &[u8], seq: Seq) -> Visibility {
        match key.first() {
            Some(&column) if self.exist() => Visibility {
                seq,
                cleared_at: last_clearing(&self.list.load(), column, seq),
            },
            _ => Visibility::up_to(seq),
        }
    }

    /// Divides `range` at the ends of all clearings, for a reader at `seq`. The last part may be
    /// empty. This too must precede the reads of the index.
    pub(super) fn divide(&self, range: &KeyRange, seq: Seq) -> Vec<ScanPart> {
        let list = self.list.load();
        // A clearing ends before the column 255: see `KeyRange::whole_columns`.
        let ends = list
            .iter()
            .flat_map(|clearing| [*clearing.columns.start(), clearing.columns.end() + 1]);

        let mut parts = Vec::new();
        let mut rest = ScanPart {
            range: range.clone(),
            visibility: Visibility::up_to(seq),
        };
        for column in BTreeSet::from_iter(ends) {
            let [lower, upper] = rest.range.split_at(&Bytes::from(vec![column]));
            if !lower.is_empty() {
                parts.push(ScanPart {
                    range: lower,
                    ..rest
                });
            }
            rest.range = upper;
            rest.visibility.cleared_at = last_clearing(&list, column, seq);
        }

        parts.push(rest);
        parts
    }

    pub(super) fn add(&self, clearing: Clearing) {
        let mut list = self.list.load().to_vec();
        list.push(clearing);
        self.replace(list);
    }

    fn replace(&self, list: Vec<Clearing>) {
        let exist = !list.is_empty();
        self.list.store(list.into());
        self.exist.store(exist, Ordering::Release);
    }
}

/// Returns the position of the last clearing of `column` up to `seq`; 0 if there is none.
fn last_clearing(list: &[Clearing], column: u8, seq: Seq) -> Seq {
    let of_column = list.iter().filter(|found| found.columns.contains(&column));
    let mut positions = of_column.map(|clearing| clearing.tombstone.seq);
    positions.rfind(|&position| position <= seq).unwrap_or(0)
}

impl EngineInner {
    /// Gives `key` its tombstone if a clearing has deleted its newest value.
    #[inline]
    pub(super) fn apply_clearing(&self, writer: &mut Writer, key: &[u8]) {
        if self.clearings.exist()
            && let Some(tombstone) = self.missing_tombstone(key)
        {
            self.set_version(writer, key, tombstone);
            writer.cleared_keys -= 1;
        }
    }

    /// Adds the tombstones of the clearings so far. Stops early if `may_continue` returns false.
    pub(super) fn finish_clearings(&self, may_continue: &dyn Fn() -> bool) {
        if !self.clearings.exist() {
            return;
        }

        // One pass over a column serves all its clearings, so keep only the last position of each.
        let begun = self.clearings.list.load_full();
        let mut last_positions = BTreeMap::new();
        for Clearing { columns, tombstone } in begun.iter() {
            last_positions.extend(columns.clone().map(|column| (column, tombstone.seq)));
        }
        for (column, seq) in last_positions {
            if !self.clear_column(column, seq, may_continue) {
                return;
            }
        }

        // Further clearings may have begun meanwhile, and another thread may have finished some.
        let mut writer = self.writer.lock();
        let last_finished = begun.last().and_then(|last| last.tombstone.range_id());
        let list = self.clearings.list.load_full();
        let finished_len =
            list.partition_point(|other| other.tombstone.range_id() <= last_finished);

        let (finished, unfinished) = list.split_at(finished_len);
        for clearing in finished {
            // Give up the clearing's own reference to the record of its deletion.
            self.release_record(&mut writer, &clearing.tombstone, 0);
        }
        self.clearings.replace(unfinished.to_vec());
    }

    /// Adds the tombstones for the values that `column` got before the batch `seq`. Returns false
    /// if it has stopped early.
    fn clear_column(&self, column: u8, seq: Seq, may_continue: &dyn Fn() -> bool) -> bool {
        let range = KeyRange::prefix(&[column]);
        let newest = Visibility::up_to(Seq::MAX);
        let values = self
            .index
            .scan(&range, Direction::Forward, newest, Skip::default());
        let mut cleared = values.filter(|item| item.version.seq < seq);

        // Writers can take the lock while the next keys are collected.
        while may_continue() {
            let slice = Vec::from_iter(cleared.by_ref().take(SLICE));
            if slice.is_empty() {
                return true;
            }

            let mut writer = self.writer.lock();
            for item in &slice {
                self.apply_clearing(&mut writer, &item.key);
            }
            self.limit_index(&mut writer, slice.len());
            parking_lot::MutexGuard::unlock_fair(writer);
        }
        false
    }

    /// Returns the tombstone of the first clearing after the newest value of `key`.
    fn missing_tombstone(&self, key: &[u8]) -> Option<Version> {
        let column = key.first()?;
        let value = self.index.get(key, || Seq::MAX).filter(Version::is_put)?;

        let list = self.clearings.list.load();
        let of_column = list.iter().filter(|found| found.columns.contains(column));
        let mut tombstones = of_column.map(|clearing| clearing.tombstone);
        tombstones.find(|tombstone| tombstone.seq > value.seq)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use bytes::Bytes;
    use proptest::prelude::*;

    use crate::file::fault::FaultFs;
    use crate::kvs::compaction::Activity;
    use crate::kvs::{LogEngine, Options};
    use crate::{Batch, Direction, Engine, KeyRange, Op, Reader, Snapshots};

    type Model = BTreeMap<Bytes, Bytes>;

    const COLUMNS: u8 = 3;
    const KEYS_PER_COLUMN: u8 = 6;

    #[derive(Debug, Clone)]
    enum Step {
        Write(Vec<Op>),
        Snapshot,
        /// Works on the clearings, and is cancelled after this many slices.
        Clear(usize),
        /// Compacts, although clearings may be unfinished.
        Compact,
        Reopen,
    }

    fn open(disk: &FaultFs) -> LogEngine {
        let options = Options {
            segment_bytes: 600,
            background: false,
            files: Arc::new(disk.clone()),
            ..Options::small()
        };
        LogEngine::open("/data".as_ref(), options).unwrap()
    }

    fn step() -> impl Strategy<Value = Step> {
        let key = || (0..COLUMNS, 0..KEYS_PER_COLUMN).prop_map(|(a, b)| Bytes::from(vec![a, b]));
        let range = |start: Bytes, end: Bytes| Op::DeleteRange {
            range: KeyRange::half_open(start, end),
        };
        let op = prop_oneof![
            12 => (key(), key()).prop_map(|(key, value)| Op::Put { key, value }),
            2 => key().prop_map(|key| Op::Delete { key }),
            1 => (key(), key()).prop_map(move |(start, end)| range(start, end)),
            2 => (0..COLUMNS, 1..=COLUMNS)
                .prop_map(move |(start, end)| range(vec![start].into(), vec![end].into())),
        ];
        prop_oneof![
            12 => prop::collection::vec(op, 1..6).prop_map(Step::Write),
            1 => Just(Step::Snapshot),
            1 => (0..6_usize).prop_map(Step::Clear),
            2 => Just(Step::Compact),
            1 => Just(Step::Reopen),
        ]
    }

    fn apply(model: &mut Model, op: &Op) {
        match op {
            Op::Put { key, value } => drop(model.insert(key.clone(), value.clone())),
            Op::Delete { key } => drop(model.remove(key)),
            Op::DeleteRange { range } => model.retain(|key, _| !range.contains(key)),
        }
    }

    fn check(reader: &dyn Reader, model: &Model) {
        let all = reader.scan(&KeyRange::all(), Direction::Reverse);
        assert_eq!(&Model::from_iter(all.map(Result::unwrap)), model);
        assert_eq!(
            reader.count_keys(&KeyRange::all()).unwrap(),
            model.len() as u64
        );

        for column in 0..COLUMNS {
            let range = KeyRange::prefix(&[column]);
            let expected = Vec::from_iter(model.keys().filter(|key| key[0] == column).cloned());
            let keys = reader.scan_keys(&range, Direction::Forward);
            assert_eq!(Vec::from_iter(keys.map(Result::unwrap)), expected);
            assert_eq!(reader.count_keys(&range).unwrap(), expected.len() as u64);
            assert_eq!(reader.usage(column).unwrap().keys, expected.len() as u64);

            for key in (0..KEYS_PER_COLUMN).map(|second| [column, second]) {
                let value = model.get(&key[..]);
                assert_eq!(reader.get(&key).unwrap().as_ref(), value);
                assert_eq!(reader.contains(&key).unwrap(), value.is_some());
            }
        }
    }

    #[test]
    fn deleting_a_column_leaves_its_keys_to_background_work() {
        let engine = open(&FaultFs::new());
        let mut batch = Batch::new();
        for number in 0..1000 {
            batch.put(format!("k{number}"), "value");
        }
        engine.write(&batch).unwrap();

        engine
            .write(Batch::new().delete_range(KeyRange::prefix(b"k")))
            .unwrap();
        check(&engine, &Model::new());
        assert_eq!(
            engine.stats().deleted_key_bytes,
            0,
            "no key has a tombstone"
        );

        engine.maintain().unwrap();
        assert!(!engine.shared.clearings.exist());
        let live_bytes = engine.stats().live_bytes;
        assert!(live_bytes < 10, "only the deletion is live: {live_bytes}");
    }

    #[test]
    fn concurrent_readers_never_see_cleared_values() {
        let engine = open(&FaultFs::new());
        let cleared_rounds = AtomicU64::new(0);
        let is_finished = || cleared_rounds.load(Ordering::Acquire) == 30;

        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_finished() {
                    engine.maintain().unwrap();
                }
            });
            scope.spawn(|| {
                while !is_finished() {
                    let cleared = cleared_rounds.load(Ordering::Acquire);
                    let pairs = engine.scan(&KeyRange::all(), Direction::Forward);
                    let rounds = Vec::from_iter(pairs.map(|pair| u64::from(pair.unwrap().1[0])));

                    // A scan sees all keys of one round, or none.
                    assert!(
                        rounds.is_empty() || rounds == [rounds[0]; 500],
                        "{rounds:?}"
                    );
                    assert!(rounds.first().is_none_or(|&round| round >= cleared));
                }
            });

            for round in 0..30_u8 {
                let mut batch = Batch::new();
                for number in 0..500 {
                    batch.put(format!("k{}", number + 100 * u32::from(round)), vec![round]);
                }
                engine.write(&batch).unwrap();
                engine
                    .write(Batch::new().delete_range(KeyRange::prefix(b"k")))
                    .unwrap();
                cleared_rounds.fetch_add(1, Ordering::Release);
            }
        });
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_support::size(32, 256)))]

        #[test]
        fn unfinished_clearings_behave_like_deletions(
            steps in prop::collection::vec(step(), 1..150),
        ) {
            let disk = FaultFs::new();
            let mut engine = open(&disk);
            let mut model = Model::new();
            let mut snapshots = Vec::new();

            for step in steps {
                match step {
                    Step::Write(ops) => {
                        ops.iter().for_each(|op| apply(&mut model, op));
                        engine.write(&Batch::from_iter(ops)).unwrap();
                    }
                    Step::Snapshot => snapshots.push((engine.snapshot().unwrap(), model.clone())),
                    Step::Clear(slices) => {
                        let left = Cell::new(slices);
                        let may_continue = || left.replace(left.get().saturating_sub(1)) > 0;
                        engine.shared.finish_clearings(&may_continue);
                    }
                    Step::Compact => while engine.shared.compact(Activity::Idle, &|_| true).unwrap() {},
                    Step::Reopen => {
                        snapshots.clear();
                        drop(engine);
                        engine = open(&disk);
                    }
                }

                check(&engine, &model);
                prop_assert_eq!(engine.stats().keys, model.len() as u64);
                for (snapshot, model) in &snapshots {
                    check(&**snapshot, model);
                }
            }
        }
    }
}
