//! The files of the log: creates, writes and reads segments.

use std::path::PathBuf;
use std::sync::Arc;

use storage::file::{File, FileSystem};
use storage::log::{
    self, FRAME_LEN, HEADER_LEN, Piece, Pieces, SegmentHeader, Syncs, Zeros, segment_id,
    segment_path,
};

use crate::record::{Content, LAYOUT, SEGMENT, decode};
use crate::{Options, Result};

/// Disk space that a new segment reserves, unless a full segment is smaller.
const INITIAL_BYTES: u64 = 64 << 10;

/// The directory of the segments.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) files: Arc<dyn FileSystem>,
    pub(crate) path: PathBuf,
    pub(crate) options: Options,
}

/// A segment file found when the log is opened.
#[derive(Debug)]
pub(crate) struct SegmentFile {
    pub(crate) id: u32,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
    pub(crate) len: u64,
    /// The header, or a description of what is invalid in it.
    pub(crate) header: std::result::Result<SegmentHeader, String>,
}

impl Directory {
    /// Returns the disk space that is allocated for an empty segment, in bytes.
    pub(crate) fn initial_bytes(&self) -> u64 {
        self.options.segment_bytes.min(INITIAL_BYTES)
    }

    /// Creates a segment file with room for at least `needed` bytes. The file survives a power
    /// failure once this function has returned.
    pub(crate) fn create(&self, id: u32, needed: u64) -> storage::Result<Segment> {
        let capacity = needed.max(self.initial_bytes());
        let header = SegmentHeader {
            kind: SEGMENT,
            id,
            salt: log::salt(self.options.entropy, id),
        };
        let file = log::create_segment(&*self.files, &self.path, &LAYOUT, header, capacity)?;
        Ok(Segment::new(header, file, HEADER_LEN as u64, capacity))
    }

    /// Removes the temporary files that remain when the creation of a segment is interrupted.
    /// Returns the segments, sorted by id.
    pub(crate) fn list(&self) -> Result<Vec<SegmentFile>> {
        let mut found = Vec::new();
        for path in self.files.list(&self.path)? {
            if log::is_temporary(&path) {
                self.files.remove(&path)?;
            } else if let Some(id) = segment_id(&path) {
                found.push(self.open_segment(id, path)?);
            }
        }

        // Sync the directory, because an earlier process may have created files and ended before it
        // synced the directory.
        self.files.sync_dir(&self.path)?;
        found.sort_by_key(|segment| segment.id);
        Ok(found)
    }

    fn open_segment(&self, id: u32, path: PathBuf) -> Result<SegmentFile> {
        let file = self.files.open(&path)?;
        let len = file.len()?;
        let mut bytes = vec![0; len.min(HEADER_LEN as u64) as usize];
        file.read_exact_at(&mut bytes, 0)?;

        let header = SegmentHeader::decode(&bytes, &LAYOUT).and_then(|header| {
            if header.id == id {
                return Ok(header);
            }
            Err(format!(
                "the header has segment number {}, but the file name has {id}",
                header.id
            ))
        });

        Ok(SegmentFile {
            id,
            path,
            file,
            len,
            header,
        })
    }

    pub(crate) fn segment_path(&self, id: u32) -> PathBuf {
        segment_path(&self.path, id)
    }

    /// Removes a segment and makes the removal durable. If removals reached the disk out of order,
    /// a missing segment would look like damage.
    pub(crate) fn remove(&self, id: u32) -> storage::Result<()> {
        self.files.remove(&self.segment_path(id))?;
        self.files.sync_dir(&self.path)
    }
}

/// A segment to which the log no longer appends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Closed {
    pub(crate) id: u32,
    pub(crate) len: u64,
}

/// A segment to which the log can append.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) header: SegmentHeader,
    file: Arc<dyn File>,
    /// Offset of the next frame.
    pub(crate) position: u64,
    pub(crate) syncs: Arc<Syncs>,
    /// `None` before this log's first write to the segment.
    zeros: Option<Zeros>,
    /// Bytes reserved on the disk.
    capacity: u64,
    /// True if the last frame is a durable footer.
    sealed: bool,
}

impl Segment {
    /// Opens a segment whose first `position` bytes are durable.
    pub(crate) fn new(
        header: SegmentHeader,
        file: Arc<dyn File>,
        position: u64,
        capacity: u64,
    ) -> Self {
        Self {
            header,
            syncs: Arc::new(Syncs::new(Arc::clone(&file), position)),
            zeros: None,
            file,
            position,
            capacity,
            sealed: false,
        }
    }

    /// Sets whether the last frame is a footer.
    pub(crate) fn with_footer(self, sealed: bool) -> Self {
        Self { sealed, ..self }
    }

    pub(crate) fn id(&self) -> u32 {
        self.header.id
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.position == HEADER_LEN as u64
    }

    pub(crate) fn close(&self) -> Closed {
        Closed {
            id: self.id(),
            len: self.position,
        }
    }

    /// Returns whether a frame of `len` bytes fits, with a footer after it.
    pub(crate) fn has_room(&self, len: usize) -> bool {
        self.position + (len + FRAME_LEN) as u64 <= self.capacity
    }

    /// Reserves disk blocks up to `capacity`.
    pub(crate) fn reserve(&mut self, capacity: u64) -> storage::Result<()> {
        if self.capacity < capacity {
            self.file.allocate(capacity)?;
            self.capacity = capacity;
        }
        Ok(())
    }

    /// Reserves room for a frame of `len` bytes. Returns false if the segment would exceed
    /// `segment_bytes`, or if the disk is full.
    pub(crate) fn extend(&mut self, len: usize, segment_bytes: u64) -> storage::Result<bool> {
        let needed = self.position + (len + FRAME_LEN) as u64;
        if self.capacity < needed && needed <= segment_bytes {
            match log::allocate_ahead(&*self.file, needed, segment_bytes) {
                Err(storage::Error::DiskFull { .. }) => {}
                allocated => self.capacity = allocated?,
            }
        }
        Ok(self.has_room(len))
    }

    /// Reserves room for the footer. A segment that was opened on a full disk may lack it.
    pub(crate) fn reserve_footer(&mut self) -> storage::Result<()> {
        if self.sealed {
            return Ok(());
        }
        self.reserve(self.position + FRAME_LEN as u64)
    }

    /// Appends a frame with this number of `entries`.
    pub(crate) fn append(
        &mut self,
        frame: &[u8],
        entries: usize,
        directory: &Directory,
    ) -> storage::Result<()> {
        let zeros = self.zeros.get_or_insert_with(|| {
            let path = directory.segment_path(self.header.id);
            self.syncs.allow_overlap(&*directory.files, &path);
            Zeros::default()
        });

        self.sealed = false;
        self.file.write_all_at(frame, self.position)?;
        self.position += frame.len() as u64;
        zeros.refill(&*self.file, entries, self.position, self.capacity)
    }

    pub(crate) fn sync(&self) -> storage::Result<()> {
        self.syncs.sync(self.position).map(drop)
    }

    /// Ends the segment with a durable footer.
    pub(crate) fn seal(&mut self, seq: u64) -> storage::Result<()> {
        if self.sealed {
            return Ok(());
        }

        // The footer states that everything before it is durable, so sync that first.
        self.sync()?;
        let footer = log::footer(self.header.salt, self.position, seq);
        let end = self.position + footer.len() as u64;
        if let Some(zeros) = &mut self.zeros {
            zeros.cut(&*self.file, end)?;
        }
        self.file.write_all_at(&footer, self.position)?;
        self.position = end;
        self.sync()?;
        self.sealed = true;
        Ok(())
    }
}

/// A part of a segment: an intact frame, or damaged bytes.
pub(crate) type Part<'a> = Piece<'a, Content>;

/// Decodes the parts of a segment. Also returns the highest offset that one of its frames records
/// as durable.
pub(crate) fn scan(bytes: &[u8], salt: u64) -> (Vec<Part<'_>>, u64) {
    let parts: Vec<_> = Pieces::new(bytes, &LAYOUT, salt, decode).collect();
    let durable = parts.iter().map(|part| match part {
        Piece::Frame { raw, .. } => raw.head.durable,
        Piece::Bad { .. } => 0,
    });
    let durable = durable.max().unwrap_or(0).max(HEADER_LEN as u64);
    (parts, durable)
}
