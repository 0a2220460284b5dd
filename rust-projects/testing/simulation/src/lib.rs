//! Building blocks for deterministic discrete-event simulation, independent of the system under
//! test.
//!
//! A simulation takes the next event from a [`Queue`], handles it, and adds the events that follow
//! from it. The [`Network`] decides when a message arrives. All random numbers come from
//! [`Random`], so the same seed gives the same run.
//!
//! Afterwards, [`history`] checks the clients' history for linearizability or snapshot isolation,
//! in the style of Jepsen. It also checks runs with real processes.

mod clock;
pub mod history;
mod network;
mod queue;
mod random;
mod trace;

pub use clock::{Clock, TRUE_RATE};
pub use network::Network;
pub use queue::Queue;
pub use random::Random;
pub use trace::{Line, Trace};

/// The number of a server.
pub type NodeId = u64;
/// Virtual time since the start of the simulation.
pub type Time = std::time::Duration;
