//! The result of verifying a directory.

use std::path::{Path, PathBuf};

use super::format::SegmentKind;

/// The content of a directory and its damage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The directory.
    pub dir: PathBuf,
    /// Segments of the directory by ascending id.
    pub segments: Vec<SegmentReport>,
    /// The findings, in the order in which they were made.
    pub findings: Vec<Finding>,
}

impl Report {
    /// Returns whether all findings can be explained by a crash.
    pub fn is_sound(&self) -> bool {
        !self.findings.iter().any(|finding| finding.kind.is_damage())
    }
}

/// The report on one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentReport {
    /// The segment's number.
    pub id: u32,
    /// File of the segment.
    pub path: PathBuf,
    /// The part of the engine that wrote the segment; `None` if its header is damaged beyond
    /// repair.
    pub kind: Option<SegmentKind>,
    /// Length of the file in bytes.
    pub bytes: u64,
    /// Number of intact frames, including footers.
    pub frames: u64,
    /// Number of records in the intact frames.
    pub records: u64,
    /// True if the segment ends with an intact footer.
    pub footer: bool,
    /// The state of the segment's hint file.
    pub hint: HintState,
}

/// The state of a hint file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HintState {
    /// There is no hint file; the segment is read when the directory is opened.
    Absent,
    /// The hint file is used when the directory is opened.
    Used,
    /// The hint file does not match the segment, so the segment is read instead.
    Unused,
}

/// A problem in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The kind of the finding.
    pub kind: FindingKind,
    /// The file with the problem.
    pub path: PathBuf,
    /// Offset of the first affected byte in the file.
    pub offset: u64,
    /// Number of affected bytes.
    pub bytes: u64,
    /// Number of lost batches; `None` if it is unknown.
    pub batches: Option<u64>,
    /// Description of the problem.
    pub what: String,
}

impl Finding {
    pub(super) fn new(
        kind: FindingKind,
        path: &Path,
        offset: u64,
        bytes: u64,
        what: impl Into<String>,
    ) -> Self {
        Self {
            kind,
            path: path.to_owned(),
            offset,
            bytes,
            batches: None,
            what: what.into(),
        }
    }
}

/// Kinds of findings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindingKind {
    /// The identity file is damaged or missing.
    Identity,
    /// A listed segment does not exist, or the list of segments is missing.
    SegmentMissing,
    /// A segment's header is damaged, but its content can be reconstructed.
    HeaderRestored,
    /// A segment's header is damaged; its frames cannot be checked without the salt from the
    /// header.
    HeaderLost,
    /// The disk fails to read a block. Other findings report the data that was lost with this
    /// block.
    Unreadable,
    /// A part of the segment is not a valid frame.
    Frames,
    /// The checksum of a value in an intact frame does not match.
    Value,
    /// A segment that was complete has lost its footer.
    FooterMissing,
    /// A hint file has a valid checksum but disagrees with its segment.
    HintWrong,
    /// The log ends in frames that were never acknowledged as durable, as after a crash. Opening
    /// cuts them off.
    TornTail,
    /// A hint file is not used, because it is damaged or outdated. Opening reads the segment
    /// instead.
    HintUnused,
    /// A file that an interrupted compaction left. Opening the directory removes it.
    Leftover,
}

impl FindingKind {
    /// Returns whether the finding cannot be explained by a crash.
    pub fn is_damage(self) -> bool {
        !matches!(self, Self::TornTail | Self::HintUnused | Self::Leftover)
    }

    /// Returns a short name, as printed by `kvs-admin verify`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::SegmentMissing => "segment-missing",
            Self::HeaderRestored => "header-restored",
            Self::HeaderLost => "header-lost",
            Self::Unreadable => "unreadable",
            Self::Frames => "frames",
            Self::Value => "value",
            Self::FooterMissing => "footer-missing",
            Self::HintWrong => "hint-wrong",
            Self::TornTail => "torn-tail",
            Self::HintUnused => "hint-unused",
            Self::Leftover => "leftover",
        }
    }
}

/// The progress of a check, in bytes of segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Number of bytes checked so far.
    pub done: u64,
    /// Total number of bytes to check.
    pub total: u64,
}
