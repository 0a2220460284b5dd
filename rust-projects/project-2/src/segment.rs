//! One file of the log. Segments are numbered from oldest to newest.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::file::{File, FileSystem};

use crate::record::{HEADER_BYTES, Header, Record};
use crate::{KvsError, Result};

/// The end of a segment's file name, which carries the format version.
const SUFFIX: &str = ".v1.bitcask";

/// The name of a compaction's output until it is complete and durable.
pub const MERGE_FILE: &str = "bitcask-merge.tmp";

/// The position of a record. Locations sort in log order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// The ID of the segment.
    pub segment: u64,
    /// The start of the record, in bytes.
    pub offset: u64,
    /// The length in bytes, including the header.
    pub len: u64,
}

/// An open segment. A clone reads the same file.
#[derive(Clone)]
pub struct Segment {
    /// The number in the file's name. The IDs of a log have no gaps.
    pub id: u64,
    /// The file's final name, even while compaction still writes it as [`MERGE_FILE`].
    pub path: PathBuf,
    /// The file, which stays readable after it is deleted.
    pub file: Arc<dyn File>,
    /// The offset at which the valid records end.
    pub len: u64,
}

impl Segment {
    /// Returns the path of the segment `id`.
    pub fn path(directory: &Path, id: u64) -> PathBuf {
        directory.join(format!("{id:010}{SUFFIX}"))
    }

    /// Returns the IDs of the segments in `directory`, oldest first.
    ///
    /// # Errors
    /// [`KvsError::UnknownVersion`]; I/O errors.
    pub fn list(files: &dyn FileSystem, directory: &Path) -> Result<Vec<u64>> {
        let parse = |path: &Path| {
            path.file_name()?
                .to_str()?
                .strip_suffix(SUFFIX)?
                .parse()
                .ok()
        };

        let mut paths = files.list(directory)?;
        paths.retain(|path| path.extension() == Path::new(SUFFIX).extension());
        paths
            .into_iter()
            .map(|path| parse(&path).ok_or(KvsError::UnknownVersion(path)))
            .collect()
    }

    /// Wraps a file that is empty, or that the caller will replay.
    pub fn new(directory: &Path, id: u64, file: Arc<dyn File>) -> Self {
        Self {
            id,
            path: Self::path(directory, id),
            file,
            len: 0,
        }
    }

    /// Appends a record, which stays in the page cache until the file is synced.
    ///
    /// # Errors
    /// I/O errors.
    pub fn append(&mut self, record: &Record) -> Result<Location> {
        let bytes = record.encode(self.len);
        self.file.write_all_at(&bytes, self.len)?;
        Ok(self.advance(bytes.len() as u64))
    }

    /// Reads a record, and verifies its checksums.
    ///
    /// # Errors
    /// [`KvsError::Corrupt`]; I/O errors.
    pub fn read(&self, location: Location) -> Result<Record> {
        let bytes = self.read_bytes(location.offset, location.len)?;
        Record::decode(&bytes, location.offset).ok_or_else(|| self.corrupt(location.offset))
    }

    /// Returns the next record of a file of `file_len` bytes, or `None` where its valid records
    /// end.
    pub(crate) fn replay_next(&mut self, file_len: u64) -> Result<Option<(Record, Location)>> {
        let offset = self.len;
        let remaining = file_len - offset;

        let header = self.read_bytes(offset, remaining.min(HEADER_BYTES as u64))?;
        let len = match Header::decode(&header, offset) {
            Some(header) if header.record_len() <= remaining => header.record_len(),
            _ => return Ok(None),
        };

        let record = Record::decode(&self.read_bytes(offset, len)?, offset);
        Ok(record.map(|record| (record, self.advance(len))))
    }

    /// Returns whether a crash can explain the invalid bytes after the replayed records.
    ///
    /// Each record is synced before the next one is written, so only the last one can be torn. If
    /// another header follows, the invalid record had been acknowledged.
    pub(crate) fn ends_in_torn_write(&self, file_len: u64) -> Result<bool> {
        let tail = self.read_bytes(self.len, file_len - self.len)?;
        let header_at = |skip: usize| Header::decode(&tail[skip..], self.len + skip as u64);

        Ok(match header_at(0) {
            Some(header) => header.record_len() >= tail.len() as u64,
            None => (1..tail.len()).all(|skip| header_at(skip).is_none()),
        })
    }

    pub(crate) fn corrupt(&self, offset: u64) -> KvsError {
        let path = self.path.clone();
        KvsError::Corrupt { path, offset }
    }

    /// Accounts for one more record of `len` bytes, and returns its location.
    fn advance(&mut self, len: u64) -> Location {
        let offset = self.len;
        self.len += len;
        Location {
            segment: self.id,
            offset,
            len,
        }
    }

    fn read_bytes(&self, offset: u64, len: u64) -> Result<Vec<u8>> {
        let mut bytes = vec![0; len as usize];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}
