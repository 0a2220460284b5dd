//! Compares storage engines: writes in batches and one by one, random reads, and large pairs.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};

use super::data::{Pairs, large_pairs};
use super::error::Result;
use super::job::{Figures, Job, Order, disk_bytes, figures, memory, timed};
use super::report::Section;
use super::settings::{Bench, rotated};
use super::stores::{EngineName, check_reads};

/// Maximum length of the large keys and values, in bytes.
const MAX_LARGE_BYTES: usize = 100_000;
/// Single puts are slow, so only one in this many pairs is written that way.
const SINGLES_DIVISOR: usize = 10;

/// A measurement of one engine.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum EngineJob {
    /// Write pairs in batches, flush them, and read them in random order.
    PutBatches(EngineName),
    /// Write pairs one by one, then flush them.
    PutSingles(EngineName),
    /// Write large pairs, flush them, and read them in random order.
    Large(EngineName),
}

impl Job for EngineJob {
    const VERB: &str = "engine-job";

    fn run(order: &Order<Self>) -> Result<Figures> {
        match order.job {
            Self::PutBatches(engine) => put_batches(order, engine),
            Self::PutSingles(engine) => put_singles(order, engine),
            Self::Large(engine) => large(order, engine),
        }
    }
}

/// Measures all engines.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    for run in 0..bench.runs {
        for name in rotated(run, &EngineName::ALL) {
            let mut jobs = vec![EngineJob::PutBatches(name), EngineJob::PutSingles(name)];
            if name.takes_long_keys() {
                jobs.push(EngineJob::Large(name));
            }

            let mut all = Figures::new();
            for job in jobs {
                all.extend(bench.child(run, job)?);
            }
            section.add(run, name.text(), all);
        }
    }
    Ok(())
}

/// Writes pairs in batches, flushes them, and reads them in random order.
fn put_batches(order: &Order<EngineJob>, engine: EngineName) -> Result<Figures> {
    let count = order.scale.pairs;
    let batch = order.scale.batch;
    let pairs = Pairs::new(count, order.seed);
    let reads = pairs.shuffled(!order.seed);
    let before = memory("VmRSS");
    let mut store = engine.open(&order.dir)?;

    let ((), put_s) = timed(|| {
        for start in (0..count).step_by(batch) {
            let end = count.min(start + batch);
            let mut part = (start..end).map(|index| (pairs.key(index), pairs.value(index)));
            store.put_batch(&mut part)?;
        }
        store.flush()
    })?;

    let (correct, get_s) = timed(|| {
        let lookup = store.lookup()?;
        let mut correct = 0;
        for &index in &reads {
            let index = index as usize;
            correct += usize::from(lookup.holds(pairs.key(index), pairs.value(index))?);
        }
        Ok(correct)
    })?;
    check_reads(engine, correct, count)?;

    Ok(figures([
        ("put_batch_per_s", count as f64 / put_s),
        ("get_per_s", count as f64 / get_s),
        ("rss_after_get_bytes", memory("VmRSS") - before),
        ("rss_most_bytes", memory("VmHWM") - before),
        ("disk_bytes", disk_bytes(&order.dir)? as f64),
    ]))
}

/// Writes pairs one by one, then flushes them.
fn put_singles(order: &Order<EngineJob>, engine: EngineName) -> Result<Figures> {
    let count = order.scale.pairs / SINGLES_DIVISOR;
    let pairs = Pairs::new(count, order.seed);
    let mut store = engine.open(&order.dir)?;

    let ((), seconds) = timed(|| {
        for index in 0..count {
            store.put(pairs.key(index), pairs.value(index))?;
        }
        store.flush()
    })?;

    let lookup = store.lookup()?;
    let last = count - 1;
    let correct = lookup.holds(pairs.key(last), pairs.value(last))?;
    check_reads(engine, usize::from(correct), 1)?;

    Ok(figures([("put_single_per_s", count as f64 / seconds)]))
}

/// Writes large pairs, flushes them, and reads them in random order.
fn large(order: &Order<EngineJob>, engine: EngineName) -> Result<Figures> {
    let count = order.scale.large_pairs;
    let mut pairs = large_pairs(count, MAX_LARGE_BYTES, order.seed);
    let mut store = engine.open(&order.dir)?;

    let ((), put_s) = timed(|| {
        for (key, value) in &pairs {
            store.put(key, value)?;
        }
        store.flush()
    })?;

    pairs.shuffle(&mut SmallRng::seed_from_u64(order.seed));
    let lookup = store.lookup()?;
    let (correct, get_s) = timed(|| {
        let mut correct = 0;
        for (key, value) in &pairs {
            correct += usize::from(lookup.holds(key, value)?);
        }
        Ok(correct)
    })?;
    check_reads(engine, correct, count)?;

    Ok(figures([
        ("large_put_per_s", count as f64 / put_s),
        ("large_get_per_s", count as f64 / get_s),
    ]))
}
