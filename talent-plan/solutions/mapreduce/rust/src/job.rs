//! A map-reduce job that finds the ten most frequent URLs.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io, thread};

use crate::Pair;

/// The number of URLs in the result.
const TOP: usize = 10;

/// Counts the lines of the text. Returns one list for each partition.
pub fn map_task(text: &str, partitions: usize) -> Vec<Vec<Pair>> {
    let mut counts: HashMap<&str, u64> = HashMap::new();
    for url in text.lines() {
        *counts.entry(url).or_default() += 1;
    }

    let mut lists = vec![Vec::new(); partitions];
    for (url, count) in counts {
        // This hasher has no random seed, so every process of this program chooses the same
        // partition.
        let mut hasher = DefaultHasher::new();
        hasher.write(url.as_bytes());
        lists[hasher.finish() as usize % partitions].push((url.to_owned(), count));
    }
    lists
}

/// Adds up the counts of each URL in all lists. Returns the ten most frequent URLs.
pub fn reduce_task(lists: &[&[Pair]]) -> Vec<Pair> {
    let mut counts: HashMap<&str, u64> = HashMap::new();
    for (url, count) in lists.iter().copied().flatten() {
        *counts.entry(url).or_default() += count;
    }

    let mut best: Vec<Pair> = Vec::new();
    for (url, count) in counts {
        // A higher count comes first. Equal counts are sorted by URL.
        let rank = (Reverse(count), url);
        let place = best.partition_point(|(url, count)| (Reverse(*count), url.as_str()) < rank);
        if place < TOP {
            best.insert(place, (url.to_owned(), count));
            best.truncate(TOP);
        }
    }
    best
}

/// Returns the ten most frequent URLs of all files.
pub fn top(paths: &[String], workers: usize) -> io::Result<Vec<Pair>> {
    let mapped = in_parallel(paths.len(), workers, |i| {
        Ok(map_task(&fs::read_to_string(&paths[i])?, workers))
    });
    let mapped = mapped.into_iter().collect::<io::Result<Vec<_>>>()?;

    let reduced = in_parallel(workers, workers, |i| {
        let lists: Vec<_> = mapped.iter().map(|lists| &lists[i][..]).collect();
        reduce_task(&lists)
    });

    // Each URL is in one partition, so the ten best URLs are among the ten best of each partition.
    Ok(reduce_task(&[&reduced.concat()]))
}

/// Returns the results of the tasks. A worker takes the next task when it is free, so a long task
/// delays no others.
fn in_parallel<T: Send + Sync>(
    tasks: usize,
    workers: usize,
    run: impl Fn(usize) -> T + Sync,
) -> Vec<T> {
    let results: Vec<_> = (0..tasks).map(|_| OnceLock::new()).collect();
    let taken = AtomicUsize::new(0);
    let work = || {
        loop {
            let i = taken.fetch_add(1, Ordering::Relaxed);
            let Some(result) = results.get(i) else { break };
            result.get_or_init(|| run(i));
        }
    };

    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(work);
        }
    });

    results
        .into_iter()
        .filter_map(OnceLock::into_inner)
        .collect()
}
