//! RESP, the protocol of Redis. Other tasks run while a function waits for bytes.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::TcpStream;

const MAX_ARGUMENTS: usize = 1024;
pub const MAX_BYTES: usize = 16_000_000;
/// The longest line with a length, in bytes.
const MAX_LINE: u64 = 32;

type Stream = BufReader<TcpStream>;

/// Returns the arguments of the next request. The error is `InvalidData` if the request is not RESP
/// or not UTF-8. Dropping the future loses the part of the request that it has read.
pub async fn read_request(stream: &mut Stream) -> io::Result<Vec<String>> {
    let count = read_length(stream, '*', MAX_ARGUMENTS).await?;
    let mut arguments = Vec::new();
    for _ in 0..count {
        arguments.push(read_argument(stream).await?);
    }
    Ok(arguments)
}

async fn read_argument(stream: &mut Stream) -> io::Result<String> {
    let length = read_length(stream, '$', MAX_BYTES).await?;
    let mut bytes = vec![0; length + 2];
    stream.read_exact(&mut bytes).await?;

    if bytes.split_off(length) != b"\r\n" {
        return Err(ErrorKind::InvalidData.into());
    }
    String::from_utf8(bytes).map_err(|_| ErrorKind::InvalidData.into())
}

/// Reads a line such as `*3` or `$5`. Checks the number, because the client can send any number.
async fn read_length(stream: &mut Stream, prefix: char, limit: usize) -> io::Result<usize> {
    let mut line = String::new();
    if stream.take(MAX_LINE).read_line(&mut line).await? == 0 {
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
