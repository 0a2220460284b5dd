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

/// A reader that counts the keys that its scans return.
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

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn overlay_shows_unwritten_changes_as_if_they_were_written(
        stored in vec(op(), 0..20),
        steps in vec(vec(op(), 0..6), 0..4),
        ranges in vec(range(), 1..6),
        probes in vec(key(), 1..12),
    ) {
        let (below, expected) = (MemoryEngine::new(), MemoryEngine::new());
        apply(&below, &stored);
        apply(&expected, &stored);
        let mut overlay = Overlay::new(&below);
        for ops in steps {
            overlay.apply(&ops);
            apply(&expected, &ops);
            for range in &ranges {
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
        let (below, expected) = (MemoryEngine::new(), MemoryEngine::new());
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
