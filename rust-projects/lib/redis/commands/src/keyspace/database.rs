//! The 16 databases, and the engine keys of their records.

use std::fmt;

use bytes::Bytes;
use storage::{KeyRange, Op};

/// One of the 16 separate sets of keys that SELECT chooses from. The default is database 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Database(u8);

/// The kinds of records in a database. The [parent module](super) describes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Column {
    Metadata = 0x80,
    Expiry = 0x90,
    Chunks = 0xa0,
    Large = 0xb0,
    Records = 0xd0,
    Garbage = 0xe0,
}

impl Column {
    pub(crate) const ALL: [Self; 6] = [
        Self::Metadata,
        Self::Expiry,
        Self::Chunks,
        Self::Large,
        Self::Records,
        Self::Garbage,
    ];
}

impl Database {
    /// Number of databases, as in the default configuration of Redis.
    pub const COUNT: u8 = 16;

    /// Returns the database with this number, or `None` if the number is above 15.
    pub fn new(number: u8) -> Option<Self> {
        (number < Self::COUNT).then_some(Self(number))
    }

    /// Returns all databases in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    /// Returns the number, from 0 to 15.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns the engine key of the metadata of `key`. Each change of `key` writes or deletes this
    /// engine key.
    pub fn value_key(self, key: &[u8]) -> Bytes {
        self.engine_key(Column::Metadata, &[], key)
    }

    /// Returns the database and the user's key if `engine_key` is a result of
    /// [`Database::value_key`].
    pub fn of_value_key(engine_key: &[u8]) -> Option<(Self, &[u8])> {
        let (database, column, key) = Self::split(engine_key)?;
        (column == Column::Metadata).then_some((database, key))
    }

    /// Returns the user's key if `op` writes or deletes the metadata of one key, in any database.
    pub fn changed_key(op: &Op) -> Option<&[u8]> {
        match op {
            Op::Put { key, .. } | Op::Delete { key } => Self::of_value_key(key).map(|(_, key)| key),
            Op::DeleteRange { .. } => None,
        }
    }

    /// Returns the range of the metadata of all keys that begin with `prefix`.
    pub(crate) fn value_range(self, prefix: &[u8]) -> KeyRange {
        KeyRange::prefix(&self.value_key(prefix))
    }

    pub(crate) fn expiry_key(self, expires_at_ms: u64, key: &[u8]) -> Bytes {
        self.engine_key(Column::Expiry, &expires_at_ms.to_be_bytes(), key)
    }

    pub(crate) fn large_key(self, key: &[u8]) -> Bytes {
        self.engine_key(Column::Large, &[], key)
    }

    pub(super) fn engine_key(self, column: Column, first: &[u8], second: &[u8]) -> Bytes {
        [&[self.column(column)], first, second].concat().into()
    }

    pub(crate) fn range(self, column: Column) -> KeyRange {
        KeyRange::prefix(&[self.column(column)])
    }

    /// Returns the first byte of the engine keys in `column`.
    pub(crate) fn column(self, column: Column) -> u8 {
        match (self.0, column) {
            (0, Column::Metadata) => b'r',
            (0, Column::Expiry) => b'e',
            (number, column) => column as u8 + number,
        }
    }

    /// Returns the database, the column and the other bytes of an engine key, or `None` if the key
    /// does not belong to a database.
    pub(crate) fn split(engine_key: &[u8]) -> Option<(Self, Column, &[u8])> {
        let (&first, rest) = engine_key.split_first()?;
        // The lowest four bits are the number of the database. The letters `r` and `e` of database
        // 0 lie below all numbered columns, so the subtraction turns them into 0.
        let database = Self(first.saturating_sub(Column::Metadata as u8) % Self::COUNT);
        let mut columns = Column::ALL.into_iter();
        let column = columns.find(|&column| database.column(column) == first)?;
        Some((database, column, rest))
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
