//! The clients that wait in a blocking command such as BLPOP.
//!
//! A client registers for its keys, and **then** tries its command. So it cannot miss a change.
//! A change of a key wakes only the oldest client of each [`Queue`], which tries again:
//!
//! - If it finds nothing, the others would not either. It stays the oldest.
//! - If it leaves, with an element or for any other reason, it wakes the next client.
//!
//! Clients that take turns would need one commit each. So if the key has several elements, the
//! oldest client also submits the attempts of the clients behind it, in FIFO order and as one
//! [`Batch`]. This is known as *flat combining*. A batch only adds attempts to the rules above, so
//! a wrong estimate of its size cannot lose a wake-up.
//!
//! A waiting client holds no lock and no snapshot, and only its own server knows it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::waiting::Queue;
use executor::Request;
use parking_lot::Mutex;
use resp::Reply;
use storage::Op;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::Client;

/// Pause after an attempt that the backend has refused, for example during an election.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of attempts in a [`Batch`].
const MAX_BATCH: u64 = 256;

/// The waiting clients of a server. The backend must report each change of the data.
#[derive(Debug, Default)]
pub struct Waiters {
    /// One list for each queue, by the engine key of the awaited metadata. No list is empty.
    lists: Mutex<BTreeMap<Bytes, Vec<WaitList>>>,
    /// True if there is a wait list. Without one, writes take no lock.
    exist: AtomicBool,
    next_ticket: AtomicU64,
    /// Number of clients whose first attempt has found nothing.
    pub(crate) blocked: AtomicUsize,
}

impl Waiters {
    /// Wakes the clients that wait for a key in `changes`. Their attempts must see these changes.
    #[inline]
    pub(crate) fn wake(&self, changes: &[Op]) {
        if changes.is_empty() || !self.exist.load(Relaxed) {
            return;
        }

        let mut lists = self.lists.lock();
        for change in changes {
            let wake = |list: &mut WaitList| list.wake(list.queue.available_after(change));
            match change {
                Op::Put { key, .. } | Op::Delete { key } => {
                    lists.get_mut(key).into_iter().flatten().for_each(wake);
                }
                Op::DeleteRange { range } if range.is_empty() => {}
                Op::DeleteRange { range } => {
                    let covered = lists.range_mut::<[u8], _>(range.as_slices());
                    covered.flat_map(|(_, of_key)| of_key).for_each(wake);
                }
            }
        }
    }

    /// Returns true if a client waits.
    pub fn exist(&self) -> bool {
        self.exist.load(Relaxed)
    }

    /// Returns true if `change` has an element for a waiting client.
    pub fn can_serve(&self, change: &Op) -> bool {
        let Op::Put { key, .. } = change else {
            return false;
        };

        let lists = self.lists.lock();
        let mut of_key = lists.get(key).into_iter().flatten();
        of_key.any(|list| list.queue.available_after(change) > Some(0))
    }

    /// Wakes the clients for which `changes` have an element, before these are committed. Writes
    /// must see the changes, so that the commit of an attempt can overlap with theirs.
    pub fn announce(&self, changes: &[Op]) {
        let mut lists = self.lists.lock();
        for change in changes {
            let Op::Put { key, .. } = change else {
                continue;
            };
            for list in lists.get_mut(key).into_iter().flatten() {
                let available = list.queue.available_after(change);
                list.is_announced = available > Some(0);
                if list.is_announced {
                    list.wake(available);
                }
            }
        }
    }

    /// Wakes the clients that wait for one of these engine keys.
    pub fn wake_keys(&self, keys: &[Bytes]) {
        let mut lists = self.lists.lock();
        for key in keys {
            for list in lists.get_mut(key).into_iter().flatten() {
                list.wake(None);
            }
        }
    }

    /// Returns the awaited engine keys, each with the first of its queues.
    pub fn keys(&self) -> Vec<(Bytes, Queue)> {
        let first = |(key, of_key): (&Bytes, &Vec<WaitList>)| {
            let queue = of_key.iter().map(|list| &list.queue).min()?;
            Some((key.clone(), queue.clone()))
        };
        self.lists.lock().iter().filter_map(first).collect()
    }

    /// Returns the number of keys that clients wait for.
    pub(crate) fn key_count(&self) -> usize {
        self.lists.lock().len()
    }

    /// Wakes the clients of all keys, because the backend does not know which keys have changed.
    pub(crate) fn wake_all(&self) {
        for list in self.lists.lock().values_mut().flatten() {
            list.wake(None);
        }
    }
}

/// The clients that wait in one queue of one key.
#[derive(Debug)]
struct WaitList {
    queue: Queue,
    /// The clients by their ticket, which gives the order of arrival.
    members: BTreeMap<u64, Member>,
    /// Number of elements to take, if a change since the last batch has shown it.
    available: Option<u64>,
    /// True if an element was [announced](Waiters::announce) since the last batch.
    is_announced: bool,
    /// Number of consecutive attempts that have succeeded.
    streak: u64,
}

#[derive(Debug)]
struct Member {
    client: Arc<Client>,
    slot: Arc<AsyncMutex<Slot>>,
}

impl WaitList {
    /// Wakes the oldest client, or every client of [`Queue::Stream`].
    fn wake(&mut self, available: Option<u64>) {
        self.available = available;

        let count = match self.queue {
            Queue::Stream => usize::MAX,
            _ => 1,
        };
        for member in self.members.values().take(count) {
            member.client.wake();
        }
    }

    /// Returns the number of attempts for the next batch. If the number of elements is unknown,
    /// batches double while they succeed, so at most half of all attempts are wasted.
    fn batch_size(&self) -> usize {
        self.available.unwrap_or(self.streak).clamp(1, MAX_BATCH) as usize
    }

    /// Returns true if the clients compete for elements, and `ticket` is the oldest one's.
    fn is_led_by(&self, ticket: u64) -> bool {
        self.queue != Queue::Stream && self.members.keys().next() == Some(&ticket)
    }
}

impl Member {
    /// Locks the slot for another client's batch. Returns `None` if this client is busy or leaving.
    fn claim(&self) -> Option<SlotGuard> {
        let slot = Arc::clone(&self.slot).try_lock_owned().ok()?;
        let is_leaving = slot.reply.is_some()
            || self.client.is_closing()
            || self.client.clients.stopping.initialized()
            || self.client.wait_state.lock().final_reply.is_some();
        (slot.retry.is_some() && !is_leaving).then_some(slot)
    }
}

/// The state of a blocking command. The task that makes an attempt holds its lock throughout, so
/// the command is never executed twice, and cannot time out after it has taken an element.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    /// The request for further attempts; `None` before and after the wait.
    pub(crate) retry: Option<Request>,
    /// The reply that another client's batch has produced.
    pub(crate) reply: Option<Reply>,
}

pub(crate) type SlotGuard = OwnedMutexGuard<Slot>;

/// The attempts that the oldest client of a wait list submits after its own.
#[derive(Default)]
pub(crate) struct Batch {
    /// The next clients in the list, the oldest first.
    pub(crate) followers: Vec<(Arc<Client>, SlotGuard)>,
    /// See [`Waiters::announce`].
    pub(crate) is_announced: bool,
    /// The key of the list; `None` if the client is not the oldest of any list.
    key: Option<Bytes>,
    /// The list's streak before this batch.
    streak: u64,
}

/// The part of a connection that other tasks change while it waits.
#[derive(Debug, Default)]
pub(crate) struct WaitState {
    pub(crate) is_blocked: bool,
    is_woken: bool,
    /// The reply that CLIENT UNBLOCK has chosen.
    final_reply: Option<Reply>,
}

/// The registration of a client for some keys. Dropping it ends the registration.
#[derive(Debug)]
pub(crate) struct Waiter {
    client: Arc<Client>,
    keys: Vec<Bytes>,
    queue: Queue,
    ticket: u64,
    slot: Arc<AsyncMutex<Slot>>,
    deadline: Option<Instant>,
    retry_at: Option<Instant>,
}

impl Waiter {
    /// Registers `client` for the engine keys `keys`. The timeout begins now.
    pub(crate) fn new(
        client: Arc<Client>,
        keys: Vec<Bytes>,
        queue: Queue,
        timeout: Option<Duration>,
    ) -> Self {
        let waiters = client.clients.waiters();
        let ticket = waiters.next_ticket.fetch_add(1, Relaxed);
        let slot = Arc::default();

        let mut lists = waiters.lists.lock();
        for key in &keys {
            let member = Member {
                client: Arc::clone(&client),
                slot: Arc::clone(&slot),
            };
            let of_key = lists.entry(key.clone()).or_default();
            match of_key.iter_mut().find(|list| list.queue == queue) {
                Some(list) => drop(list.members.insert(ticket, member)),
                None => of_key.push(WaitList {
                    queue: queue.clone(),
                    members: [(ticket, member)].into(),
                    available: None,
                    is_announced: false,
                    streak: 0,
                }),
            }
        }
        waiters.exist.store(!lists.is_empty(), Relaxed);
        drop(lists);

        Self {
            deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
            retry_at: None,
            client,
            keys,
            queue,
            ticket,
            slot,
        }
    }

    /// Waits until no batch contains this client, and keeps it out of further ones.
    pub(crate) async fn lock_slot(&self) -> SlotGuard {
        Arc::clone(&self.slot).lock_owned().await
    }

    /// Claims the clients that can probably be served together with this one.
    pub(crate) fn begin_batch(&self) -> Batch {
        let mut lists = self.client.clients.waiters().lists.lock();
        let size = |key: &&Bytes| {
            let list = self.led_list(&mut lists, key)?;
            Some((list.batch_size(), list.is_announced))
        };
        let key = self.keys.iter().max_by_key(size);
        let Some(list) = key.and_then(|key| self.led_list(&mut lists, key)) else {
            return Batch::default();
        };

        // Stop at a client that cannot be claimed, because later ones must not overtake it.
        let next = list.members.values().take(list.batch_size()).skip(1);
        let claimed = next.map_while(|member| Some((Arc::clone(&member.client), member.claim()?)));
        let followers = claimed.collect();

        list.available = None;
        Batch {
            followers,
            is_announced: std::mem::take(&mut list.is_announced),
            key: key.cloned(),
            streak: std::mem::take(&mut list.streak),
        }
    }

    /// Records that `batch` has served `count` clients, and that no attempt has failed.
    pub(crate) fn extend_streak(&self, batch: &Batch, count: usize) {
        let mut lists = self.client.clients.waiters().lists.lock();
        if let Some(key) = &batch.key
            && let Some(list) = self.led_list(&mut lists, key)
        {
            list.streak = batch.streak + count as u64;
        }
    }

    /// Returns the list of `key` in which this client is the oldest.
    fn led_list<'a>(
        &self,
        lists: &'a mut BTreeMap<Bytes, Vec<WaitList>>,
        key: &Bytes,
    ) -> Option<&'a mut WaitList> {
        let mut of_key = lists.get_mut(key)?.iter_mut();
        of_key.find(|list| list.is_led_by(self.ticket))
    }

    /// Counts the client as blocked. Call it once, when the first attempt has found nothing.
    pub(crate) fn block(&self) {
        self.client.wait_state.lock().is_blocked = true;
        self.client.clients.waiters().blocked.fetch_add(1, Relaxed);
    }

    /// Returns true if the client must try again. A change from now on wakes it once more.
    pub(crate) fn take_wake_up(&mut self) -> bool {
        let is_due = self.retry_at.take_if(|at| *at <= Instant::now()).is_some();
        std::mem::take(&mut self.client.wait_state.lock().is_woken) || is_due
    }

    /// Lets the client try again after a pause.
    pub(crate) fn retry_later(&mut self) {
        self.retry_at = Some(Instant::now() + RETRY_PAUSE);
    }

    /// Returns the reply if the timeout is over, or if CLIENT UNBLOCK has ended the wait.
    pub(crate) fn final_reply(&self) -> Option<Reply> {
        let is_over = self.deadline.is_some_and(|at| at <= Instant::now());
        let chosen = self.client.wait_state.lock().final_reply.take();
        chosen.or(is_over.then_some(Reply::NullArray))
    }

    /// Returns the time at which the client must look at its registration, even without a change.
    pub(crate) fn alarm(&self) -> Option<Instant> {
        self.deadline.into_iter().chain(self.retry_at).min()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let waiters = self.client.clients.waiters();

        let mut lists = waiters.lists.lock();
        for key in &self.keys {
            let Some(of_key) = lists.get_mut(key) else {
                continue;
            };
            if let Some(list) = of_key.iter_mut().find(|list| list.queue == self.queue) {
                let was_oldest = list.is_led_by(self.ticket);
                list.members.remove(&self.ticket);
                // Changes have woken only this client, and elements may be left for the next one.
                if was_oldest {
                    list.wake(list.available);
                }
            }

            of_key.retain(|list| !list.members.is_empty());
            if of_key.is_empty() {
                lists.remove(key);
            }
        }
        waiters.exist.store(!lists.is_empty(), Relaxed);

        let state = std::mem::take(&mut *self.client.wait_state.lock());
        waiters.blocked.fetch_sub(state.is_blocked.into(), Relaxed);
    }
}

impl Client {
    fn wake(&self) {
        self.wait_state.lock().is_woken = true;
        self.has_event.notify_one();
    }

    /// Ends a blocking command with `reply`. Returns false if the client does not wait.
    pub(crate) fn unblock(&self, reply: Reply) -> bool {
        let mut state = self.wait_state.lock();
        if state.is_blocked {
            state.final_reply = Some(reply);
            self.has_event.notify_one();
        }
        state.is_blocked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::tests::four_clients;

    fn woken(waiters: &mut [Waiter]) -> Vec<bool> {
        waiters.iter_mut().map(Waiter::take_wake_up).collect()
    }

    fn register(clients: [Arc<Client>; 4], queues: [Queue; 4]) -> Vec<Waiter> {
        let waiter = |(client, queue)| Waiter::new(client, vec!["key".into()], queue, None);
        clients.into_iter().zip(queues).map(waiter).collect()
    }

    #[tokio::test]
    async fn change_wakes_the_oldest_consumer_and_all_readers() {
        let (clients, all) = four_clients(1);
        let group = || Queue::Group("workers".into());
        let mut waiters = register(all, [group(), Queue::Stream, group(), Queue::Stream]);
        clients.waiters().wake_keys(&["key".into()]);
        assert_eq!(woken(&mut waiters), [true, true, false, true]);
    }

    #[tokio::test]
    async fn only_the_oldest_client_wakes_the_next_when_it_leaves() {
        let (_, all) = four_clients(1);
        let mut waiters = register(all, [const { Queue::List }; 4]);
        waiters.remove(1);
        assert_eq!(woken(&mut waiters), [false; 3]);
        waiters.remove(0);
        assert_eq!(woken(&mut waiters), [true, false]);
    }
}
