//! Writes lengths and strings, in the forms that [`crate::input`] describes.

use bytes::BufMut;

/// A payload that is being written.
#[derive(Default)]
pub(crate) struct Output(pub(crate) Vec<u8>);

impl Output {
    pub(crate) fn length(&mut self, len: u64) {
        match len {
            0..0x40 => self.0.put_u8(len as u8),
            0x40..0x4000 => self.0.put_u16(0x4000 | len as u16),
            0x4000..0x1_0000_0000 => self.0.put_uint(0x80 << 32 | len, 5),
            _ => {
                self.0.put_u8(0x81);
                self.0.put_u64(len);
            }
        }
    }

    pub(crate) fn string(&mut self, string: &[u8]) {
        self.length(string.len() as u64);
        self.0.extend_from_slice(string);
    }
}
