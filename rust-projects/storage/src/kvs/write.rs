//! The write path: batches are applied immediately and committed in groups.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::apply::{frame_bound, put_key_bytes};
use super::format::{FRAME_LEN, HEADER_LEN};
use super::invariant::invariant;
use super::pending::{LogTask, PendingFrame, Ring};
use super::read::{Position, View};
use super::reserve::Purpose;
use super::segment::Segment;
use super::shared::{Committer, EngineInner};
use crate::{Batch, Error, Result, Seq, SyncPolicy};

/// Minimum length in bytes of a frame whose buffer is reused after the write. Large allocations are
/// slow.
const MIN_SPARE_BYTES: usize = 16 << 10;
/// Length in bytes up to which the memory of a written frame is reused.
const MAX_SPARE_BYTES: usize = 1 << 20;
/// Under the policies `Interval` and `Never`, the number of unsynced bytes at which the sync thread
/// begins to sync, so that a later sync is short.
const WRITE_BEHIND: u64 = 8 << 20;
/// Maximum number of bytes that may wait for the committer before a writer commits them itself.
const PENDING_BYTES: usize = 8 << 20;
/// Maximum number of bytes that the committer copies to save system calls. The memory budget does
/// not count this copy.
const MAX_RUN_BYTES: usize = 1 << 20;

/// The durability that a commit gives to the applied batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitMode {
    /// They become as durable as the [`SyncPolicy`] promises.
    ByPolicy,
    /// They are synced to the disk under every policy.
    ForceSync,
}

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

    /// Writes all applied batches to the log, and makes them visible. Returns the position of the
    /// last of these batches.
    pub(super) fn commit(&self, mode: CommitMode) -> Result<Seq> {
        let syncs_always = self.options.sync == SyncPolicy::Always;
        let mut committer = self.committer.lock();
        self.check_poison()?;

        // Hold the writer's lock only briefly, so that the next group can form during the I/O.
        let (pending, target) = {
            let mut writer = self.writer.lock();
            writer.pending_bytes = 0;
            (std::mem::take(&mut writer.pending), self.applied())
        };

        self.write_out(&mut committer, &pending)
            .map_err(|error| self.poison(&error))?;
        if syncs_always && let Some(segment) = &committer.last {
            self.sync_segment(segment)?;
        }

        self.check_commit(&committer, &pending, target);

        // Clear the ring before updating `visible`, because the writer may reuse the slots as soon
        // as `visible` has its new value.
        let batches = pending.len() as u64;
        let spare = self.clear_ring(pending);
        self.visible.store(target, Ordering::Release);
        self.counters.batches.fetch_add(batches, Ordering::Relaxed);
        let last = committer.last.clone();
        drop(committer);

        if let Some(spare) = spare {
            self.writer.lock().spare = spare;
        }

        if !syncs_always && let Some(segment) = last {
            if segment.unsynced() >= WRITE_BEHIND {
                self.signal.write_behind();
            }
            // This sync is not needed for acknowledging writes, so do it after releasing the
            // committer's lock: other writers need not wait for it.
            if mode == CommitMode::ForceSync {
                self.sync_segment(&segment)?;
            }
        }
        Ok(target)
    }

    /// Checks that the batches up to `target` may become visible, after `written` was written.
    fn check_commit(&self, committer: &Committer, written: &[LogTask], target: Seq) {
        let positions = written.iter().filter_map(|task| match task {
            LogTask::Frame(frame) => Some(frame.seq),
            LogTask::Seal(_) => None,
        });
        invariant!(
            positions.eq(self.visible() + 1..=target),
            "each batch is written once, in order"
        );

        if self.options.sync == SyncPolicy::Always {
            invariant!(
                committer.last.as_ref().is_none_or(|it| it.unsynced() == 0),
                "a batch is synced before it is acknowledged"
            );
        }
    }

    /// Makes everything applied durable, ends the log with a footer and rejects all later writes.
    /// Returns the last segment, unless it already ended with a footer.
    pub(super) fn finish(&self) -> Result<Option<Arc<Segment>>> {
        // Hold the locks of the committer and the writer until the end, so that no frame of another
        // thread follows the footer.
        let mut committer = self.committer.lock();
        let mut writer = self.writer.lock();
        self.check_poison()?;

        let pending = std::mem::take(&mut writer.pending);
        let target = self.applied();
        self.write_out(&mut committer, &pending)
            .map_err(|error| self.poison(&error))?;
        let was_sealed = writer.active.is_sealed();
        self.seal_segment(&writer.active, target)?;

        self.clear_ring(pending);
        self.visible.store(target, Ordering::Release);
        let _ = self.poison.set("the engine was closed".into());
        Ok((!was_sealed).then(|| Arc::clone(&writer.active)))
    }

    /// Removes the frames in `written` from the ring of pending frames. Returns the memory of one
    /// of them, if it is large enough to be worth reusing and no reader uses it.
    fn clear_ring(&self, written: Vec<LogTask>) -> Option<Vec<u8>> {
        let mut spare = None;
        for item in written {
            let LogTask::Frame(frame) = item else {
                continue;
            };
            self.ring.clear(frame.seq);
            if (MIN_SPARE_BYTES..=MAX_SPARE_BYTES).contains(&frame.bytes.len())
                && let Some(frame) = Arc::into_inner(frame)
                && let Ok(mut bytes) = frame.bytes.try_into_mut()
            {
                bytes.clear();
                spare = Some(Vec::from(bytes));
            }
        }
        spare
    }

    /// Syncs the data that the policies `Interval` and `Never` have left unsynced.
    pub(super) fn sync_behind(&self) {
        let last = self.committer.lock().last.clone();
        if let Some(segment) = last {
            // A failure poisons the engine; callers see the error on their next write.
            let _ = self.sync_segment(&segment);
        }
    }

    /// Syncs a segment if it has unsynced bytes. A failure poisons the engine.
    fn sync_segment(&self, segment: &Segment) -> Result<()> {
        let _syncing = self.syncing.lock();
        self.check_poison()?;
        if segment.unsynced() > 0 {
            segment.sync().map_err(|error| self.poison(&error))?;
            self.counters.syncs.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Ends a segment with a durable footer, which contains the sequence number `seq`. A failure
    /// poisons the engine.
    fn seal_segment(&self, segment: &Segment, seq: Seq) -> Result<()> {
        let _syncing = self.syncing.lock();
        self.check_poison()?;
        if !segment.is_sealed() {
            segment.seal(seq).map_err(|error| self.poison(&error))?;
            self.counters.syncs.fetch_add(2, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Writes the `pending` frames to their segments, and seals the segments that are full.
    fn write_out(&self, committer: &mut Committer, pending: &[LogTask]) -> Result<()> {
        let mut rest = pending;
        while let Some(first) = rest.first() {
            match first {
                LogTask::Seal(segment) => {
                    self.seal_segment(segment, self.visible())?;
                    segment.free_unused_space();
                    // An open file would keep its disk space after compaction has removed it.
                    committer.last = None;
                    self.segments.limit_open_files(segment, &self.options.files);
                    rest = &rest[1..];
                }
                LogTask::Frame(frame) => {
                    let run = self.write_run(committer, frame, rest)?;
                    committer.last = Some(Arc::clone(&frame.segment));
                    rest = &rest[run..];
                }
            }
        }
        Ok(())
    }

    /// Writes the frames at the start of `rest` that belong to one segment, with one call: as many
    /// as fit into [`MAX_RUN_BYTES`], and at least one. Returns the number of these frames.
    fn write_run(
        &self,
        committer: &mut Committer,
        first: &PendingFrame,
        rest: &[LogTask],
    ) -> Result<usize> {
        let frames = || {
            rest.iter().map_while(|item| match item {
                LogTask::Frame(frame) => Some(frame),
                LogTask::Seal(_) => None,
            })
        };
        let mut run_bytes = 0;
        let fitting = frames().take_while(|frame| {
            run_bytes += frame.bytes.len();
            run_bytes <= MAX_RUN_BYTES
        });
        let run = fitting.count();
        if run <= 1 {
            self.write_at(first, &first.bytes)?;
            return Ok(1);
        }

        committer.buffer.clear();
        for frame in frames().take(run) {
            committer.buffer.extend_from_slice(&frame.bytes);
        }
        self.write_at(first, &committer.buffer)?;
        Ok(run)
    }

    /// Writes `bytes` to the file and to the cache, beginning at the place of the frame `first`.
    fn write_at(&self, first: &PendingFrame, bytes: &[u8]) -> Result<()> {
        first.segment.write(bytes, first.offset)?;
        self.cache.keep_written(&first.segment, first.offset, bytes);
        Ok(())
    }

    /// Applies `batch` and waits until its changes are as durable as the [`SyncPolicy`] promises.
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
