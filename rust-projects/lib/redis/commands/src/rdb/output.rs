//! Writes lengths and strings, in the forms that [`crate::rdb::input`] describes.

use bytes::BufMut;

use super::CRC;

/// The version of the format in Redis 7.0. It is not checked when reading, because a new encoding
/// always gets a new type.
const VERSION: u16 = 10;

/// A payload that is being written.
#[derive(Default)]
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
}

impl Output {
    /// Begins a value with its type and its length.
    pub(super) fn begin(kind: u8, len: usize) -> Self {
        let mut out = Self { bytes: vec![kind] };
        out.length(len as u64);
        out
    }

    pub(super) fn length(&mut self, len: u64) {
        match len {
            0..0x40 => self.bytes.push(len as u8),
            0x40..0x4000 => self.bytes.put_u16(0x4000 | len as u16),
            // The byte 0x80, and then the length in four bytes.
            0x4000..0x1_0000_0000 => self.bytes.put_uint(0x80 << 32 | len, 5),
            _ => {
                self.bytes.put_u8(0x81);
                self.bytes.put_u64(len);
            }
        }
    }

    pub(super) fn string(&mut self, string: &[u8]) {
        self.length(string.len() as u64);
        self.bytes.extend_from_slice(string);
    }

    /// Appends the version and the checksum.
    pub(super) fn into_payload(self) -> Vec<u8> {
        let mut payload = self.bytes;
        payload.put_u16_le(VERSION);
        payload.put_u64_le(CRC.checksum(&payload));
        payload
    }
}
