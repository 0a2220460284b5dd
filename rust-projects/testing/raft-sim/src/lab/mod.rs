//! The operations on a cluster that the labs of the course need, such as "propose a command" or
//! "disconnect a server".
//!
//! All commands append their number to the value of one key, so this value shows the order in which
//! the commands were applied. The simulation checks the invariants of Raft after every step, and
//! each lab adds checks of its own.
//!
//! ```text
//!   lab_2a ... lab_2d  -->  Lab: propose, agree, disconnect, crash   \
//!                                                                     >-->  Cluster
//!   lab_3a, lab_3b     -->  Service: clients with checked answers    /
//! ```

mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Index, LogId, NodeId};
use redis_replica::Answer;
use replica::{Client, Settings};
use resp::Reply;
use simulation::Random;

use crate::cluster::{Cluster, Notification, Setup, Stepped, request};
use crate::counters::Sometimes;
use crate::invariants::Violation;
use crate::node::Stop;

pub use service::{Service, impatient};

/// Maximum time until a leader is elected, as the course requires.
pub const ELECTION: Duration = Duration::from_secs(5);

/// Maximum time until a command is committed while a majority is connected, as the course requires.
pub const AGREEMENT: Duration = Duration::from_secs(10);

/// Maximum time to wait for the answer to one command before the next command is proposed.
const ATTEMPT: Duration = Duration::from_secs(2);

/// The key that all commands change: each command appends its number to the value of this key.
const LOG: &str = "log";

/// A command that a leader has accepted but perhaps not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// Number of the command, which is unique.
    pub number: u64,
    /// Id of the command's log entry. A later leader can replace the entry.
    pub at: LogId,
    leader: NodeId,
    client: Client,
}

/// A cluster with the operations that the labs of the course need.
#[derive(Debug)]
pub struct Lab {
    /// The simulated cluster.
    pub cluster: Cluster,
    /// Random numbers for the lab.
    pub random: Random,
    off: BTreeSet<NodeId>,
    /// Answers that the lab has received but not used yet.
    answers: BTreeMap<Client, Answer>,
    commands: u64,
    /// Numbers of the commands that were acknowledged.
    answered: BTreeSet<u64>,
    /// For each log index, the number of the acknowledged command there, if it is known.
    placed: BTreeMap<Index, u64>,
}

/// Returns the settings for the labs. A leader sends at most ten heartbeats per second, as the
/// course requires.
#[must_use]
pub fn settings() -> Settings {
    let mut settings = Settings::new(0);
    settings.raft.heartbeat_interval = Duration::from_millis(100);
    settings.raft.election_timeout = Duration::from_millis(300);
    settings.raft.election_spread = Duration::from_millis(300);
    settings.raft.leader_stickiness = Duration::from_millis(300);
    settings
}

/// Changes the settings so that a log is compacted when it has `bytes` bytes. All entries that are
/// applied and durable are then deleted.
#[must_use]
pub fn compacting(settings: Settings, bytes: usize) -> Settings {
    Settings {
        flush_bytes: bytes / 4,
        compact_bytes: bytes,
        keep_bytes: 0,
        ..settings
    }
}

/// Runs a lab with several seeds. The environment variable `KEYPROOF_LAB_SEEDS` sets the number of
/// seeds (default 3), and `KEYPROOF_LAB_START` the first seed (default 0).
///
/// # Panics
/// If the lab fails with one of the seeds.
pub fn on_seeds(scenario: impl Fn(u64) -> Stepped) {
    let number = |name, otherwise| match std::env::var(name) {
        Ok(text) => match text.parse() {
            Ok(number) => number,
            Err(_) => panic!("{name} is `{text}`, which is not a number"),
        },
        Err(_) => otherwise,
    };
    let start: u64 = number("KEYPROOF_LAB_START", 0);
    let seeds: u64 = number("KEYPROOF_LAB_SEEDS", 3);
    assert!(seeds > 0, "KEYPROOF_LAB_SEEDS is 0: no seed would run");
    for seed in start..start + seeds {
        if let Err(violation) = scenario(seed) {
            panic!("{violation}\nto repeat it: KEYPROOF_LAB_START={seed} KEYPROOF_LAB_SEEDS=1");
        }
    }
}

/// Returns an error with a description of the lab's failure.
///
/// # Errors
/// Always returns a [`Violation`].
pub fn fail<T>(what: impl Into<String>) -> Stepped<T> {
    Err(Violation {
        invariant: "the lab",
        what: what.into(),
    })
}

/// Checks a condition of a lab. `what` describes the failure.
///
/// # Errors
/// Returns a [`Violation`] if the condition is false.
pub fn expect(condition: bool, what: impl FnOnce() -> String) -> Stepped {
    if condition { Ok(()) } else { fail(what()) }
}

impl Lab {
    /// Starts a cluster with this number of servers.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn new(servers: u64, seed: u64) -> Stepped<Self> {
        Self::with(servers, seed, settings())
    }

    /// Starts a cluster with this number of servers and these settings.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn with(servers: u64, seed: u64, settings: Settings) -> Stepped<Self> {
        let mut random = Random::new(seed);
        let setup = Setup {
            settings,
            ..Setup::new(servers, random.number())
        };
        let mut cluster = Cluster::new(&setup);
        cluster.start_all()?;
        Ok(Self {
            cluster,
            random,
            off: BTreeSet::new(),
            answers: BTreeMap::new(),
            commands: 0,
            answered: BTreeSet::new(),
            placed: BTreeMap::new(),
        })
    }

    /// Returns the servers that are running and connected.
    pub fn on(&self) -> Vec<NodeId> {
        let ids = self.cluster.ids();
        ids.filter(|id| !self.off.contains(id) && self.cluster.replica(*id).is_some())
            .collect()
    }

    /// Returns a random server that is running and connected, except those in `but`.
    pub fn other_than(&mut self, but: &[NodeId]) -> Option<NodeId> {
        let on: Vec<_> = self
            .on()
            .into_iter()
            .filter(|id| !but.contains(id))
            .collect();
        self.random.pick(&on)
    }

    /// Disconnects a server from all other servers.
    pub fn disconnect(&mut self, id: NodeId) {
        self.off.insert(id);
        self.wire_up();
    }

    /// Connects a server to all other connected servers.
    pub fn connect(&mut self, id: NodeId) {
        self.off.remove(&id);
        self.wire_up();
    }

    fn wire_up(&mut self) {
        let on: Vec<_> = self
            .cluster
            .ids()
            .filter(|id| !self.off.contains(id))
            .collect();
        self.cluster.partition(&[&on]);
    }

    /// Stops a server by a power failure, and starts it again.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn restart(&mut self, id: NodeId) -> Stepped {
        self.cluster.stop(id, Stop::PowerLoss);
        self.cluster.start(id)
    }

    /// Lets the cluster run for this many milliseconds.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn pass(&mut self, millis: u64) -> Stepped {
        self.cluster.run_for(Duration::from_millis(millis))
    }

    /// Waits until one of the connected servers is the leader, and returns this server.
    ///
    /// # Errors
    /// Returns a [`Violation`] if there is no leader after the time [`ELECTION`].
    pub fn leader(&mut self) -> Stepped<NodeId> {
        let on = self.on();
        self.cluster
            .run_until(ELECTION, |cluster| leader_of(cluster, &on).is_some())?;
        match leader_of(&self.cluster, &on) {
            Some(leader) => Ok(leader),
            None => fail(format!(
                "the connected servers {on:?} did not elect a leader within {ELECTION:?}"
            )),
        }
    }

    /// Returns the highest term of all running servers.
    #[must_use]
    pub fn term(&self) -> raft::Term {
        let replicas = self.cluster.ids().filter_map(|id| self.cluster.replica(id));
        let terms = replicas.map(|replica| replica.core().hard_state().term);
        terms.max().unwrap_or(0)
    }

    /// Checks that no connected server is the leader. First waits until a leader without a majority
    /// has stepped down.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn expect_no_leader(&mut self) -> Stepped {
        self.pass(2000)?;
        let on = self.on();
        let elected = self.cluster.run_until(ATTEMPT, |cluster| {
            let mut replicas = on.iter().filter_map(|&id| cluster.replica(id));
            replicas.any(replica::Replica::is_leader)
        })?;
        expect(!elected, || {
            format!("the servers {on:?} are not a majority, but one of them is the leader")
        })
    }

    /// Proposes the next command to a server. Returns `None` if the server is not the leader.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn propose(&mut self, id: NodeId) -> Stepped<Option<Proposed>> {
        let last = |lab: &Self| {
            let leads = lab
                .cluster
                .replica(id)
                .filter(|replica| replica.is_leader());
            leads.map(|replica| replica.core().last())
        };
        let Some(before) = last(self) else {
            return Ok(None);
        };
        let number = self.commands;
        self.commands += 1;
        let append = request(&["APPEND", LOG, &format!("{number};")]);
        let client = self.cluster.write(id, append)?;
        let taken = last(self).filter(|after| after.index == before.index + 1);
        Ok(taken.map(|at| Proposed {
            number,
            at,
            leader: id,
            client,
        }))
    }

    /// Proposes several commands to a server, one after another. Returns those that the server has
    /// accepted.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn propose_many(&mut self, id: NodeId, times: u64) -> Stepped<Vec<Proposed>> {
        let mut all = Vec::new();
        for _ in 0..times {
            all.extend(self.propose(id)?);
        }
        Ok(all)
    }

    /// Returns the number of running servers that have applied the entry at `index`.
    #[must_use]
    pub fn applied(&self, index: Index) -> usize {
        applied_by(&self.cluster, index)
    }

    /// Checks that an event has happened at least `at_least` times.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn expect_count(&self, event: Sometimes, at_least: u64) -> Stepped {
        let count = self.cluster.counters.count(event);
        expect(count >= at_least, || {
            format!("this event happened only {count} times: {}", event.text())
        })
    }

    /// Waits for the answer to a request, for at most the time `at_most`. Keeps the answers to
    /// other requests.
    fn answer(&mut self, client: Client, at_most: Duration) -> Stepped<Option<Answer>> {
        let limit = self.cluster.now() + at_most;
        loop {
            for occurrence in self.cluster.take_occurrences() {
                if let Notification::Answered { client, answer, .. } = occurrence {
                    self.answers.insert(client, answer);
                }
            }
            let answer = self.answers.remove(&client);
            if answer.is_some() || self.cluster.next_time().is_none_or(|next| next > limit) {
                return Ok(answer);
            }
            self.cluster.step()?;
        }
    }

    /// Waits until a command is answered, for at most the time `at_most`. Returns whether the
    /// command was applied.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn was_applied(&mut self, proposed: Proposed, at_most: Duration) -> Stepped<bool> {
        let answer = self.answer(proposed.client, at_most)?;
        let applied = matches!(answer, Some(Answer::Replies(_)));
        if applied {
            self.answered.insert(proposed.number);
            let leader = self.cluster.replica(proposed.leader);
            // Record the index only if the original entry was applied. If a later leader proposed
            // the command again, the index is another one.
            if leader.and_then(|leader| leader.core().term_at(proposed.at.index))
                == Some(proposed.at.term)
            {
                self.placed.insert(proposed.at.index, proposed.number);
            }
        }
        Ok(applied)
    }

    /// Proposes commands to the leader, one after another, until at least `servers` servers have
    /// applied one of them. Returns the index up to which they have applied the log.
    ///
    /// # Errors
    /// Returns a [`Violation`] if this takes longer than [`AGREEMENT`].
    pub fn agree(&mut self, servers: usize) -> Stepped<Index> {
        let limit = self.cluster.now() + AGREEMENT;
        while self.cluster.now() < limit {
            let on = self.on();
            let leader = leader_of(&self.cluster, &on);
            let proposed = leader.map_or(Ok(None), |id| self.propose(id))?;
            if let Some(proposed) = proposed
                && self.was_applied(proposed, ATTEMPT)?
            {
                let leader = self.cluster.replica(proposed.leader);
                let index = leader.map_or(proposed.at.index, applied_to);
                let left = limit.saturating_sub(self.cluster.now());
                let everywhere = |cluster: &Cluster| applied_by(cluster, index) >= servers;
                if self.cluster.run_until(left, everywhere)? {
                    return Ok(index);
                }
            }
            self.pass(20)?;
        }
        let on = self.on();
        fail(format!(
            "fewer than {servers} servers applied the same command in time; the servers {on:?} are connected"
        ))
    }

    /// Ends all faults, and waits until all servers have applied one more command. Then checks that
    /// no command was applied twice, and that all acknowledged commands were applied in the
    /// order of the log.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn end(mut self) -> Stepped<Self> {
        self.off.clear();
        self.cluster.network = crate::Network::default();
        self.cluster.start_all()?;
        let all = self.cluster.ids().count();
        let last = self.agree(all)?;
        let leader = self.leader()?;
        let client = self.cluster.read(leader, request(&["GET", LOG]))?;
        let answer = self.cluster.wait(client, ATTEMPT)?;
        let order = numbers(answer.as_ref())?;
        let unique: BTreeSet<_> = order.iter().collect();
        expect(unique.len() == order.len(), || {
            format!("a command was applied twice: {order:?}")
        })?;
        let lost = self.answered.iter().find(|number| !unique.contains(number));
        expect(lost.is_none(), || {
            format!("command {lost:?} was acknowledged, but is missing in {order:?}")
        })?;
        let mut placed = self.placed.values().peekable();
        for number in &order {
            placed.next_if_eq(&number);
        }
        expect(placed.next().is_none(), || {
            format!(
                "entries {:?} were applied in the order {order:?}",
                self.placed
            )
        })?;
        expect(self.applied(last) == all, || {
            "not all servers have applied the last command".to_owned()
        })?;
        Ok(self)
    }
}

/// Returns the leader among these servers. If several servers believe that they are the leader,
/// returns the one with the highest term.
fn leader_of(cluster: &Cluster, among: &[NodeId]) -> Option<NodeId> {
    let replicas = || {
        among
            .iter()
            .filter_map(|&id| Some((id, cluster.replica(id)?)))
    };
    let term = |replica: &replica::Replica| replica.core().hard_state().term;
    let greatest = replicas().map(|(_, replica)| term(replica)).max()?;
    let mut leaders = replicas().filter(|(_, replica)| replica.is_leader());
    leaders
        .find(|(_, replica)| term(replica) == greatest)
        .map(|(id, _)| id)
}

fn applied_by(cluster: &Cluster, index: Index) -> usize {
    let replicas = cluster.ids().filter_map(|id| cluster.replica(id));
    replicas
        .filter(|replica| applied_to(replica) >= index)
        .count()
}

fn applied_to(replica: &replica::Replica) -> Index {
    replica.machine().applied().index
}

fn numbers(answer: Option<&Answer>) -> Stepped<Vec<u64>> {
    let text = match answer {
        Some(Answer::Replies(replies)) => match replies.first() {
            Some(Reply::Bulk(bytes)) => std::str::from_utf8(bytes).ok(),
            _ => None,
        },
        _ => None,
    };
    let numbers = text.map(|text| text.split_terminator(';').map(str::parse).collect());
    match numbers {
        Some(Ok(numbers)) => Ok(numbers),
        _ => fail(format!("reading the list of commands returned {answer:?}")),
    }
}
