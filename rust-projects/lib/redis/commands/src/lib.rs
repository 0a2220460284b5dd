//! The commands of Redis, as pure functions over a [`storage::Reader`] and a given time.
//!
//! # What it is
//!
//! [`execute`] takes a command, the stored data and the time, and returns the reply and the changes
//! as a [`storage::Batch`]. [`Session`] adds the state of a connection: protocol version,
//! authentication, MULTI. The crate `executor` combines them into requests.
//!
//! # What it guarantees
//!
//! A command reads no clock, and has no effect besides its batch, so the caller may discard the
//! batch and execute the command again. Pseudo-random numbers come from the [`LocalState`].
//! Commands never see expired keys, even if these are still stored. If a command fails, the batch
//! is unchanged.
//!
//! # Limits
//!
//! This crate does not write to the engine: the caller applies the batch, and must make its changes
//! visible to the next command (through the engine, or through an [`Overlay`] on it).
//!
//! # How it works
//!
//! ```text
//!   args --- Command::parse ---> spec + args --- execute(reader, now) ------> reply
//!             name, arity                                             `-----> batch: put r"key" -> envelope
//!                                                                                    put e"time key" -> ""
//! ```
//! Each layer uses only the layers below it:
//!
//! ```text
//!   session                                      connections and transactions
//!   command                                      the table of all commands
//!   strings hashes lists sets generic ...        one function for each command
//!   types                                        the data structures
//!   options subcommand arguments key_entry       parsing of arguments, changes of one key
//!   context local eviction                       the input of a command
//!   keyspace clock error                         the storage format
//! ```
//!
//! [`keyspace`] describes the storage format. `docs/commands.md` lists the commands and the
//! differences from Redis.

pub mod acl;
mod arguments;
mod bitmaps;
mod command;
mod context;
mod counters;
mod cursors;
mod error;
mod events;
pub mod eviction;
mod expiry;
mod generic;
mod geo;
pub mod glob;
mod hash;
mod hashes;
mod hyperloglog;
mod inspect;
pub mod integrity;
mod items;
mod key_entry;
pub mod keyspace;
mod lcs;
mod lists;
mod local;
pub mod lookups;
pub mod messages;
mod number;
mod options;
#[cfg(test)]
mod page;
pub mod plain;
mod recency;
mod scan;
mod scripts;
mod serialised;
mod session;
mod sets;
mod sort;
mod sorted_sets;
pub mod stored_settings;
mod streams;
mod strings;
mod subcommand;
mod syntax;
mod types;
mod unsupported;
pub mod waiting;

pub use command::{Blocking, Command, CommandId, CommandKind, execute};
pub use context::{Context, Scripts};
pub use error::{Error, OUT_OF_MEMORY, Result};
pub use events::KeyspaceEvents;
pub use keyspace::Database;
pub use local::LocalState;
pub use serialised::{Pair, stored_pairs};
pub use session::{
    Admitted, Connections, Endpoint, ServerInfo, Session, SessionSummary, SubscriptionKind,
    Topology,
};
pub use storage::{Overlay, clock};

/// The Redis version that clients and scripts see. Some clients choose their commands according to
/// this version.
pub const REDIS_VERSION: &str = "7.0.0";
