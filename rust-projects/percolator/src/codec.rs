//! Encoding of the fields of lock and write records.

use bytes::Bytes;
use storage::log::{Cursor, put_varint};

use crate::Timestamp;

/// Maximum length, in bytes, of a value that is stored in the commit record, so that a read needs
/// only one seek. Longer values have their own column. TiKV has the same limit.
pub const SHORT_VALUE_BYTES: usize = 255;

/// Appends the length of `bytes` as a varint, and then the bytes.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(crate) fn put_timestamp(out: &mut Vec<u8>, timestamp: Timestamp) {
    out.extend_from_slice(&timestamp.0.to_be_bytes());
}

/// Returns `bit` if `is_set` is true, and otherwise 0.
pub(crate) const fn flag(is_set: bool, bit: u8) -> u8 {
    if is_set { bit } else { 0 }
}

/// A decoder for lock and commit records. Each method returns `None` if the bytes end too early or
/// are malformed.
pub(crate) struct Decoder<'a> {
    bytes: &'a Bytes,
    cursor: Cursor<'a>,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(bytes: &'a Bytes) -> Self {
        Self {
            bytes,
            cursor: Cursor { bytes, position: 0 },
        }
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.cursor.byte()
    }

    pub(crate) fn varint(&mut self) -> Option<u64> {
        self.cursor.varint()
    }

    /// Takes a byte string, which shares memory with the record.
    pub(crate) fn bytes(&mut self) -> Option<Bytes> {
        let len = self.cursor.varint()?;
        self.cursor.take(len).map(|part| self.bytes.slice_ref(part))
    }

    pub(crate) fn timestamp(&mut self) -> Option<Timestamp> {
        let bytes = self.cursor.take(8)?.first_chunk()?;
        Some(Timestamp(u64::from_be_bytes(*bytes)))
    }

    /// Decodes a value with `take` if `present` is true. Otherwise returns `Some(None)`.
    pub(crate) fn optional<T>(
        &mut self,
        present: bool,
        take: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<Option<T>> {
        if present {
            take(self).map(Some)
        } else {
            Some(None)
        }
    }

    /// Returns `value` if the whole record was decoded, or `None` if bytes are left.
    pub(crate) fn finish<T>(self, value: T) -> Option<T> {
        (self.cursor.position == self.bytes.len()).then_some(value)
    }
}
