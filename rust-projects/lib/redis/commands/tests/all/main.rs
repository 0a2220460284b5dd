//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod collections;
mod cursors;
mod eviction;
mod expiry;
mod large_values;
mod model;
mod pages;
mod rdb;
mod repair;
mod streams;
mod support;
