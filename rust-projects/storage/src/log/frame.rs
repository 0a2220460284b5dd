//! The header of a frame, and its checksums.

use super::Layout;

/// Length of a frame's header in bytes.
pub const FRAME_LEN: usize = 32;
/// Kind of the frame that ends a complete segment. It has no payload, and everything before it is
/// durable.
pub const FOOTER: u8 = b'F';

// The offsets of the fields in a frame's header.
const CHECK_AT: usize = 0;
const KIND_AT: usize = 4;
const HEADER_CHECK_AT: usize = 5;
const LEN_AT: usize = 8;
const COUNT_AT: usize = 12;
const SEQ_AT: usize = 16;
const DURABLE_AT: usize = 24;

/// The header of a frame, except the frame's length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHead {
    /// Kind of the content, one of [`Layout::frame_kinds`].
    pub kind: u8,
    /// Number of records.
    pub count: u32,
    /// Sequence number of the frame. Each format defines what the number counts.
    pub seq: u64,
    /// Offset in this segment up to which the log was known to be durable when the frame was
    /// encoded.
    pub durable: u64,
}

/// A frame and its position. Header and payload are intact; the payload is not decoded yet.
#[derive(Debug, Clone, Copy)]
pub struct RawFrame<'a> {
    /// The header.
    pub head: FrameHead,
    /// Offset of the frame in its segment.
    pub offset: u64,
    /// The records.
    pub payload: &'a [u8],
}

const CUT_SHORT: &str = "the file ends within a frame";

impl<'a> RawFrame<'a> {
    /// Returns the length in bytes, including the header.
    pub fn frame_len(&self) -> usize {
        FRAME_LEN + self.payload.len()
    }

    /// Returns the offset in the segment at which the frame ends.
    pub fn end(&self) -> u64 {
        self.offset + self.frame_len() as u64
    }

    /// Decodes the frame at the start of `bytes`, which are at `offset` of the segment with `salt`.
    /// Does not allocate.
    ///
    /// # Errors
    /// The reason why no intact frame starts there.
    pub fn decode(
        bytes: &'a [u8],
        layout: &Layout,
        salt: u64,
        offset: u64,
    ) -> Result<Self, &'static str> {
        let header = bytes.first_chunk::<FRAME_LEN>().ok_or(CUT_SHORT)?;
        if !layout.frame_kinds.contains(&header[KIND_AT]) {
            return Err("no frame starts here");
        }

        // Check the header first: while searching for a frame, a wrong length would make the
        // decoder read megabytes for every byte.
        if header[HEADER_CHECK_AT..LEN_AT] != header_check(salt, offset, header) {
            return Err("the frame header's checksum does not match");
        }

        let payload_len = u32_at(header, LEN_AT) as usize;
        let payload = bytes[FRAME_LEN..].get(..payload_len).ok_or(CUT_SHORT)?;
        if u32_at(header, CHECK_AT) != frame_check(salt, offset, &header[KIND_AT..], payload) {
            return Err("the frame's checksum does not match");
        }

        let head = FrameHead {
            kind: header[KIND_AT],
            count: u32_at(header, COUNT_AT),
            seq: u64_at(header, SEQ_AT),
            durable: u64_at(header, DURABLE_AT),
        };
        Ok(Self {
            head,
            offset,
            payload,
        })
    }
}

/// Returns the length of the frame that begins with `header`, without verifying a checksum.
pub fn claimed_frame_len(header: &[u8; FRAME_LEN]) -> usize {
    FRAME_LEN + u32_at(header, LEN_AT) as usize
}

/// Begins a frame in `buffer`: drops the buffer's content, reuses the memory, and leaves room for
/// the header. The caller appends the payload.
pub fn begin_frame(mut buffer: Vec<u8>) -> Vec<u8> {
    buffer.clear();
    buffer.extend_from_slice(&[0; FRAME_LEN]);
    buffer
}

/// Completes a frame that [`begin_frame`] began, for `offset` of the segment with `salt`.
///
/// # Panics
/// If the payload has 4 GiB or more: formats limit the size of a frame.
pub fn finish_frame(mut frame: Vec<u8>, head: FrameHead, salt: u64, offset: u64) -> Vec<u8> {
    let (header, payload) = frame.split_at_mut(FRAME_LEN);
    let payload_len = u32::try_from(payload.len()).expect("formats limit a frame to 1 GiB");
    header[KIND_AT] = head.kind;
    put_at(header, LEN_AT, payload_len.to_le_bytes());
    put_at(header, COUNT_AT, head.count.to_le_bytes());
    put_at(header, SEQ_AT, head.seq.to_le_bytes());
    put_at(header, DURABLE_AT, head.durable.to_le_bytes());

    // The checksum of the frame comes last, because it covers that of the header.
    let check = header_check(salt, offset, header);
    put_at(header, HEADER_CHECK_AT, check);
    let check = frame_check(salt, offset, &header[KIND_AT..], payload);
    put_at(header, CHECK_AT, check.to_le_bytes());
    frame
}

/// Returns the bytes of a footer at `offset` of the segment with `salt`. Everything before the
/// footer must be durable.
pub fn footer(salt: u64, offset: u64, seq: u64) -> Vec<u8> {
    let head = FrameHead {
        kind: FOOTER,
        count: 0,
        seq,
        durable: offset,
    };
    finish_frame(
        begin_frame(Vec::with_capacity(FRAME_LEN)),
        head,
        salt,
        offset,
    )
}

/// Returns the low 24 bits of the checksum over the header's fields.
fn header_check(salt: u64, offset: u64, header: &[u8]) -> [u8; 3] {
    let mut fields = [header[KIND_AT]; 1 + FRAME_LEN - LEN_AT];
    fields[1..].copy_from_slice(&header[LEN_AT..]);

    let mut hasher = place_hasher(salt, offset);
    hasher.update(&fields);
    let [a, b, c, _] = hasher.finalize().to_le_bytes();
    [a, b, c]
}

fn frame_check(salt: u64, offset: u64, header: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = place_hasher(salt, offset);
    hasher.update(header);
    hasher.update(payload);
    hasher.finalize()
}

/// Begins a checksum with the place of a frame. Parts of fewer than 16 bytes are slow to add.
fn place_hasher(salt: u64, offset: u64) -> crc32fast::Hasher {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update([salt, offset].map(u64::to_le_bytes).as_flattened());
    hasher
}

pub(super) fn put_at<const N: usize>(bytes: &mut [u8], at: usize, field: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&field);
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}
