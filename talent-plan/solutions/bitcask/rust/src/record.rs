//! The log format. Numbers are little-endian `u32`s.
//!
//! ```text
//! batch:   | length of its records | CRC of that length | record | record | ...
//! record:  | CRC of the rest | key length | value length | key | value |
//! ```
//!
//! The batch header makes a write atomic. The checksum in each record lets `get` verify one value
//! without reading the rest of its batch.

use crate::error::{Error, Result};

pub const BATCH_HEADER: usize = 8;
const RECORD_HEADER: usize = 12;
/// The value length that marks a deletion.
const TOMBSTONE: u32 = u32::MAX;

#[derive(Debug, PartialEq)]
pub struct Record<'a> {
    pub key: &'a str,
    /// `None` is a tombstone.
    pub value: Option<&'a str>,
}

impl<'a> Record<'a> {
    pub fn encoded_len(&self) -> usize {
        RECORD_HEADER + self.key.len() + self.value.map_or(0, str::len)
    }

    fn encode(&self, output: &mut Vec<u8>) {
        let key_len = self.key.len() as u32;
        let value_len = self.value.map_or(TOMBSTONE, |value| value.len() as u32);
        let content = [
            &key_len.to_le_bytes(),
            &value_len.to_le_bytes(),
            self.key.as_bytes(),
            self.value.unwrap_or_default().as_bytes(),
        ]
        .concat();

        output.extend(crc32fast::hash(&content).to_le_bytes());
        output.extend(content);
    }

    /// Decodes the record at the start of `bytes`. Returns `None` if it is corrupt.
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes;
        let checksum = take_u32(&mut rest)?;
        let key_len = take_u32(&mut rest)?;
        let value_len = take_u32(&mut rest)?;
        let key = take_str(&mut rest, key_len)?;
        let value = match value_len {
            TOMBSTONE => None,
            len => Some(take_str(&mut rest, len)?),
        };

        let record = Self { key, value };
        let content = &bytes[size_of::<u32>()..record.encoded_len()];
        (crc32fast::hash(content) == checksum).then_some(record)
    }
}

pub fn encode_batch(records: &[Record]) -> Result<Vec<u8>> {
    let len: usize = records.iter().map(Record::encoded_len).sum();
    let len = u32::try_from(len).map_err(|_| Error::BatchTooLarge)?;

    let mut batch = len.to_le_bytes().to_vec();
    batch.extend(crc32fast::hash(&batch).to_le_bytes());
    for record in records {
        record.encode(&mut batch);
    }
    Ok(batch)
}

/// Returns the length in a batch header, or `None` if it is corrupt. Without this checksum, a
/// flipped bit in the length would make the rest of the log look like a torn write.
pub fn decode_batch_len(mut header: &[u8]) -> Option<usize> {
    let len = take_u32(&mut header)?;
    let checksum = take_u32(&mut header)?;
    (crc32fast::hash(&len.to_le_bytes()) == checksum).then_some(len as usize)
}

fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_le_bytes(*number))
}

fn take_str<'a>(bytes: &mut &'a [u8], len: u32) -> Option<&'a str> {
    str::from_utf8(bytes.split_off(..len as usize)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(value: Option<&str>) -> Vec<u8> {
        let mut bytes = Vec::new();
        Record {
            key: "café", value
        }
        .encode(&mut bytes);
        bytes
    }

    #[test]
    fn empty_value_differs_from_a_tombstone() {
        for value in [Some(""), None] {
            assert_eq!(Record::decode(&encoded(value)).unwrap().value, value);
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let intact = encoded(Some("value"));
        for bit in 0..8 * intact.len() {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::decode(&bytes), None, "bit {bit}");
        }
    }
}
