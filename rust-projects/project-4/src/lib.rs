//! Milestone 4: a thread-safe engine, three thread pools, and a server that works with any engine
//! and pool.
//!
//! # What it is
//!
//! The trait [`KvsEngine`], whose methods take `&self` and whose clones share one store; the trait
//! [`ThreadPool`] with three [implementations](thread_pool); and [`Server`], which passes each
//! connection to a pool. The program is `kvs-server-4`.
//!
//! # What it guarantees
//!
//! An acknowledged write is durable, and no input crashes the server. Readers take no lock and
//! never wait for writers or compaction. Concurrent writers share one fdatasync (*group commit*). A
//! request that panics ends only its own connection. If several clients remove the same key at the
//! same time, exactly one of them succeeds.
//!
//! # Limits
//!
//! With blocking I/O, a connection occupies a thread as long as it is open. With a pool of four
//! threads, the fifth client waits until one of the first four closes its connection or has been
//! idle for [`server::IDLE_TIMEOUT`]. Milestone 5 removes this limit. There is no password, so the
//! server listens on loopback only.
//!
//! # How it works
//!
//! ```text
//!   accept --> job: one connection --> pool --> thread 1: read, engine.clone(), answer, read ...
//!                                           \-> thread 2: ...
//!                                                  all handles lead to one engine
//! ```

pub mod engine;
pub mod server;
pub mod thread_pool;

pub use engine::{KvStore, KvsEngine, SledKvsEngine};
pub use server::{Server, StopHandle};
pub use thread_pool::ThreadPool;

/// Errors of a store.
pub use storage::strings::Error as KvsError;

/// The result of an operation on a store.
pub type Result<T> = std::result::Result<T, KvsError>;
