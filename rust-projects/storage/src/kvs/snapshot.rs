//! The registry of open snapshots and running scans. It stores for each of them the position of the
//! last batch that it sees.
//!
//! Opening and closing a snapshot takes a mutex that is never held during I/O. Point reads do not
//! use the registry.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::index::Positions;
use crate::Seq;

/// The positions of open snapshots and running scans.
#[derive(Debug, Default)]
pub(super) struct Registry {
    open: Mutex<BTreeMap<Seq, usize>>,
}

impl Registry {
    /// Registers a reader at the position that `position` returns, and returns this position. Calls
    /// `position` under the lock, so that no version is dropped that the new reader needs.
    pub(super) fn register(&self, position: impl FnOnce() -> Seq) -> Seq {
        let mut open = self.open.lock();
        let seq = position();
        *open.entry(seq).or_default() += 1;
        seq
    }

    pub(super) fn release(&self, seq: Seq) {
        let mut open = self.open.lock();
        if let Some(count) = open.get_mut(&seq) {
            *count -= 1;
            if *count == 0 {
                open.remove(&seq);
            }
        }
    }

    /// Returns all positions at which readers read or may start to read. `visible` returns the
    /// position at which a new reader starts; it is called under the lock.
    pub(super) fn positions(&self, visible: impl FnOnce() -> Seq) -> Positions {
        let open = self.open.lock();
        Positions {
            visible: visible(),
            open: open.keys().copied().collect(),
        }
    }

    pub(super) fn oldest(&self) -> Option<Seq> {
        self.open.lock().first_key_value().map(|(&seq, _)| seq)
    }

    pub(super) fn count(&self) -> usize {
        self.open.lock().values().sum()
    }
}
