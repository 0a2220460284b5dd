//! Syncs the Raft log on other threads, so that the node's thread goes on with reads and writes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::WriteNumber;
use raft_log::{PendingSync, RaftLog};
use storage::sync_threads::SyncThreads;

use super::request_queue::{NodeHandle, NodeRequest};

/// Time after which the node's thread waits for a sync itself. A node whose disk hangs must not
/// seem healthy, and must not take further writes.
const MAX_DELAY: Duration = Duration::from_millis(100);

/// The syncs of one open log. A replica that starts after a repair never gets their results.
pub(super) struct LogSyncs {
    threads: SyncThreads,
    shared: Arc<Mutex<Shared>>,
    /// The appends that are not known to be durable, the oldest first.
    unsynced: VecDeque<Append>,
}

#[derive(Default)]
struct Shared {
    /// The sync for all appends up to this write, until a thread takes it.
    next: Option<(PendingSync, WriteNumber)>,
    durable: WriteNumber,
    failure: Option<raft_log::Error>,
}

/// One or more appends to the log.
#[derive(Clone, Copy)]
pub(super) struct Append {
    /// The last write in them.
    pub(super) number: WriteNumber,
    pub(super) bytes: u64,
    pub(super) began: Instant,
}

impl LogSyncs {
    pub(super) fn start(inbox: &NodeHandle) -> std::io::Result<Self> {
        let shared = Arc::<Mutex<Shared>>::default();
        let for_threads = Arc::clone(&shared);
        let inbox = inbox.clone();

        Ok(Self {
            threads: SyncThreads::start("log-sync", move || sync(&for_threads, &inbox))?,
            shared,
            unsynced: VecDeque::new(),
        })
    }

    /// Begins to make `append` durable, which has added this number of `entries` to `log`.
    pub(super) fn request(&mut self, log: &RaftLog, append: Append, entries: usize) {
        self.unsynced.push_back(append);
        self.shared.lock().next = Some((log.pending_sync(), append.number));
        self.threads.request(entries);
    }

    /// Returns true if a sync takes long enough that work can overlap with it.
    pub(super) fn are_slow(&self) -> bool {
        self.threads.is_disk_slow()
    }

    /// Returns the last write that has become durable since the last call.
    pub(super) fn take_durable(&mut self) -> raft_log::Result<Option<WriteNumber>> {
        let mut shared = self.shared.lock();
        shared.failure.take().map_or(Ok(()), Err)?;

        let count = self
            .unsynced
            .partition_point(|it| it.number <= shared.durable);
        Ok(self.unsynced.drain(..count).next_back().map(|it| it.number))
    }

    /// Returns all unsynced appends if the oldest has waited for [`MAX_DELAY`]. The caller must
    /// then sync the log.
    pub(super) fn take_overdue(&mut self) -> Option<Append> {
        self.unsynced
            .front()
            .filter(|it| it.began.elapsed() >= MAX_DELAY)?;
        self.unsynced.drain(..).reduce(|all, next| Append {
            number: next.number,
            bytes: all.bytes + next.bytes,
            began: all.began,
        })
    }
}

/// Runs the next sync. Returns false if there was nothing to sync.
fn sync(shared: &Mutex<Shared>, inbox: &NodeHandle) -> bool {
    let Some((sync, number)) = shared.lock().next.take() else {
        return false;
    };

    let began = Instant::now();
    let result = sync.run();
    let has_synced = matches!(result, Ok(true));
    if has_synced {
        inbox.metrics().log_sync.observe(began.elapsed());
    }

    let mut shared = shared.lock();
    match result {
        Ok(_) => shared.durable = shared.durable.max(number),
        Err(error) => shared.failure = Some(error),
    }
    drop(shared);
    inbox.send(NodeRequest::Finished);
    has_synced
}
