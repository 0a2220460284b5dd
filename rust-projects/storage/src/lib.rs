//! Ordered key-value storage of bytes: traits for engines, and three engines.
//!
//! # What it is
//!
//! One trait per capability ([`Reader`], [`Engine`], [`Snapshots`], [`Durability`], [`Checkpoint`])
//! and three engines: [`kvs`], a log-structured engine in the style of Bitcask (Sheehy and Smith,
//! 2010); [`MemoryEngine`]; and `SledEngine`, which needs the feature `sled`. The crates
//! `storage-fjall` and `storage-tikv` add an LSM tree and a TiKV cluster behind the same traits.
//!
//! # What it guarantees
//!
//! A batch is atomic: readers see all of it or nothing, also after a crash. Under
//! [`SyncPolicy::Always`] a write that returned survives power loss, and only
//! [`Durability::latest`] shows a value that power loss could still remove. A failed fsync poisons
//! the engine; it is never retried. The engine `sled` guarantees less: see its module.
//!
//! # Limits
//!
//! The crate has no notion of time: expiry belongs to the layer above. The engines use neither the
//! network nor an async runtime.
//!
//! # Example
//!
//! ```
//! use storage::kvs::{LogEngine, Options};
//! use storage::{Batch, Direction, Engine, KeyRange, Reader, Snapshots};
//!
//! let dir = tempfile::tempdir()?;
//! let engine = LogEngine::open(dir.path(), Options::small())?;
//! engine.put(b"fruit:apple", b"3")?;
//! let snapshot = engine.snapshot()?;
//!
//! // These changes are atomic, and on the disk when `write` returns.
//! let mut batch = Batch::new();
//! batch.delete("fruit:apple");
//! batch.put("fruit:pear", "2");
//! batch.put("fruit:cherry", "1");
//! engine.write(&batch)?;
//!
//! // The snapshot still shows the earlier state.
//! assert_eq!(engine.get(b"fruit:apple")?, None);
//! assert_eq!(snapshot.get(b"fruit:apple")?, Some("3".into()));
//!
//! // The data survives a restart, and a scan returns the keys in order.
//! engine.close()?;
//! let engine = LogEngine::open(dir.path(), Options::small())?;
//! let scan = engine.scan_keys(&KeyRange::prefix(b"fruit:"), Direction::Forward);
//! let keys = scan.collect::<Result<Vec<_>, _>>()?;
//! assert_eq!(keys, ["fruit:cherry", "fruit:pear"]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Files to read, in order
//!
//! 1. `batch.rs` and `engine.rs`: the changes, and the traits that all engines share.
//! 2. `memory.rs`: the simplest engine.
//! 3. `log/mod.rs` and `kvs/format.rs`: the on-disk format.
//! 4. `kvs/mod.rs`: the design of the log-structured engine, and a map of its files.
//! 5. `kvs/write.rs`, `kvs/apply.rs`, `kvs/commit.rs` and `kvs/read.rs`: the write path and the
//!    read path.
//! 6. `kvs/recovery.rs` and `kvs/compaction.rs`: crash recovery and compaction.
//! 7. `kvs/index/mod.rs`: the in-memory index, a B+ tree with compressed leaves.

mod batch;
pub mod clock;
mod engine;
mod error;
pub mod file;
mod flatten;
pub mod flush;
mod identity;
pub mod kvs;
pub mod log;
pub mod memory;
mod overlay;
mod owner;
pub mod pool;
mod range;
#[cfg(feature = "sled")]
pub mod sled_engine;
pub mod strings;
pub mod sync_threads;

pub use batch::{Batch, Op};
pub use engine::{
    Checkpoint, Durability, Engine, Entries, ForwardsReads, Keys, Limits, Reader, Seq, Snapshots,
    SyncPolicy, Usage, WriteStall,
};
pub use error::{DamagedValue, Error, Result};
pub use flatten::flatten;
pub use identity::{Identity, belongs_to_node};
pub use memory::MemoryEngine;
pub use overlay::{Overlay, PendingChanges, RangeSet};
pub use owner::{EngineKind, Owner};
pub use range::{Direction, KeyRange, successor};
#[cfg(feature = "sled")]
pub use sled_engine::SledEngine;
