//! PUBSUB: counts the subscribers of all servers that share the data.
//!
//! Each server knows only its own subscribers, so that SUBSCRIBE needs no write. For PUBSUB, a
//! server publishes a question, and adds the answers of the others to its own counts. Socket.IO
//! depends on this to count its servers.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use commands::SubscriptionKind;
use commands::glob::{Case, Pattern};
use commands::messages::{
    MAX_PATTERN_BYTES, Message, MessageKind, put_field, send_command, take_field,
};
use resp::Reply;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout_at};

use crate::subscribers::{Audience, Table};
use crate::{Client, Clients, Records, integer, lock};

/// Time after which a server that has not answered counts as one without subscribers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Size of the unsent answers, in bytes, above which a server ignores further questions.
const MAX_UNSENT_BYTES: usize = 1 << 20;

/// The number of subscribers of each channel or pattern that has any.
type Counts = BTreeMap<Bytes, u64>;

/// The open questions of this server, and its answers to those of the others.
#[derive(Debug, Default)]
pub(crate) struct Surveys {
    /// The receivers of the answers, by the random channel of the question.
    open: Mutex<BTreeMap<Bytes, mpsc::UnboundedSender<Bytes>>>,
    unsent: Mutex<Vec<u8>>,
    has_unsent: Notify,
}

impl Surveys {
    pub(crate) fn answer(&self, mut question: Message, table: &Table) {
        let mut unsent = lock(&self.unsent);
        if lock(&self.open).contains_key(&question.channel) || unsent.len() > MAX_UNSENT_BYTES {
            return;
        }
        let args = Vec::from_iter(std::iter::from_fn(|| take_field(&mut question.payload)));
        let mut payload = Vec::new();
        for (name, count) in Query::parse(&args).iter().flat_map(|it| it.count(table)) {
            put_field(&name, &mut payload);
            payload.put_u64(count);
        }
        let answer = Message {
            kind: MessageKind::Answer,
            channel: question.channel,
            payload: payload.into(),
        };
        unsent.extend(answer.encode());
        self.has_unsent.notify_one();
    }

    pub(crate) fn collect(&self, answer: Message) {
        if let Some(asker) = lock(&self.open).get(&answer.channel) {
            // The asker may have given up.
            drop(asker.send(answer.payload));
        }
    }

    /// Publishes the answers of this server until `end`.
    pub(crate) async fn send_answers(&self, records: &mut impl Records, end: Instant) {
        while Instant::now() < end && timeout_at(end, self.has_unsent.notified()).await.is_ok() {
            let unsent = std::mem::take(&mut *lock(&self.unsent));
            if !unsent.is_empty() {
                records.run(send_command(unsent)).await;
            }
        }
    }

    /// Publishes a question with `args`, and adds the answers of `others` servers to `counts`.
    async fn ask(
        &self,
        args: &[Bytes],
        others: usize,
        records: &mut impl Records,
        counts: &mut Counts,
    ) -> Result<(), Reply> {
        let mut payload = Vec::new();
        args.iter().for_each(|arg| put_field(arg, &mut payload));
        let question = Message {
            kind: MessageKind::Question,
            channel: Bytes::copy_from_slice(&RandomState::new().hash_one(()).to_be_bytes()),
            payload: payload.into(),
        };
        let (sender, mut answers) = mpsc::unbounded_channel();
        {
            let mut open = lock(&self.open);
            open.retain(|_, asker| !asker.is_closed());
            open.insert(question.channel.clone(), sender);
        }
        if let refusal @ Reply::Error(_) = records.run(send_command(question.encode())).await {
            return Err(refusal);
        }
        let end = Instant::now() + ANSWER_TIMEOUT;
        for _ in 0..others {
            let Ok(Some(mut answer)) = timeout_at(end, answers.recv()).await else {
                break;
            };
            while let (Some(name), Ok(count)) = (take_field(&mut answer), answer.try_get_u64()) {
                *counts.entry(name).or_default() += count;
            }
        }
        Ok(())
    }
}

/// A subcommand of PUBSUB.
enum Query<'a> {
    /// CHANNELS or SHARDCHANNELS.
    Channels(SubscriptionKind, Pattern),
    /// NUMSUB or SHARDNUMSUB.
    Subscribers(SubscriptionKind, &'a [Bytes]),
    /// NUMPAT.
    Patterns,
}

impl<'a> Query<'a> {
    /// Parses the arguments after PUBSUB.
    fn parse(args: &'a [Bytes]) -> Option<Self> {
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

    fn count(&self, table: &Table) -> Counts {
        let count = |(name, it): (&Bytes, &Audience)| (name.clone(), it.clients.len() as u64);
        let of = |kind: SubscriptionKind| &table.0[kind as usize];
        match self {
            Self::Channels(kind, pattern) => {
                let matching = of(*kind).iter().filter(|(name, _)| pattern.matches(name));
                matching.map(count).collect()
            }
            Self::Subscribers(kind, names) => {
                let found = names.iter().filter_map(|it| of(*kind).get_key_value(it));
                found.map(count).collect()
            }
            Self::Patterns => of(SubscriptionKind::Pattern).iter().map(count).collect(),
        }
    }

    fn reply(&self, counts: Counts) -> Reply {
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

fn invalid_query() -> Reply {
    Reply::error(format!(
        "ERR expected at most one pattern, of at most {MAX_PATTERN_BYTES} bytes"
    ))
}

impl Clients {
    /// Executes PUBSUB with the `args` after its name, without asking the other servers.
    pub(crate) fn count_own_subscribers(&self, args: &[Bytes]) -> Reply {
        match Query::parse(args) {
            Some(query) => query.reply(query.count(&lock(&self.subscribers.table))),
            None => invalid_query(),
        }
    }
}

impl Client {
    /// Executes PUBSUB with the `args` after its name. `others` is the number of other servers that
    /// can answer.
    pub async fn survey(&self, args: &[Bytes], others: usize, records: &mut impl Records) -> Reply {
        let Some(query) = Query::parse(args) else {
            return invalid_query();
        };
        let mut counts = query.count(&lock(&self.clients.subscribers.table));
        let surveys = &self.clients.surveys;
        if others > 0
            && let Err(refusal) = surveys.ask(args, others, records, &mut counts).await
        {
            return refusal;
        }
        query.reply(counts)
    }
}
