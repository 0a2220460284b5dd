//! Accepts connections of Redis clients and passes their requests to a [`Handler`].
//!
//! # What it is
//!
//! The part that `kvs-server` and `kvs-node` share: everything between the listening socket and the
//! execution of a request. This includes TLS, the options and CONFIG SET, the commands about all
//! connections (CLIENT LIST, MONITOR, SLOWLOG), the lists of subscribers, of blocked clients and
//! of tracked keys, and the common fields of INFO and `/metrics`.
//!
//! # What it guarantees
//!
//! - The server keeps accepting after an error, for example when it has no file descriptor left for
//!   a new connection.
//! - Clients that write a whole pipeline before they read the first reply make progress.
//! - All connections share one memory budget, [`ClientOptions::client_memory_bytes`]. If they
//!   exceed it, the server closes the largest ones.
//! - Unsent replies never keep growing: a connection executes no further request until the replies
//!   to the previous ones are sent.
//! - Clients without the password cannot use up all connections: if there are too many, the server
//!   closes an old connection that has not authenticated.
//! - An idle connection holds at most 4 KiB of buffers, and a client that vanished is noticed after
//!   a few minutes.
//!
//! # How it works
//!
//! ```text
//!   accept -> handshake -> .-> Handler::handle -> send replies -> receive -.
//!                          '-----------------------------------------------'
//! ```

mod census;
mod client_commands;
mod clients;
mod clock;
mod config;
pub mod connect;
mod connection;
pub mod http;
mod info;
mod listener;
mod loading;
mod log;
mod log_limit;
mod logins;
mod mailbox;
mod monitor;
mod open_files;
mod process;
pub mod prometheus;
mod records;
mod reloading;
mod script_host;
mod server;
mod settings;
mod slowlog;
mod stats;
mod subscribers;
mod survey;
pub mod tls;
mod tracking;
mod waiters;

use std::pin::Pin;
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub use census::CensusReport;
pub use clients::{Client, Clients, Memory};
pub use clock::coarse_time;
pub use commands::REDIS_VERSION;
pub use config::{ClientOptions, DEFAULT_ADDR};
pub use connection::Requests;
pub use info::Info;
pub use listener::{Address, bind};
pub use log::LogThread;
pub use open_files::{OpenFileLimitError, raise_open_file_limit};
pub use process::{ignore_hangup, stop_signal};
pub use records::Records;
pub use reloading::Reloading;
pub use server::{Server, StartError};
pub use settings::Settings;
pub use stats::Stats;
pub use waiters::{Waiter, Waiters};

/// Executes the requests of one connection.
pub trait Handler: Send + 'static {
    /// Takes complete requests from `requests`, in order, and appends their replies to `replies`.
    /// The replies are sent only after this method returns, so return [`Next::Again`] before
    /// they take much memory or time. Only then can the server notice that the client has gone.
    ///
    /// Report memory that the handler keeps with [`Client::set_memory`]. The server may close the
    /// connection at any `await`.
    fn handle(
        &mut self,
        requests: &mut Requests,
        replies: &mut Vec<u8>,
    ) -> impl Future<Output = Next> + Send;

    /// Returns an event if the client waits for messages, or in a blocking command. After the
    /// event, [`Handler::handle`] is called without a request. The idle timeout does not apply to
    /// such a client.
    fn next_message(&self) -> Option<Event> {
        None
    }
}

/// A future that completes when a handler has a message for its client.
pub type Event = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The connection's next action after sending the replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Wait for more input: all complete requests were executed, or a blocking command waits.
    Read,
    /// Call the handler again: there may be more complete requests.
    Again,
    /// Close the connection.
    Close,
}

/// Locks a mutex, also after a panic of another connection: one connection must not stop all
/// others.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Parses an argument of a request.
fn parse<T: FromStr>(argument: &[u8]) -> Option<T> {
    std::str::from_utf8(argument).ok()?.parse().ok()
}

fn integer(number: impl TryInto<i64>) -> resp::Reply {
    resp::Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}
