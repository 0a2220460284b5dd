//! The tests of `raft-sim`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cluster;
mod labs;
mod seeds;
