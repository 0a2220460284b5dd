//! Long reads, which run in parallel on snapshots instead of under the lock.
//!
//! A read takes its snapshot and its time under the lock, and this moment is its linearization
//! point. Like a short read, it uses the acknowledged data if it can. Otherwise the snapshot
//! includes the writes that are not durable yet, and the reply waits for their commit.

use std::sync::Arc;
use std::time::Duration;

use commands::clock::StoreTime;
use executor::{Budget, Effects, FollowUp, Readers, Request, RunningScripts, View, coarse_time};
use resp::Reply;
use resp_server::Client;
use storage::{Reader, Seq};
use tokio::sync::Semaphore;

use super::Store;
use super::damage::DamagedAsEmpty;

/// The pool for long reads.
pub(super) struct ReaderPool {
    readers: Readers,
    /// One permit for each thread. A waiting read has no snapshot yet, so it pins no old versions.
    threads: Arc<Semaphore>,
}

impl ReaderPool {
    pub(super) fn new(running_scripts: &RunningScripts) -> Self {
        let threads = Readers::default_threads();
        Self {
            readers: Readers::new(threads, running_scripts),
            threads: Arc::new(Semaphore::new(threads)),
        }
    }
}

/// The result of a read on a snapshot.
pub(super) struct FinishedRead {
    pub(super) reply: Reply,
    pub(super) follow_up: Option<FollowUp>,
    /// The position that must be durable before the reply is sent.
    pub(super) position: Seq,
    pub(super) duration: Duration,
    /// False if the read would have fitted into a short budget.
    pub(super) was_long: bool,
}

/// The state of the store between two turns.
struct Snapshot {
    data: Box<dyn Reader + Send + Sync>,
    /// `None` for the acknowledged data.
    position: Option<Seq>,
    now: StoreTime,
}

impl Store {
    /// Executes a read-only `request` on another thread. Returns `None` if no snapshot is
    /// available, so that the request needs a turn. `may_ignore_pending` is false if the client has
    /// uncommitted writes.
    pub(super) async fn read_snapshot(
        self: &Arc<Self>,
        request: &Request,
        client: &Arc<Client>,
        may_ignore_pending: bool,
    ) -> Option<FinishedRead> {
        let mut ignores_pending = may_ignore_pending && request.can_ignore_pending_writes();
        loop {
            let threads = Arc::clone(&self.pool.threads);
            let permit = threads.acquire_owned().await.ok()?;
            client.wait_for_memory().await;
            let snapshot = self.snapshot(ignores_pending).await?;

            // The thread owns the permit, because it continues if the connection is closed.
            let (store, request, client) = (Arc::clone(self), request.clone(), Arc::clone(client));
            let reading = tokio::task::spawn_blocking(move || {
                let finished = store.execute_on(&snapshot, &request, &client);
                drop(permit);
                finished
            });
            match reading.await.expect("a request does not panic") {
                None => ignores_pending = false,
                finished => return finished,
            }
        }
    }

    async fn snapshot(&self, ignores_pending: bool) -> Option<Snapshot> {
        let _gate_guard = self.gate.read().await;
        let _state = self.lock_state();
        if self.host.committer.has_failed() {
            return None;
        }

        let engine = &self.host.engine;
        let (data, position) = match ignores_pending.then(|| self.acknowledged()).flatten() {
            Some(data) => (data, None),
            None => (engine.latest_snapshot()?, Some(engine.applied())),
        };
        Some(Snapshot {
            data,
            position,
            now: self.host.clock.now(),
        })
    }

    /// Returns `None` if the request has met an expired key in the acknowledged data.
    fn execute_on(
        &self,
        snapshot: &Snapshot,
        request: &Request,
        client: &Client,
    ) -> Option<FinishedRead> {
        let tolerant = DamagedAsEmpty(&*snapshot.data);
        let view = View::new(tolerant.for_request(request), snapshot.now, &self.local);
        let readers = &self.pool.readers;
        let mut effects = Effects::default();

        let began = coarse_time();
        let result = readers.execute_long(request, &view, &self.current_budget(), &mut effects);
        let duration = coarse_time() - began;
        if snapshot.position.is_none() && effects.expired_from_ms > 0 {
            return None;
        }

        let reply = result.unwrap_or_else(|error| error.to_reply());
        let reply_bytes = reply.memory_bytes();
        client.count_replies(reply_bytes);

        Some(FinishedRead {
            reply,
            follow_up: FollowUp::of(request, &effects),
            position: snapshot.position.unwrap_or(0),
            duration,
            was_long: reply_bytes.max(effects.read_bytes) > Budget::SHORT_BYTES
                || duration > Budget::SHORT_TIME,
        })
    }
}
