//! The compared storage engines, with a common interface.
//!
//! Each engine has its default settings, except that all engines have a cache of 1 GiB and no
//! periodic flushes. An engine gets keys and values as slices; if it copies them, this is part of
//! the measured time.

use std::path::Path;

use bytes::Bytes;
use fjall::PersistMode;
use redb::ReadableDatabase;
use serde::{Deserialize, Serialize};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Durability, Engine, Limits, Reader, SyncPolicy};

use super::error::{Result, wrong};

/// Cache size of every engine in bytes. It is the largest default size among the engines that are
/// compared with ours.
const CACHE_BYTES: u64 = 1 << 30;

const TABLE: redb::TableDefinition<'_, &[u8], &[u8]> = redb::TableDefinition::new("pairs");

/// The compared storage engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EngineName {
    Kvs,
    Sled,
    Redb,
    Fjall,
}

impl EngineName {
    /// All engines; the first one is ours.
    pub(crate) const ALL: [Self; 4] = [Self::Kvs, Self::Sled, Self::Redb, Self::Fjall];

    /// Returns the engine's name in the tables.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Kvs => "kvs",
            Self::Sled => "sled",
            Self::Redb => "redb",
            Self::Fjall => "fjall",
        }
    }

    /// Returns true if the engine accepts keys of 100,000 bytes, as the measurement of large pairs
    /// needs.
    pub(crate) fn takes_long_keys(self) -> bool {
        self != Self::Fjall
    }

    /// Opens a store in the empty directory `dir`.
    pub(crate) fn open(self, dir: &Path) -> Result<Box<dyn Store>> {
        Ok(match self {
            Self::Kvs => {
                let options = Options {
                    cache_bytes: CACHE_BYTES as usize,
                    limits: Limits {
                        key_bytes: 100_000,
                        ..Limits::default()
                    },
                    ..Options::default().with_sync(SyncPolicy::Never)
                };
                Box::new(LogEngine::open(dir, options)?)
            }
            Self::Sled => {
                let config = sled::Config::new()
                    .path(dir)
                    .cache_capacity(CACHE_BYTES)
                    .flush_every_ms(None);
                Box::new(config.open()?)
            }
            Self::Redb => {
                let mut builder = redb::Database::builder();
                builder.set_cache_size(CACHE_BYTES as usize);
                Box::new(builder.create(dir.join("redb"))?)
            }
            Self::Fjall => {
                let database = fjall::Database::builder(dir)
                    .cache_size(CACHE_BYTES)
                    .open()?;
                let pairs = database.keyspace("pairs", fjall::KeyspaceCreateOptions::default)?;
                Box::new(Fjall { database, pairs })
            }
        })
    }
}

/// An iterator over the pairs that are written in a batch.
pub(crate) type PairsIn<'i, 'a> = &'i mut (dyn Iterator<Item = (&'a [u8], &'a [u8])> + 'i);

/// Write access to an engine's store.
pub(crate) trait Store {
    /// Writes `pairs` atomically, without a sync.
    fn put_batch(&mut self, pairs: PairsIn<'_, '_>) -> Result<()>;
    /// Writes a pair, without a sync.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;
    /// Syncs all writes to the disk.
    fn flush(&mut self) -> Result<()>;
    /// Returns read access to the written pairs.
    fn lookup(&self) -> Result<Box<dyn Lookup + '_>>;
}

/// Read access to an engine's store.
pub(crate) trait Lookup {
    /// Returns true if `key` has the value `expected`.
    fn holds(&self, key: &[u8], expected: &[u8]) -> Result<bool>;
}

impl Store for LogEngine {
    fn put_batch(&mut self, pairs: PairsIn<'_, '_>) -> Result<()> {
        let mut batch = Batch::new();
        for (key, value) in pairs {
            batch.put(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Ok(self.write(&batch)?)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(Engine::put(self, key, value)?)
    }

    fn flush(&mut self) -> Result<()> {
        self.sync()?;
        Ok(())
    }

    fn lookup(&self) -> Result<Box<dyn Lookup + '_>> {
        Ok(Box::new(self))
    }
}

impl Lookup for &LogEngine {
    fn holds(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.is_some_and(|value| value == expected))
    }
}

impl Store for sled::Db {
    fn put_batch(&mut self, pairs: PairsIn<'_, '_>) -> Result<()> {
        let mut batch = sled::Batch::default();
        for (key, value) in pairs {
            batch.insert(key, value);
        }
        Ok(self.apply_batch(batch)?)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.insert(key, value)?;
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        sled::Tree::flush(self)?;
        Ok(())
    }

    fn lookup(&self) -> Result<Box<dyn Lookup + '_>> {
        Ok(Box::new(self))
    }
}

impl Lookup for &sled::Db {
    fn holds(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.is_some_and(|value| value == expected))
    }
}

/// Writes `pairs` in one transaction of redb.
fn transaction(
    database: &redb::Database,
    durability: redb::Durability,
    pairs: PairsIn<'_, '_>,
) -> Result<()> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(durability)?;
    {
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in pairs {
            table.insert(key, value)?;
        }
    }
    Ok(transaction.commit()?)
}

impl Store for redb::Database {
    fn put_batch(&mut self, pairs: PairsIn<'_, '_>) -> Result<()> {
        transaction(self, redb::Durability::None, pairs)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let mut one = std::iter::once((key, value));
        transaction(self, redb::Durability::None, &mut one)
    }

    fn flush(&mut self) -> Result<()> {
        transaction(self, redb::Durability::Immediate, &mut std::iter::empty())
    }

    fn lookup(&self) -> Result<Box<dyn Lookup + '_>> {
        // Read everything in one transaction. A transaction for each read would cost more, and the
        // other engines need no transaction.
        let transaction = self.begin_read()?;
        Ok(Box::new(transaction.open_table(TABLE)?))
    }
}

impl Lookup for redb::ReadOnlyTable<&'static [u8], &'static [u8]> {
    fn holds(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        let value = redb::ReadableTable::get(self, key)?;
        Ok(value.is_some_and(|value| value.value() == expected))
    }
}

struct Fjall {
    database: fjall::Database,
    pairs: fjall::Keyspace,
}

impl Store for Fjall {
    fn put_batch(&mut self, pairs: PairsIn<'_, '_>) -> Result<()> {
        let mut batch = self.database.batch();
        for (key, value) in pairs {
            batch.insert(&self.pairs, key, value);
        }
        Ok(batch.commit()?)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(self.pairs.insert(key, value)?)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }

    fn lookup(&self) -> Result<Box<dyn Lookup + '_>> {
        Ok(Box::new(&self.pairs))
    }
}

impl Lookup for &fjall::Keyspace {
    fn holds(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.is_some_and(|value| *value == *expected))
    }
}

/// Returns an error unless all `count` reads returned the right value.
pub(crate) fn check_reads(engine: EngineName, right: usize, count: usize) -> Result<()> {
    if right == count {
        return Ok(());
    }
    let engine = engine.text();
    Err(wrong(format!(
        "{engine} returned the right value for only {right} of {count} reads"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_compared_engine_returns_the_written_pairs() {
        for name in EngineName::ALL {
            let dir = tempfile::tempdir().unwrap();
            let mut store = name.open(dir.path()).unwrap();
            store.put(b"single", b"1").unwrap();
            let batch = [(&b"a"[..], &b"2"[..]), (b"b", b"3")];
            let mut batch = batch.into_iter();
            store.put_batch(&mut batch).unwrap();
            store.flush().unwrap();
            let lookup = store.lookup().unwrap();
            for (key, value) in [("single", "1"), ("a", "2"), ("b", "3")] {
                let holds = |expected: &str| lookup.holds(key.as_bytes(), expected.as_bytes());
                assert!(holds(value).unwrap(), "{name:?} lost {key}");
                assert!(!holds("other").unwrap(), "{name:?} sees what is not there");
            }
        }
    }
}
