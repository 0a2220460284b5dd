//! Reads a log segment of the storage engine. `docs/internals/format-kvs.md` describes the format.
//!
//! The crate `storage` cannot be used here, because it needs an operating system. A test compares
//! this module with the engine.
//!
//! The checksums detect damage. This module does not check the order of the batches: it assumes
//! that the engine wrote the segment.

use core::ops::{Bound, RangeBounds};

use crc::{CRC_32_ISO_HDLC, Crc};

static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);

/// Length of the header of a segment, and of the header of a frame.
const HEADER_BYTES: usize = 32;
/// The text `KPSEGMT`, the kind of a log segment, and the version of the format.
const MAGIC: &[u8] = b"KPSEGMTL\x01\0\0\0";

/// The first byte of each kind of record.
const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;

/// The bytes are damaged, or are not a log segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invalid {
    /// Offset of the invalid frame; 0 for the header of the segment.
    pub offset: usize,
}

/// Returns the value of `key` after all batches of `segment`; `None` if the segment does not
/// contain the key, or deletes it.
///
/// # Errors
/// The segment is damaged, ends with an incomplete frame, or was written by compaction.
pub fn last_value<'a>(segment: &'a [u8], key: &[u8]) -> Result<Option<&'a [u8]>, Invalid> {
    let mut rest = Cursor(segment);
    let salt = salt(&mut rest).ok_or(Invalid { offset: 0 })?;

    let mut value = None;
    while !rest.0.is_empty() {
        let offset = segment.len() - rest.0.len();
        let records = frame(&mut rest, salt, offset);
        let after = records.and_then(|records| apply_batch(records, key, value));
        value = after.ok_or(Invalid { offset })?;
    }
    Ok(value)
}

/// Reads the header of a segment, and returns its salt.
fn salt<'a>(rest: &mut Cursor<'a>) -> Option<&'a [u8]> {
    let (fields, check) = rest.take(HEADER_BYTES)?.split_at(HEADER_BYTES - 4);
    let is_intact = fields.starts_with(MAGIC) && check == CRC.checksum(fields).to_le_bytes();
    is_intact.then_some(&fields[16..24])
}

/// Reads the frame at `offset`, and returns its records.
fn frame<'a>(rest: &mut Cursor<'a>, salt: &[u8], offset: usize) -> Option<Cursor<'a>> {
    let header = rest.take(HEADER_BYTES)?;
    let length = u32::from_le_bytes(*header[8..].first_chunk()?);
    let records = rest.take(length as usize)?;

    let mut check = CRC.digest();
    for part in [salt, &(offset as u64).to_le_bytes(), &header[4..], records] {
        check.update(part);
    }

    let is_batch_or_footer = matches!(header[4], b'B' | b'F');
    let is_intact = header[..4] == check.finalize().to_le_bytes();
    (is_batch_or_footer && is_intact).then_some(Cursor(records))
}

/// Returns the value of `key` after a batch, given its value `before`. The outer `None` means that
/// a record is invalid.
fn apply_batch<'a>(
    mut records: Cursor<'a>,
    key: &[u8],
    before: Option<&'a [u8]>,
) -> Option<Option<&'a [u8]>> {
    // Within a batch, a put or a deletion of the key has priority over a range deletion.
    let mut kept = before;
    let mut written = None;

    while let Some(kind) = records.take(1) {
        match kind[0] {
            PUT => {
                let key_len = records.varint()?;
                let value_len = records.varint()?;
                let found = records.take(key_len)?;
                let value = records.take(value_len)?;
                // Skip the record's checksum: that of the frame covers the same bytes.
                records.take(4)?;
                if found == key {
                    written = Some(Some(value));
                }
            }
            DELETE => {
                if records.key()? == key {
                    written = Some(None);
                }
            }
            DELETE_RANGE => {
                let range = (records.bound()?, records.bound()?);
                if RangeBounds::<[u8]>::contains(&range, key) {
                    kept = None;
                }
            }
            _ => return None,
        }
    }

    Some(written.unwrap_or(kept))
}

/// The bytes that are not read yet. Each method returns `None` if they are too short or invalid.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    fn varint(&mut self) -> Option<usize> {
        let mut number = 0;
        // Four bytes are enough for any length within an input, and cannot overflow on the 32-bit
        // zkVM.
        for shift in [0, 7, 14, 21] {
            let byte = self.take(1)?[0];
            number |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn key(&mut self) -> Option<&'a [u8]> {
        let len = self.varint()?;
        self.take(len)
    }

    fn bound(&mut self) -> Option<Bound<&'a [u8]>> {
        match self.take(1)?[0] {
            0 => Some(Bound::Unbounded),
            1 => self.key().map(Bound::Included),
            2 => self.key().map(Bound::Excluded),
            _ => None,
        }
    }
}
