//! Copies of a running engine: sealed segments are hard-linked, and the active one is copied up to a durable offset.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::IDENTITY;
use super::format::HEADER_LEN;
use super::hint::hint_path;
use super::segment::{Segment, is_log, segment_id};
use super::segment_list;
use super::shared::{EngineInner, lock};
use crate::{Error, Identity, Result};

impl EngineInner {
    pub(super) fn checkpoint(&self, dir: &Path) -> Result<()> {
        let files = &*self.options.files;
        files.create_dir_all(dir)?;
        if !files.is_empty(dir)? {
            let source = std::io::Error::from(std::io::ErrorKind::DirectoryNotEmpty);
            return Err(Error::io("write a checkpoint to", dir, source));
        }
        // Compaction must not replace segments while their files are being linked.
        let _housekeeping = lock(&self.housekeeping);
        let active = Arc::clone(&lock(&self.writer).active);
        self.commit(true)?;
        for segment in self.segments.all().iter() {
            if segment.id() == active.id() {
                self.copy(segment, dir, HEADER_LEN as u64)?;
            } else if segment.is_sealed() && (!is_log(segment) || segment.id() < active.id()) {
                self.link(segment, dir)?;
            }
        }
        let ids: Vec<_> = files
            .list(dir)?
            .iter()
            .filter_map(|path| segment_id(path))
            .collect();
        // This also syncs the names of the segments.
        segment_list::write(files, dir, &ids)?;
        // Write the identity file last: an interrupted copy has none, so the engine refuses to open the copy.
        Identity::read(files, &self.dir)?
            .unwrap_or(IDENTITY)
            .record(files, dir)
    }

    fn link(&self, segment: &Segment, dir: &Path) -> Result<()> {
        let files = &*self.options.files;
        for source in [segment.path.clone(), hint_path(&segment.path)] {
            let target = dir.join(source.file_name().unwrap_or_default());
            if files.exists(&source)? && files.hard_link(&source, &target).is_err() {
                // Linking fails if the target is on another device or on a file system without hard links. Then copy
                // the segment, but not its hint file.
                if source == segment.path {
                    self.copy(segment, dir, 0)?;
                }
            }
        }
        Ok(())
    }

    /// Copies the durable part of `segment` to a file of the same name in `dir`. Copies at least `least` bytes, even if
    /// they are not known to be durable.
    fn copy(&self, segment: &Segment, dir: &Path, least: u64) -> Result<()> {
        let files = &*self.options.files;
        let end = segment.synced.load(Ordering::Acquire).max(least);
        let target = files.create(&dir.join(segment.path.file_name().unwrap_or_default()))?;
        segment.copy_to(&*target, end)?;
        target.sync_data()
    }
}
