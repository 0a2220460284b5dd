//! A state of the whole system: the servers, the messages on the network, and the history that the
//! rules need.

use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use raft::{Entry, Envelope, Index, NodeId, Term};

use crate::model::disk::Server;
use crate::model::rules::Rule;

/// A value and its hash. The hash is computed only once, because most parts of a state are the same
/// in the next state.
pub struct Hashed<T> {
    hash: u64,
    /// The value without its hash.
    pub(super) value: T,
}

impl<T: Hash> Hashed<T> {
    pub(super) fn new(value: T) -> Arc<Self> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&value);
        Arc::new(Self { hash, value })
    }
}

impl<T> Hash for Hashed<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl<T> PartialEq for Hashed<T> {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl<T: fmt::Debug> fmt::Debug for Hashed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

/// A message on the network.
pub type Sent = Arc<Hashed<Envelope>>;

/// For each kind of event, how often it may still happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    /// Number of commands that may be proposed.
    pub(super) commands: u8,
    /// Number of crashes that may still happen.
    pub(super) crashes: u8,
    /// Number of messages that may still be delivered twice.
    pub(super) duplicates: u8,
    /// Number of extra heartbeat rounds that leaders may still send.
    pub(super) heartbeats: u8,
    /// Number of reads that clients may still start.
    pub(super) reads: u8,
    /// Number of times that a leader may still resign.
    pub(super) resignations: u8,
    /// Number of times that a server may still take a snapshot and compact its log.
    pub(super) snapshots: u8,
}

/// A committed log entry, and the term in which it was committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Committed {
    /// The committed entry.
    pub(super) entry: Entry,
    /// The term of the leader that committed the entry.
    pub(super) in_term: Term,
}

/// A state of the whole system.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct State {
    /// The servers. The server with the id `n` is at position `n - 1`.
    pub(super) servers: Vec<Arc<Hashed<Server>>>,
    /// The messages on the network, ordered by hash. Equal messages are stored only once.
    pub(super) wire: Vec<Sent>,
    /// All entries that any server knows to be committed, from index 1 on.
    pub(super) committed: Vec<Committed>,
    /// For each term, the server that was elected.
    pub(super) leaders: Vec<(Term, NodeId)>,
    /// Reads without an answer: the id of each read, and the number of committed entries when it
    /// began.
    pub(super) reads: Vec<(u64, Index)>,
    /// Limits on the events that may still happen.
    pub(super) left: Budget,
    /// The first rule that was violated on the way to this state.
    pub(super) broken: Option<Rule>,
}

impl State {
    /// Returns server `id`.
    #[must_use]
    pub(super) fn server(&self, id: NodeId) -> &Server {
        &self.servers[position(id)].value
    }

    /// Returns the ids of all servers.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        1..=self.servers.len() as u64
    }

    pub(super) fn put(&mut self, server: Server) {
        let position = position(server.core.id());
        self.servers[position] = Hashed::new(server);
    }

    /// Adds a message to the network. A message that is already there is not added again.
    pub(super) fn send(&mut self, envelope: Envelope) {
        let sent = Hashed::new(envelope);
        if let Err(at) = self.wire.binary_search_by_key(&sent.hash, |held| held.hash) {
            self.wire.insert(at, sent);
        }
    }

    pub(super) fn remove(&mut self, sent: &Sent) {
        self.wire.retain(|held| held.hash != sent.hash);
    }

    pub(super) fn record_violation(&mut self, rule: Rule) {
        self.broken.get_or_insert(rule);
    }
}

fn position(id: NodeId) -> usize {
    usize::try_from(id - 1).expect("servers are few")
}

/// Prints the role, term, log and commit index of each server, and then the messages on the
/// network.
impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for server in &self.servers {
            let Server { core, disk, .. } = &server.value;
            let terms: Vec<_> = core.entries().map(|entry| entry.id.term).collect();
            let durable: Vec<_> = disk.entries.iter().map(|entry| entry.id.term).collect();
            writeln!(
                f,
                "  server {}: {:?} in term {}, vote {:?}, log after {} has terms {terms:?}, on disk {durable:?} of term {}, \
                 committed {}, {} writes under way",
                core.id(),
                core.role(),
                core.hard_state().term,
                core.hard_state().voted_for,
                core.compacted().index,
                disk.hard_state.term,
                core.committed(),
                server.value.unsynced.len(),
            )?;
        }

        for sent in &self.wire {
            let Envelope {
                from,
                to,
                term,
                message,
            } = &sent.value;
            writeln!(f, "  {from} -> {to}, term {term}: {message:?}")?;
        }
        Ok(())
    }
}
