//! A simulated disk with faults, for tests.
//!
//! # What it is
//!
//! [`FaultFs`] is a file system in memory. It stores separately what programs read and what
//! survives a power loss. It counts and logs the operations that change it, and makes operations
//! fail on request.
//!
//! # What it guarantees
//!
//! [`FaultFs::crash`] preserves only what [`super`] promises: bytes written before a successful
//! [`File::sync_data`] began, and names after [`FileSystem::sync_dir`] returned. The seed decides
//! which parts of all other changes survive. The same operations and the same seed give the same
//! result.
//!
//! # Limits
//!
//! - Operations change names atomically: after a crash, a rename within a directory is complete or
//!   absent. Real file systems journal it; POSIX does not promise it.
//! - Truncations of a file survive in the order in which they were made. Real file systems journal
//!   them too.
//! - A hole in a file counts as used space; file names take no space.
//! - Directories cannot be renamed or removed.
//!
//! # How it works
//!
//! ```text
//! file:  durable pages + changes since the last sync  = what programs read
//! name:  durable names + changes since the last sync  = what programs open
//!                        ^ any of these changes can survive; a write also in part
//! ```

mod disk;
mod files;
mod operation;
mod state;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

pub use operation::{CrashMode, Fault, Operation, Record, SplitMix64, Tearing};

use disk::Disk;
use parking_lot::{Condvar, Mutex, MutexGuard};
use state::{PlannedCrash, Rule, State};

#[cfg(doc)]
use super::{File, FileSystem};

struct Shared {
    state: Mutex<State>,
    /// Signalled when waiting syncs or reads may continue.
    released: Condvar,
}

/// A file system in memory that fails on request and, at a power loss, forgets what was not synced.
/// Clones are handles of the same disk; [`FaultFs::fork`] copies the disk.
#[derive(Clone)]
pub struct FaultFs {
    shared: Arc<Shared>,
}

impl fmt::Debug for FaultFs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultFs")
            .field("operations", &self.operations())
            .finish_non_exhaustive()
    }
}

impl Default for FaultFs {
    fn default() -> Self {
        Self::new()
    }
}

impl FaultFs {
    /// Creates an empty disk with the directory `/`.
    pub fn new() -> Self {
        Self::with_disk(Disk::new())
    }

    fn with_disk(disk: Disk) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::new(State::new(disk)),
            released: Condvar::new(),
        });
        Self { shared }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }

    /// Returns the number of operations called so far that can change the disk. Reads are not
    /// counted, because a power loss before a read has the same effect as one before the next
    /// change.
    pub fn operations(&self) -> u64 {
        self.state().log.len() as u64
    }

    /// Returns the operations counted by [`FaultFs::operations`], in order.
    pub fn log(&self) -> Vec<Record> {
        self.state().log.clone()
    }

    /// Returns the number of logged operations that succeeded and for which `matches` returns true.
    pub fn count(&self, matches: impl Fn(&Operation) -> bool) -> usize {
        let state = self.state();
        let records = state.log.iter();
        records
            .filter(|record| record.ok && matches(&record.operation))
            .count()
    }

    /// Returns whether both the content and the name of the file at `path` are synced. If there is
    /// no file, returns whether its removal is synced.
    pub fn is_durable(&self, path: &Path) -> bool {
        let state = self.state();
        let synced = |id| state.disk.inode(id).is_synced();
        state.disk.is_name_durable(path) && state.disk.lookup(path).is_none_or(synced)
    }

    /// Returns the number of bytes taken by all files that have a name or an open handle.
    pub fn used_bytes(&self) -> u64 {
        self.state().disk.used_bytes()
    }

    /// Limits the disk to this many bytes. A write that exceeds the limit fills the disk and then
    /// fails with ENOSPC. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// Cuts the power at operation `number`, counted from 1: that operation and all later ones
    /// fail.
    pub fn crash_at(&self, number: u64) {
        self.crash_at_torn(number, 0);
    }

    /// Cuts the power at operation `number`, like [`FaultFs::crash_at`]. If this operation is a
    /// write, its first `bytes` bytes reach the page cache.
    pub fn crash_at_torn(&self, number: u64, bytes: usize) {
        self.state().crash_at = Some(PlannedCrash {
            operation: number,
            written: bytes,
        });
    }

    /// Returns whether power has failed.
    pub fn is_crashed(&self) -> bool {
        self.state().crashed
    }

    /// Makes one operation fail with `fault`: the `nth` one, counted from 1, for which `matches`
    /// returns true.
    pub fn fail_nth(
        &self,
        nth: u64,
        fault: Fault,
        matches: impl Fn(&Operation) -> bool + Send + 'static,
    ) {
        self.add_rule(nth, 1, fault, Box::new(matches));
    }

    /// Makes all operations for which `matches` returns true fail with `fault`, except the first
    /// `nth - 1` of them.
    pub fn fail_from(
        &self,
        nth: u64,
        fault: Fault,
        matches: impl Fn(&Operation) -> bool + Send + 'static,
    ) {
        self.add_rule(nth, u64::MAX, fault, Box::new(matches));
    }

    fn add_rule(
        &self,
        nth: u64,
        times: u64,
        fault: Fault,
        matches: Box<dyn Fn(&Operation) -> bool + Send>,
    ) {
        self.state().rules.push(Rule {
            matches,
            fault,
            skip: nth.saturating_sub(1),
            times,
        });
    }

    /// Removes all faults that were requested.
    pub fn clear_faults(&self) {
        self.state().rules.clear();
    }

    /// Makes [`File::sync_data`] wait until [`FaultFs::release_syncs`], so that a test can examine
    /// the state during a sync.
    pub fn hold_syncs(&self) {
        self.state().held_syncs.get_or_insert_default();
    }

    /// Returns the number of syncs that have begun since [`FaultFs::hold_syncs`].
    pub fn held_syncs(&self) -> usize {
        self.state().held_syncs.as_ref().map_or(0, Vec::len)
    }

    /// Lets one of these syncs continue. `number` counts them from 0.
    ///
    /// # Panics
    /// If that sync has not begun.
    pub fn release_sync(&self, number: usize) {
        self.state().held_syncs.as_mut().expect("syncs are held")[number] = false;
        self.shared.released.notify_all();
    }

    /// Lets the syncs continue that wait because of [`FaultFs::hold_syncs`].
    pub fn release_syncs(&self) {
        self.state().held_syncs = None;
        self.shared.released.notify_all();
    }

    /// While `is_held` is true, reads wait as if nothing were cached and the disk were stuck.
    pub fn hold_reads(&self, is_held: bool) {
        self.state().reads_held = is_held;
        self.shared.released.notify_all();
    }

    /// Returns the number of reads that wait because of [`FaultFs::hold_reads`].
    pub fn waiting_reads(&self) -> usize {
        self.state().waiting_reads
    }

    /// Cuts the power: every later operation on this disk fails. Returns a copy of the disk as it
    /// is after the power loss. Can be called again with another mode, to get another possible
    /// state of the disk.
    pub fn crash(&self, mode: CrashMode) -> Self {
        self.crash_torn(mode, Tearing::Page)
    }

    /// Cuts the power, like [`FaultFs::crash`]. `tearing` is the unit in which unsynced bytes
    /// survive or are lost.
    pub fn crash_torn(&self, mode: CrashMode, tearing: Tearing) -> Self {
        let mut state = self.state();
        state.crashed = true;
        self.shared.released.notify_all();
        Self::with_disk(state.disk.after_crash(mode, tearing))
    }

    /// Returns a copy of the disk with its unsynced changes, but without locks, faults, limits and
    /// log. This is the disk that the next process finds if this process is killed and the
    /// power stays on.
    pub fn fork(&self) -> Self {
        Self::with_disk(self.state().disk.fork())
    }

    /// Applies `change` to the bytes of a file, on the disk and in the page cache, to simulate
    /// silent corruption. The change is not counted as an operation, and requested faults do
    /// not affect it. Afterwards, all changes of the file count as synced.
    ///
    /// # Panics
    /// If there is no file at `path`.
    pub fn tamper(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.state();
        let id = state.disk.lookup(path).expect("the path must name a file");
        let mut bytes = state.disk.inode(id).cached.to_bytes();
        change(&mut bytes);
        state.disk.inode_mut(id).replace(&bytes);
    }

    /// Flips bit `bit` (0 to 7) of the byte at `offset` of a file, to simulate silent corruption.
    ///
    /// # Panics
    /// If there is no file at `path`, or the file has no byte at `offset`.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) {
        self.tamper(path, |bytes| bytes[offset as usize] ^= 1 << bit);
    }

    /// Cuts a file to `len` bytes on the disk and in the page cache, to simulate damage.
    ///
    /// # Panics
    /// If there is no file at `path`.
    pub fn truncate(&self, path: &Path, len: u64) {
        self.tamper(path, |bytes| bytes.truncate(len as usize));
    }
}
