//! Failures that prevent the execution of a command, such as damaged data.

use std::io;
use std::sync::Arc;

use resp::Reply;

/// The result of executing a command.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a command could not be executed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The request would read, write or return too much. Unlike an error reply, this discards the
    /// whole transaction or script.
    #[error("{0}")]
    OverBudget(String),
    /// A request needs more memory than these bytes, which are all that the server has free.
    #[error(
        "{} than the {} MiB of memory that are free within --max-memory; nothing was done. {SMALLER_STEPS}", TooLarge::Memory, .0 >> 20
    )]
    TooLittleMemory(u64),
    /// A script or a transaction has exceeded [`crate::ScriptLimits::time`].
    #[error(
        "the request took more than {} ms, and was stopped; nothing was done, do less at a time or raise --max-script-time-ms", .0.as_millis()
    )]
    Timeout(std::time::Duration),
    /// A client has killed the script.
    #[error(
        "the script was stopped and changed nothing: killed by user with SCRIPT KILL or FUNCTION KILL"
    )]
    ScriptKilled,
    /// A script has exceeded another one of its limits.
    #[error("the script was stopped and changed nothing: {0}")]
    ScriptStopped(String),
    /// A command has panicked, which is a bug.
    #[error("internal error; nothing was done, see the server's log output")]
    Panicked,
    /// The engine failed to read.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// An RDB file cannot be written.
    #[error(transparent)]
    Output(Arc<io::Error>),
    /// The record of a user cannot be parsed.
    #[error(
        "the record of a user has an unknown format: use the version that wrote it, or ACL DELUSER"
    )]
    InvalidUser,
    /// A stored value has flags that this version does not know. Use the version that wrote it.
    #[error(
        "the value of key {key:?} has unknown flags {flags:#04x}: use the version that wrote it"
    )]
    UnknownFlags {
        /// The user key as text; invalid UTF-8 is replaced.
        key: String,
        /// The flags byte found.
        flags: u8,
    },
    /// A stored value is shorter than its own header.
    #[error(
        "the value of key {key:?} is {len} bytes long, shorter than its header; run `kvs-admin verify`"
    )]
    TruncatedValue {
        /// The user key as text; invalid UTF-8 is replaced.
        key: String,
        /// Length of the stored bytes.
        len: usize,
    },
    /// A part of a large value does not exist, for example because a repair has removed a damaged
    /// record.
    #[error(
        "a part of the value of key {key:?} is missing: set or delete the key, or restore a backup"
    )]
    MissingChunk {
        /// The user key as text; invalid UTF-8 is replaced.
        key: String,
    },
    /// The disk has damaged an element of a list. Its neighbours may be intact.
    #[error(
        "element {index} of the list {key:?} is corrupt: remove it with LTRIM, or replace it with LSET"
    )]
    DamagedElement {
        /// The user key as text; invalid UTF-8 is replaced.
        key: String,
        /// The element's index, counted from 0.
        index: u64,
    },
    /// The disk has damaged an entry of a stream. Its neighbours may be intact.
    #[error("an entry of the stream {key:?} is corrupt: remove it with XDEL and the id {id}")]
    DamagedEntry {
        /// The user key as text; invalid UTF-8 is replaced.
        key: String,
        /// An id that stands for the entry. The entry's own id may be lost.
        id: String,
    },
    /// The data or a TiKV namespace has a format that this version cannot read.
    #[error(
        "the data has a format that this version cannot read, and was not changed: use the version that wrote it"
    )]
    UnknownFormat,
    /// The data has the format of [`storage::strings`].
    #[error(
        "the directory contains the data of a milestone, such as kvs-2 or kvs-server-5: open it with that program, or use another directory"
    )]
    MilestoneFormat,
    /// A function for strings was called for a collection.
    #[error("the value of key {key:?} is not a string")]
    NotAString {
        /// The user key as text; invalid UTF-8 is replaced.
        key: String,
    },
    /// A key in the expiry column is too short to contain a time.
    #[error(
        "an entry of the expiry column has only {len} bytes, too few for an expiry time; run `kvs-admin verify`"
    )]
    TruncatedExpiry {
        /// Length of the entry's key in bytes.
        len: usize,
    },
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Output(Arc::new(error))
    }
}

impl Error {
    /// Returns the error reply to send to the client.
    pub fn to_reply(&self) -> Reply {
        Reply::error(format!("ERR {self}"))
    }

    /// Returns true if the request has exceeded a limit, so it may succeed with a larger budget.
    pub fn exceeds_budget(&self) -> bool {
        matches!(
            self,
            Self::OverBudget(_)
                | Self::TooLittleMemory(_)
                | Self::Timeout(_)
                | Self::ScriptStopped(_)
        )
    }

    /// See [`storage::Error::damaged_value`].
    pub(crate) fn damaged_value(&self) -> Option<&bytes::Bytes> {
        match self {
            Self::Storage(error) => error.damaged_value(),
            _ => None,
        }
    }
}

/// The reason why a request is too large, so that only smaller steps can succeed.
///
/// A node forwards only the text of a reply. So each such error begins with the text of its reason,
/// from which [`TooLarge::of`] recovers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// The request needs more memory than is free.
    #[error("the request needs more")]
    Memory,
    /// The request's changes exceed the limit of a batch or of a log entry.
    #[error("the request would write")]
    Changes,
}

impl TooLarge {
    /// Returns the reason if `reply` rejects a request because of its size.
    pub fn of(reply: &Reply) -> Option<Self> {
        let Reply::Error(text) = reply else {
            return None;
        };
        [Self::Memory, Self::Changes]
            .into_iter()
            .find(|reason| text.starts_with(&format!("ERR {reason}")))
    }
}

/// Reasons why a command ends early: an error reply, or a failure of the engine.
pub(crate) enum Stop {
    Refuse(Reply),
    Fail(Error),
}

/// The result of a command or of one of its steps.
pub(crate) type CommandResult<T = Reply> = std::result::Result<T, Stop>;

/// Turns a refusal into an ordinary reply, and returns failures of the engine as errors.
pub(crate) fn into_reply(result: CommandResult) -> Result<Reply> {
    match result {
        Ok(reply) | Err(Stop::Refuse(reply)) => Ok(reply),
        Err(Stop::Fail(error)) => Err(error),
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Fail(error)
    }
}

impl From<storage::Error> for Stop {
    fn from(error: storage::Error) -> Self {
        Self::Fail(error.into())
    }
}

/// Refuses a command with `message`, which begins with an error code.
pub(crate) fn refuse<T>(message: &'static str) -> CommandResult<T> {
    Err(Stop::Refuse(Reply::error(message)))
}

/// The error for arguments that do not follow the syntax of their command.
pub const SYNTAX: &str = "ERR syntax error";
/// The error for an argument or a value that must be a 64-bit integer.
pub const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
pub(crate) const NOT_A_FLOAT: &str = "ERR value is not a valid float";
pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";
pub(crate) const STRING_TOO_LONG: &str =
    "ERR string exceeds maximum allowed size (proto-max-bulk-len)";

/// The error for a write while the index is [pinned](storage::pool::MemoryPool::is_pinned).
pub const PINNED_MEMORY: &str = "OOM a backup or a long read keeps deleted keys in memory: try again when it has ended, or stop it";

/// The error for a request that would add data above the memory limit.
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The advice for a request that needs too much memory. It must work on a full store.
pub const SMALLER_STEPS: &str =
    "Work in batches, such as 1000 jobs at a time; DEL and FLUSHDB delete data of any size";
