//! Detection of lost writes in the engine `fjall`.
//!
//! fjall mistakes damage in its log for the end of the log, and drops all later writes
//! without an error. So each flush stores its number twice: before the flush in the library, and
//! after the flush in the file `FLUSHES`. If the library has a lower number than the file, it has
//! lost flushed writes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::file::{File, FileSystem};
use storage::{Error, Result};

/// The file with the number of the last flush (8 bytes), and its checksum.
const FILE_NAME: &str = "FLUSHES";

/// The number of flushes since the data directory was created.
pub(crate) struct FlushCount {
    file: Arc<dyn File>,
    count: AtomicU64,
}

impl FlushCount {
    /// Compares the number that the library has `stored` with the number in the file. Ignores a
    /// damaged file.
    ///
    /// # Errors
    /// [`Error::LostWrites`]; I/O errors.
    pub(crate) fn open(files: &dyn FileSystem, dir: &Path, stored: Option<&[u8]>) -> Result<Self> {
        let path = dir.join(FILE_NAME);
        let file = if files.exists(&path)? {
            files.open(&path)?
        } else {
            files.create(&path)?
        };

        let count = stored.and_then(decode).unwrap_or(0);
        if decode(&files.read(&path)?).is_some_and(|flushed| flushed > count) {
            return Err(Error::LostWrites {
                dir: dir.to_owned(),
                file: path,
            });
        }

        let count = AtomicU64::new(count);
        Ok(Self { file, count })
    }

    /// Counts a flush. `flush` must store the given bytes in the library, and then make all writes
    /// durable. Calls must not overlap.
    pub(crate) fn count(&self, flush: impl FnOnce(&[u8]) -> Result<()>) -> Result<()> {
        let number = (self.count.fetch_add(1, Ordering::Relaxed) + 1).to_le_bytes();
        let bytes = [&number[..], &crc32fast::hash(&number).to_le_bytes()].concat();
        flush(&bytes)?;

        // The file needs no sync, and an error does no harm: an older number only detects fewer
        // losses.
        let _ = self.file.write_all_at(&bytes, 0);
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> Option<u64> {
    let (number, check) = bytes.split_first_chunk()?;
    (*check == crc32fast::hash(number).to_le_bytes()).then(|| u64::from_le_bytes(*number))
}
