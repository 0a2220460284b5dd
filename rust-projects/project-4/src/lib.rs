//! Milestone 4: a thread-safe engine, three thread pools, and a server that works with any engine
//! and pool.
//!
//! # What it is
//!
//! The trait [`KvsEngine`], whose methods take `&self` and whose clones share one store, with the
//! implementations [`KvStore`] and [`SledKvsEngine`]; the trait [`ThreadPool`] with three
//! [implementations](thread_pool); and [`Server`], which passes each connection to a pool. The
//! program is `kvs-server-4`.
//!
//! # What it guarantees
//!
//! An acknowledged write is durable, and no input crashes the server. The readers of [`KvStore`]
//! take no lock and never wait for writers or compaction, which has its own thread. A request that
//! panics ends only its own connection. If several clients remove the same key at the same time,
//! exactly one of them succeeds.
//!
//! # Limits
//!
//! With blocking I/O, a connection occupies a thread as long as it is open. With a pool of four
//! threads, the fifth client waits until one of the first four closes its connection or has been
//! idle for [`server::IDLE_TIMEOUT`]. Milestone 5 removes this limit. There is no password, so the
//! server listens on loopback only.
//!
//! Each write to [`KvStore`] has its own fdatasync; milestone 5 adds *group commit*. Compaction
//! needs free space for a copy of the live data, and after a failed write the store is read-only
//! until it is reopened.
//!
//! # How it works
//!
//! ```text
//!   accept --> job: one connection --> pool --> thread 1: read, engine.clone(), answer, read ...
//!                                           \-> thread 2: ...
//!                                                  all handles lead to one engine
//! ```

pub mod engine;
mod error;
pub mod server;
pub mod store;
pub mod thread_pool;

pub use engine::{KvsEngine, SledKvsEngine};
pub use error::{KvsError, Result};
pub use server::{Server, StopHandle};
pub use store::KvStore;
pub use thread_pool::ThreadPool;
