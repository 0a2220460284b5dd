//! The clients that wait in a blocking command such as BLPOP.
//!
//! A client registers for its keys, and **then** tries its command. So it cannot miss a change.
//! A change of a key wakes only the oldest client of each [`Queue`], which tries again:
//!
//! - If it finds nothing, the others would not either. It stays the oldest.
//! - If it leaves, with an element or for any other reason, it wakes the next client.
//!
//! A waiting client holds no lock and no snapshot, and only its own server knows it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::waiting::Queue;
use resp::Reply;
use storage::Op;

use crate::{Client, lock};

/// Pause after an attempt that the backend has refused, for example during an election.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The clients of one key, by their queue and their order of arrival.
type WaitList = BTreeMap<(Queue, u64), Arc<Client>>;

/// The waiting clients of a server. The backend must report each change of the data.
#[derive(Debug, Default)]
pub struct Waiters {
    /// The clients by the engine key of the awaited metadata.
    lists: Mutex<BTreeMap<Bytes, WaitList>>,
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

        let lists = lock(&self.lists);
        for change in changes {
            match change {
                Op::Put { key, .. } | Op::Delete { key } => {
                    lists.get(key).into_iter().for_each(wake_list);
                }
                Op::DeleteRange { range } if range.is_empty() => {}
                Op::DeleteRange { range } => {
                    let covered = lists.range::<[u8], _>(range.as_slices());
                    covered.for_each(|(_, list)| wake_list(list));
                }
            }
        }
    }

    /// Wakes the clients that wait for one of these engine keys.
    pub fn wake_keys(&self, keys: &[Bytes]) {
        let lists = lock(&self.lists);
        keys.iter()
            .filter_map(|key| lists.get(key))
            .for_each(wake_list);
    }

    /// Returns the awaited engine keys, each with the first of its queues.
    pub fn keys(&self) -> Vec<(Bytes, Queue)> {
        let first = |(key, list): (&Bytes, &WaitList)| {
            let (queue, _) = list.keys().next()?;
            Some((key.clone(), queue.clone()))
        };
        lock(&self.lists).iter().filter_map(first).collect()
    }

    /// Wakes the clients of all keys, because the backend does not know which keys have changed.
    pub(crate) fn wake_all(&self) {
        lock(&self.lists).values().for_each(wake_list);
    }
}

/// Wakes the oldest client of each queue in `list`, and every client of [`Queue::Stream`].
fn wake_list(list: &WaitList) {
    let mut next = list.first_key_value();
    while let Some(((queue, ticket), client)) = next {
        client.wake();
        // Continuing after the highest possible ticket skips the rest of this queue.
        let last = match queue {
            Queue::Stream => *ticket,
            _ => u64::MAX,
        };
        let rest = (Excluded((queue.clone(), last)), Unbounded);
        next = list.range(rest).next();
    }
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
    position: (Queue, u64),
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
        let position = (queue, waiters.next_ticket.fetch_add(1, Relaxed));

        let mut lists = lock(&waiters.lists);
        for key in &keys {
            let list = lists.entry(key.clone()).or_default();
            list.insert(position.clone(), Arc::clone(&client));
        }
        waiters.exist.store(!lists.is_empty(), Relaxed);
        drop(lists);

        Self {
            deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
            retry_at: None,
            client,
            keys,
            position,
        }
    }

    /// Counts the client as blocked. Call it once, when the first attempt has found nothing.
    pub(crate) fn block(&self) {
        lock(&self.client.wait_state).is_blocked = true;
        self.client.clients.waiters().blocked.fetch_add(1, Relaxed);
    }

    /// Returns true if the client must try again. A change from now on wakes it once more.
    pub(crate) fn take_wake_up(&mut self) -> bool {
        let is_due = self.retry_at.take_if(|at| *at <= Instant::now()).is_some();
        std::mem::take(&mut lock(&self.client.wait_state).is_woken) || is_due
    }

    /// Lets the client try again after a pause.
    pub(crate) fn retry_later(&mut self) {
        self.retry_at = Some(Instant::now() + RETRY_PAUSE);
    }

    /// Returns the reply if the timeout is over, or if CLIENT UNBLOCK has ended the wait.
    pub(crate) fn final_reply(&self) -> Option<Reply> {
        let is_over = self.deadline.is_some_and(|at| at <= Instant::now());
        let chosen = lock(&self.client.wait_state).final_reply.take();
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
        let (queue, _) = &self.position;

        let mut lists = lock(&waiters.lists);
        for key in &self.keys {
            let Some(list) = lists.get_mut(key) else {
                continue;
            };
            list.remove(&self.position);
            if list.is_empty() {
                lists.remove(key);
            } else if *queue != Queue::Stream
                && let Some((oldest, next)) = list
                    .range((queue.clone(), 0)..(queue.clone(), u64::MAX))
                    .next()
                && *oldest > self.position
            {
                // This client was the oldest of its queue, so changes have woken only it. Elements
                // may be left for the next one.
                next.wake();
            }
        }
        waiters.exist.store(!lists.is_empty(), Relaxed);

        let state = std::mem::take(&mut *lock(&self.client.wait_state));
        waiters.blocked.fetch_sub(state.is_blocked.into(), Relaxed);
    }
}

impl Client {
    fn wake(&self) {
        lock(&self.wait_state).is_woken = true;
        self.has_event.notify_one();
    }

    /// Ends a blocking command with `reply`. Returns false if the client does not wait.
    pub(crate) fn unblock(&self, reply: Reply) -> bool {
        let mut state = lock(&self.wait_state);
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
