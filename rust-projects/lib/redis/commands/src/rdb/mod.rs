//! RDB, the format in which Redis serialises values.
//!
//! # What it is
//!
//! A [`Value`] is the content of one key, of any type. [`Value::to_payload`] and
//! [`Value::from_payload`] convert it to and from the *payload* of DUMP and RESTORE. [`File`] reads
//! the keys of a `dump.rdb`. Stored functions have [a payload](libraries_to_payload) of their own.
//!
//! ```text
//!   payload   type: u8, value, version: u16, CRC-64
//!   file      magic and version, ([options] type: u8, key, value) ..., 0xff, CRC-64
//! ```
//!
//! # What it guarantees
//!
//! It reads the encodings of Redis 5 to 8.8 and of Valkey, and writes encodings that Redis 7.0
//! reads. Damaged input gives an [`Error`], never a panic. No length in the input allocates memory
//! before its bytes have been read.
//!
//! # Limits
//!
//! A payload is refused if it has the value of a module, or a hash whose fields have expiry times.
//! A [`File`] reports these instead. A value is always in memory as a whole.

mod expiring_hash;
mod file;
mod input;
mod libraries;
mod output;
mod packed;
mod stream;
mod value;

pub use file::{File, ModuleData, Record};
pub use libraries::{libraries_from_payload, libraries_to_payload};
pub use stream::{Group, PendingEntry, Stream, StreamId};
pub use value::Value;

static CRC: crc::Crc<u64, crc::Table<16>> =
    crc::Crc::<u64, crc::Table<16>>::new(&crc::CRC_64_REDIS);

type Result<T> = std::result::Result<T, Error>;

/// Reasons why a payload or a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input has changed since it was written.
    #[error("the checksum is wrong, so the data is damaged or incomplete")]
    Checksum,
    /// The input breaks a rule of the format.
    #[error("the data is damaged: {0}")]
    Damaged(&'static str),
    /// The file does not begin like an RDB file.
    #[error("it is not an RDB file")]
    NotRdb,
    /// The input uses a feature that keyproof does not have.
    #[error("{0} are not supported")]
    Unsupported(&'static str),
    /// The input has a type that this version does not know.
    #[error(
        "type {0} is unknown: the formats of Redis 5 to 8.8 and of Valkey are supported, except arrays; for a later version, copy from the running server"
    )]
    UnknownType(u8),
    /// The value needs more memory than the caller allows.
    #[error("the value is too large")]
    TooLarge,
    /// The value of this key of a file cannot be read.
    #[error("key \"{}\": {}", .0.escape_ascii(), .1)]
    InKey(bytes::Bytes, Box<Error>),
    /// The operating system failed to read the file.
    #[error(transparent)]
    Io(std::io::Error),
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::UnexpectedEof => Self::Damaged("it ends too early"),
            _ => Self::Io(error),
        }
    }
}

/// Fails with [`Error::Damaged`] unless `is_valid`.
fn ensure(is_valid: bool, damage: &'static str) -> Result<()> {
    if is_valid {
        Ok(())
    } else {
        Err(Error::Damaged(damage))
    }
}
