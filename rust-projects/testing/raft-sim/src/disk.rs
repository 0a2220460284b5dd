//! The simulated disk with the Raft log of a server.
//!
//! The cluster decides when a write becomes durable and when the server learns of it. The disk
//! decides which writes survive a crash.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use raft::{Configuration, Entry, Index, LogId, SnapshotMeta, Start, Write, WriteNumber};
use replica::Recovered;
use simulation::Random;

/// The disk has failed, so its server must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskFailed {
    /// The disk is full. Nothing was written.
    #[error("the simulated disk is full")]
    Full,
    /// The power failed during the operation, as [`LogDisk::lose_power_at`] had planned.
    #[error("the power of the simulated disk failed")]
    PowerLost,
}

/// The log on a simulated disk.
pub trait LogDisk: std::fmt::Debug {
    /// Opens the disk when its server starts, and returns the content.
    ///
    /// # Errors
    /// Returns [`DiskFailed`] if the disk is full or the power fails.
    fn open(&mut self) -> Result<Recovered, DiskFailed>;

    /// Accepts a write. The write becomes durable with a later [`LogDisk::sync`].
    ///
    /// # Errors
    /// Returns [`DiskFailed`] if the disk is full or the power fails.
    fn append(&mut self, write: &Write) -> Result<(), DiskFailed>;

    /// Deletes the log up to the entry `last`. `configuration` holds the members at this entry.
    ///
    /// # Errors
    /// Returns [`DiskFailed`] if the disk is full or the power fails.
    fn purge(&mut self, last: LogId, configuration: &Configuration) -> Result<(), DiskFailed>;

    /// Ensures that the entries with index `first` or higher stay readable after their purge.
    /// `None` keeps no entries.
    fn keep_purged(&mut self, _first: Option<Index>) {}

    /// Returns one or more entries from the start of the range `indexes`, or none if they cannot be
    /// read.
    fn read(&mut self, indexes: RangeInclusive<Index>) -> Vec<Entry>;

    /// Makes at least all writes up to number `up_to` durable.
    ///
    /// # Errors
    /// Returns [`DiskFailed`] if the disk is full or the power fails.
    fn sync(&mut self, up_to: WriteNumber) -> Result<(), DiskFailed>;

    /// Handles the stop of the server. If the power was lost, a random part of the writes that were
    /// not durable is lost. Returns the number of lost writes.
    fn crash(&mut self, power_lost: bool, random: &mut Random) -> u64;

    /// Returns a copy of the disk, with the writes that are not durable yet.
    fn copy(&self) -> Box<dyn LogDisk>;

    /// Replaces the log by an empty log that begins after the snapshot, and makes this durable.
    /// Keeps the term and the vote.
    ///
    /// # Errors
    /// Returns [`DiskFailed`] if the disk is full or the power fails.
    fn restart(&mut self, snapshot: &SnapshotMeta) -> Result<(), DiskFailed>;

    /// Makes the disk full, or frees it again.
    fn set_full(&mut self, full: bool);

    /// Plans a power failure during a later operation. `operation` is 1 for the next one. That
    /// operation and all later ones fail.
    fn lose_power_at(&mut self, operation: u64);
}

#[derive(Clone, Debug)]
enum UnsyncedChange {
    Write(Write),
    Purge(LogId, Configuration),
}

/// A disk in memory. In a power failure it loses the latest writes, but none that were synced. No
/// write is lost only in part, because the real log detects damaged writes by checksums.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    durable: Start,
    pending: VecDeque<UnsyncedChange>,
    /// All entries that were in the log since the start of the server, including the purged ones.
    entries: BTreeMap<Index, Entry>,
    full: bool,
    /// Number of operations until the power fails; `None` if no power failure is planned.
    power_left: Option<u64>,
}

impl MemoryDisk {
    /// Creates the disk of a server that has never run. `founders` are the initial members of the
    /// cluster.
    #[must_use]
    pub fn new(founders: Configuration) -> Self {
        Self {
            durable: Start {
                configuration: founders,
                ..Start::default()
            },
            ..Self::default()
        }
    }

    /// Counts an operation of the disk. Fails from the planned power failure on.
    fn operation(&mut self) -> Result<(), DiskFailed> {
        match &mut self.power_left {
            None => Ok(()),
            Some(left) if *left > 1 => {
                *left -= 1;
                Ok(())
            }
            Some(_) => Err(DiskFailed::PowerLost),
        }
    }

    fn make_durable(&mut self, pending: UnsyncedChange) {
        match pending {
            UnsyncedChange::Purge(last, configuration) => self.durable.purge(last, configuration),
            UnsyncedChange::Write(write) => {
                assert!(self.durable.write(write), "the log on the disk has a gap");
            }
        }
    }
}

fn with_index(entry: &Entry) -> (Index, Entry) {
    (entry.id.index, entry.clone())
}

impl LogDisk for MemoryDisk {
    fn open(&mut self) -> Result<Recovered, DiskFailed> {
        let log = self.durable.clone();
        self.entries = log.entries.iter().map(with_index).collect();
        Ok(Recovered {
            hard_state: log.hard_state,
            compacted: log.compacted,
            configuration: log.configuration,
            entries: log.entries,
        })
    }

    fn append(&mut self, write: &Write) -> Result<(), DiskFailed> {
        self.operation()?;
        if self.full {
            return Err(DiskFailed::Full);
        }
        self.pending.push_back(UnsyncedChange::Write(write.clone()));
        self.entries.extend(write.entries.iter().map(with_index));
        Ok(())
    }

    fn read(&mut self, indexes: RangeInclusive<Index>) -> Vec<Entry> {
        // Return only a few entries, so that a follower needs several parts.
        let entries = indexes.map_while(|index| self.entries.get(&index).cloned());
        entries.take(8).collect()
    }

    fn purge(&mut self, last: LogId, configuration: &Configuration) -> Result<(), DiskFailed> {
        self.operation()?;
        let purge = UnsyncedChange::Purge(last, configuration.clone());
        self.pending.push_back(purge);
        Ok(())
    }

    fn sync(&mut self, up_to: WriteNumber) -> Result<(), DiskFailed> {
        self.operation()?;
        while let Some(pending) = self.pending.pop_front() {
            match pending {
                UnsyncedChange::Write(write) if write.number > up_to => {
                    self.pending.push_front(UnsyncedChange::Write(write));
                    break;
                }
                pending => self.make_durable(pending),
            }
        }
        Ok(())
    }

    fn crash(&mut self, power_lost: bool, random: &mut Random) -> u64 {
        self.power_left = None;
        let unsynced = self.pending.len() as u64;
        let kept = if power_lost {
            random.below(unsynced + 1)
        } else {
            unsynced
        };
        for _ in 0..kept {
            if let Some(pending) = self.pending.pop_front() {
                self.make_durable(pending);
            }
        }

        let lost = std::mem::take(&mut self.pending);
        let writes = |pending: &&UnsyncedChange| matches!(pending, UnsyncedChange::Write(_));
        lost.iter().filter(writes).count() as u64
    }

    fn copy(&self) -> Box<dyn LogDisk> {
        Box::new(Self {
            full: false,
            ..self.clone()
        })
    }

    fn restart(&mut self, snapshot: &SnapshotMeta) -> Result<(), DiskFailed> {
        self.operation()?;
        self.durable.compacted = snapshot.last;
        self.durable.configuration = snapshot.configuration.clone();
        self.durable.entries.clear();
        Ok(())
    }

    fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    fn lose_power_at(&mut self, operation: u64) {
        self.power_left = Some(operation);
    }
}
