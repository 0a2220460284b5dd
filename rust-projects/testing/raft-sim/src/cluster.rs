//! A simulated cluster: servers with their network, disks and clocks, on virtual time.
//!
//! The cluster runs only when it is called: [`Cluster::step`] processes the next event. Between
//! steps, the caller can send requests and cause faults with the other methods. The invariants are
//! checked after every step of a server.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use executor::Request;
use raft::{Configuration, Envelope, Index, LogId, NodeId, Time, WriteNumber};
use redis_replica::Answer;
use replica::{Changes, Client, Event, PeerMessage, ReceivedSnapshot, Settings};
use simulation::{Network, Queue, Random, Trace};
use storage::Seq;

use crate::counters::Counters;
use crate::disk::{LogDisk, MemoryDisk};
use crate::engine::SimEngine;
use crate::invariants::{Invariants, Violation};
use crate::node::Node;
use crate::transport::Transfer;

/// The result of an operation on a simulated cluster. The error is a violated invariant.
pub type Stepped<T = ()> = Result<T, Violation>;

/// The initial state of a cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Number of servers, running or not. Their ids start at 1.
    pub servers: u64,
    /// The initial members of the cluster, all of them voters. The other servers can be added
    /// later.
    pub founders: BTreeSet<NodeId>,
    /// Settings of each server. The id in them is replaced by the server's own id.
    pub settings: Settings,
    /// Seed for all random decisions of the simulation.
    pub seed: u64,
    /// True if the descriptions of all events are recorded, not only their hash.
    pub record: bool,
}

impl Setup {
    /// Returns the setup of a cluster in which all servers are initial members.
    #[must_use]
    pub fn new(servers: u64, seed: u64) -> Self {
        Self {
            servers,
            founders: (1..=servers).collect(),
            settings: Settings::new(0),
            seed,
            record: false,
        }
    }
}

/// An event that [`Cluster`] reports to its caller: an answer to a client, or the stop of a server.
#[derive(Clone, Debug, PartialEq)]
pub enum Notification {
    /// A server has answered a client's request.
    Answered {
        /// The server that answered.
        node: NodeId,
        /// Id of the client's request.
        client: Client,
        /// The answer to the request.
        answer: Answer,
    },
    /// A server has stopped, so its clients get no more answers.
    Stopped(NodeId),
}

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum ScheduledEvent {
    Tick(NodeId),
    Deliver {
        from: NodeId,
        to: NodeId,
        packet: Packet,
        old: bool,
    },
    /// The next chunk of a snapshot arrives at its receiver.
    Stage(Transfer),
    /// All chunks of a snapshot have arrived, and are durable.
    ReceivedSnapshot(Transfer, ReceivedSnapshot),
    /// An event on one server, planned after the server's start number `boot`. It is ignored if the
    /// server has stopped since then.
    Local {
        node: NodeId,
        boot: u64,
        event: LocalEvent,
    },
}

/// An event on one server.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "the largest is the most common")]
pub(crate) enum LocalEvent {
    /// The server processes this event.
    Feed(Event),
    /// Another thread of the server executes scripts or long reads.
    Run(redis_replica::Task),
    /// All writes up to this number are durable on the disk.
    Synced(WriteNumber),
    /// The server learns, with a delay, which writes are durable.
    Persisted,
    /// The storage engine has made its write batches up to `position` durable. They contain the
    /// effects of all log entries up to `index`.
    Flushed {
        engine: Arc<SimEngine>,
        position: Seq,
        index: Index,
    },
}

/// A message between servers on the network.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    Message(PeerMessage),
    /// An `InstallSnapshot` message, the chunks of the snapshot, and the start number of the
    /// sender, who learns whether the snapshot arrived.
    Snapshot(Envelope, Arc<[Bytes]>, u64),
}

/// A simulated cluster: servers with their network, disks and clocks.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) queue: Queue<ScheduledEvent>,
    pub(crate) now: Time,
    pub(crate) random: Random,
    pub(crate) invariants: Invariants,
    /// True after [`Cluster::roll_back`]. From then on, `invariants` need not hold, and servers
    /// may stop on evidence.
    pub(crate) has_rolled_back: bool,
    pub(crate) notifications: Vec<Notification>,
    /// The behaviour of the network, which the caller can change at any time.
    pub network: Network,
    /// Number of times that each important event has happened.
    pub counters: Counters,
    /// The hash of all events and, if recorded, their descriptions.
    pub trace: Trace,
    last_client: Client,
    pub(crate) steps: u64,
}

impl Cluster {
    /// Creates a cluster whose servers have empty disks in memory and are not started.
    #[must_use]
    pub fn new(setup: &Setup) -> Self {
        Self::with_disks(setup, |_, founders| Box::new(MemoryDisk::new(founders)))
    }

    /// Creates a cluster whose servers are not started. `disk` creates the disk of each server,
    /// given the initial members of the cluster.
    pub fn with_disks(
        setup: &Setup,
        mut disk: impl FnMut(NodeId, Configuration) -> Box<dyn LogDisk>,
    ) -> Self {
        let nodes = (1..=setup.servers).map(|id| {
            let founders = if setup.founders.contains(&id) {
                Configuration::from_voters(setup.founders.iter().copied())
            } else {
                Configuration::default()
            };
            let mut settings = setup.settings.clone();
            settings.raft.id = id;
            Node::new(settings, disk(id, founders))
        });

        Self {
            nodes: nodes.collect(),
            queue: Queue::default(),
            now: Time::ZERO,
            random: Random::new(setup.seed),
            invariants: Invariants::default(),
            has_rolled_back: false,
            notifications: Vec::new(),
            network: Network::default(),
            counters: Counters::default(),
            trace: if setup.record {
                Trace::recording()
            } else {
                Trace::default()
            },
            last_client: 0,
            steps: 0,
        }
    }

    pub(crate) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[position(id)]
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[position(id)]
    }

    /// Plans an event on a server for the time `at`.
    pub(crate) fn plan(&mut self, at: Time, node: NodeId, boot: u64, event: LocalEvent) {
        self.queue
            .push(at, ScheduledEvent::Local { node, boot, event });
    }

    pub(crate) fn note(&mut self, node: NodeId, description: impl FnOnce() -> String) {
        self.trace
            .line(self.steps, self.now, node, || (description(), None));
    }
}

pub(crate) fn position(id: NodeId) -> usize {
    usize::try_from(id - 1).expect("servers are counted from 1, and there are few")
}

/// Returns a request with a single command.
///
/// # Panics
/// If the command is invalid.
#[must_use]
pub(crate) fn request(words: &[&str]) -> Vec<Request> {
    let words = words
        .iter()
        .map(|word| Bytes::copy_from_slice(word.as_bytes()));
    vec![Request::command(Default::default(), words.collect()).expect("the command is valid")]
}

/// Requests of clients to the simulated cluster.
impl Cluster {
    /// Sends the request of a new client to a server. A paused server receives the request after
    /// its pause.
    fn ask(&mut self, id: NodeId, event: impl FnOnce(Client) -> Event) -> Stepped<Client> {
        self.last_client += 1;
        let client = self.last_client;
        let event = event(client);

        let node = self.node(id);
        if node.running.is_none() || node.paused_until <= self.now {
            self.feed(id, event)?;
        } else {
            self.plan(node.paused_until, id, node.boot, LocalEvent::Feed(event));
        }
        Ok(client)
    }

    /// Sends a write request to a server. The answer arrives as a [`Notification`], unless the
    /// server is not running.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn write(&mut self, id: NodeId, request: Vec<Request>) -> Stepped<Client> {
        self.ask(id, move |client| {
            Event::Write(vec![(client, redis_replica::encode(&request))])
        })
    }

    /// Sends a linearizable read to a server. The answer arrives as a [`Notification`].
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn read(&mut self, id: NodeId, request: Vec<Request>) -> Stepped<Client> {
        // `ask` will give this id to the client.
        let next = self.last_client + 1;
        if let Some(running) = &mut self.node_mut(id).running {
            running.replica.prepare_read(next, request);
        }
        self.ask(id, |client| Event::Read(vec![client]))
    }

    /// Asks a server whether it is the leader.
    pub(crate) fn lead(&mut self, id: NodeId) -> Stepped<Client> {
        self.ask(id, Event::ConfirmLeadership)
    }

    /// Sends a server changes that a client has computed from the server's state.
    pub(crate) fn propose_changes(&mut self, id: NodeId, changes: Changes) -> Stepped<Client> {
        self.ask(id, |client| Event::Changes(vec![(client, changes)]))
    }

    /// Asks a server to change the members of the cluster.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn change(
        &mut self,
        id: NodeId,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
    ) -> Stepped<Client> {
        self.ask(id, |client| Event::Change {
            client,
            voters,
            learners,
        })
    }

    /// Asks server `id` to transfer its leadership to server `to`.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn transfer(&mut self, id: NodeId, to: NodeId) -> Stepped<Client> {
        self.ask(id, |client| Event::Transfer { client, to })
    }

    /// Returns all notifications since the last call of this function.
    pub fn take_notifications(&mut self) -> Vec<Notification> {
        std::mem::take(&mut self.notifications)
    }

    /// Waits for the answer to a request, for at most the time `at_most`. Returns `None` if there
    /// is no answer by then. All other notifications are lost.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn wait(&mut self, client: Client, at_most: Time) -> Stepped<Option<Answer>> {
        let mut found = None;
        let limit = self.now + at_most;
        loop {
            for notification in self.take_notifications() {
                if let Notification::Answered {
                    client: answered,
                    answer,
                    ..
                } = notification
                    && answered == client
                {
                    found = Some(answer);
                }
            }

            if found.is_some() || self.next_time().is_none_or(|next| next > limit) {
                return Ok(found);
            }
            self.step()?;
        }
    }
}

impl Cluster {
    /// Checks that the entry with the id `done` was applied. A server has reported that this entry
    /// completed a client's request.
    pub(crate) fn check_done(&self, id: NodeId, client: Client, done: LogId) -> Stepped {
        self.invariants.check_done(done).map_err(|why| Violation {
            invariant: "completed requests were applied",
            description: format!("server {id} sent client {client} a wrong answer: {why}"),
        })
    }
}

/// The virtual time of the simulated cluster.
impl Cluster {
    /// Returns the true time since the start of the simulation.
    #[must_use]
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns the time of the next event.
    #[must_use]
    pub fn next_time(&self) -> Option<Time> {
        self.queue.next_time()
    }

    /// Advances the true time to `time`, or to the next event if that is earlier.
    pub fn pass_to(&mut self, time: Time) {
        let due = self.next_time().unwrap_or(time);
        self.now = self.now.max(time.min(due));
    }

    /// Lets this much time pass, and processes all events in it.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn run_for(&mut self, length: Time) -> Stepped {
        self.run_until(length, |_| false).map(drop)
    }

    /// Processes events until `condition` holds, for at most the time `at_most`. Returns whether
    /// the condition holds.
    ///
    /// # Errors
    /// Returns a [`Violation`] if an invariant does not hold.
    pub fn run_until(&mut self, at_most: Time, condition: impl Fn(&Self) -> bool) -> Stepped<bool> {
        let limit = self.now + at_most;
        while !condition(self) {
            if self.next_time().is_none_or(|next| next > limit) {
                self.pass_to(limit);
                return Ok(false);
            }
            self.step()?;
        }
        Ok(true)
    }
}
