//! Milestone 3: a client and a server over blocking TCP, with a pluggable storage engine.
//!
//! # What it is
//!
//! The trait [`KvsEngine`] lets a [`Server`] use [`KvStore`] (the project's engine) or
//! [`SledKvsEngine`] (the `sled` library). [`KvsClient`] is the client. The programs are
//! `kvs-server-3` and `kvs-client-3`.
//!
//! # What it guarantees
//!
//! An acknowledged write is durable. No input, however malformed, crashes the server, and memory
//! use per client is bounded.
//!
//! # Limits
//!
//! The server serves one connection at a time. The next client waits until this connection closes
//! or has been idle for [`server::IDLE_TIMEOUT`], so a client that sends a byte from time to time
//! blocks all others. Milestone 4 serves many at once. There is no password, so the server listens
//! on loopback only. It supports the Redis commands PING, SET, GET and DEL.
//!
//! # How it works
//!
//! ```text
//!   kvs-client-3 get k                                     kvs-server-3
//!     KvsClient ---- *2 $3 GET $1 k ----> resp::Connection --> Request::parse --> KvsEngine
//!               <--- $1 v --------------- resp::Reply      <------------------- Some("v")
//! ```

pub mod client;
pub mod engine;
pub mod server;

pub use client::{ClientError, KvsClient};
pub use engine::{KvStore, KvsEngine, SledKvsEngine};
pub use server::Server;

/// Errors of a store.
pub use storage::strings::Error as KvsError;

/// The result of an operation on a store.
pub type Result<T> = std::result::Result<T, KvsError>;
