//! Collects the frames of a segment, and the gaps between them, for verification.

use std::path::Path;

use super::format::{self, CHECK_LEN, Change, Frame, FrameKind, HEADER_LEN, Header};
use super::hint::HintBuilder;
use super::report::{Finding, FindingKind};
use super::segment::ScanEnd;
use crate::Seq;

/// The frames, records and gaps found in a segment.
pub(super) struct Walk<'a> {
    path: &'a Path,
    bytes: &'a [u8],
    pub(super) builder: HintBuilder,
    /// Offset at which the last intact frame ends.
    end: u64,
    last_batch: Option<Seq>,
    pub(super) frames: u64,
    pub(super) records: u64,
    pub(super) footer: bool,
    /// The parts of the segment that are not a valid frame.
    gaps: Vec<Finding>,
    /// Values whose checksum does not match.
    bad_values: Vec<Finding>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(path: &'a Path, bytes: &'a [u8], header: Header) -> Self {
        Self {
            path,
            bytes,
            builder: HintBuilder::new(header),
            end: HEADER_LEN as u64,
            last_batch: None,
            frames: 0,
            records: 0,
            footer: false,
            gaps: Vec::new(),
            bad_values: Vec::new(),
        }
    }

    pub(super) fn frame(&mut self, frame: &Frame<'a>) {
        let batch = (frame.kind == FrameKind::Batch).then_some(frame.seq);
        if frame.offset > self.end {
            // Batches are numbered consecutively, so the difference is the number of lost batches.
            let between = self.last_batch.zip(batch);
            let batches = between.and_then(|(last, next)| next.checked_sub(last + 1));
            self.add_gap(frame.offset, batches);
        }

        self.end = frame.offset + frame.frame_len() as u64;
        self.last_batch = batch.or(self.last_batch);
        self.footer = frame.kind == FrameKind::Footer;
        self.frames += 1;
        self.builder.add_frame(frame);

        for placed in frame.records().map_while(std::result::Result::ok) {
            self.records += 1;
            if let Change::Put { key, value } = placed.record.change
                && !value_is_sound(self.bytes, placed.value_offset, key, value)
            {
                let key = key.escape_ascii();
                let what = format!("the checksum of the value of key \"{key}\" does not match");
                let finding = Finding::new(
                    FindingKind::Value,
                    self.path,
                    placed.offset,
                    placed.len,
                    what,
                );
                self.bad_values.push(finding);
            }
        }
    }

    pub(super) fn end(&mut self) {
        let len = self.bytes.len() as u64;
        if len > self.end {
            self.footer = false;
            self.add_gap(len, None);
        }
    }

    /// Records the bytes from the end of the last intact frame up to `until` as a gap. `batches` is
    /// the number of lost batches, if known.
    fn add_gap(&mut self, until: u64, batches: Option<u64>) {
        let bytes = until - self.end;
        let what = "no frame starts here";
        self.gaps.push(Finding {
            batches,
            ..Finding::new(FindingKind::Frames, self.path, self.end, bytes, what)
        });
    }

    /// Returns the gaps and the damaged values at offsets below `until`. `scan` describes the first
    /// damage.
    pub(super) fn findings(&self, scan: &ScanEnd, until: u64) -> Vec<Finding> {
        let mut findings = self.gaps.clone();
        if let (Some(first), Some(damage)) = (findings.first_mut(), &scan.damage) {
            first.what.clone_from(&damage.what);
        }
        findings.extend_from_slice(&self.bad_values);
        findings.retain(|finding| finding.offset < until);
        findings
    }
}

/// Returns whether the checksum after the value at `offset` matches `key` and `value`.
pub(super) fn value_is_sound(bytes: &[u8], offset: u64, key: &[u8], value: &[u8]) -> bool {
    let end = offset as usize + value.len();
    bytes.get(end..end + CHECK_LEN) == Some(&format::value_check(key, value).to_le_bytes())
}
