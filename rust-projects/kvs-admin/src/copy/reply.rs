//! Takes the replies of a server apart.

use bytes::Bytes;
use commands::rdb;
use resp::{ClientError, Reply};

use crate::failure::Failure;

pub(super) type Result<T, E = Error> = std::result::Result<T, E>;

/// Reasons why keys cannot be read from a server.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The connection failed.
    #[error(transparent)]
    Connection(#[from] ClientError),
    /// The server replied with this error.
    #[error("the server answered: {0}")]
    Refused(String),
    /// A reply does not have the form that Redis documents.
    #[error("unexpected reply from the server: {0:.200}")]
    Unexpected(String),
    /// The reply of DUMP cannot be decoded.
    #[error(transparent)]
    Payload(#[from] rdb::Error),
}

impl Error {
    /// Returns the error for a reply that the caller cannot use.
    pub(super) fn from_reply(reply: &Reply) -> Self {
        match reply {
            Reply::Error(message) => Self::Refused(message.to_string()),
            other => Self::Unexpected(format!("{other:?}")),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Copy(error.to_string())
    }
}

/// Returns true if the server lacks the command or the subcommand.
pub(super) fn is_unknown_command(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("ERR unknown"))
}

pub(super) fn items(reply: &Reply) -> Result<&[Reply]> {
    match reply {
        Reply::Array(items) => Ok(items),
        other => Err(Error::from_reply(other)),
    }
}

pub(super) fn tuple<const N: usize>(reply: &Reply) -> Result<&[Reply; N]> {
    items(reply)?
        .try_into()
        .map_err(|_| Error::from_reply(reply))
}

pub(super) fn string(reply: &Reply) -> Result<Bytes> {
    match reply {
        Reply::Bulk(string) => Ok(string.clone()),
        other => Err(Error::from_reply(other)),
    }
}

pub(super) fn strings(reply: &Reply) -> Result<Vec<Bytes>> {
    items(reply)?.iter().map(string).collect()
}

/// Returns the number in `reply`; `None` if it is negative or null.
pub(super) fn optional_number(reply: &Reply) -> Result<Option<u64>> {
    match reply {
        Reply::Integer(integer) => Ok(u64::try_from(*integer).ok()),
        Reply::Null => Ok(None),
        other => Err(Error::from_reply(other)),
    }
}

/// Converts the text in `reply`.
pub(super) fn parse<T>(reply: &Reply, convert: impl FnOnce(&str) -> Option<T>) -> Result<T> {
    let converted = str::from_utf8(&string(reply)?).ok().and_then(convert);
    converted.ok_or_else(|| Error::from_reply(reply))
}

/// Converts the reply of TIME to a Unix time in milliseconds.
pub(super) fn time_ms(reply: &Reply) -> Result<u64> {
    let number = |part| parse(part, |text| text.parse::<u32>().ok().map(u64::from));
    let [seconds, micros] = tuple(reply)?;
    Ok(number(seconds)? * 1000 + number(micros)? / 1000)
}
