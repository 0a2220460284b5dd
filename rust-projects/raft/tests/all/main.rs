//! The tests of `raft`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod paper;
mod scenarios;
mod support;
