//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod client;
mod hermitage;
mod last_changes;
mod local;
mod model;
mod scenarios;
mod simulation;
mod support;
