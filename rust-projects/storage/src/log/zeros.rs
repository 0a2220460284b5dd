//! Zeros after the last frame of a segment, which the next frames overwrite.
//!
//! A write that extends a file, or that is the first one to an allocated block, changes the file's
//! metadata. A sync on ext4 or XFS then flushes the disk twice: for the data, and for the journal.
//! Over written zeros it flushes once. Recovery cuts them off like a torn tail.

use crate::file::File;
use crate::{Error, Result};

/// Number of consecutive small writes after which zeros are written. So a program that stores one
/// value writes no more than that.
const SMALL_WRITES: u64 = 8;
/// Maximum size of a small write, in bytes. Writing more twice takes longer than a flush.
const MAX_WRITE_BYTES: u64 = 128 << 10;
/// The same for a write with more than [`FEW_BATCHES`], which share the time of the flush.
const MAX_SHARED_WRITE_BYTES: u64 = 24 << 10;
const FEW_BATCHES: usize = 4;
/// The zeros of one step suffice for this many writes like the last one.
const WRITES_PER_STEP: u64 = 16;
const MIN_STEP_BYTES: u64 = 256 << 10;
/// Zeros are written page by page. Linux caches a longer write as one large folio, and each later
/// sync of a few bytes then visits all of it.
const PAGE_BYTES: u64 = 4 << 10;

/// The state of the zeros in one segment.
#[derive(Debug, Default)]
pub struct Zeros {
    small_writes: u64,
    /// The offsets at which the frames and the zeros end.
    position: u64,
    end: u64,
}

impl Zeros {
    /// Follows a write of this number of `batches`, which end at `position`. Adds zeros if they are
    /// used up, within the `allocated` bytes.
    ///
    /// # Errors
    /// I/O errors.
    pub fn refill(
        &mut self,
        file: &dyn File,
        batches: usize,
        position: u64,
        allocated: u64,
    ) -> Result<()> {
        let written = position - std::mem::replace(&mut self.position, position);
        let is_small = written <= MAX_SHARED_WRITE_BYTES
            || (written <= MAX_WRITE_BYTES && batches <= FEW_BATCHES);
        self.small_writes = if is_small { self.small_writes + 1 } else { 0 };
        if position <= self.end || self.small_writes <= SMALL_WRITES {
            return Ok(());
        }

        let step = MIN_STEP_BYTES.max(WRITES_PER_STEP * written);
        let len = step.min(allocated.saturating_sub(position));
        self.end = position + len;
        let written = (position / PAGE_BYTES..self.end.div_ceil(PAGE_BYTES)).try_for_each(|page| {
            let start = position.max(page * PAGE_BYTES);
            let end = self.end.min((page + 1) * PAGE_BYTES);
            file.write_all_at(&[0; PAGE_BYTES as usize][..(end - start) as usize], start)
        });
        match written {
            // Some file systems cannot allocate space.
            Err(Error::DiskFull { .. }) => Ok(()),
            result => result,
        }
    }

    /// Removes the zeros from `end` on. The next sync makes this durable.
    ///
    /// # Errors
    /// I/O errors.
    pub fn cut(&mut self, file: &dyn File, end: u64) -> Result<()> {
        if end < self.end {
            file.set_len(end)?;
            self.end = end;
        }
        Ok(())
    }
}
