//! Ordered key-value storage of bytes: traits for engines, and four engines.
//!
//! # What it is
//!
//! One trait per capability ([`Reader`], [`Engine`], [`Snapshots`], [`Durability`], [`Checkpoint`])
//! and four engines: [`kvs`], keyproof's log-structured engine; [`MemoryEngine`]; and two
//! established libraries behind the same traits, `SledEngine` and `FjallEngine`, which need the
//! features `sled` and `fjall`. The crate `storage-tikv` adds a fifth, which stores its data in a
//! cluster.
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

mod batch;
pub mod clock;
mod engine;
mod error;
pub mod file;
#[cfg(feature = "fjall")]
pub mod fjall_engine;
mod flatten;
#[cfg(any(feature = "sled", feature = "fjall"))]
mod flush;
#[cfg(feature = "fjall")]
mod flush_count;
mod identity;
pub mod kvs;
pub mod log;
pub mod memory;
mod mutex;
#[cfg(feature = "fjall")]
mod occupied;
mod overlay;
mod owner;
mod range;
#[cfg(feature = "sled")]
pub mod sled_engine;
pub mod strings;

pub use batch::{Batch, Op};
pub use engine::{
    Checkpoint, Durability, Engine, Entries, Keys, Limits, Reader, Seq, Snapshots, SyncPolicy,
    Usage,
};
pub use error::{DamagedValue, Error, Result};
#[cfg(feature = "fjall")]
pub use fjall_engine::FjallEngine;
pub use flatten::flatten;
pub use identity::{Identity, belongs_to_node};
pub use memory::MemoryEngine;
pub use overlay::{Overlay, PendingChanges};
pub use owner::{EngineKind, Owner};
pub use range::{Direction, KeyRange, successor};
#[cfg(feature = "sled")]
pub use sled_engine::SledEngine;
