//! Inspection of the files of a directory, for the report of [`super::verify`] and the actions of
//! [`super::repair`].

use std::path::{Path, PathBuf};

use super::format::{FrameKind, HEADER_LEN, Header, IDENTITY, SegmentKind};
use super::hint::{self, Hint, HintBuilder, hint_path};
use super::report::{Finding, FindingKind, HintState, Progress, Report, SegmentReport};
use super::segment::{self, AtDamage, Extent, ScanEnd, read_block, read_readable, segment_id};
use super::segment_list;
use super::walk::Walk;
use crate::file::{DirLock, FileSystem};
use crate::log::{SegmentHeader, tail_candidates};
use crate::{Error, Identity, Result};

/// The findings of [`super::verify`], and the actions that [`super::repair`] would take.
#[derive(Debug)]
pub(super) struct Inspection {
    pub(super) report: Report,
    /// The planned action for each segment of the report.
    pub(super) remedies: Vec<Remedy>,
    pub(super) identity_is_sound: bool,
    pub(super) lock: Box<dyn DirLock>,
}

/// The planned action for a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    Keep,
    DropHint,
    /// Cut the file to this many bytes.
    Cut(u64),
    /// Move all intact frames with an offset below `until` to a new file.
    Rebuild {
        header: Header,
        until: u64,
    },
    SetAside,
}

/// The use that the caller makes of the files while it holds the lock of the directory.
#[derive(Debug, Clone, Copy)]
pub(super) enum Access {
    Read,
    Write,
}

/// Locks `dir`, and checks all its files.
pub(super) fn inspect(
    dir: &Path,
    files: &dyn FileSystem,
    access: Access,
    progress: &mut dyn FnMut(Progress),
) -> Result<Inspection> {
    // Check the identity before taking the lock: locking creates a file, which must not happen in
    // another owner's directory.
    let mut findings = Vec::new();
    let identity_is_sound = check_identity(files, dir, &mut findings)?;
    let lock = match access {
        Access::Read => files.lock_dir_to_read(dir)?,
        Access::Write => files.lock_dir(dir)?,
    };

    let mut found = Vec::new();
    for path in files.list(dir)? {
        if let Some(id) = segment_id(&path) {
            found.push(SegmentFile::read(files, path, id)?);
        } else if crate::log::is_temporary(&path) {
            findings.push(leftover(files, &path)?);
        }
    }
    check_list(files, dir, &mut findings)?;

    found.sort_by(|a, b| (a.id, &a.path).cmp(&(b.id, &b.path)));
    let log = found.iter().filter(|segment| segment.is_log());
    let tails = tail_candidates(log.map(|segment| (segment.id, segment.len)));
    let total = found.iter().map(|segment| segment.len).sum();
    let mut done = 0;

    let mut inspection = Inspection {
        report: Report {
            dir: dir.to_owned(),
            segments: Vec::new(),
            findings,
        },
        remedies: Vec::new(),
        identity_is_sound,
        lock,
    };
    for segment in found {
        let is_tail = tails.contains(&segment.id);
        let (report, remedy) =
            inspect_segment(files, &segment, is_tail, &mut inspection.report.findings)?;
        inspection.report.segments.push(report);
        inspection.remedies.push(remedy);
        done += segment.len;
        progress(Progress { done, total });
    }
    Ok(inspection)
}

/// Checks the identity file. Returns `false` and adds a finding if the file is missing or damaged;
/// fails if the directory belongs to another owner.
fn check_identity(files: &dyn FileSystem, dir: &Path, findings: &mut Vec<Finding>) -> Result<bool> {
    let what = match Identity::read(files, dir) {
        Ok(Some(_)) => {
            IDENTITY.claim(files, dir)?;
            return Ok(true);
        }
        Ok(None) => {
            let paths = files.list(dir)?;
            if !paths.iter().any(|path| segment_id(path).is_some()) {
                let what = "it has neither a KEYPROOF file nor a segment";
                let source = std::io::Error::new(std::io::ErrorKind::NotFound, what);
                return Err(Error::io("find a data directory in", dir, source));
            }
            "the file is missing or empty, but the directory has segments".to_owned()
        }
        Err(Error::Corrupt { what, .. }) => what,
        Err(error) => return Err(error),
    };

    let path = Identity::path(dir);
    let exists = files.exists(&path)?;
    let bytes = if exists {
        files.open_to_read(&path)?.len()?
    } else {
        0
    };
    findings.push(Finding::new(FindingKind::Identity, &path, 0, bytes, what));
    Ok(false)
}

/// Adds a finding for each missing file, and for a damaged list of segments.
fn check_list(files: &dyn FileSystem, dir: &Path, findings: &mut Vec<Finding>) -> Result<()> {
    for path in segment_list::missing(files, dir)? {
        let what = segment_list::describe_missing(&path);
        findings.push(Finding::new(FindingKind::SegmentMissing, &path, 0, 0, what));
    }

    if segment_list::read(files, dir)?.is_none() {
        let path = segment_list::path(dir);
        let bytes = files.open_to_read(&path)?.len()?;
        let what = "the list of segments is damaged, so a missing segment cannot be noticed";
        findings.push(Finding::new(FindingKind::HintUnused, &path, 0, bytes, what));
    }
    Ok(())
}

fn leftover(files: &dyn FileSystem, path: &Path) -> Result<Finding> {
    let bytes = files.open_to_read(path)?.len()?;
    let what = "the file is left over from an interrupted compaction or repair";
    Ok(Finding {
        batches: Some(0),
        ..Finding::new(FindingKind::Leftover, path, 0, bytes, what)
    })
}

/// A segment file and its decoded header.
struct SegmentFile {
    id: u32,
    path: PathBuf,
    len: u64,
    header: HeaderState,
}

enum HeaderState {
    Sound(Header),
    Restored { header: Header, what: String },
    Lost { offset: u64, what: String },
}

impl SegmentFile {
    fn read(files: &dyn FileSystem, path: PathBuf, id: u32) -> Result<Self> {
        let file = files.open_to_read(&path)?;
        let len = file.len()?;
        let mut head = vec![0; len.min(HEADER_LEN as u64) as usize];
        read_block(&*file, &mut head, 0)?;

        let header = match Header::decode(&head) {
            Ok(header) if header.id == id => HeaderState::Sound(header),
            Ok(header) => {
                let what = format!(
                    "the header has segment number {}, but the file name has {id}: was the file renamed or copied by hand?",
                    header.id
                );
                HeaderState::Lost {
                    offset: SegmentHeader::ID_AT as u64,
                    what,
                }
            }
            Err(what) => {
                let (bytes, _) = read_readable(files, &path)?;
                let hint = read_hint(files, &path)?;
                match restore_header(&bytes, id, hint.as_deref()) {
                    Some(header) => HeaderState::Restored { header, what },
                    None => HeaderState::Lost { offset: 0, what },
                }
            }
        };

        Ok(Self {
            id,
            path,
            len,
            header,
        })
    }

    fn header(&self) -> Option<Header> {
        match self.header {
            HeaderState::Sound(header) | HeaderState::Restored { header, .. } => Some(header),
            HeaderState::Lost { .. } => None,
        }
    }

    fn empty_report(&self) -> SegmentReport {
        SegmentReport {
            id: self.id,
            path: self.path.clone(),
            kind: self.header().map(|header| header.kind),
            bytes: self.len,
            frames: 0,
            records: 0,
            footer: false,
            hint: HintState::Absent,
        }
    }

    fn finding(&self, kind: FindingKind, offset: u64, bytes: u64, what: &str) -> Finding {
        Finding::new(kind, &self.path, offset, bytes, what)
    }

    /// Returns whether the segment belongs to the log. A segment with an unreadable header does, so
    /// that damage in an earlier segment is not mistaken for a torn tail.
    fn is_log(&self) -> bool {
        self.header()
            .is_none_or(|header| header.kind == SegmentKind::Log)
    }
}

pub(super) fn read_hint(files: &dyn FileSystem, segment: &Path) -> Result<Option<Vec<u8>>> {
    let path = hint_path(segment);
    if !files.exists(&path)? {
        return Ok(None);
    }

    // A hint file that the disk cannot read is treated like a damaged hint file.
    let (bytes, _) = read_readable(files, &path)?;
    Ok(Some(bytes))
}

/// Reconstructs the damaged header of segment `id`: by flipping one bit back so that the checksum
/// matches, or with the salt from the hint file. The result is accepted only if the frames of the
/// segment are valid with it.
fn restore_header(bytes: &[u8], id: u32, hint: Option<&[u8]>) -> Option<Header> {
    let head = bytes.first_chunk::<HEADER_LEN>();
    let corrected = head.and_then(|head| {
        (0..HEADER_LEN * 8).find_map(|bit| {
            let mut head = *head;
            head[bit / 8] ^= 1 << (bit % 8);
            Header::decode(&head).ok().filter(|header| header.id == id)
        })
    });

    let hinted = hint.and_then(|hint| hint::salt_of(hint, id));
    let hinted = hinted.map(|salt| Header {
        kind: SegmentKind::Log,
        id,
        salt,
    });

    corrected
        .into_iter()
        .chain(hinted)
        .find_map(|header| confirmed_by_frames(bytes, header))
}

fn confirmed_by_frames(bytes: &[u8], header: Header) -> Option<Header> {
    if bytes.len() == HEADER_LEN {
        return Some(header);
    }
    let mut kind = None;
    segment::scan(bytes, &header, AtDamage::Continue, |frame| {
        match frame.kind {
            FrameKind::Batch => kind = Some(SegmentKind::Log),
            FrameKind::Moved => kind = Some(SegmentKind::Compacted),
            FrameKind::Footer => kind = kind.or(Some(header.kind)),
        }
    });
    kind.map(|kind| Header { kind, ..header })
}

/// Checks the header, the frames and the hint file of a segment. `is_tail` is true if the segment
/// may lack its footer.
fn inspect_segment(
    files: &dyn FileSystem,
    found: &SegmentFile,
    is_tail: bool,
    findings: &mut Vec<Finding>,
) -> Result<(SegmentReport, Remedy)> {
    let mut report = found.empty_report();
    let header = match &found.header {
        HeaderState::Sound(header) => *header,
        HeaderState::Restored { header, what } => {
            let bytes = found.len.min(HEADER_LEN as u64);
            findings.push(found.finding(FindingKind::HeaderRestored, 0, bytes, what));
            *header
        }
        HeaderState::Lost { offset, what } => {
            findings.push(found.finding(FindingKind::HeaderLost, *offset, found.len, what));
            return Ok((report, Remedy::SetAside));
        }
    };

    let (bytes, unreadable) = read_readable(files, &found.path)?;
    for &Extent { offset, len } in &unreadable {
        let what = "the disk cannot read these bytes";
        findings.push(found.finding(FindingKind::Unreadable, offset, len, what));
    }

    let mut walk = Walk::new(&found.path, &bytes, header);
    let mut scan = segment::scan(&bytes, &header, AtDamage::Continue, |frame| {
        walk.frame(&frame);
    });
    walk.end();
    report.frames = walk.frames;
    report.records = walk.records;
    report.footer = walk.footer;

    let hint = read_hint(files, &found.path)?;
    let used = hint
        .clone()
        .and_then(|hint| Hint::decode(hint, &header, found.len));
    // A segment with a valid hint file cannot be torn: the hint file is written only after all data
    // of the segment is durable.
    let durable = hint
        .as_ref()
        .map_or(0, |hint| hint::durable_len(hint, &header));
    if let Some(damage) = &mut scan.damage {
        damage.durable = damage.durable.max(durable);
    }

    let is_cut = durable > found.len;
    let may_be_torn = is_tail && used.is_none() && unreadable.is_empty() && !is_cut;
    let mut remedy = choose_remedy(found, header, &walk, &scan, is_tail, may_be_torn, findings);
    if remedy == Remedy::Keep && is_cut {
        let what = "the segment is shorter than its hint file records: data at its end is lost";
        findings.push(found.finding(FindingKind::FooterMissing, found.len, 0, what));
    }
    // The frames are intact if the unreadable blocks contained only zeros.
    if remedy == Remedy::Keep && (is_cut || !unreadable.is_empty()) {
        let until = found.len;
        remedy = Remedy::Rebuild { header, until };
    }

    if let Some(hint) = hint {
        report.hint = match used {
            Some(_) => HintState::Used,
            None => HintState::Unused,
        };
        if let Some((kind, what)) = check_hint(&hint, used.is_some(), walk.builder, &scan) {
            let path = hint_path(&found.path);
            findings.push(Finding::new(kind, &path, 0, hint.len() as u64, what));
            if remedy == Remedy::Keep {
                remedy = Remedy::DropHint;
            }
        }
    }
    Ok((report, remedy))
}

/// Chooses the action for a segment, and reports its damage in `findings`.
fn choose_remedy(
    found: &SegmentFile,
    header: Header,
    walk: &Walk<'_>,
    scan: &ScanEnd,
    is_tail: bool,
    may_be_torn: bool,
    findings: &mut Vec<Finding>,
) -> Remedy {
    let torn = scan.damage.as_ref();
    let torn = torn.filter(|damage| may_be_torn && damage.is_torn_tail());
    let until = torn.map_or(found.len, |damage| damage.offset);
    if let Some(damage) = torn {
        let rest = found.len - until;
        findings.push(found.finding(FindingKind::TornTail, until, rest, &damage.what));
    }

    let damage = walk.findings(scan, until);
    let footer_missing = scan.damage.is_none() && !scan.footer && !is_tail;
    if footer_missing {
        let what = "the segment has no footer: data at its end is lost";
        findings.push(found.finding(FindingKind::FooterMissing, found.len, 0, what));
    }

    let is_restored = matches!(found.header, HeaderState::Restored { .. });
    let is_damaged = is_restored || footer_missing || !damage.is_empty();
    findings.extend(damage);
    match (is_damaged, torn) {
        (true, _) => Remedy::Rebuild { header, until },
        (false, Some(_)) => Remedy::Cut(until),
        (false, None) => Remedy::Keep,
    }
}

/// Compares a hint file with the content of its segment. Returns the problem, if there is one.
fn check_hint(
    hint: &[u8],
    is_used: bool,
    builder: HintBuilder,
    scan: &ScanEnd,
) -> Option<(FindingKind, &'static str)> {
    if !is_used {
        let what = "the hint file is damaged or outdated";
        return Some((FindingKind::HintUnused, what));
    }
    // Only an undamaged segment can be compared with its hint file.
    let differs = scan.damage.is_none() && builder.finish(scan.end) != hint;
    let what = "the hint file has a correct checksum, but does not match the segment";
    differs.then_some((FindingKind::HintWrong, what))
}
