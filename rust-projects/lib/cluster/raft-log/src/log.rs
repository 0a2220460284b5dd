//! Appends entries to the log, purges old entries, and closes the log.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use raft::{Configuration, LogId, Write};
use storage::file::{DirLock, FileSystem};
use storage::log::{
    FRAME_LEN, FrameHead, HEADER_LEN, begin_frame, finish_frame, fit_segment_bytes,
};
use storage::{Identity, Owner};

use crate::group::{Extent, GroupState};
use crate::kept::Kept;
use crate::open::{Opened, disk_full, open};
use crate::record::{BATCH, Change, FORMAT, Place, STATE, put_record, put_state};
use crate::segments::{Closed, Directory, Segment, damage};
use crate::{Base, Error, GroupId, Options, Recovered, Result};

const IDENTITY: Identity = Identity {
    owner: Owner::RaftLog,
    format: FORMAT,
};
/// Maximum length of a frame in bytes. Each batch of changes is written as one frame.
const MOST: usize = 1 << 30;
/// The buffer of a frame is reused for the next frame if it has at most this many bytes.
const KEEP: usize = 1 << 20;

/// The log of all groups of a node, open for writing. Dropping it has the same effect as killing
/// the process: unsynced batches may survive or not.
#[derive(Debug)]
pub struct RaftLog {
    pub(crate) directory: Directory,
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    pub(crate) kept: BTreeMap<GroupId, Kept>,
    /// Damage that may have destroyed all records of groups that are missing in `groups`; `None`
    /// if `groups` is complete.
    pub(crate) unlisted: Option<Place>,
    /// Number of the last batch.
    seq: u64,
    /// Number of the last batch that is durable.
    durable: u64,
    /// The segments before the one to which the log appends.
    pub(crate) closed: Vec<Closed>,
    pub(crate) active: Segment,
    /// Empty segments created in advance: the next one, and one that keeps room for purges on a
    /// full disk.
    spares: Vec<Segment>,
    next_id: u32,
    poison: Option<String>,
    buffer: Vec<u8>,
    /// The lock of the log's directory, held while the log is open.
    _lock: Box<dyn DirLock>,
}

/// The current size of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stats {
    /// Number of segments that contain frames.
    pub segments: usize,
    /// Total size of the segments that contain frames, in bytes.
    pub bytes: u64,
    /// Approximate size of the entries that are not purged, in bytes.
    pub live_bytes: u64,
    /// Number of bytes that can be written before the log needs its next segment.
    pub unused_bytes: u64,
    /// Number of groups in the log.
    pub groups: usize,
}

impl RaftLog {
    /// Opens the log in `dir`, which is created if absent, and returns its content.
    ///
    /// # Errors
    /// [`storage::Error::Locked`], [`storage::Error::NotRaftLog`], [`storage::Error::NewerFormat`];
    /// I/O errors; [`Error::DiskFull`] if there is no room for a first frame. Damage is not an
    /// error: see [`Recovered`].
    pub fn open(
        files: Arc<dyn FileSystem>,
        dir: &Path,
        mut options: Options,
    ) -> Result<(Self, Recovered)> {
        files.create_dir_all(dir)?;
        let lock = files.lock_dir(dir)?;
        IDENTITY.claim(&*files, dir)?;
        options.segment_bytes = fit_segment_bytes(&*files, dir, options.segment_bytes);
        let directory = Directory {
            files,
            path: dir.to_owned(),
            options,
        };
        let Opened {
            outcome,
            closed,
            active,
            spares,
            next_id,
        } = open(&directory)?;
        let mut log = Self {
            directory,
            groups: outcome.groups,
            kept: BTreeMap::new(),
            unlisted: outcome.unlisted,
            seq: outcome.seq,
            durable: outcome.seq,
            closed,
            active,
            spares,
            next_id,
            poison: None,
            buffer: Vec::new(),
            _lock: lock,
        };
        if log.active.is_empty() {
            // If the disk is full, no space is reserved for this segment, so check whether a first
            // frame fits.
            let len = FRAME_LEN + log.encode_state().0.len();
            if !log.extend(len)? {
                return Err(disk_full(dir));
            }
            log.write_state()?;
        }
        Ok((log, outcome.recovered))
    }

    /// Appends the writes of several groups as one batch: after a crash, all of it is there or
    /// nothing. A group may occur several times; its writes are applied in order.
    /// [`Write::number`] is not stored. Returns the number of the batch. The batch is durable
    /// once [`RaftLog::sync`] has returned this number or a higher one.
    ///
    /// # Errors
    /// Nothing was written after [`Error::Invalid`], [`Error::GroupDamaged`],
    /// [`Error::BatchTooLarge`] and [`Error::DiskFull`]. The outcome is unknown after
    /// [`Error::Poisoned`].
    pub fn append(&mut self, batch: &[(GroupId, Write)]) -> Result<u64> {
        let writes = batch.iter().filter(|(_, write)| !write.is_empty());
        let changes: Vec<_> = writes
            .map(|(group, write)| (*group, change(write)))
            .collect();
        self.commit(&changes)
    }

    /// Drops the first entries of groups. `prefixes` contains for each group the id of the last
    /// entry to drop, and the members of the group as of this entry. The state machine must
    /// have made the effect of this entry durable. Skips groups that have already dropped this
    /// entry. Returns the number of the batch, like [`RaftLog::append`]; [`RaftLog::reclaim`]
    /// frees the space.
    ///
    /// # Errors
    /// As [`RaftLog::append`]. On a full disk there is room for many purges.
    pub fn purge(&mut self, prefixes: &[(GroupId, LogId, Configuration)]) -> Result<u64> {
        let later = |group, last: &LogId| {
            let state = self.groups.get(group);
            last.index > state.map_or(0, GroupState::base_index)
        };
        let prefixes = prefixes
            .iter()
            .filter(|(group, last, _)| later(group, last));
        let changes: Vec<_> = prefixes
            .map(|(group, last, configuration)| {
                let base = Base {
                    last: *last,
                    configuration: configuration.clone(),
                    snapshot: None,
                };
                (*group, Change::Purge(base))
            })
            .collect();
        self.commit(&changes)
    }

    /// Syncs everything appended so far, with one fdatasync if there is unsynced data. Returns the
    /// number of the last batch; it and all earlier ones are durable.
    ///
    /// # Errors
    /// [`Error::Poisoned`], after which the content of the disk is unknown.
    pub fn sync(&mut self) -> Result<u64> {
        self.check_poison()?;
        if self.active.is_dirty() {
            let synced = self.active.sync();
            self.or_poison(synced)?;
        }
        self.durable = self.seq;
        Ok(self.durable)
    }

    /// Returns the number of the last batch appended.
    pub fn appended(&self) -> u64 {
        self.seq
    }

    /// Returns the number of the last batch that is known to be durable.
    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// Returns the current size of the log.
    pub fn stats(&self) -> Stats {
        let closed: u64 = self.closed.iter().map(|segment| segment.len).sum();
        let runs = self.groups.values().flat_map(|group| &group.runs);
        Stats {
            segments: self.closed.len() + 1,
            bytes: closed + self.active.position,
            live_bytes: runs.map(|run| run.bytes).sum(),
            unused_bytes: self
                .directory
                .options
                .segment_bytes
                .saturating_sub(self.active.position),
            groups: self.groups.len(),
        }
    }

    /// Closes the log cleanly: makes everything durable and ends the log with a footer. Later
    /// damage is then never mistaken for a torn tail.
    ///
    /// # Errors
    /// [`Error::Poisoned`]; batches that were durable before are still safe.
    pub fn close(mut self) -> Result<()> {
        self.check_poison()?;
        let len = FRAME_LEN + self.encode_state().0.len();
        // Append a list of all groups. It shows at the next open which groups exist, even if
        // earlier frames are damaged by then.
        if !self.active.is_empty() && self.extend(len)? {
            self.write_state()?;
        } else if !self.active.is_empty() && self.spares.is_empty() {
            // After a footer without this list, the next open would expect another segment.
            return self.sync().map(drop);
        }
        let sealed = self.active.seal(self.seq);
        self.or_poison(sealed)
    }

    pub(crate) fn check_poison(&self) -> Result<()> {
        match &self.poison {
            None => Ok(()),
            Some(cause) => Err(Error::Poisoned {
                cause: cause.clone(),
            }),
        }
    }

    /// Marks the log as unusable ([`Error::Poisoned`]) if a write or sync failed.
    pub(crate) fn or_poison<T>(&mut self, result: storage::Result<T>) -> Result<T> {
        result.map_err(|error| {
            let cause = self.poison.get_or_insert_with(|| error.to_string());
            Error::Poisoned {
                cause: cause.clone(),
            }
        })
    }

    /// Appends a batch. If one of its changes is invalid, nothing is written.
    pub(crate) fn commit(&mut self, changes: &[(GroupId, Change<'_>)]) -> Result<u64> {
        self.check_poison()?;
        self.check(changes)?;
        if changes.is_empty() {
            return Ok(self.seq);
        }
        let seq = self.seq + 1;
        let frame = self.encode(changes, seq);
        if frame.len() > MOST {
            let len = frame.len();
            return Err(Error::BatchTooLarge { len, max: MOST });
        }
        self.make_room(frame.len(), changes.iter().any(|(_, change)| grows(change)))?;
        let head = FrameHead {
            kind: BATCH,
            count: changes.len() as u32,
            seq,
            durable: self.active.durable,
        };
        let frame = finish_frame(frame, head, self.active.header.salt, self.active.position);
        let written = self.active.append(&frame);
        self.or_poison(written)?;
        self.seq = seq;
        let segment = self.active.id();
        for (group, change) in changes {
            let state = self.groups.entry(*group).or_default();
            if let (Change::Purge(base), Some(kept)) = (change, self.kept.get_mut(group)) {
                kept.add(&state.runs, base.last.index);
            }
            state.apply(change, segment, seq);
        }
        if frame.capacity() <= KEEP {
            self.buffer = frame;
        }
        Ok(seq)
    }

    /// Checks that each change is valid for its group, after the changes before it.
    fn check(&self, changes: &[(GroupId, Change<'_>)]) -> Result<()> {
        let mut extents: BTreeMap<GroupId, Extent> = BTreeMap::new();
        for (group, change) in changes {
            let state = self.groups.get(group);
            let place = match state {
                Some(state) => &state.damage,
                None => &self.unlisted,
            };
            if let Some(place) = place {
                return Err(Error::GroupDamaged {
                    group: *group,
                    damage: damage(&self.directory.path, place),
                });
            }
            let extent = extents
                .entry(*group)
                .or_insert_with(|| state.map_or_else(Extent::default, GroupState::extent));
            *extent = extent.after(change).map_err(|what| Error::Invalid {
                group: *group,
                what,
            })?;
        }
        Ok(())
    }

    /// Encodes the records of batch `seq` as the payload of a frame. The frame's header is still
    /// missing.
    fn encode(&mut self, changes: &[(GroupId, Change<'_>)], seq: u64) -> Vec<u8> {
        let mut frame = begin_frame(std::mem::take(&mut self.buffer));
        let mut latest = BTreeMap::new();
        for (group, change) in changes {
            let before = latest.insert(*group, seq);
            let before = before.or_else(|| self.groups.get(group).map(|state| state.latest));
            put_record(&mut frame, seq, *group, before.unwrap_or(0), change);
        }
        frame
    }

    /// Ensures that the active segment has room for a frame of `len` bytes, if necessary by
    /// changing to the next segment. `grows` is true if the frame adds entries. On a full disk,
    /// only frames without entries may use the spare segment.
    pub(crate) fn make_room(&mut self, len: usize, grows: bool) -> Result<()> {
        if self.extend(len)? {
            Ok(())
        } else {
            self.rotate(len, grows)
        }
    }

    /// Tries to make room for a frame of `len` bytes in the active segment, and returns whether
    /// there is room.
    fn extend(&mut self, len: usize) -> Result<bool> {
        let extended = self
            .active
            .extend(len, self.directory.options.segment_bytes);
        self.or_poison(extended)
    }

    /// Changes to the next segment. The arguments are those of [`RaftLog::make_room`].
    pub(crate) fn rotate(&mut self, len: usize, grows: bool) -> Result<()> {
        let state = FRAME_LEN + self.encode_state().0.len();
        let needed = (HEADER_LEN + state + len + FRAME_LEN) as u64;
        if let Err(error) = self.prepare_spare(needed, grows) {
            let is_full = matches!(error, Error::DiskFull { .. });
            if !is_full || self.remove_unneeded()? == 0 {
                return Err(error);
            }
            self.prepare_spare(needed, grows)?;
        }
        let sealed = self.active.seal(self.seq);
        self.or_poison(sealed)?;
        let next = self.spares.remove(0);
        let full = std::mem::replace(&mut self.active, next);
        self.closed.push(full.close());
        self.write_state()?;
        self.remove_unneeded()?;
        Ok(())
    }

    /// Ensures that the first spare segment has room for `needed` bytes, that there is a second
    /// one, and that the active segment has room for its footer. If `grows` is false, the
    /// second spare segment may be missing on a full disk.
    fn prepare_spare(&mut self, needed: u64, grows: bool) -> Result<()> {
        let reserved = self.active.reserve_footer();
        self.or_full(reserved)?;

        match self.spares.first_mut() {
            Some(spare) => {
                let reserved = spare.reserve(needed);
                self.or_full(reserved)?;
            }
            None => self.create_spare(needed)?,
        }
        if self.spares.len() < 2 {
            match self.create_spare(0) {
                Err(Error::DiskFull { .. }) if !grows => {}
                created => created?,
            }
        }
        Ok(())
    }

    fn create_spare(&mut self, capacity: u64) -> Result<()> {
        let created = self.directory.create(self.next_id, capacity);
        let spare = self.or_full(created)?;
        self.next_id += 1;
        self.spares.push(spare);
        Ok(())
    }

    /// Converts an error of the file layer. A full disk leaves the log usable; all other errors
    /// poison it.
    fn or_full<T>(&mut self, result: storage::Result<T>) -> Result<T> {
        match result {
            Err(storage::Error::DiskFull { .. }) => Err(disk_full(&self.directory.path)),
            result => self.or_poison(result),
        }
    }

    /// Encodes a list of all groups as the payload of a frame, whose header is still missing. Also
    /// returns the number of records.
    fn encode_state(&self) -> (Vec<u8>, u32) {
        let mut frame = begin_frame(Vec::new());
        let count = put_state(&mut frame, self.seq, self.unlisted.as_ref(), &self.groups);
        (frame, count)
    }

    /// Appends a frame that lists all groups.
    fn write_state(&mut self) -> Result<()> {
        let (frame, count) = self.encode_state();
        let head = FrameHead {
            kind: STATE,
            count,
            seq: self.seq,
            durable: self.active.durable,
        };
        let frame = finish_frame(frame, head, self.active.header.salt, self.active.position);
        let written = self.active.append(&frame);
        self.or_poison(written)
    }
}

fn change(write: &Write) -> Change<'_> {
    let base = write.snapshot.as_ref().map(|snapshot| Base {
        last: snapshot.last,
        configuration: snapshot.configuration.clone(),
        snapshot: Some(snapshot.id),
    });
    Change::Write {
        hard_state: write.hard_state,
        base,
        entries: Cow::Borrowed(&write.entries),
    }
}

/// Returns true if the change adds entries to the log. On a full disk such changes must leave room
/// for votes and purges.
fn grows(change: &Change<'_>) -> bool {
    matches!(change, Change::Write { entries, .. } if !entries.is_empty())
}
