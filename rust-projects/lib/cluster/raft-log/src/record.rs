//! The encoding of the records in frames. `docs/internals/format-raft-log.md` describes the bytes.
//!
//! Decoding never panics, and allocates memory only in proportion to the length of its input.

use raft::Index;
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::log::{FOOTER, Layout, RawFrame, begin_frame};

use crate::state::{Change, LogState};

/// Version of the format, in the identity file and in every segment.
pub const FORMAT: u32 = 2;

/// The purpose of a segment, as stored in its header. All segments of a Raft log have this value.
pub(crate) const SEGMENT: u8 = b'R';
/// Kind of a frame with one or more changes: a batch.
pub(crate) const BATCH: u8 = b'B';
/// Kind of a frame that contains the state of the log.
pub(crate) const STATE: u8 = b'S';

pub(crate) const LAYOUT: Layout = Layout {
    magic: *b"KPRAFTL",
    format: FORMAT,
    owner: "the Raft log",
    segment_kinds: &[SEGMENT],
    frame_kinds: &[BATCH, STATE, FOOTER],
};

/// The content of a frame.
#[derive(Debug)]
pub(crate) enum Content {
    Batch(Vec<Change<'static>>),
    State(LogState),
    Footer,
}

/// Encodes `payload` as a frame whose header is still missing. Reuses the memory of `buffer`.
pub(crate) fn encode(payload: &impl Serialize, buffer: Vec<u8>) -> Vec<u8> {
    let mut frame = begin_frame(buffer);
    postcard::to_extend(payload, &mut frame).expect("writing to a vector cannot fail");
    frame
}

/// Decodes a frame with a correct checksum.
pub(crate) fn decode(raw: RawFrame<'_>) -> Result<Content, String> {
    match decode_content(raw.head.kind, raw.payload) {
        // The numbers of later batches must not overflow.
        Some(content) if raw.head.seq < u64::MAX / 2 => Ok(content),
        _ => Err("a record cannot be decoded".to_owned()),
    }
}

fn decode_content(kind: u8, payload: &[u8]) -> Option<Content> {
    match kind {
        BATCH => {
            let changes: Vec<_> = decode_exactly(payload)?;
            changes
                .iter()
                .all(has_valid_indexes)
                .then_some(Content::Batch(changes))
        }
        STATE => {
            let state: LogState = decode_exactly(payload)?;
            let is_valid = (state.base_index()..Index::MAX).contains(&state.last.index);
            is_valid.then_some(Content::State(state))
        }
        _ => payload.is_empty().then_some(Content::Footer),
    }
}

fn decode_exactly<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(payload).ok()?;
    rest.is_empty().then_some(value)
}

/// Returns whether the neighbours of each index can be computed without an overflow.
fn has_valid_indexes(change: &Change<'_>) -> bool {
    match change {
        Change::Write { base, entries, .. } => {
            base.iter().all(|base| base.last.index < Index::MAX)
                && entries
                    .iter()
                    .all(|entry| (1..Index::MAX).contains(&entry.id.index))
        }
        Change::Purge(base) => base.last.index < Index::MAX,
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_make_record_decoding_panic(
            bytes in vec(prop_oneof![0..4_u8, any::<u8>()], 0..200),
        ) {
            let _ = decode_content(BATCH, &bytes);
            let _ = decode_content(STATE, &bytes);
        }
    }
}
