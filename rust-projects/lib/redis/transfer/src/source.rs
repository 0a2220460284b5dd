//! Reads keys and their values from a server.

use std::io::{Read, Write};

use bytes::Bytes;
use commands::rdb;
use commands::rdb::Value;
use commands::{Database, Pair};
use resp::{Client, ClientError, Reply};

/// Number of keys requested per SCAN.
const SCAN_COUNT: &[u8] = b"512";
/// Size of the requests, in bytes, after which their replies are read. The requests must fit into
/// the socket's buffers.
const GROUP_BYTES: usize = 32 << 10;
/// Size of the requests for one key without its name, in bytes.
const REQUEST_BYTES: usize = 100;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Reasons why keys cannot be read from a server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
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
    /// The value of this key cannot be read.
    #[error("cannot read the key \"{}\" in database {}: {}", .1.escape_ascii(), .0, .2)]
    InKey(Database, Bytes, Box<Error>),
}

impl Error {
    /// Returns the error for a reply that the caller cannot use.
    pub fn of(reply: &Reply) -> Self {
        match reply {
            Reply::Error(message) => Self::Refused(message.to_string()),
            other => Self::Unexpected(format!("{other:?}")),
        }
    }
}

/// A running SCAN.
pub struct Cursor {
    pattern: Vec<u8>,
    /// Cursor for the next SCAN request; `None` at the end.
    at: Option<Bytes>,
}

impl Cursor {
    /// Begins a scan of the keys that match `pattern`, or of all keys.
    pub fn new(pattern: Option<&[u8]>) -> Self {
        Self {
            pattern: pattern.unwrap_or(b"*").to_vec(),
            at: Some("0".into()),
        }
    }
}

/// A connection from which keys are read. All methods fail with [`Error`].
pub struct Source<'a, S>(pub &'a mut Client<S>);

impl<S: Read + Write> Source<'_, S> {
    /// Returns the next keys of the selected database, which can be an empty list; `None` at the
    /// end.
    pub fn scan(&mut self, cursor: &mut Cursor) -> Result<Option<Vec<Bytes>>> {
        let Some(at) = cursor.at.take() else {
            return Ok(None);
        };
        let request: [&[u8]; 6] = [
            b"SCAN",
            &at,
            b"MATCH",
            &cursor.pattern,
            b"COUNT",
            SCAN_COUNT,
        ];
        let reply = self.0.call(&request)?;
        let [next, keys] = tuple(&reply)?;
        cursor.at = Some(string(next)?).filter(|next| next != "0");
        strings(keys).map(Some)
    }

    /// Returns the server's Unix time, in milliseconds.
    pub fn now_ms(&mut self) -> Result<u64> {
        time_ms(&self.0.call(&[b"TIME"])?)
    }

    /// Passes the pairs of the databases 0 to 15 whose keys match `pattern` to `take`. A key can
    /// come more than once.
    pub fn read_all<E: From<Error>>(
        &mut self,
        pattern: Option<&[u8]>,
        mut take: impl FnMut(Pair) -> Result<(), E>,
    ) -> Result<(), E> {
        for database in Database::all() {
            let selected = self.0.call(&[b"SELECT", database.to_string().as_bytes()]);
            match selected.map_err(Error::from)? {
                // A Redis server can be configured with fewer databases.
                Reply::Error(text) if text.starts_with("ERR DB index is out of range") => break,
                refusal @ Reply::Error(_) => return Err(Error::of(&refusal).into()),
                _ => {}
            }
            let mut cursor = Cursor::new(pattern);
            while let Some(keys) = self.scan(&mut cursor)? {
                self.read(database, &keys, &mut take)?;
            }
        }
        Ok(())
    }

    /// Passes the pairs of the `keys` that exist to `take`. `database` must be selected.
    pub fn read<E: From<Error>>(
        &mut self,
        database: Database,
        mut keys: &[Bytes],
        mut take: impl FnMut(Pair) -> Result<(), E>,
    ) -> Result<(), E> {
        let is_old = keys.first().map_or(Ok(false), |key| self.is_old(key))?;
        let mut finish = |key: &Bytes, found: Result<Option<Found>>| match found {
            Ok(None) => Ok(()),
            Ok(Some((value, expires_at_ms))) => take(Pair {
                database,
                key: key.clone(),
                value,
                expires_at_ms,
            }),
            Err(error) => Err(Error::InKey(database, key.clone(), Box::new(error)).into()),
        };
        while !keys.is_empty() {
            let (group, later) = keys.split_at(self.send_group(keys, is_old)?);
            keys = later;
            let mut refused = Vec::new();
            for key in group {
                match self.receive_dump(is_old) {
                    Err(Error::Refused(_)) => refused.push(key),
                    found => finish(key, found)?,
                }
            }
            // Probably, these values are too large for one reply.
            for key in refused {
                finish(key, self.read_in_pages(key))?;
            }
        }
        Ok(())
    }

    /// Returns true if the server is older than Redis 7, which has added PEXPIRETIME.
    fn is_old(&mut self, key: &[u8]) -> Result<bool> {
        let reply = self.0.call(&[b"PEXPIRETIME", key])?;
        Ok(matches!(reply, Reply::Error(text) if text.starts_with("ERR unknown command")))
    }

    /// Asks for the expiries and values of the first of `keys`. Returns the number of these keys.
    fn send_group(&mut self, keys: &[Bytes], is_old: bool) -> Result<usize> {
        let mut bytes = 0;
        for (index, key) in keys.iter().enumerate() {
            bytes += 2 * key.len() + REQUEST_BYTES;
            if bytes > GROUP_BYTES && index > 0 {
                return Ok(index);
            }
            self.0.send(&[b"MULTI"])?;
            if is_old {
                self.0.send(&[b"TIME"])?;
                self.0.send(&[b"PTTL", key])?;
            } else {
                self.0.send(&[b"PEXPIRETIME", key])?;
            }
            // DUMP comes last, because a node refuses the commands that follow a very long reply.
            self.0.send(&[b"DUMP", key])?;
            self.0.send(&[b"EXEC"])?;
        }
        Ok(keys.len())
    }

    /// Reads the replies to the transaction for one key.
    fn receive_dump(&mut self, is_old: bool) -> Result<Option<Found>> {
        // If a command is refused, so is EXEC.
        for _ in 0..3 + usize::from(is_old) {
            self.0.receive()?;
        }
        let reply = self.0.receive()?;
        let (expires_at_ms, payload) = match items(&reply)? {
            [.., Reply::Null] => return Ok(None),
            [at, payload] => (optional(at)?, payload),
            [time, ttl, payload] => {
                let now_ms = time_ms(time)?;
                (optional(ttl)?.map(|ttl| now_ms + ttl), payload)
            }
            _ => return Err(Error::of(&reply)),
        };
        let value = Value::from_payload(&string(payload)?, usize::MAX)?;
        Ok(Some((value, expires_at_ms)))
    }
}

/// A value and its expiry time.
pub(crate) type Found = (Value, Option<u64>);

pub(crate) fn items(reply: &Reply) -> Result<&[Reply]> {
    match reply {
        Reply::Array(items) => Ok(items),
        other => Err(Error::of(other)),
    }
}

pub(crate) fn tuple<const N: usize>(reply: &Reply) -> Result<&[Reply; N]> {
    items(reply)?.try_into().map_err(|_| Error::of(reply))
}

pub(crate) fn string(reply: &Reply) -> Result<Bytes> {
    match reply {
        Reply::Bulk(string) => Ok(string.clone()),
        other => Err(Error::of(other)),
    }
}

pub(crate) fn strings(reply: &Reply) -> Result<Vec<Bytes>> {
    items(reply)?.iter().map(string).collect()
}

/// Returns the number in `reply`; `None` if it is negative or null.
pub(crate) fn optional(reply: &Reply) -> Result<Option<u64>> {
    match reply {
        Reply::Integer(integer) => Ok(u64::try_from(*integer).ok()),
        Reply::Null => Ok(None),
        other => Err(Error::of(other)),
    }
}

/// Converts the text in `reply`.
pub(crate) fn parse<T>(reply: &Reply, convert: impl FnOnce(&str) -> Option<T>) -> Result<T> {
    let converted = str::from_utf8(&string(reply)?).ok().and_then(convert);
    converted.ok_or_else(|| Error::of(reply))
}

fn time_ms(reply: &Reply) -> Result<u64> {
    let number = |part| parse(part, |text| text.parse::<u32>().ok().map(u64::from));
    let [seconds, micros] = tuple(reply)?;
    Ok(number(seconds)? * 1000 + number(micros)? / 1000)
}
