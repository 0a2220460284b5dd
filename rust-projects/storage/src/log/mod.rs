//! The log on disk that several formats share: segments of checksummed frames, and the rules that
//! decide which data is valid after a crash.
//!
//! # What it is
//!
//! A directory of numbered segments, each a header followed by frames. [`crate::kvs`] and the Raft
//! log both store their data in such a directory. The formats differ in the meaning of a frame's
//! payload and in the constants of a [`Layout`].
//!
//! # What it guarantees
//!
//! - A frame decodes only in the segment and at the offset for which it was written: its checksum
//!   covers the segment's random salt and its own offset. A payload that contains the bytes of a
//!   frame is therefore never mistaken for one.
//! - Each frame records up to which offset its segment was known to be durable. Damage before the
//!   highest offset that an intact frame records is recognized as corruption. Later damage counts
//!   as a torn tail, even if it is in fact corruption ([`Damage::is_torn_tail`]). A torn tail is
//!   never mistaken for corruption.
//! - Before the first frame is written, the segment is durable under its name, with header and
//!   reserved space ([`create_segment`]).
//! - The last writes of an earlier process are made durable before they are used, also after a
//!   failed sync ([`save_segment`]).
//! - Syncs may overlap. If one fails, no later one succeeds ([`Syncs`]).
//!
//! # Limits
//!
//! The layer makes no decisions. The formats decide when to sync, when to begin the next segment,
//! and how to treat damage.
//!
//! # How it works
//!
//! ```text
//!   [header | frame | frame | ##### | frame | ###]
//!    salt              |        |       |      '- after all offsets recorded as durable: a torn tail, cut off
//!                      |        |       '- records that everything before this frame was durable
//!                      |        '- before an offset recorded as durable: damage
//!                      '- [check | kind | header check | length | count | seq | durable | payload]
//! ```

mod codec;
mod frame;
mod segment;
mod syncs;
mod tail;
mod zeros;

pub use codec::{Cursor, put_varint, varint_len};
pub use frame::{
    FOOTER, FRAME_LEN, FrameHead, RawFrame, begin_frame, claimed_frame_len, finish_frame, footer,
};
pub use segment::{
    HEADER_LEN, SegmentHeader, allocate_ahead, create_segment, fit_segment_bytes, is_temporary,
    salt, save_segment, segment_id, segment_path, temporary_path,
};
pub use syncs::Syncs;
pub use tail::{Damage, ONLY_ZEROS, Piece, Pieces, tail_candidates};
pub use zeros::Zeros;

/// The constants in which the formats that share this layer differ.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    /// The first bytes of every segment.
    pub magic: [u8; 7],
    /// Version of the format in which segments are written. Older versions can be read.
    pub format: u32,
    /// The owner's name in errors, such as `the log engine`.
    pub owner: &'static str,
    /// The values that byte 7 of a segment's header can have. They distinguish the kinds of
    /// segments.
    pub segment_kinds: &'static [u8],
    /// The kinds of frames, including [`FOOTER`].
    pub frame_kinds: &'static [u8],
}
