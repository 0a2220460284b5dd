//! Compares with a real redis-server: malformed requests get the same errors, inline commands are
//! split into the same words, and replies of all types can be parsed.

#![cfg(unix)]

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use resp::{Client, Reply, RequestParser};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(300);

/// A redis-server on a Unix socket in a temporary directory, without a port.
struct Redis {
    process: Child,
    directory: TempDir,
}

impl Redis {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let process = Command::new("redis-server")
            .current_dir(directory.path())
            .args(["--port", "0", "--unixsocket", "socket", "--save", ""])
            .args(["--enable-debug-command", "yes"])
            .stdout(Stdio::null())
            .spawn()
            .expect("redis-server is installed: run `.ci/install`");
        Self { process, directory }
    }

    fn connect(&self) -> UnixStream {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match UnixStream::connect(self.directory.path().join("socket")) {
                Ok(stream) => {
                    stream
                        .set_read_timeout(Some(TIMEOUT))
                        .expect("a timeout above zero");
                    return stream;
                }
                Err(error) => assert!(Instant::now() < deadline, "no redis-server: {error}"),
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // The server may already have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "needs redis-server"]
fn malformed_requests_get_the_errors_of_a_real_redis() {
    let redis = Redis::start();
    let too_long = vec![b'a'; 64 * 1024 + 1];
    let streams: [&[u8]; 13] = [
        b"*a\r\n",
        b"*\r\n",
        b"*1x\r\n",
        b"*+1\r\n",
        b"*01\r\n",
        b"*99999999999999999999\r\n",
        b"*1\r\n:1\r\n",
        b"*1\r\nPING\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\r\n$\r\n",
        b"SET \"a\r\n",
        b"SET 'a'b\r\n",
        &too_long,
    ];
    for stream in streams {
        let error = RequestParser::default()
            .parse(&mut BytesMut::from(stream))
            .expect_err("a malformed request");
        let mut ours = Vec::new();
        error.to_reply().encode(resp::Protocol::Resp2, &mut ours);

        let mut connection = redis.connect();
        connection.write_all(stream).unwrap();
        let mut theirs = Vec::new();
        connection.read_to_end(&mut theirs).unwrap();
        assert_eq!(
            ours.escape_ascii().to_string(),
            theirs.escape_ascii().to_string(),
            "{}",
            stream.escape_ascii()
        );
    }
}

#[test]
#[ignore = "needs redis-server"]
fn inline_request_is_split_into_the_same_words_as_by_redis() {
    let redis = Redis::start();
    let lines: [&[u8]; 8] = [
        b"ECHO plain\n",
        b"  ECHO \t 'a \\' \\n b' \r\n",
        b"ECHO \"\\x00\\xfF\\n\\r\\t\\b\\a\\\\ \\\" \\q\\xZZ\"\r\n",
        b"ECHO pre\"mid dle\"\r\n",
        b"ECHO pre'x'\r\n",
        b"ECHO ''\r\n",
        b"ECHO a\\nb\r\n",
        b"\r\n\r\nECHO \"after empty lines\"\r\n",
    ];
    for line in lines {
        let ours = RequestParser::default()
            .parse(&mut BytesMut::from(line))
            .unwrap()
            .expect("a request");
        let mut connection = redis.connect();
        connection.write_all(line).unwrap();
        let theirs = Client::new(connection).receive().unwrap();
        assert_eq!(
            theirs,
            Reply::Bulk(ours.args[1].clone()),
            "{}",
            line.escape_ascii()
        );
    }
}

#[test]
#[expect(clippy::approx_constant, reason = "the number redis-server sends")]
#[ignore = "needs redis-server"]
fn replies_of_all_types_from_a_real_redis_are_parsed() {
    let redis = Redis::start();
    let mut client = Client::new(redis.connect());
    let hello = client.call(&[b"HELLO", b"3"]).unwrap();
    let Reply::Map(pairs) = hello else {
        panic!("not a map: {hello:?}");
    };
    assert!(pairs.contains(&(Reply::bulk("proto"), Reply::Integer(3))));

    let numbers = || (0..3).map(Reply::Integer);
    let table = [
        ("string", Reply::bulk("Hello World")),
        ("integer", Reply::Integer(12345)),
        ("double", Reply::Double(3.141)),
        ("null", Reply::Null),
        ("array", Reply::Array(numbers().collect())),
        ("set", Reply::Set(numbers().collect())),
        (
            "map",
            Reply::Map(
                numbers()
                    .zip([false, true, false].map(Reply::Boolean))
                    .collect(),
            ),
        ),
        (
            "attrib",
            Reply::bulk("Some real reply following the attribute"),
        ),
        ("true", Reply::Boolean(true)),
        ("false", Reply::Boolean(false)),
        (
            "bignum",
            Reply::BigNumber("1234567999999999999999999999999999999".into()),
        ),
        (
            "verbatim",
            Reply::Verbatim {
                format: *b"txt",
                text: "This is a verbatim\nstring".into(),
            },
        ),
    ];
    for (name, expected) in table {
        let reply = client
            .call(&[b"DEBUG", b"PROTOCOL", name.as_bytes()])
            .unwrap();
        assert_eq!(reply, expected, "{name}");
    }
}
