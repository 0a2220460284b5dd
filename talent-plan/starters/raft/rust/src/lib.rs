//! The Raft consensus algorithm, without threads, sockets, files or clocks.
//!
//! The caller gives [`Raft::handle`] one event at a time, and carries out each answer. So the same
//! code runs in the simulator and in a real cluster.

pub mod protocol;
mod raft;
mod service;

pub use raft::Raft;
pub use service::Service;
