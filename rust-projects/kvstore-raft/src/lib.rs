//! A Raft-replicated key-value store for Redis and TiKV clients: the threads, network and disk I/O
//! around the sans-I/O [`replica`].
//!
//! # What it is
//!
//! The crate has layers. A module uses only its own layer and the layers above it in this list;
//! `cargo xtask edges` checks this.
//!
//! | layer | contents |
//! |---|---|
//! | `system` | clock and threads |
//! | `auth` | TLS, the cluster's token and the proofs of it |
//! | `metrics`, `config` | counters and histograms; the options of a node |
//! | `transport` | addresses, connections and messages of nodes, operators and TiKV clients |
//! | `data_dir` | the contents of a data directory: identity, log, engines of the state machine |
//! | `bootstrap` | bootstrapping a new cluster, and joining an existing one |
//! | `node` | the thread that owns the replica, the queues in front of it, and the connections to other nodes |
//! | `services` | one module for each kind of client: `redis`, `tikv`, `admin`, `http` |
//! | `run`, `dev` | start one node, or a cluster for development |
//! | `program` | the command line and the log of `kvs-node` |
//!
//! # What it guarantees
//!
//! An acknowledged write is durable on a majority of the voters. Reads are linearizable: on any
//! node, a read sees every write that was acknowledged before it began. If the outcome of a write
//! is not known, the client gets `-UNKNOWN`. `-BUSY` and `-CLUSTERDOWN` mean that the request was
//! not executed.
//!
//! # Limits
//!
//! Without certificates, nodes connect to each other on loopback only. Clients on other machines
//! need a password or a certificate, and nodes and operators need a token.
//!
//! # How it works
//!
//! ```text
//!   redis-cli --> services::redis --.                     .--> log: append, one sync for all
//!                                   |--> node::thread ---<
//!   peers <-------> node::peers ----'    (replica)        '--> engine: applied, unsynced
//! ```

#![allow(
    clippy::result_large_err,
    reason = "`Status`, the error type of tonic's services, is large"
)]

mod auth;
mod bootstrap;
mod config;
mod data_dir;
mod dev;
mod metrics;
mod node;
pub mod program;
mod run;
mod services;
mod system;
mod transport;

pub use auth::access::{Access, AccessError};
pub use auth::tls::{AddressError, Credentials, TlsError, TlsFiles};
pub use auth::token::{Token, TokenError};
pub use bootstrap::BootstrapError;
pub use config::{Config, TikvOptions, cluster_name};
pub use data_dir::DataDirError;
pub use data_dir::engines::StateError;
pub use data_dir::open::{cluster_id, token_file};
pub use data_dir::restore::{RecoveryReport, recover, restore};
pub use dev::{Dev, DevError};
pub use node::request_queue::Status;
pub use node::thread::NodeError;
pub use proto::admin as messages;
pub use replica::{FORMAT, MESSAGE_FORMAT, SnapshotCheck, StateMachineError};
pub use run::{RunError, run, runtime};
pub use transport::addresses::ListenError;
pub use transport::admin_client::{AdminError, Operator};
