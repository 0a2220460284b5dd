//! Milestone 2: a log-structured key-value store in the style of Bitcask.
//!
//! The design is that of Sheehy and Smith, [*Bitcask: A Log-Structured Hash Table for Fast
//! Key/Value Data*](https://riak.com/assets/bitcask-intro.pdf) (2010). Every write is appended to a
//! log, which is split into *segment* files. An in-memory hash index, the *keydir*, maps each key
//! to the location of its newest record, so a lookup costs one read and values stay on disk.
//!
//! ```text
//!   set a 1, set b 2, set a 3, rm b
//!
//!   log      segment 1 (immutable)      segment 2 (active)
//!            | a=1 | b=2 |              | a=3 | tombstone for b |
//!                                       ^
//!   keydir   a -> segment 2, offset 0 --+
//! ```
//!
//! *Recovery* rebuilds the keydir by replaying the log. *Compaction* (the paper's *merge*) copies
//! the live records to new segments and deletes the old ones. Read `record.rs`, `segment.rs` and
//! `store.rs`, in that order.
//!
//! # Example
//!
//! ```
//! # let directory = tempfile::tempdir().unwrap();
//! let mut store = project_2::KvStore::open(directory.path())?;
//! store.set("lang".to_owned(), "Rust".to_owned())?;
//! drop(store);
//!
//! let store = project_2::KvStore::open(directory.path())?;
//! assert_eq!(store.get("lang".to_owned())?, Some("Rust".to_owned()));
//! # Ok::<(), project_2::KvsError>(())
//! ```
//!
//! # Guarantees
//!
//! An acknowledged write survives a power cut, and an interrupted write is atomic. All I/O goes
//! through [`storage::file`], so the tests can cut the power at every file operation. Checksums
//! turn corruption into an error, with two exceptions: corruption that extends to the end of the
//! log looks like a torn write, and a segment that is cut at a record boundary looks complete.
//!
//! # Limits
//!
//! All keys must fit in memory, opening reads the whole log, and compaction blocks the write that
//! triggers it. It needs free space for two segments, without which writes fail. Recovery after a
//! failed fsync relies on Linux dropping the cached pages when asked.
//!
//! Milestone 4 adds concurrent readers and background compaction. The full engine,
//! [`storage::kvs`], also has hint files, group commit, range scans and snapshots.

mod error;
pub mod record;
pub mod segment;
mod store;

pub use error::{KvsError, Result};
pub use store::{KvStore, Options, Parts, check_owner};
