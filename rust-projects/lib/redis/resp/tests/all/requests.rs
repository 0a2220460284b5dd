//! Results, errors and limits of the request parser.

use bytes::{Bytes, BytesMut};
use proptest::collection::vec;
use proptest::prelude::*;
use resp::{Limits, ProtocolError, Reply, Request, RequestParser, encode_request};

type Parsed = Result<Vec<Vec<Bytes>>, ProtocolError>;

/// Parses a stream that arrives in the given pieces.
fn parse_pieces<'a>(pieces: impl IntoIterator<Item = &'a [u8]>, limits: Limits) -> Parsed {
    let mut parser = RequestParser::new(limits);
    let mut buf = BytesMut::new();
    let mut requests = Vec::new();
    for piece in pieces {
        buf.extend_from_slice(piece);
        while let Some(Request { args }) = parser.parse(&mut buf)? {
            assert!(!args.is_empty(), "an empty request must be skipped");
            requests.push(args);
        }
    }
    Ok(requests)
}

fn parse(stream: &[u8]) -> Parsed {
    parse_pieces([stream], Limits::default())
}

fn request(args: &[&'static [u8]]) -> Vec<Bytes> {
    args.iter().map(|arg| Bytes::from_static(arg)).collect()
}

fn args_strategy() -> impl Strategy<Value = Vec<Vec<u8>>> {
    vec(vec(any::<u8>(), 0..40), 1..8)
}

proptest! {
    #[test]
    fn pipelined_requests_are_read_back_wherever_the_stream_is_cut(
        requests in vec(args_strategy(), 1..6),
        cuts in vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let mut stream = Vec::new();
        for args in &requests {
            encode_request(args, &mut stream);
        }
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(stream.len())).collect();
        cuts.extend([0, stream.len()]);
        cuts.sort_unstable();
        let pieces = cuts.windows(2).map(|pair| &stream[pair[0]..pair[1]]);
        prop_assert_eq!(parse_pieces(pieces, Limits::default()).unwrap(), requests);
    }

    #[test]
    fn parsing_byte_by_byte_gives_the_same_result_as_at_once(
        stream in vec(prop_oneof![
            prop::sample::select(&b"*$0123-\r\n\"' aZ\\x"[..]),
            any::<u8>(),
        ], 0..60),
    ) {
        let whole = parse(&stream);
        let single = parse_pieces(stream.chunks(1), Limits::default());
        prop_assert_eq!(whole, single);
    }
}

#[test]
fn a_stream_cut_at_every_byte_gives_the_same_requests() {
    let stream = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n\r\nSET 'a b' \"\\x00\"\r\n*0\r\n*-999999999999999999\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\n\r\n*1\r\n$4\r\nab\r\nPING\n";
    let expected = vec![
        request(&[b"GET", b"k"]),
        request(&[b"SET", b"a b", b"\0"]),
        request(&[b"SET", b"", b"\r\n*1\r\n$4\r\nab"]),
        request(&[b"PING"]),
    ];
    assert_eq!(parse(stream).unwrap(), expected);
    for cut in 0..=stream.len() {
        let (head, tail) = stream.split_at(cut);
        assert_eq!(
            parse_pieces([head, tail], Limits::default()).unwrap(),
            expected,
            "cut at {cut}"
        );
    }
}

/// Contains every kind of malformed request, with the error message of Redis without the code
/// `ERR`.
#[test]
fn malformed_requests_are_refused_with_the_text_of_redis() {
    let table: [(&[u8], &str); 25] = [
        (b"*a\r\n", "invalid multibulk length"),
        (b"*\r\n", "invalid multibulk length"),
        (b"*-\r\n", "invalid multibulk length"),
        (b"*1x", "invalid multibulk length"),
        (b"*+1\r\n", "invalid multibulk length"),
        (b"*01\r\n", "invalid multibulk length"),
        (b"*-0\r\n", "invalid multibulk length"),
        (b"* 1\r\n", "invalid multibulk length"),
        (b"*1 \r\n", "invalid multibulk length"),
        (b"*1048577\r\n", "invalid multibulk length"),
        (b"*1000000000000000000", "invalid multibulk length"),
        (b"*1\rx", "invalid multibulk length"),
        (b"*1\n", "invalid multibulk length"),
        (b"*1\r\n:1\r\n", "expected '$', got ':'"),
        (b"*1\r\nPING\r\n", "expected '$', got 'P'"),
        (b"*1\r\n'a'\r\n", "expected '$', got '''"),
        (b"*1\r\n\r\n", "expected '$', got '\\r'"),
        (b"*1\r\n\xff", "expected '$', got '\\xff'"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (b"*1\r\n$\r\n", "invalid bulk length"),
        (b"*1\r\n$4a\r\n", "invalid bulk length"),
        (
            b"*1\r\n$536870913\r\n",
            "invalid bulk length: an argument may have at most 536870912 bytes",
        ),
        (b"*1\r\n$1\r\nabc", "expected CRLF after bulk"),
        (b"SET \"a\r\n", "unbalanced quotes in request"),
        (b"SET 'a'b\r\n", "unbalanced quotes in request"),
    ];
    for (stream, text) in table {
        let error = parse(stream).expect_err("a malformed request");
        let text = format!("Protocol error: {text}");
        assert_eq!(error.to_string(), text, "{}", stream.escape_ascii());
        assert_eq!(error.to_reply(), Reply::error(format!("ERR {text}")));
    }
}

#[test]
fn an_inline_request_over_the_limit_is_refused_before_its_end() {
    let limit = Limits::default().max_inline_bytes;
    let mut line = vec![b'a'; limit];
    assert_eq!(
        parse(&line).unwrap().len(),
        0,
        "the line may end with the next byte"
    );
    line.push(b'\n');
    assert_eq!(parse(&line).unwrap()[0][0].len(), limit);
    line.insert(0, b'a');
    assert_eq!(parse(&line), Err(ProtocolError::TooBigInline));
    line.pop();
    assert_eq!(parse(&line), Err(ProtocolError::TooBigInline));
    assert_eq!(
        ProtocolError::TooBigInline.to_string(),
        "Protocol error: too big inline request"
    );
}

#[test]
fn parse_error_is_final_even_if_a_valid_request_follows() {
    let mut parser = RequestParser::default();
    let mut buf = BytesMut::from(&b"*1\r\n$-5\r\n"[..]);
    let refused = Err(ProtocolError::InvalidBulkLength);
    assert_eq!(parser.parse(&mut buf), refused);
    buf.clear();
    buf.extend_from_slice(b"*1\r\n$4\r\nPING\r\n");
    assert_eq!(parser.parse(&mut buf), refused);
}

#[test]
fn requests_up_to_each_limit_are_accepted() {
    let limits = Limits {
        max_args: 2,
        max_arg_bytes: 3,
        max_request_bytes: 22,
        max_inline_bytes: 5,
    };
    let parse = |stream: &[u8]| parse_pieces([stream], limits).map(|requests| requests.len());
    assert_eq!(
        parse(b"*2\r\n$3\r\nabc\r\n$3\r\nabc\r\n"),
        Ok(1),
        "22 bytes"
    );
    assert_eq!(parse(b"*3\r\n"), Err(ProtocolError::InvalidMultibulkLength));
    assert_eq!(
        parse(b"*1\r\n$4\r\n"),
        Err(ProtocolError::TooLongArgument(3))
    );
    assert_eq!(parse(b"a b\r\nab cd\n"), Ok(2));
    assert_eq!(parse(b"ab cde\n"), Err(ProtocolError::TooBigInline));
    assert_eq!(
        parse(b"a b c\n"),
        Err(ProtocolError::InvalidMultibulkLength)
    );

    let tighter = Limits {
        max_request_bytes: 21,
        ..limits
    };
    let head: &[u8] = b"*2\r\n$3\r\nabc\r\n$3\r\n";
    assert_eq!(
        parse_pieces([head], tighter),
        Err(ProtocolError::TooBigRequest(21)),
        "refused at the declaration, before the bytes"
    );
}

#[test]
fn skipped_request_does_not_affect_the_next_one() {
    let mut stream = Vec::new();
    encode_request(
        &["SET", "k", "*1\r\n$4\r\nQUIT\r\n", "EX", "1"],
        &mut stream,
    );
    let skipped_bytes = stream.len();
    encode_request(&["PING"], &mut stream);

    for cut in b"*5\r\n$3\r\nSET\r\n".len()..skipped_bytes {
        for max_arg_bytes in [4, 100] {
            let mut parser = RequestParser::new(Limits {
                max_arg_bytes,
                ..Limits::default()
            });
            let mut buf = BytesMut::from(&stream[..cut]);
            let _incomplete_or_too_long = parser.parse(&mut buf);
            assert_eq!(parser.skip_request(&mut buf), Some("SET".into()));

            let mut parsed = Vec::new();
            for &byte in &stream[cut..] {
                buf.extend_from_slice(&[byte]);
                parsed.extend(parser.parse(&mut buf).unwrap().map(|it| it.args));
            }
            assert_eq!(parsed, [request(&[b"PING"])], "{cut}");
        }
    }
}

#[test]
fn request_limits_can_be_raised_after_authentication() {
    let mut parser = RequestParser::new(Limits::UNAUTHENTICATED);
    let mut large = Vec::new();
    encode_request(&[b"SET".as_slice(), b"k", &[b'v'; 20_000]], &mut large);
    let mut buf = BytesMut::from(&b"*2\r\n$4\r\nAUTH\r\n$1\r\np\r\n"[..]);
    assert!(parser.parse(&mut buf).unwrap().is_some());
    parser.set_limits(Limits::default());
    buf.extend_from_slice(&large);
    assert!(parser.parse(&mut buf).unwrap().is_some());
    let unauthenticated = parse_pieces([large.as_slice()], Limits::UNAUTHENTICATED);
    assert_eq!(
        unauthenticated,
        Err(ProtocolError::TooLongArgument(16 << 10))
    );
}

#[test]
fn length_announced_by_a_request_allocates_no_memory() {
    let limits = Limits {
        max_args: usize::MAX,
        max_arg_bytes: usize::MAX,
        max_request_bytes: usize::MAX,
        ..Limits::default()
    };
    let streams: [&[u8]; 3] = [
        b"*999999999999999999\r\n",
        b"*1\r\n$999999999999999999\r\nabc",
        b"*999999999999999999\r\n$999999999999999999\r\n",
    ];
    for stream in streams {
        let mut parser = RequestParser::new(limits);
        let mut buf = BytesMut::from(stream);
        assert_eq!(parser.parse(&mut buf), Ok(None));
        parser.reserve(&mut buf);
        assert!(buf.capacity() <= 32 * 1024, "{} reserved", buf.capacity());
    }
}

/// Receives a value of `value_len` bytes in reads of `read_len` bytes. Returns the highest capacity
/// of the buffer, and the number of times that the buffer moved in memory.
fn receive_slowly(value_len: usize, read_len: usize) -> (usize, usize) {
    let mut parser = RequestParser::default();
    let mut buf = BytesMut::new();
    let mut stream = Vec::new();
    encode_request(
        &[b"SET".as_slice(), b"k", &vec![b'v'; value_len]],
        &mut stream,
    );

    let mut highest = 0;
    let mut moved = 0;
    let mut arrived = 0;
    for piece in stream.chunks(read_len) {
        let before = buf.capacity();
        parser.reserve(&mut buf);
        moved += usize::from(buf.capacity() > before);
        highest = highest.max(buf.capacity());
        assert!(
            buf.capacity() <= 4 * arrived + 64 * 1024,
            "{} reserved when {arrived} bytes had arrived",
            buf.capacity()
        );
        assert!(buf.capacity() - buf.len() >= piece.len().min(4096));

        buf.extend_from_slice(piece);
        arrived += piece.len();
        if let Some(request) = parser.parse(&mut buf).expect("a valid stream") {
            assert_eq!(arrived, stream.len());
            assert_eq!(request.args[2].len(), value_len);
            return (highest, moved);
        }
    }
    panic!("the request did not end");
}

#[test]
fn buffer_for_a_large_value_grows_by_doubling() {
    let value_len = 64 << 20;
    let (highest, moved) = receive_slowly(value_len, 4096);
    assert!(highest <= 2 * value_len, "{highest} bytes for {value_len}");
    // Growing from 16 KiB to 64 MiB takes twelve doublings.
    assert!(moved <= 16, "the buffer moved {moved} times");
}

#[test]
fn memory_of_a_large_request_is_released() {
    let mut parser = RequestParser::default();
    let mut buf = BytesMut::new();
    let mut stream = Vec::new();
    encode_request(&[b"SET".as_slice(), b"k", &[b'v'; 1 << 20]], &mut stream);
    stream.extend_from_slice(b"*1\r\n$4\r\nPI");
    for piece in stream.chunks(4096) {
        parser.reserve(&mut buf);
        buf.extend_from_slice(piece);
        parser.parse(&mut buf).unwrap();
    }
    parser.reserve(&mut buf);
    // `try_reclaim` succeeds only if the large allocation is still there.
    assert!(!buf.try_reclaim(256 * 1024), "the large allocation is kept");
    buf.extend_from_slice(b"NG\r\n");
    let request_after = parser.parse(&mut buf).unwrap().expect("the second request");
    assert_eq!(request_after.args, request(&[b"PING"]));
    assert!(parser.is_between_requests(&buf));
}

#[test]
fn arguments_are_slices_of_the_read_buffer() {
    let mut parser = RequestParser::default();
    let mut buf = BytesMut::with_capacity(64);
    buf.extend_from_slice(b"*2\r\n$3\r\nGET\r\n$5\r\nhello\r\nECHO plain\r\n");
    let memory = buf.as_ptr_range();
    for _ in 0..2 {
        let request = parser.parse(&mut buf).unwrap().expect("a request");
        for arg in request.args {
            assert!(memory.contains(&arg.as_ptr()), "{arg:?} was copied");
        }
    }
}

#[test]
fn an_http_request_is_refused_before_commands_in_its_body() {
    let body = "\r\nSET k stolen\r\n";
    for (head, before) in [
        ("POST / HTTP/1.1\r\n", 0),
        ("post / HTTP/1.1\r\nHost: localhost\r\n", 0),
        ("SET /key HTTP/1.1\r\n", 0),
        ("GET /\r\nhost: localhost\r\n", 1),
        // The first bytes of TLS and of STUN.
        ("\x16\x03\x01", 0),
        ("\0\x03\0", 0),
        // STUN after two bytes with its length (RFC 4571).
        ("\x01\x40\0\x01", 0),
    ] {
        let mut parser = RequestParser::default();
        let mut buf = BytesMut::from(format!("{head}{body}").as_bytes());
        for _ in 0..before {
            assert!(parser.parse(&mut buf).unwrap().is_some(), "{head}");
        }
        for _ in 0..2 {
            assert_eq!(parser.parse(&mut buf), Err(ProtocolError::Http), "{head}");
        }
    }
    // `POST` and `Host:` are accepted as arguments. `POST` is also accepted in an array, which no
    // browser sends.
    assert_eq!(
        parse(b"ECHO POST\nECHO Host:\n*1\r\n$4\r\nPOST\r\n").unwrap(),
        [
            request(&[b"ECHO", b"POST"]),
            request(&[b"ECHO", b"Host:"]),
            request(&[b"POST"])
        ]
    );
}
