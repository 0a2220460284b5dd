//! The read path: from a key to its version, and from there to its value.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::cache;
use super::format::put_len;
use super::index::{Found, Index, LeafView, ValueLocation, Version};
use super::segment::segment_path;
use super::shared::EngineInner;
use crate::mutex::lock;
use crate::{Direction, Entries, Error, KeyRange, Keys, Reader, Result, Seq, Usage};

/// Number of keys that are prefetched together. Each key borrows a leaf from arc-swap, which has
/// eight fast slots for this per thread. The path to the leaves needs two.
const PREFETCH_GROUP: usize = 6;
/// Number of keys from which prefetching saves more time than it takes. A smaller index stays in
/// the processor's cache.
const PREFETCH_FROM_KEYS: u64 = 10_000;

impl EngineInner {
    /// Returns the newest value of `key` at the position that `at` returns.
    pub(super) fn get(&self, key: &[u8], at: impl Fn() -> Seq) -> Result<Option<Bytes>> {
        self.signal.count_read();

        let mut found = self.index.find(key, &at, || self.visible());
        let mut missed = None;
        loop {
            let value = match found {
                Some(Found::ValueLocation(location)) => self.fetch_location(key, location)?,
                Some(Found::Version(version)) if version.is_put() => self.fetch(key, &version)?,
                _ => return Ok(None),
            };
            if value.is_some() {
                return Ok(value);
            }

            // Compaction may have moved the value after the look-up, or `fetch_location` could not
            // find the value by its short location: look up the full version. If the
            // index returns the same version twice, its segment is missing, because a
            // segment is removed only after the index no longer refers to it.
            let version = self.index.get(key, &at);
            if version == missed
                && let Some(version) = version
            {
                return Err(self.no_segment(&version));
            }
            missed = version;
            found = version.map(Found::Version);
        }
    }

    fn no_segment(&self, version: &Version) -> Error {
        let what = "the index refers to a value in this segment, but the segment is missing";
        Error::corrupt(
            &segment_path(&self.dir, version.segment),
            version.offset.into(),
            what,
        )
    }

    /// Returns the value at `location`; `None` if the caller must look up the full version of `key`
    /// to find its value.
    #[inline]
    fn fetch_location(&self, key: &[u8], location: ValueLocation) -> Result<Option<Bytes>> {
        let read = self.segments.read(location.segment, |segment| {
            self.cache.read_location(segment, key, location)
        });
        if let Err(error) = &read {
            self.record_damage(error);
        }
        Ok(read?.flatten())
    }

    /// Returns the value of `version`; `None` if compaction has moved the record and removed the
    /// segment.
    fn fetch(&self, key: &[u8], version: &Version) -> Result<Option<Bytes>> {
        // Acknowledged frames are already in their files.
        if version.seq > self.visible()
            && let Some(value) = self.ring.read_value(version)
        {
            return Ok(Some(value));
        }

        let read = self.segments.read(version.segment, |segment| {
            self.cache.read_value(segment, key, version)
        });
        read.map_err(|error| {
            let plain = error.clone().with_damaged_value(None);
            self.record_damage(&plain);
            if self.options.returns_damaged_values {
                error
            } else {
                plain
            }
        })
    }
}

/// The batches that a view shows.
#[derive(Debug)]
pub(super) enum Position {
    /// All acknowledged batches are visible.
    Visible,
    /// All applied batches are visible.
    Applied,
    /// All batches up to a fixed position are visible. Compaction keeps their versions while the
    /// [`Pin`] exists.
    Pinned(Pin),
}

/// A [`Reader`] that sees the engine's content up to a certain batch.
#[derive(Debug)]
pub(super) struct View {
    pub(super) shared: Arc<EngineInner>,
    pub(super) position: Position,
}

impl View {
    fn at(&self) -> Seq {
        match &self.position {
            Position::Visible => self.shared.visible(),
            Position::Applied => self.shared.applied(),
            Position::Pinned(pin) => pin.seq,
        }
    }

    /// Keeps the versions that this view shows now, until the returned [`Pin`] is dropped.
    fn pin(&self) -> Pin {
        Pin::new(&self.shared, || self.at())
    }
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.shared.get(key, || self.at())
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let pin = self.pin();
        keys.iter()
            .map(|key| self.shared.get(key, || pin.seq))
            .collect()
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        let version = self.shared.index.get(key, || self.at());
        Ok(version.is_some_and(|version| version.is_put()))
    }

    /// A point read waits for memory twice: for the cell of the index, and for the cached value.
    /// For a group of keys, these waits overlap (Chen et al., *Improving Hash Join Performance
    /// through Prefetching*, ICDE 2004, section 4).
    fn prefetch(&self, keys: &[&[u8]]) {
        if self.shared.counters.keys.load(Ordering::Relaxed) < PREFETCH_FROM_KEYS {
            return;
        }
        for keys in keys.chunks(PREFETCH_GROUP).filter(|keys| keys.len() > 1) {
            let locations = self.shared.index.probable_locations::<PREFETCH_GROUP>(keys);
            cache::warm(&self.shared.segments, locations);
        }
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        let version = self.shared.index.get(key, || self.at());
        Ok(version.and_then(|version| version.value_len()))
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let pin = self.pin();
        let mut scan = Scan::new(range, direction);
        Box::new(std::iter::from_fn(move || {
            let shared = &pin.shared;
            let item = scan.next_put(&shared.index, pin.seq)?;
            let value = match shared.fetch(&item.key, &item.version) {
                Ok(None) => shared.get(&item.key, || pin.seq),
                found => found,
            };
            // The pin keeps this version, so its value exists, even if compaction has moved it.
            let value = value.map(|value| (item.key, value.unwrap_or_default()));
            Some(value)
        }))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let pin = self.pin();
        let mut scan = Scan::new(range, direction);
        Box::new(std::iter::from_fn(move || {
            let item = scan.next_put(&pin.shared.index, pin.seq)?;
            Some(Ok(item.key))
        }))
    }

    fn approximate_size(&self, range: &KeyRange) -> Result<u64> {
        let seq = self.at();
        let mut scan = Scan::new(range, Direction::Forward);
        let mut total = 0;
        while let Some(item) = scan.next_put(&self.shared.index, seq) {
            total += put_len(item.key.len(), item.version.value_len().unwrap_or(0));
        }
        Ok(total)
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        let writer = lock(&self.shared.writer);
        if self.at() == self.shared.applied() {
            return Ok(writer.columns.get(column));
        }
        drop(writer);

        let pin = self.pin();
        let mut scan = Scan::new(&KeyRange::prefix(&[column]), Direction::Forward);
        let mut usage = Usage::default();
        while let Some(item) = scan.next_put(&self.shared.index, pin.seq) {
            usage.change(&item.key, None, item.version.value_len());
        }
        Ok(usage)
    }
}

/// A key that a scan has reached, and its version.
#[derive(Debug)]
pub(super) struct ScanItem {
    pub(super) key: Bytes,
    pub(super) version: Version,
}

/// A walk over the index in key order. It holds one leaf at a time, so it needs little memory and
/// does not block writers.
pub(super) struct Scan {
    range: KeyRange,
    direction: Direction,
    leaf: Option<LeafView>,
    /// Forward: index of the next key in the leaf. Reverse: index of the next key plus one.
    at: usize,
    /// The key at which the walk continues after this leaf; `None` at the end.
    next: Option<Box<[u8]>>,
    started: bool,
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan")
            .field("range", &self.range)
            .finish_non_exhaustive()
    }
}

impl Scan {
    pub(super) fn new(range: &KeyRange, direction: Direction) -> Self {
        Self {
            range: range.clone(),
            direction,
            leaf: None,
            at: 0,
            next: None,
            // The scan of an empty range ends immediately.
            started: range.is_empty(),
        }
    }

    /// Returns the next key that has a value at `seq`.
    pub(super) fn next_put(&mut self, index: &Index, seq: Seq) -> Option<ScanItem> {
        loop {
            let leaf = self.leaf.take().or_else(|| self.load_next(index, seq))?;
            while let Some(at) = self.advance(&leaf) {
                let version = leaf.visible_at(at, seq).filter(Version::is_put);
                if let Some(version) = version {
                    let key = leaf.key(at);
                    self.leaf = Some(leaf);
                    return Some(ScanItem { key, version });
                }
            }
        }
    }

    fn advance(&mut self, leaf: &LeafView) -> Option<usize> {
        match self.direction {
            Direction::Forward => {
                let at = self.at;
                self.at += 1;
                (at < leaf.len()).then_some(at)
            }
            Direction::Reverse => {
                self.at = self.at.checked_sub(1)?;
                Some(self.at)
            }
        }
    }

    /// Returns the next leaf of the walk, and moves to its first key in the walk's direction.
    fn load_next(&mut self, index: &Index, seq: Seq) -> Option<LeafView> {
        let from = if self.started {
            Some(self.next.take()?)
        } else {
            self.first_bound()
        };
        self.started = true;

        let (leaf, next) = match self.direction {
            Direction::Forward => {
                let from = from.unwrap_or_default();
                let (leaf, next) = index.leaf_from(&from, &self.range, seq);
                self.at = leaf.lower_bound(&from);
                (leaf, next)
            }
            Direction::Reverse => {
                let (leaf, next) = index.leaf_before(from.as_deref(), &self.range, seq);
                self.at = from.map_or(leaf.len(), |before| leaf.lower_bound(&before));
                (leaf, next)
            }
        };

        // Continue with the next leaf only if its bound shows that it can contain keys of the
        // range.
        self.next = next.filter(|next| !self.range.is_passed(next, self.direction));
        Some(leaf)
    }

    /// Returns the bound at which the walk starts. Forward: the first key that can be in the range.
    /// Reverse: the first key beyond it; `None` for no bound.
    fn first_bound(&self) -> Option<Box<[u8]>> {
        let bound = match self.direction {
            Direction::Forward => &self.range.start,
            Direction::Reverse => &self.range.end,
        };
        match (bound, self.direction) {
            (Bound::Unbounded, _) => None,
            (Bound::Included(key), Direction::Reverse) => Some([key, &[0][..]].concat().into()),
            (Bound::Included(key) | Bound::Excluded(key), _) => Some(key[..].into()),
        }
    }
}

/// The registration of a reader at position `seq`. Until it is dropped, all versions that a reader
/// sees at this position are kept and can be read.
#[derive(Debug)]
pub(super) struct Pin {
    pub(super) shared: Arc<EngineInner>,
    pub(super) seq: Seq,
}

impl Pin {
    pub(super) fn new(shared: &Arc<EngineInner>, position: impl FnOnce() -> Seq) -> Self {
        let seq = shared.snapshots.register(position);
        Self {
            shared: Arc::clone(shared),
            seq,
        }
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.shared.snapshots.release(self.seq);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap};
    use std::path::Path;

    use super::super::index::fingerprint_of;
    use super::super::{LogEngine, Options};
    use super::Scan;
    use crate::file::fault::FaultFs;
    use crate::{Batch, Direction, Durability, Engine, Error, KeyRange, Reader, Seq};

    /// Returns two keys of equal length whose fingerprints are the same.
    fn twins() -> [Vec<u8>; 2] {
        let mut seen = HashMap::new();
        (0u64..)
            .find_map(|n| {
                let key = n.to_be_bytes().to_vec();
                let other = seen.insert(fingerprint_of(&key), key.clone())?;
                Some([other, key])
            })
            .expect("there are more keys than fingerprints")
    }

    fn open() -> LogEngine {
        let options = Options {
            reserve_bytes: 0,
            background: false,
            files: std::sync::Arc::new(FaultFs::new()),
            ..Options::default()
        };
        LogEngine::open(Path::new("/data"), options).unwrap()
    }

    #[test]
    fn reading_a_value_from_a_missing_segment_is_an_error() {
        let engine = open();
        engine.put(b"key", b"value").unwrap();
        engine.sync().unwrap();
        let shared = &engine.shared;
        let segment = shared.segments.all()[0].id();
        shared.segments.remove(segment);
        let error = shared.get(b"key", || shared.visible()).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "{error}");
        assert_eq!(shared.get(b"other", || shared.visible()).unwrap(), None);
    }

    #[test]
    fn segment_that_is_removed_during_a_read_is_not_an_error() {
        let engine = open();
        let segments = &engine.shared.segments;
        let files = &engine.shared.options.files;
        let read = segments.read(1, |segment| {
            segment.close_file(files);
            segments.remove(1);
            files.remove(&segment.path).unwrap();
            segment.read_all()
        });
        assert_eq!(read.unwrap(), None);
    }

    #[test]
    fn scan_of_a_short_range_reads_no_index_leaves_beyond_it() {
        let engine = open();
        let mut batch = Batch::new();
        for n in 0..5000_u32 {
            batch.put(n.to_be_bytes().to_vec(), b"value".to_vec());
        }
        engine.write(&batch).unwrap();
        let [start, end] = [2000_u32, 2002].map(|n| n.to_be_bytes().to_vec());
        for direction in [Direction::Forward, Direction::Reverse] {
            let range = KeyRange::half_open(start.clone(), end.clone());
            let mut scan = Scan::new(&range, direction);
            let mut leaves = BTreeSet::new();
            let mut keys = 0;
            while scan.next_put(&engine.shared.index, Seq::MAX).is_some() {
                keys += 1;
                leaves.insert(scan.next.clone());
            }
            assert_eq!(keys, 2);
            assert!(scan.next.is_none() && leaves.len() <= 2, "{leaves:?}");
        }
    }

    #[test]
    fn scans_do_not_copy_long_keys() {
        let engine = open();
        engine.put(&[b'k'; 60_000], b"value").unwrap();
        let [one, other] = [Direction::Forward, Direction::Reverse].map(|direction| {
            let mut keys = engine.scan_keys(&KeyRange::all(), direction);
            keys.next().unwrap().unwrap()
        });
        assert_eq!(one.as_ptr(), other.as_ptr());
    }

    #[test]
    fn scan_skips_index_leaves_in_which_all_keys_are_deleted() {
        let engine = open();
        let mut keys = (0..5000_u32).map(u32::to_be_bytes);
        // Write and delete a few keys at a time, as transactions do with their locks.
        while let Some(first) = keys.next() {
            let some: Vec<_> = std::iter::once(first)
                .chain(keys.by_ref().take(99))
                .collect();
            let mut puts = Batch::new();
            let mut deletes = Batch::new();
            for key in some {
                puts.put(key.to_vec(), b"value".to_vec());
                deletes.delete(key.to_vec());
            }
            engine.write(&puts).unwrap();
            engine.write(&deletes).unwrap();
        }
        engine.put(&2500_u32.to_be_bytes(), b"value").unwrap();
        let index = &engine.shared.index;
        for direction in [Direction::Forward, Direction::Reverse] {
            let mut leaves = 0;
            let mut keys = 0;
            let mut scan = Scan::new(&KeyRange::all(), direction);
            while let Some(leaf) = scan.load_next(index, engine.shared.visible()) {
                leaves += 1;
                keys += leaf.len();
            }
            assert!((1..200).contains(&keys), "{keys} keys");
            // The scan visits the leaf with the value and a few leaves before and after it, not all
            // leaves of the index.
            assert!((1..8).contains(&leaves), "{leaves} leaves");
        }
    }

    #[test]
    fn key_is_not_mistaken_for_the_end_of_a_longer_key() {
        // The checksum of this prefix is 0, and the prefix does not change the hash of the key.
        let forged = b"\xa3\xcb*n\x02w\x89\xe0\xae\x0cJ\xca";
        let prefix = [&[b'.'; 24][..], forged, &[b'.'; 44]].concat();
        let engine = open();
        let key = [&prefix[..], b"admin"].concat();
        engine.put(&key, b"forged").unwrap();
        assert_eq!(engine.get(b"admin").unwrap(), None);
    }

    /// Neighbouring keys are in the same leaf. If their fingerprints are equal, reads are correct
    /// but slow.
    #[test]
    fn keys_that_differ_only_in_their_last_byte_have_different_fingerprints() {
        for len in 0..40 {
            let key = |last| [vec![b'k'; len], vec![last]].concat();
            let prints: BTreeSet<_> = (0..=255).map(|last| fingerprint_of(&key(last))).collect();
            assert!(prints.len() > 250, "{} after {len} bytes", prints.len());
        }
    }

    #[test]
    fn keys_with_equal_fingerprints_have_separate_values() {
        let engine = open();
        let [one, other] = twins();
        engine.put(&one, b"1").unwrap();
        engine.sync().unwrap();
        assert_eq!(engine.get(&one).unwrap().unwrap(), "1");
        assert_eq!(engine.get(&other).unwrap(), None);
        engine.put(&other, b"2").unwrap();
        engine.sync().unwrap();
        assert_eq!(engine.get(&one).unwrap().unwrap(), "1");
        assert_eq!(engine.get(&other).unwrap().unwrap(), "2");
        engine.write(Batch::new().delete(one.clone())).unwrap();
        assert_eq!(engine.get(&one).unwrap(), None);
        assert_eq!(engine.get(&other).unwrap().unwrap(), "2");
    }
}
