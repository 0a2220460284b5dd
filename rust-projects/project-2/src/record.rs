//! The on-disk format of a record. The header consists of four little-endian `u32`s.
//!
//! ```text
//! | header CRC | body CRC | key length | value length | key | value |
//! ```
//!
//! Unlike in Bitcask, the header has its own checksum. Without it, a corrupt length could point
//! past the end of the file, and recovery would discard the rest of the log as a torn write.

use crate::{KvsError, Result};

pub(crate) const HEADER_BYTES: usize = 16;

/// The value length that marks a deletion.
const TOMBSTONE: u32 = u32::MAX;

/// One write.
pub struct Record {
    /// The key, which may be empty.
    pub key: Vec<u8>,
    /// `None` is a *tombstone*, which hides the key's older records from recovery.
    pub value: Option<Vec<u8>>,
}

impl Record {
    /// Creates a record whose lengths fit in a header.
    ///
    /// # Errors
    /// [`KvsError::TooLarge`].
    pub fn new(key: String, value: Option<String>) -> Result<Self> {
        let longest = key.len().max(value.as_ref().map_or(0, String::len));
        if longest >= TOMBSTONE as usize {
            return Err(KvsError::TooLarge);
        }

        Ok(Self {
            key: key.into_bytes(),
            value: value.map(String::into_bytes),
        })
    }

    /// Returns the bytes to write at `offset` of a segment.
    pub(crate) fn encode(&self, offset: u64) -> Vec<u8> {
        let value = self.value.as_deref();
        let mut bytes = [&[0; HEADER_BYTES], &*self.key, value.unwrap_or_default()].concat();

        let header = Header {
            body_crc: crc32fast::hash(&bytes[HEADER_BYTES..]),
            key_len: self.key.len() as u32,
            value_len: value.map_or(TOMBSTONE, |value| value.len() as u32),
        };
        bytes[..HEADER_BYTES].copy_from_slice(header.encode(offset).as_flattened());
        bytes
    }

    /// Decodes the record that was read at `offset`. Returns `None` if a checksum does not match.
    pub(crate) fn decode(bytes: &[u8], offset: u64) -> Option<Self> {
        let header = Header::decode(bytes, offset)?;
        let body = &bytes[HEADER_BYTES..];
        if crc32fast::hash(body) != header.body_crc {
            return None;
        }

        let (key, value) = body.split_at_checked(header.key_len as usize)?;
        Some(Self {
            key: key.to_vec(),
            value: (header.value_len != TOMBSTONE).then(|| value.to_vec()),
        })
    }
}

/// The fixed-size start of a record.
pub(crate) struct Header {
    body_crc: u32,
    key_len: u32,
    value_len: u32,
}

impl Header {
    fn encode(&self, offset: u64) -> [[u8; 4]; 4] {
        let fields = [self.body_crc, self.key_len, self.value_len].map(u32::to_le_bytes);

        // The checksum covers the offset, so a copy of a record inside a value is not a record.
        let mut crc = crc32fast::Hasher::new();
        crc.update(&offset.to_le_bytes());
        crc.update(fields.as_flattened());

        let [body_crc, key_len, value_len] = fields;
        [crc.finalize().to_le_bytes(), body_crc, key_len, value_len]
    }

    /// Decodes the start of `bytes`, which were read at `offset`. Returns `None` unless it is a
    /// valid header.
    pub(crate) fn decode(bytes: &[u8], offset: u64) -> Option<Self> {
        let (words, _) = bytes.as_chunks();
        let words: [_; 4] = *words.first_chunk()?;

        let [_, body_crc, key_len, value_len] = words.map(u32::from_le_bytes);
        let header = Self {
            body_crc,
            key_len,
            value_len,
        };
        (header.encode(offset) == words).then_some(header)
    }

    /// Returns the length of the whole record in bytes.
    pub(crate) fn record_len(&self) -> u64 {
        let value_len = match self.value_len {
            TOMBSTONE => 0,
            len => u64::from(len),
        };
        HEADER_BYTES as u64 + u64::from(self.key_len) + value_len
    }
}
