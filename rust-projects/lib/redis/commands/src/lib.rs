//! Redis commands as pure functions over a [`storage::Reader`] and a given time.
//!
//! # What it is
//!
//! [`execute`] takes a command, the stored data and the time, and returns the reply and the changes
//! as a [`storage::Batch`]. The crate `executor` combines commands into requests. The crate
//! `resp-server` executes connection-level commands, such as AUTH and MULTI.
//!
//! # What it guarantees
//!
//! A command reads no clock and has no side effects besides its batch, so the caller may discard
//! the batch and execute the command again. Pseudo-random numbers come from the [`LocalState`].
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
//!   table      the command table, with the permissions that each command needs
//!   families   one function for each command: strings, hashes, lists ...
//!   parse      arguments and options
//!   types      the data structures
//!   context    the input of a command, and changes of one key
//!   keyspace   the storage format
//! ```
//!
//! [`keyspace`] describes the storage format, and [`rdb`] the format of DUMP.
//! `docs/store/commands.md` lists the commands and the differences from Redis.

mod context;
mod error;
mod export;
mod families;
pub mod glob;
mod hash;
pub mod integrity;
pub mod keyspace;
mod number;
mod parse;
pub mod rdb;
pub mod remote;
mod table;
mod types;
pub mod waiting;

pub use context::events::KeyspaceEvents;
pub use context::local::{Host, LocalState};
pub use context::random::RandomNumbers;
pub use context::request_memory::RequestMemory;
pub use context::staged::StagedChanges;
pub use context::{Context, ScriptLimits, Scripts, eviction, lookups, messages, restrictions};
pub use error::{
    Error, NOT_AN_INTEGER, OUT_OF_MEMORY, PINNED_MEMORY, Result, SMALLER_STEPS, SYNTAX, TooLarge,
};
pub use export::{Pair, save_keys, stored_pairs};
pub use families::stored_settings;
pub use keyspace::Database;
pub use number::parse_i64;
pub use parse::{Blocking, CommandKind, arguments};
pub use storage::{Overlay, clock};
pub use table::describe::describe;
pub use table::{Command, CommandId, acl, execute};

/// The Redis version that clients and scripts see. Some clients choose their commands according to
/// this version.
pub const REDIS_VERSION: &str = "7.2.4";
