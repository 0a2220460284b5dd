//! Transactions with snapshot isolation, after Google's Percolator.
//!
//! A [`Client`] reaches the [`Oracle`] and the [`Store`]s only through the trait [`Network`]. So
//! the same code runs in the simulator and on a real cluster.

mod messages;
mod percolator;

use serde::{Deserialize, Serialize};

pub use messages::{Request, Response};
pub use percolator::{Client, Oracle, Store};

/// The network and the clock of a client.
pub trait Network {
    /// Sends the request once. After `None`, the server may or may not execute it.
    fn request(&mut self, to: Server, request: &Request) -> Option<Response>;

    /// Lets this much time pass.
    fn wait(&mut self, milliseconds: u64);

    /// Returns the time in milliseconds. All clients and servers have the same time.
    fn now(&self) -> u64;
}

/// The receiver of a request.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Server {
    Oracle,
    Store1,
    Store2,
}

impl Server {
    /// Returns the store that holds `key`.
    pub fn of_key(key: &str) -> Self {
        if key < "m" {
            Self::Store1
        } else {
            Self::Store2
        }
    }
}

/// The result of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Committed,
    Aborted,
    /// The client could not find out whether the transaction is committed.
    Unknown,
}
