//! RESP, the protocol of Redis.

use std::io::{self, BufRead, ErrorKind, Read};

const MAX_ARGUMENTS: usize = 1024;
pub const MAX_BYTES: usize = 16_000_000;
/// The longest line with a length, in bytes.
const MAX_LINE: u64 = 32;

/// Returns the arguments of the next request. The error is `InvalidData` if the request is not RESP
/// or not UTF-8.
pub fn read_request(stream: &mut impl BufRead) -> io::Result<Vec<String>> {
    let count = read_length(stream, '*', MAX_ARGUMENTS)?;
    (0..count).map(|_| read_argument(stream)).collect()
}

fn read_argument(stream: &mut impl BufRead) -> io::Result<String> {
    let length = read_length(stream, '$', MAX_BYTES)?;
    let mut bytes = vec![0; length + 2];
    stream.read_exact(&mut bytes)?;

    if bytes.split_off(length) != b"\r\n" {
        return Err(ErrorKind::InvalidData.into());
    }
    String::from_utf8(bytes).map_err(|_| ErrorKind::InvalidData.into())
}

/// Reads a line such as `*3` or `$5`. Checks the number, because the client can send any number.
fn read_length(stream: &mut impl BufRead, prefix: char, limit: usize) -> io::Result<usize> {
    let mut line = String::new();
    if stream.take(MAX_LINE).read_line(&mut line)? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }

    line.strip_prefix(prefix)
        .and_then(|rest| rest.strip_suffix("\r\n")?.parse().ok())
        .filter(|length| *length <= limit)
        .ok_or(ErrorKind::InvalidData.into())
}

/// Returns the reply for a value, or for a missing key.
pub fn bulk(value: Option<&str>) -> String {
    match value {
        Some(value) => format!("${}\r\n{value}\r\n", value.len()),
        None => "$-1\r\n".into(),
    }
}
