//! Deterministic simulation testing of replicas, and model checking of the Raft core.
//!
//! # What it is
//!
//! [`Cluster`] runs the real `replica` of several servers on virtual time. Clocks, disks and
//! network are simulated, with faults that can occur in reality. [`run`] drives a cluster from a
//! seed, with clients, fault injection and membership changes. At the end all faults stop, and the
//! cluster must make progress again (liveness).
//!
//! | program | what it does |
//! |---|---|
//! | `raft-sim` | Runs this simulation with many seeds. |
//! | `raft-model` | Model-checks a small cluster exhaustively. It needs the feature `model`. |
//! | `raft-lesson` | Connects the Raft core to the stages of the course's labs. |
//!
//! # The papers
//!
//! The invariants are those of *In Search of an Understandable Consensus Algorithm (Extended
//! Version)*, 2014, and of Ongaro's thesis; the linearizability checker follows Jeannette Wing and
//! Chun Gong, *Testing and Verifying Concurrent Objects*, 1993, with the cache from Gavin Lowe,
//! *Testing for Linearizability*, 2017. For deterministic simulation, see Zhou and others,
//! *FoundationDB*, SIGMOD 2021, section 4.
//!
//! # What it guarantees
//!
//! The same seed and options give the same run, event by event. A violation names the invariant and
//! the options that reproduce it.
//!
//! # Limits
//!
//! The simulation only tests events that happen, and the counts of [`Sometimes`] show which ones
//! did. There are no Byzantine faults, and disks never return corrupt data. The simulated engine
//! loses only whole batches. The tests of `storage` also cover writes that are torn at any byte.
//!
//! # How it works
//!
//! ```text
//!        seed --> faults, clients                 queue of what is due, on virtual time
//!                    |                                  |
//!                    v                                  v
//!                 Cluster ------------------------> a server's step ----> invariants (what changed)
//!                    ^                                  | actions
//!                    '---- answers --- clients          |--> disk: syncs, loses, fills up
//!                             |                         '--> network: delays, loses, repeats, blocks
//!                             '--> history of each key --> linearizable?
//! ```

mod actions;
mod clients;
mod cluster;
mod control;
mod counters;
mod disk;
mod engine;
mod expiring;
mod faults;
mod file_disk;
mod invariants;
#[cfg(feature = "model")]
pub mod model;
mod node;
mod observe;
mod proposers;
mod rollback;
mod run;
mod shrink;
mod transport;

pub use cluster::{Cluster, Notification, Setup, Stepped};
pub use control::DiskCopy;
pub use counters::{Counters, Sometimes};
pub use disk::{DiskFailed, LogDisk, MemoryDisk};
pub use faults::{Fault, UnknownFault};
pub use file_disk::FileDisk;
pub use invariants::Violation;
pub use node::{CrashPoint, DiskSpeed, Stop};
pub use run::{Options, RunReport, run};
pub use shrink::shrink;
