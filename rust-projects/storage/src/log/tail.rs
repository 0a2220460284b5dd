//! Reading a segment back: its frames, the bytes between them, and whether a crash explains those
//! bytes.

use super::Layout;
use super::frame::RawFrame;
use super::segment::HEADER_LEN;

/// The description of invalid bytes that are all zero, up to the end of the file. At the end of a
/// log they are normal: see [`Zeros`](super::Zeros).
pub const ONLY_ZEROS: &str = "the rest of the file contains only zeros";

/// A part of a segment that is not a valid frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// Offset of the first invalid byte in the segment.
    pub offset: u64,
    /// The reason why the bytes at `offset` are invalid.
    pub what: String,
    /// The highest offset that any intact frame of the segment, before or after the damage,
    /// records as durable.
    pub durable: u64,
}

impl Damage {
    /// Returns whether a crash explains the damage: no write in these bytes was acknowledged as
    /// durable. Unsynced blocks reach the disk in any order, so intact frames may follow.
    pub fn is_torn_tail(&self) -> bool {
        self.durable <= self.offset
    }
}

/// A part of a segment: an intact frame, or invalid bytes.
#[derive(Debug)]
pub enum Piece<'a, T> {
    /// An intact frame.
    Frame {
        /// Header and payload.
        raw: RawFrame<'a>,
        /// The decoded content.
        content: T,
    },
    /// Invalid bytes up to the next intact frame, or the end.
    Bad {
        /// Offset of the invalid bytes in the segment.
        offset: u64,
        /// Number of invalid bytes.
        bytes: u64,
        /// The reason why the bytes at `offset` are invalid.
        what: String,
    },
}

/// Iterator over the pieces of a segment, in order and without gaps.
#[derive(Debug)]
pub struct Pieces<'a, T, A> {
    bytes: &'a [u8],
    layout: &'a Layout,
    salt: u64,
    position: usize,
    /// Offset from which all bytes are zero.
    zeros: usize,
    accept: A,
    /// An intact frame at `position`, found by the search after invalid bytes.
    ahead: Option<(RawFrame<'a>, T)>,
}

impl<'a, T, A> Pieces<'a, T, A>
where
    A: FnMut(RawFrame<'a>) -> Result<T, String>,
{
    /// Walks `bytes`, a whole segment whose header has `salt`. `accept` decodes the payload of a
    /// frame, or returns a description of why the payload is invalid.
    pub fn new(bytes: &'a [u8], layout: &'a Layout, salt: u64, accept: A) -> Self {
        Self {
            bytes,
            layout,
            salt,
            position: HEADER_LEN,
            zeros: bytes
                .iter()
                .rposition(|&byte| byte != 0)
                .map_or(0, |at| at + 1),
            accept,
            ahead: None,
        }
    }

    fn intact_at(&mut self, position: usize) -> Result<(RawFrame<'a>, T), String> {
        let bytes = &self.bytes[position..];
        let raw = RawFrame::decode(bytes, self.layout, self.salt, position as u64)?;
        Ok((raw, (self.accept)(raw)?))
    }

    fn frame(&mut self, (raw, content): (RawFrame<'a>, T)) -> Piece<'a, T> {
        self.position += raw.frame_len();
        Piece::Frame { raw, content }
    }
}

impl<'a, T, A> Iterator for Pieces<'a, T, A>
where
    A: FnMut(RawFrame<'a>) -> Result<T, String>,
{
    type Item = Piece<'a, T>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(ahead) = self.ahead.take() {
            return Some(self.frame(ahead));
        }
        if self.position >= self.bytes.len() {
            return None;
        }

        let start = self.position;
        let what = match self.intact_at(start) {
            Ok(found) => return Some(self.frame(found)),
            Err(_) if start >= self.zeros => ONLY_ZEROS.to_owned(),
            Err(what) => what,
        };

        // The length in a damaged frame may be wrong, so search for the next frame byte by byte.
        self.ahead = (start + 1..self.zeros).find_map(|position| self.intact_at(position).ok());
        self.position = match &self.ahead {
            Some((raw, _)) => raw.offset as usize,
            None => self.bytes.len(),
        };
        Some(Piece::Bad {
            offset: start as u64,
            bytes: (self.position - start) as u64,
            what,
        })
    }
}

/// Returns the segments that may lack a footer: the last one with frames, and empty ones created in
/// advance. Takes id and length of each segment, in ascending order of ids.
pub fn tail_candidates(segments: impl DoubleEndedIterator<Item = (u32, u64)>) -> Vec<u32> {
    let mut tails = Vec::new();
    for (id, len) in segments.rev() {
        tails.insert(0, id);
        if len > HEADER_LEN as u64 {
            break;
        }
    }
    tails
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{FOOTER, FRAME_LEN, FrameHead, begin_frame, finish_frame, footer};

    const LAYOUT: Layout = Layout {
        magic: *b"KPTESTS",
        format: 1,
        owner: "a test",
        segment_kinds: b"T",
        frame_kinds: &[b'X', FOOTER],
    };
    const SALT: u64 = 7;

    fn push(segment: &mut Vec<u8>, payload: &[u8], durable: u64) {
        let mut frame = begin_frame(Vec::new());
        frame.extend_from_slice(payload);
        let head = FrameHead {
            kind: b'X',
            count: 1,
            seq: 1,
            durable,
        };
        let frame = finish_frame(frame, head, SALT, segment.len() as u64);
        segment.extend_from_slice(&frame);
    }

    /// Returns three frames of 34 bytes and a footer.
    fn segment() -> Vec<u8> {
        let mut segment = vec![0; HEADER_LEN];
        for (payload, durable) in [(b"ab", 32), (b"cd", 66), (b"ef", 66)] {
            push(&mut segment, payload, durable);
        }
        let end = segment.len() as u64;
        segment.extend_from_slice(&footer(SALT, end, 3));
        segment
    }

    /// Returns kind, offset and length of each piece.
    fn pieces(bytes: &[u8], refused: &[u8]) -> Vec<(char, u64, u64)> {
        let accept = |raw: RawFrame<'_>| {
            if raw.payload == refused {
                Err("it is refused".to_owned())
            } else {
                Ok(raw.head.kind)
            }
        };
        let pieces = Pieces::new(bytes, &LAYOUT, SALT, accept);
        pieces
            .map(|piece| match piece {
                Piece::Frame { raw, content } => {
                    (char::from(content), raw.offset, raw.frame_len() as u64)
                }
                Piece::Bad { offset, bytes, .. } => ('-', offset, bytes),
            })
            .collect()
    }

    #[test]
    fn damaged_segment_is_divided_into_pieces_without_gaps() {
        let whole = segment();
        let sound = [('X', 32, 34), ('X', 66, 34), ('X', 100, 34), ('F', 134, 32)];
        assert_eq!(pieces(&whole, b"?"), sound);
        // A frame whose payload the format cannot decode counts as damaged.
        let refused = [('X', 32, 34), ('-', 66, 34), ('X', 100, 34), ('F', 134, 32)];
        assert_eq!(pieces(&whole, b"cd"), refused);
        let mut damaged = whole.clone();
        damaged[66 + FRAME_LEN] ^= 1;
        assert_eq!(pieces(&damaged, b"?"), refused);
        damaged[32] ^= 1;
        assert_eq!(
            pieces(&damaged, b"?"),
            [('-', 32, 68), ('X', 100, 34), ('F', 134, 32)]
        );
        assert_eq!(
            pieces(&whole[..133], b"?"),
            [('X', 32, 34), ('X', 66, 34), ('-', 100, 33)]
        );
        assert_eq!(pieces(&whole[..HEADER_LEN], b"?"), []);
    }

    #[test]
    fn damage_in_synced_data_is_not_a_torn_tail() {
        let damage = |offset| Damage {
            offset,
            what: String::new(),
            durable: 66,
        };
        assert!(!damage(65).is_torn_tail());
        assert!(damage(66).is_torn_tail());
    }

    #[test]
    fn last_written_segment_may_lack_its_footer() {
        let candidates = |lens: &[u64]| {
            tail_candidates(
                (1..)
                    .zip(lens.iter().copied())
                    .collect::<Vec<_>>()
                    .into_iter(),
            )
        };
        assert_eq!(candidates(&[100, 32, 100, 32, 32]), [3, 4, 5]);
        assert_eq!(candidates(&[32, 32]), [1, 2]);
        assert_eq!(candidates(&[100]), [1]);
        assert_eq!(candidates(&[]), [0; 0]);
    }
}
