//! Fills a new data directory without building its index.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::{Change, HEADER_LEN, Record, put_len};
use super::index::entry_bytes;
use super::output::Output;
use super::reserve::{Purpose, Reserve};
use super::segment::Segment;
use super::{Options, claim};
use crate::file::DirLock;
use crate::{Result, Seq};

/// The position of all loaded pairs.
const LOADED_SEQ: Seq = 1;
/// Maximum number of pairs in a segment. Compaction keeps their keys in memory, and the engine may
/// be opened with less memory than the loader has.
const MAX_SEGMENT_PAIRS: u64 = 1 << 16;
/// Number of bytes between two syncs. Each sync must be short even on a slow disk, because the
/// sender of a snapshot aborts a transfer that makes no progress.
const SYNC_BYTES: u64 = 8 << 20;

/// A writer of the segments of a new engine (*bulk loading*). Its memory does not depend on the
/// number of pairs, so a node can receive a snapshot while its own index fills its memory.
///
/// After [`Loader::finish`], [`LogEngine::open`](super::LogEngine::open) builds the index. Delete
/// the directory after an error or a crash, because it then has only some of the pairs.
#[derive(Debug)]
pub struct Loader {
    dir: PathBuf,
    options: Options,
    reserve: Arc<Reserve>,
    output: Option<Output>,
    /// Number of segments that were begun.
    segments: u32,
    output_pairs: u64,
    /// Length of the records in `output`, in bytes.
    output_bytes: u64,
    index_bytes: u64,
    _lock: Box<dyn DirLock>,
}

impl Loader {
    /// Begins an engine in `dir`, which must not have one.
    ///
    /// # Errors
    /// [`Error::Locked`](crate::Error::Locked); I/O errors.
    pub fn create(dir: &Path, mut options: Options) -> Result<Self> {
        let files = Arc::clone(&options.files);
        files.create_dir_all(dir)?;
        let lock = files.lock_dir(dir)?;
        claim(&*files, dir)?;

        options.fit_segments(dir);
        let reserve = options.shared_reserve.clone();
        Ok(Self {
            dir: dir.to_owned(),
            reserve: reserve.unwrap_or_else(|| Reserve::open(&files, dir, 0)),
            options,
            output: None,
            segments: 0,
            output_pairs: 0,
            output_bytes: 0,
            index_bytes: 0,
            _lock: lock,
        })
    }

    /// Adds a pair. The keys may come in any order, but each only once.
    ///
    /// # Errors
    /// The errors of [`Limits::check_put`](crate::Limits::check_put); I/O errors.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.options.limits.check_put(key.len(), value.len())?;

        let record_len = put_len(key.len(), value.len());
        if self.output_bytes + record_len > self.options.segment_bytes
            || self.output_pairs == MAX_SEGMENT_PAIRS
        {
            self.end_segment()?;
        }
        let output = match &mut self.output {
            Some(output) => output,
            None => {
                let output = self.begin_segment()?;
                self.output.insert(output)
            }
        };

        output.push(&Record {
            seq: LOADED_SEQ,
            change: Change::Put { key, value },
        })?;
        self.output_pairs += 1;
        self.output_bytes += record_len;
        self.index_bytes += entry_bytes(key.len());
        Ok(())
    }

    /// Returns the memory that the pairs so far will occupy in the index, in bytes.
    pub fn index_bytes(&self) -> u64 {
        self.index_bytes
    }

    /// Makes all pairs durable. No pair may follow. The directory stays locked until the loader is
    /// dropped.
    ///
    /// # Errors
    /// I/O errors.
    pub fn finish(&mut self) -> Result<()> {
        self.end_segment()?;

        // With a segment for its log, the engine can be opened even on a full disk.
        let Options { files, entropy, .. } = &self.options;
        let id = self.segments + 1;
        self.reserve.retry(Purpose::Essential, || {
            Segment::create_log(&**files, &self.dir, id, *entropy, HEADER_LEN as u64, 0)
        })?;
        Ok(())
    }

    fn begin_segment(&mut self) -> Result<Output> {
        self.segments += 1;
        let Options { files, entropy, .. } = &self.options;
        let mut output = self.reserve.retry(Purpose::Compaction, || {
            Output::create(files, &self.reserve, &self.dir, self.segments, *entropy, 0)
        })?;
        output.sync_bytes = SYNC_BYTES;
        Ok(output)
    }

    fn end_segment(&mut self) -> Result<()> {
        self.output_pairs = 0;
        self.output_bytes = 0;
        let Some(mut output) = self.output.take() else {
            return Ok(());
        };
        output.finish()?;
        output.rename_into_place()
    }
}
