//! Appends entries to the log, purges old entries, and closes the log.

use std::borrow::Cow;
use std::path::Path;
use std::sync::Arc;

use raft::{Configuration, LogId, Write};
use storage::file::{DirLock, FileSystem};
use storage::log::{
    FRAME_LEN, FrameHead, HEADER_LEN, ONLY_ZEROS, Syncs, finish_frame, fit_segment_bytes,
};
use storage::{Identity, Owner};

use crate::kept::Kept;
use crate::open::{disk_full, open};
use crate::record::{BATCH, FORMAT, STATE, encode};
use crate::segments::{Closed, Directory, Segment};
use crate::state::{Change, LogState};
use crate::{Base, Error, Options, Recovered, Result};

const IDENTITY: Identity = Identity {
    owner: Owner::RaftLog,
    format: FORMAT,
};
/// Maximum length of a frame in bytes. Each batch of changes is written as one frame.
const MAX_FRAME_BYTES: usize = 1 << 30;
/// The buffer of a frame is reused for the next frame if it has at most this many bytes.
const MAX_REUSED_BYTES: usize = 1 << 20;

/// The log of a node, open for writing. Dropping it has the same effect as killing
/// the process: unsynced batches may survive or not.
#[derive(Debug)]
pub struct RaftLog {
    pub(crate) directory: Directory,
    pub(crate) state: LogState,
    pub(crate) kept: Kept,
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

/// A sync of the batches that a log had at some moment. Several can run at a time.
#[derive(Debug)]
pub struct PendingSync {
    syncs: Arc<Syncs>,
    end: u64,
}

impl PendingSync {
    /// Makes the batches durable. Returns false if another sync has done that.
    ///
    /// # Errors
    /// [`Error::Poisoned`]. All later syncs of the log fail too.
    pub fn run(self) -> Result<bool> {
        self.syncs.sync(self.end).map_err(|error| Error::Poisoned {
            cause: error.to_string(),
        })
    }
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
}

/// The content of the frame for which the log needs room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoomFor {
    Entries,
    /// Votes, purges or the state. On a full disk, only these may use the last spare segment.
    Metadata,
}

impl RaftLog {
    /// Opens the log in `dir`, which is created if absent, and returns its content.
    ///
    /// # Errors
    /// [`storage::Error::Locked`], [`storage::Error::NotRaftLog`],
    /// [`storage::Error::UnknownFormat`]; I/O errors; [`Error::DiskFull`] if there is no room for a
    /// first frame; [`Error::Damaged`] if durable data is lost.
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

        let mut opened = open(&directory)?;
        let replay = opened.replay;
        let recovered = Recovered {
            hard_state: replay.state.hard_state,
            base: replay.state.base.clone(),
            entries: replay.entries.into_values().collect(),
            tail: opened.tail.filter(|tail| tail.what != ONLY_ZEROS),
            damage: replay.damage,
        };
        let mut log = Self {
            directory,
            state: replay.state,
            kept: Kept::default(),
            seq: replay.seq,
            durable: replay.seq,
            closed: opened.closed,
            active: opened.writable.remove(0),
            spares: opened.writable,
            next_id: opened.last_id + 1,
            poison: None,
            buffer: Vec::new(),
            _lock: lock,
        };

        let active_path = log.directory.segment_path(log.active.id());
        if log.active.is_empty() {
            // If the disk is full, no space is reserved for this segment, so check whether a first
            // frame fits.
            if !log.extend(log.state_len())? {
                return Err(disk_full(dir));
            }
            log.write_state()?;
        } else if recovered
            .damage
            .iter()
            .any(|damage| damage.path == active_path)
        {
            // The active segment needs an intact state frame, because all others may be removed.
            log.prepare_spare(0, RoomFor::Metadata)?;
            log.activate_spare()?;
        }
        Ok((log, recovered))
    }

    /// Appends `writes` in order, as one batch: after a crash, all of it is there or
    /// nothing.
    /// [`Write::number`] is not stored. Returns the number of the batch. The batch is durable
    /// once [`RaftLog::sync`] has returned this number or a higher one.
    ///
    /// # Errors
    /// Nothing was written after [`Error::Invalid`],
    /// [`Error::BatchTooLarge`] and [`Error::DiskFull`]. The outcome is unknown after
    /// [`Error::Poisoned`].
    pub fn append(&mut self, writes: &[Write]) -> Result<u64> {
        let writes = writes.iter().filter(|write| !write.is_empty());
        let changes: Vec<_> = writes.map(change).collect();
        self.commit(&changes)
    }

    /// Drops the entries up to and including `last`, unless they are already dropped. The state
    /// machine must have made their effects durable. `configuration` contains the members as of
    /// `last`. Returns the number of the batch, like [`RaftLog::append`]; [`RaftLog::reclaim`]
    /// frees the space.
    ///
    /// # Errors
    /// As [`RaftLog::append`]. On a full disk there is room for many purges.
    pub fn purge(&mut self, last: LogId, configuration: &Configuration) -> Result<u64> {
        if last.index <= self.state.base_index() {
            return self.commit(&[]);
        }

        self.commit(&[Change::Purge(Base {
            last,
            configuration: configuration.clone(),
            snapshot: None,
        })])
    }

    /// Syncs everything appended so far, with one fdatasync if there is unsynced data. Returns the
    /// number of the last batch; it and all earlier ones are durable.
    ///
    /// # Errors
    /// [`Error::Poisoned`], after which the content of the disk is unknown.
    pub fn sync(&mut self) -> Result<u64> {
        self.check_poison()?;
        let synced = self.active.sync();
        self.or_poison(synced)?;
        self.durable = self.seq;
        Ok(self.durable)
    }

    /// Returns the work of [`RaftLog::sync`] for another thread. The log can be written meanwhile.
    pub fn pending_sync(&self) -> PendingSync {
        PendingSync {
            syncs: Arc::clone(&self.active.syncs),
            end: self.active.position,
        }
    }

    /// Returns the number of the last batch appended.
    pub fn appended(&self) -> u64 {
        self.seq
    }

    /// Returns the number of the last batch that [`RaftLog::sync`] has made durable.
    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// Returns the current size of the log.
    pub fn stats(&self) -> Stats {
        let closed: u64 = self.closed.iter().map(|segment| segment.len).sum();
        Stats {
            segments: self.closed.len() + 1,
            bytes: closed + self.active.position,
            live_bytes: self.state.runs.iter().map(|run| run.bytes).sum(),
            unused_bytes: self
                .directory
                .options
                .segment_bytes
                .saturating_sub(self.active.position),
        }
    }

    /// Closes the log cleanly: makes everything durable and ends the log with a footer. Later
    /// damage is then never mistaken for a torn tail.
    ///
    /// # Errors
    /// [`Error::Poisoned`]; batches that were durable before are still safe.
    pub fn close(mut self) -> Result<()> {
        self.check_poison()?;

        // The state before the footer tells the next open that the log ends here.
        if !self.active.is_empty() && self.extend(self.state_len())? {
            self.write_state()?;
        } else if !self.active.is_empty() && self.spares.is_empty() {
            // After a footer without the state, the next open would expect another segment.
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
    fn commit(&mut self, changes: &[Change<'_>]) -> Result<u64> {
        self.check_poison()?;
        self.state
            .check(changes)
            .map_err(|what| Error::Invalid { what })?;
        if changes.is_empty() {
            return Ok(self.seq);
        }

        let frame = encode(&changes, std::mem::take(&mut self.buffer));
        let len = frame.len();
        if len > MAX_FRAME_BYTES {
            return Err(Error::BatchTooLarge {
                len,
                max: MAX_FRAME_BYTES,
            });
        }

        // On a full disk, entries must leave room for votes and purges.
        let entries = changes.iter().map(count_entries).sum();
        let room_for = if entries > 0 {
            RoomFor::Entries
        } else {
            RoomFor::Metadata
        };
        self.make_room(len, room_for)?;
        self.write_frame(BATCH, self.seq + 1, frame, entries)?;
        self.seq += 1;

        for change in changes {
            if let Change::Purge(base) = change {
                self.kept.add(&self.state.runs, base.last.index);
            }
            self.state.apply(change, self.active.id());
        }
        Ok(self.seq)
    }

    /// Returns an upper bound of the length of a state frame, in bytes.
    fn state_len(&self) -> usize {
        FRAME_LEN + encode(&self.state, Vec::new()).len()
    }

    fn write_state(&mut self) -> Result<()> {
        self.write_frame(STATE, self.seq, encode(&self.state, Vec::new()), 0)
    }

    /// Completes the header of a `frame` with this number of `entries`, and appends it to the
    /// active segment.
    fn write_frame(&mut self, kind: u8, seq: u64, frame: Vec<u8>, entries: usize) -> Result<()> {
        let head = FrameHead {
            kind,
            count: 1,
            seq,
            durable: self.active.syncs.durable(),
        };
        let frame = finish_frame(frame, head, self.active.header.salt, self.active.position);
        let written = self.active.append(&frame, entries, &self.directory);

        if frame.capacity() <= MAX_REUSED_BYTES {
            self.buffer = frame;
        }
        self.or_poison(written)
    }

    /// Ensures that the active segment has room for a frame of `len` bytes, if necessary by
    /// changing to the next segment.
    pub(crate) fn make_room(&mut self, len: usize, room_for: RoomFor) -> Result<()> {
        if self.extend(len)? {
            Ok(())
        } else {
            self.rotate(len, room_for)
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
    pub(crate) fn rotate(&mut self, len: usize, room_for: RoomFor) -> Result<()> {
        if let Err(error) = self.prepare_spare(len, room_for) {
            // On a full disk, try once more if old segments can be removed.
            let is_full = matches!(error, Error::DiskFull { .. });
            if !is_full || self.remove_unneeded()? == 0 {
                return Err(error);
            }
            self.prepare_spare(len, room_for)?;
        }

        self.activate_spare()?;
        self.remove_unneeded()?;
        Ok(())
    }

    /// Seals the active segment, and begins the first spare one with a state frame.
    fn activate_spare(&mut self) -> Result<()> {
        let sealed = self.active.seal(self.seq);
        self.or_poison(sealed)?;

        let next = self.spares.remove(0);
        let full = std::mem::replace(&mut self.active, next);
        self.closed.push(full.close());
        self.write_state()
    }

    /// Ensures that the first spare segment has room for a frame of `len` bytes, that there is a
    /// second one, and that the active segment has room for its footer. For [`RoomFor::Metadata`],
    /// the second spare segment may be missing on a full disk.
    fn prepare_spare(&mut self, len: usize, room_for: RoomFor) -> Result<()> {
        let reserved = self.active.reserve_footer();
        self.or_full(reserved)?;

        // The segment's header, a state frame, the new frame, and a footer.
        let needed = (HEADER_LEN + self.state_len() + len + FRAME_LEN) as u64;
        match self.spares.first_mut() {
            Some(spare) => {
                let reserved = spare.reserve(needed);
                self.or_full(reserved)?;
            }
            None => self.create_spare(needed)?,
        }

        if self.spares.len() < 2 {
            match self.create_spare(0) {
                Err(Error::DiskFull { .. }) if room_for == RoomFor::Metadata => {}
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

fn count_entries(change: &Change<'_>) -> usize {
    match change {
        Change::Write { entries, .. } => entries.len(),
        Change::Purge(_) => 0,
    }
}
