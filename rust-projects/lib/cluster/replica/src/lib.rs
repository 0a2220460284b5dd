//! The key-value store as a replicated state machine. The crate is *sans-I/O*: it makes all of a
//! replica's decisions, and the caller performs the I/O.
//!
//! # What it is
//!
//! [`Replica`] joins the consensus core ([`raft`]), a state machine over a storage engine, sessions
//! and the read queue. It knows no commands: the leader lets an [`Application`] execute each
//! request once, and the log contains the [`Effects`].
//!
//! [`Replica::step`] takes an event and returns the actions to carry out. It is synchronous and has
//! no thread, clock, socket or log file. The caller, which is a server or a simulator, never makes
//! a decision that depends on Raft's state.
//!
//! # The papers
//!
//! Raft, section 8, and Ongaro's thesis, chapter 6, describe client interaction: sessions
//! deduplicate retried requests (thesis, 6.3), and `ReadIndex` makes reads linearizable
//! (thesis, 6.4).
//!
//! # What it guarantees
//!
//! An acknowledged request is replicated on a majority and is applied exactly once. A read sees
//! every request acknowledged before it began. Two replicas that applied the same entries hold the
//! same bytes, and compare hashes within seconds of each write to detect divergence. If this server
//! cannot know whether a request was applied, it tells the client so.
//!
//! After a start from an older copy of its data, a server still gives no client the reply to
//! another request. A server that finds [`Evidence`] of such a rollback stops.
//!
//! # Limits
//!
//! A client that lost its connection to a server does not learn whether its last request was
//! applied. If it sends the request again, it may be applied twice: only retries by servers are
//! deduplicated, not those by clients.
//!
//! # How it works
//!
//! ```text
//!   client -- Write --> follower -- Forward --> leader: runs a Job -----> log of a majority
//!                          |                                                     |
//!                          '<-- replies from the entry, once it is applied <-----' committed
//!
//!   client -- Read ---> follower -- ReadIndex --> leader: asks a majority whether it still leads
//!                          |                        |
//!                          '<- when applied up to --' index
//! ```
//!
//! Each layer imports only the layers below it:
//!
//! | layer | content |
//! |---|---|
//! | `replica` | passes events to the tasks |
//! | `protocol` | the tasks: requests, proposals, reads, clocks, disk space, membership, maintenance |
//! | `server` | the consensus core and the state machine together |
//! | `event`, `message`, `settings` | input and output |
//! | `execution` | the leader's pending state, jobs and the disk alarm |
//! | `state` | the state machine, sessions and snapshots |
//! | `format` | the encoding of requests, log entries and snapshots |
//!
//! The crates `redis-replica` and `raft-sim` test whole clusters, with Redis commands.

mod client;
mod event;
mod execution;
mod format;
#[cfg(test)]
mod frozen;
mod message;
mod protocol;
mod replica;
mod server;
mod settings;
mod state;

pub use client::Client;
pub use event::{
    Actions, AdminCommand, Answer, Changes, ConfirmedLeader, Event, Now, Space, Stop, Successor,
};
pub use execution::job::{Application, Failure, Job, JobResult, Transaction};
pub use format::attest::{ATTESTATION_IS_OFF, AttestRequest, Attestation, MAX_ATTESTED_BYTES};
pub use format::codec::{FORMAT, MESSAGE_FORMAT, Malformed};
pub use format::member::Member;
pub use format::record::{Effects, changes_of, origin_of};
pub use format::region::Epoch;
pub use format::request::{MAX_BOOT, Request, RequestId};
pub use format::stream::{CHUNK_BYTES, Encoder, SnapshotCheck, StreamError};
pub use message::{ClockMessage, ClockRequest, EncodedMessage, Headroom, PeerMessage};
pub use protocol::admin::MAX_PROMOTION_LAG;
pub use replica::{OpenError, Recovered, Replica};
pub use settings::Settings;
pub use state::apply_state::StateEngine;
pub use state::error::{Evidence, MembershipError, StateMachineError};
pub use state::machine::{StateMachine, ValueReader};
pub use state::registry::Registry;
pub use state::sessions::WINDOW;
pub use state::snapshot::{Restore, Snapshot};
pub use state::staging::{ReceivedSnapshot, SnapshotReceiver, Staging, StateWriter};
