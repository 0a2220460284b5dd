//! A segment that compaction, repair or a loader writes. Before the file gets its final name, it is
//! complete and synced, and has a hint file if there is enough disk space.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::format::{
    FRAME_LEN, FrameKind, FrameWriter, HEADER_LEN, Header, Record, SegmentKind, record_len,
};
use super::hint::write_hint;
use super::reserve::{Purpose, Reserve};
use super::segment::{Segment, segment_path, temporary_path};
use crate::file::{File, FileSystem};
use crate::log::salt;
use crate::{Result, Seq};

/// Approximate size of a frame, in bytes.
const FRAME_BYTES: usize = 256 << 10;

/// Compaction syncs its output each time it has written this number of bytes. One sync of the whole
/// segment would delay the syncs of the log by a third of a second.
const SYNC_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct Output {
    pub(super) header: Header,
    files: Arc<dyn FileSystem>,
    reserve: Arc<Reserve>,
    dir: PathBuf,
    path: PathBuf,
    file: Arc<dyn File>,
    frame: FrameWriter,
    /// Offset of the current frame.
    start: u64,
    /// Offset up to which the file is synced.
    synced: u64,
    /// Number of bytes that are written between two syncs.
    pub(super) sync_bytes: u64,
    seq: Seq,
    capacity: u64,
    /// Total length of the records in bytes, as computed by [`record_len`].
    record_bytes: u64,
}

impl Output {
    /// Creates segment `id` with `capacity` bytes reserved.
    pub(super) fn create(
        files: &Arc<dyn FileSystem>,
        reserve: &Arc<Reserve>,
        dir: &Path,
        id: u32,
        entropy: u64,
        capacity: u64,
    ) -> Result<Self> {
        let header = Header {
            kind: SegmentKind::Compacted,
            id,
            salt: salt(entropy, id),
        };

        let path = segment_path(dir, id);
        let temporary = temporary_path(&path);
        let file = files.create(&temporary)?;
        let begun = file
            .allocate(capacity)
            .and_then(|()| file.write_all_at(&header.encode(), 0));
        if let Err(error) = begun {
            let _ = files.remove(&temporary);
            return Err(error);
        }

        Ok(Self {
            header,
            files: Arc::clone(files),
            reserve: Arc::clone(reserve),
            dir: dir.to_owned(),
            path,
            file,
            frame: FrameWriter::new(Vec::new(), FrameKind::Moved),
            start: HEADER_LEN as u64,
            synced: 0,
            sync_bytes: SYNC_BYTES,
            seq: 0,
            capacity,
            record_bytes: 0,
        })
    }

    /// Appends a record and returns the offset of its value.
    pub(super) fn push(&mut self, record: &Record<'_>) -> Result<u32> {
        if self.frame.frame_len() >= FRAME_BYTES {
            self.end_frame()?;
        }

        let offset = self.start + self.frame.push(record) as u64;
        self.seq = self.seq.max(record.seq);
        self.record_bytes += record_len(&record.change);
        Ok(offset as u32)
    }

    fn end_frame(&mut self) -> Result<()> {
        let frame = std::mem::replace(
            &mut self.frame,
            FrameWriter::new(Vec::new(), FrameKind::Moved),
        );
        if frame.count() == 0 {
            return Ok(());
        }

        let bytes = frame.finish(self.header.salt, self.start, self.seq, HEADER_LEN as u64);
        // Frame headers, batch numbers and the footer need more space than was allocated for
        // the records.
        let end = self.start + (bytes.len() + FRAME_LEN) as u64;
        if end > self.capacity {
            self.reserve
                .retry(Purpose::Compaction, || self.file.allocate(end))?;
        }

        self.file.write_all_at(&bytes, self.start)?;
        self.start += bytes.len() as u64;
        if self.start - self.synced >= self.sync_bytes {
            self.file.sync_data()?;
            self.synced = self.start;
        }

        self.frame = FrameWriter::new(bytes, FrameKind::Moved);
        Ok(())
    }

    /// Completes the segment and makes it durable, with a hint file if the disk-space reserve is
    /// still allocated. The caller must then call [`Output::rename_into_place`].
    pub(super) fn finish(&mut self) -> Result<Segment> {
        let finished = self.seal().and_then(|segment| self.add_hint(segment));
        finished.inspect_err(|_| self.remove_file())
    }

    /// Completes the segment, and lets it replace the segment with the same number. Keeps the old
    /// hint file until then, because a repair that is interrupted needs it again.
    pub(super) fn replace_old(mut self) -> Result<()> {
        let segment = self.seal().inspect_err(|_| self.remove_file())?;
        self.rename_into_place()?;
        self.add_hint(segment).map(drop)
    }

    fn seal(&mut self) -> Result<Segment> {
        self.end_frame()?;
        let file = Arc::clone(&self.file);
        let segment = Segment::new(
            self.header,
            self.path.clone(),
            file,
            self.capacity,
            self.start,
        );
        segment.seal(self.seq)?;

        // Keys may have been overwritten or deleted since the space for their records was
        // allocated.
        segment.allocated.store(self.capacity, Ordering::Relaxed);
        segment.free_unused_space();
        Ok(segment)
    }

    fn add_hint(&self, segment: Segment) -> Result<Segment> {
        // This also checks that the whole segment can be read, before compaction removes the
        // segments from which its records were copied.
        let hinted = write_hint(&*self.files, &segment, &self.reserve)?;
        segment.set_record_bytes(self.record_bytes);
        segment.hinted.store(hinted, Ordering::Relaxed);
        Ok(segment)
    }

    /// Gives the finished segment its final name, durably. After an error, the segment may or may
    /// not exist at the next open.
    pub(super) fn rename_into_place(&self) -> Result<()> {
        self.files.rename(&temporary_path(&self.path), &self.path)?;
        self.files.sync_dir(&self.dir)
    }

    /// Cancels the output and removes its file.
    pub(super) fn abandon(self) {
        self.remove_file();
    }

    fn remove_file(&self) {
        let _ = self.files.remove(&temporary_path(&self.path));
    }
}
