//! Syncs of one segment that overlap in time.
//!
//! Linux reports a failed write to the disk once for each open file. If two syncs shared one, the
//! second could succeed and treat lost data as durable (S1 in `docs/internals/bug-classes.md`). So
//! each sync has an open file of its own, which is older than the writes that it covers.
//!
//! A failed flush of the disk's cache is reported only to the sync that has requested it. So a sync
//! also counts only after all earlier ones have succeeded.

use std::path::Path;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::file::{File, FileSystem};
use crate::sync_threads::MAX_SYNCS;
use crate::{Error, Result};

/// Makes the frames of a segment durable, for any number of threads.
#[derive(Debug)]
pub struct Syncs {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Debug)]
struct State {
    /// The open files that no sync uses.
    idle: Vec<Arc<dyn File>>,
    /// Offset up to which a sync has begun.
    begun: u64,
    durable: u64,
    failure: Option<Error>,
}

impl Syncs {
    /// Takes a segment whose first `durable` bytes are durable. One sync runs at a time.
    pub fn new(file: Arc<dyn File>, durable: u64) -> Self {
        let state = State {
            idle: vec![file],
            begun: durable,
            durable,
            failure: None,
        };
        Self {
            state: Mutex::new(state),
            ended: Condvar::new(),
        }
    }

    /// Lets syncs overlap, as far as the segment's `path` can be opened. Call it once, before the
    /// first write.
    pub fn allow_overlap(&self, files: &dyn FileSystem, path: &Path) {
        let opened = (1..MAX_SYNCS).map_while(|_| files.open(path).ok());
        self.state.lock().idle.extend(opened);
    }

    /// Returns the offset up to which the segment is known to be durable.
    pub fn durable(&self) -> u64 {
        self.state.lock().durable
    }

    /// Makes the first `end` bytes durable, which must be written. Returns false if another sync
    /// has done that.
    ///
    /// # Errors
    /// This or another sync has failed. All later calls fail too.
    pub fn sync(&self, end: u64) -> Result<bool> {
        let mut state = self.state.lock();
        self.wait(&mut state, |it| end <= it.begun || !it.idle.is_empty())?;
        if end <= state.begun {
            self.wait(&mut state, |it| end <= it.durable)?;
            return Ok(false);
        }

        let file = state.idle.pop().expect("the wait has ended with a file");
        let earlier = std::mem::replace(&mut state.begun, end);
        let synced = MutexGuard::unlocked(&mut state, || file.sync_data());
        state.idle.push(file);
        state.failure = state.failure.take().or(synced.err());

        let result = self.wait(&mut state, |it| earlier <= it.durable);
        if result.is_ok() {
            state.durable = end;
        }
        self.ended.notify_all();
        result.map(|()| true)
    }

    /// Waits until `is_ready`, or until a sync has failed.
    fn wait(
        &self,
        state: &mut MutexGuard<'_, State>,
        is_ready: impl Fn(&State) -> bool,
    ) -> Result<()> {
        self.ended
            .wait_while(state, |it| it.failure.is_none() && !is_ready(it));
        state.failure.clone().map_or(Ok(()), Err)
    }
}
