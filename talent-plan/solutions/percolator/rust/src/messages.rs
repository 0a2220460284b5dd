//! The messages between clients and servers.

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
    /// Rolls the key back, unless the transaction has committed it.
    Rollback { key: String, start_ts: u64 },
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
    /// The transaction is rolled back.
    Aborted,
    /// It is too late for a rollback.
    Committed { commit_ts: u64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lock {
    pub start_ts: u64,
    pub primary: String,
    /// The time in milliseconds from which other clients may roll the transaction back.
    pub expires: u64,
}
