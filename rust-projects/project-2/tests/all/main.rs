//! The tests of `project-2`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cli;
mod crash;
mod failure;
mod store;
