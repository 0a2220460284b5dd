//! The errors of the store.

use std::io;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the log is corrupt at offset {offset}")]
    Corrupt { offset: u64 },
    #[error("a batch must be smaller than 4 GiB")]
    BatchTooLarge,
    #[error("an earlier write failed: reopen the store")]
    Poisoned,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Lets `?` work in the methods of `Engine`. Callers get the variant back with
/// `io::Error::downcast`.
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Io(error) => error,
            other => Self::other(other),
        }
    }
}
