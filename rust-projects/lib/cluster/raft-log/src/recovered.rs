//! The content of a log when it is opened, and its damage.

use std::fmt;
use std::path::{Path, PathBuf};

use raft::{Configuration, Entry, HardState, LogId};
use serde::{Deserialize, Serialize};

/// The content of a log when it is opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The latest term and vote.
    pub hard_state: HardState,
    /// The last entry that is not in the log any more. `None` if nothing was purged or replaced by
    /// a snapshot: then the log begins at index 1.
    pub base: Option<Base>,
    /// The entries after `base`, in order.
    pub entries: Vec<Entry>,
    /// The unsynced bytes that were cut off the end of the log, as after a crash; `None` if
    /// nothing was cut off.
    pub tail: Option<CutTail>,
    /// Damage to bytes that the log does not need, for example to purged entries.
    pub damage: Vec<Damage>,
}

/// The last entry that was purged or is part of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// Id of the last entry that is not in the log any more.
    pub last: LogId,
    /// The members of the cluster as of the entry `last`.
    pub configuration: Configuration,
    /// The id of the snapshot that replaced the log; `None` after a purge.
    pub snapshot: Option<u64>,
}

/// Damage to data that was recorded as durable.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Damage {
    /// The damaged file.
    pub path: PathBuf,
    /// Offset of the first damaged byte.
    pub offset: u64,
    /// The reason why the bytes at `offset` are invalid.
    pub what: String,
}

impl Damage {
    pub(crate) fn new(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            offset,
            what: what.into(),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        write!(
            f,
            "{path} is damaged at offset {}: {}",
            self.offset, self.what
        )
    }
}

/// The bytes that were cut off the end of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CutTail {
    /// The file that was cut.
    pub path: PathBuf,
    /// Offset of the cut in the file, in bytes.
    pub offset: u64,
    /// Number of bytes cut off.
    pub bytes: u64,
    /// The reason why the bytes at `offset` are invalid.
    pub what: String,
}
