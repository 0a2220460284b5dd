//! The state that all parts of the engine share, and the write path: batches are applied
//! immediately and committed in groups.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

use super::apply::WriteInput;
use super::cache::Cache;
use super::compaction::Replaced;
use super::format::{CHECK_LEN, Change, FRAME_LEN, HEADER_LEN};
use super::index::{Index, Positions, Version};
use super::maintenance::Signal;
use super::options::{Options, Recovery};
use super::pending::{Pending, PendingFrame, Ring};
use super::reserve::{Purpose, Reserve};
use super::segment::{Segment, SegmentSet};
use super::snapshot::Registry;
use crate::file::DirLock;
use crate::log::varint_len;
use crate::{Error, Result, Seq, SyncPolicy, Usage};

/// Minimum length in bytes of a frame whose buffer is reused after the write. Large allocations are
/// slow.
const SPARE_FROM: usize = 16 << 10;
/// Length in bytes up to which the memory of a written frame is reused.
const SPARE_MOST: usize = 1 << 20;
/// Under the policies `Interval` and `Never`, the number of unsynced bytes at which the sync thread
/// begins to sync, so that a later sync is short.
const WRITE_BEHIND: u64 = 8 << 20;
/// Maximum number of bytes that may wait for the committer before a writer commits them itself.
const PENDING_BYTES: usize = 8 << 20;

/// The state of an open engine; shared by all handles, snapshots and threads.
#[derive(Debug)]
pub(super) struct EngineInner {
    pub(super) dir: PathBuf,
    pub(super) options: Options,
    pub(super) recovery: Recovery,
    pub(super) index: Index,
    pub(super) segments: SegmentSet,
    pub(super) ring: Ring,
    pub(super) cache: Cache,
    pub(super) snapshots: Registry,
    pub(super) reserve: Arc<Reserve>,
    /// The ids that the list of segments on the disk contains; empty if they are unknown.
    pub(super) listed: Mutex<Vec<u32>>,
    pub(super) writer: Mutex<Writer>,
    pub(super) committer: Mutex<Committer>,
    pub(super) group: Group,
    /// Wakes the background threads.
    pub(super) signal: Signal,
    /// Held during each sync of a segment. Linux reports a failed sync only once per open file: of
    /// two concurrent syncs, the second would succeed and treat lost data as durable (S1 in
    /// `docs/security.md`).
    pub(super) syncing: Mutex<()>,
    /// Held by the thread that allocates disk space for the log, or creates the next segment.
    pub(super) rotation: Mutex<()>,
    /// Held during compaction, checkpoints and the writing of hint files, so that compaction does
    /// not remove a file while it is read or linked. Contains the segments that compaction
    /// replaced but could not remove.
    pub(super) housekeeping: Mutex<Option<Replaced>>,
    /// Held by a checkpoint, also while it waits for `housekeeping`. That mutex is unfair:
    /// continuous compaction would take it again and again.
    pub(super) checkpointing: Mutex<()>,
    /// Error of the last round of background work; `None` if it succeeded.
    pub(super) maintenance_error: Mutex<Option<String>>,
    /// The latest damage that background work has found.
    pub(super) damage: Mutex<Option<Error>>,
    pub(super) next_segment: AtomicU32,
    pub(super) applied: AtomicU64,
    /// Position of the last acknowledged batch. All batches up to this position are as durable as
    /// the [`SyncPolicy`] promises, and all readers see them.
    pub(super) visible: AtomicU64,
    pub(super) poison: OnceLock<String>,
    pub(super) counters: Counters,
    /// The lock of the data directory. Released (`None`) on close, even if snapshots are still
    /// open.
    pub(super) dir_lock: Mutex<Option<Box<dyn DirLock>>>,
}

/// The counters that [`super::Stats`] reports.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) keys: AtomicU64,
    pub(super) syncs: AtomicU64,
    pub(super) batches: AtomicU64,
    pub(super) compacted_segments: AtomicU64,
    pub(super) compacted_bytes: AtomicU64,
    pub(super) pinned_bytes: AtomicU64,
}

/// The state of the writer: the thread that applies a batch.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) active: Arc<Segment>,
    /// Offset of the next frame in the active segment.
    pub(super) position: u64,
    pub(super) pending: Vec<Pending>,
    pub(super) pending_bytes: usize,
    pub(super) ranges: BTreeMap<u32, RangeDeletion>,
    pub(super) next_range: u32,
    pub(super) columns: Columns,
    pub(super) key_memory: KeyMemory,
    /// The memory of a large frame that was written, for reuse by the next frame.
    pub(super) spare: Vec<u8>,
}

/// The number and size of the pairs for each first byte of a key.
#[derive(Debug)]
pub(super) struct Columns(Box<[Usage; 256]>);

impl Columns {
    pub(super) fn new() -> Self {
        Self(Box::new([Usage::default(); 256]))
    }

    pub(super) fn get(&self, column: u8) -> Usage {
        self.0[usize::from(column)]
    }

    /// Counts a change of `key`, as [`Usage::change`] does.
    pub(super) fn change(&mut self, key: &[u8], old: Option<usize>, new: Option<usize>) {
        if let Some(&column) = key.first() {
            self.0[usize::from(column)].change(key, old, new);
        }
    }
}

/// The approximate memory of the keys in the index, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KeyMemory {
    pub(super) live: u64,
    /// Bytes of the deleted keys. Such a key stays in the index until compaction has removed all
    /// its values.
    pub(super) deleted: u64,
    /// Bytes of the superseded puts in all hint files. They take memory only while the engine
    /// starts.
    pub(super) stale: u64,
}

impl KeyMemory {
    /// Approximate memory of an index entry in addition to its key, in bytes.
    const ENTRY_BYTES: u64 = 60;
    /// Approximate length of a record in a hint file in addition to its key, in bytes.
    const HINT_BYTES: u64 = 12;

    /// Counts superseded puts of `key`.
    pub(super) fn add_stale(&mut self, key: &[u8], puts: u32) {
        self.stale += (Self::HINT_BYTES + key.len() as u64) * u64::from(puts);
    }

    /// Stops counting one superseded put of `key`.
    pub(super) fn remove_stale(&mut self, key: &[u8]) {
        let bytes = Self::HINT_BYTES + key.len() as u64;
        self.stale = self.stale.saturating_sub(bytes);
    }

    /// Counts a change of the newest version of `key`. `None` means that the key is not in the
    /// index.
    pub(super) fn change(&mut self, key: &[u8], old: Option<Version>, new: Option<Version>) {
        let bytes = Self::ENTRY_BYTES + key.len() as u64;
        if let Some(new) = new {
            *self.counter(new) += bytes;
        }
        if let Some(old) = old {
            *self.counter(old) -= bytes;
        }
    }

    fn counter(&mut self, version: Version) -> &mut u64 {
        match version.is_put() {
            true => &mut self.live,
            false => &mut self.deleted,
        }
    }
}

/// A range deletion that is still the latest change of at least one key.
#[derive(Debug, Clone)]
pub(super) struct RangeDeletion {
    pub(super) segment: u32,
    /// Offset of the record's end in the segment.
    pub(super) offset: u32,
    pub(super) record_len: u64,
    /// Number of keys whose newest version is this deletion.
    pub(super) keys: u64,
}

/// The writers that wait for their batches to be acknowledged.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// True while one of the waiting writers is committing.
    led: Mutex<bool>,
    done: Condvar,
}

/// The state of the committer: the thread that writes frames to the log.
#[derive(Debug, Default)]
pub(super) struct Committer {
    /// The segment that contains the last written frame; `None` if there is none, or if the
    /// segment is complete.
    pub(super) last: Option<Arc<Segment>>,
    pub(super) buffer: Vec<u8>,
}

/// Locks a mutex. Ignores poisoning: the data is consistent at every point where a panic is
/// possible.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the length of a put's record in bytes.
pub(super) fn put_len(key_len: usize, value_len: usize) -> u64 {
    let lengths = varint_len(key_len as u64) + varint_len(value_len as u64);
    1 + lengths + (key_len + value_len + CHECK_LEN) as u64
}

/// Returns the length of a tombstone's record in bytes.
pub(super) fn tombstone_len(key_len: usize) -> u64 {
    1 + varint_len(key_len as u64) + key_len as u64
}

/// Returns the length of a record in bytes, without the sequence number that compaction adds.
pub(super) fn record_len(change: &Change<'_>) -> u64 {
    match change {
        Change::Put { key, value } => put_len(key.len(), value.len()),
        Change::Delete { key } => tombstone_len(key.len()),
        Change::DeleteRange { range } => 1 + range.encoded_len(),
    }
}

impl EngineInner {
    pub(super) fn applied(&self) -> Seq {
        self.applied.load(Ordering::Acquire)
    }

    pub(super) fn visible(&self) -> Seq {
        self.visible.load(Ordering::Acquire)
    }

    /// Returns the positions of all open snapshots, and the position at which a new reader starts.
    pub(super) fn positions(&self) -> Positions {
        self.snapshots.positions(|| self.visible())
    }

    /// Returns the cause if the engine is poisoned.
    pub(super) fn check_poison(&self) -> Result<()> {
        match self.poison.get() {
            None => Ok(()),
            Some(cause) => Err(Error::Poisoned {
                cause: cause.clone(),
            }),
        }
    }

    /// Poisons the engine because of `error`: all later writes fail, because after a failed write
    /// or sync the content of the disk is unknown (S1 in `docs/security.md`). Returns
    /// [`Error::Poisoned`].
    pub(super) fn poison(&self, error: &Error) -> Error {
        let cause = self.poison.get_or_init(|| error.to_string());
        Error::Poisoned {
            cause: cause.clone(),
        }
    }

    /// Applies `work` and returns its position, without waiting for the disk.
    pub(super) fn submit(&self, work: WriteInput<'_>) -> Result<Seq> {
        work.check(&self.options.limits)?;
        self.wait_for_compaction(work.long_key_bytes());
        let most = work.frame_bound();
        if !self.reserve.is_held() && work.purpose() == Purpose::Growth {
            self.resize_reserve()?;
        }
        loop {
            self.check_poison()?;
            let mut writer = lock(&self.writer);
            if writer.position + most + FRAME_LEN as u64
                > writer.active.allocated.load(Ordering::Relaxed)
            {
                drop(writer);
                self.make_room(work, most)?;
                continue;
            }
            let waiting = self.applied() - self.visible();
            if waiting + 1 >= Ring::FRAMES || writer.pending_bytes > PENDING_BYTES {
                drop(writer);
                self.commit(false)?;
                continue;
            }
            return Ok(self.apply(&mut writer, work));
        }
    }

    /// Makes all applied batches as durable as the [`SyncPolicy`] promises. With `force`, syncs
    /// them to the disk under every policy. Returns the position of the last of these batches.
    pub(super) fn commit(&self, force: bool) -> Result<Seq> {
        let always = self.options.sync == SyncPolicy::Always;
        let mut committer = lock(&self.committer);
        self.check_poison()?;
        let (pending, target) = {
            let mut writer = lock(&self.writer);
            writer.pending_bytes = 0;
            (std::mem::take(&mut writer.pending), self.applied())
        };
        self.write_out(&mut committer, &pending)
            .map_err(|error| self.poison(&error))?;
        if let Some(segment) = committer.last.as_ref().filter(|_| always) {
            self.sync_segment(segment)?;
        }
        // Clear the ring before updating `visible`, because the writer may reuse the slots as soon
        // as `visible` has its new value.
        let batches = pending.len() as u64;
        let spare = self.clear_ring(pending);
        self.visible.store(target, Ordering::Release);
        self.counters.batches.fetch_add(batches, Ordering::Relaxed);
        let last = committer.last.clone();
        drop(committer);
        if let Some(spare) = spare {
            lock(&self.writer).spare = spare;
        }
        if !always
            && last
                .as_ref()
                .is_some_and(|last| last.unsynced() >= WRITE_BEHIND)
        {
            self.signal.write_behind();
        }
        // This sync is not needed for acknowledging writes, so do it after releasing the
        // committer's lock: other writers need not wait for it.
        if let Some(segment) = last.filter(|_| force && !always) {
            self.sync_segment(&segment)?;
        }
        Ok(target)
    }

    /// Makes everything applied durable, ends the log with a footer and rejects all later writes.
    /// Returns the last segment, unless it already ended with a footer.
    pub(super) fn finish(&self) -> Result<Option<Arc<Segment>>> {
        // Hold the locks of the committer and the writer until the end, so that no frame of another
        // thread follows the footer.
        let mut committer = lock(&self.committer);
        let mut writer = lock(&self.writer);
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
    fn clear_ring(&self, written: Vec<Pending>) -> Option<Vec<u8>> {
        let mut spare = None;
        for item in written {
            let Pending::Frame(frame) = item else {
                continue;
            };
            self.ring.clear(frame.seq);
            if (SPARE_FROM..=SPARE_MOST).contains(&frame.bytes.len())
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
        let last = lock(&self.committer).last.clone();
        if let Some(segment) = last {
            // A failure poisons the engine; callers see the error on their next write.
            let _ = self.sync_segment(&segment);
        }
    }

    /// Syncs a segment if it has unsynced bytes. A failure poisons the engine.
    fn sync_segment(&self, segment: &Segment) -> Result<()> {
        let _syncing = lock(&self.syncing);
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
        let _syncing = lock(&self.syncing);
        self.check_poison()?;
        if !segment.is_sealed() {
            segment.seal(seq).map_err(|error| self.poison(&error))?;
            self.counters.syncs.fetch_add(2, Ordering::Relaxed);
        }
        Ok(())
    }

    fn write_out(&self, committer: &mut Committer, pending: &[Pending]) -> Result<()> {
        let mut rest = pending;
        while let Some(first) = rest.first() {
            match first {
                Pending::Seal(segment) => {
                    self.seal_segment(segment, self.visible())?;
                    segment.free_unused_space();
                    // An open file would keep its disk space after compaction has removed it.
                    committer.last = None;
                    self.segments.limit_open_files(segment, &self.options.files);
                    rest = &rest[1..];
                }
                Pending::Frame(frame) => {
                    let run = self.write_run(committer, frame, rest)?;
                    committer.last = Some(Arc::clone(&frame.segment));
                    rest = &rest[run..];
                }
            }
        }
        Ok(())
    }

    /// Writes the frames at the start of `rest` that belong to one segment, with one call. Returns
    /// the number of these frames.
    fn write_run(
        &self,
        committer: &mut Committer,
        first: &PendingFrame,
        rest: &[Pending],
    ) -> Result<usize> {
        let frames = || {
            rest.iter().map_while(|item| match item {
                Pending::Frame(frame) => Some(frame),
                Pending::Seal(_) => None,
            })
        };
        let run = frames().count();
        if run == 1 {
            first.segment.write(&first.bytes, first.offset)?;
            return Ok(1);
        }
        committer.buffer.clear();
        for frame in frames() {
            committer.buffer.extend_from_slice(&frame.bytes);
        }
        first.segment.write(&committer.buffer, first.offset)?;
        if committer.buffer.capacity() > PENDING_BYTES {
            committer.buffer = Vec::new();
        }
        Ok(run)
    }

    /// Applies `work` and waits until its changes are as durable as the [`SyncPolicy`] promises.
    pub(super) fn write(&self, work: WriteInput<'_>) -> Result<()> {
        let seq = self.submit(work)?;
        self.wait_for(seq)
    }

    /// Waits until `seq` is acknowledged (group commit): one of the waiting writers commits for all
    /// of them, the others sleep. The committer's mutex cannot serve as the queue, because it
    /// is unfair: the writer that just committed would take it again.
    fn wait_for(&self, seq: Seq) -> Result<()> {
        loop {
            {
                let mut led = lock(&self.group.led);
                while *led && self.visible() < seq {
                    led = self
                        .group
                        .done
                        .wait(led)
                        .unwrap_or_else(PoisonError::into_inner);
                }
                if self.visible() >= seq {
                    return Ok(());
                }
                *led = true;
            }
            let committed = self.commit(false);
            *lock(&self.group.led) = false;
            self.group.done.notify_all();
            // If a concurrent close has already made the batch durable, ignore the error: it only
            // says that the engine is closed.
            if self.visible() < seq {
                committed?;
            }
        }
    }

    /// Adapts the engine's own reserve to the amount of data. Fails if the disk has too little
    /// space for it.
    pub(super) fn resize_reserve(&self) -> Result<()> {
        if self.options.shared_reserve.is_some() {
            return Ok(());
        }
        self.fit_reserve()
    }

    /// Adapts the reserve to the amount of data, even if it is shared.
    pub(super) fn fit_reserve(&self) -> Result<()> {
        let largest = self
            .segments
            .all()
            .iter()
            .map(|segment| segment.live_bytes())
            .max();
        self.reserve
            .resize(largest.unwrap_or(0), self.options.segment_bytes)
    }

    /// Allocates disk space for a frame of `len` bytes: in the active segment or, if that is full,
    /// in a new one.
    fn make_room(&self, work: WriteInput<'_>, len: u64) -> Result<()> {
        let rotation = lock(&self.rotation);
        let purpose = match self.options.shared_reserve {
            Some(_) => Purpose::Essential,
            None => work.purpose(),
        };
        // Refill the reserve before this write takes free space.
        let resized = self.resize_reserve();
        if purpose == Purpose::Growth {
            resized?;
        }
        let (active, end) = self.active_end();
        match end + len <= active.capacity {
            true => self.reserve.retry(purpose, || active.allocate(end + len)),
            false => self.rotate(&rotation, purpose, len),
        }
    }

    /// Returns the active segment, and the size in bytes that it would have with a footer.
    pub(super) fn active_end(&self) -> (Arc<Segment>, u64) {
        let writer = lock(&self.writer);
        (
            Arc::clone(&writer.active),
            writer.position + FRAME_LEN as u64,
        )
    }

    /// Creates a segment with room for a frame of `len` bytes, and makes it the active segment.
    pub(super) fn rotate(
        &self,
        _rotation: &MutexGuard<'_, ()>,
        purpose: Purpose,
        len: u64,
    ) -> Result<()> {
        let needed = len + (HEADER_LEN + 2 * FRAME_LEN) as u64;
        let (files, entropy) = (&*self.options.files, self.options.entropy);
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
        let mut writer = lock(&self.writer);
        let full = std::mem::replace(&mut writer.active, segment);
        writer.pending.push(Pending::Seal(full));
        writer.position = HEADER_LEN as u64;
        Ok(())
    }

    /// Subtracts the length of a superseded record from the number of live bytes of its segment.
    pub(super) fn release_record(&self, writer: &mut Writer, version: &Version, key_len: usize) {
        let (segment, len) = match (version.value_len(), version.range_id()) {
            (Some(value_len), _) => (version.segment, put_len(key_len, value_len)),
            (None, None) => (version.segment, tombstone_len(key_len)),
            (None, Some(id)) => {
                let Some(range) = writer.ranges.get_mut(&id) else {
                    return;
                };
                range.keys -= 1;
                if range.keys > 0 {
                    return;
                }
                let range = writer.ranges.remove(&id).expect("the range exists");
                (range.segment, range.record_len)
            }
        };
        self.add_live(segment, -(len as i64));
    }

    pub(super) fn add_live(&self, segment: u32, bytes: i64) {
        self.segments.with(segment, |segment| {
            segment.live.fetch_add(bytes, Ordering::Relaxed)
        });
    }
}
