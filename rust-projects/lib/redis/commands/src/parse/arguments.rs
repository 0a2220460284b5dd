//! Parses arguments, and quotes them in error replies.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use resp::Reply;

use crate::Database;
use crate::error::{CommandResult, NOT_A_FLOAT, NOT_AN_INTEGER, SYNTAX, refuse};
use crate::number::parse_i64;

/// Maximum number of bytes of a request that an error message repeats.
pub const MAX_QUOTED_BYTES: usize = 128;

pub(crate) fn integer(text: &[u8]) -> CommandResult<i64> {
    parse_i64(text).map_or_else(|| refuse(NOT_AN_INTEGER), Ok)
}

/// Parses an integer that is at least `min`. Refuses everything else with `error`.
pub(crate) fn at_least(min: u64, text: &[u8], error: &'static str) -> CommandResult<u64> {
    let number = parse_i64(text).and_then(|number| u64::try_from(number).ok());
    match number {
        Some(number) if number >= min => Ok(number),
        _ => refuse(error),
    }
}

/// Parses the number of elements to pop.
pub(crate) fn pop_count(text: &[u8]) -> CommandResult<u64> {
    at_least(0, text, "ERR value is out of range, must be positive")
}

/// Parses a floating-point number, which may be infinite. Returns `None` for NaN.
pub(crate) fn parse_float(text: &[u8]) -> Option<f64> {
    let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number)
}

/// Like [`parse_float`], but also refuses digits whose value is too large or too small for `f64`.
pub(crate) fn float(text: &[u8]) -> CommandResult<f64> {
    // Rust parses such a value as 0 or infinity. A real 0 or `inf` has no digit from 1 to 9.
    let mut mantissa = text.iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let has_nonzero_digit = mantissa.any(|byte| matches!(byte, b'1'..=b'9'));
    match parse_float(text) {
        Some(number) if !has_nonzero_digit || (number != 0.0 && number.is_finite()) => Ok(number),
        _ => refuse(NOT_A_FLOAT),
    }
}

/// Parses the timeout of a blocking command, in seconds. Returns milliseconds; `None` for ever.
pub(crate) fn timeout_seconds(text: &[u8]) -> CommandResult<Option<u64>> {
    match parse_float(text).map(|seconds| seconds * 1000.0) {
        None => refuse("ERR timeout is not a float or out of range"),
        Some(ms) if ms < 0.0 => refuse("ERR timeout is negative"),
        Some(ms) if ms >= i64::MAX as f64 => refuse("ERR timeout is out of range"),
        Some(ms) => Ok((ms > 0.0).then_some(ms.ceil() as u64)),
    }
}

/// Returns the indexes from `first` to `last` that are below `len`. Both are inclusive, and
/// negative ones count from `len`.
pub(crate) fn indexes(first: i64, last: i64, len: u64) -> Range<u64> {
    let len = len.cast_signed();
    let from_end = |index: i64| if index < 0 { index + len } else { index };
    let start = from_end(first).clamp(0, len);
    let end = from_end(last).saturating_add(1).clamp(start, len);
    start.cast_unsigned()..end.cast_unsigned()
}

/// The arguments of LMPOP and ZMPOP: `numkeys key ... side [COUNT count]`.
pub(crate) struct MultiPop<'a, Side> {
    pub(crate) keys: &'a [Bytes],
    pub(crate) side: Side,
    pub(crate) count: u64,
}

impl<'a, Side> MultiPop<'a, Side> {
    pub(crate) fn parse(
        args: &'a [Bytes],
        side: fn(&[u8]) -> CommandResult<Side>,
    ) -> CommandResult<Self> {
        let keys = at_least(1, &args[0], "ERR numkeys should be greater than 0")?;
        let Some((keys, [name, options @ ..])) = args[1..].split_at_checked(keys as usize) else {
            return refuse(SYNTAX);
        };

        let side = side(name)?;
        let count = match options {
            [] => 1,
            [name, count] if name.eq_ignore_ascii_case(b"COUNT") => {
                at_least(1, count, "ERR count should be greater than 0")?
            }
            _ => return refuse(SYNTAX),
        };
        Ok(Self { keys, side, count })
    }
}

/// Parses the number of a database.
///
/// # Errors
/// The reply for the client.
pub fn database(index: &[u8]) -> Result<Database, Reply> {
    let number = parse_i64(index).ok_or_else(|| Reply::error(NOT_AN_INTEGER))?;
    let database = u8::try_from(number).ok().and_then(Database::new);
    database.ok_or_else(|| Reply::error("ERR DB index is out of range"))
}

/// Converts the name of a subcommand or an option to capitals. Cuts a long name.
pub fn capitals(name: &[u8]) -> String {
    short_text(name).to_ascii_uppercase()
}

/// Returns the error for a wrong number of arguments. `name` is in lower case; subcommands look
/// like `client|setname`.
pub(crate) fn wrong_arity(name: &str) -> Reply {
    Reply::error(format!(
        "ERR wrong number of arguments for '{name}' command"
    ))
}

/// Returns the error for the request `args`, whose command does not exist.
pub fn unknown_command(args: &[Bytes]) -> Reply {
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
pub fn quoted(bytes: &[u8], max: usize) -> &[u8] {
    let end = bytes.len().min(max);
    let end = bytes[..end]
        .iter()
        .position(|&byte| byte == 0)
        .unwrap_or(end);
    &bytes[..end]
}

/// Converts `bytes` to text for an error reply. Line breaks become spaces, because an error reply
/// ends at the first line break.
pub fn one_line(bytes: &[u8]) -> String {
    short_text(bytes).replace(['\r', '\n'], " ")
}

/// Converts the first 512 bytes to text. Converting a whole argument could take several times as
/// much memory as the argument.
pub(crate) fn short_text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(4 * MAX_QUOTED_BYTES)])
}
