//! One connection's access to the [`Store`].

use std::sync::Arc;
use std::time::Duration;

use commands::ServerInfo;
use commands::keyspace::PREFETCH_KEYS;
use executor::{Backend, Budget, Request, Watch};
use resp::Reply;
use resp_server::{Client, Memory, coarse_time};
use storage::Seq;

use super::turn::{Reads, Turn};
use super::{Store, lock};

/// A turn ends when its replies or its reads have these sizes in bytes, or after this time.
const TURN_REPLY_BYTES: usize = 1 << 20;
const TURN_READ_BYTES: usize = 64 << 20;
const TURN_TIME: Duration = Duration::from_millis(50);
/// Maximum number of requests whose data one thread loads.
const WARM_UP_REQUESTS: usize = 64;
/// Number of warm-ups after which a request may wait for the disk under the lock. It may need
/// other data each time, or more than a warm-up loads.
const MAX_WARM_UPS: usize = 2;

pub(crate) struct LocalBackend {
    store: Arc<Store>,
    client: Arc<Client>,
    durations: Vec<Duration>,
}

impl LocalBackend {
    pub(super) fn new(store: Arc<Store>, client: Arc<Client>) -> Self {
        Self {
            store,
            client,
            durations: Vec::new(),
        }
    }

    /// Executes requests until the turn ends, or until one of them needs the disk. `reads` applies
    /// to the first one. Returns the position that must be durable before the replies are sent.
    fn take_turn(
        &mut self,
        requests: &[Request],
        mut reads: Reads,
        replies: &mut Vec<Reply>,
    ) -> Seq {
        let mut turn = Turn::new(&self.store);
        // Check this under the lock, so that several threads cannot each add a large reply.
        if self.client.is_budget_exceeded() {
            return 0;
        }
        let mut began = coarse_time();
        let (deadline, mut reply_bytes) = (began + TURN_TIME, 0);
        for (index, request) in requests.iter().enumerate() {
            if index % PREFETCH_KEYS == 0 {
                Request::prefetch(&requests[index..], self.store.host.engine.latest());
            }
            if !turn.execute(request, reads, replies) {
                break;
            }
            reply_bytes += replies[index].memory_bytes();
            let ended = coarse_time();
            self.durations.push(ended - began);
            (began, reads) = (ended, Reads::CachedOnly);
            if reply_bytes >= TURN_REPLY_BYTES
                || turn.read_bytes >= TURN_READ_BYTES
                || ended >= deadline
            {
                break;
            }
        }
        self.client.set_memory(Memory::Replies, reply_bytes);
        turn.finish(replies)
    }
}

impl Backend for LocalBackend {
    fn server(&self) -> &dyn ServerInfo {
        &*self.store.host
    }

    fn budget(&self) -> &Budget {
        &self.store.budget
    }

    async fn submit(&mut self, requests: &[Request], replies: &mut Vec<Reply>) {
        self.durations.clear();
        let (mut position, mut warm_ups) =
            (self.take_turn(requests, Reads::CachedOnly, replies), 0);
        while replies.is_empty() {
            if self.client.is_budget_exceeded() {
                self.client.wait_for_memory().await;
            } else {
                let next = requests.iter().take(WARM_UP_REQUESTS).cloned().collect();
                self.store.warm_up(next).await;
                warm_ups += 1;
            }
            let reads = if warm_ups < MAX_WARM_UPS {
                Reads::CachedOnly
            } else {
                Reads::MayWait
            };
            position = self.take_turn(requests, reads, replies);
        }
        let committer = &self.store.host.committer;
        // With this pause, a client with many pipelined connections is woken once for many replies.
        if replies.len() > 1 && committer.has_acknowledged(position) {
            tokio::task::yield_now().await;
        }
        if let Err(unknown) = committer.wait(position, replies.len()).await {
            // Each of these replies may be based on data that was lost.
            replies.fill(Reply::error(unknown.to_string()));
        }
        self.store.outbox.flush(&self.store.host);
    }

    fn durations(&self) -> &[Duration] {
        &self.durations
    }

    fn unwatch(&mut self, watches: &[Watch]) {
        lock(&self.store.state).executor.unwatch(watches);
    }
}
