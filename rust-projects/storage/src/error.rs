//! The error type of the crate.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::io::Errno;

use crate::{EngineKind, Owner};

/// The result of a storage operation.
pub type Result<T> = std::result::Result<T, Error>;

/// An error of an engine. Each variant says what the caller should do.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The time that the server has saved for its next start has the wrong length.
    #[error("the saved time of the server has {len} bytes instead of 16; run `kvs-admin verify`")]
    InvalidClock {
        /// Length of the stored bytes.
        len: usize,
    },
    /// The key is longer than the engine accepts. Nothing was written; shorten the key.
    #[error("the key is {len} bytes long, the limit is {max}")]
    KeyTooLarge {
        /// Length of the refused key in bytes.
        len: usize,
        /// Longest key accepted, in bytes.
        max: usize,
    },
    /// The value is longer than the engine accepts. Nothing was written; split the value.
    #[error("the value is {len} bytes long, the limit is {max}")]
    ValueTooLarge {
        /// Length of the refused value in bytes.
        len: usize,
        /// Longest value accepted, in bytes.
        max: usize,
    },
    /// The batch is larger than the engine accepts. Nothing was written; split the batch.
    #[error("the batch takes {len} bytes, the limit is {max}")]
    BatchTooLarge {
        /// Size of the refused batch: the sum of its keys and values in bytes.
        len: usize,
        /// Largest batch accepted, in bytes.
        max: usize,
    },
    /// The disk is full. Reads and deletes still work; free space or enlarge the disk, then write
    /// again.
    #[error("no space left on the device of {path}: free some space; deletes and reads still work")]
    DiskFull {
        /// File or directory being written.
        path: PathBuf,
    },
    /// A file operation failed.
    #[error("cannot {op} {path}: {source}")]
    Io {
        /// The operation that failed, as a verb such as `read`.
        op: &'static str,
        /// File or directory concerned.
        path: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// A file is damaged in a way that no crash explains. Run `kvs-admin verify`, then restore a
    /// backup or run `kvs-admin repair`.
    #[error(
        "{path} is corrupt at offset {offset}: {what}; run `kvs-admin verify` on the directory"
    )]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// Offset of the damage in the file, in bytes.
        offset: u64,
        /// Description of the damage.
        what: String,
        /// See [`Error::damaged_value`].
        value: Option<DamagedValue>,
    },
    /// The engine `fjall` has lost writes that were flushed. Restore a backup, or delete
    /// `file`.
    #[error(
        "{dir} has lost confirmed writes, probably because a file is damaged: check the disk and restore a backup; to continue without these writes, delete {file}"
    )]
    LostWrites {
        /// The data directory.
        dir: PathBuf,
        /// The file that shows the loss.
        file: PathBuf,
    },
    /// The directory was created by another engine. Choose that engine or another directory.
    #[error(
        "{dir} holds data of engine `{found}`, not `{wanted}`: pass `--engine {found}` or another directory"
    )]
    WrongEngine {
        /// The data directory.
        dir: PathBuf,
        /// Engine that owns the data.
        found: EngineKind,
        /// Engine that was asked for.
        wanted: EngineKind,
    },
    /// The directory contains data that does not belong to a storage engine. Choose another
    /// directory.
    #[error(
        "{dir} contains data of {found}, which this program cannot open: pass another directory"
    )]
    NoEngine {
        /// The data directory.
        dir: PathBuf,
        /// Owner of the data in the directory.
        found: Owner,
    },
    /// The directory contains data that does not belong to a Raft log. Choose another directory.
    #[error("{dir} contains data of {found}, not a Raft log: choose another directory")]
    NotRaftLog {
        /// The directory.
        dir: PathBuf,
        /// Owner of the data in the directory.
        found: Owner,
    },
    /// The directory has a format that this version cannot read.
    #[error(
        "{dir} has format {found} of {owner}, which this version cannot read, so nothing was changed: use the version that wrote it"
    )]
    UnknownFormat {
        /// The data directory.
        dir: PathBuf,
        /// Owner of the data in the directory.
        owner: Owner,
        /// Version of the format in the directory.
        found: u32,
    },
    /// Another process has the directory open. Stop it first.
    #[error("{dir} is in use by another process: stop it first or choose another directory")]
    Locked {
        /// The data directory.
        dir: PathBuf,
    },
    /// An earlier write or sync failed, so the content of the disk is unknown. Do not retry the
    /// write. Reopen the engine: it recovers the data that can still be read.
    #[error("the engine stopped writing after a failure ({cause}): check the disk, then restart")]
    Poisoned {
        /// The failure after which the engine stopped writing.
        cause: String,
    },
    /// The engine keeps its data in a cluster or in memory, so it cannot open a directory.
    #[error(
        "engine `{engine}` does not keep its data in a directory: for a cluster, pass an address, such as `--store tikv://127.0.0.1:2379`"
    )]
    NoDirectory {
        /// The engine.
        engine: EngineKind,
    },
    /// The cluster does not answer. Nothing was written. Start the cluster or correct its address,
    /// then try again.
    #[error(
        "no answer from {address} ({cause}): is the cluster running? `kvs-node dev` starts one for development"
    )]
    Unreachable {
        /// Address of the cluster.
        address: String,
        /// Error of the last attempt to reach the cluster.
        cause: String,
    },
    /// The connection failed while a batch was being committed. The batch was applied as a whole or
    /// not at all. When the cluster answers again, read the keys of the batch, and repeat the
    /// batch if its changes are missing.
    #[error(
        "it is unknown whether {address} wrote the batch ({cause}): read its keys when the cluster responds again, and repeat the batch if it is missing"
    )]
    Undetermined {
        /// Address of the cluster.
        address: String,
        /// Error of the last attempt to commit the batch.
        cause: String,
    },
    /// Other clients kept writing the same keys. Nothing was written; try again, or use fewer
    /// writers.
    #[error(
        "{attempts} attempts to write to {address} failed, because other clients kept changing the same keys: nothing was written, try again"
    )]
    Contended {
        /// Address of the cluster.
        address: String,
        /// Number of attempts to write the batch.
        attempts: u32,
    },
    /// A running transaction has locked a key of a remote engine, and the caller did not wait for
    /// it.
    #[error("another transaction has locked a key: try again")]
    KeyLocked {
        /// The locked key.
        key: Bytes,
    },
    /// A part of a remote engine is down, and the operation did not wait for it. Nothing was
    /// written.
    #[error("a range of keys is unavailable ({cause}): try again")]
    RangeUnavailable {
        /// The affected keys. Operations on others can succeed.
        range: Box<crate::KeyRange>,
        /// The last failure of a request for them.
        cause: String,
    },
    /// The batch changes more keys than the engine accepts, so the engine wrote none of its
    /// changes. Each key that a range deletion removes counts as changed.
    #[error("the batch changes more than {max} keys: split it, or delete the range in parts")]
    TooManyKeys {
        /// Maximum number of keys that a batch can change.
        max: usize,
    },
    /// A read from a remote engine has passed its time limit. Nothing was written; read less at a
    /// time.
    #[error("the read took too long: ask for less at a time")]
    TooSlow,
    /// A failure inside a third-party engine (sled, fjall or tikv).
    #[error("engine `{engine}`: {message}")]
    Backend {
        /// The engine.
        engine: EngineKind,
        /// The engine's own error message.
        message: String,
    },
}

/// The bytes of a value whose checksum does not match. They are never printed.
#[derive(Clone)]
pub struct DamagedValue(Bytes);

impl fmt::Debug for DamagedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Error {
    /// Wraps an I/O error; a full disk (ENOSPC, EDQUOT) becomes [`Error::DiskFull`].
    pub fn io(op: &'static str, path: &Path, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull {
                path: path.to_owned(),
            },
            _ => Self::Io {
                op,
                path: path.to_owned(),
                source: Arc::new(source),
            },
        }
    }

    /// Returns true if a read within [`crate::file::without_waiting`] needs the disk.
    pub fn would_block(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::WouldBlock)
    }

    /// Returns true if stored data is lost: it is corrupt, its file is missing or too short, or the
    /// disk cannot read it. Returns false for errors that can pass, such as a lack of memory or
    /// of file descriptors.
    pub fn is_damage(&self) -> bool {
        /// Linux file systems report damage of their own structures with this code.
        const EUCLEAN: i32 = 117;

        let Self::Io { op, source, .. } = self else {
            return matches!(self, Self::Corrupt { .. });
        };

        let codes = [
            Errno::IO.raw_os_error(),
            Errno::BADMSG.raw_os_error(),
            EUCLEAN,
        ];
        let is_lost = match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => true,
            _ => source
                .raw_os_error()
                .is_some_and(|code| codes.contains(&code)),
        };
        is_lost && matches!(*op, "open" | "read")
    }

    /// Returns the first 64 KiB of the value whose wrong checksum has caused this error. A caller
    /// whose values have checksums of their own can save their intact parts. Requires
    /// [`crate::kvs::Options::returns_damaged_values`].
    pub fn damaged_value(&self) -> Option<&Bytes> {
        match self {
            Self::Corrupt { value, .. } => value.as_ref().map(|value| &value.0),
            _ => None,
        }
    }

    /// Sets or removes the result of [`Error::damaged_value`].
    pub(crate) fn with_damaged_value(mut self, bytes: Option<&[u8]>) -> Self {
        const MAX_BYTES: usize = 64 << 10;

        if let Self::Corrupt { value, .. } = &mut self {
            let start = bytes.map(|bytes| &bytes[..bytes.len().min(MAX_BYTES)]);
            *value = start.map(Bytes::copy_from_slice).map(DamagedValue);
        }
        self
    }

    /// Returns the error for a damaged structure at `offset` of `path`.
    pub fn corrupt(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt {
            path: path.to_owned(),
            offset,
            what: what.into(),
            value: None,
        }
    }
}
