//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod ceremony;
#[path = "../common/mod.rs"]
mod common;
mod golden;
mod keys;
mod prove;
mod refused;
mod setup;
mod setup_key;
mod snarkjs;
mod snarkjs_powers;
mod snarkjs_setup;
