//! Incremental parser for requests.
//!
//! A request is an array of byte strings (`*2 CRLF $3 CRLF GET CRLF $1 CRLF k CRLF`) or an inline
//! command, which is a line of words. Empty requests are skipped, as in Redis.
//!
//! Guarantees. Each complete part is removed from the buffer at once, so no byte is scanned twice,
//! except in a length line of at most 22 bytes. A length is checked against [`Limits`] when it is
//! read, and reserves no memory. [`RequestParser::reserve`] at most doubles the memory for received
//! bytes. After an error, the parser accepts no more requests, unless the caller
//! [skips](RequestParser::skip_request) one that is too large.
//!
//! Limitations. Arguments are slices of the read buffer and keep it alive: copy an argument to keep
//! it for a long time.

use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr;
use thiserror::Error;

use crate::Reply;
use crate::inline;
use crate::length::{CRLF_BYTES, Length, parse_length};
use crate::reply::{put_bulk, put_number};
use crate::stream::{self, READ_CHUNK_BYTES};

/// Size of a request above which the read buffer is replaced, to release its memory.
const RETAINED_BYTES: usize = 64 * 1024;

/// Number of arguments for which memory is reserved before they arrive.
const ARGS_RESERVED: usize = 16;

/// The first two bytes that a TLS client sends.
const TLS_HANDSHAKE: u8 = 22;
const TLS_MAJOR_VERSION: u8 = 3;

/// Limits on a client's requests. A length is checked when it is declared, before memory is
/// reserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of arguments, including the command's name.
    pub max_args: usize,
    /// Maximum length of an argument, in bytes.
    pub max_arg_bytes: usize,
    /// Maximum length of an encoded request, in bytes.
    pub max_request_bytes: usize,
    /// Maximum length of an inline command without its final LF, in bytes.
    pub max_inline_bytes: usize,
}

impl Limits {
    /// Limits for clients that have not authenticated, as in Redis: ten arguments of 16 KiB.
    pub const UNAUTHENTICATED: Self = Self {
        max_args: 10,
        max_arg_bytes: 16 * 1024,
        max_request_bytes: 256 * 1024,
        max_inline_bytes: 64 * 1024,
    };
}

impl Default for Limits {
    /// Returns the default limits, which are those of Redis: 1,048,576 arguments, 512 MiB per
    /// argument, 1 GiB per request, 64 KiB per inline command.
    fn default() -> Self {
        Self {
            max_args: 1024 * 1024,
            max_arg_bytes: 512 * 1024 * 1024,
            max_request_bytes: 1024 * 1024 * 1024,
            max_inline_bytes: 64 * 1024,
        }
    }
}

/// Reasons why no more requests can be parsed from a stream. The texts of the errors are those of
/// Redis, where Redis has such an error.
///
/// The server should answer with [`ProtocolError::to_reply`] and close the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// The number of arguments is malformed, or above [`Limits::max_args`].
    #[error("Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The length of an argument is malformed or negative.
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument is longer than this [`Limits::max_arg_bytes`].
    #[error("Protocol error: invalid bulk length: an argument may have at most {0} bytes")]
    TooLongArgument(usize),
    /// An argument begins with this byte instead of `$`.
    #[error("Protocol error: expected '$', got '{}'", printable(*.0))]
    ExpectedDollar(u8),
    /// An argument is not followed by CRLF. Redis does not check this.
    #[error("Protocol error: expected CRLF after bulk")]
    ExpectedCrlf,
    /// An inline command exceeds [`Limits::max_inline_bytes`].
    #[error("Protocol error: too big inline request")]
    TooBigInline,
    /// The quotes of an inline command do not match.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// An inline command is the beginning of HTTP, TLS or STUN. A web page can make a browser send
    /// commands in the body of an HTTP request (cross-protocol scripting). Redis closes the
    /// connection without a reply.
    #[error("Protocol error: this is HTTP, not RESP")]
    Http,
    /// The request exceeds this [`Limits::max_request_bytes`]. Redis closes the connection without
    /// a reply.
    #[error("Protocol error: too big request: a request may have at most {0} bytes")]
    TooBigRequest(usize),
}

impl ProtocolError {
    /// Returns true if the request is well-formed so far, but has too many bytes.
    pub fn is_about_size(&self) -> bool {
        matches!(self, Self::TooLongArgument(_) | Self::TooBigRequest(_))
    }

    /// Returns the error reply to send before closing the connection.
    pub fn to_reply(&self) -> Reply {
        Reply::error(format!("ERR {self}"))
    }
}

fn printable(byte: u8) -> String {
    if byte == b' ' || byte.is_ascii_graphic() {
        char::from(byte).to_string()
    } else {
        byte.escape_ascii().to_string()
    }
}

/// A request: the command's name and its arguments. Never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The arguments, beginning with the command's name. They are slices of the read buffer.
    pub args: Vec<Bytes>,
}

/// Appends a request to `out` as an array of byte strings.
pub fn encode_request<A: AsRef<[u8]>>(args: &[A], out: &mut Vec<u8>) {
    put_number(out, b'*', args.len());
    for arg in args {
        put_bulk(out, arg.as_ref());
    }
}

/// State of the parser.
#[derive(Debug, Clone, Copy)]
enum State {
    /// The parser waits for the first line of a request. If a part of an inline command has
    /// arrived, `scanned` is the number of bytes that were already searched for the line end.
    Start { scanned: usize },
    /// The parser is at the length line of an argument in an array; `missing` arguments have not
    /// been read.
    Header { missing: usize },
    /// The parser is at the content of an argument in an array; `missing` arguments have not been
    /// read, including this one.
    Body { missing: usize, len: usize },
    /// The parser discards the next `bytes`, and then `missing` further arguments.
    Skip { missing: usize, bytes: usize },
    /// The parser refused the stream.
    Failed(ProtocolError),
}

/// Incremental parser for the requests of one connection. Its memory is limited by [`Limits`].
#[derive(Debug)]
pub struct RequestParser {
    limits: Limits,
    state: State,
    /// Arguments of the unfinished request.
    args: Vec<Bytes>,
    /// Length of the unfinished request so far, including declared bytes.
    request_bytes: usize,
    /// True after a request above [`RETAINED_BYTES`]: the buffer may be large.
    oversized: bool,
    #[cfg(test)]
    examined: usize,
}

impl Default for RequestParser {
    fn default() -> Self {
        Self::new(Limits::default())
    }
}

impl RequestParser {
    /// Creates a parser at the start of a stream.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            state: State::Start { scanned: 0 },
            args: Vec::new(),
            request_bytes: 0,
            oversized: false,
            #[cfg(test)]
            examined: 0,
        }
    }

    /// Changes the limits for the next length that is read, for example after authentication.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Returns true if the stream can end here without cutting off a request. `buf` holds the bytes
    /// that are not parsed.
    pub fn is_between_requests(&self, buf: &BytesMut) -> bool {
        buf.is_empty() && matches!(self.state, State::Start { .. })
    }

    /// Returns the memory for the arguments that the parser has taken from the buffer for an
    /// incomplete request, in bytes.
    pub fn incomplete_bytes(&self) -> usize {
        let received = match self.state {
            State::Header { .. } => self.request_bytes,
            // The current argument is already counted, but is not yet taken from the buffer.
            State::Body { len, .. } => self.request_bytes - len,
            State::Start { .. } | State::Skip { .. } | State::Failed(_) => 0,
        };
        received + self.args.len() * size_of::<Bytes>()
    }

    /// Moves `buf` and the arguments of an incomplete request to new memory, so that they do not
    /// keep a large read buffer alive.
    pub fn release_buffer(&mut self, buf: &mut BytesMut) {
        *buf = BytesMut::from(&buf[..]);
        for arg in &mut self.args {
            *arg = Bytes::copy_from_slice(arg);
        }
    }

    /// Returns the length of the incomplete request as far as it is declared, in bytes.
    pub fn declared_bytes(&self) -> usize {
        match self.state {
            State::Header { .. } | State::Body { .. } => self.request_bytes,
            State::Start { .. } | State::Skip { .. } | State::Failed(_) => 0,
        }
    }

    /// Drops the incomplete request, and discards its bytes in `buf` and as they arrive. This also
    /// clears an error that [is about its size](ProtocolError::is_about_size).
    ///
    /// Returns the command's name, which is empty if it has not arrived; `None` if the parser is
    /// not within an array.
    pub fn skip_request(&mut self, buf: &mut BytesMut) -> Option<Bytes> {
        self.state = match self.state {
            State::Header { missing } => State::Skip { missing, bytes: 0 },
            State::Body { missing, len } => State::Skip {
                missing: missing - 1,
                bytes: len + CRLF_BYTES,
            },
            State::Start { .. } | State::Skip { .. } | State::Failed(_) => return None,
        };

        // The next call of `parse` finds an error again.
        while let State::Skip { missing, bytes } = self.state
            && let Ok(Progress::Step) = self.skip(buf, missing, bytes)
        {}

        let args = std::mem::take(&mut self.args);
        Some(args.into_iter().next().unwrap_or_default())
    }

    /// Removes the next request from the front of `buf` and returns it, or `None` if it is
    /// incomplete. Skips empty requests.
    ///
    /// Between calls, only append to `buf`.
    ///
    /// # Errors
    ///
    /// [`ProtocolError`] if the stream is not RESP or exceeds the limits. Every later call returns
    /// the same error.
    #[inline]
    pub fn parse(&mut self, buf: &mut BytesMut) -> Result<Option<Request>, ProtocolError> {
        loop {
            match self.parse_any(buf)? {
                Some(request) if request.args.is_empty() => {}
                parsed => return Ok(parsed),
            }
        }
    }

    /// Like [`RequestParser::parse`], but also returns an empty request, such as a blank line. A
    /// server uses it to limit the time of one call.
    ///
    /// # Errors
    ///
    /// As [`RequestParser::parse`].
    #[inline]
    pub fn parse_any(&mut self, buf: &mut BytesMut) -> Result<Option<Request>, ProtocolError> {
        let parsed = self.advance(buf);
        // An error about the size consumes no input, so it repeats until the request is skipped.
        if let Err(error) = parsed
            && !error.is_about_size()
        {
            self.state = State::Failed(error);
            self.args = Vec::new();
        }
        parsed
    }

    /// Reserves memory in `buf` for the next read: 16 KiB, or more while a large argument arrives.
    /// At most doubles the memory for received bytes. Releases the memory of an earlier large
    /// request.
    pub fn reserve(&mut self, buf: &mut BytesMut) {
        if self.oversized && buf.len() < READ_CHUNK_BYTES {
            // Allocate a new buffer: reserving in place would keep the large one.
            let mut fresh = BytesMut::with_capacity(2 * READ_CHUNK_BYTES);
            fresh.extend_from_slice(buf);
            *buf = fresh;
            self.oversized = false;
        }

        stream::reserve(buf, self.missing_bytes(buf));
    }

    /// Returns the number of bytes that `buf` lacks to complete the current argument.
    pub fn missing_bytes(&self, buf: &[u8]) -> usize {
        match self.state {
            State::Body { len, .. } => (len + CRLF_BYTES).saturating_sub(buf.len()),
            _ => 0,
        }
    }

    fn advance(&mut self, buf: &mut BytesMut) -> Result<Option<Request>, ProtocolError> {
        loop {
            let progress = match self.state {
                State::Start { scanned } => match buf.first() {
                    None => return Ok(None),
                    Some(b'*') => self.multibulk_header(buf)?,
                    Some(_) => self.inline(buf, scanned)?,
                },
                State::Header { missing } => self.bulk_header(buf, missing)?,
                State::Body { missing, len } => self.bulk_body(buf, missing, 0, len)?,
                State::Skip { missing, bytes } => self.skip(buf, missing, bytes)?,
                State::Failed(error) => return Err(error),
            };

            match progress {
                Progress::Incomplete => return Ok(None),
                Progress::Step => {}
                Progress::Complete => {
                    self.oversized |= self.request_bytes > RETAINED_BYTES;
                    self.state = State::Start { scanned: 0 };
                    let args = std::mem::take(&mut self.args);
                    return Ok(Some(Request { args }));
                }
            }
        }
    }

    /// Parses `*<number of arguments> CRLF`.
    #[inline]
    fn multibulk_header(&mut self, buf: &mut BytesMut) -> Result<Progress, ProtocolError> {
        let (count, line_len) = match self.length_line(buf) {
            Length::Incomplete => return Ok(Progress::Incomplete),
            Length::Invalid => return Err(ProtocolError::InvalidMultibulkLength),
            Length::Complete(count, line_len) => (count, line_len),
        };
        // A count of zero or less is an empty request.
        let count = usize::try_from(count).unwrap_or(0);
        if count > self.limits.max_args {
            return Err(ProtocolError::InvalidMultibulkLength);
        }

        buf.advance(line_len);
        self.request_bytes = line_len;
        if count == 0 {
            return Ok(Progress::Complete);
        }

        self.args = Vec::with_capacity(count.min(ARGS_RESERVED));
        self.state = State::Header { missing: count };
        Ok(Progress::Step)
    }

    /// Takes the length line of an argument, and its content if that has arrived.
    #[inline]
    fn bulk_header(
        &mut self,
        buf: &mut BytesMut,
        missing: usize,
    ) -> Result<Progress, ProtocolError> {
        let Some((len, line_len)) = self.bulk_length(buf)? else {
            return Ok(Progress::Incomplete);
        };
        if len > self.limits.max_arg_bytes {
            return Err(ProtocolError::TooLongArgument(self.limits.max_arg_bytes));
        }
        self.count_bytes(line_len.saturating_add(len).saturating_add(CRLF_BYTES))?;

        // Usually the content has arrived too, and a single split of the buffer takes both.
        let progress = self.bulk_body(buf, missing, line_len, len)?;
        if matches!(progress, Progress::Incomplete) {
            buf.advance(line_len);
            self.state = State::Body { missing, len };
        }
        Ok(progress)
    }

    /// Parses `$<length> CRLF`. Returns that length and the length of the line; `None` if the line
    /// is incomplete.
    #[inline(always)]
    fn bulk_length(&mut self, buf: &BytesMut) -> Result<Option<(usize, usize)>, ProtocolError> {
        match buf.first() {
            None => return Ok(None),
            Some(b'$') => {}
            Some(other) => return Err(ProtocolError::ExpectedDollar(*other)),
        }

        let (len, line_len) = match self.length_line(buf) {
            Length::Incomplete => return Ok(None),
            Length::Invalid => return Err(ProtocolError::InvalidBulkLength),
            Length::Complete(len, line_len) => (len, line_len),
        };
        let len = usize::try_from(len).map_err(|_| ProtocolError::InvalidBulkLength)?;
        Ok(Some((len, line_len)))
    }

    /// Discards the next part of a skipped request; see [`State::Skip`].
    #[cold]
    fn skip(
        &mut self,
        buf: &mut BytesMut,
        missing: usize,
        bytes: usize,
    ) -> Result<Progress, ProtocolError> {
        let arrived = bytes.min(buf.len());
        buf.advance(arrived);
        let bytes = bytes - arrived;
        self.state = State::Skip { missing, bytes };

        if bytes == 0 && missing == 0 {
            self.state = State::Start { scanned: 0 };
        } else if let Some((len, line_len)) = self.bulk_length(buf)? {
            self.state = State::Skip {
                missing: missing - 1,
                bytes: len.saturating_add(line_len + CRLF_BYTES),
            };
        } else {
            return Ok(Progress::Incomplete);
        }
        Ok(Progress::Step)
    }

    /// Takes the content of an argument, which begins at `start`, and its CRLF.
    #[inline(always)]
    fn bulk_body(
        &mut self,
        buf: &mut BytesMut,
        missing: usize,
        start: usize,
        len: usize,
    ) -> Result<Progress, ProtocolError> {
        let Some(end) = buf[start..]
            .get(len..)
            .and_then(|rest| rest.get(..CRLF_BYTES))
        else {
            return Ok(Progress::Incomplete);
        };
        if end != b"\r\n" {
            return Err(ProtocolError::ExpectedCrlf);
        }

        let mut arg = buf.split_to(start + len + CRLF_BYTES);
        arg.truncate(start + len);
        let mut arg = arg.freeze();
        arg.advance(start);
        self.args.push(arg);

        if missing == 1 {
            return Ok(Progress::Complete);
        }
        self.state = State::Header {
            missing: missing - 1,
        };
        Ok(Progress::Step)
    }

    fn inline(&mut self, buf: &mut BytesMut, scanned: usize) -> Result<Progress, ProtocolError> {
        let unseen = &buf[scanned..];
        let found = memchr(b'\n', unseen);
        #[cfg(test)]
        {
            self.examined += found.unwrap_or(unseen.len());
        }

        let Some(line_len) = found.map(|at| scanned + at) else {
            if buf.len() > self.limits.max_inline_bytes {
                return Err(ProtocolError::TooBigInline);
            }
            self.state = State::Start { scanned: buf.len() };
            return Ok(Progress::Incomplete);
        };
        if line_len > self.limits.max_inline_bytes {
            return Err(ProtocolError::TooBigInline);
        }

        let mut line = buf.split_to(line_len).freeze();
        buf.advance(1);
        if line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }

        // A web page can also choose some bytes in the first message of STUN (for WebRTC) and of
        // TLS. STUN begins with the high byte of a type or length.
        if matches!(
            line[..],
            [0..=8, ..] | [TLS_HANDSHAKE, TLS_MAJOR_VERSION, ..]
        ) {
            return Err(ProtocolError::Http);
        }

        inline::split(&line, &mut self.args).map_err(|_| ProtocolError::UnbalancedQuotes)?;
        if self.args.len() > self.limits.max_args {
            return Err(ProtocolError::InvalidMultibulkLength);
        }
        if is_http(&self.args) {
            return Err(ProtocolError::Http);
        }

        self.request_bytes = line_len;
        Ok(Progress::Complete)
    }

    /// Parses the length line at the front, including its type byte.
    #[inline]
    fn length_line(&mut self, buf: &BytesMut) -> Length {
        let length = parse_length(&buf[1..]);
        #[cfg(test)]
        {
            self.examined += buf.len().min(1 + crate::length::MAX_LINE_BYTES);
        }
        match length {
            Length::Complete(value, line_len) => Length::Complete(value, 1 + line_len),
            other => other,
        }
    }

    /// Adds an announced length to the size of the request. Fails if the size exceeds the limit.
    #[inline]
    fn count_bytes(&mut self, bytes: usize) -> Result<(), ProtocolError> {
        let total = self.request_bytes.saturating_add(bytes);
        if total > self.limits.max_request_bytes {
            return Err(ProtocolError::TooBigRequest(self.limits.max_request_bytes));
        }
        self.request_bytes = total;
        Ok(())
    }
}

/// Returns true if the words of a line belong to an HTTP request. No Redis client sends such a
/// line.
fn is_http(words: &[Bytes]) -> bool {
    match words {
        [_method, path, version] if path.starts_with(b"/") && version.starts_with(b"HTTP/1.") => {
            true
        }
        [first, ..] => first.eq_ignore_ascii_case(b"POST") || first.eq_ignore_ascii_case(b"Host:"),
        [] => false,
    }
}

enum Progress {
    /// The parser needs more bytes.
    Incomplete,
    /// The parser made progress and can continue.
    Step,
    /// `args` holds a complete request.
    Complete,
}

#[cfg(test)]
mod tests {
    use super::{RequestParser, encode_request};
    use bytes::BytesMut;

    fn encoded(args: &[&[u8]]) -> Vec<u8> {
        let mut stream = Vec::new();
        encode_request(args, &mut stream);
        stream
    }

    #[test]
    fn a_request_received_in_pieces_takes_linear_time() {
        let large = encoded(&[b"SET", b"k", &[b'v'; 1 << 20]]);
        let many = encoded(&[&b"0123456789"[..]; 10_000]);
        let inline = [&[b'a'; 60_000][..], b"\n"].concat();
        for (stream, piece_len, most) in [
            // A stream, the size of its pieces, and the maximum number of bytes that the parser
            // reads. It never reads the content of an argument. It reads a length line
            // of n bytes up to n times, each time from the start.
            (&large, large.len(), 128),
            (&large, 1, 256),
            (&many, 1, 32 * 10_000),
            (&inline, 1, inline.len()),
        ] {
            let mut parser = RequestParser::default();
            let mut buf = BytesMut::new();
            for piece in stream.chunks(piece_len) {
                buf.extend_from_slice(piece);
                while parser.parse(&mut buf).expect("a valid stream").is_some() {}
            }
            let examined = parser.examined;
            assert!(examined <= most, "{examined} bytes, not {most}");
        }
    }
}
