//! A leaf: up to [`LEAF_MAX`] keys in no order, changed in place by one writer while readers use
//! it.
//!
//! ```text
//!   cells   [ - | print|record, location | - | - | print|record, location | ... ]    a hash table: two words per key
//!   area    [ - | record key | record key | record | ... room ]   only ever appended to
//!   record  seq | segment, offset | length, stale | older record, key's place, key's length
//!
//!   print: the key's fingerprint      location: where the newest value is in the log
//! ```
//!
//! The writer appends a new key to the area, and then puts it into the first free cell, starting at
//! the one that its fingerprint selects. It appends a new version to the area, linked to the
//! previous version, and then makes the cell refer to it. Each change is published by one store of
//! one word, so point reads never wait and never see a part of a change. When compaction moves a
//! value, its new location is stored in the record, again as one word. Nothing else that they can
//! reach changes; scans also use the leaf's [`order`]. When cells or area are full, the leaf is
//! replaced by a compact copy; readers that hold the old leaf continue to use it.
//!
//! A batch that deletes many keys of a leaf would copy it several times. The leaf gets an
//! *extension* of its area instead, with room for a tombstone for each value.
//!
//! # Fast path of a point read
//!
//! Looking at a record is one more cache miss, and most reads only need the location of the newest
//! value. So the second word of the cell contains this location as a [`ValueLocation`]. The two
//! words need not be consistent: a cell belongs to the same key for the lifetime of the leaf, so
//! every location that a reader finds in the cell is, or was earlier, the location of the key's
//! newest value. Two checks remain. [`Leaf::newest`] of the whole leaf shows whether the reader may
//! see the value. The key that is stored before the value in the log shows whether the value
//! belongs to the requested key, or to another key with the same fingerprint. If a check fails, the
//! reader uses the record.

mod build;
mod copy;
mod memory;
mod order;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

pub(super) use self::build::LeafBuilder;
pub(super) use self::copy::Split;
pub(crate) use self::memory::entry_bytes;
pub(super) use self::memory::{PACKED_KEYS, packed_len};
pub(super) use self::order::Order;
use super::head::head_at;
use super::version::{Positions, ValueLocation, Version, Visibility};
use crate::Seq;
use crate::pool::Reservation;

/// Number of cells in the hash table of a leaf.
const CELLS: usize = 128;
/// Maximum number of keys in a leaf. The other cells of the hash table stay free, so every search
/// ends at a free cell.
pub(super) const LEAF_MAX: usize = CELLS * 7 / 8;
/// Number of keys in a leaf that was filled in ascending order. The other cells are for later keys
/// between them, so that these do not split the leaf at once.
pub(super) const LOADED_KEYS: usize = LEAF_MAX * 6 / 7;
/// Length of a version's record in a leaf, in words of 8 bytes, without the key.
const RECORD_WORDS: usize = 4;
// The words of a record that follow its sequence number; see the module's drawing.
const PLACE_WORD: u32 = 1;
const LENGTH_WORD: u32 = 2;
const LINKS_WORD: u32 = 3;
/// Maximum length of a key that is stored inside the leaf, in bytes. A longer key has its own
/// allocation.
const INLINE_KEY: usize = 64;
/// Special key length which means that the key is stored outside the leaf.
const LONG: u64 = 0xffff;
/// Number of bits for the position of a record in a leaf. Enough for `LEAF_MAX` keys, each with one
/// version per open snapshot.
const POSITION_BITS: u32 = 24;

/// Number of slots that a leaf gets for its first long key.
const FIRST_LONG_KEY_SLOTS: usize = 8;

/// The slots for the keys of a leaf that are longer than [`INLINE_KEY`].
type LongKeys = Box<[OnceLock<Bytes>]>;

/// Returns slots with `keys`, and with room for at least `room` further ones.
fn long_key_slots(keys: Vec<Bytes>, room: usize) -> LongKeys {
    let len = memory::filling_block::<OnceLock<Bytes>>(LEAF_MAX.min(keys.len() + room));
    let free = std::iter::repeat_with(OnceLock::new);
    keys.into_iter()
        .map(OnceLock::from)
        .chain(free)
        .take(len)
        .collect()
}

/// An entry of the leaf's hash table. Aligned so that it never spans two cache lines.
#[derive(Debug, Default)]
#[repr(align(16))]
struct Cell {
    /// The fingerprint of the key and the position of its newest record; position 0 after the key
    /// was removed. The whole word is 0 in a cell that was never used.
    word: AtomicU64,
    /// The [`ValueLocation`] of the newest version; 0 if there is none.
    location: AtomicU64,
}

/// A leaf of the index; see the [module](self).
#[derive(Debug)]
pub(crate) struct Leaf {
    /// The largest sequence number of any version in the leaf.
    newest: AtomicU64,
    /// Number of hash table cells in use, including cells whose key was removed. Changed only by
    /// the writer.
    count: AtomicU32,
    /// Number of hash table cells whose key was removed. Changed only by the writer.
    removed: AtomicU32,
    /// Number of words of `area` and `extension` in use. Changed only by the writer.
    used: AtomicU32,
    /// Upper bound for the number of keys whose newest version is a value and not a deletion.
    puts: AtomicU32,
    /// Stored inline: a pointer would cost every search another cache miss.
    cells: [Cell; CELLS],
    area: Box<[AtomicU64]>,
    /// The words that follow those of `area`. They hold only records, never keys.
    extension: OnceLock<Box<[AtomicU64]>>,
    /// Filled from the start. Most leaves have no long key, and never allocate the slots.
    long_keys: OnceLock<LongKeys>,
    /// Point reads do not need it, so they take no lock.
    order: Mutex<Order>,
    /// All that the leaf has allocated.
    memory: Reservation,
    /// Sum of the [`entry_bytes`] of its keys. Changed only by the writer.
    occupied: AtomicU32,
}

/// The error for a change for which the leaf has no room. The caller must replace the leaf first.
#[derive(Debug)]
pub(super) struct LeafFull;

/// The position of a version's record in the `area` of a leaf, in words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordAt(u32);

impl RecordAt {
    /// The position in a cell without a key. No record is stored there.
    const NONE: Self = Self(0);

    /// Returns the position of the record's word `nth` in the area.
    fn word(self, nth: u32) -> u32 {
        self.0 + nth
    }
}

/// Encodes a key's fingerprint and the position of its newest record as the first word of a hash
/// table cell.
fn cell_word(print: u32, record: RecordAt) -> u64 {
    u64::from(print) << 32 | u64::from(record.0)
}

/// Returns the indexes of the hash table cells in which a key with fingerprint `print` can be, in
/// the order of the search.
fn probe(print: u32) -> impl Iterator<Item = usize> {
    let start = print as usize;
    (start..start + CELLS).map(|at| at % CELLS)
}

/// Returns the bytes of a key as 64-bit numbers that sort like the bytes. The last number is padded
/// with zeros.
fn words_of(key: &[u8]) -> impl Iterator<Item = u64> + '_ {
    (0..key.len().div_ceil(8)).map(|nth| head_at(key, 8 * nth))
}

/// Computes a few bits of a key that distinguish most keys (fingerprints: Oukid et al., FPTree,
/// SIGMOD 2016, section 4.2).
///
/// The fingerprint contains the length of the key, if it is below 4095 bytes. Otherwise the fast
/// path of a point read could mistake the end of a longer key for the requested key: a client can
/// forge both the hash and the checksum.
pub(super) fn fingerprint(key: &[u8]) -> u32 {
    let fold = |hash: u64, word: u64| {
        let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ product >> 32
    };

    let mut hash = key.len() as u64;
    if key.len() <= INLINE_KEY {
        hash = words_of(key).fold(hash, fold);
    } else {
        let ends = [&key[..INLINE_KEY / 2], &key[key.len() - INLINE_KEY / 2..]];
        hash = ends.into_iter().flat_map(words_of).fold(hash, fold);
    }

    // Only the highest bits of a product depend on all bits of its factors.
    let hash = (fold(hash, 0) >> 45) as u32;
    // Set the highest bit, so that the fingerprint is never 0: 0 marks a cell that was never used.
    hash | (key.len().min(0xfff) as u32) << 19 | 1 << 31
}

/// The last 64 bits of a record: the older record's position, the key's position, and the key's
/// length.
#[derive(Debug, Clone, Copy)]
struct Links {
    older: Option<RecordAt>,
    key_at: u32,
    key_len: u64,
}

impl Links {
    fn word(self) -> u64 {
        let older = self.older.map_or(0, |older| older.0);
        u64::from(older) << (POSITION_BITS + 16) | u64::from(self.key_at) << 16 | self.key_len
    }

    fn from_word(word: u64) -> Self {
        let mask = (1 << POSITION_BITS) - 1;
        let older = (word >> (POSITION_BITS + 16)) as u32;
        Self {
            older: (older != 0).then_some(RecordAt(older)),
            key_at: (word >> 16) as u32 & mask,
            key_len: word & LONG,
        }
    }
}

/// Methods for readers.
impl Leaf {
    /// Returns the number of keys in the leaf.
    pub(super) fn len(&self) -> usize {
        (self.count.load(Ordering::Relaxed) - self.removed.load(Ordering::Relaxed)) as usize
    }

    #[inline]
    fn slot(&self, at: u32) -> &AtomicU64 {
        let at = at as usize;
        self.area
            .get(at)
            .unwrap_or_else(|| self.slot_in_extension(at))
    }

    #[cold]
    fn slot_in_extension(&self, at: usize) -> &AtomicU64 {
        &self.extension()[at - self.area.len()]
    }

    #[inline]
    fn extension(&self) -> &[AtomicU64] {
        self.extension.get().map_or(&[], |words| words)
    }

    #[inline]
    fn word(&self, at: u32) -> u64 {
        self.slot(at).load(Ordering::Relaxed)
    }

    #[inline]
    fn links(&self, record: RecordAt) -> Links {
        Links::from_word(self.word(record.word(LINKS_WORD)))
    }

    /// Returns the index of the hash table cell of `key`, and the key's newest record. `print` is
    /// the fingerprint of `key`.
    pub(super) fn find(&self, key: &[u8], print: u32) -> Option<(usize, RecordAt)> {
        for at in probe(print) {
            let word = self.cells[at].word.load(Ordering::Acquire);
            let record = RecordAt(word as u32);
            if word == 0 {
                return None;
            }
            if (word >> 32) as u32 == print && record != RecordAt::NONE && self.has_key(record, key)
            {
                return Some((at, record));
            }
        }
        None
    }

    /// Returns the location of the newest value for a fingerprint. The caller must verify the key,
    /// because fingerprints can collide. Returns `None` if no location is stored, or if the
    /// leaf has versions newer than `seq`.
    pub(super) fn location(&self, print: u32, seq: Seq) -> Option<ValueLocation> {
        for at in probe(print) {
            let cell = &self.cells[at];
            let word = cell.word.load(Ordering::Acquire);
            if (word >> 32) as u32 == print && word as u32 != 0 {
                let location = ValueLocation::from_word(cell.location.load(Ordering::Acquire))?;
                // Load `newest` after `location`, because the writer stores `newest` first.
                return (self.newest.load(Ordering::Acquire) <= seq).then_some(location);
            }
            if word == 0 {
                return None;
            }
        }
        None
    }

    /// Returns true if a reader certainly finds no value in this leaf. Scans use it to skip deleted
    /// keys.
    pub(super) fn shows_nothing(&self, visibility: Visibility) -> bool {
        // Load `puts` first: the writer updates `newest` before it subtracts the last value from
        // `puts`.
        let puts = self.puts.load(Ordering::Acquire);
        let newest = self.newest.load(Ordering::Acquire);
        (puts == 0 && newest <= visibility.seq) || newest < visibility.cleared_at
    }

    /// Returns true if a reader certainly finds a value in each of `cells`. Reads no record.
    pub(super) fn shows_all(&self, cells: &[u8], visibility: Visibility) -> bool {
        let has_location = |&cell: &u8| {
            self.cells[usize::from(cell)]
                .location
                .load(Ordering::Acquire)
                != 0
        };
        // Load `newest` last, as in `Leaf::location`.
        visibility.cleared_at == 0
            && cells.iter().all(has_location)
            && self.newest.load(Ordering::Acquire) <= visibility.seq
    }

    /// Returns true if the newest version of a key may be a value.
    pub(super) fn has_values(&self) -> bool {
        self.puts.load(Ordering::Relaxed) > 0
    }

    /// Returns the largest sequence number of any version in the leaf.
    pub(super) fn newest(&self) -> Seq {
        self.newest.load(Ordering::Relaxed)
    }

    /// Loads the first hash table cell for the fingerprint `print` into the processor's cache, and
    /// also the field `used`.
    pub(super) fn warm_cell(&self, print: u32) {
        let cell = &self.cells[print as usize % CELLS];
        std::hint::black_box(cell.word.load(Ordering::Relaxed));
        std::hint::black_box(self.used.load(Ordering::Relaxed));
    }

    /// Returns the record that probably belongs to the fingerprint `print`, without reading it.
    pub(super) fn probable_record(&self, print: u32) -> RecordAt {
        let words = probe(print).map(|at| self.cells[at].word.load(Ordering::Acquire));
        let mut used = words.take_while(|&word| word != 0);
        let found = used.find(|word| (word >> 32) as u32 == print);
        found.map_or(RecordAt::NONE, |word| RecordAt(word as u32))
    }

    /// Loads into the processor's cache `record`, its key, and the memory for the next new record.
    pub(super) fn warm_record(&self, record: RecordAt) {
        let load = |at: u32| {
            let word = self.area.get(at as usize);
            std::hint::black_box(word.map_or(0, |word| word.load(Ordering::Relaxed)))
        };

        load(self.used.load(Ordering::Relaxed));
        load(record.0);
        let links = Links::from_word(load(record.word(LINKS_WORD)));
        load(links.key_at);
    }

    /// Returns the newest record of `key`, whose fingerprint is `print`.
    pub(super) fn newest_record(&self, key: &[u8], print: u32) -> Option<RecordAt> {
        self.find(key, print).map(|(_, record)| record)
    }

    /// Returns the newest record of the key in the hash table cell `cell`; `None` if the key was
    /// removed.
    pub(super) fn newest_in(&self, cell: u8) -> Option<RecordAt> {
        let word = self.cells[usize::from(cell)].word.load(Ordering::Acquire);
        Some(RecordAt(word as u32)).filter(|&record| record != RecordAt::NONE)
    }

    fn fingerprint_in(&self, cell: u8) -> u32 {
        (self.cells[usize::from(cell)].word.load(Ordering::Relaxed) >> 32) as u32
    }

    fn has_key(&self, record: RecordAt, key: &[u8]) -> bool {
        let Links {
            key_at, key_len, ..
        } = self.links(record);
        if key_len == LONG {
            return self.long_key(key_at) == key;
        }

        let stored = self.area[key_at as usize..].iter();
        key_len == key.len() as u64
            && words_of(key)
                .zip(stored)
                .all(|(word, stored)| word == stored.load(Ordering::Relaxed))
    }

    fn long_key(&self, key_at: u32) -> &Bytes {
        let at = self.word(key_at) as usize;
        let key = self.long_keys.get().and_then(|slots| slots[at].get());
        key.expect("a long key is stored before its record is published")
    }

    /// Returns the key of `record`. A long key is shared, not copied.
    pub(super) fn key(&self, record: RecordAt) -> Bytes {
        let links = self.links(record);
        if links.key_len == LONG {
            return self.long_key(links.key_at).clone();
        }
        self.with_key(record, Bytes::copy_from_slice)
    }

    /// Calls `read` with the key of `record`, without allocating.
    pub(super) fn with_key<T>(&self, record: RecordAt, read: impl FnOnce(&[u8]) -> T) -> T {
        let links = self.links(record);
        if links.key_len == LONG {
            return read(self.long_key(links.key_at));
        }

        let mut buffer = [0; INLINE_KEY];
        let (words, _) = buffer.as_chunks_mut();
        for (bytes, word) in words.iter_mut().zip(self.key_words(links)) {
            *bytes = word.to_be_bytes();
        }
        read(&buffer[..links.key_len as usize])
    }

    /// Returns the [`words_of`] a key that is not long.
    #[inline]
    fn key_words(&self, links: Links) -> impl Iterator<Item = u64> {
        let words = &self.area[links.key_at as usize..][..links.key_len.div_ceil(8) as usize];
        words.iter().map(|word| word.load(Ordering::Relaxed))
    }

    #[inline(always)]
    pub(super) fn version(&self, record: RecordAt) -> Version {
        let place = self.slot(record.word(PLACE_WORD)).load(Ordering::Acquire);
        let seq = self.word(record.0);
        let len = self.word(record.word(LENGTH_WORD));
        Version::from_words([seq, place, len])
    }

    /// Returns the number of superseded put records of the key on disk. A tombstone can be dropped
    /// only when it is 0.
    fn stale(&self, record: RecordAt) -> u32 {
        self.word(record.word(LENGTH_WORD)) as u32
    }

    /// Returns `record` and the records of the key's older versions, newest first.
    fn chain(&self, record: RecordAt) -> impl Iterator<Item = RecordAt> + '_ {
        std::iter::successors(Some(record), |&record| self.links(record).older)
    }

    /// Returns the versions older than `newest` that readers at `positions` can still see, newest
    /// first.
    fn visible_older_versions<'a>(
        &'a self,
        newest: RecordAt,
        positions: &'a Positions,
    ) -> impl Iterator<Item = Version> + 'a {
        let mut before = self.version(newest).seq;
        let older = self.chain(newest).skip(1);
        older
            .map(|record| self.version(record))
            .filter(move |version| {
                let until = std::mem::replace(&mut before, version.seq);
                positions.any_in(version.seq, until)
            })
    }

    /// Returns the versions of the key whose newest record is `record`, newest first.
    pub(super) fn versions(&self, record: RecordAt) -> impl Iterator<Item = Version> + '_ {
        self.chain(record).map(|record| self.version(record))
    }

    /// Returns the newest version at or before `seq` of the key whose newest record is `record`.
    #[inline(always)]
    pub(super) fn visible_at(&self, mut record: RecordAt, seq: Seq) -> Option<Version> {
        while self.word(record.0) > seq {
            record = self.links(record).older?;
        }
        Some(self.version(record))
    }
}

/// Methods for the single writer, which change the leaf in place.
impl Leaf {
    /// Makes `version` the newest version of `key` and returns the previous one.
    pub(super) fn set(
        &self,
        key: &[u8],
        print: u32,
        version: Version,
    ) -> Result<Option<Version>, LeafFull> {
        let Some((at, old)) = self.find(key, print) else {
            self.insert(key, print, version)?;
            return Ok(None);
        };
        self.supersede(at, old, version).map(Some)
    }

    /// Works like [`Leaf::set`] for the key in cell `at`, whose newest record is `old`.
    pub(super) fn supersede(
        &self,
        at: usize,
        old: RecordAt,
        version: Version,
    ) -> Result<Version, LeafFull> {
        let before = self.version(old);
        let links = self.links(old);
        let stale = self.stale(old) + u32::from(before.is_put());
        // If a batch changes a key twice, readers must not see the first change.
        let older = if before.seq == version.seq {
            links.older
        } else {
            Some(old)
        };

        let record = self.append(RECORD_WORDS, self.area.len() + self.extension().len())?;
        self.write(record, version, stale, Links { older, ..links });
        self.publish(at, self.fingerprint_in(at as u8), record, version);
        if before.is_put() {
            self.add_puts(-1);
        }
        Ok(before)
    }

    /// Adds room for a tombstone for each value, unless the leaf already has an extension.
    pub(super) fn extend(&self) {
        self.extension.get_or_init(|| {
            let words = RECORD_WORDS * self.puts.load(Ordering::Relaxed) as usize;
            let extension: Box<[_]> = (0..words).map(|_| AtomicU64::default()).collect();
            self.memory.grow(memory::block_of(&extension));
            extension
        });
    }

    /// Adds a key that the leaf does not contain.
    fn insert(&self, key: &[u8], print: u32, version: Version) -> Result<(), LeafFull> {
        let count = self.count.load(Ordering::Relaxed);
        if count as usize == LEAF_MAX {
            return Err(LeafFull);
        }

        let record = self.append(record_words(key.len()), self.area.len())?;
        let key_at = record.0 + RECORD_WORDS as u32;
        let key_len = if key.len() > INLINE_KEY {
            let at = self.add_long_key(key)?;
            self.area[key_at as usize].store(at as u64, Ordering::Relaxed);
            LONG
        } else {
            for (at, word) in words_of(key).enumerate() {
                self.area[key_at as usize + at].store(word, Ordering::Relaxed);
            }
            key.len() as u64
        };

        let links = Links {
            older: None,
            key_at,
            key_len,
        };
        self.write(record, version, 0, links);

        let free = probe(print).find(|&at| self.cells[at].word.load(Ordering::Relaxed) == 0);
        let free = free.expect("there are more cells than keys");
        self.publish(free, print, record, version);
        self.count.store(count + 1, Ordering::Relaxed);
        self.add_occupied(entry_bytes(key.len()) as i32);

        let mut order = self.order.lock();
        order.push(free as u8);
        order.last_added = Some(free as u8);
        Ok(())
    }

    /// Stores a key that is too long for the area, and returns the index of its slot.
    fn add_long_key(&self, key: &[u8]) -> Result<usize, LeafFull> {
        let slots = self.long_keys.get_or_init(|| {
            let slots = long_key_slots(Vec::new(), FIRST_LONG_KEY_SLOTS);
            self.memory.grow(memory::block_of(&slots));
            slots
        });

        let at = slots.partition_point(|slot| slot.get().is_some());
        let slot = slots.get(at).ok_or(LeafFull)?;
        slot.get_or_init(|| Bytes::copy_from_slice(key));
        self.memory.grow(memory::long_key_bytes(key.len()));
        Ok(at)
    }

    /// Makes `record` visible to readers as the newest record of hash table cell `at`. The record
    /// must be completely written.
    fn publish(&self, at: usize, print: u32, record: RecordAt, version: Version) {
        // Keep the order of these stores, because [`Leaf::shows_nothing`] and [`Leaf::location`]
        // read the fields without a lock.
        if version.is_put() {
            self.add_puts(1);
        }
        self.newest
            .store(self.newest().max(version.seq), Ordering::Release);
        self.cells[at]
            .location
            .store(ValueLocation::word(version), Ordering::Release);
        self.cells[at]
            .word
            .store(cell_word(print, record), Ordering::Release);
    }

    /// Changes `puts`. There is only one writer, so it needs no atomic addition, which is slow.
    fn add_puts(&self, change: i32) {
        let puts = self.puts.load(Ordering::Relaxed);
        self.puts
            .store(puts.wrapping_add_signed(change), Ordering::Release);
    }

    fn add_occupied(&self, change: i32) {
        let occupied = self.occupied.load(Ordering::Relaxed);
        self.occupied
            .store(occupied.wrapping_add_signed(change), Ordering::Relaxed);
    }

    /// Takes the next `words` unused words, which must lie before position `end`.
    fn append(&self, words: usize, end: usize) -> Result<RecordAt, LeafFull> {
        let used = self.used.load(Ordering::Relaxed);
        if used as usize + words > end {
            return Err(LeafFull);
        }
        self.used.store(used + words as u32, Ordering::Relaxed);
        Ok(RecordAt(used))
    }

    fn write(&self, record: RecordAt, version: Version, stale: u32, links: Links) {
        let [seq, place, len] = version.words(stale);
        for (at, word) in [seq, place, len, links.word()].into_iter().enumerate() {
            self.slot(record.word(at as u32))
                .store(word, Ordering::Relaxed);
        }
    }

    /// Changes the location of version `from` of a key. Returns whether `from` is the key's newest
    /// version; `None` if `from` does not exist.
    pub(super) fn relocate(
        &self,
        key: &[u8],
        print: u32,
        from: Version,
        to: Version,
    ) -> Option<bool> {
        let (at, newest) = self.find(key, print)?;
        let record = self
            .chain(newest)
            .find(|&record| self.version(record) == from)?;

        let [_, place, _] = to.words(0);
        self.slot(record.word(PLACE_WORD))
            .store(place, Ordering::Release);
        if record == newest {
            self.cells[at]
                .location
                .store(ValueLocation::word(to), Ordering::Release);
        }
        Some(record == newest)
    }

    /// Subtracts one from the number of a key's superseded put records on disk. Returns the new
    /// number.
    pub(super) fn forget_stale(&self, newest: RecordAt) -> u32 {
        let stale = self.stale(newest).saturating_sub(1);
        let [_, _, len] = self.version(newest).words(stale);
        self.slot(newest.word(LENGTH_WORD))
            .store(len, Ordering::Relaxed);
        stale
    }

    /// Removes `key`, whose fingerprint is `print`. Returns whether the leaf contained the key.
    /// Readers that have already found the key's record can still use it.
    pub(super) fn remove(&self, key: &[u8], print: u32) -> bool {
        let Some((at, record)) = self.find(key, print) else {
            return false;
        };

        self.order.lock().remove(at as u8);
        self.cells[at].location.store(0, Ordering::Release);
        self.cells[at]
            .word
            .store(cell_word(print, RecordAt::NONE), Ordering::Release);

        if self.version(record).is_put() {
            self.add_puts(-1);
        }
        self.removed.fetch_add(1, Ordering::Relaxed);
        self.add_occupied(-(entry_bytes(key.len()) as i32));
        true
    }
}

/// Returns the number of 8-byte words that a record and its key of `len` bytes need in a leaf.
pub(super) fn record_words(len: usize) -> usize {
    RECORD_WORDS + stored_key_words(if len > INLINE_KEY { LONG } else { len as u64 })
}

/// Returns the number of 8-byte words that a key needs in a leaf. `len` is the length stored in its
/// record.
fn stored_key_words(len: u64) -> usize {
    match len {
        LONG => 1,
        len => len.div_ceil(8) as usize,
    }
}
