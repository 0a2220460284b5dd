//! Replies of a server, and their encoding.

use std::borrow::Cow;
use std::io::Write;

use bytes::Bytes;
use memchr::memchr2;

/// The protocol version of a connection; 2 until the client sends `HELLO 3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// Version 2 of the Redis protocol.
    #[default]
    Resp2,
    /// Version 3 of the Redis protocol.
    Resp3,
}

impl Protocol {
    /// Returns the number of the version: 2 or 3.
    pub fn number(self) -> u8 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}

/// A reply, independent of the protocol version in which it is encoded.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// A status such as `OK`.
    Simple(Cow<'static, str>),
    /// An error with its code first, such as `ERR syntax error`.
    Error(Cow<'static, str>),
    /// A signed integer.
    Integer(i64),
    /// A byte string.
    Bulk(Bytes),
    /// Absence of a value: `$-1` in RESP2, `_` in RESP3.
    Null,
    /// Absence of an array, for example in the reply to an aborted EXEC: `*-1` in RESP2, `_` in
    /// RESP3.
    NullArray,
    /// A sequence.
    Array(Vec<Reply>),
    /// Key-value pairs in order; RESP2 sends them flattened into an array.
    Map(Vec<(Reply, Reply)>),
    /// A sequence of pairs, such as members with their scores. RESP3 sends an array of two items
    /// for each pair, and RESP2 sends all items in one array.
    Pairs(Vec<(Reply, Reply)>),
    /// Like [`Reply::Map`], but RESP2 sends an array of two items for each pair.
    NestedMap(Vec<(Reply, Reply)>),
    /// A sequence without order or duplicates; RESP2 sends an array.
    Set(Vec<Reply>),
    /// A message that answers no request; RESP2 sends an array.
    Push(Vec<Reply>),
    /// Separate replies, one after another. SUBSCRIBE sends one reply for each channel. The parser
    /// returns them one by one.
    Several(Vec<Reply>),
    /// A floating-point number; RESP2 sends its text as a byte string.
    Double(f64),
    /// A truth value; RESP2 sends the integer 1 or 0.
    Boolean(bool),
    /// An integer of any size in decimal digits; RESP2 sends a byte string.
    BigNumber(Bytes),
    /// Text for a person, with a format of three bytes such as `txt`; RESP2 sends the text as a
    /// byte string.
    Verbatim {
        /// Format of the text: `txt` for plain text, `mkd` for Markdown.
        format: [u8; 3],
        /// The text without its format.
        text: Bytes,
    },
}

impl Reply {
    /// Returns `text` as a big number if it is a decimal integer, and otherwise as a byte string.
    pub fn big_number(text: Bytes) -> Self {
        let digits = text.strip_prefix(b"-").unwrap_or(&text);
        if !digits.is_empty() && digits.iter().all(u8::is_ascii_digit) {
            Self::BigNumber(text)
        } else {
            Self::Bulk(text)
        }
    }

    /// The status `OK`.
    pub const OK: Self = Self::Simple(Cow::Borrowed("OK"));

    /// Creates an error reply; `message` begins with the error code.
    pub fn error(message: impl Into<Cow<'static, str>>) -> Self {
        Self::Error(message.into())
    }

    /// Creates a byte string reply.
    pub fn bulk(bytes: impl Into<Bytes>) -> Self {
        Self::Bulk(bytes.into())
    }

    /// Creates a verbatim string that contains plain text.
    pub fn text(text: String) -> Self {
        Self::Verbatim {
            format: *b"txt",
            text: text.into(),
        }
    }

    /// Creates a map of named fields.
    pub fn map(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        let pairs = fields
            .into_iter()
            .map(|(name, value)| (Self::bulk(name), value));
        Self::Map(pairs.collect())
    }

    /// Returns the memory that the reply takes, in bytes.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        // Most replies are strings. The recursion keeps the compiler from inlining the other cases.
        let heap_bytes = match self {
            Self::Bulk(bytes) => bytes.len(),
            _ => self.heap_bytes(),
        };
        size_of::<Self>() + heap_bytes
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Simple(text) | Self::Error(text) => text.len(),
            Self::Bulk(bytes) | Self::BigNumber(bytes) | Self::Verbatim { text: bytes, .. } => {
                bytes.len()
            }
            Self::Array(items) | Self::Set(items) | Self::Push(items) | Self::Several(items) => {
                items.iter().map(Self::memory_bytes).sum()
            }
            Self::Map(pairs) | Self::Pairs(pairs) | Self::NestedMap(pairs) => pairs
                .iter()
                .map(|(key, value)| key.memory_bytes() + value.memory_bytes())
                .sum(),
            Self::Integer(_)
            | Self::Null
            | Self::NullArray
            | Self::Double(_)
            | Self::Boolean(_) => 0,
        }
    }

    /// Appends the reply to `out` in the given protocol. Allocates only if `out` must grow.
    ///
    /// A line break in [`Reply::Simple`] or [`Reply::Error`] is sent as a space. Otherwise it would
    /// end the reply, and text from a client could forge the next one.
    pub fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        match (self, protocol) {
            (Self::Simple(text), _) => put_line(out, b'+', text.as_bytes()),
            (Self::Error(text), _) => put_line(out, b'-', text.as_bytes()),
            (Self::Integer(value), _) => put_number(out, b':', *value),
            (Self::Bulk(bytes), _) => put_bulk(out, bytes),
            (Self::Null, Protocol::Resp2) => out.extend_from_slice(b"$-1\r\n"),
            (Self::NullArray, Protocol::Resp2) => out.extend_from_slice(b"*-1\r\n"),
            (Self::Null | Self::NullArray, Protocol::Resp3) => out.extend_from_slice(b"_\r\n"),
            (Self::Set(items), Protocol::Resp3) => put_items(out, b'~', items, protocol),
            (Self::Push(items), Protocol::Resp3) => put_items(out, b'>', items, protocol),
            (Self::Array(items) | Self::Set(items) | Self::Push(items), _) => {
                put_items(out, b'*', items, protocol);
            }
            (Self::Several(items), _) => items.iter().for_each(|item| item.encode(protocol, out)),
            (Self::Pairs(pairs), Protocol::Resp3) | (Self::NestedMap(pairs), Protocol::Resp2) => {
                put_number(out, b'*', pairs.len());
                for (first, second) in pairs {
                    out.extend_from_slice(b"*2\r\n");
                    first.encode(protocol, out);
                    second.encode(protocol, out);
                }
            }
            (Self::Map(pairs) | Self::Pairs(pairs) | Self::NestedMap(pairs), _) => {
                put_pairs(out, pairs, protocol);
            }
            (Self::Double(value), Protocol::Resp3) => {
                out.push(b',');
                put_double(out, *value);
                out.extend_from_slice(b"\r\n");
            }
            (Self::Double(value), Protocol::Resp2) => put_double_as_bulk(out, *value),
            (Self::Boolean(true), Protocol::Resp3) => out.extend_from_slice(b"#t\r\n"),
            (Self::Boolean(false), Protocol::Resp3) => out.extend_from_slice(b"#f\r\n"),
            (Self::Boolean(value), Protocol::Resp2) => put_number(out, b':', i64::from(*value)),
            (Self::BigNumber(digits), Protocol::Resp3) => put_line(out, b'(', digits),
            (Self::BigNumber(digits), Protocol::Resp2) => put_bulk(out, digits),
            (Self::Verbatim { format, text }, Protocol::Resp3) => {
                put_number(out, b'=', format.len() + b":".len() + text.len());
                out.extend_from_slice(format);
                out.push(b':');
                out.extend_from_slice(text);
                out.extend_from_slice(b"\r\n");
            }
            (Self::Verbatim { text, .. }, Protocol::Resp2) => put_bulk(out, text),
        }
    }
}

/// Appends a line of the type byte `kind` and a number.
#[inline(always)]
pub(crate) fn put_number(out: &mut Vec<u8>, kind: u8, number: impl itoa::Integer + TryInto<u8>) {
    // Most numbers are small lengths. A line of constant length needs no call of `memcpy`.
    let digit = |value: u8| b'0' + value;
    match number.try_into() {
        Ok(small @ 0..10) => out.extend_from_slice(&[kind, digit(small), b'\r', b'\n']),
        Ok(small @ 10..100) => {
            out.extend_from_slice(&[kind, digit(small / 10), digit(small % 10), b'\r', b'\n']);
        }
        _ => put_large_number(out, kind, number),
    }
}

#[inline(never)]
fn put_large_number(out: &mut Vec<u8>, kind: u8, number: impl itoa::Integer) {
    out.push(kind);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Appends a byte string with its length.
#[inline]
pub(crate) fn put_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, b'$', bytes.len());
    // Without this, the line break would double the buffer of a large value.
    out.reserve(bytes.len() + 2);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn put_line(out: &mut Vec<u8>, kind: u8, mut text: &[u8]) {
    out.push(kind);
    while let Some(at) = memchr2(b'\r', b'\n', text) {
        out.extend_from_slice(&text[..at]);
        out.push(b' ');
        text = &text[at + 1..];
    }
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}

fn put_items(out: &mut Vec<u8>, kind: u8, items: &[Reply], protocol: Protocol) {
    put_number(out, kind, items.len());
    for item in items {
        put_item(out, item, protocol);
    }
}

/// Works like [`Reply::encode`], without a call for the most common kind of item.
#[inline(always)]
fn put_item(out: &mut Vec<u8>, item: &Reply, protocol: Protocol) {
    match item {
        Reply::Bulk(bytes) => put_bulk(out, bytes),
        other => other.encode(protocol, out),
    }
}

fn put_pairs(out: &mut Vec<u8>, pairs: &[(Reply, Reply)], protocol: Protocol) {
    match protocol {
        Protocol::Resp2 => put_number(out, b'*', pairs.len() * 2),
        Protocol::Resp3 => put_number(out, b'%', pairs.len()),
    }
    for (key, value) in pairs {
        put_item(out, key, protocol);
        put_item(out, value, protocol);
    }
}

/// Returns the text with which [`Reply::Double`] is sent.
pub fn format_double(value: f64) -> Vec<u8> {
    let mut text = Vec::new();
    put_double(&mut text, value);
    text
}

/// Writes a number as Redis 7.2 does: an integer up to 2^62 with all its digits, and any other
/// number with the fewest digits that parse to it.
fn put_double(out: &mut Vec<u8>, value: f64) {
    let integer = value as i64;
    if (integer as f64).to_bits() == value.to_bits() && integer.unsigned_abs() <= 1 << 62 {
        return out.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
    }
    if value.is_nan() {
        return out.extend_from_slice(b"nan");
    }

    let start = out.len();
    write!(out, "{value}").expect("writing to a vector cannot fail");
    if needs_exponent(value, &out[start..]) {
        let scientific = format!("{value:e}");
        let sign = if value.abs() > 1.0 { "e+" } else { "e" };
        out.truncate(start);
        out.extend_from_slice(scientific.replace('e', sign).as_bytes());
    }
}

/// Returns true if Redis prints `value` with an exponent instead of its `decimal` form.
fn needs_exponent(value: f64, decimal: &[u8]) -> bool {
    const MAX_DECIMAL_PLACES: usize = 6;
    const TOO_MANY_ZEROS: &[u8] = b"00000000";

    let Some(places) = decimal.iter().rev().position(|&byte| byte == b'.') else {
        return decimal.ends_with(TOO_MANY_ZEROS);
    };
    places > MAX_DECIMAL_PLACES && !(1e-3..1e4).contains(&value.abs())
}

/// Writes a floating-point number as a byte string. Its length is known only after formatting. So
/// this appends the text and then the length line, and swaps them in place.
fn put_double_as_bulk(out: &mut Vec<u8>, value: f64) {
    let start = out.len();
    put_double(out, value);
    let text_len = out.len() - start;
    put_number(out, b'$', text_len);
    out[start..].rotate_left(text_len);
    out.extend_from_slice(b"\r\n");
}
