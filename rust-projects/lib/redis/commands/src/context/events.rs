//! Keyspace notifications: messages that report each change of a key to subscribers.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use storage::{Batch, Op};

use crate::context::messages::{Message, MessageKind};
use crate::keyspace::Kind;
use crate::{Context, Database};

/// The letters of `notify-keyspace-events`, in the order of their bits. `d`, for modules, has no
/// events.
const LETTERS: &str = "g$lshzxetdKE";
/// The bits of all classes, for which the letter `A` stands. The last two letters, `K` and `E`,
/// select channels and are not classes.
const ALL_CLASSES: u16 = (1 << (LETTERS.len() - 2)) - 1;

/// The value of the setting `notify-keyspace-events`, with one bit for each letter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyspaceEvents(pub u16);

impl KeyspaceEvents {
    fn has(self, letter: char) -> bool {
        LETTERS
            .find(letter)
            .is_some_and(|bit| self.0 >> bit & 1 == 1)
    }
}

impl FromStr for KeyspaceEvents {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bits = 0;
        for letter in text.chars() {
            bits |= match LETTERS.find(letter) {
                Some(bit) => 1 << bit,
                None if letter == 'A' => ALL_CLASSES,
                None => return Err(format!("expected some of the letters A{LETTERS}")),
            };
        }
        Ok(Self(bits))
    }
}

impl fmt::Display for KeyspaceEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, rest) = match self.0 & ALL_CLASSES {
            ALL_CLASSES => ("A", Self(self.0 & !ALL_CLASSES)),
            _ => ("", *self),
        };
        let letters = String::from_iter(LETTERS.chars().filter(|&letter| rest.has(letter)));
        write!(f, "{prefix}{letters}")
    }
}

/// A group of events that `notify-keyspace-events` turns on or off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Generic,
    String,
    Collection(Kind),
    Expired,
    Evicted,
}

impl Class {
    fn letter(self) -> char {
        match self {
            Self::Generic => 'g',
            Self::String => '$',
            Self::Collection(Kind::List) => 'l',
            Self::Collection(Kind::Set) => 's',
            Self::Collection(Kind::Hash) => 'h',
            Self::Collection(Kind::SortedSet) => 'z',
            Self::Collection(Kind::Stream) => 't',
            Self::Expired => 'x',
            Self::Evicted => 'e',
        }
    }
}

impl Context<'_> {
    /// Publishes that `event`, such as `lpush`, has happened to `key`.
    #[inline]
    pub(crate) fn notify(&self, batch: &mut Batch, class: Class, event: &str, key: &[u8]) {
        let events = self.local.keyspace_events();
        if events == KeyspaceEvents::default() || !events.has(class.letter()) {
            return;
        }

        for (letter, space, name, payload) in [
            ('K', "keyspace", key, event.as_bytes()),
            ('E', "keyevent", event.as_bytes(), key),
        ] {
            if events.has(letter) {
                let prefix = format!("__{space}@{}__:", self.database);
                let message = Message {
                    kind: MessageKind::Plain,
                    channel: [prefix.as_bytes(), name].concat().into(),
                    payload: Bytes::copy_from_slice(payload),
                };
                message.add_to(batch);
            }
        }
    }

    /// Publishes that the keys which `batch` deletes from position `start` on have expired.
    pub fn notify_expired(&self, batch: &mut Batch, start: usize) {
        self.notify_deleted(batch, start, Class::Expired, "expired");
    }

    /// Works like [`Context::notify_expired`], for keys that exceeded the memory limit.
    pub fn notify_evicted(&self, batch: &mut Batch, start: usize) {
        self.notify_deleted(batch, start, Class::Evicted, "evicted");
    }

    fn notify_deleted(&self, batch: &mut Batch, start: usize, class: Class, event: &str) {
        let mut messages = Batch::new();
        for op in &batch.ops()[start..] {
            if let Op::Delete { key } = op
                && let Some((database, key)) = Database::of_value_key(key)
            {
                let context = self.in_database(database);
                context.notify(&mut messages, class, event, key);
            }
        }
        batch.append(&mut messages);
    }
}
