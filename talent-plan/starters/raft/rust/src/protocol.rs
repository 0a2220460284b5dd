//! The events, messages and answers of all Raft labs. raft-protocol.md of the course explains them.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The input of a server.
#[derive(Debug, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum Event {
    /// The first event of each process.
    Start(Start),
    /// The time in [`Answer::wake`] has come.
    Wake,
    /// A message from another server has arrived.
    Message { from: u64, message: Message },
    /// Lab 2B: a leader adds the command to its log. Other servers ignore it.
    Propose { command: Data },
    /// Lab 2D: this state can replace the entries up to `index`.
    Snapshot { index: u64, state: Data },
    /// Lab 3A: a request from a client has arrived.
    Request(Request),
}

#[derive(Debug, Deserialize)]
pub struct Start {
    pub id: u64,
    /// The ids of all servers, including this one.
    pub servers: Vec<u64>,
    /// The seed for all random numbers.
    pub seed: u64,
    /// Lab 2C: all that the server has written before.
    pub disk: Disk,
    /// Lab 3B: the size of the log in bytes at which the service takes a snapshot.
    pub limit: Option<usize>,
}

/// The keys and values that survive a crash.
pub type Disk = BTreeMap<String, Data>;

/// Changes of the disk. `None` removes a key.
pub type Writes = BTreeMap<String, Option<Data>>;

/// The output of a server. The caller carries out `write` before all other fields.
#[derive(Debug, Default, Serialize)]
pub struct Answer {
    pub role: Role,
    pub term: u64,
    /// The time of the next [`Event::Wake`], in milliseconds.
    pub wake: u64,
    pub send: Vec<Outgoing>,
    /// Lab 2B: the newly committed entries, in the order of the log.
    pub apply: Vec<Apply>,
    /// Lab 2C: changes that reach the disk together or not at all.
    pub write: Writes,
    /// Lab 2D: a snapshot that replaces the state machine, before `apply` is carried out.
    pub install: Option<Install>,
    /// Lab 3A: the replies to clients.
    pub reply: Vec<Reply>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

#[derive(Debug, Serialize)]
pub struct Outgoing {
    pub to: u64,
    pub message: Message,
}

#[derive(Debug, Serialize)]
pub struct Apply {
    pub index: u64,
    pub command: Option<Data>,
}

#[derive(Debug, Serialize)]
pub struct Install {
    pub index: u64,
    pub state: Data,
}

/// A message between two servers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Message {
    /// The current term of the sender.
    pub term: u64,
    #[serde(flatten)]
    pub body: Body,
}

/// The requests and replies of figures 2 and 13 in the Raft paper.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all_fields = "camelCase")]
pub enum Body {
    RequestVote(RequestVote),
    RequestVoteReply {
        vote_granted: bool,
    },
    AppendEntries(AppendEntries),
    /// This also answers `InstallSnapshot`.
    AppendEntriesReply {
        success: bool,
        /// Lab 2B: the last index of the request. After a refusal, the next `prev_log_index` to
        /// try.
        #[serde(default)]
        match_index: u64,
    },
    InstallSnapshot(Snapshot),
}

/// In lab 2A, send `RequestVote::default()`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestVote {
    pub last_log_index: u64,
    pub last_log_term: u64,
}

/// In lab 2A, send `AppendEntries::default()`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AppendEntries {
    pub prev_log_index: u64,
    pub prev_log_term: u64,
    pub entries: Vec<Entry>,
    pub leader_commit: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Entry {
    pub term: u64,
    /// `None` in the empty entry of a new leader.
    pub command: Option<Data>,
}

/// The state of the state machine after the entry with this index and term.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    pub last_included_index: u64,
    pub last_included_term: u64,
    pub data: Data,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    pub client: u64,
    /// Each client counts its requests from 1. A repeated request keeps its number.
    pub number: u64,
    pub command: Command,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub operation: Operation,
    pub key: String,
    /// Only [`Operation::Put`] uses it.
    #[serde(default)]
    pub value: i64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    Put,
    Increment,
    Get,
}

#[derive(Debug, Serialize)]
pub struct Reply {
    pub client: u64,
    pub number: u64,
    pub result: Outcome,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The result of `Put`.
    #[serde(rename = "OK")]
    Ok,
    /// The result of `Increment` and `Get`.
    #[serde(untagged)]
    Value(Option<i64>),
}

/// An encoded value whose type only its writer knows: a command, a state, or a value on the disk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Data(serde_json::Value);

impl Data {
    /// Encodes a value. Panics if it contains a map whose keys are not strings or numbers.
    pub fn encode(value: &impl Serialize) -> Self {
        Self(serde_json::to_value(value).expect("the keys of all maps are strings or numbers"))
    }

    /// Decodes the value. Fails if it is not a `T`.
    pub fn decode<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        T::deserialize(&self.0)
    }

    /// Returns the size on the disk, in bytes.
    pub fn size(&self) -> usize {
        self.0.to_string().len()
    }
}
