//! The tests of `kvs-admin`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod cli;
mod cluster;
mod copy;
mod frozen;
mod interrupted;
mod json_lines;
mod kubernetes;
mod moving_in;
mod support;
mod unfinished;
