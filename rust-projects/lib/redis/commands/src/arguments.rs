//! Parses arguments, and quotes them in error replies.

use std::borrow::Cow;

use bytes::Bytes;
use resp::Reply;

use crate::Database;
use crate::error::{NOT_AN_INTEGER, Outcome, refuse};
use crate::number::parse_i64;

/// Maximum number of bytes of a request that an error message repeats.
pub(crate) const MAX_QUOTED_BYTES: usize = 128;

pub(crate) fn integer(text: &[u8]) -> Outcome<i64> {
    parse_i64(text).map_or_else(|| refuse(NOT_AN_INTEGER), Ok)
}

/// Parses the number of a database. The error is the reply for the client.
pub(crate) fn database(index: &[u8]) -> Result<Database, Reply> {
    let number = parse_i64(index).ok_or_else(|| Reply::error(NOT_AN_INTEGER))?;
    let database = u8::try_from(number).ok().and_then(Database::new);
    database.ok_or_else(|| Reply::error("ERR DB index is out of range"))
}

pub(crate) fn capitals(name: &[u8]) -> String {
    short_text(name).to_ascii_uppercase()
}

/// Returns the error for a wrong number of arguments. `name` is in lower case; subcommands look
/// like `client|setname`.
pub(crate) fn wrong_arity(name: &str) -> Reply {
    Reply::error(format!(
        "ERR wrong number of arguments for '{name}' command"
    ))
}

pub(crate) fn unknown_command(args: &[Bytes]) -> Reply {
    let name = args.first().map_or(&b""[..], |name| &name[..]);
    let mut message = b"ERR unknown command '".to_vec();
    message.extend(quoted(name, MAX_QUOTED_BYTES));
    message.extend(b"', with args beginning with: ");
    let before = message.len();
    for arg in args.iter().skip(1) {
        let used = message.len() - before;
        if used >= MAX_QUOTED_BYTES {
            break;
        }
        message.push(b'\'');
        message.extend(quoted(arg, MAX_QUOTED_BYTES - used));
        message.extend(b"' ");
    }
    Reply::error(one_line(&message))
}

/// Returns the start of `bytes` up to the first zero byte, at most `max` bytes. Error messages of
/// Redis also end there.
pub(crate) fn quoted(bytes: &[u8], max: usize) -> &[u8] {
    let end = bytes.len().min(max);
    let end = bytes[..end]
        .iter()
        .position(|&byte| byte == 0)
        .unwrap_or(end);
    &bytes[..end]
}

/// Converts `bytes` to text for an error reply. Line breaks become spaces, because an error reply
/// ends at the first line break.
pub(crate) fn one_line(bytes: &[u8]) -> String {
    short_text(bytes).replace(['\r', '\n'], " ")
}

/// Converts the first 512 bytes to text. Converting a whole argument could take several times as
/// much memory as the argument.
pub(crate) fn short_text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(4 * MAX_QUOTED_BYTES)])
}
