//! The Raft log of a real node (crate `raft-log`) on a simulated file system. When the power fails,
//! the file system loses parts of the data that was not synced.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use raft::{Configuration, Entry, Index, LogId, SnapshotMeta, Write, WriteNumber};
use raft_log::{Error, Options, RaftLog};
use replica::Recovered;
use simulation::Random;
use storage::file::fault::{CrashMode, FaultFs, Tearing};

use crate::disk::{DiskFailed, LogDisk};

const DIR: &str = "/log";
/// Size of a log segment in bytes. It is small, so that a simulation uses many segments.
const SEGMENT_BYTES: u64 = 4096;

/// The Raft log of a real node on a simulated file system.
#[derive(Debug)]
pub struct FileDisk {
    files: FaultFs,
    founders: Configuration,
    /// The open log; `None` while the server is not running.
    log: Option<RaftLog>,
    entropy: u64,
    /// Number of writes since the last sync.
    unsynced: u64,
}

impl FileDisk {
    /// Creates the disk of a server that has never run. `founders` are the initial members of the
    /// cluster, and `entropy` determines which data a power failure loses.
    #[must_use]
    pub fn new(founders: Configuration, entropy: u64) -> Self {
        Self {
            files: FaultFs::new(),
            founders,
            log: None,
            entropy,
            unsynced: 0,
        }
    }

    fn log(&mut self) -> &mut RaftLog {
        self.log
            .as_mut()
            .expect("the log is open while the server is running")
    }

    /// Converts an error of the log to the fault that caused it.
    fn failed(&self, error: &Error) -> DiskFailed {
        match error {
            _ if self.files.is_crashed() => DiskFailed::PowerLost,
            Error::DiskFull { .. } => DiskFailed::Full,
            other => panic!("the log failed on a disk without faults: {other}"),
        }
    }

    fn recovered(&self, found: raft_log::Recovered) -> Recovered {
        let (compacted, configuration) = match found.base {
            Some(base) => (base.last, base.configuration),
            None => (LogId::default(), self.founders.clone()),
        };
        Recovered {
            hard_state: found.hard_state,
            compacted,
            configuration,
            entries: found.entries,
        }
    }
}

impl LogDisk for FileDisk {
    fn open(&mut self) -> Result<Recovered, DiskFailed> {
        let options = Options {
            segment_bytes: SEGMENT_BYTES,
            entropy: self.entropy,
        };
        let files = Arc::new(self.files.clone());
        let opened = RaftLog::open(files, Path::new(DIR), options);
        let (log, found) = opened.map_err(|error| self.failed(&error))?;
        self.log = Some(log);
        self.unsynced = 0;
        Ok(self.recovered(found))
    }

    fn append(&mut self, write: &Write) -> Result<(), DiskFailed> {
        let appended = self.log().append(std::slice::from_ref(write));
        appended.map_err(|error| self.failed(&error))?;
        self.unsynced += 1;
        Ok(())
    }

    fn purge(&mut self, last: LogId, configuration: &Configuration) -> Result<(), DiskFailed> {
        let log = self.log();
        let purged = log.purge(last, configuration);
        let reclaimed = purged.and_then(|_| log.reclaim());
        reclaimed.map_err(|error| self.failed(&error))?;
        Ok(())
    }

    fn keep_purged(&mut self, first: Option<Index>) {
        self.log().keep_purged(first);
    }

    fn read(&mut self, indexes: RangeInclusive<Index>) -> Vec<Entry> {
        let reader = self.log().reader(indexes);
        let entries = reader.and_then(|reader| reader.read().ok());
        entries.unwrap_or_default()
    }

    fn sync(&mut self, _: WriteNumber) -> Result<(), DiskFailed> {
        let synced = self.log().sync();
        synced.map_err(|error| self.failed(&error))?;
        self.unsynced = 0;
        Ok(())
    }

    fn crash(&mut self, power_lost: bool, random: &mut Random) -> u64 {
        self.log = None;
        self.entropy = random.number();
        if !power_lost {
            self.files = self.files.fork();
            return 0;
        }

        let modes = [
            CrashMode::LoseAll,
            CrashMode::KeepAll,
            CrashMode::Random(random.number()),
            CrashMode::Random(random.number()),
        ];
        let mode = random.pick(&modes).unwrap_or(CrashMode::LoseAll);
        let tearings = [Tearing::Page, Tearing::Sector, Tearing::Byte];
        let tearing = random.pick(&tearings).unwrap_or(Tearing::Page);

        self.files = self.files.crash_torn(mode, tearing);
        match mode {
            CrashMode::LoseAll => self.unsynced,
            CrashMode::KeepAll | CrashMode::Random(_) => 0,
        }
    }

    fn copy(&self) -> Box<dyn LogDisk> {
        Box::new(Self {
            files: self.files.fork(),
            ..Self::new(self.founders.clone(), self.entropy)
        })
    }

    fn restart(&mut self, snapshot: &SnapshotMeta) -> Result<(), DiskFailed> {
        let write = Write {
            snapshot: Some(snapshot.clone()),
            ..Write::default()
        };
        self.append(&write)?;
        self.sync(0)
    }

    fn set_full(&mut self, full: bool) {
        let used = self.files.used_bytes();
        self.files.set_capacity(full.then_some(used));
    }

    fn lose_power_at(&mut self, operation: u64) {
        let number = self.files.operations().saturating_add(operation);
        self.files.crash_at(number);
    }
}
