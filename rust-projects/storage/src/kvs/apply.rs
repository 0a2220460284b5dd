//! Applying a batch: encodes its frame, updates the index, and counts the records that it
//! supersedes.
//!
//! The log is only appended to, so a change leaves the key's previous record behind as garbage.
//! Each segment counts its *live* bytes: a new record adds its length to the active segment, and
//! the record that it supersedes is subtracted from its own segment. So compaction knows how much
//! garbage a segment has without reading it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::clearing::{self, Clearing};
use super::format::{
    CHECK_LEN, Change, FRAME_LEN, FrameKind, FrameWriter, Record, put_len, tombstone_len,
};
use super::index::{GROUP, Version};
use super::invariant::invariant;
use super::pending::{LogTask, PendingFrame};
use super::shared::{EngineInner, RangeDeletion, Writer};
use crate::batch::removed_later;
use crate::{Batch, Direction, KeyRange, Op, Seq};

/// Number of keys from which the index is too large for the processor's cache, so that a batch
/// gains by loading several leaves at once.
const MIN_WARMED_KEYS: u64 = 500_000;

/// Returns the total length of the keys that `batch` sets.
pub(super) fn put_key_bytes(batch: &Batch) -> u64 {
    let op_bytes = |op: &Op| match op {
        Op::Put { key, .. } => key.len() as u64,
        Op::Delete { .. } | Op::DeleteRange { .. } => 0,
    };
    batch.ops().iter().map(op_bytes).sum()
}

/// Returns an upper bound for the length of the log frame of `batch`, in bytes.
pub(super) fn frame_bound(batch: &Batch) -> u64 {
    // Each record has a tag, two lengths of at most five bytes each, and a checksum.
    const MAX_RECORD_OVERHEAD: usize = 1 + 2 * 5 + CHECK_LEN;
    let record_bound = |op: &Op| match op {
        Op::Put { key, value } => MAX_RECORD_OVERHEAD + key.len() + value.len(),
        Op::Delete { key } => MAX_RECORD_OVERHEAD + key.len(),
        Op::DeleteRange { range } => MAX_RECORD_OVERHEAD + range.encoded_len() as usize,
    };
    (FRAME_LEN + batch.ops().iter().map(record_bound).sum::<usize>()) as u64
}

impl EngineInner {
    /// Applies `batch`: updates the index, and queues a frame that the committer will write to the
    /// log. Returns the position of the batch.
    pub(super) fn apply(&self, writer: &mut Writer, batch: &Batch) -> Seq {
        let seq = self.applied() + 1;
        let mut buffer = std::mem::take(&mut writer.spare);
        buffer.clear();
        let max_len = frame_bound(batch);
        buffer.reserve(max_len as usize);
        let frame = FrameWriter::new(buffer, FrameKind::Batch);

        let mut step = ApplyStep {
            shared: self,
            writer,
            seq,
            frame,
            changed_keys: 0,
        };
        step.batch(batch);
        let ApplyStep {
            writer,
            frame,
            changed_keys,
            ..
        } = step;
        if frame.count() == 0 {
            // Deletions of absent keys change nothing and need no record.
            return seq - 1;
        }

        // Give the frame its place in the log. It also records how much of the segment is durable,
        // so that recovery can tell damage from a torn write.
        let segment = Arc::clone(&writer.active);
        let offset = writer.position;
        let durable = segment.synced.load(Ordering::Acquire);
        let bytes = frame.finish(segment.header.salt, offset, seq, durable);
        writer.position += bytes.len() as u64;
        writer.pending_bytes += bytes.len();
        invariant!(
            durable <= offset,
            "the durable position never passes the written one"
        );
        invariant!(
            bytes.len() as u64 <= max_len,
            "a frame fits into the space that was allocated for it"
        );

        // The frame must be in the ring before `applied` shows the batch to readers.
        let bytes = Bytes::from(bytes);
        let frame = Arc::new(PendingFrame {
            seq,
            segment,
            offset,
            bytes,
        });
        self.ring.put(Arc::clone(&frame));
        writer.pending.push(LogTask::Frame(frame));
        self.applied.store(seq, Ordering::Release);

        self.limit_index(writer, changed_keys);
        seq
    }

    /// Makes `version` the newest one of `key` in the index, and updates the statistics except
    /// those of the columns. Returns the previous version.
    pub(super) fn set_version(
        &self,
        writer: &mut Writer,
        key: &[u8],
        version: Version,
    ) -> Option<Version> {
        let superseded = self
            .index
            .set(&mut writer.census, key, version, || self.positions());
        self.count_version(writer, key, superseded, version);
        superseded
    }

    /// Updates the statistics, except those of the columns, for a new `version` of `key`.
    #[inline]
    fn count_version(
        &self,
        writer: &mut Writer,
        key: &[u8],
        superseded: Option<Version>,
        version: Version,
    ) {
        // The previous record is garbage now.
        if let Some(old) = superseded {
            self.release_record(writer, &old, key.len());
        }

        // Only the writer changes this counter, so it needs no atomic addition, which is slow.
        let was_put = superseded.is_some_and(|old| old.is_put());
        let keys = self.counters.keys.load(Ordering::Relaxed);
        let keys = keys + u64::from(version.is_put()) - u64::from(was_put);
        self.counters.keys.store(keys, Ordering::Relaxed);
    }
}

/// The state while one batch is applied.
struct ApplyStep<'a> {
    shared: &'a EngineInner,
    writer: &'a mut Writer,
    seq: Seq,
    frame: FrameWriter,
    changed_keys: usize,
}

impl ApplyStep<'_> {
    /// Adds a record to the frame. Returns the offset that its value will have in the segment.
    fn push_record(&mut self, change: Change<'_>) -> u32 {
        let in_frame = self.frame.push(&Record {
            seq: self.seq,
            change,
        });
        (self.writer.position + in_frame as u64) as u32
    }

    /// Counts a new record of `len` bytes as live in the active segment.
    fn add_live_bytes(&mut self, len: u64) {
        self.writer.add_live(len as i64);
    }

    fn batch(&mut self, batch: &Batch) {
        let ops = batch.ops();
        let mut skipped = removed_later(ops);
        let is_large = self.shared.counters.keys.load(Ordering::Relaxed) >= MIN_WARMED_KEYS;
        for (at, op) in ops.iter().enumerate() {
            // A short batch has few keys, which its command has probably just read.
            if is_large && ops.len() >= 2 * GROUP && at.is_multiple_of(GROUP) {
                self.shared.index.warm(ops[at..].iter().filter_map(key_of));
            }

            // Do not write a change that a later range deletion of the same batch removes. So if a
            // put and a range deletion of its key have the same sequence number, the
            // put is always the later change, even after compaction has changed the
            // order of the records.
            if skipped.pop_if(|next| *next == at).is_some() {
                continue;
            }

            match op {
                Op::Put { key, value } => self.put(key, value),
                Op::Delete { key } => self.delete(key),
                Op::DeleteRange { range } => self.delete_range(range),
            }
        }
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        let offset = self.push_record(Change::Put { key, value });
        let version = Version::put(
            self.seq,
            self.writer.active.id(),
            offset,
            value.len() as u32,
        );
        self.add_live_bytes(put_len(key.len(), value.len()));
        self.update_index(key, version);
    }

    fn delete(&mut self, key: &[u8]) {
        self.shared.apply_clearing(self.writer, key);

        // The offset of a tombstone is the end of its record.
        let record_len = tombstone_len(key.len());
        let end = self.writer.position + self.frame.frame_len() as u64 + record_len;
        let tombstone = Version::tombstone(self.seq, self.writer.active.id(), end as u32);

        if self.delete_from_index(key, tombstone) {
            let offset = self.push_record(Change::Delete { key });
            invariant!(offset == tombstone.offset, "the index points to the record");
            self.add_live_bytes(record_len);
        }
    }

    /// The log needs only one record, but the index needs a tombstone for each key.
    fn delete_range(&mut self, range: &KeyRange) {
        let Some(columns) = range.whole_columns() else {
            return self.delete_each_key(range);
        };

        match self.writer.columns.keys(columns.clone()) {
            0 => return,
            1..clearing::MIN_KEYS => self.delete_each_key(range),
            keys => {
                // The clearing holds one more reference to the record, until it is finished.
                let tombstone = self.push_range_deletion(range, keys + 1);
                self.writer.cleared_keys += keys;
                self.writer.columns.clear(columns.clone());
                self.shared.clearings.add(Clearing { columns, tombstone });
            }
        }
        self.shared.stall_after_clearing(self.writer);
    }

    fn delete_each_key(&mut self, range: &KeyRange) {
        let tombstone = Version::range_tombstone(self.seq, self.writer.next_range);
        let mut keys = 0;
        for item in self.shared.scan(range, Direction::Forward, Seq::MAX) {
            keys += u64::from(self.delete_from_index(&item.key, tombstone));
        }

        if keys > 0 {
            self.push_range_deletion(range, keys);
        }
    }

    /// Gives `key` its `tombstone` and updates all statistics. Returns false if it has no value.
    fn delete_from_index(&mut self, key: &[u8], tombstone: Version) -> bool {
        let shared = self.shared;
        let census = &mut self.writer.census;
        let Some(old) = shared
            .index
            .delete(census, key, tombstone, || shared.positions())
        else {
            return false;
        };

        shared.count_version(self.writer, key, Some(old), tombstone);
        self.writer.columns.change(key, old.value_len(), None);
        self.changed_keys += 1;
        true
    }

    /// Adds the record of a range deletion to the frame, and returns the version for its keys.
    ///
    /// All tombstones of the range share this record. It stays live until the last of them is
    /// superseded, so `keys` is a reference count.
    fn push_range_deletion(&mut self, range: &KeyRange, keys: u64) -> Version {
        let offset = self.push_record(Change::DeleteRange {
            range: range.clone(),
        });
        let record_len = 1 + range.encoded_len();
        self.add_live_bytes(record_len);

        let id = self.writer.next_range;
        self.writer.next_range += 1;
        let deletion = RangeDeletion {
            segment: self.writer.active.id(),
            offset,
            record_len,
            keys,
        };
        self.writer.ranges.insert(id, deletion);
        Version::range_tombstone(self.seq, id)
    }

    /// Makes `version` the newest one of `key`, and updates all statistics.
    fn update_index(&mut self, key: &[u8], version: Version) {
        self.shared.apply_clearing(self.writer, key);
        let superseded = self.shared.set_version(self.writer, key, version);
        self.changed_keys += 1;

        let old_len = superseded.and_then(|old| old.value_len());
        self.writer
            .columns
            .change(key, old_len, version.value_len());
    }
}

/// Returns the key that `op` writes, unless it deletes a range.
fn key_of(op: &Op) -> Option<&[u8]> {
    match op {
        Op::Put { key, .. } | Op::Delete { key } => Some(key),
        Op::DeleteRange { .. } => None,
    }
}
