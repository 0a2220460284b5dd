//! The RESP front end: accepts Redis connections and passes their requests to a [`Backend`].
//!
//! # What it is
//!
//! The part that `kvs-server` and `kvs-node` share: everything between the listening socket and the
//! execution of a request. This includes TLS, authentication, MULTI, the options and CONFIG SET,
//! the commands about all connections (CLIENT LIST, MONITOR, SLOWLOG), Pub/Sub subscriptions,
//! blocked clients, key tracking for client-side caching, and the common fields of INFO and
//! `/metrics`.
//!
//! # What it guarantees
//!
//! - The server keeps accepting after an error, for example when it has no file descriptor left for
//!   a new connection.
//! - Clients that write a whole pipeline before they read the first reply make progress.
//! - All connections share one memory budget, [`ClientOptions::client_memory_bytes`]. If they
//!   exceed it, clients wait. Only those that do not read or have not authenticated are closed.
//! - Backpressure bounds the output buffers: a connection executes no further request until the
//!   replies to the previous ones are sent.
//! - Unauthenticated clients cannot exhaust the connection limit: if there are too many, the server
//!   closes an old connection that has not authenticated. But new clients wait while unfinished TLS
//!   handshakes take all the room.
//! - An idle connection holds only small buffers, or none if there are many connections. A dead
//!   peer is detected after a few minutes.
//!
//! # How it works
//!
//! ```text
//!   server       accepts a connection, and performs the TLS handshake
//!   connection   receives bytes, and sends the replies
//!   loading      answers LOADING until the data is open
//!   handler      decides when to take more commands, and when to send the replies
//!   pipeline     turns commands into requests, and keeps their replies in order
//!     session      checks each command, and executes those about the connection
//!     backend      executes all other commands with the crate `executor`, and commits them
//!     commits      holds the replies that wait for the disk, while the connection reads on
//! ```
//!
//! The modules form five layers. Each layer depends only on those listed before it, and on
//! utilities such as `config` and `stats`.
//!
//! 1. `state` holds the plain data of one connection, the [`Session`].
//! 2. `clients` is the shared registry of connections. Its submodules implement the tables that it
//!    owns, such as subscribers and tracked keys. They refer back to it, because delivering to one
//!    client can exceed the memory budget and evict another.
//! 3. `session`, `info` and `script_host` handle the commands that need no backend.
//! 4. `backend` is the interface to the data; `commits`, `records`, `coordination` and `blocking`
//!    build on it.
//! 5. `pipeline`, `handler`, `loading`, `connection` and `server` drive the requests, as shown
//!    above. `drain` decides when a stopping server closes a connection.

mod backend;
mod blocking;
mod clients;
mod commits;
mod config;
mod connection;
mod consumers;
mod coordination;
mod drain;
mod handler;
mod info;
mod listener;
mod loading;
mod output;
mod pipeline;
mod records;
mod rejections;
mod requests;
mod resident_memory;
mod script_host;
mod server;
mod session;
mod settings;
mod state;
mod stats;
mod storage_metrics;
#[cfg(test)]
mod tests;
pub mod unfinished_copy;

use std::str::FromStr;

pub use backend::{Backend, Commit, Executed, Refusal};
use clients::Memory;
pub use clients::{CensusReport, Client, Clients, Waiters};
pub use config::{ClientOptions, DEFAULT_ADDR, DataSize, parse_size};
pub use coordination::follow_records;
pub use info::{Info, size_parameters};
pub use listener::bind;
pub use resident_memory::watch_resident_memory;
pub use server::{Server, StartError};
pub use session::{Endpoint, ServerInfo, Topology};
pub use settings::{Settings, TooMuchData};
pub use state::Session;
pub use stats::Stats;
pub use storage_metrics::StorageMetrics;

/// Parses an argument of a request.
fn parse<T: FromStr>(argument: &[u8]) -> Option<T> {
    std::str::from_utf8(argument).ok()?.parse().ok()
}

fn integer(number: impl TryInto<i64>) -> resp::Reply {
    resp::Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}
