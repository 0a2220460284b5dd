//! Lists the keys of a leaf, sorted if necessary: for scans, and for the new leaves that replace a
//! full leaf.

use std::cmp::Ordering as Order;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::super::version::Positions;
use super::{
    LEAF_MAX, LONG, Leaf, LeafBuilder, RECORD_WORDS, ROOM, RecordAt, stored_key_words, words_of,
};

/// A list of the keys of a leaf.
#[derive(Debug)]
pub(in crate::kvs::index) struct LeafKeys<'a> {
    leaf: &'a Leaf,
    records: [(RecordAt, u32); LEAF_MAX],
    len: usize,
}

impl Leaf {
    /// Returns the keys of the leaf in arbitrary order. This order is enough to build one new leaf
    /// that replaces this leaf.
    pub(in crate::kvs::index) fn listed(&self) -> LeafKeys<'_> {
        let mut records = [(RecordAt::NONE, 0); LEAF_MAX];
        let mut len = 0;
        for cell in &self.cells {
            let word = cell.word.load(Ordering::Acquire);
            let record = RecordAt(word as u32);
            if record != RecordAt::NONE {
                records[len] = (record, (word >> 32) as u32);
                len += 1;
            }
        }
        LeafKeys {
            leaf: self,
            records,
            len,
        }
    }

    /// Returns the keys of the leaf in ascending order.
    pub(in crate::kvs::index) fn sorted(&self) -> LeafKeys<'_> {
        let mut listed = self.listed();
        let records = &mut listed.records[..listed.len];

        let mut keyed = [(0, RecordAt::NONE, 0); LEAF_MAX];
        let keyed = &mut keyed[..records.len()];
        for (keyed, &(record, print)) in keyed.iter_mut().zip(&*records) {
            *keyed = (self.key_head(record), record, print);
        }

        self.sort(keyed);
        for (to, &(_, record, print)) in records.iter_mut().zip(&*keyed) {
            *to = (record, print);
        }
        listed
    }

    /// Sorts records by their keys. The first element of each tuple is the [`Leaf::key_head`] of
    /// the record.
    pub(super) fn sort<T>(&self, keyed: &mut [(u64, RecordAt, T)]) {
        keyed.sort_unstable_by(|(head, record, _), (other, other_record, _)| {
            head.cmp(other)
                .then_with(|| self.compare_keys(*record, *other_record))
        });
    }

    pub(super) fn compare_keys(&self, one: RecordAt, other: RecordAt) -> Order {
        let a = self.links(one);
        let b = self.links(other);
        if b.key_len == LONG {
            return self.compare_key(one, &self.long_key(b.key_at));
        }
        if a.key_len == LONG {
            return self.compare_keys(other, one).reverse();
        }

        let words = a.key_len.min(b.key_len).div_ceil(8) as u32;
        (0..words)
            .map(|word| self.word(a.key_at + word))
            .cmp((0..words).map(|word| self.word(b.key_at + word)))
            .then(a.key_len.cmp(&b.key_len))
    }

    /// Compares the key of `record` with `key`.
    pub(in crate::kvs::index) fn compare_key(&self, record: RecordAt, key: &[u8]) -> Order {
        let links = self.links(record);
        if links.key_len == LONG {
            return self.long_key(links.key_at)[..].cmp(key);
        }

        let len = key.len() as u64;
        let words = links.key_len.min(len).div_ceil(8) as usize;
        let stored = (links.key_at..).map(|at| self.word(at));
        stored
            .take(words)
            .cmp(words_of(key).take(words))
            .then(links.key_len.cmp(&len))
    }

    /// Returns the first eight bytes of a key as a number that sorts like the bytes.
    pub(super) fn key_head(&self, record: RecordAt) -> u64 {
        let links = self.links(record);
        match links.key_len {
            0 => 0,
            LONG => words_of(&self.long_key(links.key_at)).next().unwrap_or(0),
            _ => self.word(links.key_at),
        }
    }
}

impl LeafKeys<'_> {
    pub(in crate::kvs::index) fn len(&self) -> usize {
        self.len
    }

    pub(in crate::kvs::index) fn records(&self) -> impl Iterator<Item = RecordAt> + '_ {
        self.records[..self.len].iter().map(|&(record, _)| record)
    }

    pub(in crate::kvs::index) fn key(&self, at: usize) -> Bytes {
        let (record, _) = self.records[at];
        self.leaf.key(record)
    }

    /// Returns whether any key has older versions besides its newest one.
    pub(in crate::kvs::index) fn has_chains(&self) -> bool {
        self.records()
            .any(|record| self.leaf.links(record).older.is_some())
    }

    /// Returns the number of 8-byte words that a leaf needs for the keys `from..to` and their
    /// newest versions.
    pub(in crate::kvs::index) fn words(&self, from: usize, to: usize) -> usize {
        self.records[from..to]
            .iter()
            .map(|(record, _)| RECORD_WORDS + stored_key_words(self.leaf.links(*record).key_len))
            .sum()
    }

    /// Builds a compact leaf with the keys `from..to`. It keeps the newest version of each key, and
    /// older ones that readers at `positions` can see.
    pub(in crate::kvs::index) fn leaf(
        &self,
        from: usize,
        to: usize,
        positions: &Positions,
    ) -> Leaf {
        let mut leaf = LeafBuilder::new(to - from, self.words(from, to), ROOM);
        self.copy_to(from, to, &mut leaf, positions);
        leaf.finish()
    }

    /// Merges this leaf and `right` into one.
    pub(in crate::kvs::index) fn joined(&self, right: &Self, positions: &Positions) -> Leaf {
        let words = self.words(0, self.len) + right.words(0, right.len);
        let mut leaf = LeafBuilder::new(self.len + right.len, words, ROOM);
        self.copy_to(0, self.len, &mut leaf, positions);
        right.copy_to(0, right.len, &mut leaf, positions);
        leaf.finish()
    }

    fn copy_to(&self, from: usize, to: usize, leaf: &mut LeafBuilder, positions: &Positions) {
        for &(record, print) in &self.records[from..to] {
            leaf.push_record(self.leaf, record, print, positions);
        }
    }
}
