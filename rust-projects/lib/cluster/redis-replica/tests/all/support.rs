//! A cluster in memory. A test can stop a server's disk, and can cut a server off from the network.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use executor::{Budget, RunningScripts};
use raft::{Configuration, Entry, Index, Message, NodeId, WriteNumber};
use redis_replica::{Answer, RedisReplica, Task, Work, attested_value, encode};
use replica::{
    Actions, Client, Event, Now, PeerMessage, Recovered, Replica, Request, Settings, Snapshot,
    SnapshotReceiver, Staging, StateEngine, StateMachineError, StateWriter, Stop, Successor,
};
use resp::Reply;
use storage::MemoryEngine;

/// Number of long reads that each server runs at a time.
pub(crate) const READ_THREADS: usize = 2;

pub(crate) struct Cluster {
    pub(crate) servers: BTreeMap<NodeId, RedisReplica>,
    /// The engine with which each server has started.
    pub(crate) engines: BTreeMap<NodeId, Arc<MemoryEngine>>,
    /// If set, tasks do not run, but are collected here.
    pub(crate) tasks: Option<Vec<(NodeId, Task)>>,
    pub(crate) now: Now,
    /// For servers with a wrong wall clock, the milliseconds by which it is ahead of `now`.
    pub(crate) skews_ms: BTreeMap<NodeId, i64>,
    /// For servers with a fast monotonic clock, the time by which it is ahead of `now`.
    pub(crate) gained: BTreeMap<NodeId, Duration>,
    in_flight: VecDeque<(NodeId, NodeId, PeerMessage)>,
    /// Time that each message takes, and the messages that wait for it, each with the time of its
    /// arrival.
    pub(crate) latency: Duration,
    delayed: VecDeque<(Duration, (NodeId, NodeId, PeerMessage))>,
    answers: BTreeMap<Client, Answer>,
    pub(crate) stopped: BTreeMap<NodeId, Stop>,
    /// Servers that are cut off from the network: messages to and from them are lost.
    pub(crate) cut_off: BTreeSet<NodeId>,
    /// For each server whose disk is stopped, the numbers of the writes that are not durable yet.
    held: BTreeMap<NodeId, Vec<WriteNumber>>,
    clients: Client,
    /// Number of snapshots that servers have received.
    pub(crate) snapshots: usize,
    /// The data of the snapshot that was last sent to each server.
    sent_snapshots: BTreeMap<NodeId, Snapshot>,
    /// The log on the disk of each server, including the purged entries that are kept for a
    /// follower.
    pub(crate) logs: BTreeMap<NodeId, BTreeMap<Index, Entry>>,
    /// Followers about which the operator was warned, because they need another snapshot.
    pub(crate) outrun: Vec<NodeId>,
    /// The last entry that each server has made durable in its engine.
    pub(crate) flushed: BTreeMap<NodeId, Index>,
    /// If set, snapshots are not delivered but collected here, to simulate a slow transfer.
    pub(crate) held_snapshots: Option<Vec<(NodeId, NodeId, PeerMessage)>>,
    /// If set, it may replace each message. A server that then fails leaves `servers`.
    pub(crate) tamper: Option<Tamper>,
    /// Number of messages that were replaced.
    pub(crate) tampered: usize,
}

type Tamper = Box<dyn FnMut(&PeerMessage) -> Option<PeerMessage>>;

/// A new engine in memory for a received snapshot.
pub(crate) struct MemoryStaging(pub(crate) Arc<dyn StateEngine>);

impl StateWriter for MemoryStaging {
    fn put(&mut self, key: bytes::Bytes, value: bytes::Bytes) -> storage::Result<()> {
        self.0.put(&key, &value)
    }

    fn finish(&mut self) -> storage::Result<()> {
        Ok(())
    }
}

impl Staging for MemoryStaging {
    fn switch(self: Box<Self>) -> storage::Result<Arc<dyn StateEngine>> {
        Ok(self.0)
    }
}

pub(crate) fn arguments(words: &str) -> Vec<bytes::Bytes> {
    words
        .split(' ')
        .map(|word| word.to_owned().into())
        .collect()
}

pub(crate) fn command(words: &str) -> executor::Request {
    executor::Request::command(Default::default(), arguments(words)).unwrap()
}

/// Returns a request with a single command.
pub(crate) fn request(words: &str) -> Request {
    encode(&[command(words)])
}

pub(crate) fn transaction(commands: &[&str], watches: Vec<executor::Watch>) -> Request {
    let commands = commands.iter().copied().map(arguments).collect();
    encode(&[executor::Request::transaction(Default::default(), commands, watches).unwrap()])
}

/// Adds Redis commands to a replica. They take no time.
pub(crate) fn with_redis(replica: Replica) -> RedisReplica {
    let budget = Budget {
        clock: || Duration::ZERO,
        ..Budget::within(32 << 20, storage::Limits::default())
    };
    RedisReplica::new(
        replica,
        budget,
        READ_THREADS,
        RunningScripts::default(),
        &Arc::default(),
    )
    .unwrap()
}

/// Returns the expected answer to a request with a single command: `reply` alone.
pub(crate) fn single_reply(reply: Reply) -> Answer {
    Answer::Replies(vec![reply])
}

/// Returns the server after `node` in the cycle 1, 2, 3.
pub(crate) fn next_node(node: NodeId) -> NodeId {
    node % 3 + 1
}

impl Cluster {
    /// Creates a cluster of three servers, and lets time pass until one of them is the leader.
    pub(crate) fn new(settings: impl Fn(&mut Settings)) -> Self {
        Self::with_members(3, 1..=3, settings)
    }

    /// Creates a cluster whose initial members are the servers 1 to `founders`. Only the servers in
    /// `running` are running.
    pub(crate) fn with_members(
        founders: NodeId,
        running: impl Iterator<Item = NodeId>,
        settings: impl Fn(&mut Settings),
    ) -> Self {
        let now = Now {
            time: Duration::ZERO,
            wall_ms: 1_700_000_000_000,
        };
        let mut cluster = Self {
            servers: BTreeMap::new(),
            engines: BTreeMap::new(),
            now,
            skews_ms: BTreeMap::new(),
            gained: BTreeMap::new(),
            in_flight: VecDeque::new(),
            latency: Duration::ZERO,
            delayed: VecDeque::new(),
            answers: BTreeMap::new(),
            stopped: BTreeMap::new(),
            cut_off: BTreeSet::new(),
            held: BTreeMap::new(),
            tasks: None,
            clients: 0,
            snapshots: 0,
            sent_snapshots: BTreeMap::new(),
            logs: BTreeMap::new(),
            outrun: Vec::new(),
            flushed: BTreeMap::new(),
            held_snapshots: None,
            tamper: None,
            tampered: 0,
        };

        let founders = Configuration::from_voters(1..=founders);
        running.for_each(|node| cluster.start(node, &founders, &settings));
        cluster.advance_ms(2000);
        cluster
    }

    pub(crate) fn start(
        &mut self,
        node: NodeId,
        configuration: &Configuration,
        settings: impl Fn(&mut Settings),
    ) {
        let mut node_settings = Settings::new(node);
        node_settings.read_value = attested_value;
        settings(&mut node_settings);
        let log = Recovered {
            configuration: configuration.clone(),
            ..Recovered::default()
        };
        let engine = Arc::new(MemoryEngine::new());
        self.engines.insert(node, Arc::clone(&engine));
        let boot = 1;
        let (replica, _) = Replica::open(node_settings, engine, log, boot, self.now, node).unwrap();
        self.servers.insert(node, with_redis(replica));
    }

    /// Restarts a server with its log and its state, but with new settings. A test can restart each
    /// server only once.
    pub(crate) fn restart(&mut self, node: NodeId, settings: impl Fn(&mut Settings)) {
        let mut node_settings = Settings::new(node);
        node_settings.read_value = attested_value;
        settings(&mut node_settings);

        let core = self.servers[&node].core();
        let log = Recovered {
            hard_state: core.hard_state(),
            compacted: core.compacted(),
            configuration: core.configuration_at(core.compacted().index).clone(),
            entries: core.entries().cloned().collect(),
        };
        let engine = Arc::clone(self.servers[&node].machine().engine());
        let boot = 2;
        let (replica, _) = Replica::open(node_settings, engine, log, boot, self.now, node).unwrap();
        self.servers.insert(node, with_redis(replica));
    }

    pub(crate) fn leader(&self) -> NodeId {
        let leads = |(&node, server): (&NodeId, &RedisReplica)| {
            (server.is_leader() && !self.cut_off.contains(&node)).then_some(node)
        };
        self.servers.iter().find_map(leads).expect("somebody leads")
    }

    /// Returns a server that is not the leader.
    pub(crate) fn follower(&self) -> NodeId {
        next_node(self.leader())
    }

    /// Stops the disk of a server: its next writes do not become durable.
    pub(crate) fn hold_disk(&mut self, node: NodeId) {
        self.held.entry(node).or_default();
    }

    /// Lets the disk of a server continue, and makes all its writes durable.
    pub(crate) fn release_disk(&mut self, node: NodeId) {
        for number in self.held.remove(&node).into_iter().flatten() {
            self.step(node, Event::Persisted(number));
        }
        self.deliver();
    }

    /// Sends a write request with a single command to a server. Returns the id for
    /// [`Cluster::answer`].
    pub(crate) fn write(&mut self, node: NodeId, words: &str) -> Client {
        self.writes(node, &[words])[0]
    }

    /// Like [`Self::write`], for any request.
    pub(crate) fn request(&mut self, node: NodeId, request: Request) -> Client {
        self.clients += 1;
        self.step(node, Event::Write(vec![(self.clients, request)]));
        self.deliver();
        self.clients
    }

    /// Like [`Self::write`], for a request that must follow the request `after`.
    pub(crate) fn write_after(&mut self, node: NodeId, words: &str, after: Client) -> Client {
        self.clients += 1;
        let successor = Successor {
            client: self.clients,
            request: request(words),
            after,
        };
        self.step(node, Event::WriteAfter(vec![successor]));
        self.deliver();
        self.clients
    }

    /// Sends several write requests to a server at once. Returns the ids for [`Cluster::answer`].
    pub(crate) fn writes(&mut self, node: NodeId, requests: &[&str]) -> Vec<Client> {
        let writes = requests.iter().map(|words| {
            self.clients += 1;
            (self.clients, request(words))
        });
        let writes: Vec<_> = writes.collect();
        let clients = writes.iter().map(|(client, _)| *client).collect();
        self.step(node, Event::Write(writes));
        self.deliver();
        clients
    }

    /// Sends a linearizable read to a server. Returns the id for [`Cluster::answer`].
    pub(crate) fn read(&mut self, node: NodeId, words: &str) -> Client {
        self.read_request(node, command(words))
    }

    /// Like [`Self::read`], for any read-only request.
    pub(crate) fn read_request(&mut self, node: NodeId, request: executor::Request) -> Client {
        self.clients += 1;
        let client = self.clients;
        self.server(node).prepare_read(client, vec![request]);
        self.step(node, Event::Read(vec![client]));
        self.deliver();
        self.clients
    }

    pub(crate) fn read_stale(&mut self, node: NodeId, words: &str) -> Reply {
        self.server(node)
            .read_stale(0, vec![command(words)])
            .unwrap();
        self.work(node);
        self.reply(0)
    }

    /// Returns the only reply to the request with this id.
    #[track_caller]
    pub(crate) fn reply(&mut self, client: Client) -> Reply {
        match self.answer(client) {
            Some(Answer::Replies(mut replies)) if replies.len() == 1 => replies.remove(0),
            other => panic!("expected one reply, got {other:?}"),
        }
    }

    pub(crate) fn server(&mut self, node: NodeId) -> &mut RedisReplica {
        self.servers.get_mut(&node).unwrap()
    }

    /// Runs the collected tasks, and all later ones at once.
    pub(crate) fn release_tasks(&mut self) {
        for (node, task) in self.tasks.take().unwrap() {
            self.run(node, task);
        }
        self.advance_ms(100);
    }

    fn run(&mut self, node: NodeId, task: Task) {
        self.call(node, |server| server.finish(task.run()));
        self.work(node);
    }

    /// Does the work that a server has queued, and collects its answers.
    fn work(&mut self, node: NodeId) {
        for work in self.call(node, RedisReplica::take_work).unwrap_or_default() {
            match (work, &mut self.tasks) {
                (Work::Step(event), _) => self.step(node, event),
                (Work::Run(task), Some(tasks)) => tasks.push((node, task)),
                (Work::Run(task), None) => self.run(node, task),
            }
        }
        let answers = self.call(node, |server| Ok(server.take_answers()));
        self.answers.extend(answers.unwrap_or_default());
    }

    /// Calls a server, unless it is not running. Only forged messages may make it fail.
    fn call<T>(
        &mut self,
        node: NodeId,
        function: impl FnOnce(&mut RedisReplica) -> Result<T, StateMachineError>,
    ) -> Option<T> {
        let result = function(self.servers.get_mut(&node)?);
        if let Err(error) = &result {
            assert!(self.tamper.is_some(), "server {node} has failed: {error}");
            self.servers.remove(&node);
        }
        result.ok()
    }

    /// Returns the answer to the request with this id and forgets it, or returns `None` if there is
    /// no answer yet.
    pub(crate) fn answer(&mut self, client: Client) -> Option<Answer> {
        self.answers.remove(&client)
    }

    /// Sends an event with a new request id to the leader, and waits for the answer.
    pub(crate) fn ask(&mut self, event: impl FnOnce(Client) -> Event) -> Answer {
        self.clients += 1;
        let client = self.clients;
        self.step(self.leader(), event(client));
        self.advance_ms(2000);
        self.answer(client).expect("it is answered")
    }

    /// Lets `ms` milliseconds pass, in steps of 10 ms. All servers get ticks, and all messages
    /// arrive.
    pub(crate) fn advance_ms(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.now.time += Duration::from_millis(10);
            self.now.wall_ms += 10;
            self.deliver();
            let due: Vec<_> = self.servers.keys().copied().collect();
            for node in due {
                self.step(node, Event::Tick);
            }
        }
        self.deliver();
    }

    pub(crate) fn step(&mut self, node: NodeId, event: Event) {
        let time = self.now.time + self.gained.get(&node).copied().unwrap_or_default();
        let skew_ms = self.skews_ms.get(&node).copied().unwrap_or(0);
        let wall_ms = self.now.wall_ms.saturating_add_signed(skew_ms);
        let now = Now { time, wall_ms };
        if let Some(actions) = self.call(node, |server| server.step(now, event)) {
            self.handle_actions(node, actions);
            self.work(node);
        }
    }

    /// Acts as the disk and the network of a server.
    fn handle_actions(&mut self, node: NodeId, actions: Actions) {
        let server = &self.servers[&node];
        for (to, message) in &actions.messages {
            if let PeerMessage::Raft(envelope) = message
                && let Message::InstallSnapshot { snapshot, .. } = &envelope.message
            {
                let data = server.snapshot(snapshot.id).unwrap();
                self.sent_snapshots.insert(*to, data.clone());
            }
        }

        // Store new entries, and drop compacted ones unless they are kept for a follower.
        let log = self.logs.entry(node).or_default();
        let written = actions.write.iter().flat_map(|write| &write.entries);
        log.extend(written.map(|entry| (entry.id.index, entry.clone())));
        let first = server.core().compacted().index + 1;
        let first = server.first_kept().map_or(first, |kept| kept.min(first));
        *log = log.split_off(&first);

        let messages = actions.messages.into_iter();
        self.in_flight
            .extend(messages.map(|(to, message)| (node, to, message)));
        self.outrun.extend(actions.outrun);
        self.stopped
            .extend(actions.stop.map(|reason| (node, reason)));

        if let Some(write) = actions.write {
            match self.held.get_mut(&node) {
                Some(held) => held.push(write.number),
                None => self.step(node, Event::Persisted(write.number)),
            }
        }
        if let Some(index) = actions.flush {
            self.flushed.insert(node, index);
            self.step(node, Event::Flushed(index));
        }
        for (to, indexes) in actions.load {
            let entries = indexes.map_while(|index| self.logs[&node].get(&index).cloned());
            let entries = entries.take(7).collect();
            self.step(node, Event::Loaded { to, entries });
        }
    }

    /// Delivers a message to its receiver. A snapshot is delivered with its data.
    pub(crate) fn arrive(&mut self, from: NodeId, to: NodeId, message: PeerMessage) {
        let PeerMessage::Raft(envelope) = message else {
            return self.step(to, Event::Peer(from, message));
        };
        let Message::InstallSnapshot { snapshot, .. } = &envelope.message else {
            return self.step(to, Event::Peer(from, PeerMessage::Raft(envelope)));
        };
        if let Some(held_snapshots) = &mut self.held_snapshots {
            return held_snapshots.push((from, to, PeerMessage::Raft(envelope)));
        }

        let data = self.sent_snapshots.remove(&to);
        let mut receiving = SnapshotReceiver::new(
            Box::new(MemoryStaging(Arc::new(MemoryEngine::new()))),
            snapshot,
        );
        for chunk in data.unwrap().chunks(100) {
            receiving.take(&chunk.unwrap()).unwrap();
        }
        let staged = receiving.finish().unwrap();

        self.step(to, Event::Snapshot(envelope, staged));
        let delivered = true;
        self.step(from, Event::SnapshotSent { to, delivered });
        self.snapshots += 1;
    }

    fn next_message(&mut self) -> Option<(NodeId, NodeId, PeerMessage)> {
        let now = self.now.time;
        let sent = self.in_flight.drain(..);
        self.delayed
            .extend(sent.map(|sent| (now + self.latency, sent)));
        Some(self.delayed.pop_front_if(|(at, _)| *at <= now)?.1)
    }

    fn deliver(&mut self) {
        while let Some((from, to, message)) = self.next_message() {
            if !self.cut_off.contains(&from) && !self.cut_off.contains(&to) {
                let forged = self.tamper.as_mut().and_then(|tamper| tamper(&message));
                self.tampered += usize::from(forged.is_some());
                self.arrive(from, to, forged.unwrap_or(message));
            }
        }
    }
}
