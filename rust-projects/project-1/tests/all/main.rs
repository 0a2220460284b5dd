//! The tests of `project-1`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cli;
mod store;
