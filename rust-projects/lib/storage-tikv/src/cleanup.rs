//! Commits the secondary keys of transactions in the background.
//!
//! The commit of its primary key decides a transaction (Percolator paper, section 2.2), so the
//! caller need not wait for the others. But their locks would make this client's next transaction
//! back off or abort. So each request first waits for the cleanups that cover its keys.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::timeout;

/// Number of running cleanups from which a commit waits for its own.
const MAX_RUNNING: usize = 64;
/// Longest wait for a cleanup. After it, a request treats the locks like those of any client.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// The cleanups of one client.
#[derive(Default)]
pub(crate) struct Cleanups(Mutex<Vec<Cleanup>>);

struct Cleanup {
    /// The locked keys, sorted.
    keys: Vec<Bytes>,
    /// Is closed when the cleanup has ended.
    running: watch::Receiver<()>,
}

impl Cleanups {
    /// Returns the cleanups that have not ended.
    fn running(&self) -> MutexGuard<'_, Vec<Cleanup>> {
        let mut cleanups = self.0.lock();
        cleanups.retain(|cleanup| cleanup.running.has_changed().is_ok());
        cleanups
    }

    /// Runs `work`, which commits the sorted `keys`, in the background if there is room.
    pub(crate) async fn run(&self, keys: Vec<Bytes>, work: impl Future + Send + 'static) {
        if self.running().len() >= MAX_RUNNING {
            work.await;
            return;
        }

        let (guard, running) = watch::channel(());
        self.running().push(Cleanup { keys, running });
        tokio::spawn(async move {
            work.await;
            drop(guard);
        });
    }

    /// Waits for the cleanups that cover one of `keys`.
    pub(crate) async fn wait_for_keys(&self, keys: impl Iterator<Item = &Bytes> + Clone) {
        let covers = |locked: &[Bytes]| keys.clone().any(|key| locked.binary_search(key).is_ok());
        self.wait_for(covers).await;
    }

    /// Waits for the cleanups that cover a key in `range`.
    pub(crate) async fn wait_for_range(&self, range: Range<&Bytes>) {
        self.wait_for(|locked| {
            let first = locked.partition_point(|key| key < range.start);
            locked.get(first).is_some_and(|key| key < range.end)
        })
        .await;
    }

    /// Waits for all cleanups.
    pub(crate) async fn wait_for_all(&self) {
        self.wait_for(|_| true).await;
    }

    async fn wait_for(&self, is_wanted: impl Fn(&[Bytes]) -> bool) {
        let wanted: Vec<_> = {
            let running = self.running();
            let wanted = running.iter().filter(|cleanup| is_wanted(&cleanup.keys));
            wanted.map(|cleanup| cleanup.running.clone()).collect()
        };
        if wanted.is_empty() {
            return;
        }

        let all_ended = async {
            for mut running in wanted {
                // Nothing is ever sent, so this ends with the error of a closed channel.
                let _ = running.changed().await;
            }
        };
        let _ = timeout(MAX_WAIT, all_ended).await;
    }
}
