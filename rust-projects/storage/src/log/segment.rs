//! The header of a segment, the name of its file, and its creation.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Layout;
use super::frame::{put_at, u32_at, u64_at};
use crate::file::{self, File, FileSystem};
use crate::{Error, Result};

/// Length of a segment's header in bytes.
pub const HEADER_LEN: usize = 32;
/// Disk space for a segment that has little data, in bytes.
const FIRST_STEP_BYTES: u64 = 4 << 20;

/// The header of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentHeader {
    /// Purpose of the segment, one of [`Layout::segment_kinds`].
    pub kind: u8,
    /// The segment's number, as in its file name.
    pub id: u32,
    /// Random number that goes into every checksum of the segment.
    pub salt: u64,
}

impl SegmentHeader {
    // The offsets of the fields that follow the magic bytes.
    const KIND_AT: usize = 7;
    const FORMAT_AT: usize = 8;
    pub(crate) const ID_AT: usize = 12;
    const SALT_AT: usize = 16;
    const CHECK_AT: usize = 28;

    /// Encodes the header.
    pub fn encode(&self, layout: &Layout) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        put_at(&mut bytes, 0, layout.magic);
        bytes[Self::KIND_AT] = self.kind;
        put_at(&mut bytes, Self::FORMAT_AT, layout.format.to_le_bytes());
        put_at(&mut bytes, Self::ID_AT, self.id.to_le_bytes());
        put_at(&mut bytes, Self::SALT_AT, self.salt.to_le_bytes());

        let check = crc32fast::hash(&bytes[..Self::CHECK_AT]);
        put_at(&mut bytes, Self::CHECK_AT, check.to_le_bytes());
        bytes
    }

    /// Decodes and checks a header.
    ///
    /// # Errors
    /// A description of the field that is invalid.
    pub fn decode(bytes: &[u8], layout: &Layout) -> std::result::Result<Self, String> {
        let bytes = bytes
            .first_chunk::<HEADER_LEN>()
            .ok_or("the segment is shorter than its header")?;
        if !bytes.starts_with(&layout.magic) {
            return Err(format!("this is not a segment of {}", layout.owner));
        }
        if u32_at(bytes, Self::CHECK_AT) != crc32fast::hash(&bytes[..Self::CHECK_AT]) {
            return Err("the header's checksum does not match".into());
        }

        let format = u32_at(bytes, Self::FORMAT_AT);
        if format > layout.format {
            return Err(format!(
                "the segment has format {format}, but this program supports only formats up to {}: use a newer version",
                layout.format
            ));
        }

        let kind = bytes[Self::KIND_AT];
        if !layout.segment_kinds.contains(&kind) {
            return Err(format!("unknown segment kind {kind}"));
        }
        Ok(Self {
            kind,
            id: u32_at(bytes, Self::ID_AT),
            salt: u64_at(bytes, Self::SALT_AT),
        })
    }
}

/// Creates a segment in `dir` under its final name. Header and `capacity` bytes of reserved space
/// are durable before the name exists.
///
/// # Errors
/// [`crate::Error::DiskFull`], after which the segment takes no space; other I/O errors, after
/// which the segment may or may not exist.
pub fn create_segment(
    files: &dyn FileSystem,
    dir: &Path,
    layout: &Layout,
    header: SegmentHeader,
    capacity: u64,
) -> Result<Arc<dyn File>> {
    let path = segment_path(dir, header.id);
    let temporary = temporary_path(&path);
    let attempt = || -> Result<Arc<dyn File>> {
        let file = files.create(&temporary)?;
        file.allocate(capacity)?;
        file.write_all_at(&header.encode(layout), 0)?;
        file.sync_data()?;
        files.rename(&temporary, &path)?;
        files.sync_dir(dir)?;
        // Open the file again, so that error messages contain its final name.
        files.open(&path)
    };

    attempt().inspect_err(|_| {
        // Free the space immediately. If this fails, the next open removes the temporary file.
        let _ = files.remove(&temporary);
        // Remove the segment too: without a footer it would be reported as damaged once later
        // segments have frames.
        let _ = files.remove(&path);
    })
}

/// Returns the size of segments in `dir`, in bytes: `wanted`, or less on a small disk. Space is
/// freed in whole segments, so a segment takes at most 1/64 of the disk, unless that is less than 2
/// MiB.
pub fn fit_segment_bytes(files: &dyn FileSystem, dir: &Path, wanted: u64) -> u64 {
    wanted.min((files.space(dir).total / 64).max(2 << 20))
}

/// Allocates the first `needed` bytes of a segment and, if the disk has the space, some more for
/// the next writes, up to `segment_bytes`. Returns the number of allocated bytes. A write to these
/// bytes cannot meet a full disk.
///
/// # Errors
/// I/O errors; [`Error::DiskFull`].
pub fn allocate_ahead(file: &dyn File, needed: u64, segment_bytes: u64) -> Result<u64> {
    // Each step adds an extent to the file. ext4 keeps four extents in the inode; with more, each
    // sync writes another block. So take only two steps, unless space is scarce.
    let free = file.free_space();
    let small_step = (needed / 2).max(1 << 20);
    let is_plentiful = free / 16 >= segment_bytes;
    let ahead = if is_plentiful && needed <= FIRST_STEP_BYTES {
        FIRST_STEP_BYTES
    } else if is_plentiful {
        segment_bytes
    } else if free == 0 {
        // The free space is unknown, or there is none to take.
        needed + small_step
    } else {
        // Other files need the last free space too.
        needed + small_step.min(free / 8)
    };

    let ahead = ahead.min(segment_bytes).max(needed);
    match file.allocate(ahead) {
        Err(Error::DiskFull { .. }) if needed < ahead => file.allocate(needed).map(|()| needed),
        allocated => allocated.map(|()| ahead),
    }
}

/// Replaces the file of a segment by a durable copy, and returns the copy. Recovery calls this for
/// a segment that was possibly not closed cleanly.
///
/// Reads do not show what the disk holds: after a failed sync Linux keeps the lost bytes in its
/// page cache as if they were saved, and later syncs of that file do not write them.
///
/// On a full disk the file stays as it is, and the operating system is asked to read it from the
/// disk again.
///
/// # Errors
/// I/O errors. The segment's content is the same afterwards. If only the last sync of the directory
/// failed, the segment is already the new file, but after a power cut it may be the old one again.
pub fn save_segment(files: &dyn FileSystem, path: &Path) -> Result<Arc<dyn File>> {
    let file = files.open(path)?;
    let temporary = temporary_path(path);
    let copy = || -> Result<()> {
        let len = file.len()?;
        let target = files.create(&temporary)?;
        target.allocate(len)?;
        file::copy(&*file, &*target, len)?;
        target.sync_data()
    };

    match copy() {
        Ok(()) => {
            files.rename(&temporary, path)?;
            files.sync_dir(path.parent().unwrap_or(Path::new(".")))?;
            files.open(path)
        }
        Err(Error::DiskFull { .. }) => {
            let _ = files.remove(&temporary);
            file.sync_data()?;
            file.drop_cache();
            Ok(file)
        }
        Err(error) => Err(error),
    }
}

/// Returns the path of segment `id`: `<dir>/<id>.segment`.
pub fn segment_path(dir: &Path, id: u32) -> PathBuf {
    dir.join(format!("{id:010}.segment"))
}

/// Returns the path that a segment has until it is complete.
pub fn temporary_path(path: &Path) -> PathBuf {
    path.with_extension("segment-new")
}

/// Returns the id in a segment's file name; `None` for other files.
pub fn segment_id(path: &Path) -> Option<u32> {
    if path.extension()? != "segment" {
        return None;
    }
    let stem = path.file_stem()?.to_str()?;
    stem.parse().ok().filter(|id| format!("{id:010}") == stem)
}

/// Returns whether `path` has the name of an unfinished segment or hint file.
pub fn is_temporary(path: &Path) -> bool {
    let is_numbered = segment_id(&path.with_extension("segment")).is_some();
    is_numbered
        && path
            .extension()
            .is_some_and(|found| found == "segment-new" || found == "tmp")
}

/// Computes the salt of segment `id`: the finaliser of splitmix64 (Steele, Lea, Flood, OOPSLA 2014)
/// over `entropy` and `id`.
pub fn salt(entropy: u64, id: u32) -> u64 {
    let mut z = entropy.wrapping_add(u64::from(id).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
