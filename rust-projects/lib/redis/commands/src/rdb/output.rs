//! Writes lengths and strings, in the forms that [`crate::rdb::input`] describes.

use std::io::{Result, Write};

use super::CRC;

/// The version of the format in Redis 7.0. It is not checked when reading, because a new encoding
/// always gets a new type.
pub(super) const VERSION: u16 = 10;

/// Writes the parts of a payload or a file.
pub(crate) trait Output: Write {
    fn byte(&mut self, byte: u8) -> Result<()> {
        self.write_all(&[byte])
    }

    fn length(&mut self, len: u64) -> Result<()> {
        match len {
            0..0x40 => self.byte(len as u8),
            0x40..0x4000 => self.write_all(&(0x4000 | len as u16).to_be_bytes()),
            // The byte 0x80, and then the length in four bytes.
            0x4000..0x1_0000_0000 => self.write_all(&(0x80 << 32 | len).to_be_bytes()[3..]),
            _ => {
                self.byte(0x81)?;
                self.write_all(&len.to_be_bytes())
            }
        }
    }

    fn string(&mut self, string: &[u8]) -> Result<()> {
        self.length(string.len() as u64)?;
        self.write_all(string)
    }

    /// Writes a field of a hash.
    fn field(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        self.string(name)?;
        self.string(value)
    }

    /// Writes a member of a sorted set.
    fn scored_member(&mut self, member: &[u8], score: f64) -> Result<()> {
        self.string(member)?;
        self.write_all(&score.to_le_bytes())
    }
}

impl<W: Write + ?Sized> Output for W {}

/// Appends the version and the checksum to the body of a payload.
pub(crate) fn seal_payload(mut body: Vec<u8>) -> Vec<u8> {
    body.extend(VERSION.to_le_bytes());
    body.extend(CRC.checksum(&body).to_le_bytes());
    body
}

/// Returns the payload whose body `write` writes.
pub(super) fn payload(write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Vec<u8> {
    let mut body = Vec::with_capacity(128);
    write(&mut body).expect("a vector takes all bytes");
    seal_payload(body)
}
