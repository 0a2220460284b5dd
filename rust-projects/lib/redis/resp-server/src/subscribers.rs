//! Delivers messages to the subscribers of this server.
//!
//! ```text
//!   backend --post--> queue --one task--> mailbox of each subscriber --its connection--> socket
//! ```
//!
//! A publisher never waits for a subscriber. A subscriber gets the messages in order and without a
//! gap: if it would miss one, the server closes its connection.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use commands::glob::{Case, Pattern};
use commands::messages::{Message, MessageKind};
use commands::{Session, SubscriptionKind};
use tokio::sync::Notify;

use crate::{Client, Clients, Memory, lock};

/// Size of a subscriber's unsent messages, in bytes, above which it is too slow.
const MAX_MAILBOX_BYTES: usize = 32 << 20;
/// Size of the posted messages, in bytes, above which the server itself is too slow.
const MAX_POSTED_BYTES: usize = 128 << 20;
/// Size from which a connection copies no further messages into its output, in bytes.
const OUTPUT_BYTES: usize = 1 << 20;

/// The subscribers of a server, and the messages that are not in their mailboxes yet.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    pub(crate) table: Mutex<Table>,
    /// Encoded messages, and their total size.
    posted: Mutex<(VecDeque<Bytes>, usize)>,
    has_posted: Notify,
}

/// The channels or patterns of each [`SubscriptionKind`] that have subscribers.
#[derive(Debug, Default)]
pub(crate) struct Table(pub(crate) [BTreeMap<Bytes, Audience>; 3]);

/// The subscribers of one channel or pattern.
#[derive(Debug)]
pub(crate) struct Audience {
    pattern: Option<Pattern>,
    pub(crate) clients: BTreeMap<u64, Arc<Client>>,
}

impl Table {
    /// Returns the subscriptions that get a message on `channel`.
    fn matching<'a>(
        &'a self,
        kind: MessageKind,
        channel: &'a [u8],
    ) -> impl Iterator<Item = (SubscriptionKind, &'a Bytes, &'a Audience)> {
        let (exact, with_patterns) = match kind {
            MessageKind::Shard => (SubscriptionKind::Shard, false),
            _ => (SubscriptionKind::Channel, true),
        };
        let named = self.0[exact as usize].get_key_value(channel);
        let patterns = self.0[SubscriptionKind::Pattern as usize]
            .iter()
            .take_while(move |_| with_patterns)
            .filter(move |(_, audience)| audience.pattern.iter().any(|it| it.matches(channel)))
            .map(|(name, audience)| (SubscriptionKind::Pattern, name, audience));
        let named = named.map(|(name, audience)| (exact, name, audience));
        named.into_iter().chain(patterns)
    }

    fn deliver(&self, message: &Message) {
        // All subscribers share one copy. The original keeps the other posted messages alive.
        let mut copy = None;
        for (kind, name, audience) in self.matching(message.kind, &message.channel) {
            let copy = copy.get_or_insert_with(|| {
                Arc::new(Message {
                    kind: message.kind,
                    channel: Bytes::copy_from_slice(&message.channel),
                    payload: Bytes::copy_from_slice(&message.payload),
                })
            });
            for client in audience.clients.values() {
                client.add_letter(kind, name, Arc::clone(copy));
            }
        }
    }

    /// Returns each subscription with the id of its connection.
    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = (u64, SubscriptionKind, &Bytes)> {
        SubscriptionKind::ALL.into_iter().flat_map(|kind| {
            self.0[kind as usize]
                .iter()
                .flat_map(move |(name, it)| it.clients.keys().map(move |&id| (id, kind, name)))
        })
    }
}

impl Clients {
    /// Accepts encoded messages of committed requests, and returns at once.
    pub fn post(&self, messages: Bytes) {
        let mut posted = lock(&self.subscribers.posted);
        if posted.1 > MAX_POSTED_BYTES {
            *posted = Default::default();
            drop(posted);
            self.close_subscribers();
        } else if !messages.is_empty() {
            posted.1 += messages.len();
            posted.0.push_back(messages);
            self.subscribers.has_posted.notify_one();
        }
    }

    /// Sends a message of this server itself. `payload` returns the text for a subscriber.
    pub fn announce(&self, channel: &'static str, payload: impl Fn(&Client) -> Option<String>) {
        let table = lock(&self.subscribers.table);
        for (kind, name, audience) in table.matching(MessageKind::Plain, channel.as_bytes()) {
            for client in audience.clients.values() {
                if let Some(payload) = payload(client) {
                    let message = Message {
                        kind: MessageKind::Plain,
                        channel: channel.into(),
                        payload: payload.into(),
                    };
                    client.add_letter(kind, name, Arc::new(message));
                }
            }
        }
    }

    /// Returns the number of subscriptions on this server that get `message`.
    pub fn receivers(&self, message: &Message) -> i64 {
        let table = lock(&self.subscribers.table);
        let matching = table.matching(message.kind, &message.channel);
        matching.map(|(.., it)| it.clients.len() as i64).sum()
    }

    /// Returns true if a client of this server has a subscription.
    pub fn has_subscribers(&self) -> bool {
        let table = lock(&self.subscribers.table);
        table.0.iter().any(|names| !names.is_empty())
    }

    /// Closes the connections of all subscribers. Call it if this server has missed messages.
    pub fn close_subscribers(&self) {
        let table = lock(&self.subscribers.table);
        let closed = table.subscriptions().map(|(id, ..)| self.close(id));
        if closed.count() > 0 {
            tracing::warn!("closed the connections of subscribers, because they missed messages");
        }
    }

    /// Moves posted messages to the mailboxes. Never completes.
    pub(crate) async fn deliver_messages(self: Arc<Self>) {
        loop {
            self.subscribers.has_posted.notified().await;
            self.deliver_posted();
        }
    }

    fn deliver_posted(&self) {
        // Lock the table first, so that two callers cannot change the order of the messages.
        let table = lock(&self.subscribers.table);
        let (posted, _) = std::mem::take(&mut *lock(&self.subscribers.posted));
        for mut messages in posted {
            while let Some(message) = Message::decode(&mut messages) {
                match message.kind {
                    MessageKind::Plain | MessageKind::Shard => table.deliver(&message),
                    MessageKind::Question => self.surveys.answer(message, &table),
                    MessageKind::Answer => self.surveys.collect(message),
                }
            }
        }
    }

    pub(crate) fn add_subscription(&self, id: u64, kind: SubscriptionKind, name: &Bytes) {
        let Some(client) = self.find(id) else { return };
        // The client must not get the messages from before its subscription.
        self.deliver_posted();
        let new = || Audience {
            pattern: (kind == SubscriptionKind::Pattern)
                .then(|| Pattern::new(name, Case::Sensitive)),
            clients: BTreeMap::new(),
        };
        let names = &mut lock(&self.subscribers.table).0[kind as usize];
        let audience = names.entry(name.clone()).or_insert_with(new);
        audience.clients.insert(id, client);
    }

    pub(crate) fn remove_subscription(&self, id: u64, kind: SubscriptionKind, name: &Bytes) {
        let names = &mut lock(&self.subscribers.table).0[kind as usize];
        if let Some(audience) = names.get_mut(name) {
            audience.clients.remove(&id);
            if audience.clients.is_empty() {
                names.remove(name);
            }
        }
    }
}

/// The messages that a connection has not sent yet.
#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    letters: VecDeque<Letter>,
    bytes: usize,
}

/// A message, with the subscription for which a client gets it.
#[derive(Debug)]
struct Letter {
    kind: SubscriptionKind,
    name: Bytes,
    message: Arc<Message>,
}

impl Letter {
    fn memory_bytes(&self) -> usize {
        size_of::<(Self, Message)>() + self.message.channel.len() + self.message.payload.len()
    }
}

impl Client {
    /// Appends the oldest messages for this client to `output`. Drops those of subscriptions that
    /// have ended.
    pub fn take_messages(&self, session: &Session, output: &mut Vec<u8>) {
        if !self.has_mail.load(Relaxed) {
            return;
        }
        let mut mailbox = lock(&self.mailbox);
        while output.len() < OUTPUT_BYTES
            && let Some(letter) = mailbox.letters.pop_front()
        {
            mailbox.bytes -= letter.memory_bytes();
            if let Some(reply) = session.notification(letter.kind, &letter.name, &letter.message) {
                reply.encode(session.protocol(), output);
            }
        }
        if mailbox.letters.is_empty() {
            *mailbox = Mailbox::default();
            self.has_mail.store(false, Relaxed);
        } else {
            self.news.notify_one();
        }
        self.set_memory(Memory::Messages, mailbox.bytes);
    }

    fn add_letter(&self, kind: SubscriptionKind, name: &Bytes, message: Arc<Message>) {
        let mut mailbox = lock(&self.mailbox);
        if mailbox.bytes > MAX_MAILBOX_BYTES && !self.is_closing() {
            tracing::warn!(peer = %self.peer, "closed a subscriber that reads too slowly");
            self.clients.stats.evicted.fetch_add(1, Relaxed);
            self.clients.close(self.id());
        }
        if self.is_closing() {
            // Free the messages now. Until the task ends, they would count towards the budget.
            *mailbox = Mailbox::default();
        } else {
            let name = name.clone();
            let letter = Letter {
                kind,
                name,
                message,
            };
            mailbox.bytes += letter.memory_bytes();
            mailbox.letters.push_back(letter);
            self.has_mail.store(true, Relaxed);
            self.news.notify_one();
        }
        self.set_memory(Memory::Messages, mailbox.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::tests::four_clients;

    #[tokio::test]
    async fn subscriber_that_does_not_read_is_closed() {
        for (budget_mib, messages) in [(10, 10), (1000, 33)] {
            let (clients, all) = four_clients(budget_mib);
            let message = Message {
                kind: MessageKind::Plain,
                channel: "news".into(),
                payload: vec![0; 1 << 20].into(),
            };
            clients.add_subscription(1, SubscriptionKind::Pattern, &"n*".into());
            all[1].set_memory(Memory::Session, 16 << 10);
            for _ in 0..messages {
                assert!(!all[1].is_closing());
                clients.post(message.encode().into());
                clients.deliver_posted();
            }
            assert!(all[1].is_closing());
        }
    }
}
