//! The tests of `raft-sim`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cluster;
mod lab_2a;
mod lab_2b;
mod lab_2c;
mod lab_2d;
mod lab_3a;
mod lab_3b;
mod seeds;
