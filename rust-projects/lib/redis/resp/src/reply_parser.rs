//! Parser for replies in RESP2 and RESP3.
//!
//! Guarantees. A malicious server can't cause recursion, repeated scans or large allocations in the
//! client: nested aggregates use a stack of limited depth, each complete part is removed from the
//! buffer at once, and all lengths are checked against [`ReplyLimits`]. After an error, the parser
//! accepts no more replies.
//!
//! Limitations. Attributes (`|`) are dropped. Invalid UTF-8 in a status or an error is replaced.
//! Streamed strings and aggregates (length `?`) are refused, because Redis never sends them.

use std::borrow::Cow;

use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr;
use thiserror::Error;

use crate::Reply;
use crate::length::{CRLF_BYTES, Length, parse_length};
use crate::stream;

/// Number of elements for which memory is reserved before they arrive.
const ELEMENTS_RESERVED: usize = 16;

/// Limits on a server's replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyLimits {
    /// Maximum depth of nested aggregates.
    pub max_depth: usize,
    /// Maximum number of elements of a reply, including those of nested aggregates.
    pub max_elements: usize,
    /// Maximum length of a byte string, in bytes.
    pub max_bulk_bytes: usize,
    /// Maximum length of a line (a status, an error or a number) without its line end, in bytes.
    pub max_line_bytes: usize,
    /// Maximum length of an encoded reply, in bytes.
    pub max_reply_bytes: usize,
}

impl Default for ReplyLimits {
    /// Returns the default limits: depth 32, 16,777,216 elements, 512 MiB per string, 64 KiB per
    /// line, 1 GiB per reply.
    fn default() -> Self {
        Self {
            max_depth: 32,
            max_elements: 16 * 1024 * 1024,
            max_bulk_bytes: 512 * 1024 * 1024,
            max_line_bytes: 64 * 1024,
            max_reply_bytes: 1024 * 1024 * 1024,
        }
    }
}

/// Reasons why no more replies can be parsed from a stream. The connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ReplyError {
    /// The reply begins with an unknown type byte.
    #[error("malformed reply: unknown type '{}'", .0.escape_ascii())]
    UnknownType(u8),
    /// A length is not a number, or is negative where null is not allowed.
    #[error("malformed reply: invalid length")]
    InvalidLength,
    /// An invalid integer, double, boolean, big number or null.
    #[error("malformed reply: invalid {0}")]
    InvalidValue(&'static str),
    /// A line or byte string does not end with CRLF.
    #[error("malformed reply: expected CRLF")]
    ExpectedCrlf,
    /// The reply contains a streamed string or aggregate.
    #[error("unsupported reply: it contains a streamed string or aggregate")]
    Streamed,
    /// The aggregates are nested deeper than [`ReplyLimits::max_depth`].
    #[error("reply too big: nested too deeply")]
    TooDeep,
    /// The reply has more elements than [`ReplyLimits::max_elements`].
    #[error("reply too big: too many elements")]
    TooManyElements,
    /// The reply exceeds one of the limits on bytes in [`ReplyLimits`].
    #[error("reply too big: too many bytes")]
    TooManyBytes,
}

/// An array, map or other aggregate whose elements have not all arrived.
#[derive(Debug)]
struct Frame {
    kind: Aggregate,
    missing: usize,
    items: Vec<Reply>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Array,
    Map,
    Set,
    Push,
    Attribute,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Blob {
    Bulk,
    Error,
    Verbatim,
}

#[derive(Debug, Clone, Copy)]
enum State {
    /// The parser is at a type byte. The first `scanned` bytes after it contain no line end.
    Start {
        scanned: usize,
    },
    /// The parser is at the content of a byte string.
    Body {
        kind: Blob,
        len: usize,
    },
    Failed(ReplyError),
}

/// The result of one step of the parser.
enum Piece {
    Value(Reply),
    Open(Aggregate, usize),
    /// The length of a byte string was read; its content follows.
    Body,
}

/// Incremental parser for the replies of one connection. Its memory and work are limited by
/// [`ReplyLimits`].
#[derive(Debug)]
pub struct ReplyParser {
    limits: ReplyLimits,
    state: State,
    /// The stack of unfinished aggregates, the innermost last.
    open: Vec<Frame>,
    elements: usize,
    reply_bytes: usize,
    #[cfg(test)]
    examined: usize,
}

impl Default for ReplyParser {
    fn default() -> Self {
        Self::new(ReplyLimits::default())
    }
}

impl ReplyParser {
    /// Creates a parser at the start of a stream.
    pub fn new(limits: ReplyLimits) -> Self {
        Self {
            limits,
            state: State::Start { scanned: 0 },
            open: Vec::new(),
            elements: 0,
            reply_bytes: 0,
            #[cfg(test)]
            examined: 0,
        }
    }

    /// Removes the next reply from the front of `buf` and returns it, or `None` if it is
    /// incomplete.
    ///
    /// Between calls, only append to `buf`. Byte strings are slices of `buf`.
    ///
    /// # Errors
    ///
    /// [`ReplyError`] if the stream is not RESP or exceeds the limits. Every later call returns the
    /// same error.
    pub fn parse(&mut self, buf: &mut BytesMut) -> Result<Option<Reply>, ReplyError> {
        let parsed = self.advance(buf);
        match parsed {
            Ok(Some(_)) => {
                self.elements = 0;
                self.reply_bytes = 0;
            }
            Ok(None) => {}
            Err(error) => {
                self.state = State::Failed(error);
                self.open = Vec::new();
            }
        }
        parsed
    }

    /// Reserves memory in `buf` for the next read: 16 KiB, or more while a large byte string
    /// arrives. At most doubles the memory for received bytes.
    pub fn reserve(&self, buf: &mut BytesMut) {
        let missing = match self.state {
            State::Body { len, .. } => (len + CRLF_BYTES).saturating_sub(buf.len()),
            _ => 0,
        };
        stream::reserve(buf, missing);
    }

    fn advance(&mut self, buf: &mut BytesMut) -> Result<Option<Reply>, ReplyError> {
        loop {
            let piece = match self.state {
                State::Start { scanned } => self.piece(buf, scanned)?,
                State::Body { kind, len } => self.body(buf, kind, len)?.map(Piece::Value),
                State::Failed(error) => return Err(error),
            };

            let finished = match piece {
                None => return Ok(None),
                Some(Piece::Body) => continue,
                Some(Piece::Open(kind, count)) => self.open(kind, count)?,
                Some(Piece::Value(value)) => Some(value),
            };
            if let Some(reply) = finished.and_then(|value| self.attach(value)) {
                return Ok(Some(reply));
            }
        }
    }

    /// Parses a complete one-line reply, or the length line of a reply with several lines. The
    /// first `scanned` bytes after the type byte contain no line end.
    fn piece(&mut self, buf: &mut BytesMut, scanned: usize) -> Result<Option<Piece>, ReplyError> {
        let Some(&kind) = buf.first() else {
            return Ok(None);
        };
        match kind {
            b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => {
                let line = self.line(buf, scanned)?;
                line.map(|line| line_value(kind, &line).map(Piece::Value))
                    .transpose()
            }
            b'$' | b'!' | b'=' => self.blob_header(buf, kind),
            b'*' | b'%' | b'~' | b'>' | b'|' => self.aggregate_header(buf, kind),
            other => Err(ReplyError::UnknownType(other)),
        }
    }

    /// Removes the type byte and a line, and returns the line without its end. The first `scanned`
    /// bytes of the line contain no line end.
    fn line(&mut self, buf: &mut BytesMut, scanned: usize) -> Result<Option<Bytes>, ReplyError> {
        let unseen = &buf[1 + scanned..];
        let found = memchr(b'\r', unseen);
        #[cfg(test)]
        {
            self.examined += found.unwrap_or(unseen.len());
        }

        let len = scanned + found.unwrap_or(unseen.len());
        if len > self.limits.max_line_bytes {
            return Err(ReplyError::TooManyBytes);
        }

        // The LF must follow the type byte, the line and the CR.
        match (found, buf.get(1 + len + 1)) {
            (None, _) | (_, None) => {
                self.state = State::Start { scanned: len };
                Ok(None)
            }
            (Some(_), Some(b'\n')) => {
                self.count_bytes(1 + len + CRLF_BYTES)?;
                self.state = State::Start { scanned: 0 };
                buf.advance(1);
                let line = buf.split_to(len).freeze();
                buf.advance(CRLF_BYTES);
                Ok(Some(line))
            }
            (Some(_), Some(_)) => Err(ReplyError::ExpectedCrlf),
        }
    }

    fn blob_header(&mut self, buf: &mut BytesMut, kind: u8) -> Result<Option<Piece>, ReplyError> {
        let Some(len) = self.length_line(buf)? else {
            return Ok(None);
        };
        if kind == b'$' && len == -1 {
            return Ok(Some(Piece::Value(Reply::Null)));
        }

        let len = usize::try_from(len).map_err(|_| ReplyError::InvalidLength)?;
        if len > self.limits.max_bulk_bytes {
            return Err(ReplyError::TooManyBytes);
        }
        self.count_bytes(len.saturating_add(CRLF_BYTES))?;

        let kind = match kind {
            b'$' => Blob::Bulk,
            b'!' => Blob::Error,
            _ => Blob::Verbatim,
        };
        self.state = State::Body { kind, len };
        Ok(Some(Piece::Body))
    }

    fn body(
        &mut self,
        buf: &mut BytesMut,
        kind: Blob,
        len: usize,
    ) -> Result<Option<Reply>, ReplyError> {
        let Some(end) = buf.get(len..).and_then(|rest| rest.get(..CRLF_BYTES)) else {
            return Ok(None);
        };
        if end != b"\r\n" {
            return Err(ReplyError::ExpectedCrlf);
        }

        let bytes = buf.split_to(len).freeze();
        buf.advance(CRLF_BYTES);
        self.state = State::Start { scanned: 0 };

        match kind {
            Blob::Bulk => Ok(Some(Reply::Bulk(bytes))),
            Blob::Error => Ok(Some(Reply::Error(owned_text(&bytes)))),
            Blob::Verbatim => match bytes.as_ref() {
                [a, b, c, b':', ..] => Ok(Some(Reply::Verbatim {
                    format: [*a, *b, *c],
                    text: bytes.slice(4..),
                })),
                _ => Err(ReplyError::InvalidValue("verbatim string")),
            },
        }
    }

    fn aggregate_header(
        &mut self,
        buf: &mut BytesMut,
        kind: u8,
    ) -> Result<Option<Piece>, ReplyError> {
        let Some(count) = self.length_line(buf)? else {
            return Ok(None);
        };
        if kind == b'*' && count == -1 {
            return Ok(Some(Piece::Value(Reply::NullArray)));
        }

        let count = usize::try_from(count).map_err(|_| ReplyError::InvalidLength)?;
        let (kind, per_entry) = match kind {
            b'*' => (Aggregate::Array, 1),
            b'%' => (Aggregate::Map, 2),
            b'~' => (Aggregate::Set, 1),
            b'>' => (Aggregate::Push, 1),
            _ => (Aggregate::Attribute, 2),
        };
        Ok(Some(Piece::Open(kind, count.saturating_mul(per_entry))))
    }

    /// Removes a type byte and the length line after it.
    fn length_line(&mut self, buf: &mut BytesMut) -> Result<Option<i64>, ReplyError> {
        #[cfg(test)]
        {
            self.examined += buf.len().min(1 + crate::length::MAX_LINE_BYTES);
        }
        match parse_length(&buf[1..]) {
            Length::Incomplete => Ok(None),
            Length::Invalid if buf.get(1) == Some(&b'?') => Err(ReplyError::Streamed),
            Length::Invalid => Err(ReplyError::InvalidLength),
            Length::Complete(value, line_len) => {
                self.count_bytes(1 + line_len)?;
                buf.advance(1 + line_len);
                Ok(Some(value))
            }
        }
    }

    /// Begins an array, map, set, push message or attribute with `count` elements. Returns it at
    /// once if it is empty.
    fn open(&mut self, kind: Aggregate, count: usize) -> Result<Option<Reply>, ReplyError> {
        if self.open.len() >= self.limits.max_depth {
            return Err(ReplyError::TooDeep);
        }
        self.elements = self.elements.saturating_add(count);
        if self.elements > self.limits.max_elements {
            return Err(ReplyError::TooManyElements);
        }

        let frame = Frame {
            kind,
            missing: count,
            items: Vec::with_capacity(count.min(ELEMENTS_RESERVED)),
        };
        if count == 0 {
            return Ok(frame.close());
        }
        self.open.push(frame);
        Ok(None)
    }

    /// Adds a value to the innermost open aggregate, and closes the aggregates that are now
    /// complete. Returns the reply once no aggregate is open.
    fn attach(&mut self, mut value: Reply) -> Option<Reply> {
        while let Some(mut frame) = self.open.pop() {
            frame.items.push(value);
            frame.missing -= 1;
            if frame.missing > 0 {
                self.open.push(frame);
                return None;
            }
            // An attribute is dropped here, and does not count as an element of its parent.
            value = frame.close()?;
        }
        Some(value)
    }

    /// Adds an announced length to the size of the reply. Fails if the size exceeds the limit.
    fn count_bytes(&mut self, bytes: usize) -> Result<(), ReplyError> {
        self.reply_bytes = self.reply_bytes.saturating_add(bytes);
        if self.reply_bytes > self.limits.max_reply_bytes {
            return Err(ReplyError::TooManyBytes);
        }
        Ok(())
    }
}

impl Frame {
    /// Returns the complete aggregate as a reply; `None` for an attribute, which only describes the
    /// next value.
    fn close(self) -> Option<Reply> {
        match self.kind {
            Aggregate::Array => Some(Reply::Array(self.items)),
            Aggregate::Set => Some(Reply::Set(self.items)),
            Aggregate::Push => Some(Reply::Push(self.items)),
            Aggregate::Map => {
                let mut items = self.items.into_iter();
                let pairs = std::iter::from_fn(|| Some((items.next()?, items.next()?)));
                Some(Reply::Map(pairs.collect()))
            }
            Aggregate::Attribute => None,
        }
    }
}

/// Returns the reply that a line of the type `kind` contains.
fn line_value(kind: u8, line: &Bytes) -> Result<Reply, ReplyError> {
    let text = std::str::from_utf8(line);
    match kind {
        b'+' if line.as_ref() == b"OK" => Ok(Reply::OK),
        b'+' => Ok(Reply::Simple(owned_text(line))),
        b'-' => Ok(Reply::Error(owned_text(line))),
        b':' => match text.map(str::parse) {
            Ok(Ok(value)) => Ok(Reply::Integer(value)),
            _ => Err(ReplyError::InvalidValue("integer")),
        },
        b',' => match text.map(str::parse) {
            Ok(Ok(value)) => Ok(Reply::Double(value)),
            _ => Err(ReplyError::InvalidValue("double")),
        },
        b'#' => match line.as_ref() {
            b"t" => Ok(Reply::Boolean(true)),
            b"f" => Ok(Reply::Boolean(false)),
            _ => Err(ReplyError::InvalidValue("boolean")),
        },
        b'(' => match Reply::big_number(line.clone()) {
            number @ Reply::BigNumber(_) => Ok(number),
            _ => Err(ReplyError::InvalidValue("big number")),
        },
        _ if line.is_empty() => Ok(Reply::Null),
        _ => Err(ReplyError::InvalidValue("null")),
    }
}

fn owned_text(bytes: &[u8]) -> Cow<'static, str> {
    Cow::Owned(String::from_utf8_lossy(bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::ReplyParser;
    use crate::{Protocol, Reply};
    use bytes::BytesMut;

    #[test]
    fn a_reply_received_in_pieces_takes_linear_time() {
        for (reply, most) in [
            // A reply, and the maximum number of bytes that the parser reads. It never reads the
            // content of a byte string, and reads each line once.
            (Reply::bulk(vec![b'v'; 1 << 20]), 128),
            (Reply::error("e".repeat(60_000)), 60_003),
            (
                Reply::Array(vec![Reply::bulk("0123456789"); 10_000]),
                32 * 10_000,
            ),
        ] {
            let mut stream = Vec::new();
            reply.encode(Protocol::Resp3, &mut stream);
            let mut parser = ReplyParser::default();
            let mut buf = BytesMut::new();
            let last = stream.pop().expect("the end of a line");
            for byte in stream {
                buf.extend_from_slice(&[byte]);
                assert_eq!(parser.parse(&mut buf), Ok(None));
            }
            buf.extend_from_slice(&[last]);
            assert_eq!(parser.parse(&mut buf), Ok(Some(reply)));
            let examined = parser.examined;
            assert!(examined <= most, "{examined} bytes, not {most}");
        }
    }
}
