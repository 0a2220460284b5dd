//! Exhaustive model checking of the Raft core.
//!
//! # What it is
//!
//! The model checker visits every state that a small cluster can reach. The servers run the real
//! code, [`raft::Core`]. In a crash, a disk loses writes that were not synced. The network delays,
//! reorders, loses and duplicates messages. [`RaftModel`] defines the possible next steps,
//! `stateright` visits the states, and `rules.rs` defines what must hold in each state.
//!
//! # What it guarantees
//!
//! A run that completes has checked *all* schedules within its bounds: the number of terms,
//! commands and crashes, and the number of messages in flight. [`scenarios`] defines the bounds.
//! Some scenarios start in a later state, because the interesting states are too far from the
//! initial one. States are compared by 64-bit hashes; with ten million states, the probability that
//! two different states have the same hash is about three in a million.
//!
//! # Limits
//!
//! The model has no time. Elections and heartbeats are actions that can happen at any moment, which
//! covers all schedules of timeouts and more. A follower answers candidates even while it hears
//! from a leader: the rule against this is disabled, because it only prevents unnecessary
//! elections. The model does not check that the cluster makes progress. A crashed server restarts
//! at once; the loss of all its messages covers a server that stays down.
//!
//! # How it works
//!
//! ```text
//!   Campaign(1)  --> server 1: write 1 (term 1, vote) waits for its disk, as do two requests for votes
//!   Sync(1, 1)   --> durable: the requests are under way
//!   Deliver      --> server 2: write 1 (term 1, vote for 1) and the answer that waits for it
//!   Crash(2, 0)  --> the write is lost and the answer with it; Crash(2, 1) keeps the write and loses the answer
//! ```

mod check;
mod disk;
mod rules;
pub mod scenarios;
mod state;
mod transitions;

pub use check::{CheckReport, Violation, check, check_nearest};
pub use rules::Event;
pub use state::{Hashed, Sent, State};
pub use transitions::{Action, RaftModel};
