//! One connection's access to the [`Store`].

use std::sync::Arc;
use std::time::Duration;

use commands::keyspace::PREFETCH_KEYS;
use commands::{Command, CommandId, waiting};
use executor::{Budget, Effects, Request, View, Watch, coarse_time};
use resp::Reply;
use resp_server::{Backend, Client, Commit, Executed, ServerInfo, Session};
use storage::{Seq, SyncPolicy};

use super::Store;
use super::locked_store::{LockedStore, Reads, RetryReason, SHORT_SCRIPT_TIME};

/// A turn ends when its replies or its reads have these sizes in bytes, or after this time.
const TURN_REPLY_BYTES: usize = 1 << 20;
const TURN_READ_BYTES: usize = 64 << 20;
const TURN_TIME: Duration = Duration::from_millis(50);
/// Maximum number of requests whose data one thread loads.
const WARM_UP_REQUESTS: usize = 64;
/// Number of warm-ups after which a request may wait for the disk under the lock. It may need
/// other data each time, or more than a warm-up loads.
const MAX_WARM_UPS: usize = 2;
/// Time between two attempts to kill a script that is about to get its own thread.
const KILL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(crate) struct LocalBackend {
    store: Arc<Store>,
    client: Arc<Client>,
    /// True if the client's last script was long. The next one then gets its own thread at once,
    /// because job queues repeat such scripts in a loop.
    expects_long_script: bool,
    /// The first command of the client's last long read. Reads that begin with it skip the attempt
    /// under the lock, until one of them is short.
    long_read: Option<CommandId>,
    uncommitted: Uncommitted,
}

/// The commands that [`Backend::try_serve`] has served since the last [`Backend::commit`].
/// Together, they have the limits of one turn.
#[derive(Clone, Default)]
struct Uncommitted {
    /// The position that must be durable before the replies are sent.
    position: Seq,
    requests: usize,
    reply_bytes: usize,
    time: Duration,
}

impl LocalBackend {
    pub(super) fn new(store: Arc<Store>, client: Arc<Client>) -> Self {
        Self {
            store,
            client,
            expects_long_script: false,
            long_read: None,
            uncommitted: Uncommitted::default(),
        }
    }

    /// Executes at least the first of `requests`. Returns the position that must be durable before
    /// the replies are sent.
    async fn execute(&mut self, requests: &[Request], executed: &mut Executed) -> Seq {
        let first = &requests[0];
        if first.reads_records() && self.store.gate.try_read().is_err() {
            executed.replies.push(self.read_records(first));
            return 0;
        }
        if self.expects_long_script && first.can_be_slow() && !first.is_read_only() {
            return self.run_long_script(first, executed).await;
        }

        if self.long_read.is_some()
            && self.long_read == first_command(first)
            && first.is_read_only()
            && let Some(position) = Box::pin(self.read_snapshot(first, executed)).await
        {
            return position;
        }

        let store = Arc::clone(&self.store);
        let mut warm_ups = 0;
        let mut may_ignore_pending = self.uncommitted.requests == 0;
        loop {
            let reads = if warm_ups < MAX_WARM_UPS {
                Reads::CachedOnly
            } else {
                Reads::MayWait
            };
            let gate_guard = store.gate.read().await;
            let (position, retry) = self.take_turn(requests, reads, may_ignore_pending, executed);
            drop(gate_guard);

            match retry {
                _ if !executed.replies.is_empty() => return position,
                Some(RetryReason::Time) => return self.run_long_script(first, executed).await,
                Some(RetryReason::LongRead) => {
                    if let Some(position) = Box::pin(self.read_snapshot(first, executed)).await {
                        return position;
                    }
                }
                Some(RetryReason::Disk) => {
                    let next = requests.iter().take(WARM_UP_REQUESTS).cloned().collect();
                    store.warm_up(next).await;
                    warm_ups += 1;
                }
                Some(RetryReason::Expiry) => may_ignore_pending = false,
                Some(RetryReason::Memory) | None => self.client.wait_for_memory().await,
            }
        }
    }

    /// Works like [`LocalBackend::execute`] during a write stall, which delays only writes.
    async fn execute_in_stall(&mut self, requests: &[Request], executed: &mut Executed) -> Seq {
        let is_read = |request: &&Request| request.is_read_only() || !request.writes();
        let reads = requests.iter().take_while(is_read).count();
        if reads > 0 {
            return self.execute(&requests[..reads], executed).await;
        }

        let store = Arc::clone(&self.store);
        let _next_write = store.wait_for_engine().await;
        self.execute(requests, executed).await
    }

    /// Makes the `executed` replies wait until `position` is durable.
    fn hold_replies(&self, position: Seq, executed: &mut Executed) {
        let store = Arc::clone(&self.store);
        let mut replies = std::mem::take(&mut executed.replies);
        executed.commit = Some(Commit {
            requests: replies.len(),
            reply_bytes: replies.iter().map(Reply::memory_bytes).sum(),
            replies: Box::pin(async move {
                store.release_replies(position, &mut replies).await;
                replies
            }),
        });
    }

    /// Takes a turn unless it would have to wait. Returns the position that must be durable before
    /// the replies are sent.
    fn try_turn(&mut self, requests: &[Request], executed: &mut Executed) -> Option<Seq> {
        if self.store.host.engine.write_stall().is_some() {
            return None;
        }

        let _gate_guard = Arc::clone(&self.store.gate).try_read_owned().ok()?;
        // The client's own writes may be pending.
        let may_ignore_pending = false;
        let (position, _) =
            self.take_turn(requests, Reads::CachedOnly, may_ignore_pending, executed);
        (!executed.replies.is_empty()).then_some(position)
    }

    /// Executes a long read without the lock. Returns the position that must be durable before the
    /// reply is sent; `None` if the read needs a turn after all.
    async fn read_snapshot(&mut self, request: &Request, executed: &mut Executed) -> Option<Seq> {
        let may_ignore_pending = self.uncommitted.requests == 0;
        let reading = self
            .store
            .read_snapshot(request, &self.client, may_ignore_pending);
        let mut read = reading.await?;
        self.long_read = first_command(request).filter(|_| read.was_long);
        executed.durations.push(read.duration);

        if let Some(follow_up) = read.follow_up {
            let _gate_guard = self.store.gate.read().await;
            let mut locked = LockedStore::with_full_time(&self.store);
            let mut outcome = Vec::new();
            locked.execute(&follow_up.request, Reads::MayWait, &mut outcome);
            read.position = read.position.max(locked.finish(&mut outcome));
            follow_up.finish(outcome.first(), &mut read.reply);
        }

        executed.replies.push(read.reply);
        Some(read.position)
    }

    /// Reads users or settings from the acknowledged data, without a turn. So a client can log in
    /// during a long script, and kill it.
    fn read_records(&self, request: &Request) -> Reply {
        let Store {
            host,
            local,
            budget,
            ..
        } = &*self.store;
        let view = View::new(&*host.engine, host.clock.now(), local);
        executor::execute(request, &view, budget, &mut Effects::default())
            .unwrap_or_else(|error| error.to_reply())
    }

    /// Executes `request` on another thread, while all other turns wait at the gate. Returns the
    /// position that must be durable before the reply is sent.
    async fn run_long_script(&mut self, request: &Request, executed: &mut Executed) -> Seq {
        self.client.wait_for_memory().await;
        let closed_gate = Arc::clone(&self.store.gate).write_owned().await;
        let store = Arc::clone(&self.store);
        let request = request.clone();
        let began = coarse_time();

        let run = move || {
            let mut replies = Vec::new();
            let mut locked = LockedStore::with_full_time(&store);
            locked.execute(&request, Reads::MayWait, &mut replies);
            let position = locked.finish(&mut replies);
            drop(closed_gate);
            (position, replies)
        };
        let ended = tokio::task::spawn_blocking(run).await;
        let (position, own_replies) = ended.expect("a request does not panic");

        let took = coarse_time() - began;
        executed.durations.push(took);
        self.expects_long_script = took > SHORT_SCRIPT_TIME / 4;

        let reply_bytes = own_replies.iter().map(Reply::memory_bytes).sum();
        self.client.count_replies(reply_bytes);
        executed.replies.extend(own_replies);
        position
    }

    /// Executes requests until the turn ends, or until one of them must be retried. `reads`
    /// applies to the first one. Returns the position that must be durable before the replies are
    /// sent. May execute nothing while the clients use too much memory.
    fn take_turn(
        &mut self,
        requests: &[Request],
        mut reads: Reads,
        may_ignore_pending: bool,
        executed: &mut Executed,
    ) -> (Seq, Option<RetryReason>) {
        let mut locked = LockedStore::new(&self.store);
        // Check this under the lock, so that several threads cannot each add a large reply.
        let mut max_reply_bytes = TURN_REPLY_BYTES;
        if self.client.is_paused() {
            if self.client.must_pause() {
                return (0, None);
            }
            locked.pause();
            max_reply_bytes = Budget::SMALL_REPLY_BYTES;
        }
        if may_ignore_pending {
            locked.ignore_pending_writes(requests);
        }

        let replies = &mut executed.replies;
        let mut retry = None;
        let mut began = coarse_time();
        let deadline = began + TURN_TIME;
        let mut reply_bytes = 0;
        for (index, request) in requests.iter().enumerate() {
            if index % PREFETCH_KEYS == 0 {
                locked.prefetch(&requests[index..]);
            }
            retry = locked.execute(request, reads, replies);
            if retry.is_some() {
                break;
            }

            reply_bytes += replies[index].memory_bytes();
            let ended = coarse_time();
            executed.durations.push(ended - began);
            began = ended;
            reads = Reads::CachedOnly;

            if reply_bytes >= max_reply_bytes
                || locked.read_bytes >= TURN_READ_BYTES
                || ended >= deadline
            {
                break;
            }
        }

        self.client.count_replies(reply_bytes);
        (locked.finish(replies), retry)
    }
}

impl Store {
    /// Waits until `position` is durable, and delivers the messages up to it. The error is the
    /// reply to each of the waiting `requests`.
    async fn wait_for_commit(&self, position: Seq, requests: usize) -> Result<(), Reply> {
        let result = self.host.committer.wait(position, requests).await;
        self.outbox.flush(&self.host);
        result.map_err(|unknown| Reply::error(unknown.to_string()))
    }

    /// Waits until `replies`, which depend on the changes up to `position`, may be sent.
    async fn release_replies(&self, position: Seq, replies: &mut [Reply]) {
        if let Err(error) = self.wait_for_commit(position, replies.len()).await {
            // Each of these replies may be based on data that was lost.
            replies.fill(error);
        }
    }
}

impl Backend for LocalBackend {
    fn server(&self) -> &dyn ServerInfo {
        &*self.store.host
    }

    fn budget(&self) -> &Budget {
        &self.store.budget
    }

    async fn submit(&mut self, requests: &[Request], executed: &mut Executed) {
        let position = match self.store.host.engine.write_stall() {
            None => self.execute(requests, executed).await,
            Some(_) => Box::pin(self.execute_in_stall(requests, executed)).await,
        };

        let committer = &self.store.host.committer;
        executed.was_immediate = committer.has_acknowledged(position);
        if committer.syncs() && !executed.was_immediate {
            self.hold_replies(position, executed);
        } else {
            let replies = &mut executed.replies;
            self.store.release_replies(position, replies).await;
        }
    }

    fn submit_next(&mut self, requests: &[Request], executed: &mut Executed) {
        // Do not begin a request that would soon be discarded.
        let first = &requests[0];
        let is_long = (self.expects_long_script && first.can_be_slow())
            || (self.long_read.is_some() && self.long_read == first_command(first));
        if !is_long && let Some(position) = self.try_turn(requests, executed) {
            self.hold_replies(position, executed);
        }
    }

    fn try_serve(&mut self, request: &Request) -> Option<Reply> {
        if self.uncommitted.reply_bytes >= TURN_REPLY_BYTES || self.uncommitted.time >= TURN_TIME {
            return None;
        }

        let mut executed = Executed::default();
        let position = self.try_turn(std::slice::from_ref(request), &mut executed)?;
        let reply = executed.replies.pop_if(|it| !waiting::is_nothing(it))?;

        let uncommitted = &mut self.uncommitted;
        uncommitted.position = uncommitted.position.max(position);
        uncommitted.requests += 1;
        uncommitted.reply_bytes += reply.memory_bytes();
        uncommitted.time += executed.durations[0];
        Some(reply)
    }

    async fn commit(&mut self) -> Result<(), Reply> {
        let Uncommitted {
            position, requests, ..
        } = std::mem::take(&mut self.uncommitted);
        self.store.wait_for_commit(position, requests).await
    }

    async fn kill_script(&mut self) -> Result<bool, Reply> {
        while !self.store.running_scripts.kill_oldest() {
            let gate_guard = tokio::time::timeout(KILL_INTERVAL, self.store.gate.read());
            if gate_guard.await.is_ok() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn prepare(&mut self, command: &Command<'_>, _: &Session) -> Option<Reply> {
        let host = &self.store.host;
        match (command.name(), &command.args()[1..]) {
            ("SAVE", []) => return Some(host.backups.save().await),
            ("SAVE", [option]) if option.eq_ignore_ascii_case(b"CHECKPOINT") => {
                return Some(host.backups.save_checkpoint().await);
            }
            // A pending write must not appear after its client was killed, or without its event.
            ("CLIENT" | "CONFIG", [verb, ..])
                if verb.eq_ignore_ascii_case(b"KILL") || verb.eq_ignore_ascii_case(b"SET") =>
            {
                self.store.raise_fence();
                return None;
            }
            ("WAITAOF", _) if host.engine.sync_policy() != SyncPolicy::Always => {}
            _ => return None,
        }

        let committer = Arc::clone(&host.committer);
        let synced = tokio::task::spawn_blocking(move || committer.sync()).await;
        let unknown = synced.expect("a sync does not panic").err()?;
        Some(Reply::error(unknown.to_string()))
    }

    fn unwatch(&mut self, watches: &[Watch]) {
        if let Ok(_gate_guard) = self.store.gate.try_read() {
            self.store.lock_state().executor.unwatch(watches);
        }
    }
}

fn first_command(request: &Request) -> Option<CommandId> {
    request.calls().first().map(|call| call.id)
}
