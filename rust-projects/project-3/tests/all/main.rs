//! The tests of `project-3`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cli;
mod engines;
mod protocol;
