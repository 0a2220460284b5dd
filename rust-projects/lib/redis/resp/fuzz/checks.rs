//! Checks that the parsers handle any input. The fuzz targets and the test that replays the seeds
//! use them.
//!
//! The first byte of an input determines how the remaining bytes are split, and whether the limits
//! are small.

// Each fuzz target uses only a part of this file.
#![allow(dead_code)]

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use resp::{
    Limits, Protocol, ProtocolError, Reply, ReplyError, ReplyLimits, ReplyParser, RequestParser,
    encode_request,
};

/// The capacity of a buffer may be at most this number times the received bytes, plus
/// [`GROWTH_FIXED`].
const GROWTH: usize = 4;
const GROWTH_FIXED: usize = 64 * 1024;

/// Checks the request parser: a stream gives the same requests if it arrives at once or in pieces,
/// encoded requests are parsed to the same requests, and no memory is reserved in advance.
pub(crate) fn request(data: &[u8]) {
    let Some((control, stream)) = data.split_first() else {
        return;
    };
    let limits = request_limits(control & 1 == 1);
    let whole = requests(stream, stream.len(), limits);
    let pieces = requests(stream, usize::from(control >> 1) + 1, limits);
    assert_eq!(whole, pieces, "the cut changed the result");

    let mut encoded = Vec::new();
    for args in &whole.0 {
        assert!(!args.is_empty(), "an empty request");
        encode_request(args, &mut encoded);
    }
    let again = requests(&encoded, encoded.len(), Limits::default());
    assert_eq!(again, (whole.0, None), "encoding changed the requests");
}

/// Checks the reply parser: a stream gives the same replies if it arrives at once or in pieces,
/// encoded replies are parsed to the same replies, and no memory is reserved in advance.
pub(crate) fn reply(data: &[u8]) {
    let Some((control, stream)) = data.split_first() else {
        return;
    };
    let limits = reply_limits(control & 1 == 1);
    let whole = replies(stream, stream.len(), limits);
    let pieces = replies(stream, usize::from(control >> 1) + 1, limits);
    // Compare as text, because NaN is not equal to itself.
    assert_eq!(
        format!("{whole:?}"),
        format!("{pieces:?}"),
        "the cut changed the result"
    );

    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let encoded = encode(&whole.0, protocol);
        let again = replies(&encoded, encoded.len(), ReplyLimits::default());
        assert_eq!(again.1, None, "an encoded reply was refused");
        assert_eq!(again.0.len(), whole.0.len(), "a reply was lost or forged");
        assert_eq!(
            encode(&again.0, protocol),
            encoded,
            "encoding is not stable"
        );
    }
}

fn request_limits(small: bool) -> Limits {
    if !small {
        return Limits::default();
    }
    Limits {
        max_args: 4,
        max_arg_bytes: 8,
        max_request_bytes: 48,
        max_inline_bytes: 16,
    }
}

fn reply_limits(small: bool) -> ReplyLimits {
    if !small {
        return ReplyLimits::default();
    }
    ReplyLimits {
        max_depth: 3,
        max_elements: 8,
        max_bulk_bytes: 8,
        max_line_bytes: 8,
        max_reply_bytes: 64,
    }
}

/// Returns the requests of a stream that arrives in pieces, and the error that ended it.
fn requests(
    stream: &[u8],
    piece_len: usize,
    limits: Limits,
) -> (Vec<Vec<Bytes>>, Option<ProtocolError>) {
    let mut parser = RequestParser::new(limits);
    parse_all(stream, piece_len, |buf| {
        let request = parser.parse(buf)?;
        parser.reserve(buf);
        Ok(request.map(|request| request.args))
    })
}

/// Returns the replies of a stream that arrives in pieces, and the error that ended it.
fn replies(
    stream: &[u8],
    piece_len: usize,
    limits: ReplyLimits,
) -> (Vec<Reply>, Option<ReplyError>) {
    let mut parser = ReplyParser::new(limits);
    parse_all(stream, piece_len, |buf| {
        let reply = parser.parse(buf)?;
        parser.reserve(buf);
        Ok(reply)
    })
}

/// Calls `next` for each piece of the stream until it returns no more results. Checks that errors
/// are final and that memory is limited.
fn parse_all<T, E: Debug + PartialEq>(
    stream: &[u8],
    piece_len: usize,
    mut next: impl FnMut(&mut BytesMut) -> Result<Option<T>, E>,
) -> (Vec<T>, Option<E>) {
    let bound = GROWTH * stream.len() + GROWTH_FIXED;
    let mut buf = BytesMut::new();
    let mut parsed = Vec::new();
    for piece in stream.chunks(piece_len.max(1)) {
        buf.extend_from_slice(piece);
        loop {
            let result = next(&mut buf);
            assert!(buf.capacity() <= bound, "{} reserved", buf.capacity());
            match result {
                Ok(Some(result)) => parsed.push(result),
                Ok(None) => break,
                Err(error) => {
                    let again = next(&mut buf).err();
                    assert_eq!(again.as_ref(), Some(&error), "an error is final");
                    return (parsed, Some(error));
                }
            }
        }
    }
    (parsed, None)
}

fn encode(replies: &[Reply], protocol: Protocol) -> Vec<u8> {
    let mut out = Vec::new();
    for reply in replies {
        reply.encode(protocol, &mut out);
    }
    out
}
