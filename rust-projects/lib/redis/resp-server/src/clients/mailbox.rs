//! The messages and invalidations that a connection has not sent yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use commands::messages::Message;

use crate::state::{Invalidation, Session, SubscriptionKind};
use crate::{Client, Memory};

/// Size of a client's unsent messages, in bytes, above which it is too slow.
const MAX_MAILBOX_BYTES: usize = 32 << 20;
/// Size from which a connection copies no further messages into its output, in bytes.
const OUTPUT_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    letters: VecDeque<Letter>,
    bytes: usize,
}

#[derive(Debug)]
enum Letter {
    /// A message, with the subscription for which the client gets it.
    Message {
        kind: SubscriptionKind,
        name: Bytes,
        message: Arc<Message>,
    },
    Invalidation(Invalidation),
    /// An invalidation for the connection with the id `to`. It passes through this mailbox, so that
    /// it is not sent before the reply that it invalidates.
    Redirected {
        to: u64,
        invalidation: Invalidation,
    },
}

impl Letter {
    fn memory_bytes(&self) -> usize {
        let content = match self {
            Self::Message { message, .. } => {
                size_of::<Message>() + message.channel.len() + message.payload.len()
            }
            Self::Invalidation(invalidation) | Self::Redirected { invalidation, .. } => {
                invalidation.memory_bytes()
            }
        };
        size_of::<Self>() + content
    }
}

impl Client {
    /// Returns true if [`Client::take_messages`] has something to do.
    #[inline]
    pub(crate) fn has_messages(&self) -> bool {
        self.has_mail.load(Relaxed) && !self.closes_after_reply.load(Relaxed)
    }

    /// Appends the oldest messages for this client to `output`. Drops those of subscriptions that
    /// have ended.
    pub(crate) fn take_messages(&self, session: &Session, output: &mut Vec<u8>) {
        if !self.has_messages() {
            return;
        }

        let mut redirected = Vec::new();
        let mut mailbox = self.mailbox.lock();
        while output.len() < OUTPUT_BYTES
            && let Some(letter) = mailbox.letters.pop_front()
        {
            mailbox.bytes -= letter.memory_bytes();
            let reply = match letter {
                Letter::Message {
                    kind,
                    name,
                    message,
                } => session.notification(kind, &name, &message),
                Letter::Invalidation(invalidation) => session.invalidation(invalidation),
                Letter::Redirected { to, invalidation } => {
                    redirected.push((to, invalidation));
                    None
                }
            };
            if let Some(reply) = reply {
                reply.encode(session.protocol(), output);
            }
        }

        if mailbox.letters.is_empty() {
            *mailbox = Mailbox::default();
            self.has_mail.store(false, Relaxed);
        } else {
            self.has_event.notify_one();
        }
        self.set_memory(Memory::Messages, mailbox.bytes);
        // Unlock first: the loop below locks other mailboxes, and possibly this one.
        drop(mailbox);

        for (to, invalidation) in redirected {
            match self.clients.find(to) {
                Some(target) => target.add_invalidation(invalidation, None),
                None => self.add_invalidation(Invalidation::BrokenRedirect(to), None),
            }
        }
    }

    pub(crate) fn add_message(&self, kind: SubscriptionKind, name: &Bytes, message: Arc<Message>) {
        self.add_letter(Letter::Message {
            kind,
            name: name.clone(),
            message,
        });
    }

    pub(crate) fn add_invalidation(&self, invalidation: Invalidation, redirect: Option<u64>) {
        self.add_letter(match redirect {
            Some(to) => Letter::Redirected { to, invalidation },
            None => Letter::Invalidation(invalidation),
        });
    }

    fn add_letter(&self, letter: Letter) {
        let mut mailbox = self.mailbox.lock();
        if mailbox.bytes > MAX_MAILBOX_BYTES && !self.is_closing() {
            tracing::warn!(peer = %self.peer, "closed a client that reads its messages too slowly");
            self.clients.stats.evicted.fetch_add(1, Relaxed);
            self.clients.close(self.id());
        }

        if self.is_closing() {
            // Free the messages now. Until the task ends, they would count towards the budget.
            *mailbox = Mailbox::default();
        } else {
            mailbox.bytes += letter.memory_bytes();
            mailbox.letters.push_back(letter);
            self.has_mail.store(true, Relaxed);
            self.has_event.notify_one();
        }
        self.set_memory(Memory::Messages, mailbox.bytes);
    }
}
