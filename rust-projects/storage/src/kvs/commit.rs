//! Writes the applied batches to the log, syncs it, and acknowledges them.
//!
//! One thread at a time writes. It syncs without a lock, so the next commit can begin meanwhile.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::format::FRAME_LEN;
use super::invariant::invariant;
use super::pending::{LogTask, PendingFrame};
use super::segment::Segment;
use super::shared::{Committer, EngineInner, LogEnd};
use crate::log::Syncs;
use crate::{Result, Seq, SyncPolicy};

/// Minimum length in bytes of a frame whose buffer is reused after the write. Large allocations are
/// slow.
const MIN_SPARE_BYTES: usize = 16 << 10;
/// Length in bytes up to which the memory of a written frame is reused.
const MAX_SPARE_BYTES: usize = 1 << 20;
/// Under the policies `Interval` and `Never`, the number of unsynced bytes at which the sync thread
/// begins to sync, so that a later sync is short.
const WRITE_BEHIND: u64 = 8 << 20;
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

        self.write_out(&mut committer, &pending, target)
            .and_then(|()| self.refill_zeros(&mut committer, pending.len()))
            .map_err(|error| self.poison(&error))?;
        // Clear the ring before `visible` grows, because the writer may then reuse the slots.
        let spare = self.clear_ring(pending);
        let end = committer.end.clone();
        drop(committer);

        if let Some(spare) = spare {
            self.writer.lock().spare = spare;
        }

        if syncs_always && let Some(end) = &end {
            self.sync_up_to(end)?;
        }
        self.acknowledge(target)?;

        if !syncs_always && let Some(end) = &end {
            if end.segment.unsynced() >= WRITE_BEHIND {
                self.signal.write_behind();
            }
            if mode == CommitMode::ForceSync {
                self.sync_up_to(end)?;
            }
        }
        Ok(target)
    }

    /// Makes the batches up to `target` visible, unless a later commit has done so.
    fn acknowledge(&self, target: Seq) -> Result<()> {
        let _acknowledging = self.acknowledging.lock();
        let batches = target.saturating_sub(self.visible());
        if batches > 0 {
            self.check_poison()?;
            self.visible.store(target, Ordering::Release);
            self.counters.batches.fetch_add(batches, Ordering::Relaxed);
        }
        Ok(())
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
        let poison = |error| self.poison(&error);
        self.write_out(&mut committer, &pending, target)
            .map_err(poison)?;
        let was_sealed = writer.active.is_sealed();
        self.seal_segment(&mut committer, &writer.active)
            .map_err(poison)?;

        self.clear_ring(pending);
        self.acknowledge(target)?;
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
        let end = self.committer.lock().end.clone();
        if let Some(end) = end {
            // A failure poisons the engine; callers see the error on their next write.
            let _ = self.sync_up_to(&end);
        }
    }

    /// Makes the log durable up to `end`. A failure poisons the engine.
    fn sync_up_to(&self, end: &LogEnd) -> Result<()> {
        self.check_poison()?;
        let synced = end.syncs.sync(end.offset);
        let has_synced = synced.map_err(|error| self.poison(&error))?;

        end.segment.synced.fetch_max(end.offset, Ordering::AcqRel);
        let syncs = &self.counters.syncs;
        syncs.fetch_add(has_synced.into(), Ordering::Relaxed);
        Ok(())
    }

    /// Ends the segment of the last written frame with a durable footer.
    fn seal_segment(&self, committer: &mut Committer, segment: &Segment) -> Result<()> {
        let mut zeros = std::mem::take(&mut committer.zeros);
        // An open file would keep its disk space after compaction has removed it.
        if let Some(end) = committer.end.take() {
            self.sync_up_to(&end)?;
            // Keep the disk space for the footer.
            segment.with_file(|file| zeros.cut(file, end.offset + FRAME_LEN as u64))?;
        }

        self.check_poison()?;
        if !segment.is_sealed() {
            segment.add_footer(committer.written)?;
            self.counters.syncs.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn refill_zeros(&self, committer: &mut Committer, batches: usize) -> Result<()> {
        match &committer.end {
            Some(end) if batches > 0 && self.options.sync == SyncPolicy::Always => {
                let allocated = end.segment.allocated.load(Ordering::Relaxed);
                end.segment
                    .with_file(|file| committer.zeros.refill(file, batches, end.offset, allocated))
            }
            _ => Ok(()),
        }
    }

    /// Writes the `pending` frames, the last of which has the position `target`, and seals the
    /// segments that are full.
    fn write_out(&self, committer: &mut Committer, pending: &[LogTask], target: Seq) -> Result<()> {
        let positions = pending.iter().filter_map(|task| match task {
            LogTask::Frame(frame) => Some(frame.seq),
            LogTask::Seal(_) => None,
        });
        invariant!(
            positions.eq(committer.written + 1..=target),
            "each batch is written once, in order"
        );

        let mut rest = pending;
        while let Some(first) = rest.first() {
            match first {
                LogTask::Seal(segment) => {
                    self.seal_segment(committer, segment)?;
                    segment.free_unused_space();
                    self.segments.limit_open_files(segment, &self.options.files);
                    rest = &rest[1..];
                }
                LogTask::Frame(frame) => {
                    let mut end = match committer.end.take() {
                        Some(end) => end,
                        None => self.begin_segment(&frame.segment)?,
                    };
                    let run = self.write_run(committer, frame, rest)?;
                    end.offset = frame.segment.size();
                    committer.end = Some(end);
                    committer.written += run as u64;
                    rest = &rest[run..];
                }
            }
        }
        Ok(())
    }

    /// Prepares the syncs of a segment, before this engine's first write to it.
    fn begin_segment(&self, segment: &Arc<Segment>) -> Result<LogEnd> {
        let offset = segment.size();
        let syncs = Syncs::new(segment.file()?, offset);
        if self.options.sync == SyncPolicy::Always {
            syncs.allow_overlap(&*self.options.files, &segment.path);
        }
        Ok(LogEnd {
            segment: Arc::clone(segment),
            offset,
            syncs: Arc::new(syncs),
        })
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
}
