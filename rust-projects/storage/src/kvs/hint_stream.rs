//! Reads the records of a hint file through a small window.
//!
//! Recovery merges the hint files of all segments. Together they are about half as large as the
//! index, so they must not all be in memory while the index is built.

use std::cmp::Ordering;
use std::ops::Range;
use std::path::PathBuf;

use super::hint::{Hint, decode_record};
use super::index::Version;
use crate::file::FileSystem;
use crate::log::Cursor;
use crate::{Error, Result};

/// The sorted records of one segment, and a position among them. Streams are ordered by their
/// current keys.
#[derive(Debug)]
pub(super) struct HintStream {
    /// The index of the segment among all segments.
    pub(super) source: usize,
    segment: u32,
    /// Number of records after the current one.
    left: u32,
    window: Vec<u8>,
    /// The place of the current key in `window`. The next record follows it.
    key: Range<usize>,
    version: Version,
    unread: Option<Unread>,
}

/// The part of a hint file that follows the window.
#[derive(Debug)]
struct Unread {
    path: PathBuf,
    offsets: Range<u64>,
    /// Number of bytes to read at a time.
    step: usize,
    /// The checksum that these bytes had when the whole file was verified.
    expected_check: u32,
    check: crc32fast::Hasher,
}

impl HintStream {
    /// Creates a stream that stands before the first record of `hint`. If the file at `path` has
    /// the same bytes, only `window_bytes` of them stay in memory.
    pub(super) fn new(
        source: usize,
        hint: &Hint,
        path: Option<PathBuf>,
        window_bytes: usize,
    ) -> Self {
        let (start, records) = hint.record_bytes();
        let kept_len = match path {
            Some(_) => records.len().min(window_bytes),
            None => records.len(),
        };
        let (window, rest) = records.split_at(kept_len);

        let unread = path.filter(|_| !rest.is_empty()).map(|path| Unread {
            path,
            offsets: (start + kept_len) as u64..(start + records.len()) as u64,
            step: window_bytes,
            expected_check: crc32fast::hash(rest),
            check: crc32fast::Hasher::new(),
        });
        Self {
            source,
            segment: hint.segment,
            left: hint.records,
            window: window.to_vec(),
            key: 0..0,
            version: Version::tombstone(0, hint.segment, 0),
            unread,
        }
    }

    /// Returns the key of the current record.
    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        &self.window[self.key.clone()]
    }

    /// Returns the version of the current record.
    pub(super) fn version(&self) -> Version {
        self.version
    }

    /// Moves to the next record. Returns false if there is none.
    #[inline]
    pub(super) fn advance(&mut self, files: &dyn FileSystem) -> Result<bool> {
        while self.left > 0 {
            let mut cursor = Cursor {
                bytes: &self.window,
                position: self.key.end,
            };
            if let Some(record) = decode_record(&mut cursor, self.segment) {
                self.key = cursor.position - record.key.len()..cursor.position;
                self.version = record.version;
                self.left -= 1;
                return Ok(true);
            }
            if !self.slide_window(files)? {
                break;
            }
        }
        Ok(false)
    }

    /// Replaces the decoded bytes of the window by the next ones of the file. Returns false at its
    /// end.
    #[cold]
    fn slide_window(&mut self, files: &dyn FileSystem) -> Result<bool> {
        let Some(unread) = &mut self.unread else {
            return Ok(false);
        };
        self.window.drain(..self.key.end);
        self.key = 0..0;

        // The window grows only for a record that is longer than half of it.
        let kept_len = self.window.len();
        let wanted = unread.step.saturating_sub(kept_len).max(kept_len);
        let len = (wanted as u64).min(unread.offsets.end - unread.offsets.start);
        self.window.resize(kept_len + len as usize, 0);

        // There can be more hint files than the process may keep open.
        let added = &mut self.window[kept_len..];
        let file = files.open_to_read(&unread.path)?;
        file.read_exact_at(added, unread.offsets.start)?;
        unread.check.update(added);
        unread.offsets.start += len;

        if let Some(unread) = self.unread.take_if(|unread| unread.offsets.is_empty())
            && unread.check.finalize() != unread.expected_check
        {
            let what = "the file has changed since its checksum was verified";
            return Err(Error::corrupt(&unread.path, 0, what));
        }
        Ok(true)
    }
}

impl Ord for HintStream {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (self.key(), self.source).cmp(&(other.key(), other.source))
    }
}

impl PartialOrd for HintStream {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for HintStream {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for HintStream {}
