//! The client: single commands, scans, import and export of pairs, over one blocking connection.

mod args;
mod connect;
mod files;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;

use bytes::Bytes;
use resp::Reply;
use transfer::{Cursor, Source, json};

pub use args::{Action, Args};
use connect::{Server, connect};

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

impl From<transfer::Error> for Failure {
    fn from(error: transfer::Error) -> Self {
        match error {
            transfer::Error::Connection(error) => error.into(),
            error => Self::Other(error.to_string()),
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
        Action::Import { file } => files::import(server, &file),
        Action::Export { file, pattern } => {
            let pattern = pattern.map(OsString::into_vec);
            files::export(server, &file, pattern.as_deref(), out)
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
    let (mut source, mut cursor) = (Source(server), Cursor::new(pattern.as_deref()));
    let mut left = limit;
    while left > 0
        && let Some(mut keys) = source.scan(&mut cursor)?
    {
        keys.truncate(left);
        if json {
            source.read(commands::Database::default(), &keys, |pair| {
                left -= 1;
                print(out, json::line(&pair).as_bytes())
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

fn print(out: &mut dyn Write, line: &[u8]) -> Result<(), Failure> {
    out.write_all(line)
        .and_then(|()| out.write_all(b"\n"))
        .map_err(Failure::Output)
}

/// Converts an error reply to a failure.
fn checked(reply: Reply) -> Result<Reply, Failure> {
    match reply {
        Reply::Error(_) => Err(unexpected(&reply)),
        other => Ok(other),
    }
}

fn unexpected(reply: &Reply) -> Failure {
    transfer::Error::of(reply).into()
}
