//! Passes messages for subscribers between the servers of a namespace, through a log in TiKV.
//!
//! ```text
//!   M                  the head: first number, next number, (server, end of its lease) ...
//!   M number: u64      up to 1 MiB of encoded messages; a message can span several records
//! ```
//!
//! A server with subscribers *listens*: it keeps a lease in the head, and polls the log. A server
//! appends its messages after the commit of their requests, and only if another server listens.
//! One thread of each server does both, so the transactions of clients never conflict on the head,
//! and all subscribers get the messages in the same order. Listeners delete old records.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::ops::Range;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes};
use commands::keyspace::MESSAGE_COLUMN;
use resp_server::Clients;
use storage::{Direction, KeyRange, Reader, Result};
use storage_tikv::{Changes, TikvEngine, View};
use tokio::sync::oneshot;

use super::POLL_PAUSE;

/// Maximum size of the messages of one request, in bytes. They must fit into one transaction,
/// together with those of other requests.
pub(super) const MAX_REQUEST_BYTES: usize = 4 << 20;
const RECORD_BYTES: usize = 1 << 20;
/// Size of the unread records, in bytes, above which a server skips them.
const MAX_UNREAD_BYTES: usize = 64 << 20;
/// Duration of a lease, in milliseconds. A listener renews it after a tenth of this time.
const LEASE_MS: u64 = 30_000;
/// A listener that has not renewed its lease for this many milliseconds has probably died.
const SILENT_MS: u64 = LEASE_MS / 5;
/// Time for which a server listens after a client has asked for it, even without subscribers.
const LINGER_TIME: Duration = Duration::from_secs(10);
/// Minimum time for which a record stays in the log, in milliseconds.
const KEEP_MS: u64 = 10_000;
/// Maximum number of records that one round deletes.
const MAX_DELETIONS: u64 = 4096;
const HEAD_KEY: &[u8] = &[MESSAGE_COLUMN];

/// Completes when messages are in the log. Their publisher waits for this, so that its next
/// messages cannot overtake them.
pub(super) type Delivery = oneshot::Receiver<Result<usize>>;

/// A request to the thread.
struct RelayRequest {
    action: Action,
    /// Gets the number of other servers that listen, when the round has ended.
    done: oneshot::Sender<Result<usize>>,
}

enum Action {
    /// Append these encoded messages to the log.
    Send(Vec<u8>),
    /// Listen for at least [`LINGER_TIME`].
    Listen,
}

/// The handle of the thread.
pub(super) struct Relay {
    requests: mpsc::Sender<RelayRequest>,
}

impl Relay {
    pub(super) fn start(engine: TikvEngine, clients: Arc<Clients>) -> io::Result<Self> {
        let (sender, requests) = mpsc::channel();
        let worker = Worker {
            engine,
            clients,
            id: RandomState::new().hash_one(()),
            position: None,
            listens_until: Instant::now(),
            old_records: LogMark::default(),
        };
        std::thread::Builder::new().spawn(move || worker.run(&requests))?;
        Ok(Self { requests: sender })
    }

    /// Passes encoded messages to the subscribers of all servers. After an error, they are lost.
    pub(super) fn send(&self, messages: Vec<u8>) -> Delivery {
        self.ask(Action::Send(messages))
    }

    /// Lets this server get all messages from now on. Returns how many other servers listen.
    pub(super) async fn listen(&self) -> Result<usize> {
        let done = self.ask(Action::Listen).await;
        done.expect("the thread runs as long as its handle exists")
    }

    fn ask(&self, action: Action) -> oneshot::Receiver<Result<usize>> {
        let (done, receiver) = oneshot::channel();
        drop(self.requests.send(RelayRequest { action, done }));
        receiver
    }
}

#[derive(Default, Clone, PartialEq, Eq)]
struct Head {
    /// The numbers of the records in the log.
    records: Range<u64>,
    /// The cluster's time at which the lease of each listener ends, in milliseconds.
    leases: BTreeMap<u64, u64>,
}

impl Head {
    fn decode(mut bytes: Bytes) -> Self {
        let mut pairs =
            std::iter::from_fn(|| bytes.try_get_u64().ok().zip(bytes.try_get_u64().ok()));
        let (start, end) = pairs.next().unwrap_or_default();
        Self {
            records: start..end,
            leases: pairs.collect(),
        }
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let records = (&self.records.start, &self.records.end);
        for (first, second) in std::iter::once(records).chain(&self.leases) {
            out.put_u64(*first);
            out.put_u64(*second);
        }
        out.into()
    }
}

fn record_key(number: u64) -> Bytes {
    [HEAD_KEY, &number.to_be_bytes()].concat().into()
}

/// Returns the messages in the records with these numbers; `None` if they cannot all be read.
fn read_records(view: &View, numbers: Range<u64>) -> Result<Option<Vec<u8>>> {
    let mut messages = Vec::new();
    let mut next = numbers.start;
    if !numbers.is_empty() {
        let range = KeyRange::half_open(record_key(numbers.start), record_key(numbers.end));
        for record in view.scan(&range, Direction::Forward) {
            let (_, part) = record?;
            messages.extend_from_slice(&part);
            next += 1;
            if messages.len() > MAX_UNREAD_BYTES {
                return Ok(None);
            }
        }
    }
    Ok((next == numbers.end).then_some(messages))
}

struct Worker {
    engine: TikvEngine,
    clients: Arc<Clients>,
    id: u64,
    /// The number of the next record to read; `None` while this server does not listen.
    position: Option<u64>,
    listens_until: Instant,
    /// The records before this mark are deleted once it is older than [`KEEP_MS`].
    old_records: LogMark,
}

/// The end of the log at some time.
#[derive(Default)]
struct LogMark {
    time_ms: u64,
    /// The number of the first record that did not exist then.
    end: u64,
}

/// The result of one transaction on the log.
struct Round {
    head: Head,
    now_ms: u64,
    /// The new messages of the other servers; `None` if this server has missed some.
    received: Option<Vec<u8>>,
}

impl Worker {
    fn run(mut self, requests: &mpsc::Receiver<RelayRequest>) {
        let mut has_failed = false;
        loop {
            let mut next = match requests.recv_timeout(POLL_PAUSE) {
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
                first => first.ok(),
            };

            // All waiting requests share one transaction, up to the size of a record.
            let mut messages = Vec::new();
            let mut waiters = Vec::new();
            while let Some(request) = next.take() {
                match request.action {
                    Action::Send(more) => messages.extend(more),
                    Action::Listen => self.listens_until = Instant::now() + LINGER_TIME,
                }
                waiters.push(request.done);
                if messages.len() < RECORD_BYTES {
                    next = requests.try_recv().ok();
                }
            }

            let listens = Instant::now() < self.listens_until || self.clients.has_subscribers();
            if listens || self.position.is_some() || !waiters.is_empty() {
                let result = self.exchange(messages.into(), listens);
                if let Err(error) = &result
                    && !has_failed
                {
                    tracing::warn!(%error, "cannot exchange messages with the other servers");
                }
                has_failed = result.is_err();
                for waiter in waiters {
                    drop(waiter.send(result.clone()));
                }
            }
        }
    }

    /// Receives and sends messages. Returns how many other servers listen.
    fn exchange(&mut self, messages: Bytes, listens: bool) -> Result<usize> {
        let decide = |view: &View| self.decide(view, &messages, listens);
        // A round that only polls must not lock the head.
        let expected = (!messages.is_empty()).then(|| Bytes::from(HEAD_KEY));
        let round = self.engine.transact(expected.as_slice(), decide);
        if round.is_err() && !messages.is_empty() {
            self.clients.close_subscribers();
        }
        let Round {
            head,
            now_ms,
            received,
        } = round?;

        match received {
            Some(received) => self.clients.post(received.into()),
            None => self.clients.close_subscribers(),
        }
        self.clients.post(messages);

        self.position = listens.then_some(head.records.end);
        let mark = &self.old_records;
        if now_ms > mark.time_ms + KEEP_MS && head.records.start >= mark.end {
            self.old_records = LogMark {
                time_ms: now_ms,
                end: head.records.end,
            };
        }

        let is_alive =
            |(&id, &end_ms): (&u64, &u64)| id != self.id && end_ms + SILENT_MS > now_ms + LEASE_MS;
        Ok(head.leases.iter().filter(|&it| is_alive(it)).count())
    }

    /// Reads the log in `view`, and returns the result and the changes of one round.
    fn decide(&self, view: &View, messages: &Bytes, listens: bool) -> Result<(Round, Changes)> {
        let now_ms = view.timestamp().physical_ms();
        let stored = Head::decode(view.get(HEAD_KEY)?.unwrap_or_default());
        let mut head = stored.clone();
        let mut changes = Changes::default();
        head.leases.retain(|_, end_ms| *end_ms > now_ms);
        let lease = head.leases.remove(&self.id);

        // The other servers remove a lease that has ended, before they skip a message.
        let received = match self.position {
            None => Some(Vec::new()),
            Some(_) if !stored.leases.contains_key(&self.id) => None,
            Some(position) => read_records(view, position..head.records.end)?,
        };

        // Append the messages only if another server listens.
        let sent = if head.leases.is_empty() {
            &[][..]
        } else {
            &messages[..]
        };
        for part in sent.chunks(RECORD_BYTES) {
            let key = record_key(head.records.end);
            changes.writes.insert(key, Some(messages.slice_ref(part)));
            head.records.end += 1;
        }

        if listens {
            let is_fresh = |end_ms: &u64| end_ms + LEASE_MS / 10 > now_ms + LEASE_MS;
            let end_ms = lease.filter(is_fresh).unwrap_or(now_ms + LEASE_MS);
            head.leases.insert(self.id, end_ms);
        }

        if now_ms > self.old_records.time_ms + KEEP_MS {
            let end = self.old_records.end.min(head.records.end);
            for number in head.records.start..end.min(head.records.start + MAX_DELETIONS) {
                changes.writes.insert(record_key(number), None);
                head.records.start += 1;
            }
        }

        if head != stored {
            changes.writes.insert(HEAD_KEY.into(), Some(head.encode()));
        }
        let round = Round {
            head,
            now_ms,
            received,
        };
        Ok((round, changes))
    }
}
