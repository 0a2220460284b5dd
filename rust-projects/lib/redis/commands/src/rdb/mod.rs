//! RDB, the format in which Redis serialises values.
//!
//! # What it is
//!
//! A [`Value`] is the content of one key, of any type. [`Value::to_payload`] and
//! [`Value::from_payload`] convert it to and from the *payload* of DUMP and RESTORE. [`File`] reads
//! the keys of a `dump.rdb`, and [`Writer`] writes one. Stored functions have
//! [a payload](libraries_to_payload) of their own.
//!
//! ```text
//!   payload   type: u8, value, version: u16, CRC-64
//!   file      magic and version, ([options] type: u8, key, value) ..., 0xff, CRC-64
//! ```
//!
//! # What it guarantees
//!
//! It reads the encodings of Redis 5 to 8.12 and of Valkey up to 9.2, and writes encodings that
//! Redis 7.0 reads. Damaged input gives an [`Error`], never a panic. No length in the input
//! allocates more than 16 KiB before its bytes have been read.
//!
//! # Limits
//!
//! A [`Value`] has neither the types that keyproof lacks, nor fields or members with expiry times.
//! A [`Content`] reports these. A value that is read is always in memory as a whole.

mod content;
mod file;
mod input;
mod libraries;
pub(crate) mod output;
mod packed;
mod stream;
pub(crate) mod stream_output;
pub(crate) mod value;
mod writer;

pub use content::{Attributes, Content};
pub use file::{File, Header, Record};
pub use libraries::{libraries_from_payload, libraries_to_payload};
pub use stream::{Group, PendingEntry, Stream, StreamId};
pub use value::Value;
pub use writer::Writer;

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
        "type {0} is unknown: the formats of Redis 5 to 8.12 and of Valkey up to 9.2 are supported; for a later version, copy from the running server"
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
