//! The messages for subscribers that wait for the commit of their requests.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use storage::Seq;

use crate::server::host::ServerHost;

#[derive(Default)]
pub(super) struct Outbox {
    /// The encoded messages of each turn, with the position that must be durable first.
    queue: Mutex<VecDeque<(Seq, Vec<u8>)>>,
    /// True if the queue is not empty. Otherwise requests need not take its lock.
    has_messages: AtomicBool,
}

impl Outbox {
    /// Adds the messages of a turn. Call it before the turn ends, so that their order is kept.
    #[inline]
    pub(super) fn add(&self, position: Seq, messages: Vec<u8>) {
        if !messages.is_empty() {
            let mut queue = self.queue.lock();
            queue.push_back((position, messages));
            self.has_messages.store(true, Relaxed);
        }
    }

    /// Returns the position that the newest message waits for.
    pub(super) fn last_position(&self) -> Option<Seq> {
        self.queue.lock().back().map(|&(position, _)| position)
    }

    /// Passes the messages of committed requests to the subscribers.
    #[inline]
    pub(super) fn flush(&self, host: &ServerHost) {
        if self.has_messages.load(Relaxed) {
            let mut queue = self.queue.lock();
            while let Some((_, messages)) =
                queue.pop_front_if(|(position, _)| host.committer.has_acknowledged(*position))
            {
                host.clients.post(messages.into());
            }
            self.has_messages.store(!queue.is_empty(), Relaxed);
        }
    }
}
