//! Encoding of messages, log entries and the state machine's own values, derived with `serde` and
//! `postcard`.
//!
//! The bytes contain no names: fields and variants count by their position. No encoded type is
//! recursive. Decoding never panics, and allocates memory only in proportion to its input.

use serde::{Deserialize, Serialize};

/// Version of the messages between servers, which all members of a cluster must share. Messages
/// carry log entries and snapshots, so it also rises with [`FORMAT`].
pub const MESSAGE_FORMAT: u8 = 10;

/// Version of the stored data: the state, log entries, snapshots and backups.
/// `docs/internals/testing.md` explains how to change it.
pub const FORMAT: u8 = 10;

/// Error: the bytes are not valid in the format of this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data is incomplete, or was written by a newer version")]
pub struct Malformed;

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    put(&mut out, value);
    out
}

/// Decodes a value that takes all of `bytes`.
pub(crate) fn decode<'a, T: Deserialize<'a>>(mut bytes: &'a [u8]) -> Result<T, Malformed> {
    let value = take(&mut bytes)?;
    if !bytes.is_empty() {
        return Err(Malformed);
    }
    Ok(value)
}

/// Appends a value to `out`.
pub(crate) fn put(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::to_extend(value, out).expect("writing to a vector cannot fail");
}

/// Takes a value from the start of `input`.
pub(crate) fn take<'a, T: Deserialize<'a>>(input: &mut &'a [u8]) -> Result<T, Malformed> {
    let (value, rest) = postcard::take_from_bytes(input).map_err(|_| Malformed)?;
    *input = rest;
    Ok(value)
}
