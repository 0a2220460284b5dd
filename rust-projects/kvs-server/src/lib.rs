//! The single-node key-value store: the binaries `kvs-server` and `kvs-client`.
//!
//! # What it is
//!
//! [`server`] speaks RESP, the Redis protocol, on Tokio and works with any engine of [`storage`];
//! [`client`] is the command-line client. [`commands`] implements the commands, [`resp`] the
//! protocol.
//!
//! # What it guarantees
//!
//! A reply is sent only when all data on which it is based is as durable as the sync policy
//! promises. This also holds for reads. Commands execute serially. Malformed, oversized or slow
//! input affects at most its own connection.
//!
//! # Limits
//!
//! There is no replication. With `--store`, a cluster
//! holds the data: see `docs/store/redis-on-tikv.md`.
//!
//! # How it works
//!
//! ```text
//!   connection task                          executor                           committer
//!   read all requests that have arrived -->  execute them, submit changes -->  commit (fdatasync)
//!   replies and position p  <--------------  replies and position p                |
//!   go on with the next requests                                                   |
//!   write the replies once p is committed  <---------------------------------------'
//! ```
//!
//! Position p is that of the last change on which the replies are based. This is *group commit*:
//! while one fdatasync is in progress, all connections continue to execute commands, and the next
//! fdatasync covers all of them. Most reads see only the committed data, and so do not wait.

pub mod client;
pub mod server;
