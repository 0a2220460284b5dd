//! RESP, the Redis serialization protocol, versions 2 and 3: framing, parsing and encoding.
//!
//! Guarantees. The parsers are incremental: they accept any part of a stream, continue where they
//! stopped, and give the same result wherever the stream was split. The work is linear in the
//! received bytes. Memory is limited by [`Limits`] or [`ReplyLimits`], and a declared length
//! reserves no memory. No input causes a panic.
//!
//! Limitations. The crate knows no clock, no async runtime, and only the commands in [`strings`].
//! It rejects the streamed strings and aggregates of RESP3 (`$?`, `*?`), which Redis never sends.
//!
//! How it works. A server reads into a [`bytes::BytesMut`], calls [`RequestParser::parse`] until it
//! returns `None`, and appends replies with [`Reply::encode`]. [`Connection`] does this over any
//! blocking stream, and [`Client`] is the client's side. A request is an array of bulk strings,
//! each with a length prefix. Its arguments are zero-copy slices of the read buffer:
//!
//! ```text
//! *2 CRLF $3 CRLF GET CRLF $1 CRLF k CRLF
//! |       |       |        |       `- argument 1
//! |       |       `- argument 0     `- one byte follows
//! |       `- three bytes follow
//! `- two arguments follow
//! ```

mod client;
mod connection;
mod inline;
mod length;
mod reply;
mod reply_parser;
mod request;
mod stream;
pub mod strings;

pub use client::{Client, ClientError};
pub use connection::{Connection, ConnectionError};
pub use inline::split_words;
pub use reply::{Protocol, Reply, format_double};
pub use reply_parser::{ReplyError, ReplyLimits, ReplyParser};
pub use request::{Limits, ProtocolError, Request, RequestParser, encode_request};
