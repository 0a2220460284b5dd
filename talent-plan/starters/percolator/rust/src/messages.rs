//! The messages between clients and servers. Add the variants and fields that you need.
//!
//! The first stages send these requests as they are, so a new field in one of them needs
//! `#[serde(default)]`.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum Request {
    /// Asks the oracle for a new timestamp.
    Timestamp,
    /// Reads the value that the key had at `ts`.
    Get { key: String, ts: u64 },
    /// Stores the value, and locks the key.
    Prewrite {
        key: String,
        value: String,
        start_ts: u64,
        primary: String,
    },
    /// Replaces the lock with a commit record.
    Commit {
        key: String,
        start_ts: u64,
        commit_ts: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "lowercase")]
pub enum Response {
    /// The response of the oracle.
    Timestamp { ts: u64 },
    /// The request has succeeded. Only `Get` can return a value.
    Ok { value: Option<String> },
    /// Another transaction has locked the key.
    Locked(Lock),
    /// The key has a commit after `start_ts`.
    Conflict,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lock {
    pub start_ts: u64,
    pub primary: String,
}
