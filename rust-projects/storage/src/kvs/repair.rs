//! Repair of a damaged directory: keeps all intact records.
//!
//! # What it is
//!
//! [`repair`] makes a directory openable again. It moves the intact records of each damaged segment
//! to a new file with the same name, cuts a torn tail as opening would, and removes unusable hint
//! files. On a [`crate::file::ScratchFs`], it only shows what it would do.
//!
//! # What it guarantees
//!
//! Afterwards [`super::LogEngine::open`] succeeds and serves every record of every intact frame,
//! and every value that it could read before. The report lists everything that was dropped, with
//! file, offset and length. Damaged files are kept under a name that ends in `.damaged`, which
//! opening ignores. A sound directory is not changed. If the repair is interrupted by a crash, it
//! can be run again.
//!
//! # Limits
//!
//! A damaged value is dropped alone, so a batch can survive in part. Other damage loses the whole
//! frame (a batch, or some hundred compacted records), unless a valid hint file lists its records.
//! A key whose change is lost shows its older value again, if that is still on disk.
//!
//! # How it works
//!
//! ```text
//!   0000000007.segment          [header | frame | ##### | frame | footer]    damaged
//!   0000000007.segment-new      [header | frame         | frame | footer]    intact frames, synced
//!   0000000007.segment.damaged  hard link to the damaged file; then `segment-new` is renamed to `segment`
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::format::{
    CHECK_LEN, Change, FRAME_LEN, Frame, FrameKind, HEADER_LEN, Header, PlacedRecord, Record,
    SegmentKind, value_check,
};
use super::hint::{Hint, hint_path};
use super::inspect::{Access, Inspection, Remedy, inspect, read_hint};
use super::output::Output;
use super::report::{Finding, FindingKind, Progress, Report};
use super::reserve::Reserve;
use super::segment::{self, AtDamage, Segment, read_readable};
use super::segment_list;
use super::walk::value_is_sound;
use super::{IDENTITY, Options};
use crate::file::FileSystem;
use crate::{Identity, Result, Seq};

/// The findings and actions of a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairReport {
    /// The report on the directory before the repair.
    pub before: Report,
    /// The actions, in order.
    pub actions: Vec<Action>,
    /// The dropped changes, as far as their keys are known. Without a hint file, the keys come
    /// from the damaged bytes, so some can be wrong or missing.
    pub lost_changes: Vec<LostChange>,
}

/// A write or a deletion that a repair has dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostChange {
    /// The changed key.
    pub key: Bytes,
    /// The position of the change's batch. A later change of the key makes the loss harmless.
    pub seq: Seq,
}

impl RepairReport {
    /// Returns the findings that caused bytes of the log to be dropped.
    pub fn dropped(&self) -> impl Iterator<Item = &Finding> {
        use FindingKind::{FooterMissing, Frames, HeaderLost, SegmentMissing, TornTail, Value};
        let findings = self.before.findings.iter();
        findings.filter(|finding| {
            matches!(
                finding.kind,
                SegmentMissing | HeaderLost | Frames | Value | FooterMissing | TornTail
            )
        })
    }
}

/// One step of a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// The identity file was written again.
    Identity {
        /// Path of the identity file.
        path: PathBuf,
    },
    /// An empty segment was added, so that the log continues there and not in a file that a backup
    /// may share.
    NewSegment {
        /// Path of the new segment.
        path: PathBuf,
    },
    /// The intact records of a segment were moved to a new file of the same name.
    Rebuilt {
        /// Path of the segment.
        path: PathBuf,
        /// New path of the damaged file.
        kept: PathBuf,
        /// Records in the new file.
        records: u64,
    },
    /// A segment in which no frame can be checked was renamed.
    SetAside {
        /// Old path of the segment.
        path: PathBuf,
        /// New path of the segment.
        kept: PathBuf,
    },
    /// A torn tail was cut off.
    Cut {
        /// Path of the segment.
        path: PathBuf,
        /// New length of the file in bytes.
        len: u64,
    },
    /// The list of segments was emptied; the engine writes a new one by itself.
    ListCleared {
        /// Path of the list.
        path: PathBuf,
    },
    /// A hint file was removed; the engine writes a new one by itself.
    HintRemoved {
        /// Path of the hint file.
        path: PathBuf,
    },
}

/// Repairs the directory `dir`, which must not be open.
///
/// # Errors
/// As [`super::verify`]; [`crate::Error::DiskFull`] and other I/O errors, after which the repair
/// can be run again.
pub fn repair(
    dir: &Path,
    files: &Arc<dyn FileSystem>,
    progress: &mut dyn FnMut(Progress),
) -> Result<RepairReport> {
    let Inspection {
        report,
        remedies,
        identity_is_sound,
        lock,
    } = inspect(dir, &**files, Access::Write, progress)?;
    let mut repairer = Repairer {
        dir,
        files,
        entropy: Options::default().entropy,
        actions: Vec::new(),
        lost_changes: Vec::new(),
    };

    if !identity_is_sound {
        repairer.write_identity()?;
    }
    if let Some(id) = next_log_segment(&report, &remedies) {
        repairer.add_segment(id)?;
    }

    // A segment must be off the list before it is set aside.
    let is_list_damaged = segment_list::read(&**files, dir)?.is_none();
    if is_list_damaged || lacks_segments(&report) || remedies.contains(&Remedy::SetAside) {
        repairer.clear_list()?;
    }

    for (segment, remedy) in report.segments.iter().zip(&remedies) {
        let path = &segment.path;
        match *remedy {
            Remedy::Keep => {}
            Remedy::DropHint => repairer.remove_hint(path)?,
            Remedy::Cut(len) => repairer.cut(path, len)?,
            Remedy::Rebuild { header, until } => repairer.rebuild(path, header, until)?,
            Remedy::SetAside => repairer.set_aside(path)?,
        }
    }

    drop(lock);
    Ok(RepairReport {
        actions: repairer.actions,
        lost_changes: repairer.lost_changes,
        before: report,
    })
}

fn lacks_segments(report: &Report) -> bool {
    report
        .findings
        .iter()
        .any(|finding| finding.kind == FindingKind::SegmentMissing)
}

/// Returns the id of an empty segment that must be added because the log's last segment is about to
/// be removed. Without it the next open would append to an older segment, whose file a checkpoint
/// may share by hard link.
fn next_log_segment(report: &Report, remedies: &[Remedy]) -> Option<u32> {
    let mut segments = report.segments.iter().zip(remedies).rev();
    let (_, remedy) = segments.find(|(segment, _)| segment.kind != Some(SegmentKind::Compacted))?;
    let is_removed =
        lacks_segments(report) || matches!(remedy, Remedy::Rebuild { .. } | Remedy::SetAside);
    let last = report.segments.last()?.id;
    is_removed.then_some(last.saturating_add(1))
}

struct Repairer<'a> {
    dir: &'a Path,
    files: &'a Arc<dyn FileSystem>,
    /// The source of the salts of new segments.
    entropy: u64,
    actions: Vec<Action>,
    lost_changes: Vec<LostChange>,
}

impl Repairer<'_> {
    fn write_identity(&mut self) -> Result<()> {
        let path = Identity::path(self.dir);
        IDENTITY.record(&**self.files, self.dir)?;
        self.actions.push(Action::Identity { path });
        Ok(())
    }

    fn add_segment(&mut self, id: u32) -> Result<()> {
        let path = segment::segment_path(self.dir, id);
        let len = HEADER_LEN as u64;
        Segment::create_log(&**self.files, self.dir, id, self.entropy, len, len)?;
        self.actions.push(Action::NewSegment { path });
        Ok(())
    }

    fn clear_list(&mut self) -> Result<()> {
        segment_list::clear(&**self.files, self.dir)?;
        let path = segment_list::path(self.dir);
        self.actions.push(Action::ListCleared { path });
        Ok(())
    }

    fn remove_hint(&mut self, segment: &Path) -> Result<()> {
        let path = hint_path(segment);
        if !self.files.exists(&path)? {
            return Ok(());
        }

        self.files.remove(&path)?;
        self.files.sync_dir(self.dir)?;
        self.actions.push(Action::HintRemoved { path });
        Ok(())
    }

    fn cut(&mut self, path: &Path, len: u64) -> Result<()> {
        self.remove_hint(path)?;

        let file = self.files.open(path)?;
        file.set_len(len)?;
        file.sync_data()?;
        let path = path.to_owned();
        self.actions.push(Action::Cut { path, len });
        Ok(())
    }

    fn rebuild(&mut self, path: &Path, header: Header, until: u64) -> Result<()> {
        let kept = self.damaged_path(path)?;
        let (bytes, _) = read_readable(&**self.files, path)?;
        let hint = read_hint(&**self.files, path)?;
        let hint = hint.and_then(|hint| Hint::decode(hint, &header, bytes.len() as u64));

        // A repair reserves no disk space.
        let reserve = Reserve::open(self.files, self.dir, 0);
        let len = bytes.len() as u64;
        let mut output =
            Output::create(self.files, &reserve, self.dir, header.id, self.entropy, len)?;

        let push = |record: &Record<'_>| output.push(record).map(drop);
        let lost = &mut self.lost_changes;
        let salvaged = match &hint {
            Some(hint) => salvage_listed(&bytes, hint, push, lost),
            None => salvage_frames(&bytes, &header, until, push, lost),
        };
        let records = match salvaged.and_then(|records| self.keep(path, &kept).map(|()| records)) {
            Ok(records) => records,
            Err(error) => {
                output.abandon();
                return Err(error);
            }
        };
        output.replace_old()?;

        self.actions.push(Action::Rebuilt {
            path: path.to_owned(),
            kept,
            records,
        });
        Ok(())
    }

    /// Gives the damaged file `path` the second name `kept`, so that a file named `path` exists at
    /// every moment of the repair.
    fn keep(&self, path: &Path, kept: &Path) -> Result<()> {
        if self.files.hard_link(path, kept).is_err() {
            // The file system has no hard links: copy the file.
            self.files.write_durably(kept, &self.files.read(path)?)?;
        }
        self.files.sync_dir(self.dir)
    }

    fn set_aside(&mut self, path: &Path) -> Result<()> {
        let kept = self.damaged_path(path)?;
        self.remove_hint(path)?;
        self.files.rename(path, &kept)?;
        self.files.sync_dir(self.dir)?;
        self.actions.push(Action::SetAside {
            path: path.to_owned(),
            kept,
        });
        Ok(())
    }

    /// Returns an unused name for the damaged file.
    fn damaged_path(&self, path: &Path) -> Result<PathBuf> {
        let mut number = 1;
        loop {
            let suffix = match number {
                1 => "segment.damaged".to_owned(),
                _ => format!("segment.damaged-{number}"),
            };
            let kept = path.with_extension(suffix);
            if !self.files.exists(&kept)? {
                return Ok(kept);
            }
            number += 1;
        }
    }
}

/// Returns the report on a dropped `record`; `None` for a range deletion, which names no key.
fn loss_of(record: &Record<'_>) -> Option<LostChange> {
    match record.change {
        Change::Put { key, .. } | Change::Delete { key } => Some(LostChange {
            key: Bytes::copy_from_slice(key),
            seq: record.seq,
        }),
        Change::DeleteRange { .. } => None,
    }
}

/// Returns a copy of a segment in which the values of damaged frames match their checksums.
///
/// A frame of the copy is valid again if the damage was confined to its puts' keys, values and
/// checksums, which vouches for its other records. This works because frames and values use the
/// same CRC: all byte strings of one length that end with their own CRC have the same effect on
/// the CRC around them.
fn mask_damaged_values(bytes: &[u8], header: &Header, until: u64) -> Vec<u8> {
    let mut masked = bytes.to_vec();
    for placed in guess_records(bytes, header, until) {
        if let Change::Put { key, value } = placed.record.change {
            let end = placed.value_offset as usize + value.len();
            masked[end..end + CHECK_LEN].copy_from_slice(&value_check(key, value).to_le_bytes());
        }
    }
    masked
}

/// Returns the records in the damaged frames below the offset `until`. Reads each gap between the
/// intact frames as one frame, as far as this is possible.
fn guess_records<'a>(bytes: &'a [u8], header: &Header, until: u64) -> Vec<PlacedRecord<'a>> {
    let kind = match header.kind {
        SegmentKind::Log => FrameKind::Batch,
        SegmentKind::Compacted => FrameKind::Moved,
    };

    let mut records = Vec::new();
    let mut read_gap = |start: usize, end: usize, seq: Seq| {
        let frame = Frame {
            kind,
            seq,
            durable: 0,
            count: u32::MAX,
            offset: start as u64,
            payload: bytes.get(start + FRAME_LEN..end).unwrap_or_default(),
        };
        records.extend(frame.records().map_while(std::result::Result::ok));
    };

    let mut end = HEADER_LEN;
    segment::scan(bytes, header, AtDamage::Continue, |frame| {
        if frame.offset < until {
            // A footer has the position of the last batch itself.
            let seq = frame
                .seq
                .saturating_sub(u64::from(frame.kind == FrameKind::Batch));
            read_gap(end, frame.offset as usize, seq);
            end = frame.offset as usize + frame.frame_len();
        }
    });
    read_gap(end, bytes.len().min(until as usize), Seq::MAX);
    records
}

/// Calls `push` for each record that `hint` lists, except for damaged values, which it adds to
/// `lost`. Returns the number of pushed records.
fn salvage_listed(
    bytes: &[u8],
    hint: &Hint,
    mut push: impl FnMut(&Record<'_>) -> Result<()>,
    lost: &mut Vec<LostChange>,
) -> Result<u64> {
    let key_records = hint.records().filter_map(|listed| {
        let key = listed.key;
        let seq = listed.version.seq;
        let offset = listed.version.offset;
        let change = match listed.version.value_len() {
            None => Change::Delete { key },
            Some(len) => {
                let start = offset as usize;
                let is_sound = |value: &&[u8]| value_is_sound(bytes, offset.into(), key, value);
                let Some(value) = bytes.get(start..start + len).filter(is_sound) else {
                    let key = Bytes::copy_from_slice(key);
                    lost.push(LostChange { key, seq });
                    return None;
                };
                Change::Put { key, value }
            }
        };
        Some((offset, Record { seq, change }))
    });

    let range_records = hint.ranges.iter().map(|listed| {
        let seq = listed.seq;
        let change = Change::DeleteRange {
            range: listed.range.clone(),
        };
        (listed.offset, Record { seq, change })
    });

    let mut records: Vec<_> = key_records.chain(range_records).collect();
    // Keep the order of the file: it decides between the changes of one batch.
    records.sort_by_key(|&(offset, _)| offset);
    for (_, record) in &records {
        push(record)?;
    }
    Ok(records.len() as u64)
}

/// Works like [`salvage_listed`] without a hint file, for the frames below the offset `until`.
fn salvage_frames(
    bytes: &[u8],
    header: &Header,
    until: u64,
    mut push: impl FnMut(&Record<'_>) -> Result<()>,
    lost: &mut Vec<LostChange>,
) -> Result<u64> {
    let masked = mask_damaged_values(bytes, header, until);
    for placed in guess_records(&masked, header, until) {
        lost.extend(loss_of(&placed.record));
    }

    let mut records = 0;
    let mut outcome = Ok(());
    segment::scan(&masked, header, AtDamage::Continue, |frame| {
        if frame.offset >= until {
            return;
        }

        for placed in frame.records().map_while(std::result::Result::ok) {
            // Only the original bytes show which values are damaged.
            let sound = match placed.record.change {
                Change::Put { key, value } => {
                    value_is_sound(bytes, placed.value_offset, key, value)
                }
                Change::Delete { .. } | Change::DeleteRange { .. } => true,
            };
            if !sound {
                lost.extend(loss_of(&placed.record));
            } else if outcome.is_ok() {
                outcome = push(&placed.record);
                records += 1;
            }
        }
    });
    outcome.map(|()| records)
}
