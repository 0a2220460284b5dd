//! Compaction: copies the live records of some sealed segments (the victims) to a new segment and
//! removes the old files.
//!
//! 1. *Copy*: each record of a victim is looked up in the index. Records that are still needed are
//!    appended to an output file, which is synced and only then gets its name.
//! 2. *Publish*: each copied version gets its new location in the index, but only if the key still
//!    has exactly this version at its old location. This happens under the writer's lock, in slices
//!    and without I/O.
//! 3. *Remove*: the victims leave the set of segments, then their files are deleted. A reader that
//!    misses a file looks its key up again. If the removal fails, it is tried again before the next
//!    compaction; nothing is copied a second time. If the sync after the removal fails, the engine
//!    is poisoned.
//! 4. *Settle*: once the removal is durable, the index no longer counts the stale records that were
//!    in the victims. A tombstone that no longer hides a record is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::commit::CommitMode;
use super::format::{Change, Frame, PlacedRecord, version_len};
use super::frames::Frames;
use super::hint::hint_path;
use super::index::{GROUP, Positions, Version};
use super::invariant::invariant;
use super::key_list::KeyList;
use super::output::Output;
use super::plan::{Move, Plan, RangeMove, Replaced};
use super::reserve::Purpose;
use super::segment::{self, PinnedRecords, Segment};
use super::shared::{EngineInner, Writer};
use crate::{Error, Result};

/// Number of records that compaction handles at a time, for example each time it takes the writer's
/// lock.
const SLICE: usize = 256;
/// Maximum total size of the victims of one compaction, in full segments. It keeps all their keys
/// in memory. A single victim may be larger, and small segments may be added.
const MAX_READ_SEGMENTS: u64 = 2;
/// Total size of victims in bytes that is allowed however small the segments are.
const MIN_READ_BYTES: u64 = 2 << 20;
/// Maximum number of segments that one compaction reads.
const MAX_VICTIMS: usize = 64;
/// Minimum share of garbage in a segment, in percent. Segments with less are compacted only to free
/// scarce disk space or memory.
const LEAST_GARBAGE: u64 = 10;
/// Replaces [`LEAST_GARBAGE`] if disk space is scarce.
const SCARCE_SPACE_GARBAGE: u64 = 1;
/// Minimum garbage in bytes for which the active segment is ended early, if the disk has enough
/// space.
const LEAST_ACTIVE_GARBAGE: u64 = 1 << 20;
/// Garbage in bytes for which any segment is compacted on a full disk. File systems free whole
/// blocks, so less may free nothing.
const FULL_DISK_GARBAGE: u64 = 8 << 10;
/// Garbage in bytes for which the active segment is always ended on a full disk. Deletions can
/// write more than this into their share of the reserve.
const FULL_DISK_ACTIVE_GARBAGE: u64 = 128 << 10;
/// A segment is small if it has less than the usual size divided by this number.
const SMALL_DIVISOR: u64 = 64;

/// A callback that limits the speed of compaction. It receives the number of bytes just read or
/// written, and returns `false` to cancel.
pub(super) type Pace<'a> = &'a dyn Fn(u64) -> bool;

/// The recent use of the engine by its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activity {
    Idle,
    Busy,
}

impl EngineInner {
    /// Compacts some segments if there is enough garbage, and returns whether it did. `pace` limits
    /// the speed and can cancel the work.
    pub(super) fn compact(&self, activity: Activity, pace: Pace<'_>) -> Result<bool> {
        // Let a waiting checkpoint go first.
        drop(self.checkpointing.lock());
        let mut replaced = self.housekeeping.lock();
        // Removing the files may have failed after an earlier compaction: try again.
        self.remove_replaced(&mut replaced)?;

        let victims = self.victims(activity);
        if victims.is_empty() {
            return Ok(false);
        }
        // Commit first: otherwise compaction would copy records that an unacknowledged batch has
        // superseded.
        self.commit(CommitMode::ForceSync)?;

        let mut compacted = self.replace(&victims, pace);
        // The first segment has the largest share of garbage, so compacting it alone needs the
        // least space.
        if matches!(compacted, Err(Error::DiskFull { .. })) && victims.len() > 1 {
            compacted = self.replace(&victims[..1], pace);
        }

        // The files must be closed, so that removing them frees their space.
        drop(victims);
        let outcome = compacted.and_then(|segments| {
            *replaced = segments;
            let is_done = replaced.is_some();
            self.remove_replaced(&mut replaced).map(|()| is_done)
        });

        self.reserve.end_compaction();
        let _ = self.resize_reserve();
        outcome
    }

    /// Copies the live records of `victims` to a new segment and removes `victims` from the
    /// engine's segments. Returns `None` if `pace` cancelled the work.
    fn replace(&self, victims: &[Arc<Segment>], pace: Pace<'_>) -> Result<Option<Replaced>> {
        let mut plan = Plan::default();
        let mut output = None;
        for victim in victims {
            let copied = self
                .copy_live(victims, victim, &mut output, &mut plan, pace)
                .map_err(|error| self.skip_if_damaged(victim, error));
            if !matches!(copied, Ok(true)) {
                if let Some(output) = output {
                    output.abandon();
                }
                return copied.map(|_| None);
            }
        }

        if let Some(mut output) = output {
            // An error does no harm here, even of a sync: the file still has its temporary name,
            // and is not used.
            let segment = output.finish()?;
            // If the renaming fails, refuse all further writes, even if the disk is only full. The
            // file may have its new name already: after a restart, its old values would
            // bring back keys that were deleted in the meantime.
            output
                .rename_into_place()
                .map_err(|error| self.poison(&error))?;
            segment.reopen_file(&*self.options.files);
            self.publish(segment, &plan);
            plan.moves = KeyList::default();
        }

        // Commit first: a record may be dropped only when the record that superseded it is durable,
        // whatever the sync policy is.
        self.commit(CommitMode::ForceSync)?;
        for victim in victims {
            invariant!(
                victim.id() != self.active_end().0.id(),
                "the active segment is never compacted"
            );
            self.segments.remove(victim.id());
        }
        Ok(Some(Replaced {
            segments: victims.to_vec(),
            plan,
        }))
    }

    /// Creates the segment to which compaction copies the live records of the segments `victims`.
    fn begin_output(&self, victims: &[Arc<Segment>]) -> Result<Output> {
        let capacity = victims.iter().map(|victim| victim.live_bytes()).sum();

        // Keep the log from taking the space that the reserve releases.
        let _rotation = self.rotation.lock();
        self.reserve.retry(Purpose::Compaction, || {
            let id = self.next_segment.fetch_add(1, Ordering::Relaxed);
            Output::create(
                &self.options.files,
                &self.reserve,
                &self.dir,
                id,
                self.options.entropy,
                capacity,
            )
        })
    }

    /// Returns true if new values are refused, or will be soon. Compaction then takes every segment
    /// from which it can free space.
    pub(super) fn is_disk_full(&self) -> bool {
        let available = || self.options.files.space(&self.dir).available;
        !self.reserve.is_held() || available() < self.options.segment_bytes
    }

    /// Returns true if the disk may be full before the usual compaction frees space.
    fn is_space_scarce(&self) -> bool {
        let available = self.options.files.space(&self.dir).available;
        let garbage = self.segments.sum(Segment::garbage);
        !self.reserve.is_held() || available < garbage.max(4 * self.options.segment_bytes)
    }

    /// Ends the active segment before it is full, so that compaction can free its garbage. Does so
    /// only if disk space or memory is scarce, or if the engine is idle and this garbage is larger
    /// than all live data.
    pub(super) fn end_wasteful_segment(&self, activity: Activity) -> Result<()> {
        let (active, _) = self.active_end();
        let garbage = active.garbage();
        let memory = self.writer.lock().census.size();
        let is_wasteful = if garbage >= FULL_DISK_ACTIVE_GARBAGE && self.is_disk_full() {
            true
        } else if self.is_space_scarce() {
            active.garbage_percent() >= SCARCE_SPACE_GARBAGE
                && garbage > self.options.segment_bytes / SMALL_DIVISOR
        } else if self.are_deleted_keys_in_the_way(memory) {
            garbage > LEAST_ACTIVE_GARBAGE
        } else {
            activity == Activity::Idle
                && garbage > LEAST_ACTIVE_GARBAGE.max(self.segments.sum(Segment::live_bytes))
        };

        if is_wasteful {
            self.check_poison()?;
            self.rotate(&self.rotation.lock(), Purpose::Essential, 0)?;
            self.commit(CommitMode::ByPolicy)?;
        }
        Ok(())
    }

    /// Returns the segments to compact now. These are the segments without live records and, if the
    /// share of garbage in the whole store is too high, also segments with at least
    /// [`LEAST_GARBAGE`] percent of garbage. If disk space is scarce, or the garbage takes too
    /// much memory, less garbage is enough.
    pub(super) fn victims(&self, activity: Activity) -> Vec<Arc<Segment>> {
        let active = self.writer.lock().active.id();
        let oldest = self.snapshots.oldest();
        let all = self.segments.all();
        let mut sealed: Vec<_> = all
            .iter()
            .filter(|segment| segment.is_sealed() && segment.id() != active)
            .collect();

        // Clients often overwrite what they have just written, so the newest segment of the log
        // will soon have fewer records to copy (Rosenblum and Ousterhout, *The Design and
        // Implementation of a Log-Structured File System*, 1992, section 3.6).
        let is_scarce = self.is_space_scarce();
        if activity == Activity::Busy
            && !is_scarce
            && self.least_garbage_for_memory(LEAST_GARBAGE).is_none()
            && let Some(newest) = sealed.iter().rposition(|segment| segment::is_log(segment))
        {
            sealed.remove(newest);
        }

        let least = if is_scarce {
            Some(SCARCE_SPACE_GARBAGE)
        } else {
            self.least_garbage(&sealed)
        };
        let is_full = self.is_disk_full();
        let is_wasteful = |segment: &Segment| {
            segment.live_bytes() == 0
                || least.is_some_and(|least| segment.has_garbage(least))
                || (is_full && segment.garbage() >= FULL_DISK_GARBAGE)
        };

        let mut candidates = Vec::new();
        for segment in sealed {
            // Small segments are compacted together with the others, so that their number does not
            // grow without limit.
            let is_wanted = is_wasteful(segment) || (!is_scarce && self.is_small(segment));
            if !is_wanted || segment.is_damaged() || segment.is_mostly_pinned(oldest) {
                continue;
            }
            // If a backup shares the file, removing the segment frees no space. Its copy would use
            // up the reserve.
            if is_scarce
                && segment.live_bytes() > 0
                && self.options.files.has_other_names(&segment.path)
            {
                continue;
            }
            candidates.push(Arc::clone(segment));
        }
        if !candidates.iter().any(|segment| is_wasteful(segment)) {
            return Vec::new();
        }

        // A segment whose copy does not fit on the disk must not keep the others from being
        // compacted.
        let available = self.options.files.space(&self.dir).available;
        let space = available.saturating_add(self.reserve.usable_bytes(Purpose::Essential));
        candidates.sort_by_cached_key(|segment| {
            let fits = segment.live_bytes() <= space;
            let millionths = segment.garbage() * 1_000_000 / segment.size().max(1);
            std::cmp::Reverse((is_wasteful(segment), fits, millionths))
        });

        // If disk space is scarce, copy the records of only one segment.
        let enough_live = if is_scarce {
            1
        } else {
            self.options.segment_bytes
        };
        self.limit_victims(candidates, enough_live)
    }

    /// Returns the share of garbage in percent from which a segment is compacted while the disk has
    /// enough space. Returns `None` if the garbage in the `sealed` segments does no harm yet.
    fn least_garbage(&self, sealed: &[&Arc<Segment>]) -> Option<u64> {
        // This share is never above the usual one.
        if let Some(least) = self.least_garbage_for_memory(LEAST_GARBAGE) {
            return Some(least);
        }

        let size: u64 = sealed.iter().map(|segment| segment.size()).sum();
        let garbage: u64 = sealed.iter().map(|segment| segment.garbage()).sum();
        (garbage * 100 > size * self.options.garbage_percent).then_some(LEAST_GARBAGE)
    }

    /// Takes the first `candidates` that fit into memory, until they have `enough_live` bytes of
    /// live records.
    fn limit_victims(
        &self,
        mut candidates: Vec<Arc<Segment>>,
        enough_live: u64,
    ) -> Vec<Arc<Segment>> {
        let max_read = MIN_READ_BYTES.max(MAX_READ_SEGMENTS * self.options.segment_bytes);
        let mut read = 0;
        let mut live = 0;
        candidates.retain(|segment| {
            let fits = read == 0 || read + segment.size() <= max_read || self.is_small(segment);
            if !fits || live >= enough_live {
                return false;
            }
            read += segment.size();
            live += segment.live_bytes();
            true
        });

        candidates.truncate(MAX_VICTIMS);
        candidates
    }

    fn is_small(&self, segment: &Segment) -> bool {
        segment.size() < self.options.segment_bytes / SMALL_DIVISOR
    }

    /// Appends the records of `victim` that are still needed to `output`, and notes their new
    /// locations in `plan`. Returns false if `pace` cancelled the work.
    fn copy_live(
        &self,
        victims: &[Arc<Segment>],
        victim: &Segment,
        output: &mut Option<Output>,
        plan: &mut Plan,
        pace: Pace<'_>,
    ) -> Result<bool> {
        let positions = self.positions();
        let ranges = self.ranges_in(victim.id());
        let mut step = CopyStep {
            shared: self,
            victims,
            victim,
            positions,
            ranges,
            output,
            plan,
        };

        // Damage is an error. Unreadable records are never dropped: the operator must repair the
        // directory.
        let mut frames = Frames::new(victim);
        while let Some(frame) = frames.next()? {
            step.frame(&frame)?;
            if !pace(frame.frame_len() as u64) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the ids of the range deletions whose records are in `segment`, by the offset at
    /// which each record ends.
    fn ranges_in(&self, segment: u32) -> BTreeMap<u32, u32> {
        let writer = self.writer.lock();
        let here = writer
            .ranges
            .iter()
            .filter(|(_, range)| range.segment == segment);
        here.map(|(&id, range)| (range.offset, id)).collect()
    }

    /// Adds the output of a compaction to the segments, and makes the index refer to the copies.
    fn publish(&self, segment: Segment, plan: &Plan) {
        let segment = Arc::new(segment);
        if let Some(snapshot) = self.snapshots.oldest()
            && plan.pinned > 0
        {
            segment.pinned.get_or_init(|| PinnedRecords {
                snapshot,
                bytes: plan.pinned,
            });
        }
        self.segments.insert(&segment);
        self.segments
            .limit_open_files(&segment, &self.options.files);

        self.change_in_slices(&plan.moves, |writer, key, Move { from, to }| {
            let to = from.moved_to(segment.id(), to);
            let is_newest = self.index.relocate(&mut writer.census, key, from, to);
            if is_newest {
                let len = version_len(key.len(), from.value_len());
                segment.live.fetch_add(len as i64, Ordering::Relaxed);
            }
        });

        let mut writer = self.writer.lock();
        for RangeMove { id, to } in &plan.range_moves {
            if let Some(range) = writer.ranges.get_mut(id) {
                range.segment = segment.id();
                range.offset = *to;
                segment
                    .live
                    .fetch_add(range.record_len as i64, Ordering::Relaxed);
            }
        }

        self.counters
            .compacted_bytes
            .fetch_add(segment.size(), Ordering::Relaxed);
        self.counters
            .pinned_bytes
            .store(plan.pinned, Ordering::Relaxed);
    }

    /// Removes the files of replaced segments, if there are any. If this fails, `replaced` keeps
    /// the segments for the next attempt. All tombstones are kept as well, because after a
    /// restart they must hide the old values in these files.
    fn remove_replaced(&self, replaced: &mut Option<Replaced>) -> Result<()> {
        let Some(Replaced { segments, .. }) = replaced else {
            return Ok(());
        };
        self.check_poison()?;
        self.list_segments()?;

        // Some file systems need free space to remove a file.
        self.reserve
            .retry(Purpose::Essential, || self.remove_files(segments))?;

        self.counters
            .compacted_segments
            .fetch_add(segments.len() as u64, Ordering::Relaxed);
        if let Some(Replaced { plan, .. }) = replaced.take() {
            self.settle(&plan.stale);
        }
        Ok(())
    }

    /// Removes the files of segments and their hint files, durably. A failed removal allows another
    /// attempt; a failed sync poisons the engine.
    fn remove_files(&self, segments: &[Arc<Segment>]) -> Result<()> {
        let files = &*self.options.files;
        for segment in segments {
            for path in [&segment.path, &hint_path(&segment.path)] {
                if files.exists(path)? {
                    files.remove(path)?;
                }
            }
        }

        files.sync_dir(&self.dir).map_err(|error| match error {
            // Nothing was synced, for example because too many files are open.
            Error::Io { op: "open", .. } => error,
            // A later sync could succeed although the removals are lost: deleted keys would come
            // back after a crash.
            error => self.poison(&error),
        })
    }

    /// Stops counting the removed records of the keys `stale`. Drops the tombstones that no longer
    /// hide a record. No reader needs them either, because compaction copies each value that a
    /// reader can see.
    fn settle(&self, stale: &KeyList<()>) {
        self.change_in_slices(stale, |writer, key, ()| {
            let census = &mut writer.census;
            if let Some(tombstone) = self.index.forget_stale(census, key, || self.positions()) {
                self.release_record(writer, &tombstone, key.len());
            }
        });
    }

    /// Calls `change` for each of `keys` under the writer's lock. After each slice, a waiting
    /// client gets the lock.
    fn change_in_slices<T: Copy>(&self, keys: &KeyList<T>, change: impl Fn(&mut Writer, &[u8], T)) {
        let mut keys = keys.iter().peekable();
        while keys.peek().is_some() {
            // Much of the work is waiting for memory, which needs no lock.
            let slice = Vec::from_iter(keys.by_ref().take(SLICE));
            for group in slice.chunks(GROUP) {
                self.index.warm(group.iter().map(|&(key, _)| key));
            }

            let mut writer = self.writer.lock();
            for (key, value) in slice {
                change(&mut writer, key, value);
            }
            self.limit_index(&mut writer, SLICE);
            MutexGuard::unlock_fair(writer);
        }
    }
}

/// The readers that need a version of a key.
enum NeededBy {
    /// The version is the newest one.
    NewReaders,
    /// The version is superseded, but a reader at an earlier position may see it.
    OlderReaders,
    NoReader,
}

fn record_key<'a>(placed: &'a PlacedRecord<'_>) -> &'a [u8] {
    match placed.record.change {
        Change::Put { key, .. } | Change::Delete { key } => key,
        Change::DeleteRange { .. } => &[],
    }
}

/// The state while the records of one victim are copied.
struct CopyStep<'a, 'o> {
    shared: &'a EngineInner,
    victims: &'a [Arc<Segment>],
    victim: &'a Segment,
    positions: Positions,
    ranges: BTreeMap<u32, u32>,
    output: &'o mut Option<Output>,
    plan: &'o mut Plan,
}

impl CopyStep<'_, '_> {
    fn frame(&mut self, frame: &Frame<'_>) -> Result<()> {
        let mut records = frame.records().map_while(std::result::Result::ok);
        loop {
            let slice: Vec<_> = records.by_ref().take(SLICE).collect();
            for group in slice.chunks(GROUP) {
                let newest = self.shared.index.get_group(group.iter().map(record_key));
                for (placed, newest) in group.iter().zip(newest) {
                    self.record(placed, newest)?;
                }
            }
            if slice.len() < SLICE {
                return Ok(());
            }
        }
    }

    /// Copies one record if it is still needed. `newest` is the newest version of its key.
    fn record(&mut self, placed: &PlacedRecord<'_>, newest: Option<Version>) -> Result<()> {
        let seq = placed.record.seq;
        let segment = self.victim.id();
        let offset = placed.value_offset as u32;

        match &placed.record.change {
            Change::Put { key, value } => {
                let version = Version::put(seq, segment, offset, value.len() as u32);
                match self.need(key, version, newest) {
                    NeededBy::NoReader => {
                        self.plan.stale.push(key, ());
                        return Ok(());
                    }
                    NeededBy::OlderReaders if self.positions.open.last() >= Some(&seq) => {
                        self.plan.pinned += placed.len;
                    }
                    NeededBy::OlderReaders | NeededBy::NewReaders => {}
                }
                self.copy(placed, key, version)
            }
            Change::Delete { key } => {
                let version = Version::tombstone(seq, segment, offset);
                match self.need(key, version, newest) {
                    NeededBy::NewReaders => self.copy(placed, key, version),
                    NeededBy::OlderReaders | NeededBy::NoReader => Ok(()),
                }
            }
            Change::DeleteRange { .. } => match self.ranges.get(&offset) {
                Some(&id) => {
                    let to = self.push(placed)?;
                    self.plan.range_moves.push(RangeMove { id, to });
                    Ok(())
                }
                None => Ok(()),
            },
        }
    }

    /// Returns the readers that need this `version` of `key`, whose newest version is `newest`.
    fn need(&self, key: &[u8], version: Version, newest: Option<Version>) -> NeededBy {
        if newest == Some(version) {
            return NeededBy::NewReaders;
        }

        let is_seen_until = |until| self.positions.any_in(version.seq, until);
        let superseded_at = || self.shared.index.superseded_at(key, version);
        if newest.is_some_and(|newest| is_seen_until(newest.seq))
            && superseded_at().is_some_and(is_seen_until)
        {
            NeededBy::OlderReaders
        } else {
            NeededBy::NoReader
        }
    }

    fn copy(&mut self, placed: &PlacedRecord<'_>, key: &[u8], from: Version) -> Result<()> {
        let to = self.push(placed)?;
        self.plan.moves.push(key, Move { from, to });
        Ok(())
    }

    /// Appends a record to the output segment. Returns the offset of the value in the segment.
    fn push(&mut self, placed: &PlacedRecord<'_>) -> Result<u32> {
        let output = match self.output {
            Some(output) => output,
            None => self.output.insert(self.shared.begin_output(self.victims)?),
        };
        output.push(&placed.record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::FileSystem;
    use crate::file::fault::FaultFs;
    use crate::kvs::{LogEngine, Options};
    use crate::{Batch, Checkpoint, Engine, KeyRange};

    fn open(disk: &FaultFs, segment_bytes: u64) -> LogEngine {
        let options = Options {
            files: Arc::new(disk.clone()),
            background: false,
            segment_bytes,
            ..Options::small()
        };
        LogEngine::open("/data".as_ref(), options).unwrap()
    }

    #[test]
    fn missing_segment_file_does_not_block_compaction() {
        let disk = FaultFs::new();
        let engine = open(&disk, 100);
        (0..10).for_each(|_| engine.put(b"key", &[7; 100]).unwrap());
        // A large store closes the files of most segments.
        let missing = Arc::clone(&engine.shared.segments.all()[1]);
        missing.close_file(&engine.shared.options.files);
        disk.remove(&missing.path).unwrap();
        engine.maintain().unwrap_err();
        engine.maintain().unwrap();
        assert_eq!(engine.stats().segments, 2);
        assert!(engine.damage().is_some());
    }

    #[test]
    fn output_frees_the_space_of_keys_deleted_meanwhile() {
        let disk = FaultFs::new();
        let engine = open(&disk, 200_000);
        engine.put(b"a", b"stays").unwrap();
        (0..40).for_each(|number| engine.put(&[b'k', number % 20], &[7; 4000]).unwrap());
        engine.put(b"next", &[7; 50_000]).unwrap();
        let once = std::sync::Once::new();
        let delete_once = |_| {
            once.call_once(|| {
                // Less than a whole column, so that the keys get their tombstones at once.
                let range = KeyRange::half_open(vec![b'k', 0], vec![b'k', 20]);
                engine.write(Batch::new().delete_range(range)).unwrap();
                // The index drops the deleted versions when their leaf is full.
                (0..100).for_each(|_| engine.put(b"b", b"").unwrap());
            });
            true
        };
        assert!(engine.shared.compact(Activity::Idle, &delete_once).unwrap());
        assert!(disk.used_bytes() < 210_000, "{}", disk.used_bytes());
    }

    #[test]
    fn newest_segment_is_compacted_only_while_the_engine_is_idle() {
        let engine = open(&FaultFs::new(), 1000);
        // Each value fills a segment. The last one is in the active segment.
        (0..3).for_each(|_| engine.put(b"key", &[7; 800]).unwrap());

        for (activity, segments) in [(Activity::Busy, 2), (Activity::Idle, 1)] {
            engine.shared.maintain(activity, &|_| true).unwrap();
            assert_eq!(engine.stats().segments, segments);
        }
    }

    #[test]
    fn callback_can_stop_the_writing_of_hint_files() {
        let disk = FaultFs::new();
        let engine = open(&disk, 100);
        (0..10).for_each(|number| engine.put(&[number], &[7; 100]).unwrap());
        engine.shared.maintain(Activity::Busy, &|_| false).unwrap();
        let segments = engine.shared.segments.all();
        assert!(!disk.exists(&hint_path(&segments[5].path)).unwrap());
    }

    #[test]
    fn checkpoint_waits_for_only_one_round_of_compaction() {
        let disk = FaultFs::new();
        let engine = open(&disk, 100);
        // One round takes at most 64 segments.
        (0..100).for_each(|_| engine.put(b"key", &[7; 100]).unwrap());
        let shared = &engine.shared;
        std::thread::scope(|scope| {
            let started = std::sync::Once::new();
            let start_checkpoint = |_| {
                started.call_once(|| {
                    scope.spawn(|| engine.checkpoint("/copy".as_ref()).unwrap());
                    let began = std::time::Instant::now();
                    while shared.checkpointing.try_lock().is_some() {
                        assert!(began.elapsed().as_secs() < 60, "no checkpoint began");
                        std::thread::yield_now();
                    }
                });
                true
            };
            assert!(shared.compact(Activity::Idle, &start_checkpoint).unwrap());
            let is_copied = |_| disk.exists("/copy/KEYPROOF".as_ref()).unwrap();
            assert!(shared.compact(Activity::Idle, &is_copied).unwrap());
        });
    }

    #[test]
    fn one_round_of_compaction_reads_at_most_three_segments() {
        let options = Options {
            files: Arc::new(FaultFs::new()),
            background: false,
            reserve_bytes: 0,
            ..Options::default()
        };
        let segment_bytes = options.segment_bytes;
        let engine = LogEngine::open("/data".as_ref(), options).unwrap();
        let shared = &engine.shared;
        for _ in 0..20 {
            engine.put(b"key", b"value").unwrap();
            let rotation = shared.rotation.lock();
            shared.rotate(&rotation, Purpose::Growth, 0).unwrap();
        }
        shared.commit(super::CommitMode::ByPolicy).unwrap();
        // Pretend that the segments without live records are full.
        for segment in &shared.segments.all()[..19] {
            segment.len.store(segment_bytes, Ordering::Relaxed);
        }
        let victims = shared.victims(Activity::Idle);
        let bytes: u64 = victims.iter().map(|segment| segment.size()).sum();
        assert!(bytes <= 3 * segment_bytes, "{} segments", victims.len());
        assert_eq!(victims.last().unwrap().id(), 20, "a small segment is added");
    }
}
