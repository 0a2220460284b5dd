//! Reads the values of a scan over the whole store, as for a Raft snapshot or a backup.
//!
//! Neighbouring keys have their values anywhere in the log, so each value that is not cached takes
//! a random read. Once a scan has missed the cache often, it reads ahead a window of values in the
//! order of their locations, coalesces the reads of nearby ones, and batches the others. Several
//! threads share a window, which uses more cores and keeps the disk's queue filled.

use std::collections::VecDeque;
use std::ops::Range;
use std::{panic, thread};

use bytes::{Bytes, BytesMut};

use super::cache::{Allowance, stored_bytes};
use super::format::CHECK_LEN;
use super::index::{Scan, ScanItem, Version};
use super::read::Pin;
use super::segment::{Segment, value_matches};
use crate::file::{File, MAX_BATCHED_READS};
use crate::{Result, Seq};

/// Number of threads that read a window, including the caller's.
const THREADS: usize = 4;
/// A window ends when it has this many pairs, or this many bytes of keys and values.
const WINDOW_PAIRS: usize = 16_384;
const WINDOW_BYTES: usize = 2 << 20;
/// Maximum number of bytes between two values that are read together. Copying them costs about as
/// much as another system call.
const MAX_GAP_BYTES: usize = 4 << 10;
/// Values are read together only if they begin in the same aligned extent of this size.
const EXTENT_BYTES: usize = 128 << 10;

type Pair = (Bytes, Bytes);

/// An iterator over the keys of a [`Scan`] and their values.
pub(super) struct FullScan<'a> {
    keys: Scan<'a>,
    pin: Pin,
    allowance: Allowance,
    /// The next keys of the scan, each with its value and checksum if they could be read ahead.
    window: VecDeque<(ScanItem, Option<Bytes>)>,
}

impl<'a> FullScan<'a> {
    /// `pin` must keep the versions that `keys` yields.
    pub(super) fn new(keys: Scan<'a>, pin: Pin) -> Self {
        Self {
            keys,
            pin,
            allowance: Allowance::of_scan(),
            window: VecDeque::new(),
        }
    }

    fn should_read_ahead(&self) -> bool {
        self.allowance.is_spent() && self.pin.shared.options.background
    }

    fn next_window(&mut self) -> Vec<ScanItem> {
        let mut items = Vec::new();
        let mut bytes = 0;
        while items.len() < WINDOW_PAIRS
            && bytes < WINDOW_BYTES
            && let Some(item) = self.keys.next()
        {
            bytes += item.key.len() + item.version.value_len().unwrap_or(0);
            items.push(item);
        }
        items
    }

    fn read_ahead(&mut self) {
        let items = self.next_window();
        let mut order = Vec::from_iter(0..items.len());
        order.sort_by_cached_key(|&at| {
            let Version {
                segment, offset, ..
            } = items[at].version;
            u64::from(segment) << u32::BITS | u64::from(offset)
        });
        let sorted = Vec::from_iter(order.iter().map(|&at| items[at].version));
        let read = |part| read_sorted(&self.pin, part);

        let sorted_values = thread::scope(|scope| {
            let mut parts = sorted.chunks(sorted.len().div_ceil(THREADS).max(1));
            let own_part = parts.next().unwrap_or_default();
            let spawn = |part| thread::Builder::new().spawn_scoped(scope, move || read(part));
            let readers: Vec<_> = parts.map(|part| (part, spawn(part))).collect();

            let mut values = read(own_part);
            for (part, reader) in readers {
                values.extend(match reader {
                    Ok(reader) => reader
                        .join()
                        .unwrap_or_else(|panic| panic::resume_unwind(panic)),
                    // The process may have reached its limit on threads.
                    Err(_) => read(part),
                });
            }
            values
        });

        let mut values = vec![None; items.len()];
        for (at, value) in order.into_iter().zip(sorted_values) {
            values[at] = value;
        }
        self.window.extend(items.into_iter().zip(values));
    }
}

/// Reads the value and the checksum of each of `versions`, which are sorted by location. Yields
/// `None` for one that needs an ordinary read, for example because compaction has moved it.
///
/// It leaves the keys alone: between two system calls, each CPU cache miss would cost its full
/// latency.
fn read_sorted(pin: &Pin, versions: &[Version]) -> Vec<Option<Bytes>> {
    let written = pin.shared.visible();
    let mut values = Vec::with_capacity(versions.len());

    for batch in versions
        .chunk_by(|a, b| a.segment == b.segment)
        .flat_map(|same_segment| same_segment.chunks(MAX_BATCHED_READS))
    {
        let read = |segment: &Segment| segment.with_file(|file| read_batch(file, batch, written));
        match pin.shared.segments.with(batch[0].segment, read) {
            Some(Ok(read)) => values.extend(read),
            Some(Err(_)) | None => values.extend(batch.iter().map(|_| None)),
        }
    }
    values
}

/// Works like [`read_sorted`] within one file, which has the versions up to position `written`.
fn read_batch(file: &dyn File, versions: &[Version], written: Seq) -> Result<Vec<Option<Bytes>>> {
    let runs = || versions.chunk_by(can_coalesce);
    let cached = file.read_many_cached(&Vec::from_iter(runs().map(span)));

    let mut values = Vec::with_capacity(versions.len());
    let mut buffer = Vec::new();
    let stored_len: usize = versions
        .iter()
        .map(|version| stored_bytes(version).len())
        .sum();
    let mut arena = BytesMut::with_capacity(stored_len.min(WINDOW_BYTES));

    for (run, cached) in runs().zip(&cached) {
        let span = span(run);
        // A huge value is not worth a second copy in memory.
        if span.len() > WINDOW_BYTES || run.iter().any(|version| version.seq > written) {
            values.extend(run.iter().map(|_| None));
            continue;
        }

        if cached.is_none() {
            buffer.resize(span.len(), 0);
            file.read_exact_at(&mut buffer, span.start as u64)?;
        }
        let bytes = cached.as_deref().unwrap_or(&buffer);

        // Copy the values, so that they do not keep the gaps between them in memory.
        for range in run.iter().map(stored_bytes) {
            arena.extend_from_slice(&bytes[range.start - span.start..range.end - span.start]);
            values.push(Some(arena.split().freeze()));
        }
    }
    Ok(values)
}

/// Returns the part of their file that contains all values of a non-empty `run`.
fn span(run: &[Version]) -> Range<usize> {
    stored_bytes(&run[0]).start..stored_bytes(&run[run.len() - 1]).end
}

fn can_coalesce(version: &Version, next: &Version) -> bool {
    let bytes = stored_bytes(version);
    let next_start = next.offset as usize;

    bytes.start / EXTENT_BYTES == next_start / EXTENT_BYTES
        && (bytes.end..=bytes.end + MAX_GAP_BYTES).contains(&next_start)
}

impl Iterator for FullScan<'_> {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.window.is_empty() && self.should_read_ahead() {
            self.read_ahead();
        }

        let item = match self.window.pop_front() {
            Some((item, Some(mut stored))) if value_matches(&item.key, &stored) => {
                stored.truncate(stored.len() - CHECK_LEN);
                return Some(Ok((item.key, stored)));
            }
            // An ordinary read finds a moved value, and reports a corrupt one.
            Some((item, _)) => item,
            None => self.keys.next()?,
        };
        let value = self.pin.value_of(&item, &self.allowance);
        Some(value.map(|value| (item.key, value)))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::super::{LogEngine, Options};
    use super::*;
    use crate::file::fault::{Fault, FaultFs, Operation};
    use crate::file::{FileSystem, RealFs};
    use crate::{Batch, Direction, Engine, Error, KeyRange};

    fn pairs(count: usize, value_len: usize) -> Vec<Pair> {
        let pair = |number: usize| -> Pair {
            let key = number.to_be_bytes();
            let value = key.repeat(value_len / key.len());
            (key.to_vec().into(), value.into())
        };
        (0..count).map(pair).collect()
    }

    /// Returns an engine without a cache, whose log has `pairs` in reverse order.
    fn engine_with(files: impl FileSystem + 'static, dir: &Path, pairs: &[Pair]) -> LogEngine {
        let options = Options {
            reserve_bytes: 0,
            cache_bytes: 0,
            files: Arc::new(files),
            ..Options::default()
        };
        let engine = LogEngine::open(dir, options).unwrap();

        let mut batch = Batch::new();
        for (key, value) in pairs.iter().rev().cloned() {
            batch.put(key, value);
        }
        engine.write(&batch).unwrap();
        engine
    }

    fn scan(engine: &LogEngine) -> FullScan<'_> {
        let shared = &engine.shared;
        let pin = Pin::new(shared, || shared.visible());
        let keys = shared.scan(&KeyRange::all(), Direction::Forward, pin.seq);

        let mut scan = FullScan::new(keys, pin);
        scan.allowance = Allowance::none();
        assert!(scan.should_read_ahead());
        scan
    }

    #[test]
    fn reading_ahead_yields_the_pinned_pairs_in_order() {
        for (count, value_len) in [
            (0, 0),
            (1, 0),
            (THREADS + 1, 8),
            (WINDOW_PAIRS, 8),
            (WINDOW_PAIRS + 1, 8),
            (4 * THREADS, EXTENT_BYTES / 2),
            (3, WINDOW_BYTES / 2),
            (2, WINDOW_BYTES),
        ] {
            let pairs = pairs(count, value_len);
            let engine = engine_with(FaultFs::new(), Path::new("/data"), &pairs);
            let scan = scan(&engine);
            engine.put(&0_usize.to_be_bytes(), b"newer").unwrap();

            assert!(scan.map(Result::unwrap).eq(pairs), "{count} pairs");
        }
    }

    #[test]
    fn scattered_values_are_read_from_a_real_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut pairs = pairs(2 * THREADS * (MAX_BATCHED_READS + 1), MAX_GAP_BYTES);
        let engine = engine_with(RealFs, dir.path(), &pairs);

        let mut batch = Batch::new();
        for (key, _) in pairs.extract_if(.., |(key, _)| key[key.len() - 1] % 2 == 0) {
            batch.delete(key);
        }
        engine.write(&batch).unwrap();

        assert!(scan(&engine).map(Result::unwrap).eq(pairs));
    }

    #[test]
    fn adjacent_values_share_a_read() {
        let fs = FaultFs::new();
        let pairs = pairs(1000, 8);
        let engine = engine_with(fs.clone(), Path::new("/data"), &pairs);

        fs.fail_from(100, Fault::Io, |operation| {
            matches!(operation, Operation::Read { .. })
        });
        assert!(scan(&engine).map(Result::unwrap).eq(pairs));
    }

    #[test]
    fn a_corrupt_value_is_an_error_for_its_key_only() {
        let mut pairs = pairs(100, 8);
        let engine = engine_with(FaultFs::new(), Path::new("/data"), &pairs);
        let shared = &engine.shared;

        let (key, _) = pairs.remove(10);
        let version = shared.version(&key, || shared.visible()).unwrap();
        let path = &shared.segments.all()[0].path;
        let file = shared.options.files.open(path).unwrap();
        file.write_all_at(b"x", version.offset.into()).unwrap();

        let mut results = Vec::from_iter(scan(&engine));
        assert!(matches!(results.remove(10), Err(Error::Corrupt { .. })));
        assert!(results.into_iter().map(Result::unwrap).eq(pairs));
    }
}
