//! The client: single commands, scans, import and export of pairs, over one blocking connection.

mod args;
mod connect;
mod transfer;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;

use bytes::Bytes;
use resp::Reply;

pub use args::{Action, Args};
use connect::{Server, connect};

/// Number of keys requested per SCAN.
const SCAN_COUNT: &[u8] = b"512";

/// Reasons why a command of the client fails. The messages are written for the terminal.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The key that `rm` should remove does not exist.
    #[error("Key not found")]
    KeyNotFound,
    /// The connection failed.
    #[error("{0}; the server may have carried out the request")]
    Connection(#[source] resp::ClientError),
    /// The address, or a file that an option names, can't be used.
    #[error("{0}")]
    Options(String),
    /// Standard output can't be written.
    #[error("cannot write to standard output: {0}")]
    Output(#[source] io::Error),
    /// Any other failure, described by this message.
    #[error("{0}")]
    Other(String),
}

impl From<resp::ClientError> for Failure {
    fn from(error: resp::ClientError) -> Self {
        /// The first byte of an error message of TLS.
        const ALERT: u8 = 21;
        match error {
            resp::ClientError::Protocol(resp::ReplyError::UnknownType(ALERT)) => {
                Self::Other("the server requires TLS: pass --tls-ca".to_owned())
            }
            error => Self::Connection(error),
        }
    }
}

/// Runs the command in `args` and prints its results to `out`.
///
/// # Errors
/// [`Failure`] if the command fails.
pub fn run(args: Args, out: &mut dyn Write) -> Result<(), Failure> {
    let server = &mut connect(&args)?;
    match args.action {
        Action::Set { key, value } => {
            let (key, value) = (key.into_vec(), value.into_vec());
            checked(server.call(&[b"SET", &key, &value])?).map(drop)
        }
        Action::Get { key } => get(server, &key.into_vec(), out),
        Action::Rm { key } => match checked(server.call(&[b"DEL", &key.into_vec()])?)? {
            Reply::Integer(0) => Err(Failure::KeyNotFound),
            Reply::Integer(_) => Ok(()),
            other => Err(unexpected(&other)),
        },
        Action::Scan {
            pattern,
            limit,
            json,
        } => scan(server, pattern, limit.unwrap_or(usize::MAX), json, out),
        Action::Import { file } => transfer::import(server, &file),
        Action::Export { file, pattern } => {
            let pattern = pattern.map(OsString::into_vec);
            transfer::export(server, &file, pattern.as_deref(), out)
        }
    }
}

fn get(server: &mut Server, key: &[u8], out: &mut dyn Write) -> Result<(), Failure> {
    let value = match checked(server.call(&[b"GET", key])?)? {
        Reply::Bulk(value) => value,
        Reply::Null => Bytes::from_static(b"Key not found"),
        other => return Err(unexpected(&other)),
    };
    print(out, &value)
}

fn scan(
    server: &mut Server,
    pattern: Option<OsString>,
    limit: usize,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let pattern = pattern.map(OsString::into_vec);
    let mut cursor = Cursor::new(pattern);
    let mut left = limit;
    while left > 0
        && let Some(mut keys) = cursor.next(server)?
    {
        keys.truncate(left);
        if json {
            left -= transfer::fetch(server, commands::Database::default(), &keys, |pair| {
                print(out, pair.to_json().as_bytes())
            })?;
        } else {
            for key in &keys {
                print(out, key)?;
            }
            left -= keys.len();
        }
    }
    out.flush().map_err(Failure::Output)
}

/// A running SCAN.
struct Cursor {
    pattern: Vec<u8>,
    /// Cursor for the next SCAN request; `None` at the end.
    at: Option<Bytes>,
}

impl Cursor {
    fn new(pattern: Option<Vec<u8>>) -> Self {
        Self {
            pattern: pattern.unwrap_or_else(|| b"*".to_vec()),
            at: Some(Bytes::from_static(b"0")),
        }
    }

    /// Returns the next keys, which can be an empty list; `None` at the end.
    fn next(&mut self, server: &mut Server) -> Result<Option<Vec<Bytes>>, Failure> {
        let Some(at) = self.at.take() else {
            return Ok(None);
        };
        let reply = server.call(&[b"SCAN", &at, b"MATCH", &self.pattern, b"COUNT", SCAN_COUNT])?;
        let reply = checked(reply)?;
        let Reply::Array(parts) = &reply else {
            return Err(unexpected(&reply));
        };
        let [Reply::Bulk(next), Reply::Array(keys)] = &parts[..] else {
            return Err(unexpected(&reply));
        };
        if &next[..] != b"0" {
            self.at = Some(next.clone());
        }
        keys.iter()
            .map(|key| match key {
                Reply::Bulk(key) => Ok(key.clone()),
                other => Err(unexpected(other)),
            })
            .collect::<Result<_, _>>()
            .map(Some)
    }
}

fn print(out: &mut dyn Write, line: &[u8]) -> Result<(), Failure> {
    out.write_all(line)
        .and_then(|()| out.write_all(b"\n"))
        .map_err(Failure::Output)
}

/// Converts an error reply to a failure.
fn checked(reply: Reply) -> Result<Reply, Failure> {
    match reply {
        Reply::Error(message) => Err(Failure::Other(format!("the server answered: {message}"))),
        other => Ok(other),
    }
}

fn unexpected(reply: &Reply) -> Failure {
    const LONGEST: usize = 200;
    let mut text = format!("{reply:?}");
    if text.len() > LONGEST {
        text.truncate(text.floor_char_boundary(LONGEST));
        text.push_str(" ...");
    }
    Failure::Other(format!("unexpected reply from the server: {text}"))
}
