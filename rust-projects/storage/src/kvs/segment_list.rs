//! The list of segments, which shows whether a segment is missing.
//!
//! A segment is added to the list after its file was created, and taken off the list before its
//! file is removed. So each listed segment exists, also after a crash. In a directory of format 8,
//! the list itself always exists.

use std::path::{Path, PathBuf};

use super::reserve::Purpose;
use super::segment::{read_readable, segment_id, segment_path};
use super::shared::EngineInner;
use crate::file::FileSystem;
use crate::identity::UPGRADED_FORMAT;
use crate::{Error, Identity, Result};

/// Describes a result of [`missing`], for error messages and reports.
pub(super) fn describe_missing(path: &Path) -> &'static str {
    match segment_id(path) {
        Some(_) => "the file is missing, although the list of segments contains it",
        None => "the list of segments is missing, so segments may be missing too",
    }
}

/// Returns the path of the list.
pub(super) fn path(dir: &Path) -> PathBuf {
    dir.join("segments.hint")
}

/// Returns the listed ids; `None` if the list is damaged. An absent list counts as empty.
pub(super) fn read(files: &dyn FileSystem, dir: &Path) -> Result<Option<Vec<u32>>> {
    if !files.exists(&path(dir))? {
        return Ok(Some(Vec::new()));
    }
    let (bytes, _) = read_readable(files, &path(dir))?;
    if bytes.is_empty() {
        return Ok(Some(Vec::new()));
    }

    match bytes.split_last_chunk() {
        Some((ids, check)) if crc32fast::hash(ids).to_le_bytes() == *check => {
            let (ids, _) = ids.as_chunks();
            Ok(Some(ids.iter().copied().map(u32::from_le_bytes).collect()))
        }
        _ => Ok(None),
    }
}

/// Returns true if the list of segments in `dir` exists, but is empty or damaged. A missing segment
/// is then not noticed.
///
/// # Errors
/// I/O errors.
pub fn has_unusable_list(files: &dyn FileSystem, dir: &Path) -> Result<bool> {
    Ok(files.exists(&path(dir))? && read(files, dir)?.is_none_or(|ids| ids.is_empty()))
}

/// Replaces the list, durably.
pub(super) fn write(files: &dyn FileSystem, dir: &Path, ids: &[u32]) -> Result<()> {
    let mut bytes: Vec<_> = ids.iter().flat_map(|id| id.to_le_bytes()).collect();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    files.write_durably(&path(dir), &bytes)
}

/// Replaces the list by an empty file, durably. This needs no disk space.
pub(super) fn clear(files: &dyn FileSystem, dir: &Path) -> Result<()> {
    files.create(&path(dir))?.sync_data()?;
    files.sync_dir(dir)
}

/// Returns the paths of the listed segments that do not exist. Returns the path of the list if the
/// list does not exist although the format of the directory requires it.
pub(super) fn missing(files: &dyn FileSystem, dir: &Path) -> Result<Vec<PathBuf>> {
    let existing = files.list(dir)?;
    let ids = read(files, dir)?.unwrap_or_default();
    let mut paths: Vec<_> = ids.into_iter().map(|id| segment_path(dir, id)).collect();
    if matches!(Identity::read(files, dir), Ok(Some(found)) if found.format >= UPGRADED_FORMAT) {
        paths.push(path(dir));
    }

    paths.retain(|path| existing.binary_search(path).is_err());
    Ok(paths)
}

impl EngineInner {
    /// Writes the list of segments if it has changed. If the disk has no space for it, empties the
    /// old list.
    pub(super) fn list_segments(&self) -> Result<()> {
        let mut listed = self.listed.lock();
        let ids: Vec<_> = self
            .segments
            .all()
            .iter()
            .map(|segment| segment.id())
            .collect();
        if *listed == ids {
            return Ok(());
        }

        self.check_poison()?;
        listed.clear();
        let files = &*self.options.files;
        let written = self
            .reserve
            .retry(Purpose::Essential, || write(files, &self.dir, &ids));
        match written {
            Ok(()) => *listed = ids,
            Err(Error::DiskFull { .. }) => clear(files, &self.dir)?,
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
