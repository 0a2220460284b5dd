//! Builds a leaf, from keys in order or from the records of another leaf.

use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::super::version::{Positions, Version};
use super::memory::{FIXED_BYTES, block_of, entry_bytes, filling_block, long_key_bytes};
use super::{
    CELLS, Cell, INLINE_KEY, LONG, Leaf, Links, Order, POSITION_BITS, RECORD_WORDS, RecordAt,
    ValueLocation, cell_word, fingerprint, long_key_slots, probe, record_words, stored_key_words,
    words_of,
};
use crate::Seq;
use crate::pool::{MemoryPool, Part, Pressure, Reservation};

/// Number of additional keys for which a new leaf has memory while the index is near its ceiling.
const SCARCE_ROOM: usize = 3;

/// A builder of a leaf; takes one key at a time.
#[derive(Debug)]
pub(in crate::kvs::index) struct LeafBuilder {
    cells: [Cell; CELLS],
    order: Order,
    puts: u32,
    newest: Seq,
    area: Vec<AtomicU64>,
    long_keys: Vec<Bytes>,
    /// Minimum number of unused words in the finished leaf.
    room_words: usize,
    /// Minimum number of unused slots for long keys, if the leaf has such keys.
    room_keys: usize,
    occupied: u64,
    memory: Reservation,
}

impl LeafBuilder {
    /// Creates a builder for about `keys` keys, whose total size is `words` times 8 bytes. Leaves
    /// space for `room` more keys of similar size, or for a few if the `pool` is nearly full.
    pub(super) fn new(pool: &Arc<MemoryPool>, keys: usize, words: usize, room: usize) -> Self {
        let usual_words = words.div_ceil(keys.max(1));
        let (room_keys, room_words) = match pool.pressure() {
            Pressure::Low => (room, (usual_words * room).max(words / 8)),
            _ => (SCARCE_ROOM, usual_words * SCARCE_ROOM),
        };
        let room_words = room_words.max(record_words(INLINE_KEY));
        Self::with_room(pool, words, room_keys, room_words)
    }

    /// Creates a builder for keys whose total size is `words` times 8 bytes, and plans no room.
    pub(in crate::kvs::index) fn packed(pool: &Arc<MemoryPool>, words: usize) -> Self {
        Self::with_room(pool, words, 0, 0)
    }

    fn with_room(
        pool: &Arc<MemoryPool>,
        words: usize,
        room_keys: usize,
        room_words: usize,
    ) -> Self {
        let mut builder = Self {
            cells: std::array::from_fn(|_| Cell::default()),
            order: Order::default(),
            puts: 0,
            newest: 0,
            area: Vec::with_capacity(filling_block::<AtomicU64>(1 + words + room_words)),
            long_keys: Vec::new(),
            room_words,
            room_keys,
            occupied: 0,
            memory: pool.reserve(Part::Index),
        };
        // No record is at position 0, because 0 means that there is no record.
        builder.push_words([0]);
        builder
    }

    /// Returns a leaf without keys, but with all the memory that [`LeafBuilder::new`] would plan.
    pub(super) fn empty(pool: &Arc<MemoryPool>, keys: usize, words: usize, room: usize) -> Leaf {
        let mut builder = Self::new(pool, keys, words, room);
        builder.room_words += words;
        builder.finish(0)
    }

    fn push_words(&mut self, words: impl IntoIterator<Item = u64>) {
        self.area.extend(words.into_iter().map(AtomicU64::new));
    }

    /// Adds a key with one version. `stale` is the number of superseded put records of the key that
    /// are still on disk.
    pub(in crate::kvs::index) fn push(&mut self, key: &[u8], version: Version, stale: u32) {
        let record = RecordAt(self.area.len() as u32);
        let is_long = key.len() > INLINE_KEY;
        let links = Links {
            older: None,
            key_at: record.0 + RECORD_WORDS as u32,
            key_len: if is_long { LONG } else { key.len() as u64 },
        };

        self.push_words(version.words(stale));
        self.push_words([links.word()]);
        if is_long {
            self.push_words([self.long_keys.len() as u64]);
            self.long_keys.push(Bytes::copy_from_slice(key));
        } else {
            self.push_words(words_of(key));
        }

        self.occupied += entry_bytes(key.len());
        self.push_cell(fingerprint(key), record, version);
    }

    fn push_cell(&mut self, print: u32, record: RecordAt, version: Version) {
        let free = probe(print).find(|&at| *self.cells[at].word.get_mut() == 0);
        let free = free.expect("there are more cells than keys");
        self.cells[free] = Cell {
            word: cell_word(print, record).into(),
            location: ValueLocation::word(version).into(),
        };

        self.order.push(free as u8);
        self.puts += u32::from(version.is_put());
        self.newest = self.newest.max(version.seq);
    }

    /// Copies a key of another `leaf`, with the versions that readers at `positions` can see.
    pub(super) fn push_record(
        &mut self,
        leaf: &Leaf,
        newest: RecordAt,
        print: u32,
        positions: &Positions,
    ) {
        let at = RecordAt(self.area.len() as u32);
        let links = leaf.links(newest);
        let mut kept = Links {
            older: None,
            key_at: at.0 + RECORD_WORDS as u32,
            key_len: links.key_len,
        };

        let words = stored_key_words(links.key_len);
        let version = leaf.version(newest);
        self.occupied += entry_bytes(match links.key_len {
            LONG => leaf.long_key(links.key_at).len(),
            len => len as usize,
        });
        if links.older.is_none() && links.key_len != LONG {
            // Most keys have one version, and need none of the steps below.
            let [seq, place, len] = version.words(leaf.stale(newest));
            self.push_words([seq, place, len, kept.word()]);
            self.push_words(leaf.key_words(links));
            return self.push_cell(print, at, version);
        }

        // Order in memory: the key's newest record, the key, and then the records of the older
        // versions.
        let mut older = leaf.visible_older_versions(newest, positions).peekable();
        let after_key = kept.key_at + words as u32;
        kept.older = older.peek().map(|_| RecordAt(after_key));

        self.push_words(version.words(leaf.stale(newest)));
        self.push_words([kept.word()]);
        if links.key_len == LONG {
            self.push_words([self.long_keys.len() as u64]);
            self.long_keys.push(leaf.long_key(links.key_at).clone());
        } else {
            self.push_words(leaf.key_words(links));
        }

        while let Some(version) = older.next() {
            let next = self.area.len() + RECORD_WORDS;
            kept.older = older.peek().map(|_| RecordAt(next as u32));
            self.push_words(version.words(0));
            self.push_words([kept.word()]);
        }

        self.push_cell(print, at, version);
    }

    /// Gives each long key so far a new allocation.
    pub(super) fn reallocate_long_keys(&mut self) {
        for key in &mut self.long_keys {
            *key = Bytes::copy_from_slice(key);
        }
    }

    /// Returns the finished leaf. The first `sorted_len` keys must have been added in ascending
    /// order.
    pub(in crate::kvs::index) fn finish(mut self, sorted_len: usize) -> Leaf {
        self.order.sorted_len = sorted_len as u8;

        // A leaf with many old versions gets more room, so that it is copied less often.
        let used = self.area.len();
        let room_words = match self.room_words {
            0 => 0,
            room_words => room_words.max(used / 16),
        };
        let words = filling_block::<AtomicU64>(used + room_words);
        assert!(words < 1 << POSITION_BITS, "leaf too large: {words} words");
        self.area.reserve_exact(words - used);
        self.area.resize_with(words, AtomicU64::default);

        let key_lens = self.long_keys.iter().map(Bytes::len);
        let mut bytes = FIXED_BYTES as u64 + block_of(&self.area);
        bytes += key_lens.map(long_key_bytes).sum::<u64>();

        let mut long_keys = OnceLock::new();
        if !self.long_keys.is_empty() {
            let slots = long_key_slots(self.long_keys, self.room_keys);
            bytes += block_of(&slots);
            long_keys = slots.into();
        }
        self.memory.resize(bytes);

        Leaf {
            newest: AtomicU64::new(self.newest),
            count: AtomicU32::new(self.order.cells().len() as u32),
            removed: AtomicU32::new(0),
            used: AtomicU32::new(used as u32),
            puts: AtomicU32::new(self.puts),
            cells: self.cells,
            area: self.area.into(),
            extension: OnceLock::new(),
            order: Mutex::new(self.order),
            long_keys,
            memory: self.memory,
            occupied: AtomicU32::new(self.occupied as u32),
        }
    }
}
