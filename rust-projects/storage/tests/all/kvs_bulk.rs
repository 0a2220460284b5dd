//! Compares the engine with an ordered map after batches that set or delete long runs of keys.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use storage::file::fault::FaultFs;
use storage::kvs::Options;
use storage::{Batch, Direction, Engine, KeyRange, Op, Reader, Snapshots};

use crate::support::{self, Map};

/// Returns keys in the order of their numbers. Some are too long to be stored inside a leaf.
fn key(number: usize) -> Bytes {
    let padding = if number % 1000 < 50 { 70 } else { number % 9 };
    format!("k{number:06}{}", "x".repeat(padding)).into()
}

/// Generates a run whose length is near a limit of the index: that of a leaf, or of bulk loading.
fn run() -> impl Strategy<Value = Vec<Op>> {
    let start = (0..40_usize, 0..2_usize).prop_map(|(block, offset)| block * 384 + offset);
    let len = select(&[1, 5, 113, 383, 384, 385, 800, 6145, 13_000][..]);

    (start, len, 1..3_usize, 0..4_usize).prop_map(|(start, len, step, kind)| {
        let keys = (start..).step_by(step).take(len).map(key);
        let range = KeyRange::half_open(key(start), key(start + len));
        let value = Bytes::from("v".repeat(start % 5));
        match kind {
            0 => vec![Op::DeleteRange { range }],
            1 => keys.map(|key| Op::Delete { key }).collect(),
            _ => keys
                .map(|key| Op::Put {
                    key,
                    value: value.clone(),
                })
                .collect(),
        }
    })
}

fn check(reader: &dyn Reader, model: &Map) {
    let all = KeyRange::all();
    assert!(
        reader
            .scan(&all, Direction::Forward)
            .map(Result::unwrap)
            .eq(model.clone())
    );
    assert_eq!(reader.count_keys(&all).unwrap(), model.len() as u64);
    assert_eq!(reader.usage(b'k').unwrap().keys, model.len() as u64);
    for skipped in [0, 95, 96, 97, 1000, model.len()] {
        let key = reader.nth_key(&all, Direction::Reverse, skipped).unwrap();
        assert_eq!(key.as_ref(), model.keys().nth_back(skipped));
    }
    for (key, value) in model {
        assert_eq!(reader.get(key).unwrap().as_ref(), Some(value));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_support::size(10, 150)))]

    #[test]
    fn bulk_changes_survive_snapshots_compaction_and_reopening(batches in vec(vec(run(), 1..4), 5)) {
        let disk = FaultFs::new();
        let options = || Options { segment_bytes: 64 << 10, ..support::options(&disk) };
        let engine = support::open_with(options()).unwrap();

        let mut model = Map::new();
        for runs in batches {
            let snapshot = engine.snapshot().unwrap();
            let batch = Batch::from_iter(runs.concat());
            engine.write(&batch).unwrap();
            engine.maintain().unwrap();
            check(&snapshot, &model);

            support::apply(&mut model, batch.ops());
            check(&engine, &model);
            assert_eq!(engine.stats().keys, model.len() as u64);
        }

        engine.close().unwrap();
        check(&support::open_with(options()).unwrap(), &model);
    }
}
