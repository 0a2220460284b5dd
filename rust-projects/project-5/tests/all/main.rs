//! The tests of `project-5`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cli;
mod client;
mod store;
