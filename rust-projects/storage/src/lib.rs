//! Ordered key-value storage of bytes: traits for engines, and four engines.
//!
//! # What it is
//!
//! One trait per capability ([`Reader`], [`Engine`], [`Snapshots`], [`Durability`], [`Checkpoint`])
//! and four engines: [`kvs`], keyproof's log-structured engine; [`MemoryEngine`]; and two
//! established libraries behind the same traits, [`SledEngine`] and [`FjallEngine`]. The crate
//! `storage-tikv` adds a fifth, which stores its data in a cluster.
//!
//! # What it guarantees
//!
//! A batch is atomic: readers see all of it or nothing, also after a crash. Under
//! [`SyncPolicy::Always`] a write that returned survives power loss, and only
//! [`Durability::latest`] shows a value that power loss could still remove. A failed fsync poisons
//! the engine; it is never retried. The engine `sled` [guarantees less](sled_engine#limits).
//!
//! # Limits
//!
//! The crate has no notion of time: expiry belongs to the layer above. The engines use neither the
//! network nor an async runtime.

mod batch;
mod engine;
mod error;
pub mod file;
pub mod fjall_engine;
mod flush;
mod flush_count;
mod identity;
pub mod kvs;
pub mod log;
pub mod memory;
mod occupied;
mod range;
pub mod sled_engine;

pub use batch::{Batch, Op};
pub use engine::{
    Checkpoint, Direction, Durability, Engine, Entries, Keys, Limits, Reader, Seq, Snapshots,
    SyncPolicy, Usage,
};
pub use error::{Error, Result};
pub use fjall_engine::FjallEngine;
pub use flush::flatten;
pub use identity::{EngineKind, Identity, Owner, belongs_to_node};
pub use memory::MemoryEngine;
pub use range::{KeyRange, successor};
pub use sled_engine::SledEngine;
