//! The subdirectory with fjall's own files: its options, and how it is created and replaced.

use std::path::Path;

use fjall::config::PartitioningPolicy;
use fjall::{AnyTree, Database, Keyspace, KeyspaceCreateOptions, KvPair, LsmError, PersistMode};
use storage::file::{FileSystem, RealFs};
use storage::{Error, Result};

use crate::translate;

/// The subdirectory with fjall's own files.
pub(crate) const FILES: &str = "fjall";
/// The name of [`FILES`] while fjall creates its files.
pub(crate) const NEW_FILES: &str = "fjall.new";
/// The name of [`FILES`] while [`NEW_FILES`] replaces it.
const OLD_FILES: &str = "fjall.old";
/// The name of the only keyspace.
const KEYSPACE: &str = "default";

/// Number of threads for flushes and compactions, on any machine. fjall's first thread busy-waits
/// while a compaction is queued and all other threads are occupied, so two are too few.
const WORKER_THREADS: usize = 4;

/// A stored key with its value, or the error of reading them.
type Pair = std::result::Result<KvPair, LsmError>;

/// Opens the files in `dir`, or creates them. Rewrites them if their filters are not partitioned,
/// because fjall cannot change the options of an existing keyspace.
pub(crate) fn open(dir: &Path, cache_bytes: u64) -> Result<(Database, Keyspace)> {
    let files = dir.join(FILES);
    let open = || {
        let opened = open_database(&files, cache_bytes, options);
        opened.map_err(|error| translate("open", dir, error))
    };

    if !RealFs.exists(&files)? {
        // The old files are moved only when the new ones are complete.
        if !RealFs.exists(&dir.join(OLD_FILES))? {
            write_new(dir, [])?;
        }
        install_new(dir)?;
    }
    remove(&dir.join(OLD_FILES))?;

    let (database, keyspace) = open()?;
    if keyspace.config.filter_block_partitioning_policy == PartitioningPolicy::all(true) {
        return Ok((database, keyspace));
    }

    // The old files still work, so a failure, such as a full disk, only postpones the rewrite.
    if write_new(dir, pairs(&database, &keyspace)).is_err() {
        remove(&dir.join(NEW_FILES))?;
        return Ok((database, keyspace));
    }
    drop((keyspace, database));

    RealFs.rename(&files, &dir.join(OLD_FILES))?;
    RealFs.sync_dir(dir)?;
    self::open(dir, cache_bytes)
}

/// Returns all stored pairs of the latest state, in ascending order. An iterator of a snapshot
/// would keep all later memtables in memory; this one keeps only the current ones.
pub(crate) fn pairs(
    database: &Database,
    keyspace: &Keyspace,
) -> impl Iterator<Item = Pair> + use<> {
    let tree = match &keyspace.tree {
        AnyTree::Standard(tree) => tree,
        AnyTree::Blob(_) => unreachable!("the keyspace does not use key-value separation"),
    };
    let snapshot = database.snapshot();
    tree.create_iter(snapshot.seqno(), None)
}

/// Creates [`NEW_FILES`] in `dir` with the ascending `pairs`. They go directly into tables, so this
/// needs neither a memtable nor a block cache.
pub(crate) fn write_new(dir: &Path, pairs: impl IntoIterator<Item = Pair>) -> Result<()> {
    let new = dir.join(NEW_FILES);
    remove(&new)?;
    // fjall would create a directory that other users can read.
    RealFs.create_dir_all(&new)?;

    let written = open_database(&new, 0, options).and_then(|(database, keyspace)| {
        let mut ingestion = keyspace.start_ingestion()?;
        for pair in pairs {
            let (key, value) = pair?;
            ingestion.write(key, value)?;
        }
        ingestion.finish()?;
        database.persist(PersistMode::SyncAll)
    });
    written.map_err(|error| translate("create", dir, error))
}

/// Renames [`NEW_FILES`] to [`FILES`]. The separate name is needed because fjall cannot open files
/// whose creation was interrupted.
pub(crate) fn install_new(dir: &Path) -> Result<()> {
    RealFs.rename(&dir.join(NEW_FILES), &dir.join(FILES))?;
    RealFs.sync_dir(dir)
}

/// Returns the options of a new keyspace.
///
/// By default, a table has one Bloom filter and one block index of up to a few MiB each. The block
/// cache rejects a block that does not fit into one of its shards, and then every point read loads
/// and checksums the whole block. Partitions have 4 KiB, and fjall does not pin them in memory.
fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
}

fn open_database(
    path: &Path,
    cache_bytes: u64,
    options: fn() -> KeyspaceCreateOptions,
) -> fjall::Result<(Database, Keyspace)> {
    let database = Database::builder(path)
        .cache_size(cache_bytes)
        .worker_threads(WORKER_THREADS)
        .open()?;
    let keyspace = database.keyspace(KEYSPACE, options)?;
    Ok((database, keyspace))
}

/// Removes the directory `path` if it exists.
fn remove(path: &Path) -> Result<()> {
    if RealFs.exists(path)? {
        std::fs::remove_dir_all(path).map_err(|source| Error::io("remove", path, source))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use storage::{Engine, Reader, SyncPolicy};

    use super::*;
    use crate::{FjallEngine, IDENTITY, tagged};

    const KEYS: u32 = 100_000;

    /// Creates a directory with fjall's default options and one table.
    fn unpartitioned() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        IDENTITY.claim(&RealFs, dir.path()).unwrap();
        let opened = open_database(&dir.path().join(FILES), 0, KeyspaceCreateOptions::default);
        let (_database, keyspace) = opened.unwrap();

        let mut ingestion = keyspace.start_ingestion().unwrap();
        for key in 0..KEYS {
            ingestion.write(tagged(&key.to_be_bytes()), "old").unwrap();
        }
        ingestion.finish().unwrap();
        keyspace.insert(tagged(b"journal"), "old").unwrap();
        dir
    }

    fn open_engine(dir: &Path) -> FjallEngine {
        FjallEngine::open(dir, SyncPolicy::Always, 0).unwrap()
    }

    #[test]
    fn point_read_loads_only_small_blocks() {
        let dir = unpartitioned();
        let (database, keyspace) = open(dir.path(), 1 << 30).unwrap();
        let before = database.cache_size();
        assert!(keyspace.contains_key(tagged(&[0, 0, 1, 0])).unwrap());

        // The table's whole filter has 122 KiB.
        let loaded = database.cache_size() - before;
        assert!((1..16 << 10).contains(&loaded), "{loaded}");
    }

    #[test]
    fn rewrite_keeps_all_pairs() {
        let dir = unpartitioned();
        open_engine(dir.path()).put(&[0; 4], b"new").unwrap();

        let engine = open_engine(dir.path());
        let keys = engine.count_keys(&storage::KeyRange::all()).unwrap();
        assert_eq!(keys, u64::from(KEYS) + 1);
        assert_eq!(engine.get(&[0; 4]).unwrap().unwrap(), "new");
        assert_eq!(engine.get(b"journal").unwrap().unwrap(), "old");
    }

    #[test]
    fn interrupted_rewrite_is_finished() {
        for renames in 0..=2 {
            let dir = unpartitioned();
            let path = |name| dir.path().join(name);
            let (database, keyspace) = open_database(&path(FILES), 0, options).unwrap();
            write_new(dir.path(), pairs(&database, &keyspace)).unwrap();
            drop((keyspace, database));
            for (from, to) in &[(FILES, OLD_FILES), (NEW_FILES, FILES)][..renames] {
                std::fs::rename(path(from), path(to)).unwrap();
            }

            assert!(open_engine(dir.path()).contains(b"journal").unwrap());
            assert!(!path(OLD_FILES).exists() && !path(NEW_FILES).exists());
        }
    }
}
