//! Measures the time to open a store after a clean close and after a crash, the memory per key, and
//! the disk space after overwriting all values.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storage::kvs::LogEngine;
use storage::log::temporary_path;
use storage::{Batch, Durability, Engine, SyncPolicy};
use test_support::poll;

use super::data::{KEY_BYTES, Pairs, VALUE_BYTES};
use super::error::{Result, wrong};
use super::job::{self, Figures, Job, Order, disk_bytes, figures, memory, timed};
use super::report::Section;
use super::settings::Bench;
use super::stores::open_kvs;

/// Number of pairs per batch.
const BATCH: usize = 1000;
/// Number of batches between two measurements of the disk space.
const BATCHES_PER_SAMPLE: usize = 20;

/// Names of the measurements in the tables.
const CLEAN: &str = "after a clean close";
const CRASH: &str = "after a crash";
const OVERWRITE: &str = "overwriting";

/// A step of this comparison.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum OpenJob {
    /// Fill a store and close it. With `crash`, do not close it, but wait to be killed.
    Fill { crash: bool },
    /// Open an existing store that contains `pairs` pairs.
    Open { pairs: usize },
    /// Overwrite all values several times, and measure the disk space.
    Overwrite,
}

impl Job for OpenJob {
    const VERB: &str = "open-job";

    fn run(order: &Order<Self>) -> Result<Figures> {
        match order.job {
            Self::Fill { .. } => fill(order),
            Self::Open { pairs } => open(&order.dir, pairs),
            Self::Overwrite => overwrite(order),
        }
    }
}

/// Measures how long it takes to open a store, and how much disk space a store needs after all
/// values were overwritten.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let pairs = bench.scale.pairs;
    for run in 0..bench.runs {
        let empty_store_rss = bench.child(run, OpenJob::Open { pairs: 0 })?["rss_bytes"];
        for (subject, crash) in [(CLEAN, false), (CRASH, true)] {
            let dir = bench.temporary()?;
            let fill = bench.order(run, OpenJob::Fill { crash }, dir.path());
            if crash {
                job::crash(&fill)?;
            } else {
                job::measure(&fill)?;
            }

            let mut all = job::measure(&bench.order(run, OpenJob::Open { pairs }, dir.path()))?;
            // The overhead per key, without the key's own bytes.
            let per_key = (all["rss_bytes"] - empty_store_rss) / pairs as f64 - KEY_BYTES as f64;
            all.insert("bytes_per_key".into(), per_key);
            section.add(run, subject, all);
        }

        let all = bench.child(run, OpenJob::Overwrite)?;
        section.add(run, OVERWRITE, all);
    }
    Ok(())
}

fn put_all(
    engine: &LogEngine,
    pairs: &Pairs,
    round: usize,
    mut after_batch: impl FnMut() -> Result<()>,
) -> Result<()> {
    for part in pairs.shuffled(round as u64).chunks(BATCH) {
        let mut batch = Batch::new();
        for &index in part {
            pairs.put(&mut batch, index as usize, round);
        }
        engine.write(&batch)?;
        after_batch()?;
    }
    Ok(())
}

/// Fills a store, and closes it or waits to be killed.
fn fill(order: &Order<OpenJob>) -> Result<Figures> {
    let pairs = Pairs::new(order.scale.pairs, order.seed);
    let engine = open_kvs(&order.dir, SyncPolicy::Never)?;
    put_all(&engine, &pairs, 0, || Ok(()))?;
    if let OpenJob::Fill { crash: true } = order.job {
        job::wait_to_be_killed();
    }
    engine.close()?;
    Ok(Figures::new())
}

/// Opens a store and measures the time and the memory. Fails unless the store has `count` keys.
fn open(dir: &Path, count: usize) -> Result<Figures> {
    let (engine, open_s) = timed(|| open_kvs(dir, SyncPolicy::Always))?;
    let rss = memory("VmRSS");
    let peak = memory("VmHWM");

    let keys = engine.stats().keys;
    if keys != count as u64 {
        return Err(wrong(format!(
            "the engine has {keys} keys, expected {count}"
        )));
    }

    let recovery = engine.recovery();
    Ok(figures([
        ("open_s", open_s),
        ("rss_bytes", rss),
        ("rss_most_bytes", peak),
        ("segments_hinted", recovery.hinted as f64),
        ("segments_scanned", recovery.scanned as f64),
    ]))
}

/// Overwrites all values several times and measures the disk space.
fn overwrite(order: &Order<OpenJob>) -> Result<Figures> {
    let dir = &order.dir;
    let pairs = Pairs::new(order.scale.pairs, order.seed);
    let engine = open_kvs(dir, SyncPolicy::Never)?;

    let mut peak = 0;
    let mut batches = 0_usize;
    for round in 0..=order.scale.rounds {
        put_all(&engine, &pairs, round, || {
            batches += 1;
            if batches.is_multiple_of(BATCHES_PER_SAMPLE) {
                peak = peak.max(disk_bytes(dir)?);
            }
            Ok(())
        })?;
    }
    engine.sync()?;
    let end = disk_bytes(dir)?;

    // Wait until compaction is idle: it has moved no segment for a second, and is not writing any
    // output.
    let mut moved = engine.stats().compacted_segments;
    let settled = poll(Duration::from_secs(60), || {
        std::thread::sleep(Duration::from_secs(1));
        let now = engine.stats().compacted_segments;
        let is_idle = now == moved && !has_unnamed_output(dir);
        moved = now;
        is_idle.then_some(())
    });
    settled.ok_or("compaction did not finish")?;

    let live_bytes = pairs.len() * (KEY_BYTES + VALUE_BYTES);
    Ok(figures([
        ("live_bytes", live_bytes as f64),
        ("most_bytes", peak.max(end) as f64),
        ("end_bytes", end as f64),
        ("settled_bytes", disk_bytes(dir)? as f64),
        ("compacted_segments", moved as f64),
    ]))
}

/// Returns true if the directory contains the unfinished output file of a compaction.
fn has_unnamed_output(dir: &Path) -> bool {
    std::fs::read_dir(dir).is_ok_and(|mut entries| {
        entries.any(|entry| entry.is_ok_and(|entry| entry.path() == temporary_path(&entry.path())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Scale;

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
    fn benchmark_of_opening_a_store_fails_if_a_key_is_missing() {
        let dir = tempfile::tempdir().unwrap();
        let scale = Scale {
            pairs: 2500,
            ..Scale::QUICK
        };
        let order = Order {
            job: OpenJob::Fill { crash: false },
            scale,
            dir: dir.path().into(),
            seed: 1,
        };
        fill(&order).unwrap();
        let figures = open(dir.path(), 2500).unwrap();
        assert!(figures["open_s"] > 0.0);
        assert!(open(dir.path(), 2501).is_err());
    }
}
