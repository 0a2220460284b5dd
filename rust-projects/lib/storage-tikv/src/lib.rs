//! Engine `tikv`: stores its data in a cluster that speaks TiKV's protocol, of keyproof nodes or of
//! TiKV itself.
//!
//! # What it is
//!
//! A small client for Percolator transactions, behind the traits of the crate `storage`. They are
//! optimistic until they conflict, and then take turns with pessimistic locks.
//! All keys of an application have the prefix of a namespace, so applications that share a cluster
//! do not see each other's data.
//!
//! A [`Location`] is the text with which a user chooses between a directory and a cluster. An
//! application moves from one to the other by changing this text.
//!
//! # What it guarantees
//!
//! The contracts of [`Engine`](storage::Engine) and [`Snapshots`](storage::Snapshots). A batch is
//! one transaction, acknowledged once a majority of nodes has it on disk. Each read, including a
//! whole scan, sees an MVCC snapshot at one timestamp, taken at the call. Writes of one engine and
//! its clones behave as if they ran serially. Calls block and can be made from any thread, also
//! from one of an async runtime, because the client runs on its own thread.
//!
//! # Limits
//!
//! - [`Error::Undetermined`](storage::Error::Undetermined): if the cluster fails during a commit
//!   and stays unreachable for `Options::timeout`, it is unknown whether the batch was written.
//! - Keys have up to 4 KiB, and values up to 3 MiB. Batches have up to 8 MiB and 262,144 keys,
//!   including those that range deletions find.
//! - A range deletion reads the range and deletes the keys that exist at the start of its
//!   transaction. Keys that *another process* adds to the range meanwhile may remain.
//! - Snapshots do not hold back the cluster's garbage collector, and become invalid when the GC
//!   safe point passes their timestamp. Reads then fail. TiKV itself would answer them, so the
//!   client compares the timestamp with the safe point after each read, except in the first second
//!   of a snapshot.
//! - There is no [`Durability`](storage::Durability) and no [`Checkpoint`](storage::Checkpoint),
//!   because there is no local disk to wait for or to copy.
//! - A scan reads one region after the other.
//! - It has met a real TiKV only on one machine: see `docs/internals/testing.md`.
//!
//! # How it works
//!
//! `engine` and `view` implement the traits, and run each operation on the thread of `client`.
//! `read` reads, `write` and `cleanup` commit, `pessimistic` queues for contended keys, `locks`
//! resolves the locks of other transactions, and `gc` moves the safe point. Below them, `routes`
//! sends requests to region leaders, `cluster` and `timestamps` talk to the placement driver (PD),
//! and `retry` and `outages` decide what follows a failure.

mod address;
mod cached_view;
mod cleanup;
mod client;
mod cluster;
mod engine;
mod gc;
mod hot_keys;
mod location;
mod locks;
mod outages;
mod pessimistic;
mod read;
mod retry;
mod routes;
mod session;
mod timestamps;
mod view;
mod write;

pub use address::{Address, AddressError};
pub use cached_view::CachedView;
pub use client::WaitLimits;
pub use cluster::Peer;
pub use engine::{Changes, MAX_BATCH_BYTES, MAX_BATCH_KEYS, MAX_KEY_BYTES, Options, TikvEngine};
pub use location::{Location, LocationError};
pub use percolator::Timestamp;
pub use read::ValueHash;
pub use view::{Fetch, View};
