//! Tests of requests that one server forwards to another. A refusal is final, even if the network
//! duplicates messages.

use std::sync::Arc;
use std::time::Duration;

use raft::{Configuration, HardState, Refused};
use redis_replica::{RedisReplica, Work};
use replica::{Actions, Event, Now, PeerMessage, Recovered, Replica, RequestId, Settings};
use storage::MemoryEngine;

use crate::support::{request, with_redis};

struct Server {
    replica: RedisReplica,
    now: Now,
    /// Numbers of the writes that are not durable yet.
    waiting: Vec<u64>,
}

impl Server {
    fn new() -> Self {
        Self::with(HardState::default())
    }

    /// Returns the only voter of a cluster. It accepts further proposals only after all earlier
    /// entries are committed.
    fn with(hard_state: HardState) -> Self {
        let mut settings = Settings::new(1);
        settings.raft.max_uncommitted_bytes = 1;
        let log = Recovered {
            hard_state,
            configuration: Configuration::from_voters([1]),
            ..Recovered::default()
        };
        let now = Now::default();
        let engine = Arc::new(MemoryEngine::new());
        let (replica, _) = Replica::open(settings, engine, log, 1, now, 1).unwrap();
        Self {
            replica: with_redis(replica),
            now,
            waiting: Vec::new(),
        }
    }

    fn step(&mut self, event: Event) -> Actions {
        let mut actions = self.replica.step(self.now, event).unwrap();
        if let Some(Work::Step(executed)) = self.replica.take_work().unwrap().pop() {
            let next = self.step(executed);
            actions.messages.extend(next.messages);
            actions.write = next.write.or(actions.write);
        }
        actions
    }

    /// Makes all writes of the server durable.
    fn persist(&mut self) {
        while let Some(number) = self.waiting.pop() {
            let actions = self.step(Event::Persisted(number));
            self.waiting.extend(actions.write.map(|write| write.number));
        }
    }

    /// Lets time pass until the server starts an election, and wins it.
    fn win_election(&mut self) {
        self.now.time += Duration::from_secs(1);
        let actions = self.step(Event::Tick);
        self.waiting.extend(actions.write.map(|write| write.number));
        self.persist();
        assert!(self.replica.is_leader());
    }

    /// Forwards the first request of server 2 to this server. Returns whether it was proposed or
    /// refused.
    fn forward(&mut self, term: u64, attempt: u64) -> Fate {
        self.forward_as(ORIGIN, term, attempt)
    }

    /// Forwards a request with the id `origin` from server 2 to this server. Returns whether it was
    /// proposed or refused.
    fn forward_as(&mut self, origin: RequestId, term: u64, attempt: u64) -> Fate {
        let forward = PeerMessage::Forward {
            term,
            origin,
            attempt,
            request: request("INCR n"),
        };
        let last = self.replica.core().last();
        let actions = self.step(Event::Peer(2, forward));
        let refused = actions
            .messages
            .iter()
            .find_map(|(_, message)| match message {
                PeerMessage::NotProposed { why, .. } => Some(*why),
                _ => None,
            });
        let proposed = self.replica.core().last() != last;
        self.waiting.extend(actions.write.map(|write| write.number));
        match (proposed, refused) {
            (true, None) => Fate::Proposed,
            (false, Some(why)) => Fate::Refused(why),
            (false, None) => Fate::NoAnswer,
            (true, Some(why)) => {
                panic!("the server proposed the request, but also refused it: {why}")
            }
        }
    }
}

/// Id of the first request of server 2.
const ORIGIN: RequestId = RequestId {
    node: 2,
    boot: 1,
    sequence: 1,
    oldest: 1,
};

#[derive(Debug, PartialEq)]
enum Fate {
    Proposed,
    Refused(Refused),
    NoAnswer,
}

#[test]
fn new_leader_ignores_a_duplicate_of_a_request_it_has_refused() {
    let mut server = Server::new();
    let refused = Fate::Refused(Refused::NotLeader(None));
    assert_eq!(server.forward(1, 1), refused);
    server.win_election();
    assert_eq!(server.forward(1, 1), Fate::NoAnswer);
    assert_eq!(server.forward(1, 2), Fate::Proposed, "a new sending");
}

#[test]
fn duplicate_of_a_request_refused_as_busy_is_ignored() {
    let mut server = Server::new();
    server.win_election();
    assert_eq!(server.forward(1, 1), Fate::Proposed);
    let second = RequestId {
        sequence: 2,
        ..ORIGIN
    };
    assert_eq!(server.forward_as(second, 1, 2), Fate::NoAnswer);

    // The request has waited too long for the commit of the first one.
    server.now.time += Duration::from_secs(4);
    let messages = server.step(Event::Tick).messages;
    let [(2, PeerMessage::NotProposed { why, .. })] = messages[..] else {
        panic!("{messages:?}");
    };
    assert_eq!(why, Refused::Busy);

    server.persist();
    assert_eq!(server.forward_as(second, 1, 2), Fate::NoAnswer);
    assert_eq!(server.forward_as(second, 1, 3), Fate::Proposed);
}

#[test]
fn duplicate_of_a_proposed_request_gets_no_reply() {
    let mut server = Server::new();
    server.win_election();
    assert_eq!(server.forward(1, 1), Fate::Proposed);
    assert_eq!(
        server.forward(1, 1),
        Fate::NoAnswer,
        "a duplicate must get no answer, even if the server is busy"
    );
    assert_eq!(
        server.forward(2, 2),
        Fate::Refused(Refused::NotLeader(Some(1)))
    );
}

/// The server may have proposed an attempt before it restarted, so it must not answer that the
/// attempt will never be in the log.
#[test]
fn request_forwarded_before_a_restart_gets_no_reply() {
    let hard_state = HardState {
        term: 7,
        ..HardState::default()
    };
    let mut server = Server::with(hard_state);
    assert_eq!(server.forward(7, 1), Fate::NoAnswer);
    assert_eq!(
        server.forward(8, 2),
        Fate::Refused(Refused::NotLeader(None))
    );
}

/// The ids of requests are stored in the replicated sessions. An invalid id there could block valid
/// requests later.
#[test]
fn forwarded_requests_with_invalid_ids_are_ignored() {
    let mut server = Server::new();
    server.win_election();
    let impossible = [
        RequestId { node: 3, ..ORIGIN },
        RequestId {
            boot: 1 << 24,
            ..ORIGIN
        },
        RequestId {
            oldest: 2,
            ..ORIGIN
        },
    ];
    for (origin, attempt) in impossible.into_iter().zip(1..) {
        assert_eq!(server.forward_as(origin, 1, attempt), Fate::NoAnswer);
    }
    assert_eq!(server.forward(1, 1), Fate::Proposed);
}
