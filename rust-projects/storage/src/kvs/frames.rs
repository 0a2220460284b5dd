//! Reads the frames of a sealed segment in order, without keeping the segment in memory.

use super::format::{FRAME_LEN, Frame, HEADER_LEN, LAYOUT};
use super::segment::{Segment, intact_frame};
use crate::log::{RawFrame, claimed_frame_len};
use crate::{Error, Result};

/// Minimum size of one read, in bytes. The bytes are still in the processor's cache when they are
/// decoded.
const READ_BYTES: usize = 256 << 10;

/// A reader for background work, which stops at the first damage.
pub(super) struct Frames<'a> {
    segment: &'a Segment,
    /// The part of the segment that was read last, and its offset.
    buffer: Vec<u8>,
    buffer_offset: u64,
    /// Offset of the next frame.
    offset: u64,
}

impl<'a> Frames<'a> {
    pub(super) fn new(segment: &'a Segment) -> Self {
        Self {
            segment,
            buffer: Vec::new(),
            buffer_offset: HEADER_LEN as u64,
            offset: HEADER_LEN as u64,
        }
    }

    /// Returns the offset at which the frames so far end.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next frame; `None` at the end of the segment.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the frame or one of its records is damaged; I/O errors.
    pub(super) fn next(&mut self) -> Result<Option<Frame<'_>>> {
        let segment = self.segment;
        let offset = self.offset;
        if offset >= segment.size() {
            return Ok(None);
        }

        // If the length is wrong, decoding finds that out.
        let header = self.load(offset, FRAME_LEN)?;
        let len = header.first_chunk().map_or(FRAME_LEN, claimed_frame_len);
        self.offset += len as u64;

        let bytes = self.load(offset, len)?;
        let raw = RawFrame::decode(bytes, &LAYOUT, segment.header.salt, offset);
        match raw.map_err(String::from).and_then(intact_frame) {
            Ok(frame) => Ok(Some(frame)),
            Err(what) => Err(Error::corrupt(&segment.path, offset, what)),
        }
    }

    /// Returns `len` bytes from `offset` on, or fewer at the end of the segment.
    fn load(&mut self, offset: u64, len: usize) -> Result<&[u8]> {
        let rest = (self.segment.size() - offset) as usize;
        let len = len.min(rest);

        if offset + len as u64 > self.buffer_offset + self.buffer.len() as u64 {
            self.buffer.resize(len.max(READ_BYTES).min(rest), 0);
            self.buffer_offset = offset;
            self.segment.read_at(&mut self.buffer, offset)?;
        }

        let start = (offset - self.buffer_offset) as usize;
        Ok(&self.buffer[start..start + len])
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Engine;
    use crate::file::FileSystem;
    use crate::file::fault::FaultFs;
    use crate::kvs::{LogEngine, Options};

    /// Frames that are smaller and larger than one read, and that cross the end of one.
    const VALUE_LENS: [usize; 6] = [1, READ_BYTES - 100, 200, 3 * READ_BYTES, 0, READ_BYTES / 2];

    fn written(disk: &FaultFs) -> LogEngine {
        let options = Options {
            files: Arc::new(disk.clone()),
            background: false,
            segment_bytes: 8 * READ_BYTES as u64,
            ..Options::small()
        };
        let engine = LogEngine::open("/data".as_ref(), options).unwrap();
        for len in VALUE_LENS {
            engine.put(b"key", &vec![7; len]).unwrap();
        }
        engine
    }

    /// Returns the offsets of all frames.
    fn offsets(segment: &Segment) -> Result<Vec<u64>> {
        let mut frames = Frames::new(segment);
        let mut offsets = Vec::new();
        while let Some(frame) = frames.next()? {
            offsets.push(frame.offset);
        }
        assert_eq!(frames.offset(), segment.size());
        Ok(offsets)
    }

    #[test]
    fn damage_in_any_byte_of_a_header_is_reported_at_its_frame() {
        let disk = FaultFs::new();
        let engine = written(&disk);
        let segment = &engine.shared.segments.all()[0];
        let file = disk.open(&segment.path).unwrap();
        let flip = |offset| {
            let mut byte = [0];
            file.read_exact_at(&mut byte, offset).unwrap();
            file.write_all_at(&[!byte[0]], offset).unwrap();
        };

        let starts = offsets(segment).unwrap();
        assert_eq!(starts.len(), VALUE_LENS.len());
        for start in starts {
            for damaged in start..start + FRAME_LEN as u64 {
                flip(damaged);
                let error = offsets(segment).unwrap_err();
                assert!(matches!(error, Error::Corrupt { offset, .. } if offset == start));
                flip(damaged);
            }
        }
    }
}
