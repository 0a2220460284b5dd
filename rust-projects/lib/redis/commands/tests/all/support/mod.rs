//! Helpers shared by the tests.

pub(crate) mod store;

use bytes::Bytes;
use storage::{Direction, KeyRange, Reader};

/// Returns all pairs of engine key and engine value.
pub(crate) fn stored(reader: &dyn Reader) -> Vec<(Bytes, Bytes)> {
    let pairs = reader.scan(&KeyRange::all(), Direction::Forward);
    pairs.map(Result::unwrap).collect()
}

/// Splits a request at its spaces.
pub(crate) fn words(line: &str) -> Vec<Bytes> {
    line.split(' ')
        .map(|word| Bytes::copy_from_slice(word.as_bytes()))
        .collect()
}
