//! A store over a network that the test controls, with virtual time.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use percolator::client::{AskError, CommitOutcome, CommitProtocol, Config, Store, Transaction};
use percolator::{Client, Clock, Local, MvccReader, Refusal, Request, Timestamp};
use storage::{KeyRange, MemoryEngine};

use super::draw::text;

/// A clock that advances only when a client waits.
#[derive(Debug)]
pub(crate) struct VirtualClock(AtomicU64);

impl VirtualClock {
    pub(crate) fn at(now_ms: u64) -> Self {
        Self(AtomicU64::new(now_ms))
    }
}

impl Clock for VirtualClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn pause(&self, ms: u64) {
        self.0.fetch_add(ms, Ordering::Relaxed);
    }
}

/// The fate of a message in the simulated network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Deliver,
    DropRequest,
    DropReply,
}

/// The properties of a message that a network rule can use.
pub(crate) struct Message<'a> {
    pub(crate) name: &'static str,
    pub(crate) keys: &'a BTreeSet<Bytes>,
    pub(crate) now_ms: u64,
}

impl Message<'_> {
    pub(crate) fn commits(&self, key: &'static str) -> bool {
        self.name == "commit" && self.keys.contains(key.as_bytes())
    }
}

type Rule = Rc<dyn Fn(&Message<'_>) -> Fate>;

pub(crate) struct World {
    local: Local<MemoryEngine, VirtualClock>,
    rule: RefCell<Rule>,
    request_count: Cell<u64>,
}

/// Configuration of the clients in the tests of the course's Percolator lab.
pub(crate) const LAB: Config = Config {
    lock_ttl_ms: 100,
    retries: 3,
    first_pause_ms: 100,
    keys_per_request: 1,
    commit: CommitProtocol::TwoPhases,
};

impl World {
    pub(crate) fn new() -> Self {
        let clock = VirtualClock::at(1_700_000_000_000);
        Self {
            local: Local::open(MemoryEngine::new(), clock).unwrap(),
            rule: RefCell::new(Rc::new(|_| Fate::Deliver)),
            request_count: Cell::new(0),
        }
    }

    /// Creates a store with the data of most Hermitage tests: key 1 has the value 10, and key 2 the
    /// value 20.
    pub(crate) fn with_two_accounts() -> Self {
        let world = Self::new();
        let client = world.client();
        let mut setup = client.begin().unwrap();
        setup.set("1", "10");
        setup.set("2", "20");
        assert!(setup.commit().is_committed());
        world
    }

    pub(crate) fn client(&self) -> Client<&Self> {
        Client::new(self, LAB)
    }

    /// Sets the rule that decides the fate of each message.
    pub(crate) fn set_network_rule(&self, rule: impl Fn(&Message<'_>) -> Fate + 'static) {
        *self.rule.borrow_mut() = Rc::new(rule);
    }

    /// Loses the request or the reply of each message that meets `condition`.
    pub(crate) fn lose(&self, fate: Fate, condition: impl Fn(&Message<'_>) -> bool + 'static) {
        self.set_network_rule(move |sent| if condition(sent) { fate } else { Fate::Deliver });
    }

    pub(crate) fn heal_network(&self) {
        self.set_network_rule(|_| Fate::Deliver);
    }

    pub(crate) fn wait(&self, ms: u64) {
        self.local.clock().pause(ms);
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.local.clock().now_ms()
    }

    /// Returns the number of requests that clients have sent.
    pub(crate) fn request_count(&self) -> u64 {
        self.request_count.get()
    }

    /// Returns the number of locks in the store.
    pub(crate) fn locks(&self) -> usize {
        let columns = MvccReader::new(self.local.engine());
        columns
            .locks(&KeyRange::all(), storage::Direction::Forward)
            .count()
    }

    /// Returns the latest committed value of `key`, ignoring locks.
    pub(crate) fn committed(&self, key: &str) -> Option<Bytes> {
        let columns = MvccReader::new(self.local.engine());
        columns.value(key.as_bytes(), Timestamp::MAX).unwrap()
    }

    fn transmit<T>(
        &self,
        name: &'static str,
        keys: &BTreeSet<Bytes>,
        ask: impl FnOnce() -> Result<T, AskError>,
    ) -> Result<T, AskError> {
        self.request_count.set(self.request_count.get() + 1);
        let message = Message {
            name,
            keys,
            now_ms: self.now_ms(),
        };
        // Copy the rule first, because the rule itself may send messages.
        let rule = Rc::clone(&self.rule.borrow());
        let fate = rule(&message);
        match fate {
            Fate::Deliver => ask(),
            Fate::DropRequest => Err(AskError::Lost),
            Fate::DropReply => ask().and(Err(AskError::Lost)),
        }
    }
}

impl Store for World {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError> {
        self.transmit(R::NAME, &request.keys_to_latch(), || {
            self.local.ask(request)
        })
    }

    fn timestamp(&self) -> Result<Timestamp, AskError> {
        self.transmit("timestamp", &BTreeSet::new(), || self.local.timestamp())
    }

    fn pause(&self, ms: u64) {
        self.local.pause(ms);
    }
}

/// Returns the reason why the store refused a transaction. Panics for any other outcome.
pub(crate) fn refusal(outcome: &CommitOutcome) -> &Refusal {
    match outcome {
        CommitOutcome::Aborted(error) => error.refusal().unwrap(),
        _ => panic!("{outcome:?}"),
    }
}

/// Formats the value that a transaction reads; a missing value is `-`.
pub(crate) fn read(transaction: &mut Transaction<'_, &World>, key: &str) -> String {
    let value = transaction.get(key.as_bytes()).unwrap();
    value.map_or("-".to_owned(), |value| text(&value))
}

/// Reads all pairs, and formats them like `1=10 2=20`.
pub(crate) fn scan_all(transaction: &mut Transaction<'_, &World>) -> String {
    let pairs = transaction.scan(&KeyRange::all(), storage::Direction::Forward, 100);
    let mut texts = Vec::new();
    for (key, value) in pairs.unwrap() {
        texts.push(format!("{}={}", text(&key), text(&value)));
    }
    texts.join(" ")
}
