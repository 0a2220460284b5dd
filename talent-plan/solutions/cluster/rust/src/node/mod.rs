//! One thread turns requests and the time into events for Raft, and carries out its answers.

mod disk;
mod peers;
mod waiting;

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use kvs::{Job, Reply, Store};
use my_raft::Raft;
use my_raft::protocol::{Apply, Body, Data, Event, Role, Start};
use serde::{Deserialize, Serialize};

use crate::{Options, StateMachine};
use peers::{Packet, Peers};
use waiting::{RequestId, Waiting};

/// The number of applied entries between two snapshots.
const SNAPSHOT_INTERVAL: u64 = 50;
/// The longest wait for a commit, or for another node.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a node with its files in the current directory. `machine` is the state before the first
/// entry. Returns only if the node cannot start, or cannot use its disk.
pub fn run(id: u64, options: &Options, machine: impl StateMachine) -> io::Result<()> {
    let mut node = Node::start(id, options, machine)?;
    let jobs = kvs::listen(options.address)?;

    loop {
        let pause = Duration::from_millis(node.wake.saturating_sub(node.now()));
        if let Ok(job) = jobs.recv_timeout(pause) {
            node.serve(job)?;
        }

        // Look at the clock after each job too: the queue of a busy node is never empty.
        if node.now() >= node.wake {
            node.step(Event::Wake)?;
        }
        node.waiting.expire();
    }
}

/// The command in a log entry.
#[derive(Serialize, Deserialize)]
struct Proposal {
    id: RequestId,
    request: Vec<String>,
}

struct Node<M> {
    raft: Raft,
    store: Store,
    machine: M,
    peers: Peers,
    waiting: Waiting,
    started: Instant,

    // These three come from Raft's latest answer.
    role: Role,
    term: u64,
    wake: u64,

    /// The other node that leads the current term, if this node has heard from it.
    leader: Option<u64>,
    applied_index: u64,
    snapshot_index: u64,
}

impl<M: StateMachine> Node<M> {
    fn start(id: u64, options: &Options, machine: M) -> io::Result<Self> {
        let mut store = Store::open(Path::new("."))?;
        let start = Start {
            id,
            servers: options.nodes.keys().copied().collect(),
            seed: fastrand::u64(..),
            disk: disk::load(&mut store)?,
            limit: None,
        };

        let mut node = Self {
            raft: Raft::default(),
            store,
            machine,
            peers: Peers::start(id, &options.nodes),
            waiting: Waiting::default(),
            started: Instant::now(),
            role: Role::Follower,
            term: 0,
            wake: 0,
            leader: None,
            applied_index: 0,
            snapshot_index: 0,
        };
        node.step(Event::Start(start))?;
        Ok(node)
    }

    /// Returns the milliseconds since the start.
    fn now(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Handles a request from a client or from another node.
    fn serve(&mut self, job: Job) -> io::Result<()> {
        let name = job.request.first().map(|name| name.to_uppercase());
        match name.as_deref() {
            Some("PING") => job.reply(Reply::Status("PONG".into())),
            Some("ROLE") => job.reply(Reply::Status(format!("{:?}", self.role).to_lowercase())),
            Some("RAFT") => self.receive(job)?,
            // Reads go through the log too: this leader may have been replaced.
            _ if self.role == Role::Leader => self.propose(job)?,
            _ => match self.leader {
                Some(leader) => self.peers.forward(leader, job),
                None => job.reply(Reply::Error("TRYAGAIN no leader is known".into())),
            },
        }
        Ok(())
    }

    /// Gives Raft the message of another node.
    fn receive(&mut self, job: Job) -> io::Result<()> {
        let Some(Packet { from, message }) = self.peers.decode(&job.request) else {
            job.reply(Reply::Error("ERR not a message from a peer".into()));
            return Ok(());
        };
        // This reply promises nothing. Raft's own reply is a separate message.
        job.reply(Reply::Status("OK".into()));

        let term = message.term;
        let is_from_leader = matches!(message.body, Body::AppendEntries(_));
        self.step(Event::Message { from, message })?;

        if is_from_leader && term == self.term {
            self.leader = Some(from);
        }
        Ok(())
    }

    /// Adds a request to the log. Its client waits until the entry is applied.
    fn propose(&mut self, job: Job) -> io::Result<()> {
        let request = job.request.clone();
        let id = self.waiting.add(self.term, job);

        let command = Data::encode(&Proposal { id, request });
        self.step(Event::Propose { command })
    }

    /// Gives Raft one event, and carries out its answer.
    fn step(&mut self, event: Event) -> io::Result<()> {
        let answer = self.raft.handle(self.now(), event);
        if answer.term != self.term {
            self.leader = None;
        }
        if answer.role != self.role {
            eprintln!("{:?} in term {}", answer.role, answer.term);
        }
        self.role = answer.role;
        self.term = answer.term;
        self.wake = answer.wake;

        // The messages promise that the vote and the entries are on the disk.
        disk::save(&mut self.store, answer.write)?;
        self.peers.send(answer.send);

        if let Some(install) = answer.install {
            self.machine = install.state.decode()?;
            self.applied_index = install.index;
            self.snapshot_index = install.index;
        }
        for entry in answer.apply {
            self.apply(entry)?;
        }

        if self.applied_index >= self.snapshot_index + SNAPSHOT_INTERVAL {
            self.take_snapshot()?;
        }
        Ok(())
    }

    fn apply(&mut self, entry: Apply) -> io::Result<()> {
        self.applied_index = entry.index;
        if let Some(command) = entry.command {
            let Proposal { id, request } = command.decode()?;
            let reply = self.machine.execute(&request);
            self.waiting.reply(id, reply);
        }
        Ok(())
    }

    fn take_snapshot(&mut self) -> io::Result<()> {
        self.snapshot_index = self.applied_index;
        self.step(Event::Snapshot {
            index: self.applied_index,
            state: Data::encode(&self.machine),
        })
    }
}
