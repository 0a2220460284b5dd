//! Reads of a key that many transactions lock without changing it.

use bytes::Bytes;
use percolator::{
    Collect, Column, Commit, Intent, LastChanges, Mode, Mutation, MvccReader, Prewrite, Request,
    Rollback, Timestamp,
};
use proptest::prelude::*;
use storage::{Direction, Engine, KeyRange, MemoryEngine, Reader, Snapshots};

const KEY: Bytes = Bytes::from_static(b"k");

/// Executes `request`. A refusal changes nothing.
fn execute(engine: &MemoryEngine, request: &impl Request) {
    if let Ok(effects) = request.execute(MvccReader::new(engine)) {
        engine.write(&effects.changes).unwrap();
    }
}

fn transact(engine: &MemoryEngine, intent: Intent, start: u64, commit: u64) {
    let start_ts = Timestamp(start);
    let prewrite = Prewrite {
        mutations: vec![Mutation::new(KEY, intent)],
        primary: KEY,
        start_ts,
        ttl_ms: 100,
        txn_size: 0,
        min_commit_ts: Timestamp::ZERO,
        for_update_ts: Timestamp::ZERO,
        mode: Mode::TwoPhases,
    };
    execute(engine, &prewrite);

    let commit = Commit {
        keys: vec![KEY],
        start_ts,
        commit_ts: Timestamp(commit),
        held: KeyRange::all(),
    };
    execute(engine, &commit);
}

#[test]
fn read_does_not_pass_the_same_lock_records_again() {
    for first in [Intent::Put("value".into()), Intent::Delete, Intent::Lock] {
        let engine = MemoryEngine::new();
        let cache = LastChanges::default();
        let uncached = MvccReader::new(&engine);
        let read = |columns: MvccReader<'_>| columns.value(&KEY, Timestamp::MAX);

        transact(&engine, first, 1, 2);
        let expected = read(uncached).unwrap();
        for start in (3..200).step_by(2) {
            transact(&engine, Intent::Lock, start, start + 1);
            assert_eq!(read(uncached.with_cache(&cache)).unwrap(), expected);
        }

        // Only a read that passes this record notices its damage.
        let records = Column::Write.range(&KeyRange::all());
        let fifth = engine.scan_keys(&records, Direction::Forward).nth(4);
        engine.put(&fifth.unwrap().unwrap(), b"damaged").unwrap();
        assert!(read(uncached).is_err());
        assert_eq!(read(uncached.with_cache(&cache)).unwrap(), expected);
    }
}

#[test]
fn snapshot_from_before_a_collection_keeps_its_value() {
    let engine = MemoryEngine::new();
    transact(&engine, Intent::Put("value".into()), 1, 2);
    transact(&engine, Intent::Lock, 3, 4);
    transact(&engine, Intent::Lock, 5, 6);
    transact(&engine, Intent::Delete, 9, 10);
    transact(&engine, Intent::Lock, 21, 22);
    transact(&engine, Intent::Lock, 23, 24);
    let snapshot = engine.snapshot().unwrap();

    let collect = Collect {
        keys: vec![KEY],
        safe_point: Timestamp(15),
    };
    execute(&engine, &collect);

    let cache = LastChanges::default();
    let current = MvccReader::new(&engine).with_cache(&cache);
    assert_eq!(current.value(&KEY, Timestamp(30)).unwrap(), None);

    let old = MvccReader::new(&*snapshot).with_cache(&cache);
    assert_eq!(old.value(&KEY, Timestamp(7)).unwrap().unwrap(), "value");
}

proptest! {
    /// Timestamps are out of order, so that some transactions commit below a rollback record.
    #[test]
    fn cache_does_not_change_any_read(
        steps in prop::collection::vec((0..12_u8, 0..8_u64, 1..4_u64, 0..8_u64), 1..40),
    ) {
        let engine = MemoryEngine::new();
        let cache = LastChanges::default();
        let uncached = MvccReader::new(&engine);

        for (step, (action, lead, duration, age)) in (1..).zip(steps) {
            let start = 2 * step + lead;
            let value = Bytes::from(step.to_string());
            match action {
                0 | 1 => transact(&engine, Intent::Put(value), start, start + duration),
                2 => transact(&engine, Intent::Delete, start, start + duration),
                3..6 => execute(&engine, &Rollback { keys: vec![KEY], start_ts: Timestamp(start + 8) }),
                6 => execute(&engine, &Collect { keys: vec![KEY], safe_point: Timestamp(step) }),
                _ => transact(&engine, Intent::Lock, start, start + duration),
            }

            for ts in [start.saturating_sub(age), u64::MAX, step + age].map(Timestamp) {
                let cached = uncached.with_cache(&cache).visible(&KEY, ts).unwrap();
                prop_assert_eq!(cached, uncached.visible(&KEY, ts).unwrap());
            }
        }
    }
}
