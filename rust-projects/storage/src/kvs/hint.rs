//! Hint files: the keys of a sealed segment in order, so that opening the engine does not need to
//! read the values.
//!
//! A hint file can always be created again from its segment. It is used only if its checksum is
//! right and it covers exactly the segment's bytes; otherwise the segment is read instead. Recovery
//! merges sorted lists of the segments' records, and uses the same encoding for them in memory.

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};

use super::format::{Change, Frame, Header, put_bound, take_bound};
use super::frames::Frames;
use super::index::{Version, head};
use super::key_list::KeyList;
use super::reserve::Reserve;
use super::segment::Segment;
use crate::file::FileSystem;
use crate::log::{Cursor, put_varint};
use crate::{Error, KeyRange, Result, Seq};

const MAGIC: &[u8; 8] = b"KPHINTS\x01";
/// Length in bytes of the fields before the records: magic, segment id, salt, covered bytes, number
/// of records, number of ranges, largest sequence number.
const HEAD_LEN: usize = 8 + 4 + 8 + 8 + 4 + 4 + 8;

/// Length in bytes that the fields of a record, without its key, rarely exceed.
const USUAL_FIELDS_LEN: usize = 16;
/// Sorting compares whole keys if there are this few, or if they share this many bytes.
const MAX_COMPARED_KEYS: usize = 4;
const MAX_RADIX_DEPTH: usize = 64;

const PUT: u8 = 1;
const TOMBSTONE: u8 = 2;

/// Returns the path of a segment's hint file: `<dir>/<id>.hint`.
pub(super) fn hint_path(segment: &Path) -> PathBuf {
    segment.with_extension("hint")
}

/// A record that sets or deletes one key, as listed in a hint file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct HintRecord<'a> {
    pub(super) key: &'a [u8],
    pub(super) version: Version,
}

/// A record that deletes a range of keys, as listed in a hint file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HintRange {
    pub(super) seq: Seq,
    pub(super) segment: u32,
    pub(super) offset: u32,
    pub(super) record_len: u64,
    pub(super) range: KeyRange,
}

/// Average key length in bytes above which a segment gets no hint file.
const BULKY_KEY: usize = 1024;

/// Collects the records of a segment and encodes its hint file.
#[derive(Debug)]
pub(super) struct HintBuilder {
    header: Header,
    records: KeyList<Version>,
    ranges: Vec<HintRange>,
    seq: Seq,
}

impl HintBuilder {
    pub(super) fn new(header: Header) -> Self {
        Self {
            header,
            records: KeyList::default(),
            ranges: Vec::new(),
            seq: 0,
        }
    }

    /// Adds the records of a frame, which must be intact.
    pub(super) fn add_frame(&mut self, frame: &Frame<'_>) {
        self.seq = self.seq.max(frame.seq);

        let segment = self.header.id;
        for placed in frame.records().map_while(std::result::Result::ok) {
            let seq = placed.record.seq;
            let offset = placed.value_offset as u32;
            match placed.record.change {
                Change::Put { key, value } => {
                    let version = Version::put(seq, segment, offset, value.len() as u32);
                    self.records.push(key, version);
                }
                Change::Delete { key } => {
                    let version = Version::tombstone(seq, segment, offset);
                    self.records.push(key, version);
                }
                Change::DeleteRange { range } => {
                    let record_len = 1 + range.encoded_len();
                    self.ranges.push(HintRange {
                        seq,
                        segment,
                        offset,
                        record_len,
                        range,
                    });
                }
            }
        }
    }

    /// Returns whether the keys are so long that writing them a second time costs more than the
    /// hint file saves.
    fn is_bulky(&self) -> bool {
        self.records.key_bytes() > self.records.len() * BULKY_KEY
    }

    /// Returns the bytes of the hint file. It is valid only if the segment has exactly `covered`
    /// bytes.
    pub(super) fn finish(self, covered: u64) -> Vec<u8> {
        let usual_len = self.records.key_bytes() + self.records.len() * USUAL_FIELDS_LEN;
        let mut out = Vec::with_capacity(HEAD_LEN + usual_len);
        out.put_slice(MAGIC);
        out.put_u32_le(self.header.id);
        out.put_u64_le(self.header.salt);
        out.put_u64_le(covered);
        out.put_u32_le(self.records.len() as u32);
        out.put_u32_le(self.ranges.len() as u32);
        out.put_u64_le(self.seq);

        for range in &self.ranges {
            put_varint(&mut out, range.seq);
            put_varint(&mut out, u64::from(range.offset));
            put_varint(&mut out, range.record_len);
            put_bound(&mut out, &range.range.start);
            put_bound(&mut out, &range.range.end);
        }

        for (key, version) in sorted(&self.records) {
            out.push(if version.is_put() { PUT } else { TOMBSTONE });
            put_varint(&mut out, version.seq);
            put_varint(&mut out, u64::from(version.offset));
            if let Some(len) = version.value_len() {
                put_varint(&mut out, len as u64);
            }
            put_varint(&mut out, key.len() as u64);
            out.put_slice(key);
        }

        let check = crc32fast::hash(&out);
        out.put_u32_le(check);
        out
    }
}

/// Sorts the records by key, sequence number and offset.
fn sorted(records: &KeyList<Version>) -> impl Iterator<Item = (&[u8], Version)> {
    let mut order = Vec::from_iter((0..records.len()).map(|at| (0, at)));
    sort_from(0, records, &mut order);
    order.into_iter().map(|(_, at)| records.get(at))
}

/// Sorts the indexes in `order`, whose keys agree in their first `depth` bytes.
///
/// It copies the next eight bytes of each key beside its index, and sorts by these. Only keys that
/// agree in those too need another look (*MSD radix sort*).
fn sort_from(depth: usize, records: &KeyList<Version>, order: &mut [(u64, usize)]) {
    if order.len() <= MAX_COMPARED_KEYS || depth >= MAX_RADIX_DEPTH {
        return order.sort_by_key(|&(_, at)| {
            let (key, version) = records.get(at);
            (key, version.seq, version.offset)
        });
    }

    for (next_bytes, at) in &mut *order {
        let (key, _) = records.get(*at);
        *next_bytes = head(key.get(depth..).unwrap_or_default());
    }
    order.sort_by_key(|&(next_bytes, _)| next_bytes);

    for alike in order.chunk_by_mut(|(one, _), (other, _)| one == other) {
        sort_from(depth + size_of::<u64>(), records, alike);
    }
}

/// The fields at the start of a hint file.
struct HintHead {
    segment: u32,
    salt: u64,
    /// Length of the segment when the hint file was written, in bytes.
    covered: u64,
    records: u32,
    ranges: u32,
    seq: Seq,
}

impl HintHead {
    /// Decodes the start of a result of [`intact_body`].
    fn decode(body: &[u8]) -> Self {
        let mut fields = &body[MAGIC.len()..HEAD_LEN];
        Self {
            segment: fields.get_u32_le(),
            salt: fields.get_u64_le(),
            covered: fields.get_u64_le(),
            records: fields.get_u32_le(),
            ranges: fields.get_u32_le(),
            seq: fields.get_u64_le(),
        }
    }

    fn describes(&self, header: &Header) -> bool {
        self.segment == header.id && self.salt == header.salt
    }
}

/// The decoded content of a hint file that matches its segment.
#[derive(Debug)]
pub(super) struct Hint {
    bytes: Vec<u8>,
    pub(super) segment: u32,
    /// Number of records that set or delete one key.
    pub(super) records: u32,
    /// Offset of the first record in `bytes`.
    start: usize,
    pub(super) ranges: Vec<HintRange>,
    /// Largest sequence number in the segment.
    pub(super) seq: Seq,
}

impl Hint {
    /// Decodes the hint file `bytes`. Returns `None` if the file is damaged, or does not describe
    /// the segment with `header` and a length of `covered` bytes.
    pub(super) fn decode(bytes: Vec<u8>, header: &Header, covered: u64) -> Option<Self> {
        let body = intact_body(&bytes)?;
        let head = HintHead::decode(body);
        if !head.describes(header) || head.covered != covered {
            return None;
        }

        let mut cursor = Cursor {
            bytes: body,
            position: HEAD_LEN,
        };
        let mut ranges = Vec::new();
        for _ in 0..head.ranges {
            ranges.push(HintRange {
                seq: cursor.varint()?,
                segment: header.id,
                offset: u32::try_from(cursor.varint()?).ok()?,
                record_len: cursor.varint()?,
                range: KeyRange {
                    start: take_bound(&mut cursor)?,
                    end: take_bound(&mut cursor)?,
                },
            });
        }

        let start = cursor.position;
        Some(Self {
            bytes,
            segment: header.id,
            records: head.records,
            start,
            ranges,
            seq: head.seq,
        })
    }

    /// Returns the records that set or delete one key, sorted by key, sequence number and offset.
    pub(super) fn records(&self) -> impl Iterator<Item = HintRecord<'_>> {
        let (_, bytes) = self.record_bytes();
        let mut cursor = Cursor { bytes, position: 0 };
        (0..self.records).map_while(move |_| decode_record(&mut cursor, self.segment))
    }

    /// Returns the encoded [records](Self::records), and their offset in the file.
    pub(super) fn record_bytes(&self) -> (usize, &[u8]) {
        let end = self.bytes.len() - size_of::<u32>();
        (self.start, &self.bytes[self.start..end])
    }

    /// Writes the hint file of the sealed `segment`.
    pub(super) fn store(&self, files: &dyn FileSystem, segment: &Segment) -> Result<()> {
        store_hint(files, segment, &self.bytes)
    }
}

/// Decodes a record of the hint file of `segment`. Its key is the last part of the record.
#[inline]
pub(super) fn decode_record<'a>(cursor: &mut Cursor<'a>, segment: u32) -> Option<HintRecord<'a>> {
    let tag = cursor.byte()?;
    let seq = cursor.varint()?;
    let offset = u32::try_from(cursor.varint()?).ok()?;
    let version = match tag {
        PUT => {
            let len = u32::try_from(cursor.varint()?).ok()?;
            // The two largest lengths mark deletions in the index, so no value can have them.
            if len >= u32::MAX - 1 {
                return None;
            }
            Version::put(seq, segment, offset, len)
        }
        _ => Version::tombstone(seq, segment, offset),
    };

    let key_len = cursor.varint()?;
    Some(HintRecord {
        key: cursor.take(key_len)?,
        version,
    })
}

/// Returns the bytes of a hint file without its checksum; `None` if the file is damaged.
fn intact_body(bytes: &[u8]) -> Option<&[u8]> {
    let (body, check) = bytes.split_last_chunk::<4>()?;
    let is_hint = body.len() >= HEAD_LEN && body.starts_with(MAGIC);
    (is_hint && *check == crc32fast::hash(body).to_le_bytes()).then_some(body)
}

/// Returns the salt of segment `id` from the bytes of its hint file; `None` if the file is damaged
/// or describes another segment.
pub(super) fn salt_of(bytes: &[u8], id: u32) -> Option<u64> {
    let head = HintHead::decode(intact_body(bytes)?);
    (head.segment == id).then_some(head.salt)
}

/// Returns the length that the segment with `header` had when the hint file `bytes` was written, or
/// 0 if the file is damaged or belongs to another segment. These bytes were durable, so a crash
/// cannot explain their loss.
pub(super) fn durable_len(bytes: &[u8], header: &Header) -> u64 {
    match intact_body(bytes).map(HintHead::decode) {
        Some(head) if head.describes(header) => head.covered,
        _ => 0,
    }
}

/// For fuzzing: adds a valid checksum to `bytes` and decodes them as a hint file. Returns the
/// number of records and of range deletions.
pub fn decode_any(mut bytes: Vec<u8>) -> Option<(usize, usize)> {
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    let head = HintHead::decode(intact_body(&bytes)?);
    let header = Header {
        kind: super::format::SegmentKind::Log,
        id: head.segment,
        salt: head.salt,
    };

    let hint = Hint::decode(bytes, &header, head.covered)?;
    Some((hint.records().count(), hint.ranges.len()))
}

/// Reads a sealed segment back, checks all of it, and writes its hint file if the disk-space
/// `reserve` is still allocated. Returns whether the segment has its hint file now, or needs none
/// because its keys are too long.
pub(super) fn write_hint(
    files: &dyn FileSystem,
    segment: &Segment,
    reserve: &Reserve,
) -> Result<bool> {
    match encode_hint(segment)? {
        None => Ok(true),
        Some(_) if !reserve.is_held() => Ok(false),
        Some(hint) => match store_hint(files, segment, &hint) {
            Ok(()) | Err(Error::DiskFull { .. }) => Ok(true),
            Err(error) => Err(error),
        },
    }
}

fn encode_hint(segment: &Segment) -> Result<Option<Vec<u8>>> {
    let mut builder = HintBuilder::new(segment.header);
    let mut frames = Frames::new(segment);
    while let Some(frame) = frames.next()? {
        builder.add_frame(&frame);
    }
    Ok((!builder.is_bulky()).then(|| builder.finish(frames.offset())))
}

fn store_hint(files: &dyn FileSystem, segment: &Segment, hint: &[u8]) -> Result<()> {
    let path = hint_path(&segment.path);
    let temporary = path.with_extension("tmp");
    let file = files.create(&temporary)?;
    if let Err(error) = file.write_all_at(hint, 0) {
        // On a full disk, remove the incomplete file: other files need the space more.
        let _ = files.remove(&temporary);
        return Err(error);
    }

    // The hint file is not synced: if its content does not reach the disk, the checksum is wrong
    // and the file is not used.
    files.rename(&temporary, &path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_file_records_with_a_common_prefix_are_sorted_by_key() {
        for prefix in [&b""[..], b"user:00000000:"] {
            let mut keys = Vec::new();
            for tail in [
                &b""[..],
                b"a",
                b"a\0",
                b"a\0\0",
                b"ab",
                b"12345678",
                b"12345678\0",
                b"123456789",
                b"123456780",
                b"\xff",
                b"\0",
            ] {
                keys.push([prefix, tail].concat());
            }
            let mut records = KeyList::default();
            for number in 0..44 {
                let version = Version::put(100 - number as u64, 1, number as u32, 1);
                records.push(&keys[number * 7 % keys.len()], version);
            }

            let place =
                |(key, version): (&[u8], Version)| (key.to_vec(), version.seq, version.offset);
            let found: Vec<_> = sorted(&records).map(place).collect();
            let mut expected: Vec<_> = records.iter().map(place).collect();
            expected.sort();
            assert_eq!(found, expected);
        }
        assert_eq!(sorted(&KeyList::default()).count(), 0);
    }
}
