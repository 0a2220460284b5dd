//! The write path: batches are applied immediately and committed in groups.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::apply::{frame_bound, put_key_bytes};
use super::commit::CommitMode;
use super::format::{FRAME_LEN, HEADER_LEN};
use super::pending::{LogTask, Ring};
use super::read::{Position, View};
use super::reserve::Purpose;
use super::segment::Segment;
use super::shared::EngineInner;
use crate::{Batch, Error, Result, Seq};

/// Maximum number of bytes that may wait for the committer before a writer commits them itself.
const PENDING_BYTES: usize = 8 << 20;

impl EngineInner {
    /// Applies `batch` and returns its position, without waiting for the disk.
    pub(super) fn submit(self: &Arc<Self>, batch: &Batch) -> Result<Seq> {
        self.options.limits.check(batch)?;

        let purpose = match self.options.shared_reserve {
            Some(_) => Purpose::Essential,
            None => Purpose::of(batch),
        };
        match self.submit_as(purpose, batch) {
            Err(Error::DiskFull { .. }) if purpose < Purpose::Deletion && self.shrinks(batch) => {
                self.submit_as(Purpose::Deletion, batch)
            }
            result => result,
        }
    }

    /// Returns whether `batch` removes more than it adds. Reads only the index.
    fn shrinks(self: &Arc<Self>, batch: &Batch) -> bool {
        let latest = View {
            shared: Arc::clone(self),
            position: Position::Applied,
        };
        batch.shrinks(&latest)
    }

    /// Applies `batch`. On a full disk, uses as much of the reserve as `purpose` allows.
    fn submit_as(&self, purpose: Purpose, batch: &Batch) -> Result<Seq> {
        if !self.reserve.admits(purpose) {
            self.refill_reserve(purpose)?;
        }

        let max_len = frame_bound(batch);
        loop {
            // Check under the lock, because `finish` may have closed the log during the wait.
            let mut writer = self.writer.lock();
            self.check_poison()?;

            // Allocate space for the frame and a footer first: an applied batch cannot be undone.
            let end = writer.position + max_len + FRAME_LEN as u64;
            if end > writer.active.allocated.load(Ordering::Relaxed) {
                drop(writer);
                self.make_room(purpose, max_len)?;
                continue;
            }

            let waiting = self.applied() - self.visible();
            if waiting + 1 >= Ring::FRAMES || writer.pending_bytes > PENDING_BYTES {
                drop(writer);
                self.commit(CommitMode::ByPolicy)?;
                continue;
            }

            if self.is_compaction_behind(writer.census.size()) && self.options.background {
                self.extend_stall(&mut writer, put_key_bytes(batch));
            }
            return Ok(self.poisoning_on_panic(|| self.apply(&mut writer, batch)));
        }
    }

    /// Applies `batch` and waits until its changes are as durable as the [`crate::SyncPolicy`]
    /// promises.
    pub(super) fn write(self: &Arc<Self>, batch: &Batch) -> Result<()> {
        let seq = self.submit(batch)?;
        self.wait_for(seq)?;
        self.wait_for_compaction();
        Ok(())
    }

    /// Waits until `seq` is acknowledged (group commit): one of the waiting writers commits for all
    /// of them, the others sleep. The committer's mutex cannot serve as the queue, because it
    /// is unfair: the writer that just committed would take it again.
    fn wait_for(&self, seq: Seq) -> Result<()> {
        loop {
            {
                let mut is_committing = self.group.is_committing.lock();
                while *is_committing && self.visible() < seq {
                    self.group.done.wait(&mut is_committing);
                }
                if self.visible() >= seq {
                    return Ok(());
                }
                *is_committing = true;
            }

            let committed = self.commit(CommitMode::ByPolicy);
            *self.group.is_committing.lock() = false;
            self.group.done.notify_all();

            // If a concurrent close has already made the batch durable, ignore the error: it only
            // says that the engine is closed.
            if self.visible() < seq {
                committed?;
            }
        }
    }

    /// Refills the reserve as far as possible. Fails if it stays too small for this purpose.
    fn refill_reserve(&self, purpose: Purpose) -> Result<()> {
        match self.resize_reserve() {
            Err(error) if !self.reserve.admits(purpose) => Err(error),
            _ => Ok(()),
        }
    }

    /// Allocates disk space for a frame of `len` bytes: in the active segment or, if that is full,
    /// in a new one.
    fn make_room(&self, purpose: Purpose, len: u64) -> Result<()> {
        let rotation = self.rotation.lock();
        // Refill the reserve before this write takes free space.
        self.refill_reserve(purpose)?;

        let (active, end) = self.active_end();
        if end + len <= active.capacity {
            self.reserve.retry(purpose, || active.allocate(end + len))
        } else {
            self.rotate(&rotation, purpose, len)
        }
    }

    /// Creates a segment with room for a frame of `len` bytes, and makes it the active segment.
    pub(super) fn rotate(
        &self,
        _rotation: &MutexGuard<'_, ()>,
        purpose: Purpose,
        len: u64,
    ) -> Result<()> {
        let needed = len + (HEADER_LEN + 2 * FRAME_LEN) as u64;
        let files = &*self.options.files;
        let entropy = self.options.entropy;

        let (active, end) = self.active_end();
        let segment = self.reserve.retry(purpose, || {
            // After a restart, the old segment may have no space for its footer yet.
            active.allocate(end)?;
            let id = self.next_segment.fetch_add(1, Ordering::Relaxed);
            let capacity = self.options.segment_bytes;
            let created = Segment::create_log(files, &self.dir, id, entropy, needed, capacity);
            if matches!(created, Err(Error::DiskFull { .. })) {
                // Give the number back: clients that repeat a refused write would use up all
                // numbers.
                let order = Ordering::Relaxed;
                let _ = self.next_segment.compare_exchange(id + 1, id, order, order);
            }
            created
        })?;

        let segment = Arc::new(segment);
        self.segments.insert(&segment);

        // The committer seals the old segment after it has written that segment's frames.
        let mut writer = self.writer.lock();
        let full = std::mem::replace(&mut writer.active, segment);
        writer.pending.push(LogTask::Seal(full));
        writer.position = HEADER_LEN as u64;
        Ok(())
    }
}
