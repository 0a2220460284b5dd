//! Compares storage engines: writes in batches and one by one, random reads, and the large pairs
//! from the benchmark of the course in `talent-plan`.

use std::fs::File;
use std::io::Write;

use super::data::{Pairs, large_pairs};
use super::job::{Figures, Job, Order, disk_bytes, figures, memory, timed};
use super::report::Section;
use super::stores::{Name, all_right};
use super::{Bench, Result, doing, in_turn};

/// Maximum length of the large keys and values, in bytes, as in the benchmark of the course in
/// `talent-plan`.
const LONGEST: usize = 100_000;
/// Number of times that the large pairs are measured in each run. A measurement takes little time,
/// and the results vary a lot.
const LARGE_REPEATS: usize = 3;
/// Name of the baseline in the tables. The baseline writes the pairs to a plain file.
pub(crate) const FILE: &str = "plain file";

/// Measures all engines, and as the baseline the writes to a plain file.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    for run in 0..bench.runs {
        for name in in_turn(run, &Name::ALL) {
            let mut all = Figures::new();
            let mut jobs = vec![
                Job::PutBatches(name),
                Job::PutSingles {
                    engine: name,
                    buffered: false,
                },
            ];
            if name.has_choice_of_buffering() {
                jobs.push(Job::PutSingles {
                    engine: name,
                    buffered: true,
                });
            }
            for job in jobs {
                all.extend(bench.child(run, job)?);
            }
            section.add(run, name.text(), all);
        }
    }
    for run in 0..bench.runs * LARGE_REPEATS {
        large_section(bench, section, run)?;
    }
    section.note("fjall accepts keys of at most 65,535 bytes, so it cannot store the large pairs of the course");
    Ok(())
}

fn large_section(bench: &Bench, section: &mut Section, run: usize) -> Result<()> {
    let engines = Name::ALL.into_iter().filter(|name| name.takes_long_keys());
    let mut jobs: Vec<_> = engines
        .map(|engine| (engine.text(), Job::Large(engine)))
        .collect();
    // Measure the baseline immediately before or after our engine, so that both find the disk in
    // the same state.
    jobs.insert(run % 2, (FILE, Job::LargeFile));
    for (subject, job) in jobs {
        let figures = bench.child(run, job)?;
        section.add(run, subject, figures);
    }
    Ok(())
}

/// Writes pairs in batches, flushes them, and reads them in random order.
pub(crate) fn put_batches(order: &Order, engine: Name) -> Result<Figures> {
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
    let after_put = memory("VmRSS");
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
        ("rss_after_put_bytes", after_put - before),
        ("rss_after_get_bytes", memory("VmRSS") - before),
        ("rss_most_bytes", memory("VmHWM") - before),
        ("disk_bytes", disk_bytes(&order.dir)? as f64),
    ]))
}

/// Writes pairs one by one, then flushes them. If `buffered` is true, the engine collects the pairs
/// in its own memory before it writes them.
pub(crate) fn put_singles(order: &Order, engine: Name, buffered: bool) -> Result<Figures> {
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
    let name = match buffered {
        true => "put_buffered_per_s",
        false => "put_single_per_s",
    };
    Ok(figures([(name, count as f64 / seconds)]))
}

/// Writes large pairs, flushes them, and reads them in random order.
pub(crate) fn large(order: &Order, engine: Name) -> Result<Figures> {
    let count = order.scale.large_pairs;
    let pairs = large_pairs(count, LONGEST, order.seed);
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
    let lookup = store.lookup()?;
    let (right, get_s) = timed(|| {
        let mut right = 0;
        // Visit all pairs in an order that differs from the order of the writes. For this, the
        // stride must have no common factor with the count.
        let stride = (0..)
            .map(|n| count / 3 + n)
            .find(|n| gcd(*n, count) == 1)
            .unwrap_or(1);
        for step in 0..count {
            let (key, value) = &pairs[step * stride % count];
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

fn gcd(a: usize, b: usize) -> usize {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// Writes the large pairs to a plain file and syncs it. This is the minimum cost of storing them.
pub(crate) fn large_file(order: &Order) -> Result<Figures> {
    let pairs: Vec<_> = large_pairs(order.scale.large_pairs, LONGEST, order.seed)
        .into_iter()
        .map(|(key, value)| [key, value].concat())
        .collect();
    let bytes: usize = pairs.iter().map(Vec::len).sum();
    let ((), seconds) = timed(|| {
        let mut file = File::create(order.dir.join("file")).map_err(doing("create a file"))?;
        for pair in &pairs {
            file.write_all(pair).map_err(doing("write a file"))?;
        }
        file.sync_data().map_err(doing("sync a file"))
    })?;
    Ok(figures([
        ("large_s", seconds),
        ("large_bytes_per_s", bytes as f64 / seconds),
    ]))
}
