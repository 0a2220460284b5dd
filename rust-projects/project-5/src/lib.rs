//! Milestone 5: a Tokio server with group commit, and an asynchronous client.
//!
//! # What it is
//!
//! [`serve`] runs one task for each connection. [`Store`] executes the requests of all tasks on one
//! thread, which is the only thread that waits for the disk. [`KvsClient`] is the client. The
//! programs are `kvs-server-5` and `kvs-client-5`.
//!
//! # What it guarantees
//!
//! Each request is atomic for other clients. An acknowledged write is durable, and a read returns
//! only durable data. Requests that arrive during an fsync share the next one (*group commit*). An
//! idle or slow client uses no thread, and delays no other client.
//!
//! # Limits
//!
//! The engine `sled` can lose acknowledged writes in a power failure: see [`storage::sled_engine`].
//!
//! Reads wait in the same queue as writes. A connection has one request in flight, so its pipelined
//! writes do not share an fsync. There is no password, so the server listens on loopback only. It
//! supports the Redis commands PING, SET, GET, DEL and INCR. `kvs-server` removes these limits.
//!
//! # How it works
//!
//! ```text
//!   tasks on Tokio's threads                     the store's thread
//!
//!   connection 1 -- SET a 1 --\                  1. take all waiting requests
//!   connection 2 -- INCR a ----+--> queue -->    2. execute them in memory, in order
//!   connection 3 -- GET a ----/                  3. write the changes, and sync once
//!         ^                                      4. release the replies
//!         \---------------- OK, 2, "2" -------------/
//! ```

pub mod client;
pub mod server;
pub mod store;

pub use client::{ClientError, KvsClient};
pub use server::serve;
pub use store::Store;
