//! One replica of the replicated key-value store. This crate makes all decisions, and the caller
//! does the input and output.
//!
//! # What it is
//!
//! [`Replica`] joins the consensus core ([`raft`]), the state machine (`commands` over a storage
//! engine), sessions and the queue of reads. [`Replica::step`] takes an event and returns the
//! actions to carry out. It is synchronous and has no thread, clock, socket or log file. The
//! caller, which is a server or a simulator, never makes a decision that depends on Raft's state.
//!
//! # The papers
//!
//! Raft, section 8, and Ongaro's thesis, chapter 6, for clients: each request is applied once,
//! reads are linearizable.
//!
//! # What it guarantees
//!
//! A request that was answered is in the logs of a majority and is applied exactly once. A read
//! sees every request answered before it began. Two replicas that applied the same entries hold the
//! same bytes, and regularly compare hashes to check it. If this server cannot know whether a
//! request was applied, it tells the client so.
//!
//! # Limits
//!
//! A client that lost its connection to a server does not learn whether its last request was
//! applied. If it sends the request again, it may be applied twice: only retries by servers are
//! recognised, not those by clients.
//!
//! # How it works
//!
//! ```text
//!   client -- Write --> follower -- Forward --> leader: adds the time --> log of a majority
//!                          |                                                     |
//!                          '<-- reply, computed by the follower as it applies <--' committed
//!
//!   client -- Read ---> follower -- ReadIndex --> leader: asks a majority whether it still leads
//!                          |                        |
//!                          '<- when applied up to --' index
//! ```
//!
//! - `state_machine` applies the log, and `executor` computes the effects of a request's commands.
//! - `requests` and `reads` are the two paths above; `sessions` recognises requests that were
//!   already applied.
//! - `changes` are computed by callers outside of this crate, and applied only if the same leader
//!   still leads. `region` stores the epoch that they are for.
//! - `scripts` and `job` execute scripts and watched transactions on the leader; `watches` knows
//!   which watched keys have changed.
//! - `clock` keeps the time by which keys expire.
//! - `maintenance` expires keys, flushes the engine, compacts the log and compares hashes. `space`
//!   handles full disks.
//! - `snapshot` is the whole state for another server or a backup, `stream` its encoding, and
//!   `staging` receives it.
//! - `registry` holds the members' addresses, and `announce` keeps them current. `upgrade` raises
//!   the cluster version.
//! - `attest` decides what the servers sign for light clients.
//! - `admin` handles the commands of operators, and `stopping` a graceful stop.

mod admin;
mod announce;
mod attest;
mod backlog;
mod changes;
mod clock;
mod codec;
mod event;
mod eviction;
mod executor;
mod job;
mod maintenance;
mod reads;
mod record;
mod region;
mod registry;
mod replica;
mod requests;
mod scripts;
mod sessions;
mod snapshot;
mod space;
mod staging;
mod state_hash;
mod state_machine;
mod stopping;
mod stream;
mod upgrade;
mod version;
mod watches;

pub use admin::{AdminCommand, MAX_PROMOTION_LAG, MembershipError};
pub use attest::{ATTESTATION_IS_OFF, AttestRequest, Attestation, MAX_ATTESTED_BYTES};
pub use changes::{Changes, Lead};
pub use clock::{ClockMessage, ClockRequest};
pub use codec::Malformed;
pub use event::{Actions, Answer, Client, Event, Now, PeerMessage, Settings};
pub use job::{Job, JobResult};
pub use record::{Request, RequestId, origin_of};
pub use region::Epoch;
pub use registry::{Member, Registry};
pub use replica::{MAX_BOOT, OpenError, Recovered, Replica};
pub use sessions::WINDOW;
pub use snapshot::{Restore, Snapshot};
pub use space::{RAW_COLUMN, SAFE_POINTS_KEY, Space};
pub use staging::{ReceivedSnapshot, SnapshotReceiver, Staging};
pub use state_machine::{FORMAT, StateEngine, StateMachine, StateMachineError};
pub use stopping::Stop;
pub use stream::{CHUNK_BYTES, Encoder, SnapshotCheck, StreamError};
pub use version::Version;
pub use watches::exec_command;
