//! The tests of `project-4`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cli;
mod engines;
mod server;
mod store;
mod thread_pools;
