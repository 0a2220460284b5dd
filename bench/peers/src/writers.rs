//! Measures many threads that write with the sync policy `Always`: the writes per sync, and the
//! latency with and without compaction.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use storage::kvs::{LogEngine, Options};
use storage::log::temporary_path;
use storage::{Batch, Durability, Engine, SyncPolicy};

use super::data::Pairs;
use super::job::{Figures, Job, Order, figures};
use super::report::{Section, percentile};
use super::stores::open_kvs;
use super::{Bench, Result, doing};

/// Number of concurrent writers.
const THREADS: usize = 64;
/// Number of times that each key is written, on average, before compaction starts.
const ROUNDS_BEFORE: usize = 4;
/// Interval between two checks whether compaction is running.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Names of the measurements in the tables.
const SYNCS: &str = "the disk alone";
const WRITERS: &str = "writers";
const COMPACTING: &str = "writers while compacting";

/// Names and shares of the percentiles in the results.
const PERCENTILES: [(&str, f64); 4] = [
    ("p50_s", 0.5),
    ("p90_s", 0.9),
    ("p99_s", 0.99),
    ("p999_s", 0.999),
];

/// Measures syncs of a plain file, and writes to the engine with and without compaction.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    for run in 0..bench.runs {
        let jobs = [
            (SYNCS, Job::Syncs),
            (WRITERS, Job::Writers),
            (COMPACTING, Job::WritersAndCompaction),
        ];
        for (subject, job) in jobs {
            let figures = bench.child(run, job)?;
            if subject == COMPACTING && !figures.contains_key("p99_s") {
                section.note(&format!(
                    "run {}: compaction never ran, so its effect was not measured",
                    run + 1
                ));
            }
            section.add(run, subject, figures);
        }
    }
    Ok(())
}

/// Appends 100 bytes to a plain file and syncs it, many times. Returns the latencies.
pub(crate) fn syncs(order: &Order) -> Result<Figures> {
    let count = order.scale.syncs;
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(order.dir.join("file"))
        .map_err(doing("create a file"))?;
    let mut took = Vec::with_capacity(count);
    for _ in 0..count {
        let began = Instant::now();
        file.write_all(&[7; 100])
            .and_then(|()| file.sync_data())
            .map_err(doing("append to a file and sync it"))?;
        took.push(began.elapsed().as_secs_f64());
    }
    Ok(latencies(took))
}

/// Writes from many threads with the sync policy `Always`, and measures latency and throughput.
pub(crate) fn writers(order: &Order) -> Result<Figures> {
    let pairs = Pairs::new(order.scale.pairs, order.seed);
    let engine = open_kvs(&order.dir, SyncPolicy::Always)?;
    let before = engine.stats();
    let (writes, took_s) = load(&engine, &pairs, order.seed, order.scale.seconds)?;
    let syncs = engine.stats().syncs - before.syncs;
    let count = writes.len() as f64;
    let mut all = latencies(writes.iter().map(|write| write.took_s).collect());
    all.extend(figures([
        ("writes_per_s", count / took_s),
        ("writes_per_sync", count / (syncs as f64).max(1.0)),
        ("syncs_per_s", syncs as f64 / took_s),
    ]));
    Ok(all)
}

/// Writes from many threads while compaction runs. The latencies include only writes that overlap
/// with a compaction.
pub(crate) fn during_compaction(order: &Order) -> Result<Figures> {
    let (dir, segment_bytes) = (&order.dir, order.scale.segment_bytes);
    let pairs = Pairs::new(order.scale.pairs, order.seed);
    heap_garbage(dir, &pairs, segment_bytes)?;
    let options = Options {
        segment_bytes,
        ..Options::default()
    };
    let engine = LogEngine::open(dir, options)?;
    let before = engine.stats();
    let (began, stop) = (Instant::now(), AtomicBool::new(false));
    let (active, loaded) = std::thread::scope(|scope| {
        let watch = scope.spawn(|| watch_compaction(dir, &engine, began, &stop));
        let loaded = load(&engine, &pairs, order.seed, 2.0 * order.scale.seconds);
        stop.store(true, Ordering::Relaxed);
        (watch.join().expect("the watcher does not panic"), loaded)
    });
    let (writes, took_s) = loaded?;
    let after = engine.stats();
    let segments = after.compacted_segments - before.compacted_segments;
    let bytes = after.compacted_bytes - before.compacted_bytes;
    let during: Vec<_> = writes
        .iter()
        .filter(|write| {
            let (start, end) = (write.began_s, write.began_s + write.took_s);
            active.iter().any(|&(from, to)| start <= to && end >= from)
        })
        .map(|write| write.took_s)
        .collect();
    let active_s = active.iter().fold(0.0, |sum, (from, to)| sum + to - from);
    let mut all = figures([
        ("writes_per_s", writes.len() as f64 / took_s),
        ("compacted_segments", segments as f64),
        ("compacted_bytes", bytes as f64),
        ("compacting_share", active_s / took_s),
        ("writes_counted", during.len() as f64),
    ]);
    // Add latencies only if compaction ran.
    if segments > 0 && bytes > 0 && !during.is_empty() {
        all.extend(latencies(during));
    }
    Ok(all)
}

/// Writes all pairs, then overwrites random pairs several times, so that each segment contains live
/// records and garbage. Compaction is turned off.
fn heap_garbage(dir: &Path, pairs: &Pairs, segment_bytes: u64) -> Result<()> {
    let options = Options {
        background: false,
        segment_bytes,
        ..Options::default().with_sync(SyncPolicy::Never)
    };
    let engine = LogEngine::open(dir, options)?;
    let mut rng = SmallRng::seed_from_u64(1);
    let count = pairs.len();
    for start in (0..count * ROUNDS_BEFORE).step_by(1000) {
        let mut batch = Batch::new();
        for at in start..(start + 1000).min(count * ROUNDS_BEFORE) {
            let index = match at {
                first if first < count => first,
                _ => rng.random_range(0..count),
            };
            pairs.put(&mut batch, index, at / count);
        }
        engine.write(&batch)?;
    }
    engine.sync()?;
    Ok(engine.close()?)
}

/// Returns the periods in which compaction was running, in seconds since `began`. Checks for an
/// unfinished output file and for changed counters.
fn watch_compaction(
    dir: &Path,
    engine: &LogEngine,
    began: Instant,
    stop: &AtomicBool,
) -> Vec<(f64, f64)> {
    let mut active: Vec<(f64, f64)> = Vec::new();
    let mut looked = 0.0;
    let mut counted = engine.stats().compacted_segments;
    while !stop.load(Ordering::Relaxed) {
        std::thread::sleep(LOOK_EVERY);
        let count = engine.stats().compacted_segments;
        let now = began.elapsed().as_secs_f64();
        if has_unnamed_output(dir) || count != counted {
            match active.last_mut() {
                Some((_, to)) if *to == looked => *to = now,
                _ => active.push((looked, now)),
            }
        }
        (counted, looked) = (count, now);
    }
    active
}

/// Returns true if the directory contains the unfinished output file of a compaction.
pub(crate) fn has_unnamed_output(dir: &Path) -> bool {
    std::fs::read_dir(dir).is_ok_and(|mut entries| {
        entries.any(|entry| entry.is_ok_and(|entry| entry.path() == temporary_path(&entry.path())))
    })
}

/// A write that the engine acknowledged.
struct Acknowledged {
    /// Start of the write, in seconds since the start of the load.
    began_s: f64,
    took_s: f64,
}

/// Overwrites random pairs from many threads for `seconds` seconds. Returns all writes, and the
/// exact duration in seconds.
fn load(
    engine: &LogEngine,
    pairs: &Pairs,
    seed: u64,
    seconds: f64,
) -> Result<(Vec<Acknowledged>, f64)> {
    let began = Instant::now();
    let work = |thread: usize| -> Result<Vec<Acknowledged>> {
        let mut rng = SmallRng::seed_from_u64(seed ^ (thread as u64 + 1).wrapping_mul(0x9e37_79b9));
        let mut writes = Vec::new();
        while began.elapsed().as_secs_f64() < seconds {
            let index = rng.random_range(0..pairs.len());
            let mut batch = Batch::new();
            pairs.put(&mut batch, index, writes.len());
            let start = Instant::now();
            engine.write(&batch)?;
            writes.push(Acknowledged {
                began_s: (start - began).as_secs_f64(),
                took_s: start.elapsed().as_secs_f64(),
            });
        }
        Ok(writes)
    };
    let work = &work;
    let parts = std::thread::scope(|scope| {
        let spawned: Vec<_> = (0..THREADS)
            .map(|thread| scope.spawn(move || work(thread)))
            .collect();
        let joined = spawned.into_iter();
        joined
            .map(|thread| thread.join().expect("writers do not panic"))
            .collect::<Result<Vec<_>>>()
    })?;
    let took_s = began.elapsed().as_secs_f64();
    Ok((parts.into_iter().flatten().collect(), took_s))
}

/// Returns the percentiles and the maximum of `seconds`.
fn latencies(mut seconds: Vec<f64>) -> Figures {
    seconds.sort_by(f64::total_cmp);
    let mut all: Figures = PERCENTILES
        .iter()
        .filter_map(|&(name, share)| Some((name.to_owned(), percentile(&seconds, share)?)))
        .collect();
    if let Some(&most) = seconds.last() {
        all.insert("max_s".into(), most);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scale;

    fn order(dir: &Path, pairs: usize, seconds: f64) -> Order {
        let scale = Scale {
            pairs,
            seconds,
            segment_bytes: 64 << 20,
            ..Scale::QUICK
        };
        Order::test(dir, scale)
    }

    #[test]
    fn measurement_of_writers_has_rate_latency_and_sync_count() {
        let dir = tempfile::tempdir().unwrap();
        let figures = writers(&order(dir.path(), 1000, 0.2)).unwrap();
        assert!(figures["writes_per_s"] > 0.0);
        assert!(figures["writes_per_sync"] >= 1.0, "{figures:?}");
        assert!(figures["p50_s"] <= figures["p99_s"] && figures["p99_s"] <= figures["max_s"]);
    }

    #[test]
    fn running_compaction_is_detected_by_its_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let segment = storage::log::segment_path(dir.path(), 7);
        std::fs::write(&segment, "").unwrap();
        assert!(!has_unnamed_output(dir.path()));
        std::fs::write(temporary_path(&segment), "").unwrap();
        assert!(has_unnamed_output(dir.path()));
    }

    #[test]
    fn no_write_latency_is_reported_if_no_compaction_ran() {
        let dir = tempfile::tempdir().unwrap();
        // All data fits into the active segment, which is never compacted.
        let figures = during_compaction(&order(dir.path(), 10, 0.05)).unwrap();
        assert_eq!(figures["compacted_segments"], 0.0);
        assert!(!figures.contains_key("p99_s"), "{figures:?}");
    }

    #[test]
    fn writes_during_a_compaction_are_measured() {
        let dir = tempfile::tempdir().unwrap();
        // Compaction checks for work every 100 ms, and the store contains garbage from the start.
        let mut order = order(dir.path(), 2000, 0.5);
        order.scale.segment_bytes = 128 << 10;
        let figures = during_compaction(&order).unwrap();
        assert!(figures["compacted_bytes"] > 0.0, "{figures:?}");
        assert!(figures["p99_s"] > 0.0, "{figures:?}");
        assert!(figures["compacting_share"] <= 1.0, "{figures:?}");
    }
}
