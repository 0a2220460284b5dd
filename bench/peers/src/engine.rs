//! Compares storage engines: writes in batches and one by one, random reads, and large pairs.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};

use super::data::{Pairs, large_pairs};
use super::error::Result;
use super::job::{Figures, Job, Order, disk_bytes, figures, memory, timed};
use super::report::Section;
use super::settings::{Bench, in_turn};
use super::stores::{Name, all_right};

/// Maximum length of the large keys and values, in bytes.
const LONGEST: usize = 100_000;

/// A measurement of one engine.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum EngineJob {
    /// Write pairs in batches, flush them, and read them in random order.
    PutBatches(Name),
    /// Write pairs one by one, then flush them. If `buffered` is true, the engine collects the
    /// pairs in its own memory before it writes them.
    PutSingles { engine: Name, buffered: bool },
    /// Write large pairs, flush them, and read them in random order.
    Large(Name),
}

impl Job for EngineJob {
    const VERB: &str = "engine-job";

    fn run(order: &Order<Self>) -> Result<Figures> {
        match order.job {
            Self::PutBatches(engine) => put_batches(order, engine),
            Self::PutSingles { engine, buffered } => put_singles(order, engine, buffered),
            Self::Large(engine) => large(order, engine),
        }
    }
}

/// Measures all engines.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    for run in 0..bench.runs {
        for name in in_turn(run, &Name::ALL) {
            let mut all = Figures::new();
            let mut jobs = vec![
                EngineJob::PutBatches(name),
                EngineJob::PutSingles {
                    engine: name,
                    buffered: false,
                },
            ];
            if name.has_choice_of_buffering() {
                jobs.push(EngineJob::PutSingles {
                    engine: name,
                    buffered: true,
                });
            }
            if name.takes_long_keys() {
                jobs.push(EngineJob::Large(name));
            }
            for job in jobs {
                all.extend(bench.child(run, job)?);
            }
            section.add(run, name.text(), all);
        }
    }
    Ok(())
}

/// Writes pairs in batches, flushes them, and reads them in random order.
fn put_batches(order: &Order<EngineJob>, engine: Name) -> Result<Figures> {
    let (count, batch) = (order.scale.pairs, order.scale.batch);
    let pairs = Pairs::new(count, order.seed);
    let reads = pairs.shuffled(!order.seed);
    let before = memory("VmRSS");
    let mut store = engine.open(&order.dir, false)?;
    let ((), put_s) = timed(|| {
        for start in (0..count).step_by(batch) {
            let end = count.min(start + batch);
            let mut part = (start..end).map(|index| (pairs.key(index), pairs.value(index, 0)));
            store.put_batch(&mut part)?;
        }
        store.flush()
    })?;
    let (right, get_s) = timed(|| {
        let lookup = store.lookup()?;
        let mut right = 0;
        for &index in &reads {
            let index = index as usize;
            right += usize::from(lookup.holds(pairs.key(index), pairs.value(index, 0))?);
        }
        Ok(right)
    })?;
    all_right(engine, right, count)?;
    Ok(figures([
        ("put_batch_per_s", count as f64 / put_s),
        ("get_per_s", count as f64 / get_s),
        ("rss_after_get_bytes", memory("VmRSS") - before),
        ("rss_most_bytes", memory("VmHWM") - before),
        ("disk_bytes", disk_bytes(&order.dir)? as f64),
    ]))
}

/// Writes pairs one by one, then flushes them. If `buffered` is true, the engine collects the pairs
/// in its own memory before it writes them.
fn put_singles(order: &Order<EngineJob>, engine: Name, buffered: bool) -> Result<Figures> {
    let count = order.scale.pairs;
    let pairs = Pairs::new(count, order.seed);
    let mut store = engine.open(&order.dir, buffered)?;
    let ((), seconds) = timed(|| {
        for index in 0..count {
            store.put(pairs.key(index), pairs.value(index, 0))?;
        }
        store.flush()
    })?;
    let lookup = store.lookup()?;
    let last = count - 1;
    let right = lookup.holds(pairs.key(last), pairs.value(last, 0))?;
    all_right(engine, usize::from(right), 1)?;
    let name = if buffered {
        "put_buffered_per_s"
    } else {
        "put_single_per_s"
    };
    Ok(figures([(name, count as f64 / seconds)]))
}

/// Writes large pairs, flushes them, and reads them in random order.
fn large(order: &Order<EngineJob>, engine: Name) -> Result<Figures> {
    let count = order.scale.large_pairs;
    let mut pairs = large_pairs(count, LONGEST, order.seed);
    let bytes: usize = pairs
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();
    let mut store = engine.open(&order.dir, false)?;
    let ((), put_s) = timed(|| {
        for (key, value) in &pairs {
            store.put(key, value)?;
        }
        store.flush()
    })?;
    pairs.shuffle(&mut SmallRng::seed_from_u64(order.seed));
    let lookup = store.lookup()?;
    let (right, get_s) = timed(|| {
        let mut right = 0;
        for (key, value) in &pairs {
            right += usize::from(lookup.holds(key, value)?);
        }
        Ok(right)
    })?;
    all_right(engine, right, count)?;
    Ok(figures([
        ("large_s", put_s),
        ("large_bytes_per_s", bytes as f64 / put_s),
        ("large_get_per_s", count as f64 / get_s),
    ]))
}
