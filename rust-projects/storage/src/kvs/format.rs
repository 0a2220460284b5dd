//! The encoding of segments: header, frames, records. `docs/internals/format-kvs.md` describes the
//! bytes.
//!
//! # What it guarantees
//!
//! A frame decodes only in the segment and at the offset for which it was written: its checksum
//! covers the segment's random salt and the frame's own offset. A value that contains the bytes of
//! a frame is therefore never mistaken for one. Decoding never panics, and never allocates more
//! than the length of its input.

use std::ops::Bound;

use bytes::{BufMut, Bytes};

use crate::log::{
    self, Cursor, FrameHead, Layout, RawFrame, SegmentHeader, put_varint, varint_len,
};
use crate::{EngineKind, Identity, KeyRange, Owner, Seq};

pub use crate::log::{FRAME_LEN, HEADER_LEN};

/// Version of the engine's format, in the identity file and in every segment.
pub const FORMAT: u32 = 1;
/// The content of the identity file in a directory of this engine.
pub(super) const IDENTITY: Identity = Identity {
    owner: Owner::Engine(EngineKind::Kvs),
    format: FORMAT,
};
/// Length of the checksum that follows each value, in bytes.
pub const CHECK_LEN: usize = 4;

/// The constants by which the engine's segments and frames are recognised.
pub(super) const LAYOUT: Layout = Layout {
    magic: *b"KPSEGMT",
    format: FORMAT,
    owner: "the log engine",
    segment_kinds: b"LC",
    frame_kinds: &[b'B', b'M', log::FOOTER],
};

/// The part of the engine that wrote a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentKind {
    /// The commit path, which writes the log. Only the last segment of the log may end in an
    /// unfinished write.
    Log,
    /// Compaction. The file was written completely before it got its final name.
    Compacted,
}

/// The header of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The part of the engine that wrote the segment.
    pub kind: SegmentKind,
    /// The segment's number, as in its file name.
    pub id: u32,
    /// Random number that goes into every checksum of the segment.
    pub salt: u64,
}

impl Header {
    /// Encodes the header.
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        self.plain().encode(&LAYOUT)
    }

    /// Converts the header to [`SegmentHeader`], the common type for all formats of the module
    /// [`log`].
    pub(super) fn plain(&self) -> SegmentHeader {
        let kind = match self.kind {
            SegmentKind::Log => b'L',
            SegmentKind::Compacted => b'C',
        };
        SegmentHeader {
            kind,
            id: self.id,
            salt: self.salt,
        }
    }

    /// Decodes and checks a header.
    ///
    /// # Errors
    /// A description of the field that is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let SegmentHeader { kind, id, salt } = SegmentHeader::decode(bytes, &LAYOUT)?;
        let kind = match kind {
            b'L' => SegmentKind::Log,
            _ => SegmentKind::Compacted,
        };
        Ok(Self { kind, id, salt })
    }
}

/// The content of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameKind {
    /// One batch; all its records have the frame's sequence number.
    Batch,
    /// Records that compaction copied from other segments. Each record keeps its original sequence
    /// number.
    Moved,
    /// The end of a complete segment; has no records. All frames before it are durable.
    Footer,
}

/// A decoded frame header, and the encoded records that follow it.
#[derive(Debug, Clone, Copy)]
pub struct Frame<'a> {
    /// The content of the frame.
    pub kind: FrameKind,
    /// Sequence number of the batch. For moved records, the largest of their sequence numbers.
    pub seq: Seq,
    /// Offset in this segment up to which the log was known to be durable when the frame was
    /// written.
    pub durable: u64,
    /// Number of records.
    pub count: u32,
    /// Offset of the frame in its segment.
    pub offset: u64,
    /// The records.
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns the length in bytes, including the header.
    pub fn frame_len(&self) -> usize {
        FRAME_LEN + self.payload.len()
    }

    /// Returns the records in order; stops after the first error.
    pub fn records(&self) -> Records<'a> {
        Records {
            kind: self.kind,
            seq: self.seq,
            left: self.count,
            payload: self.payload,
            position: 0,
            base: self.offset + FRAME_LEN as u64,
        }
    }
}

impl<'a> From<RawFrame<'a>> for Frame<'a> {
    fn from(raw: RawFrame<'a>) -> Self {
        let kind = match raw.head.kind {
            b'B' => FrameKind::Batch,
            b'M' => FrameKind::Moved,
            _ => FrameKind::Footer,
        };
        Self {
            kind,
            seq: raw.head.seq,
            durable: raw.head.durable,
            count: raw.head.count,
            offset: raw.offset,
            payload: raw.payload,
        }
    }
}

/// An encoder for one frame.
#[derive(Debug)]
pub struct FrameWriter {
    out: Vec<u8>,
    kind: FrameKind,
    count: u32,
    /// Sequence number of the last record.
    last_seq: Option<Seq>,
}

impl FrameWriter {
    /// Begins a frame in `buffer`: drops the buffer's content and reuses the memory.
    pub fn new(buffer: Vec<u8>, kind: FrameKind) -> Self {
        Self {
            out: log::begin_frame(buffer),
            kind,
            count: 0,
            last_seq: None,
        }
    }

    /// Appends a record and returns where its value starts, in bytes from the start of the frame.
    pub fn push(&mut self, record: &Record<'_>) -> usize {
        self.count += 1;
        let previous_seq = self.last_seq.replace(record.seq);
        encode_record(&mut self.out, self.kind, record, previous_seq)
    }

    /// Returns the length of the frame so far in bytes, including the header.
    pub fn frame_len(&self) -> usize {
        self.out.len()
    }

    /// Returns the number of records so far.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Completes the frame and returns its bytes. They are valid only at `offset` of the segment
    /// with `salt`. `durable` is the offset up to which this segment is known to be durable.
    pub fn finish(self, salt: u64, offset: u64, seq: Seq, durable: u64) -> Vec<u8> {
        let kind = match self.kind {
            FrameKind::Batch => b'B',
            FrameKind::Moved => b'M',
            FrameKind::Footer => log::FOOTER,
        };
        let head = FrameHead {
            kind,
            count: self.count,
            seq,
            durable,
        };
        log::finish_frame(self.out, head, salt, offset)
    }
}

/// The change that a record makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change<'a> {
    /// Sets the key to the value.
    Put {
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
    },
    /// Removes the key: a tombstone.
    Delete {
        /// The key.
        key: &'a [u8],
    },
    /// Removes all keys of a range that were written before this record.
    DeleteRange {
        /// The range.
        range: KeyRange,
    },
}

/// One record of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record<'a> {
    /// Position of the batch that wrote the record.
    pub seq: Seq,
    /// The change.
    pub change: Change<'a>,
}

/// A record and its location in the segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedRecord<'a> {
    /// The record.
    pub record: Record<'a>,
    /// Offset of the record in the segment, in bytes.
    pub offset: u64,
    /// Offset of the value in the segment, in bytes. For a record without a value, the offset of
    /// the record's end.
    pub value_offset: u64,
    /// Length of the whole record in bytes.
    pub len: u64,
}

/// Iterator over the records of a frame.
#[derive(Debug)]
pub struct Records<'a> {
    kind: FrameKind,
    /// Sequence number of the last record, or of the frame.
    seq: Seq,
    left: u32,
    payload: &'a [u8],
    position: usize,
    base: u64,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<PlacedRecord<'a>, String>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            let rest = self.payload.len() - self.position;
            self.position = self.payload.len();
            return (rest > 0).then(|| Err(format!("{rest} bytes follow the frame's last record")));
        }

        self.left -= 1;
        let start = self.position;
        let mut cursor = Cursor {
            bytes: self.payload,
            position: start,
        };
        let Some((record, value_offset)) = decode_record(&mut cursor, self.kind, self.seq) else {
            self.left = 0;
            self.position = self.payload.len();
            return Some(Err("a record cannot be decoded".into()));
        };

        self.position = cursor.position;
        self.seq = record.seq;
        Some(Ok(PlacedRecord {
            record,
            offset: self.base + start as u64,
            value_offset: self.base + value_offset as u64,
            len: (cursor.position - start) as u64,
        }))
    }
}

/// Computes the checksum of a value together with its key. It is verified on every read.
pub fn value_check(key: &[u8], value: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(value);
    hasher.finalize()
}

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;
/// Added to the tag of a moved record that has the sequence number of the record before it, and
/// omits it. So the copy of a batch is never longer than its frame in the log.
const SAME_SEQ: u8 = 0x80;

// The tags of the bounds of a range.
const UNBOUNDED: u8 = 0;
const INCLUDED: u8 = 1;
const EXCLUDED: u8 = 2;

/// Appends the record and returns the position in `out` at which its value starts, or at which a
/// record without a value ends.
fn encode_record(
    out: &mut Vec<u8>,
    kind: FrameKind,
    record: &Record<'_>,
    previous_seq: Option<Seq>,
) -> usize {
    let tag = match record.change {
        Change::Put { .. } => PUT,
        Change::Delete { .. } => DELETE,
        Change::DeleteRange { .. } => DELETE_RANGE,
    };

    // Records that compaction has moved come from different batches, so each needs its own sequence
    // number. A flag in the tag replaces a number that repeats.
    match kind {
        FrameKind::Moved if previous_seq == Some(record.seq) => out.push(tag + SAME_SEQ),
        FrameKind::Moved => {
            out.push(tag);
            put_varint(out, record.seq);
        }
        FrameKind::Batch | FrameKind::Footer => out.push(tag),
    }

    match &record.change {
        Change::Put { key, value } => {
            put_varint(out, key.len() as u64);
            put_varint(out, value.len() as u64);
            out.put_slice(key);
            let value_start = out.len();
            out.put_slice(value);
            // This equals `value_check`, but one long input is faster than two short ones.
            let check = crc32fast::hash(&out[value_start - key.len()..]);
            out.put_u32_le(check);
            value_start
        }
        Change::Delete { key } => {
            put_varint(out, key.len() as u64);
            out.put_slice(key);
            out.len()
        }
        Change::DeleteRange { range } => {
            put_bound(out, &range.start);
            put_bound(out, &range.end);
            out.len()
        }
    }
}

/// Decodes a record, and returns it with the position that [`encode_record`] has returned.
fn decode_record<'a>(
    cursor: &mut Cursor<'a>,
    kind: FrameKind,
    previous_seq: Seq,
) -> Option<(Record<'a>, usize)> {
    let tag = cursor.byte()?;
    let (tag, seq) = match kind {
        FrameKind::Moved if tag >= SAME_SEQ => (tag - SAME_SEQ, previous_seq),
        FrameKind::Moved => (tag, cursor.varint()?),
        FrameKind::Batch | FrameKind::Footer => (tag, previous_seq),
    };

    let (change, value_offset) = match tag {
        PUT => {
            let key_len = cursor.varint()?;
            let value_len = cursor.varint()?;
            let key = cursor.take(key_len)?;
            let value_offset = cursor.position;
            let value = cursor.take(value_len)?;
            cursor.take(CHECK_LEN as u64)?;
            (Change::Put { key, value }, value_offset)
        }
        DELETE => {
            let key_len = cursor.varint()?;
            let key = cursor.take(key_len)?;
            (Change::Delete { key }, cursor.position)
        }
        DELETE_RANGE => {
            let start = take_bound(cursor)?;
            let end = take_bound(cursor)?;
            let range = KeyRange { start, end };
            (Change::DeleteRange { range }, cursor.position)
        }
        _ => return None,
    };
    Some((Record { seq, change }, value_offset))
}

pub(super) fn put_bound(out: &mut Vec<u8>, bound: &Bound<Bytes>) {
    let (tag, key) = match bound {
        Bound::Unbounded => return out.push(UNBOUNDED),
        Bound::Included(key) => (INCLUDED, key),
        Bound::Excluded(key) => (EXCLUDED, key),
    };
    out.push(tag);
    put_varint(out, key.len() as u64);
    out.put_slice(key);
}

/// Decodes a bound that [`put_bound`] appended; `None` if the bytes are not a bound.
pub(super) fn take_bound(cursor: &mut Cursor<'_>) -> Option<Bound<Bytes>> {
    let tag = cursor.byte()?;
    if tag == UNBOUNDED {
        return Some(Bound::Unbounded);
    }
    let len = cursor.varint()?;
    let key = Bytes::copy_from_slice(cursor.take(len)?);
    match tag {
        INCLUDED => Some(Bound::Included(key)),
        EXCLUDED => Some(Bound::Excluded(key)),
        _ => None,
    }
}

/// Returns the length of a put's record in bytes.
pub(super) fn put_len(key_len: usize, value_len: usize) -> u64 {
    let lengths = varint_len(key_len as u64) + varint_len(value_len as u64);
    1 + lengths + (key_len + value_len + CHECK_LEN) as u64
}

/// Returns the length of a tombstone's record in bytes.
pub(super) fn tombstone_len(key_len: usize) -> u64 {
    1 + varint_len(key_len as u64) + key_len as u64
}

/// Returns the length in bytes of a put's record, or of a tombstone's if there is no value.
pub(super) fn version_len(key_len: usize, value_len: Option<usize>) -> u64 {
    match value_len {
        Some(value_len) => put_len(key_len, value_len),
        None => tombstone_len(key_len),
    }
}

/// Returns the length of a record in bytes, without the sequence number that compaction adds.
pub(super) fn record_len(change: &Change<'_>) -> u64 {
    match change {
        Change::Put { key, value } => put_len(key.len(), value.len()),
        Change::Delete { key } => tombstone_len(key.len()),
        Change::DeleteRange { range } => 1 + range.encoded_len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], salt: u64, offset: u64) -> Result<Frame<'_>, &'static str> {
        RawFrame::decode(bytes, &LAYOUT, salt, offset).map(Frame::from)
    }

    fn sample(kind: FrameKind) -> (Vec<u8>, Vec<Record<'static>>) {
        let range = KeyRange::half_open("a", "b");
        let seq = if kind == FrameKind::Moved { 3 } else { 9 };
        let changes = [
            Change::Put {
                key: b"k",
                value: b"value",
            },
            Change::Put {
                key: b"",
                value: b"",
            },
            Change::Delete { key: b"gone" },
            Change::DeleteRange { range },
        ];
        let records: Vec<_> = changes
            .into_iter()
            .map(|change| Record { seq, change })
            .collect();
        let mut writer = FrameWriter::new(Vec::new(), kind);
        for record in &records {
            writer.push(record);
        }
        (writer.finish(7, 32, 9, 32), records)
    }

    #[test]
    fn encoded_log_frame_decodes_to_its_records() {
        for kind in [FrameKind::Batch, FrameKind::Moved] {
            let (bytes, records) = sample(kind);
            let frame = decode(&bytes, 7, 32).unwrap();
            assert_eq!(
                (frame.kind, frame.seq, frame.frame_len()),
                (kind, 9, bytes.len())
            );
            let decoded: Vec<_> = frame.records().map(|r| r.unwrap()).collect();
            let placed: u64 = decoded.iter().map(|record| record.len).sum();
            assert_eq!(placed as usize, frame.payload.len());
            let at = (decoded[0].value_offset - 32) as usize;
            assert_eq!(&bytes[at..at + 5], b"value");
            let plain: Vec<_> = decoded.into_iter().map(|placed| placed.record).collect();
            assert_eq!(plain, records);
        }
    }

    #[test]
    fn log_frame_is_valid_only_in_its_own_segment_and_offset() {
        let (bytes, _) = sample(FrameKind::Batch);
        assert!(decode(&bytes, 8, 32).is_err());
        assert!(decode(&bytes, 7, 33).is_err());
    }

    #[test]
    fn every_flipped_bit_and_every_cut_of_a_frame_is_detected() {
        let (bytes, _) = sample(FrameKind::Batch);
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bad, 7, 32).is_err(), "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert!(decode(&bytes[..len], 7, 32).is_err(), "cut at {len}");
        }
    }

    #[test]
    fn every_flipped_bit_of_a_segment_header_is_detected() {
        let header = Header {
            kind: SegmentKind::Log,
            id: 5,
            salt: 99,
        };
        let bytes = header.encode();
        assert_eq!(Header::decode(&bytes), Ok(header));
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Header::decode(&bad).is_err(), "bit {bit}");
        }
    }
}
