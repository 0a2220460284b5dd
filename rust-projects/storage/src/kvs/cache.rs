//! A cache of recently read blocks of segment files: reading a cached value needs no file
//! operation.
//!
//! # What it is
//!
//! Each segment has a table with one slot for each 4 KiB of its file; the slot holds the bytes of
//! its block once they were read. All tables share one budget, and CLOCK decides which block is
//! evicted (Corbató, *A Paging Experiment with the Multics System*, 1968): a hand moves over the
//! loaded blocks in a circle and takes the first one that was not used since its last visit.
//!
//! # What it guarantees
//!
//! - A cached value is found without a lock, a file operation or a hash lookup; its checksum is
//!   verified on every read.
//! - Cached bytes are never out of date: a segment only grows, so written bytes do not change. If
//!   the segment ended within a block when the block was read, a reader that needs later bytes
//!   reads the block again.
//! - Blocks take no more memory than the budget, apart from those that readers are using at the
//!   moment. When compaction removes a segment, its blocks are freed.
//!
//! # Limits
//!
//! - The tables do not count towards the budget: 8 bytes for each 4 KiB of a segment that was read
//!   through the cache, 0.2 %.
//! - Values longer than 16 KiB are not cached, and neither are reads of whole segments: compaction,
//!   recovery, verification.
//! - Entries of the clock that belonged to a removed segment are reused only when the hand reaches
//!   them. Until then the cache holds fewer blocks than it could.
//!
//! # How it works
//!
//! ```text
//!  segment 7:  slots  [ . | b1 | . | b3 ]   hit: load the slot, copy the value from the block
//!  segment 9:  slots  [ b0 | . ]            miss: read the block, then lock the clock:
//!  clock:      (7, 1) (9, 0) (7, 3)               skip blocks that were used since the last visit,
//!                      ^ hand                     evict the next block, store the new one
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use arc_swap::Guard;
use bytes::Bytes;

use super::block::{BLOCK, Block, Blocks};
use super::format::CHECK_LEN;
use super::index::{ValueLocation, Version};
use super::segment::{Segment, SegmentSet, record_value, value_matches};
use crate::Result;
use crate::mutex::lock;

/// Longest value that is cached, in bytes, including its checksum.
const MAX_VALUE_BYTES: usize = 4 * BLOCK;
/// Memory that a cached block takes, in bytes: the block, the counters of its `Arc`, and its entry
/// in the list of the CLOCK algorithm.
const BLOCK_COST: usize = size_of::<Block>() + 2 * size_of::<usize>() + size_of::<ClockEntry>();
/// Maximum number of recently used blocks that the CLOCK algorithm skips before it evicts a block
/// anyway. Limits the time for which other threads wait for the lock.
const MAX_SPARED: usize = 64;

fn read_block(segment: &Segment, number: usize) -> Result<Block> {
    let start = (number * BLOCK) as u64;
    let len = segment.size().saturating_sub(start).min(BLOCK as u64);
    let mut bytes = [0; BLOCK];
    segment.read_at(&mut bytes[..len as usize], start)?;
    Ok(Block {
        used: AtomicBool::new(false),
        len: len as u32,
        bytes,
    })
}

/// Loads the beginning, middle and end of the values at `locations` into the processor's cache, if
/// their blocks are cached.
pub(super) fn warm<const N: usize>(segments: &SegmentSet, locations: [Option<ValueLocation>; N]) {
    let blocks = locations.map(|location| {
        let location = location?;
        let slot = |segment: &Segment| {
            let slots = &segment.blocks.get()?.slots;
            Some(slots.get(location.offset as usize / BLOCK)?.load())
        };
        Some((segments.with(location.segment, slot)??, location))
    });

    // Borrow all blocks before this loop, because borrowing waits for the earlier loads.
    for (block, location) in blocks.iter().flatten() {
        if let Some(block) = &**block {
            let start = location.offset as usize % BLOCK;
            let len = location.len as usize;
            let byte = |at: usize| block.bytes[at.min(BLOCK - 1)];
            std::hint::black_box((
                block.len,
                byte(start),
                byte(start + len / 2),
                byte(start + len),
            ));
        }
    }
}

/// The cached blocks of all segments.
#[derive(Debug)]
pub(super) struct Cache {
    /// Maximum number of cached blocks.
    limit: usize,
    clock: Mutex<Clock>,
}

impl Cache {
    /// Creates a cache that takes at most `bytes` of memory. It stays empty if `bytes` is too
    /// little for one block.
    pub(super) fn new(bytes: usize) -> Self {
        Self {
            limit: bytes / BLOCK_COST,
            clock: Mutex::default(),
        }
    }

    /// Returns the value of `version`, which is in `segment`, after verifying its checksum.
    ///
    /// # Errors
    /// As [`Segment::read_value`]; nothing is cached then.
    pub(super) fn read_value(
        &self,
        segment: &Segment,
        key: &[u8],
        version: &Version,
    ) -> Result<Bytes> {
        let len = version.value_len().unwrap_or(0) + CHECK_LEN;
        if self.limit > 0 && len <= MAX_VALUE_BYTES {
            let start = version.offset as usize;
            let value = if start % BLOCK + len <= BLOCK {
                self.read_in_block(segment, key, start, len)?
            } else {
                self.read_across_blocks(segment, key, start, len)?
            };
            if let Some(value) = value {
                return Ok(value);
            }
            // The checksum does not match: reading the file shows whether the file or the memory is
            // damaged.
        }

        segment.read_value(key, version)
    }

    /// Returns the value at `location`, if it belongs to `key`, matches its checksum, and lies in
    /// one block together with its key.
    ///
    /// # Errors
    /// If the block cannot be read; nothing is cached then.
    #[inline]
    pub(super) fn read_location(
        &self,
        segment: &Segment,
        key: &[u8],
        location: ValueLocation,
    ) -> Result<Option<Bytes>> {
        let len = key.len() + location.len as usize + CHECK_LEN;
        let Some(start) = (location.offset as usize).checked_sub(key.len()) else {
            return Ok(None);
        };
        let within = start % BLOCK..start % BLOCK + len;
        if self.limit == 0 || within.end > BLOCK {
            return Ok(None);
        }

        let block = self.block(segment, start / BLOCK, within.end)?;
        let bytes = block.as_ref().and_then(|block| block.get(within));
        let value = bytes.and_then(|bytes| record_value(key, bytes));
        Ok(value.map(Bytes::copy_from_slice))
    }

    /// Reads a value that lies within one block. Returns `None` if the value is incomplete or does
    /// not match its checksum.
    fn read_in_block(
        &self,
        segment: &Segment,
        key: &[u8],
        start: usize,
        len: usize,
    ) -> Result<Option<Bytes>> {
        let within = start % BLOCK..start % BLOCK + len;
        let block = self.block(segment, start / BLOCK, within.end)?;
        let bytes = block.as_ref().and_then(|block| block.get(within));
        let intact = bytes.filter(|bytes| value_matches(key, bytes));
        Ok(intact.map(|bytes| Bytes::copy_from_slice(&bytes[..len - CHECK_LEN])))
    }

    /// Reads a value that extends over several blocks. Returns `None` if the value is incomplete or
    /// does not match its checksum.
    fn read_across_blocks(
        &self,
        segment: &Segment,
        key: &[u8],
        start: usize,
        len: usize,
    ) -> Result<Option<Bytes>> {
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let at = start + bytes.len();
            let within = at % BLOCK..BLOCK.min(at % BLOCK + len - bytes.len());
            let block = self.block(segment, at / BLOCK, within.end)?;
            match block.as_ref().and_then(|block| block.get(within)) {
                Some(part) => bytes.extend_from_slice(part),
                None => return Ok(None),
            }
        }

        if !value_matches(key, &bytes) {
            return Ok(None);
        }
        Ok(Some(Bytes::from(bytes).slice(..len - CHECK_LEN)))
    }

    /// Returns block `number` of `segment`, with at least its first `wanted` bytes if the segment
    /// has them. `None` if the segment has no such block.
    fn block(
        &self,
        segment: &Segment,
        number: usize,
        wanted: usize,
    ) -> Result<Guard<Option<Arc<Block>>>> {
        let blocks = segment.blocks();
        let Some(slot) = blocks.slots.get(number) else {
            return Ok(Guard::from_inner(None));
        };

        let found = slot.load();
        if let Some(block) = found.as_ref().filter(|block| block.len as usize >= wanted) {
            block.set_used();
            return Ok(found);
        }

        let block = Arc::new(read_block(segment, number)?);
        self.keep(blocks, number, &block);
        Ok(Guard::from_inner(Some(block)))
    }

    /// Adds `block` to the cache, and evicts another block if the cache is full. `number` is the
    /// position of the block in the table `blocks` of its segment.
    fn keep(&self, blocks: &Arc<Blocks>, number: usize, block: &Arc<Block>) {
        let slot = &blocks.slots[number];
        // Blocks are added and evicted only under this lock, so the clock lists each cached block
        // exactly once.
        let mut clock = lock(&self.clock);
        match slot.load().as_ref() {
            // Another reader has already stored this block.
            Some(kept) if kept.len >= block.len => return,
            // The stored block is incomplete, because the segment has grown since it was read.
            Some(_) => {}
            None => {
                let blocks = Arc::downgrade(blocks);
                clock.admit(ClockEntry { blocks, number }, self.limit);
            }
        }
        slot.store(Some(Arc::clone(block)));
    }
}

/// The cached blocks, in the order in which the CLOCK algorithm considers them for eviction.
#[derive(Debug, Default)]
struct Clock {
    entries: Vec<ClockEntry>,
    hand: usize,
}

impl Clock {
    /// Adds the block at `entry` to the list. If the list already has `limit` blocks, first evicts
    /// one of them.
    fn admit(&mut self, entry: ClockEntry, limit: usize) {
        if self.entries.len() < limit {
            self.entries.push(entry);
            return;
        }

        let mut spared = 0;
        while spared < MAX_SPARED && self.entries[self.hand].was_used() {
            spared += 1;
            self.hand = (self.hand + 1) % limit;
        }

        self.entries[self.hand].evict();
        self.entries[self.hand] = entry;
        self.hand = (self.hand + 1) % limit;
    }
}

/// The location of a cached block: its segment's table, and its number in this table. The segment
/// may have been removed.
#[derive(Debug)]
struct ClockEntry {
    blocks: Weak<Blocks>,
    number: usize,
}

impl ClockEntry {
    /// Returns whether the block was used since the last call.
    fn was_used(&self) -> bool {
        self.blocks.upgrade().is_some_and(|blocks| {
            let slot = blocks.slots[self.number].load();
            slot.as_ref()
                .is_some_and(|block| block.used.swap(false, Ordering::Relaxed))
        })
    }

    fn evict(&self) {
        if let Some(blocks) = self.blocks.upgrade() {
            blocks.slots[self.number].store(None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::AtomicUsize;
    use std::thread;

    use super::super::format::value_check;
    use super::super::{LogEngine, Options};
    use super::*;
    use crate::file::fault::{Fault, FaultFs, Operation, SplitMix64};
    use crate::{Engine, Error, Reader};

    fn is_read(operation: &Operation) -> bool {
        matches!(operation, Operation::Read { .. })
    }

    /// Returns a disk and a counter of reads from its files.
    fn disk() -> (FaultFs, Arc<AtomicUsize>) {
        let fs = FaultFs::new();
        let reads = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&reads);
        // This rule makes no operation fail. It only counts the reads.
        fs.fail_from(1, Fault::Io, move |operation| {
            counter.fetch_add(usize::from(is_read(operation)), Ordering::Relaxed);
            false
        });
        (fs, reads)
    }

    fn segment(fs: &FaultFs, id: u32) -> Segment {
        Segment::create_log(fs, Path::new("/"), id, 0, 0, 1 << 20).unwrap()
    }

    /// Appends a value of `len` bytes to the segment. The first byte of the value is `mark`.
    fn append(segment: &Segment, mark: u8, len: usize) -> (Version, Vec<u8>) {
        let offset = segment.size();
        let mut value: Vec<u8> = (0..len).map(|at| mark.wrapping_add(at as u8)).collect();
        let check = value_check(b"key", &value);
        value.extend(check.to_le_bytes());
        segment.write(&value, offset).unwrap();
        value.truncate(len);
        (
            Version::put(1, segment.id(), offset as u32, len as u32),
            value,
        )
    }

    /// Appends `count` values. Each value is so long that the next one begins in a new block.
    fn spread(segment: &Segment, count: u8) -> Vec<(Version, Vec<u8>)> {
        let rest = || BLOCK - segment.size() as usize % BLOCK - CHECK_LEN;
        let marks = 0..count;
        marks.map(|mark| append(segment, mark, rest())).collect()
    }

    fn check(cache: &Cache, segment: &Segment, (version, value): &(Version, Vec<u8>)) {
        assert_eq!(cache.read_value(segment, b"key", version).unwrap(), value);
    }

    fn full_slots(segment: &Segment) -> usize {
        let slots = segment.blocks().slots.iter();
        slots.filter(|slot| slot.load().is_some()).count()
    }

    fn entries(cache: &Cache) -> usize {
        lock(&cache.clock).entries.len()
    }

    #[test]
    fn cached_block_serves_all_its_values_after_one_read() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(1 << 20);
        let values: Vec<_> = (0..30).map(|mark| append(&segment, mark, 100)).collect();
        for value in values.iter().chain(&values) {
            check(&cache, &segment, value);
        }
        assert_eq!(reads.load(Ordering::Relaxed), 1);
        assert_eq!((entries(&cache), full_slots(&segment)), (1, 1));
    }

    #[test]
    fn values_are_cached_up_to_a_maximum_length() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(1 << 20);
        let lens = [
            4000,
            100,
            BLOCK,
            MAX_VALUE_BYTES - CHECK_LEN,
            BLOCK - 3,
            0,
            5,
        ];
        let marks = (0..).zip(lens);
        let values: Vec<_> = marks
            .map(|(mark, len)| append(&segment, mark, len))
            .collect();
        let blocks = segment.size().div_ceil(BLOCK as u64) as usize;
        for value in values.iter().chain(&values) {
            check(&cache, &segment, value);
        }
        assert_eq!(reads.load(Ordering::Relaxed), blocks);
        let long = append(&segment, 9, MAX_VALUE_BYTES - CHECK_LEN + 1);
        check(&cache, &segment, &long);
        check(&cache, &segment, &long);
        assert_eq!(reads.load(Ordering::Relaxed), blocks + 2);
        assert_eq!(entries(&cache), blocks);
    }

    #[test]
    fn last_block_of_a_growing_segment_is_read_again() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(1 << 20);
        let mut values = Vec::new();
        for mark in 0..3 {
            values.push(append(&segment, mark, 100));
            values
                .iter()
                .for_each(|value| check(&cache, &segment, value));
            assert_eq!(reads.load(Ordering::Relaxed), values.len());
            assert_eq!((entries(&cache), full_slots(&segment)), (1, 1));
        }
    }

    #[test]
    fn cache_stays_within_its_budget_and_keeps_used_blocks() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(3 * BLOCK_COST + BLOCK_COST / 2);
        let values = spread(&segment, 20);
        for value in &values {
            check(&cache, &segment, value);
            check(&cache, &segment, &values[0]);
            assert!(entries(&cache) <= 3);
            assert_eq!(full_slots(&segment), entries(&cache));
        }
        assert_eq!(reads.load(Ordering::Relaxed), values.len());
    }

    #[test]
    fn cache_eviction_skips_a_limited_number_of_used_blocks() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(2 * MAX_SPARED * BLOCK_COST);
        let values = spread(&segment, 2 * MAX_SPARED as u8 + 1);
        let (last, used) = values.split_last().unwrap();
        for value in used.iter().chain(used) {
            check(&cache, &segment, value);
        }
        check(&cache, &segment, last);
        assert_eq!(reads.load(Ordering::Relaxed), values.len());
        let is_full = |number: usize| segment.blocks().slots[number].load().is_some();
        assert!(is_full(0) && !is_full(MAX_SPARED) && is_full(MAX_SPARED + 1));
    }

    #[test]
    fn cache_frees_the_blocks_of_a_removed_segment() {
        let (fs, _) = disk();
        let old = segment(&fs, 1);
        let new = segment(&fs, 2);
        let cache = Cache::new(4 * BLOCK_COST);
        spread(&old, 4)
            .iter()
            .for_each(|value| check(&cache, &old, value));
        let block = Arc::downgrade(&old.blocks().slots[2].load_full().unwrap());
        drop(old);
        assert!(block.upgrade().is_none());
        spread(&new, 4)
            .iter()
            .for_each(|value| check(&cache, &new, value));
        assert_eq!((entries(&cache), full_slots(&new)), (4, 4));
    }

    #[test]
    fn cache_without_a_budget_reads_from_the_file() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(BLOCK_COST - 1);
        let value = append(&segment, 1, 100);
        check(&cache, &segment, &value);
        check(&cache, &segment, &value);
        assert_eq!(reads.load(Ordering::Relaxed), 2);
        assert_eq!(entries(&cache), 0);
    }

    #[test]
    fn failed_read_is_an_error_and_caches_nothing() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(1 << 20);
        let values = spread(&segment, 1);
        fs.fail_nth(1, Fault::Io, is_read);
        let failed = cache.read_value(&segment, b"key", &values[0].0);
        assert!(matches!(failed, Err(Error::Io { .. })), "{failed:?}");
        assert_eq!((entries(&cache), full_slots(&segment)), (0, 0));
        check(&cache, &segment, &values[0]);
        check(&cache, &segment, &values[0]);
        assert_eq!(reads.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn cached_value_with_wrong_checksum_is_read_from_its_file() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(1 << 20);
        let damaged = append(&segment, 1, 100);
        let other = append(&segment, 2, 100);
        let flip = || fs.flip_bit(&segment.path, u64::from(damaged.0.offset), 3);
        flip();
        for _ in 0..2 {
            let found = cache.read_value(&segment, b"key", &damaged.0);
            assert!(matches!(found, Err(Error::Corrupt { .. })), "{found:?}");
            check(&cache, &segment, &other);
        }
        // Undo the damage in the file; the cached copy stays damaged.
        flip();
        check(&cache, &segment, &damaged);
    }

    #[test]
    fn reading_at_a_location_verifies_the_key_and_the_checksum() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(1 << 20);
        let locate = |(version, value): &(Version, Vec<u8>)| ValueLocation {
            segment: 1,
            offset: version.offset,
            len: value.len() as u32,
        };
        let read = |cache: &Cache, key: &[u8], location| {
            cache.read_location(&segment, key, location).unwrap()
        };
        let pair = |mark: u8, len: usize| {
            segment.write(b"key", segment.size()).unwrap();
            append(&segment, mark, len)
        };
        let damaged = pair(1, 100);
        let whole = pair(2, 100);
        let across = pair(3, BLOCK);
        fs.flip_bit(&segment.path, u64::from(damaged.0.offset) + 50, 3);
        fs.fail_nth(1, Fault::Io, is_read);
        let failed = cache.read_location(&segment, b"key", locate(&whole));
        assert!(matches!(failed, Err(Error::Io { .. })), "{failed:?}");
        assert_eq!(read(&cache, b"key", locate(&whole)).unwrap(), whole.1);
        assert_eq!(read(&cache, b"key", locate(&damaged)), None);
        assert_eq!(read(&Cache::new(0), b"key", locate(&whole)), None);
        assert_eq!(read(&cache, b"other key", locate(&whole)), None);
        assert_eq!(read(&cache, &[0; BLOCK], locate(&whole)), None);
        assert_eq!(read(&cache, b"key", locate(&across)), None);
        let beyond = ValueLocation {
            offset: segment.size() as u32,
            ..locate(&whole)
        };
        assert_eq!(read(&cache, b"key", beyond), None);
    }

    #[test]
    fn block_is_cached_once_if_several_threads_load_it() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = Cache::new(5 * BLOCK_COST);
        let values = spread(&segment, 12);
        thread::scope(|scope| {
            for seed in 0..4 {
                let cache = &cache;
                let segment = &segment;
                let values = &values;
                scope.spawn(move || {
                    let mut random = SplitMix64::new(seed);
                    for _ in 0..3000 {
                        let at = random.below(values.len() as u64) as usize;
                        check(cache, segment, &values[at]);
                    }
                });
            }
        });
        assert_eq!((entries(&cache), full_slots(&segment)), (5, 5));
    }

    #[test]
    fn cached_working_set_is_read_from_files_only_once() {
        let (fs, reads) = disk();
        let options = Options {
            segment_bytes: 64 << 10,
            reserve_bytes: 0,
            background: false,
            files: Arc::new(fs),
            ..Options::default()
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        let key = |at: u32| Bytes::from(format!("{at:05}"));
        let fill = |round: u8| {
            for at in 0..2000 {
                engine.put(&key(at), &[round; 100]).unwrap();
            }
        };
        let read = |round: u8| {
            let before = reads.load(Ordering::Relaxed);
            // Read the keys in an order in which successive values are far apart in the log.
            for at in 0..2000 {
                let value = engine.get(&key(at * 777 % 2000)).unwrap().unwrap();
                assert_eq!(value, vec![round; 100]);
            }
            reads.load(Ordering::Relaxed) - before
        };
        fill(1);
        let blocks = engine.stats().disk_bytes as usize / BLOCK + engine.stats().segments;
        assert!((1..=blocks).contains(&read(1)));
        assert_eq!(read(1), 0);
        let old: Vec<_> = engine
            .shared
            .segments
            .all()
            .iter()
            .map(Arc::downgrade)
            .collect();
        fill(2);
        engine.maintain().unwrap();
        assert!(engine.stats().compacted_segments > 0);
        assert!(old.iter().any(|segment| segment.upgrade().is_none()));
        assert!((1..=blocks).contains(&read(2)));
        assert_eq!(read(2), 0);
    }

    #[test]
    fn prefetching_reads_no_file_and_changes_no_result() {
        let (fs, reads) = disk();
        let options = Options {
            files: Arc::new(fs),
            background: false,
            cache_bytes: 1 << 20,
            ..Options::small()
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        let keys = Vec::from_iter((0..12_000).map(|number| number.to_string()));
        let mut batch = crate::Batch::new();
        for key in &keys[100..] {
            batch.put(key.clone(), key.repeat(10));
        }
        engine.write(&batch).unwrap();
        let keys = Vec::from_iter(keys.iter().map(String::as_bytes));
        // The values are cached only in the second round.
        for _ in 0..2 {
            let before = reads.load(Ordering::Relaxed);
            crate::Durability::latest(&engine).prefetch(&keys);
            assert_eq!(reads.load(Ordering::Relaxed), before);
            for key in &keys[100..] {
                assert_eq!(engine.get(key).unwrap().unwrap(), key.repeat(10));
            }
        }
    }
}
