//! The state of the simulated disk: its content, counter, log and requested faults.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::disk::{Disk, Inode, InodeId};
use super::{Fault, Operation, Record};

pub(super) struct Rule {
    pub(super) matches: Box<dyn Fn(&Operation) -> bool + Send>,
    pub(super) fault: Fault,
    /// Number of operations that still succeed before the first one fails. Counts only operations
    /// for which `matches` returns true.
    pub(super) skip: u64,
    /// Number of matching operations that fail once `skip` has reached 0.
    pub(super) times: u64,
}

/// The way in which an operation must fail.
pub(super) struct Refusal {
    pub(super) error: io::Error,
    /// Number of bytes that a failing write still writes.
    pub(super) written: usize,
    pub(super) loses_data: bool,
}

impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        Self {
            error: fault.error(),
            written: 0,
            loses_data: fault == Fault::IoLosingData,
        }
    }
}

/// A power loss that a test has requested.
#[derive(Clone, Copy)]
pub(super) struct PlannedCrash {
    /// Number of the operation at which the power fails.
    pub(super) operation: u64,
    /// Number of bytes that this operation still writes.
    pub(super) written: usize,
}

pub(super) struct State {
    pub(super) disk: Disk,
    pub(super) log: Vec<Record>,
    pub(super) rules: Vec<Rule>,
    pub(super) locks: BTreeSet<PathBuf>,
    pub(super) capacity: Option<u64>,
    pub(super) crash_at: Option<PlannedCrash>,
    pub(super) crashed: bool,
    /// While syncs are held: for each one that has begun, whether it must still wait.
    pub(super) held_syncs: Option<Vec<bool>>,
    pub(super) reads_held: bool,
    pub(super) waiting_reads: usize,
}

impl State {
    pub(super) fn new(disk: Disk) -> Self {
        Self {
            disk,
            log: Vec::new(),
            rules: Vec::new(),
            locks: BTreeSet::new(),
            capacity: None,
            crash_at: None,
            crashed: false,
            held_syncs: None,
            reads_held: false,
            waiting_reads: 0,
        }
    }

    /// Returns how `operation` must fail: by a power loss, or by a requested fault. Returns `None`
    /// if it may succeed.
    pub(super) fn refusal(&mut self, operation: &Operation) -> Option<Refusal> {
        let mut torn = 0;
        if let Some(crash) = self.crash_at
            && !self.crashed
            && self.log.len() as u64 + 1 >= crash.operation
            && !matches!(operation, Operation::Open { .. } | Operation::Read { .. })
        {
            self.crashed = true;
            torn = crash.written;
        }
        if self.crashed {
            return Some(Refusal {
                error: io::Error::other("simulated power loss"),
                written: torn,
                loses_data: false,
            });
        }

        let rule = self
            .rules
            .iter_mut()
            .find(|rule| rule.times > 0 && (rule.matches)(operation))?;
        if rule.skip > 0 {
            rule.skip -= 1;
            return None;
        }
        rule.times -= 1;
        Some(rule.fault.into())
    }

    /// Returns the free space of the disk in bytes.
    pub(super) fn free_bytes(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| {
            capacity.saturating_sub(self.disk.used_bytes())
        })
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<InodeId> {
        let missing = || io::Error::from(io::ErrorKind::NotFound);
        self.disk.lookup(path).ok_or_else(missing)
    }

    /// Returns an error if `path` is not in an existing directory.
    pub(super) fn check_parent(&self, path: &Path) -> io::Result<()> {
        match path.parent() {
            Some(parent) if self.disk.is_dir(parent) => Ok(()),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub(super) fn write(&mut self, id: InodeId, data: &[u8], offset: u64) -> io::Result<()> {
        let used = self.disk.inode(id).used_bytes();
        let room = used
            .saturating_add(self.free_bytes())
            .saturating_sub(offset);
        let fits = data.len().min(usize::try_from(room).unwrap_or(usize::MAX));
        self.disk.inode_mut(id).write(offset, &data[..fits]);

        if fits == data.len() {
            Ok(())
        } else {
            Err(Fault::NoSpace.error())
        }
    }

    /// Returns file `id` if the disk has room for its first `len` bytes.
    pub(super) fn with_room(&mut self, id: InodeId, len: u64) -> io::Result<&mut Inode> {
        let used = self.disk.inode(id).used_bytes();
        if len.saturating_sub(used) > self.free_bytes() {
            Err(Fault::NoSpace.error())
        } else {
            Ok(self.disk.inode_mut(id))
        }
    }

    pub(super) fn create(&mut self, path: &Path) -> io::Result<InodeId> {
        self.check_parent(path)?;
        if self.disk.is_dir(path) {
            return Err(io::ErrorKind::IsADirectory.into());
        }

        let id = match self.disk.lookup(path) {
            Some(id) => id,
            None => {
                let id = self.disk.new_inode();
                self.disk.rename(vec![(path.to_owned(), Some(id))]);
                id
            }
        };
        self.disk.inode_mut(id).set_len(0);
        Ok(id)
    }
}
