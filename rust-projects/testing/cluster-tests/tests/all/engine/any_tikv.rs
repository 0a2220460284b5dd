//! Tests of the engine that also run on the cluster in `TEST_STORE`.

use super::*;

#[test]
fn other_value_counts_as_a_change_even_if_the_cluster_reports_no_write() {
    let engine = shared_cluster().engine("other-value");
    put(&engine, b"key", b"earlier");
    let view = engine.view().unwrap();
    let is_changed = |value: Option<&'static str>| {
        let seen = [(&b"key"[..], ValueHash::of(value.map(Into::into).as_ref()))];
        let change = view.change_after(&seen, view.timestamp());
        change.unwrap().is_some()
    };
    assert!(!is_changed(Some("earlier")));
    assert!(is_changed(Some("later")));
    assert!(is_changed(None));
}

#[test]
fn tikv_namespaces_are_isolated() {
    let cluster = shared_cluster();
    let names = ["apart", "apart/within", "apart-"];
    let engines = names.map(|name| cluster.engine(name));
    for (engine, name) in engines.iter().zip(names) {
        put(engine, b"", name.as_bytes());
        put(engine, b"\xff\xff", name.as_bytes());
    }
    for (engine, name) in engines.iter().zip(names) {
        assert_eq!(all(engine).len(), 2);
        assert_eq!(get(engine, b"").unwrap(), name.as_bytes());
        let reverse = pairs(engine, &KeyRange::all(), Direction::Reverse);
        assert_eq!(reverse.len(), 2);
    }
    let deletion = Batch::from_iter([Op::DeleteRange {
        range: KeyRange::all(),
    }]);
    engines[0].write(&deletion).unwrap();
    let left = engines.each_ref().map(|engine| all(engine).len());
    assert_eq!(left, [0, 2, 2]);
}

#[test]
fn scan_with_large_values_respects_the_reply_size_limit() {
    let engine = shared_cluster().engine("pages");
    // Write small values first. After reading them, the engine would request thousands of pairs at
    // once.
    let mut expected: Vec<_> = (0..200_u32)
        .map(|number| (number.to_be_bytes().to_vec(), vec![1]))
        .collect();
    let large = (200..212_u32).map(|number| {
        let value = vec![number as u8; 1_000_000];
        (number.to_be_bytes().to_vec(), value)
    });
    expected.extend(large);
    for part in expected.chunks(206) {
        let mut batch = Batch::new();
        for (key, value) in part {
            batch.put(key.clone(), value.clone());
        }
        engine.write(&batch).unwrap();
    }
    assert!(all(&engine) == expected);
    let asked: Vec<_> = expected.iter().map(|(key, _)| &key[..]).collect();
    let found = engine.multi_get(&asked).unwrap();
    for (found, (_, value)) in found.iter().zip(&expected) {
        assert!(found.as_ref().unwrap() == value);
    }
    expected.reverse();
    assert!(pairs(&engine, &KeyRange::all(), Direction::Reverse) == expected);
}

#[test]
fn batch_with_too_many_keys_is_refused() {
    let engine = shared_cluster().engine("many");
    let error = engine.write(&numbered(262_145)).unwrap_err();
    assert!(
        matches!(error, Error::TooManyKeys { max: 262_144 }),
        "{error}"
    );
    assert!(all(&engine).is_empty());
}

#[test]
fn keys_that_a_range_deletion_finds_count_towards_the_size_of_its_batch() {
    let engine = shared_cluster().engine("ranges");
    for prefix in ["a", "b"] {
        let mut batch = Batch::new();
        for number in 0..1100 {
            batch.put(format!("{prefix}{number:4000}"), "");
        }
        engine.write(&batch).unwrap();
    }
    let count = || keys(&engine, &KeyRange::all(), Direction::Forward).len();

    let both = engine.write(Batch::new().delete_range(KeyRange::all()).put("c", ""));
    assert!(matches!(both, Err(Error::BatchTooLarge { .. })), "{both:?}");
    assert_eq!(count(), 2200);

    for prefix in [b"a", b"b"] {
        let half = KeyRange::prefix(prefix);
        engine.write(Batch::new().delete_range(half)).unwrap();
    }
    assert_eq!(count(), 0);
}

#[test]
fn concurrent_writers_of_one_key_all_succeed() {
    let cluster = shared_cluster();
    let engines: Vec<_> = (0..3).map(|_| cluster.engine("contended")).collect();
    std::thread::scope(|scope| {
        for (writer, engine) in (0_u8..).zip(&engines) {
            scope.spawn(move || {
                for number in 0..20_u8 {
                    engine.write(&pair_of(b"key", &[writer, number])).unwrap();
                }
            });
        }
    });
    let value = get(&engines[0], b"left/key").unwrap();
    assert_eq!(get(&engines[1], b"right/key").unwrap(), value);
    assert_eq!(
        value[1], 19,
        "the value must be the last one that a writer has written"
    );
}

#[tokio::test(flavor = "current_thread")]
async fn tikv_engine_can_be_used_within_an_async_runtime() {
    let engine = shared_cluster().engine("async");
    engine.put(b"k", b"v").unwrap();
    assert_eq!(get(&engine, b"k").unwrap(), b"v");
    let shared = engine.clone();
    let spawned = tokio::spawn(async move { all(&shared).len() });
    assert_eq!(spawned.await.unwrap(), 1);
}

#[test]
fn shared_timestamps_are_unique_and_never_old() {
    let cluster = shared_cluster();
    let engines = [cluster.engine("one"), cluster.engine("other")];
    let issued = Mutex::new(std::collections::BTreeSet::new());
    std::thread::scope(|scope| {
        for engine in engines.iter().cycle().take(16) {
            scope.spawn(|| {
                for _ in 0..20 {
                    let newest = issued.lock().unwrap().last().copied();
                    let own = engine.view().unwrap().timestamp();
                    assert!(Some(own) > newest, "{own} after {newest:?}");
                    assert!(issued.lock().unwrap().insert(own), "{own} twice");
                }
            });
        }
    });
}
