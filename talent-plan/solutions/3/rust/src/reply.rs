//! The replies of RESP.

use std::io::{self, BufRead, ErrorKind, Read};

use crate::resp::{MAX_BYTES, bulk};

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// A short text without line breaks, such as `OK`.
    Status(String),
    /// A text without line breaks, whose first word is the kind of the error, such as `ERR`.
    Error(String),
    Integer(i64),
    /// Any text.
    Bulk(String),
    /// A missing value.
    Null,
}

impl Reply {
    /// Returns the text that a server sends.
    pub fn encode(&self) -> String {
        match self {
            Self::Status(text) => format!("+{text}\r\n"),
            Self::Error(text) => format!("-{text}\r\n"),
            Self::Integer(number) => format!(":{number}\r\n"),
            Self::Bulk(text) => bulk(Some(text)),
            Self::Null => bulk(None),
        }
    }

    pub(crate) fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut line = String::new();
        stream.take(MAX_BYTES as u64).read_line(&mut line)?;
        let line = line.strip_suffix("\r\n").ok_or(ErrorKind::UnexpectedEof)?;

        match line.split_at_checked(1) {
            Some(("+", text)) => Ok(Self::Status(text.into())),
            Some(("-", text)) => Ok(Self::Error(text.into())),
            Some((":", digits)) => digits.parse().map(Self::Integer).map_err(io::Error::other),
            Some(("$", "-1")) => Ok(Self::Null),
            Some(("$", digits)) => read_bulk(stream, digits).map(Self::Bulk),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

/// Reads a text whose length is `digits`, and the line break after it.
fn read_bulk(stream: &mut impl BufRead, digits: &str) -> io::Result<String> {
    let Ok(length @ ..=MAX_BYTES) = digits.parse() else {
        return Err(ErrorKind::InvalidData.into());
    };

    let mut bytes = vec![0; length + 2];
    stream.read_exact(&mut bytes)?;
    if bytes.split_off(length) != b"\r\n" {
        return Err(ErrorKind::InvalidData.into());
    }
    String::from_utf8(bytes).map_err(io::Error::other)
}
