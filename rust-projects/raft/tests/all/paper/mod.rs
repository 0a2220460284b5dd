//! Tests of the rules in the Raft paper and in Ongaro's thesis: Figure 2, sections 5 to 8, and the
//! parts of the thesis that the core implements. Tests of longer sequences of events are in
//! `tests/scenarios`.

mod append_entries;
mod clients;
mod commitment;
mod elections;
mod liveness;
mod membership;
mod replication;
mod request_vote;
mod servers;
mod snapshots;
mod transfer_and_pre_vote;
