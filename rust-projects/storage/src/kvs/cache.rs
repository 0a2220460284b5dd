//! A cache of recently read or written parts of segment files: reading a cached value needs no file
//! operation.
//!
//! # What it is
//!
//! Each segment has a table with one slot for each 4 KiB of its file; a slot can hold the bytes of
//! its block. A second table holds the values of 8 KiB and more, from their second read on.
//! Readers share these without a copy. All tables have one budget, and
//! [`eviction`](super::eviction) decides what stays.
//!
//! # What it guarantees
//!
//! - A cached value is found without a lock, a file operation or a hash lookup. A miss reads the
//!   file once.
//! - The checksum of a value in a block is verified on every read, and that of a long value when it
//!   enters its table.
//! - Cached bytes are never out of date: a segment only grows, so written bytes do not change. If a
//!   cached block ends too early for a reader, the reader loads the block again.
//! - The cache takes no more memory than its budget, apart from the parts that readers are using at
//!   the moment. When compaction removes a segment, its parts are freed.
//! - The cache yields its memory, including the tables, when another part of its
//!   [pool](crate::pool) needs it.
//!
//! # Limits
//!
//! - The tables count towards the pool, but not towards the budget: 12 bytes for each 4 KiB of a
//!   segment that was used through the cache, 0.3 %.
//! - Reads of whole segments are not cached: compaction, recovery, verification. A long scan adds
//!   only its beginning: see [`Allowance`].
//! - The parts of a removed segment count towards the budget until the hand of CLOCK reaches them.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;

use super::block::{BLOCK, Block, Blocks, LONG_VALUE_BYTES, LongValue, Used};
use super::eviction::{BLOCK_COST, Entry, Eviction, Slot};
use super::format::CHECK_LEN;
use super::index::Version;
use super::segment::{Segment, SegmentSet, record_value, value_matches};
use crate::Result;
use crate::pool::{MemoryPool, Part, uncounted};

/// Maximum number of blocks that a value below [`LONG_VALUE_BYTES`] and its checksum can touch.
const MAX_SPANNED_BLOCKS: usize = LONG_VALUE_BYTES / BLOCK + 2;
/// Maximum number of bytes that one scan adds to the cache.
const SCAN_ALLOWANCE_BYTES: usize = 4 << 20;

/// Loads the beginning, middle and end of the values of `versions` into the processor's cache, if
/// their blocks are cached.
pub(super) fn warm<const N: usize>(segments: &SegmentSet, versions: [Option<Version>; N]) {
    let blocks = versions.map(|version| {
        let version = version.filter(Version::is_put)?;
        let slot = |segment: &Segment| {
            let slots = &segment.blocks.get()?.slots;
            Some(slots.get(version.offset as usize / BLOCK)?.load())
        };
        Some((
            segments.with(version.segment, slot)??,
            stored_bytes(&version),
        ))
    });

    // Borrow all blocks first, because borrowing waits for the earlier loads.
    let values = blocks.each_ref().map(|found| {
        let (block, bytes) = found.as_ref()?;
        let rest = block.as_ref()?.bytes.get(bytes.start % BLOCK..)?;
        Some(&rest[..rest.len().min(bytes.len())])
    });

    for value in values.into_iter().flatten() {
        let middle = value.get(value.len() / 2);
        std::hint::black_box([value.first(), middle, value.last()].map(Option::<&u8>::copied));
    }
}

/// Returns the value of `version` if it is cached in one block together with its `key`, and matches
/// its checksum.
#[inline]
pub(super) fn value_at(segment: &Segment, key: &[u8], version: &Version) -> Option<Bytes> {
    let bytes = stored_bytes(version);
    let start = bytes.start.checked_sub(key.len())?;
    let len = bytes.end - start;

    let block = segment.blocks.get()?.slots.get(start / BLOCK)?.load();
    let block = block.as_ref()?;
    let value = record_value(key, block.bytes.get(start % BLOCK..start % BLOCK + len)?)?;
    block.used.set();
    Some(Bytes::copy_from_slice(value))
}

/// The number of bytes that one reader may still add to the cache.
pub(super) struct Allowance(Cell<usize>);

impl Allowance {
    pub(super) fn unlimited() -> Self {
        Self(Cell::new(usize::MAX))
    }

    /// A snapshot for another node reads all values once, and should not fill the memory with them.
    /// A scan that is repeated adds a further part each time.
    pub(super) fn of_scan() -> Self {
        Self(Cell::new(SCAN_ALLOWANCE_BYTES))
    }

    #[cfg(test)]
    pub(super) fn none() -> Self {
        Self(Cell::new(0))
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0.get() == 0
    }

    /// Subtracts `bytes`. Returns false if fewer were left.
    fn spend(&self, bytes: usize) -> bool {
        let left = self.0.get();
        self.0.set(left.saturating_sub(bytes));
        bytes <= left
    }
}

/// The cached parts of all segments.
#[derive(Debug)]
pub(super) struct Cache {
    is_enabled: bool,
    /// Maximum length of a write whose blocks are cached, in bytes.
    max_write_bytes: usize,
    /// Slots are filled and emptied only under this lock, so it lists each full one exactly once.
    eviction: Mutex<Eviction>,
    pool: Arc<MemoryPool>,
}

impl Cache {
    /// Creates a cache that takes at most `bytes` of memory. It stays empty if `bytes` is too
    /// little for one block.
    pub(super) fn new(bytes: usize, pool: &Arc<MemoryPool>) -> Self {
        let eviction = Eviction::new(bytes, pool.reserve(Part::Cache));
        Self {
            is_enabled: bytes >= BLOCK_COST,
            max_write_bytes: eviction.max_written_blocks() / 8 * BLOCK,
            eviction: Mutex::new(eviction),
            pool: Arc::clone(pool),
        }
    }

    /// Evicts all blocks and values that were read. The allocator can reuse their memory for other
    /// purposes only if whole pages are free, so evicting some of them would not help.
    pub(super) fn clear(&self) {
        self.eviction.lock().clear();
    }

    /// Returns the tables of `segment`, and creates them if necessary. The caller must not hold the
    /// lock of `eviction`.
    #[inline]
    fn tables<'a>(&self, segment: &'a Segment) -> &'a Arc<Blocks> {
        segment.blocks.get_or_init(|| {
            let bytes = segment.capacity.max(segment.size());
            let blocks = uncounted(|| Arc::new(Blocks::new(bytes, &self.pool)));
            self.pool.shrink_caches();
            blocks
        })
    }

    /// Returns the value of `version`, which is in `segment`, after verifying its checksum.
    ///
    /// # Errors
    /// As [`Segment::read_value`].
    #[inline]
    pub(super) fn read_value(
        &self,
        segment: &Segment,
        key: &[u8],
        version: &Version,
        allowance: &Allowance,
    ) -> Result<Bytes> {
        let len = version.value_len().unwrap_or(0);
        if !self.is_enabled {
            return segment.read_value(key, version);
        }
        if len >= LONG_VALUE_BYTES {
            return self.read_long_value(segment, key, version, allowance);
        }

        let bytes = stored_bytes(version);
        let mut value = value_in_blocks(self.tables(segment), key, bytes.clone(), Access::Repeated);
        if value.is_none()
            && !allowance.is_spent()
            && uncounted(|| self.load_blocks(segment, bytes.clone(), allowance))?
        {
            value = value_in_blocks(self.tables(segment), key, bytes, Access::First);
        }

        // After a wrong checksum, the file shows whether it or the memory is damaged.
        value.map_or_else(|| segment.read_value(key, version), Ok)
    }

    /// Caches `bytes`, which were just appended to `segment` at `offset`. Many commands read what
    /// the previous ones have written.
    pub(super) fn keep_written(&self, segment: &Segment, offset: u64, mut bytes: &[u8]) {
        if bytes.len() > self.max_write_bytes {
            return;
        }

        let blocks = self.tables(segment);
        let mut eviction = self.eviction.lock();
        let mut offset = offset as usize;
        while !bytes.is_empty() {
            let index = offset / BLOCK;
            let earlier_len = offset % BLOCK;
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK - earlier_len));
            bytes = rest;
            offset += part.len();

            // A block that began before this write can only be extended if it is cached.
            let Some(slot) = blocks.slots.get(index) else {
                return;
            };
            let old = slot.load_full();
            let earlier = old.as_ref().map_or(&[][..], |old| &old.bytes);
            if earlier.len() != earlier_len {
                continue;
            }

            if old.is_none() {
                eviction.add_written(entry(blocks, Slot::Block { index }));
            }
            slot.store(Some(Block::of(&[earlier, part])));
        }
    }

    /// Reads the blocks that contain `bytes` of `segment` with one call, and caches them. Returns
    /// false and reads nothing if the cache does not admit them, or has them already.
    fn load_blocks(
        &self,
        segment: &Segment,
        bytes: Range<usize>,
        allowance: &Allowance,
    ) -> Result<bool> {
        let blocks = self.tables(segment);
        let is_missing = |&index: &usize| {
            let needed_len = BLOCK.min(bytes.end - index * BLOCK);
            let block = blocks.slots.get(index).map(arc_swap::ArcSwapAny::load);
            block.is_some_and(|block| {
                block.as_ref().map_or(0, |block| block.bytes.len()) < needed_len
            })
        };
        let mut indexes = bytes.start / BLOCK..bytes.end.div_ceil(BLOCK);
        let Some(first) = indexes.find(is_missing) else {
            return Ok(false);
        };
        let count = indexes.rfind(is_missing).unwrap_or(first) + 1 - first;
        let cost = count * BLOCK_COST;
        if !allowance.spend(cost) || !self.eviction.lock().count_miss_and_admit(cost) {
            return Ok(false);
        }

        let offset = (first * BLOCK) as u64;
        let len = segment
            .size()
            .saturating_sub(offset)
            .min((count * BLOCK) as u64);
        let buffer = &mut [0; MAX_SPANNED_BLOCKS * BLOCK][..len as usize];
        segment.read_at(buffer, offset)?;

        let mut eviction = self.eviction.lock();
        for (index, content) in (first..).zip(buffer.chunks(BLOCK)) {
            let slot = &blocks.slots[index];
            match slot.load().as_ref() {
                // Another thread has stored this block meanwhile.
                Some(kept) if kept.bytes.len() >= content.len() => continue,
                // The segment has grown since the stored block was created.
                Some(_) => {}
                None => eviction.add_read(entry(blocks, Slot::Block { index })),
            }
            slot.store(Some(Block::of(&[content])));
        }
        Ok(true)
    }

    fn read_long_value(
        &self,
        segment: &Segment,
        key: &[u8],
        version: &Version,
        allowance: &Allowance,
    ) -> Result<Bytes> {
        let blocks = self.tables(segment);
        let index = version.offset as usize / LONG_VALUE_BYTES;
        let Some(slot) = blocks.long_values.get(index) else {
            return segment.read_value(key, version);
        };
        if let Some(value) = &*slot.load() {
            value.used.set();
            return Ok(value.bytes.clone());
        }

        // A value that was just written is in blocks.
        let bytes = match value_in_blocks(blocks, key, stored_bytes(version), Access::First) {
            Some(bytes) => bytes,
            None => segment.read_value(key, version)?,
        };

        // Many long values, such as the data of jobs, are read only once. Keeping one would take
        // fresh memory, which costs more time than the read itself.
        let was_read = blocks.were_read[index].swap(true, Ordering::Relaxed);

        // The value stays counted as memory of the request that has read it, so a large request
        // must not add many.
        let is_request_large = self.pool.used(Part::Requests) > 0;
        if !was_read || is_request_large || !allowance.spend(bytes.len()) {
            return Ok(bytes);
        }

        let mut eviction = self.eviction.lock();
        if slot.load().is_none() && eviction.count_miss_and_admit(bytes.len()) {
            let len = bytes.len() as u32;
            eviction.add_read(entry(blocks, Slot::LongValue { index, len }));
            slot.store(Some(Arc::new(LongValue {
                used: Used::default(),
                bytes: bytes.clone(),
            })));
        }
        Ok(bytes)
    }
}

/// The kind of a read. Only a repeated one keeps a block from being evicted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    First,
    Repeated,
}

/// Returns the offsets of a value and its checksum in their segment.
pub(super) fn stored_bytes(version: &Version) -> Range<usize> {
    let start = version.offset as usize;
    start..start + version.value_len().unwrap_or(0) + CHECK_LEN
}

fn entry(blocks: &Arc<Blocks>, slot: Slot) -> Entry {
    let blocks = Arc::downgrade(blocks);
    Entry { blocks, slot }
}

/// Returns the value of `key`, which lies with its checksum in `bytes` of a segment. Returns `None`
/// if a part is not cached, or if the checksum does not match.
#[inline]
fn value_in_blocks(
    blocks: &Blocks,
    key: &[u8],
    bytes: Range<usize>,
    access: Access,
) -> Option<Bytes> {
    let value_len = bytes.len() - CHECK_LEN;
    let mut copy = Vec::new();

    for index in bytes.start / BLOCK..bytes.end.div_ceil(BLOCK) {
        let block = blocks.slots.get(index)?.load();
        let block = block.as_ref()?;
        if access == Access::Repeated {
            block.used.set();
        }

        let offset = index * BLOCK;
        let part = block
            .bytes
            .get(bytes.start.saturating_sub(offset)..BLOCK.min(bytes.end - offset))?;
        if part.len() == bytes.len() {
            // Most values lie within one block.
            return value_matches(key, part).then(|| Bytes::copy_from_slice(&part[..value_len]));
        }
        copy.reserve_exact(bytes.len() - copy.len());
        copy.extend_from_slice(part);
    }

    value_matches(key, &copy).then(|| Bytes::from(copy).slice(..value_len))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;

    use super::super::eviction::{MAX_SPARED, MISSES_PER_ADMISSION};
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
        assert_eq!(read(cache, segment, version).unwrap(), value);
    }

    fn read(cache: &Cache, segment: &Segment, version: &Version) -> Result<Bytes> {
        cache.read_value(segment, b"key", version, &Allowance::unlimited())
    }

    fn full_slots(segment: &Segment) -> usize {
        let slots = segment
            .blocks
            .get()
            .into_iter()
            .flat_map(|blocks| &blocks.slots);
        slots.filter(|slot| slot.load().is_some()).count()
    }

    fn cache_of(bytes: usize) -> Cache {
        Cache::new(bytes, &Arc::default())
    }

    fn entries(cache: &Cache) -> usize {
        cache.eviction.lock().len()
    }

    #[test]
    fn cached_block_serves_all_its_values_after_one_read() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(1 << 20);
        let values: Vec<_> = (0..30).map(|mark| append(&segment, mark, 100)).collect();
        for value in values.iter().chain(&values) {
            check(&cache, &segment, value);
        }
        assert_eq!(reads.load(Ordering::Relaxed), 1);
        assert_eq!((entries(&cache), full_slots(&segment)), (1, 1));
    }

    #[test]
    fn short_value_is_cached_at_once_and_long_one_when_read_again() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(1 << 20);

        let longest_short = LONG_VALUE_BYTES - 1;
        let lens = [
            4000,
            100,
            BLOCK,
            longest_short,
            LONG_VALUE_BYTES,
            LONG_VALUE_BYTES,
            0,
            100_000,
        ];
        for (mark, len) in (0..).zip(lens) {
            let value = append(&segment, mark, len);
            (0..3).for_each(|_| check(&cache, &segment, &value));

            let expected = if len < LONG_VALUE_BYTES { 1 } else { 2 };
            assert_eq!(reads.swap(0, Ordering::Relaxed), expected, "{len} bytes");
        }
    }

    #[test]
    fn long_values_stay_within_the_budget() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(25_000);

        let values = [10_000, 10_000, 10_000, 30_000].map(|len| append(&segment, 1, len));
        check(&cache, &segment, &values[0]);
        for value in values.iter().cycle().take(10 * MISSES_PER_ADMISSION) {
            check(&cache, &segment, value);
            let slots = segment.blocks.get().unwrap().long_values.iter();
            let cached = slots.filter_map(|slot| Some(slot.load_full()?.bytes.len()));
            assert!((1..=25_000).contains(&cached.sum::<usize>()));
        }
    }

    #[test]
    fn long_scan_adds_only_its_beginning() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(1 << 20);
        let mut values = spread(&segment, 10);
        values.push(append(&segment, 10, LONG_VALUE_BYTES));

        for round in 1..=3 {
            let allowance = Allowance(Cell::new(3 * BLOCK_COST));
            for (version, value) in &values {
                let found = cache.read_value(&segment, b"key", version, &allowance);
                assert_eq!(found.unwrap(), value);
            }
            assert_eq!(entries(&cache), 3 * round);
        }
    }

    #[test]
    fn recently_written_values_need_no_read() {
        let (fs, reads) = disk();
        let options = Options {
            files: Arc::new(fs),
            background: false,
            cache_bytes: 1 << 20,
            ..Options::small()
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();

        // The first block begins with the segment's header, which is not cached.
        engine.put(b"key", &[0; BLOCK]).unwrap();
        reads.store(0, Ordering::Relaxed);
        for round in 0..=255 {
            engine.put(b"key", &[round; 1000]).unwrap();
            assert_eq!(engine.get(b"key").unwrap().unwrap(), vec![round; 1000]);
        }
        assert_eq!(reads.load(Ordering::Relaxed), 0);
        assert!(entries(&engine.shared.cache) * BLOCK_COST <= 1 << 17);
    }

    #[test]
    fn last_block_of_a_growing_segment_is_read_again() {
        let (fs, reads) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(1 << 20);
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

    /// Reads a value so often that a full cache admits it.
    fn read_often(cache: &Cache, segment: &Segment, value: &(Version, Vec<u8>)) {
        (0..MISSES_PER_ADMISSION).for_each(|_| check(cache, segment, value));
    }

    fn is_cached(segment: &Segment, index: usize) -> bool {
        segment.blocks.get().unwrap().slots[index].load().is_some()
    }

    #[test]
    fn cache_stays_within_its_budget_and_keeps_used_blocks() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(3 * BLOCK_COST + BLOCK_COST / 2);
        let values = spread(&segment, 100);

        for value in &values {
            check(&cache, &segment, &values[0]);
            check(&cache, &segment, value);
            assert!(is_cached(&segment, 0));
            assert!(entries(&cache) <= 3);
            assert_eq!(full_slots(&segment), entries(&cache));
        }
        read_often(&cache, &segment, &values[50]);
        assert!(is_cached(&segment, 50));
    }

    #[test]
    fn cache_eviction_skips_a_limited_number_of_used_blocks() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(2 * MAX_SPARED * BLOCK_COST);
        let capacity = 2 * MAX_SPARED - cache.eviction.lock().max_written_blocks();

        let values = spread(&segment, capacity as u8 + 1);
        let (last, used) = values.split_last().unwrap();
        for value in used.iter().chain(used) {
            check(&cache, &segment, value);
        }
        read_often(&cache, &segment, last);

        let cached = [0, MAX_SPARED, MAX_SPARED + 1].map(|index| is_cached(&segment, index));
        assert_eq!(cached, [true, false, true]);
    }

    #[test]
    fn cache_frees_the_blocks_of_a_removed_segment() {
        let (fs, _) = disk();
        let old = segment(&fs, 1);
        let new = segment(&fs, 2);
        let cache = cache_of(4 * BLOCK_COST);
        spread(&old, 4)
            .iter()
            .for_each(|value| check(&cache, &old, value));
        let block = Arc::downgrade(&old.blocks.get().unwrap().slots[2].load_full().unwrap());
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
        let cache = cache_of(BLOCK_COST - 1);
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
        let cache = cache_of(1 << 20);
        let values = spread(&segment, 1);
        fs.fail_nth(1, Fault::Io, is_read);
        let failed = read(&cache, &segment, &values[0].0);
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
        let cache = cache_of(1 << 20);
        let damaged = append(&segment, 1, 100);
        let other = append(&segment, 2, 100);
        let flip = || fs.flip_bit(&segment.path, u64::from(damaged.0.offset), 3);
        flip();
        for _ in 0..2 {
            let found = read(&cache, &segment, &damaged.0);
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
        let cache = cache_of(1 << 20);
        let read = |key: &[u8], version| value_at(&segment, key, &version);
        let pair = |mark: u8, len: usize| {
            segment.write(b"key", segment.size()).unwrap();
            append(&segment, mark, len)
        };
        let damaged = pair(1, 100);
        let whole = pair(2, 100);
        let across = pair(3, BLOCK);
        fs.flip_bit(&segment.path, u64::from(damaged.0.offset) + 50, 3);
        assert_eq!(read(b"key", whole.0), None, "not cached yet");
        check(&cache, &segment, &across);
        assert_eq!(read(b"key", whole.0).unwrap(), whole.1);
        assert_eq!(read(b"key", damaged.0), None);
        assert_eq!(read(b"other key", whole.0), None);
        assert_eq!(read(&[0; BLOCK], whole.0), None);
        assert_eq!(read(b"key", across.0), None);
        let beyond = whole.0.moved_to(1, segment.size() as u32);
        assert_eq!(read(b"key", beyond), None);
    }

    #[test]
    fn block_is_cached_once_if_several_threads_load_it() {
        let (fs, _) = disk();
        let segment = segment(&fs, 1);
        let cache = cache_of(5 * BLOCK_COST);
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
