//! Copies of a directory. In a copy of a running engine, sealed segments are hard-linked, and the
//! active one is copied up to a durable offset.
//!
//! The log of a copy ends with an extra segment that contains only a footer. Only the last segment
//! of a log may have a torn tail, so damage in any segment with data is then reported as damage.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::commit::CommitMode;
use super::format::{HEADER_LEN, Header, SegmentKind};
use super::hint::hint_path;
use super::report::{FindingKind, Report};
use super::segment::{Segment, is_log};
use super::segment_list;
use super::shared::EngineInner;
use super::{IDENTITY, Options};
use crate::file::{File, FileSystem};
use crate::{Error, Identity, Result, log};

/// Ends the log in a new copy of a directory, so that [`super::verify`] can later tell damage from
/// a torn tail. `report` is the report on the copy, and must be sound. The copy must not share
/// files with another directory.
///
/// # Errors
/// I/O errors, after which the copy must be deleted.
pub fn seal_copy(report: &Report, files: &dyn FileSystem) -> Result<()> {
    let mut is_ended = false;
    for segment in &report.segments {
        if segment.kind != Some(SegmentKind::Log) {
            continue;
        }
        is_ended = segment.footer && segment.records == 0;
        if !segment.footer {
            let file = files.open(&segment.path)?;
            let mut header = [0; HEADER_LEN];
            file.read_exact_at(&mut header, 0)?;
            let header =
                Header::decode(&header).map_err(|what| Error::corrupt(&segment.path, 0, what))?;

            let torn = report
                .findings
                .iter()
                .find(|found| found.kind == FindingKind::TornTail && found.path == segment.path);
            let end = torn.map_or(segment.bytes, |torn| torn.offset);
            file.set_len(end)?;
            write_footer(&*file, &header, end)?;
        }
    }

    let mut ids: Vec<_> = report.segments.iter().map(|segment| segment.id).collect();
    if !is_ended {
        add_last_segment(files, &report.dir, Options::default().entropy, &mut ids)?;
    }
    segment_list::write(files, &report.dir, &ids)
}

/// Adds a segment that contains only a footer to `dir`, and its id to the sorted `ids`.
fn add_last_segment(
    files: &dyn FileSystem,
    dir: &Path,
    entropy: u64,
    ids: &mut Vec<u32>,
) -> Result<()> {
    let id = ids.last().map_or(1, |id| id + 1);
    ids.push(id);

    let len = HEADER_LEN as u64;
    Segment::create_log(files, dir, id, entropy, len, len)?.seal(0)
}

fn write_footer(file: &dyn File, header: &Header, offset: u64) -> Result<()> {
    file.write_all_at(&log::footer(header.salt, offset, 0), offset)?;
    file.sync_data()
}

impl EngineInner {
    pub(super) fn checkpoint(&self, dir: &Path) -> Result<()> {
        let files = &*self.options.files;
        files.create_dir_all(dir)?;
        if !files.is_empty(dir)? {
            let source = std::io::Error::from(std::io::ErrorKind::DirectoryNotEmpty);
            return Err(Error::io("write a checkpoint to", dir, source));
        }

        let _checkpointing = self.checkpointing.lock();
        // Compaction must not replace segments while their files are being linked.
        let _housekeeping = self.housekeeping.lock();
        let active = Arc::clone(&self.writer.lock().active);
        self.commit(CommitMode::ForceSync)?;

        let mut ids = Vec::new();
        for segment in self.segments.all().iter() {
            if is_log(segment) && segment.id() > active.id() {
                // This segment was created after the checkpoint began.
                continue;
            }
            ids.push(segment.id());
            if segment.id() != active.id() && segment.is_sealed() {
                self.link(segment, dir)?;
            } else {
                let end = segment.synced.load(Ordering::Acquire);
                write_footer(&*self.copy(segment, dir, end)?, &segment.header, end)?;
            }
        }

        add_last_segment(files, dir, self.options.entropy, &mut ids)?;
        // This also syncs the names of the segments.
        segment_list::write(files, dir, &ids)?;

        // Write the identity file last: an interrupted copy has none, so the engine refuses to open
        // the copy.
        Identity::read(files, &self.dir)?
            .unwrap_or(IDENTITY)
            .record(files, dir)
    }

    fn link(&self, segment: &Segment, dir: &Path) -> Result<()> {
        let link = |source: &Path| {
            let target = dir.join(source.file_name().unwrap_or_default());
            self.options.files.hard_link(source, &target)
        };
        // Linking fails if the target is on another device, if the file system has no hard links,
        // or if the file was deleted while the engine has it open.
        if link(&segment.path).is_err() {
            return self.copy(segment, dir, segment.size())?.sync_data();
        }

        // The copy does not need the hint file, which may not exist yet.
        let _ = link(&hint_path(&segment.path));
        Ok(())
    }

    /// Copies the first `len` bytes of `segment` to a file of the same name in `dir`. Returns the
    /// file, not yet synced.
    fn copy(&self, segment: &Segment, dir: &Path, len: u64) -> Result<Arc<dyn File>> {
        let path = dir.join(segment.path.file_name().unwrap_or_default());
        let target = self.options.files.create(&path)?;
        segment.copy_to(&*target, len)?;
        Ok(target)
    }
}
