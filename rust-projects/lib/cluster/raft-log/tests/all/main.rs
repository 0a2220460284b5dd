//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod crash;
mod damage;
mod fixtures;
mod log;
mod model;
mod support;
mod syncs;
