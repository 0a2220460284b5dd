//! Counts the memory of the connections, and carries out the decisions of the [`budget`].
//!
//! A connection has a [fixed cost](crate::ClientOptions::connection_bytes), which `maxclients`
//! bounds, and reports the memory that it uses beyond that.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use executor::coarse_time;
use storage::pool::Part;

use super::backpressure::TRANSFER_TIME;
use super::budget::{self, Eviction, Holder, MAX_OVERSHOOT};
use super::client::NEVER;
use super::registry::{Entry, EvictionOrder, List};
use super::{Client, Clients};

/// Memory is rounded down to a multiple of this size. So a connection with small requests and
/// replies takes no lock.
pub(crate) const MEMORY_UNIT_BYTES: usize = 16 << 10;
/// Replaces [`MEMORY_UNIT_BYTES`] for the buffers of a [crowded](Clients::is_crowded) server.
const CROWDED_UNIT_BYTES: usize = 1 << 10;
/// Approximate memory of a small command while the backend has it, in bytes.
const COMMAND_BYTES: usize = 512;
/// Interval at which the server decides again while the budget is exceeded.
const DECISION_INTERVAL: Duration = Duration::from_millis(50);
/// Memory for subscriptions and watched keys that even a full store has, in bytes.
const GUARANTEED_SESSION_BYTES: u64 = 4 << 20;

/// A purpose for which a connection uses memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Memory {
    /// Received requests, complete or not.
    Requests,
    /// The same for a client that sends so slowly that others must not wait for it.
    SlowRequests,
    /// Replies that are computed but not sent.
    Replies,
    /// The commands that an open transaction has queued.
    Transaction,
    /// A running transaction, a blocking command or a TLS handshake.
    Session,
    /// The queue of letters, without the letters themselves.
    Mailbox,
}

/// The memory that a connection can free by answering with an error.
const UNEXECUTED: [Memory; 3] = [Memory::Requests, Memory::SlowRequests, Memory::Transaction];

/// Rounds `bytes` down to a multiple of `unit`, which is a power of two.
#[inline]
fn round_down(bytes: usize, unit: usize) -> usize {
    bytes & !(unit - 1)
}

impl Entry {
    /// Describes the client for the [`budget`].
    fn holder(&self, now: Duration) -> Holder {
        let client = &self.client;
        let since = |time: &AtomicU64| {
            now.saturating_sub(Duration::from_millis(time.load(Ordering::Relaxed)))
        };

        let activity = if client.is_closing() {
            budget::Activity::Closing
        } else if client.is_held_up.load(Ordering::Relaxed) {
            budget::Activity::Submitted
        } else if client.executing.load(Ordering::Relaxed) == 0 {
            budget::Activity::Serving
        } else if client.is_answered.load(Ordering::Relaxed) {
            budget::Activity::Answered
        } else {
            budget::Activity::Submitted
        };

        let unexecuted = UNEXECUTED.map(|it| client.memory_for(it)).iter().sum();
        let is_silent = unexecuted > 0 && since(&client.idle_since_ms) > TRANSFER_TIME;
        Holder {
            id: client.id,
            unexecuted,
            replies: client.memory_for(Memory::Replies),
            backlog: client.backlog_bytes() + client.memory_for(Memory::Mailbox),
            other: client.memory_for(Memory::Session),
            activity,
            behind: since(&client.behind_since_ms),
            is_slow_sender: is_silent || client.memory_for(Memory::SlowRequests) > 0,
            is_authenticated: self.is_authenticated,
            is_protected: self.eviction_order == EvictionOrder::Last,
        }
    }
}

impl Clients {
    /// Returns true while requests with more than a [small
    /// reply](executor::Budget::SMALL_REPLY_BYTES) must wait, because the connections use too
    /// much memory.
    pub fn is_paused(&self) -> bool {
        self.pause_limit.load(Ordering::SeqCst) > 0
    }

    /// Returns true if the budget may not suffice for one more request of the maximum size.
    pub(crate) fn is_memory_scarce(&self) -> bool {
        self.stats.memory_bytes.load(Ordering::Relaxed) > self.max_bytes / 2
    }

    /// Returns true if so many clients are connected that their small buffers, of up to two
    /// [units](MEMORY_UNIT_BYTES) each, could take an eighth of the budget. Connections then count
    /// these buffers too, and free them after each use, which costs some time.
    #[inline]
    pub(crate) fn is_crowded(&self) -> bool {
        self.stats.connected.load(Ordering::Relaxed) * 2 * MEMORY_UNIT_BYTES > self.max_bytes / 8
    }

    /// Returns how many commands a connection may take at once. A parsed command is many times as
    /// large as its bytes, so those of a crowded server share a quarter of the budget.
    #[inline]
    pub(crate) fn max_commands(&self) -> usize {
        if !self.is_crowded() {
            return usize::MAX;
        }
        let all = self.max_bytes / 4 / COMMAND_BYTES;
        1 + all.saturating_sub(self.pipelined.load(Ordering::Relaxed))
    }

    /// Returns the size from which a buffer counts, and a request is large, in bytes.
    #[inline]
    pub(crate) fn buffer_unit_bytes(&self) -> usize {
        if self.is_crowded() {
            CROWDED_UNIT_BYTES
        } else {
            MEMORY_UNIT_BYTES
        }
    }

    /// Waits until the server no longer [pauses](Self::is_paused).
    pub async fn wait_for_memory(&self) {
        while self.is_paused() {
            // Create the future before the second check. Otherwise, a notification between these
            // two steps would be missed.
            let freed = self.memory_freed.notified();
            if self.is_paused() {
                freed.await;
            }
        }
    }

    /// Changes the memory of the letters by `bytes`.
    pub(super) fn add_shared_memory(&self, bytes: isize) {
        let bytes = bytes.cast_unsigned();
        let before = self.shared_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before / MEMORY_UNIT_BYTES != before.wrapping_add(bytes) / MEMORY_UNIT_BYTES {
            self.count_shared_memory();
        }
    }

    /// Brings the total up to date with the letters. Evicts clients if it exceeds the budget.
    pub(crate) fn count_shared_memory(&self) {
        let mut list = self.list.lock();
        let new = round_down(self.shared_bytes.load(Ordering::Relaxed), MEMORY_UNIT_BYTES);
        let old = std::mem::replace(&mut list.counted_shared_bytes, new);
        self.update_total(&mut list, old, new);
    }

    /// Records that `client` now uses `bytes` for `purpose`. Returns the previous number.
    fn replace_memory(&self, client: &Client, purpose: Memory, bytes: usize) -> usize {
        let old = client.memory[purpose as usize].swap(bytes, Ordering::Relaxed);
        if purpose == Memory::Requests {
            self.backpressure.update(old, bytes);
        }
        old
    }

    /// Records that memory of a connection has changed from `old` to `new` bytes.
    pub(super) fn update_total(&self, list: &mut List, old: usize, new: usize) {
        // The caller has locked `list`, so the total cannot change between the load and the store.
        let mut total = self.stats.memory_bytes.load(Ordering::Relaxed) - old + new;
        if total <= self.max_bytes {
            list.exceeded_since = None;
            self.set_paused(false, total);
        } else if !self.is_paused() || (new > old && total > MAX_OVERSHOOT * self.max_bytes) {
            total = self.decide(list, total);
        }
        self.store_total(total);
    }

    fn store_total(&self, bytes: usize) {
        self.stats.memory_bytes.store(bytes, Ordering::SeqCst);
        self.memory.resize(bytes as u64);
    }

    fn set_paused(&self, is_paused: bool, total: usize) {
        if self.is_paused() != is_paused {
            let limit = is_paused.then(|| budget::pause_limit(total, self.max_bytes));
            self.pause_limit.store(limit.unwrap_or(0), Ordering::SeqCst);
            self.memory_freed.notify_waiters();
        }
    }

    /// Decides again at intervals while the budget is exceeded, because time alone can show that a
    /// client does not read.
    pub(crate) async fn watch_budget(&self) -> ! {
        loop {
            self.exceeded.notified().await;
            tokio::time::sleep(DECISION_INTERVAL).await;

            self.reconsider(&mut self.list.lock());
        }
    }

    pub(super) fn reconsider(&self, list: &mut List) {
        let total = self.stats.memory_bytes.load(Ordering::Relaxed);
        if total > self.max_bytes {
            self.store_total(self.decide(list, total));
        }
    }

    /// Carries out the decision about an exceeded budget. Returns `total_bytes` without the memory
    /// of the refused commands.
    fn decide(&self, list: &mut List, mut total_bytes: usize) -> usize {
        let now = coarse_time();
        let holding = list
            .entries
            .values()
            .rev()
            .filter(|entry| entry.client.held_bytes() > 0);
        let holders = Vec::from_iter(holding.map(|entry| entry.holder(now)));
        let exceeded = now.saturating_sub(*list.exceeded_since.get_or_insert(now));
        let decision = budget::decide(total_bytes, self.max_bytes, exceeded, &holders);

        for (id, eviction) in decision.evicted {
            let entry = &list.entries[&id];
            let client = &entry.client;
            let bytes = client.held_bytes();
            let action = match eviction {
                Eviction::Refuse => {
                    let refused = UNEXECUTED.map(|purpose| self.replace_memory(client, purpose, 0));
                    let refused_bytes = refused.iter().sum();
                    total_bytes -= refused_bytes;
                    client.interrupt(refused_bytes);
                    "refused a request"
                }
                Eviction::Close => {
                    entry.close();
                    "closed a connection"
                }
            };

            let total = self.stats.evicted.fetch_add(1, Ordering::Relaxed) + 1;
            if list.eviction_log.allows(Instant::now()) {
                tracing::warn!(
                    peer = %client.peer,
                    bytes,
                    total,
                    "{action} because clients use too much memory: check this client, or raise --max-client-memory-mib"
                );
            }
        }

        if total_bytes <= self.max_bytes {
            list.exceeded_since = None;
        }
        self.set_paused(decision.pauses, total_bytes);
        self.exceeded.notify_one();
        total_bytes
    }

    /// Returns an error if the memory has no room for `bytes` more of subscriptions or watched
    /// keys. They take the same room as keys do, but at most a third, or they could empty a cache.
    pub(crate) fn admit_session_memory(&self, bytes: usize) -> Result<(), resp::Reply> {
        let pool = self.settings.memory();
        let bytes = bytes as u64;
        let all = pool.used(Part::Sessions) + bytes;
        let has_room = pool.used(Part::Index) + bytes <= pool.index_ceiling();
        if all <= GUARANTEED_SESSION_BYTES || (has_room && all <= pool.ceilings().resident / 3) {
            return Ok(());
        }
        Err(resp::Reply::error(
            "OOM the subscriptions and watched keys of all clients need too much memory: end some, or raise --max-memory",
        ))
    }
}

impl Client {
    /// Reports that the backend has computed `bytes` of replies for this client.
    #[inline]
    pub fn count_replies(&self, bytes: usize) {
        self.is_answered.store(true, Ordering::Relaxed);
        self.set_memory(Memory::Replies, bytes);
    }

    /// Records that output waits for the client.
    pub(crate) fn fall_behind(&self) {
        if self.behind_since_ms.load(Ordering::Relaxed) == NEVER {
            self.behind_since_ms
                .store(coarse_time().as_millis() as u64, Ordering::Relaxed);
        }
    }

    /// Records that the output so far was sent. The client stays behind if it has more messages.
    #[inline]
    pub(crate) fn catch_up(&self) {
        if self.behind_since_ms.load(Ordering::Relaxed) != NEVER
            && let mailbox = self.mailbox.lock()
            && mailbox.is_empty()
        {
            self.behind_since_ms.store(NEVER, Ordering::Relaxed);
        }
    }

    /// Reports that the connection now uses `bytes` for `purpose`. If the budget is then exceeded,
    /// evicts clients, possibly this one.
    #[inline]
    pub(crate) fn set_memory(&self, purpose: Memory, bytes: usize) {
        self.set_rounded_memory(purpose, round_down(bytes, MEMORY_UNIT_BYTES));
    }

    /// Works like [`Client::set_memory`] for a buffer that the client can keep in use.
    #[inline]
    pub(crate) fn set_buffer_memory(&self, purpose: Memory, bytes: usize) {
        self.set_rounded_memory(purpose, round_down(bytes, self.clients.buffer_unit_bytes()));
    }

    #[inline]
    fn set_rounded_memory(&self, purpose: Memory, bytes: usize) {
        if self.memory_for(purpose) != bytes {
            self.change_memory(purpose, bytes);
        }
    }

    fn change_memory(&self, purpose: Memory, bytes: usize) {
        let mut list = self.clients.list.lock();
        // Memory that is about to be dropped must not cause another eviction.
        if self.interrupt.load(Ordering::Relaxed) > 0 && UNEXECUTED.contains(&purpose) {
            return;
        }

        // Another thread may report a reply after the connection has ended.
        if list.entries.contains_key(&self.id) {
            let old = self.clients.replace_memory(self, purpose, bytes);
            self.clients.update_total(&mut list, old, bytes);
        }
    }

    /// See [`Clients::is_paused`].
    pub fn is_paused(&self) -> bool {
        self.clients.is_paused()
    }

    /// Returns true if the connection must submit nothing during this pause: it has memory to free,
    /// or small requests have taken too much.
    pub fn must_pause(&self) -> bool {
        let limit = self.clients.pause_limit.load(Ordering::SeqCst);
        let total = || self.clients.stats.memory_bytes.load(Ordering::Relaxed);
        limit > 0 && (total() > limit || self.memory_for(Memory::Replies) > 0)
    }

    /// Lets the backend wait with a request of this client until the [pause](Self::is_paused) ends.
    /// The connection frees nothing meanwhile, so the pause must not wait for it.
    pub async fn wait_for_memory(&self) {
        self.is_held_up.store(true, Ordering::Relaxed);
        self.clients.wait_for_memory().await;
        self.is_held_up.store(false, Ordering::Relaxed);
    }

    /// Records that the backend now has this number of the client's `requests`.
    #[inline]
    pub(crate) fn set_executing(&self, requests: usize) {
        let before = self.executing.load(Ordering::Relaxed);
        self.executing.store(requests, Ordering::Relaxed);
        self.is_answered.store(false, Ordering::Relaxed);

        let change = requests.max(1).wrapping_sub(before.max(1));
        if change != 0 {
            self.clients.pipelined.fetch_add(change, Ordering::Relaxed);
        }
    }

    pub(super) fn backlog_bytes(&self) -> usize {
        self.backlog_bytes.load(Ordering::Relaxed)
            + self.unsent_shared_bytes.load(Ordering::Relaxed)
    }

    /// Returns the memory that stays allocated for this client, in bytes, shared or not.
    pub(super) fn held_bytes(&self) -> usize {
        self.memory_bytes() + self.backlog_bytes()
    }

    pub(crate) fn memory_for(&self, purpose: Memory) -> usize {
        self.memory[purpose as usize].load(Ordering::Relaxed)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let parts = self.memory.iter();
        parts.map(|bytes| bytes.load(Ordering::Relaxed)).sum()
    }
}
