//! Compares an overlay with a reader to which the same changes were applied.

use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use storage::{Direction, Engine, KeyRange, MemoryEngine, Op, Overlay, Reader};

/// Generates short keys of few different bytes, so that changes often concern the same key. The
/// empty key and 0xff bytes are special cases for ranges by prefix.
fn key() -> impl Strategy<Value = Bytes> {
    vec(
        prop_oneof![Just(b'a'), Just(b'b'), Just(0), Just(0xff)],
        0..4,
    )
    .prop_map(Bytes::from)
}

fn bound() -> impl Strategy<Value = Bound<Bytes>> {
    prop_oneof![
        3 => key().prop_map(Bound::Included),
        3 => key().prop_map(Bound::Excluded),
        1 => Just(Bound::Unbounded),
    ]
}

/// Generates any range, including empty and inverted ones.
fn range() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        (bound(), bound()).prop_map(|(start, end)| KeyRange { start, end }),
        key().prop_map(|prefix| KeyRange::prefix(&prefix)),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (key(), key()).prop_map(|(key, value)| Op::Put { key, value }),
        3 => key().prop_map(|key| Op::Delete { key }),
        2 => range().prop_map(|range| Op::DeleteRange { range }),
    ]
}

fn apply(engine: &MemoryEngine, ops: &[Op]) {
    engine.write(&ops.iter().cloned().collect()).unwrap();
}

fn pairs(reader: &dyn Reader, range: &KeyRange, direction: Direction) -> Vec<(Bytes, Bytes)> {
    reader.scan(range, direction).map(Result::unwrap).collect()
}

fn keys(reader: &dyn Reader, range: &KeyRange, direction: Direction) -> Vec<Bytes> {
    let keys = reader.scan_keys(range, direction);
    keys.map(Result::unwrap).collect()
}

/// A reader that counts the keys that its scans return. A lookup or a count adds one.
struct Counting(MemoryEngine, AtomicUsize);

impl Reader for Counting {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        self.0.get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        self.0.multi_get(keys)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> storage::Entries<'_> {
        let entries = self.0.scan(range, direction);
        Box::new(entries.inspect(|_| _ = self.1.fetch_add(1, Ordering::Relaxed)))
    }

    fn contains(&self, key: &[u8]) -> storage::Result<bool> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.contains(key)
    }

    fn counts_fast(&self) -> bool {
        true
    }

    fn count_keys(&self, range: &KeyRange) -> storage::Result<u64> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.count_keys(range)
    }

    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> storage::Result<Option<Bytes>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.nth_key(range, direction, skipped)
    }

    fn usage(&self, column: u8) -> storage::Result<storage::Usage> {
        self.0.usage(column)
    }
}

/// The limits on a request count only the keys that a scan returns.
#[test]
fn scan_does_not_read_the_keys_of_a_deleted_range() {
    let below = Counting(MemoryEngine::new(), AtomicUsize::new(0));
    for key in [b"a1", b"b1", b"b2", b"c1"] {
        below.0.put(key, b"").unwrap();
    }
    let mut overlay = Overlay::new(&below);
    let range = KeyRange::prefix(b"b");
    overlay.apply(&[Op::DeleteRange { range }]);
    let found = keys(&overlay, &KeyRange::all(), Direction::Reverse);
    assert_eq!(found, ["c1", "a1"]);
    assert_eq!(below.1.load(Ordering::Relaxed), 2);
}

#[test]
fn usage_after_a_range_deletion_reads_only_that_range() {
    let below = Counting(MemoryEngine::new(), AtomicUsize::new(0));
    for number in 0..100 {
        below.0.put(&[b'a', number], b"old").unwrap();
    }

    let mut batch = storage::Batch::new();
    batch.delete_range(KeyRange::half_open(vec![0], vec![b'a', 10]));
    batch.put(vec![b'a', 5], "").delete(vec![b'a', 6]);
    let mut overlay = Overlay::new(&below);
    overlay.apply(batch.ops());

    let usage = overlay.usage(b'a').unwrap();
    assert_eq!((usage.keys, usage.bytes), (91, 90 * 5 + 2));
    assert_eq!(below.1.load(Ordering::Relaxed), 10);
}

#[test]
fn taking_keys_one_by_one_reads_each_key_only_a_few_times() {
    const KEYS: u16 = 2000;

    for direction in [Direction::Forward, Direction::Reverse] {
        let below = Counting(MemoryEngine::new(), AtomicUsize::new(0));
        for number in 0..KEYS {
            below.0.put(&number.to_be_bytes(), b"").unwrap();
        }

        let mut overlay = Overlay::new(&below);
        let mut taken = 0;
        while let Some(key) = first_key(&overlay, direction) {
            overlay.apply(&[Op::Delete { key }]);
            taken += 1;
        }

        assert_eq!(taken, KEYS);
        assert!(below.1.load(Ordering::Relaxed) < 10 * usize::from(KEYS));
    }
}

#[test]
fn alternating_changes_and_counts_need_few_reads_each() {
    const STEPS: u16 = 2000;
    let key = |number: u16| Bytes::copy_from_slice(&number.to_be_bytes());

    for stride in [1, 37] {
        let below = Counting(MemoryEngine::new(), AtomicUsize::new(0));
        for number in 0..STEPS {
            below.0.put(&key(2 * number), b"").unwrap();
        }

        // Each step replaces an even key by the next odd one.
        let mut overlay = Overlay::new(&below);
        for step in 0..usize::from(STEPS) {
            let rank = (step * stride % usize::from(STEPS)) as u16;
            let new_key = key(2 * rank + 1);
            let mut batch = storage::Batch::new();
            batch.delete_range(KeyRange::half_open(key(2 * rank), new_key.clone()));
            batch.put(new_key.clone(), "");
            overlay.apply(batch.ops());

            let before = KeyRange::half_open(key(0), new_key.clone());
            assert_eq!(overlay.count_keys(&before).unwrap(), u64::from(rank));
            let found = overlay.nth_key(&KeyRange::all(), Direction::Forward, rank.into());
            assert_eq!(found.unwrap(), Some(new_key));
        }

        let reads_per_step = below.1.load(Ordering::Relaxed) / usize::from(STEPS);
        assert!(reads_per_step < 100, "{reads_per_step}");
    }
}

fn first_key(reader: &dyn Reader, direction: Direction) -> Option<Bytes> {
    let mut keys = reader.scan_keys(&KeyRange::all(), direction);
    keys.next().map(Result::unwrap)
}

/// Generates changes of the keys 0 to 255: a new value, a run of deleted keys, or a short range.
fn change_of_numbered_keys() -> impl Strategy<Value = Vec<Op>> {
    let key = |number: u8| Bytes::from(vec![number]);

    (0..3, any::<u8>(), 1..20_u8).prop_map(move |(kind, first, count)| {
        let end = first.saturating_add(count);
        match kind {
            0 => vec![Op::Put {
                key: key(first),
                value: "new".into(),
            }],
            1 => (first..end)
                .map(|number| Op::Delete { key: key(number) })
                .collect(),
            _ => vec![Op::DeleteRange {
                range: KeyRange::half_open(key(first), key(first.saturating_add(count / 4))),
            }],
        }
    })
}

/// Generates a range of the keys 0 to 255. A bound may also lie directly after a key.
fn range_of_numbered_keys() -> impl Strategy<Value = KeyRange> {
    let bound = |first_bytes: std::ops::RangeInclusive<u8>| {
        (first_bytes, 0..2_usize, 0..5).prop_map(|(number, zeros, kind)| {
            let key = Bytes::from([vec![number], vec![0; zeros]].concat());
            match kind {
                0 | 1 => Bound::Included(key),
                2 | 3 => Bound::Excluded(key),
                _ => Bound::Unbounded,
            }
        })
    };
    (bound(0..=150), bound(100..=255)).prop_map(|(start, end)| KeyRange { start, end })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_support::size(100, 2000)))]

    /// The lower overlay is like the pending state of a leader, and the upper one like a script.
    #[test]
    fn counts_and_ranks_include_the_changes(
        stored in vec(any::<u8>(), 0..400),
        pending in vec(change_of_numbered_keys(), 0..20),
        steps in vec(
            (
                prop_oneof![
                    10 => change_of_numbered_keys(),
                    20 => any::<u8>().prop_map(|number| {
                        vec![Op::Put { key: vec![number].into(), value: "new".into() }]
                    }),
                    1 => op().prop_map(|op| vec![op]),
                ],
                range_of_numbered_keys(),
                any::<prop::sample::Index>(),
            ),
            1..100,
        ),
    ) {
        let below = Counting(MemoryEngine::new(), AtomicUsize::new(0));
        let expected = MemoryEngine::new();
        for number in stored {
            below.0.put(&[number], b"old").unwrap();
            expected.put(&[number], b"old").unwrap();
        }

        let mut lower = Overlay::new(&below);
        lower.apply(&pending.concat());
        apply(&expected, &pending.concat());

        let mut overlay = Overlay::new(&lower);
        for (ops, range, index) in steps {
            overlay.apply(&ops);
            apply(&expected, &ops);

            for direction in [Direction::Forward, Direction::Reverse] {
                let keys = keys(&expected, &range, direction);
                prop_assert_eq!(overlay.count_keys(&range).unwrap(), keys.len() as u64);

                let skipped = index.index(keys.len() + 2);
                let found = overlay.nth_key(&range, direction, skipped).unwrap();
                prop_assert_eq!(found.as_ref(), keys.get(skipped));
            }
        }
    }
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn scans_that_jump_over_deleted_keys_miss_no_other_key(
        steps in vec((change_of_numbered_keys(), any::<u8>(), any::<u8>(), any::<bool>()), 1..60),
    ) {
        let below = MemoryEngine::new();
        let expected = MemoryEngine::new();
        for number in 0..=u8::MAX {
            below.put(&[number], b"old").unwrap();
            expected.put(&[number], b"old").unwrap();
        }

        let mut overlay = Overlay::new(&below);
        for (ops, from, to, is_forward) in steps {
            overlay.apply(&ops);
            apply(&expected, &ops);

            let range = KeyRange::half_open(vec![from.min(to)], vec![from.max(to)]);
            let direction = if is_forward { Direction::Forward } else { Direction::Reverse };
            prop_assert_eq!(pairs(&overlay, &range, direction), pairs(&expected, &range, direction));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_support::size(200, 1000)))]

    #[test]
    fn final_changes_have_the_same_result_as_all_changes(
        stored in vec(op(), 0..20),
        ops in vec(op(), 0..20),
    ) {
        let engine = MemoryEngine::new();
        apply(&engine, &stored);
        let expected = MemoryEngine::new();
        apply(&expected, &[stored, ops.clone()].concat());

        let mut overlay = Overlay::new(&engine);
        overlay.apply(&ops);
        let changes = overlay.into_changes();
        let announced = (changes.count(), changes.bytes());
        let final_ops: Vec<_> = changes.into_ops().collect();
        apply(&engine, &final_ops);

        let all = KeyRange::all();
        prop_assert_eq!(pairs(&engine, &all, Direction::Forward), pairs(&expected, &all, Direction::Forward));

        let bytes = final_ops.iter().map(|op| match op {
            Op::Put { key, value } => key.len() + value.len(),
            Op::Delete { key } => key.len(),
            Op::DeleteRange { .. } => 0,
        });
        prop_assert_eq!(announced, (final_ops.len(), bytes.sum()));
    }

    #[test]
    fn overlay_shows_unwritten_changes_as_if_they_were_written(
        stored in vec(op(), 0..20),
        steps in vec(vec(op(), 0..6), 0..4),
        ranges in vec(range(), 1..6),
        probes in vec(key(), 1..12),
    ) {
        let below = MemoryEngine::new();
        let expected = MemoryEngine::new();
        apply(&below, &stored);
        apply(&expected, &stored);
        let mut overlay = Overlay::new(&below);
        for ops in steps {
            overlay.apply(&ops);
            apply(&expected, &ops);
            for range in &ranges {
                prop_assert_eq!(overlay.value_lens(range).unwrap(), expected.value_lens(range).unwrap());
                for direction in [Direction::Forward, Direction::Reverse] {
                    prop_assert_eq!(pairs(&overlay, range, direction), pairs(&expected, range, direction));
                    prop_assert_eq!(keys(&overlay, range, direction), keys(&expected, range, direction));
                }
            }
            for key in &probes {
                prop_assert_eq!(overlay.get(key).unwrap(), expected.get(key).unwrap());
                prop_assert_eq!(overlay.contains(key).unwrap(), expected.contains(key).unwrap());
            }
            let probes: Vec<&[u8]> = probes.iter().map(|key| &key[..]).collect();
            prop_assert_eq!(overlay.multi_get(&probes).unwrap(), expected.multi_get(&probes).unwrap());
        }
    }

    #[test]
    fn overlay_on_another_overlay_shows_the_changes_of_both(
        stored in vec(op(), 0..20),
        first in vec(op(), 0..6),
        second in vec(op(), 0..6),
    ) {
        let below = MemoryEngine::new();
        let expected = MemoryEngine::new();
        apply(&below, &stored);
        let mut lower = Overlay::new(&below);
        lower.apply(&first);
        let mut upper = Overlay::new(&lower);
        upper.apply(&second);
        apply(&expected, &[stored, first, second].concat());
        for direction in [Direction::Forward, Direction::Reverse] {
            prop_assert_eq!(
                pairs(&upper, &KeyRange::all(), direction),
                pairs(&expected, &KeyRange::all(), direction)
            );
        }
    }
}
