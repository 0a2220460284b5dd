//! Questions to all servers that share the data, for PUBSUB and CLIENT LIST.
//!
//! Each server knows only its own connections. So it publishes the command as a question, and adds
//! the answers of the others to its own result. Socket.IO depends on this to count its servers, and
//! BullMQ to count its workers.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};
use commands::glob::{Case, Pattern};
use commands::messages::{MAX_PATTERN_BYTES, Message, MessageKind, put_field, take_field};
use parking_lot::Mutex;
use resp::Reply;
use tokio::sync::{Notify, mpsc};

use super::subscribers::{Audience, Table};
use crate::state::SubscriptionKind;
use crate::{Clients, integer};

/// Size of the unsent answers, in bytes, above which a server ignores further questions.
const MAX_UNSENT_BYTES: usize = 1 << 20;

/// The number of subscribers of each channel or pattern that has any.
type Counts = BTreeMap<Bytes, u64>;

/// The open questions of this server, and its answers to those of the others.
#[derive(Debug, Default)]
pub(crate) struct Surveys {
    /// The receivers of the answers, by the random channel of the question.
    pub(crate) open: Mutex<BTreeMap<Bytes, mpsc::UnboundedSender<Bytes>>>,
    pub(crate) unsent: Mutex<Vec<u8>>,
    pub(crate) has_unsent: Notify,
}

impl Surveys {
    pub(crate) fn collect(&self, answer: Message) {
        if let Some(asker) = self.open.lock().get(&answer.channel) {
            // The asker may have given up.
            drop(asker.send(answer.payload));
        }
    }
}

impl Clients {
    /// Prepares the answer to a question of another server.
    pub(crate) fn answer_question(&self, mut question: Message, table: &Table) {
        let surveys = &self.surveys;
        let mut unsent = surveys.unsent.lock();
        // A server also receives its own questions, and must not answer them.
        if surveys.open.lock().contains_key(&question.channel) || unsent.len() > MAX_UNSENT_BYTES {
            return;
        }

        let args = Vec::from_iter(std::iter::from_fn(|| take_field(&mut question.payload)));
        let mut payload = Vec::new();
        match &args[..] {
            [name, rest @ ..] if name.eq_ignore_ascii_case(b"PUBSUB") => {
                for (name, count) in Query::parse(rest)
                    .iter()
                    .flat_map(|query| query.count(table))
                {
                    put_field(&name, &mut payload);
                    payload.put_u64(count);
                }
            }
            [name, _, filter @ ..] if name.eq_ignore_ascii_case(b"CLIENT") => {
                if let Ok(Reply::Verbatim { text, .. }) = super::admin::list(self.open(), filter) {
                    payload = text.into();
                }
            }
            _ => {}
        }

        let answer = Message {
            kind: MessageKind::Answer,
            channel: question.channel,
            payload: payload.into(),
        };
        unsent.extend(answer.encode());
        surveys.has_unsent.notify_one();
    }
}

/// A subcommand of PUBSUB.
pub(crate) enum Query<'a> {
    /// CHANNELS or SHARDCHANNELS.
    Channels(SubscriptionKind, Pattern),
    /// NUMSUB or SHARDNUMSUB.
    Subscribers(SubscriptionKind, &'a [Bytes]),
    /// NUMPAT.
    Patterns,
}

impl<'a> Query<'a> {
    /// Parses the arguments after PUBSUB.
    pub(crate) fn parse(args: &'a [Bytes]) -> Option<Self> {
        let (verb, rest) = args.split_first()?;
        let verb = verb.to_ascii_uppercase();
        let (kind, verb) = match verb.strip_prefix(b"SHARD") {
            Some(verb) => (SubscriptionKind::Shard, verb),
            None => (SubscriptionKind::Channel, &verb[..]),
        };

        let channels =
            |pattern: &[u8]| Self::Channels(kind, Pattern::new(pattern, Case::Sensitive));
        match (verb, rest) {
            (b"CHANNELS", []) => Some(channels(b"*")),
            (b"CHANNELS", [pattern]) if pattern.len() <= MAX_PATTERN_BYTES => {
                Some(channels(pattern))
            }
            (b"NUMSUB", names) => Some(Self::Subscribers(kind, names)),
            (b"NUMPAT", []) => Some(Self::Patterns),
            _ => None,
        }
    }

    pub(crate) fn count(&self, table: &Table) -> Counts {
        let count =
            |(name, audience): (&Bytes, &Audience)| (name.clone(), audience.clients.len() as u64);
        let audiences = |kind: SubscriptionKind| &table.audiences[kind as usize];

        let mut counts: Counts = match self {
            Self::Channels(kind, pattern) => {
                let matching = audiences(*kind)
                    .iter()
                    .filter(|(name, _)| pattern.matches(name));
                matching.map(count).collect()
            }
            Self::Subscribers(kind, names) => {
                let found = names
                    .iter()
                    .filter_map(|name| audiences(*kind).get_key_value(name));
                found.map(count).collect()
            }
            Self::Patterns => audiences(SubscriptionKind::Pattern)
                .iter()
                .map(count)
                .collect(),
        };
        counts.retain(|_, count| *count > 0);
        counts
    }

    pub(crate) fn reply(&self, counts: Counts) -> Reply {
        match self {
            Self::Channels(..) => Reply::Array(counts.into_keys().map(Reply::Bulk).collect()),
            Self::Subscribers(_, names) => {
                let pair = |name: &Bytes| {
                    let count = counts.get(name).copied().unwrap_or(0);
                    [Reply::Bulk(name.clone()), integer(count)]
                };
                Reply::Array(names.iter().flat_map(pair).collect())
            }
            Self::Patterns => integer(counts.len()),
        }
    }
}

pub(crate) fn invalid_query() -> Reply {
    Reply::error(format!(
        "ERR expected at most one pattern, of at most {MAX_PATTERN_BYTES} bytes"
    ))
}

impl Clients {
    /// Executes PUBSUB with the `args` after its name, without asking the other servers.
    pub(crate) fn count_own_subscribers(&self, args: &[Bytes]) -> Reply {
        match Query::parse(args) {
            Some(query) => query.reply(query.count(&self.subscribers.table.lock())),
            None => invalid_query(),
        }
    }
}
