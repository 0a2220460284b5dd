//! Runs writers, readers, snapshots and scans at the same time as compaction (S6 in
//! `docs/internals/bug-classes.md`), writers at the same time as a close, and several syncs at the
//! same time (S1).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Direction, Durability, Engine, KeyRange, Reader, Snapshots, SyncPolicy};
use test_support::DEADLINE;

use crate::support::{self, open_with};

const WRITERS: u64 = 3;
const KEYS: u64 = 40;
/// Number of segments that compaction must have replaced before the test ends.
const MIN_COMPACTED_SEGMENTS: u64 = 30;

fn options() -> Options {
    Options {
        sync: SyncPolicy::Never,
        segment_bytes: 16 << 10,
        reserve_bytes: 0,
        garbage_percent: 20,
        cache_bytes: 16 << 10,
        ..Options::default()
    }
}

/// Opens the engine on a simulated disk, without a background thread.
fn open_on(disk: &FaultFs) -> LogEngine {
    let options = Options {
        sync: SyncPolicy::Never,
        segment_bytes: 16 << 10,
        ..support::options(disk)
    };
    open_with(options).unwrap()
}

fn key(writer: u64, at: u64) -> Bytes {
    Bytes::from(format!("{writer}/{at:03}"))
}

/// Returns a value that contains the number `round`. The lengths vary, so that records have many
/// sizes.
fn value(round: u64) -> Bytes {
    let mut value = round.to_be_bytes().to_vec();
    value.resize(8 + (round % 150) as usize, b'.');
    Bytes::from(value)
}

fn round_of(value: &[u8]) -> u64 {
    u64::from_be_bytes(value[..8].try_into().unwrap())
}

/// Writes to all keys of `writer` in rounds, with one batch per round, until `stop` is set. Every
/// third round deletes some of the keys. Every seventh round first deletes all of them with a range
/// deletion. Returns the number of the last round.
fn write_rounds(engine: &LogEngine, writer: u64, done: &AtomicU64, stop: &AtomicBool) -> u64 {
    let mut round = 0;
    while !stop.load(Ordering::Relaxed) {
        round += 1;
        let mut batch = Batch::new();
        if round % 7 == 0 {
            batch.delete_range(KeyRange::prefix(format!("{writer}/").as_bytes()));
        }
        for at in 0..KEYS {
            if round % 3 == 0 && at % 4 == 1 {
                batch.delete(key(writer, at))
            } else {
                batch.put(key(writer, at), value(round))
            };
        }
        engine.write(&batch).unwrap();
        done.store(round, Ordering::Release);
    }
    round
}

/// Checks that a writer's keys are all in the state after one and the same round, and returns the
/// number of this round.
fn check_round(rounds: &[Option<u64>], what: &str) -> u64 {
    let round = rounds.iter().flatten().copied().max().unwrap();
    for (at, found) in rounds.iter().enumerate() {
        let expected = (round % 3 != 0 || at % 4 != 1).then_some(round);
        assert_eq!(*found, expected, "{what}: key {at} in round {round}");
    }
    round
}

fn stored_rounds(reader: &dyn Reader, writer: u64) -> Vec<Option<u64>> {
    let keys: Vec<Bytes> = (0..KEYS).map(|at| key(writer, at)).collect();
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    let values = reader.multi_get(&keys).unwrap();
    values
        .into_iter()
        .map(|value| value.map(|value| round_of(&value)))
        .collect()
}

fn check_reads(engine: &LogEngine, done: &[AtomicU64], stop: &AtomicBool) -> u64 {
    let mut reads = 0;
    while !stop.load(Ordering::Relaxed) {
        for (writer, done) in (0..).zip(done) {
            let before = done.load(Ordering::Acquire);
            if before == 0 {
                continue;
            }
            let seen = check_round(&stored_rounds(engine, writer), "multi_get");
            assert!(
                seen >= before,
                "acknowledged round {before} was not seen, but {seen}"
            );
            let one = engine.get(&key(writer, 0)).unwrap().unwrap();
            assert!(round_of(&one) >= seen, "a read went back in time");
            reads += 1;
        }
    }
    reads
}

/// Keeps snapshots open during compactions, and checks that a forward scan, a later reverse scan
/// and point reads of a snapshot agree. Returns the number of snapshots checked.
fn hold_snapshots(engine: &LogEngine, stop: &AtomicBool) -> u64 {
    let mut held = 0;
    while !stop.load(Ordering::Relaxed) {
        let snapshot = engine.snapshot().unwrap();
        let all = |direction| -> Vec<(Bytes, Bytes)> {
            let entries = snapshot.scan(&KeyRange::all(), direction);
            entries.map(Result::unwrap).collect()
        };
        let first = all(Direction::Forward);

        let compacted = engine.stats().compacted_segments;
        let began = Instant::now();
        while engine.stats().compacted_segments < compacted + 3
            && began.elapsed() < DEADLINE
            && !stop.load(Ordering::Relaxed)
        {
            thread::yield_now();
        }

        let mut reverse = all(Direction::Reverse);
        reverse.reverse();
        assert!(first == reverse, "a snapshot changed under compaction");
        for (key, value) in &first {
            assert_eq!(snapshot.get(key).unwrap().as_ref(), Some(value));
        }
        held += 1;
    }
    held
}

#[test]
fn concurrent_compaction_loses_no_key_and_no_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let engine = LogEngine::open(dir.path(), options()).unwrap();
    let done: Vec<AtomicU64> = (0..WRITERS).map(|_| AtomicU64::new(0)).collect();
    let stop = AtomicBool::new(false);

    let last_rounds = thread::scope(|scope| {
        let engine = &engine;
        let done = &done;
        let stop = &stop;
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                scope.spawn(move || write_rounds(engine, writer, &done[writer as usize], stop))
            })
            .collect();
        let readers = [
            scope.spawn(|| check_reads(engine, done, stop)),
            scope.spawn(|| check_reads(engine, done, stop)),
        ];
        let holder = scope.spawn(|| hold_snapshots(engine, stop));

        // A reader ends early only if one of its assertions has failed.
        let began = Instant::now();
        while engine.stats().compacted_segments < MIN_COMPACTED_SEGMENTS
            && began.elapsed() < DEADLINE
            && !readers.iter().any(thread::ScopedJoinHandle::is_finished)
        {
            thread::sleep(Duration::from_millis(5));
        }

        stop.store(true, Ordering::Relaxed);
        for reader in readers {
            assert!(reader.join().unwrap() > 0, "a reader that read nothing");
        }
        assert!(holder.join().unwrap() > 0);
        writers
            .into_iter()
            .map(|writer| writer.join().unwrap())
            .collect::<Vec<_>>()
    });

    let stats = engine.stats();
    assert!(
        stats.compacted_segments >= MIN_COMPACTED_SEGMENTS,
        "{stats:?}"
    );
    let check = |engine: &LogEngine, what: &str| {
        for (writer, last) in (0..).zip(&last_rounds) {
            assert_eq!(
                check_round(&stored_rounds(engine, writer), what),
                *last,
                "{what}"
            );
        }
    };
    check(&engine, "after the race");
    engine.close().unwrap();
    let engine = LogEngine::open(dir.path(), options()).unwrap();
    check(&engine, "after a restart");
    engine.maintain().unwrap();
    check(&engine, "after more compaction");
}

/// Pauses compaction between copying and publishing. Values written in this time must not be
/// replaced.
#[test]
fn compaction_does_not_replace_a_concurrent_write() {
    let disk = FaultFs::new();
    let engine = open_on(&disk);
    for round in 1..=5 {
        let mut batch = Batch::new();
        // Half of the values of the first round are never replaced, so compaction must copy them.
        for at in 0..if round == 1 { 100 } else { 50 } {
            batch.put(key(0, at), value(100 + round));
        }
        engine.write(&batch).unwrap();
    }

    // This value begins a new segment, which has room for all further writes. So only compaction
    // needs the syncs that this test holds back.
    engine.put(b"filler", &[0; 8 << 10]).unwrap();
    engine.sync().unwrap();

    disk.hold_syncs();
    let is_copy = |operation: &Operation| {
        matches!(operation, Operation::Write { path, offset, .. }
            if *offset > 0 && path.extension().is_some_and(|e| e == "segment-new"))
    };
    let before = disk.count(is_copy);
    thread::scope(|scope| {
        let compaction = scope.spawn(|| engine.maintain().unwrap());
        while disk.count(is_copy) == before && !compaction.is_finished() {
            thread::yield_now();
        }
        assert!(!compaction.is_finished(), "there was nothing to copy");

        // Compaction has copied old values, and cannot get past its sync. Change all keys now.
        let mut batch = Batch::new();
        for at in 0..100 {
            match at % 2 {
                0 => batch.put(key(0, at), value(7)),
                _ => batch.delete(key(0, at)),
            };
        }
        engine.write(&batch).unwrap();
        disk.release_syncs();
        compaction.join().unwrap();
    });

    assert!(engine.stats().compacted_segments > 0);
    let check = |engine: &LogEngine, what: &str| {
        for at in 0..100 {
            let found = engine.get(&key(0, at)).unwrap();
            let expected = (at % 2 == 0).then(|| value(7));
            assert_eq!(found, expected, "{what}: key {at}");
        }
    };
    check(&engine, "after compaction");
    engine.close().unwrap();
    check(&open_on(&disk), "after a restart");
}

#[test]
#[ignore = "slow"]
fn closing_the_engine_during_writes_keeps_acknowledged_batches() {
    for round in 0..200 {
        let disk = FaultFs::new();
        let open = || {
            open_with(Options {
                segment_bytes: 300,
                ..support::options(&disk)
            })
        };
        let engine = open().unwrap();

        // Each writer counts up until a write fails. The moment of the close varies by round.
        let written = AtomicU64::new(0);
        let acknowledged: Vec<u64> = thread::scope(|scope| {
            let writers: Vec<_> = (0..WRITERS)
                .map(|writer| {
                    let engine = engine.clone();
                    let written = &written;
                    scope.spawn(move || {
                        let rounds = (1..).take_while(|round| {
                            let done = engine.put(&key(writer, 0), &value(*round)).is_ok();
                            written.fetch_add(1, Ordering::Relaxed);
                            done
                        });
                        rounds.last().unwrap_or(0)
                    })
                })
                .collect();
            while written.load(Ordering::Relaxed) < 5 + round % 20 {
                thread::yield_now();
            }
            engine.close().unwrap();
            writers.into_iter().map(|w| w.join().unwrap()).collect()
        });

        let engine = open().unwrap_or_else(|error| panic!("round {round}: {error}"));
        assert!(engine.recovery().cut.is_none(), "round {round}");
        for (writer, last) in (0..).zip(acknowledged) {
            let found = engine.get(&key(writer, 0)).unwrap();
            let found = found.map_or(0, |value| round_of(&value));
            assert!(
                found >= last,
                "round {round}: {last} was acknowledged, {found} is there"
            );
        }
    }
}

/// Linux reports a failed writeback once per open file, and then treats the data as written.
#[test]
fn concurrent_sync_does_not_report_lost_data_as_durable() {
    for round in 0..300 {
        let disk = FaultFs::new();
        let engine = open_on(&disk);
        engine.put(b"key", b"value").unwrap();
        disk.fail_nth(1, Fault::IoLosingData, |operation| {
            matches!(operation, Operation::SyncData { .. })
        });

        // Only one of two syncs gets the error from the disk. The other must not report success.
        disk.hold_syncs();
        let begun = AtomicU64::new(0);
        let promised = thread::scope(|scope| {
            let syncs = [(); 2].map(|()| {
                scope.spawn(|| {
                    begun.fetch_add(1, Ordering::Relaxed);
                    engine.sync().is_ok()
                })
            });
            while begun.load(Ordering::Relaxed) < 2 {
                thread::yield_now();
            }
            // Wait longer in each round, so that the threads are released at different points.
            (0..round).for_each(|_| thread::yield_now());
            disk.release_syncs();
            syncs.map(|sync| sync.join().unwrap()).contains(&true)
        });

        let left = open_on(&disk.crash(CrashMode::LoseAll));
        assert!(
            !promised || left.get(b"key").unwrap().is_some(),
            "round {round}: a sync succeeded and the key is gone"
        );
    }
}
