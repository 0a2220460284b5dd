//! Questions to all servers that share the data, for PUBSUB and CLIENT LIST.
//!
//! Each server knows only its own connections. So it publishes the command as a question, and adds
//! the answers of the others to its own result. Socket.IO depends on this to count its servers, and
//! BullMQ to count its workers.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use commands::Command;
use commands::glob::{Case, Pattern};
use commands::messages::{
    MAX_PATTERN_BYTES, Message, MessageKind, put_field, send_command, take_field,
};
use resp::Reply;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout_at};

use crate::records::Records;
use crate::session::SubscriptionKind;
use crate::subscribers::{Audience, Table};
use crate::{Backend, Client, Clients, client_commands, integer, lock};

/// Time after which a server that has not answered counts as one without clients.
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
    pub(crate) fn collect(&self, answer: Message) {
        if let Some(asker) = lock(&self.open).get(&answer.channel) {
            // The asker may have given up.
            drop(asker.send(answer.payload));
        }
    }
}

impl Clients {
    /// Prepares the answer to a question of another server.
    pub(crate) fn answer_question(&self, mut question: Message, table: &Table) {
        let surveys = &self.surveys;
        let mut unsent = lock(&surveys.unsent);
        // A server also receives its own questions, and must not answer them.
        if lock(&surveys.open).contains_key(&question.channel) || unsent.len() > MAX_UNSENT_BYTES {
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
                if let Ok(Reply::Verbatim { text, .. }) = client_commands::list(self.open(), filter)
                {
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

    /// Publishes the answers of this server until `end`.
    pub(crate) async fn send_answers(&self, records: &mut Records<'_, impl Backend>, end: Instant) {
        let surveys = &self.surveys;
        while Instant::now() < end && timeout_at(end, surveys.has_unsent.notified()).await.is_ok() {
            let unsent = std::mem::take(&mut *lock(&surveys.unsent));
            if !unsent.is_empty() {
                // After the answer, PUBLISH must not count a subscriber that was closed here.
                self.wait_for_census().await;
                records.run(send_command(unsent)).await;
            }
        }
    }

    /// Publishes the command `args` as a question, and returns the answers of up to `others`
    /// servers.
    pub(crate) async fn ask_others(
        &self,
        args: &[Bytes],
        others: usize,
        records: &mut Records<'_, impl Backend>,
    ) -> Result<Vec<Bytes>, Reply> {
        if others == 0 {
            return Ok(Vec::new());
        }
        self.wait_for_census().await;

        let mut payload = Vec::new();
        args.iter().for_each(|arg| put_field(arg, &mut payload));
        let question = Message {
            kind: MessageKind::Question,
            channel: Bytes::copy_from_slice(&RandomState::new().hash_one(()).to_be_bytes()),
            payload: payload.into(),
        };

        let (sender, mut receiver) = mpsc::unbounded_channel();
        {
            let mut open = lock(&self.surveys.open);
            open.retain(|_, asker| !asker.is_closed());
            open.insert(question.channel.clone(), sender);
        }
        if let refusal @ Reply::Error(_) = records.run(send_command(question.encode())).await {
            return Err(refusal);
        }

        let end = Instant::now() + ANSWER_TIMEOUT;
        let mut answers = Vec::new();
        while answers.len() < others
            && let Ok(Some(answer)) = timeout_at(end, receiver.recv()).await
        {
            answers.push(answer);
        }
        Ok(answers)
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
    /// Completes `command` with the answers of the other servers, if it needs them. `reply` is the
    /// session's reply. Returns the reply for the client.
    pub(crate) async fn include_other_servers<B: Backend>(
        &self,
        command: &Command<'_>,
        mut reply: Reply,
        backend: &mut B,
    ) -> Reply {
        let args = command.args();
        let has_word = |position: usize, word: &str| {
            let arg = args.get(position);
            arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
        };

        match command.name() {
            "PUBSUB" if !has_word(1, "HELP") => match backend.other_servers().await {
                Ok(others) => {
                    self.pubsub(args, others, &mut Records::local(backend))
                        .await
                }
                Err(refusal) => refusal,
            },
            "CLIENT" if B::LISTS_REMOTE_CLIENTS && has_word(1, "LIST") && !has_word(2, "ID") => {
                if let Reply::Verbatim { text, .. } = &mut reply {
                    let remote = self.list_remote_clients(args, backend).await;
                    *text = [&text[..], &remote].concat().into();
                }
                reply
            }
            _ => reply,
        }
    }

    /// Executes the command `args`, which is PUBSUB. `others` is the number of other servers that
    /// can answer.
    async fn pubsub(
        &self,
        args: &[Bytes],
        others: usize,
        records: &mut Records<'_, impl Backend>,
    ) -> Reply {
        let Some(query) = Query::parse(&args[1..]) else {
            return invalid_query();
        };
        let answers = match self.clients.ask_others(args, others, records).await {
            Ok(answers) => answers,
            Err(refusal) => return refusal,
        };

        let mut counts = query.count(&lock(&self.clients.subscribers.table));
        for mut answer in answers {
            while let (Some(name), Ok(count)) = (take_field(&mut answer), answer.try_get_u64()) {
                *counts.entry(name).or_default() += count;
            }
        }
        query.reply(counts)
    }

    /// Returns the lines of the other servers for the command `args`, which is CLIENT LIST.
    /// Returns none if they cannot be asked: an operator needs the list then, too.
    async fn list_remote_clients(&self, args: &[Bytes], backend: &mut impl Backend) -> Vec<u8> {
        let others = backend.other_servers().await.unwrap_or(0);
        let records = &mut Records::local(backend);
        let answers = self.clients.ask_others(args, others, records).await;
        answers.unwrap_or_default().concat()
    }
}
