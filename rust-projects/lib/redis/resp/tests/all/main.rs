//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod conversation;
mod fuzz_seeds;
mod redis;
mod replies;
mod requests;
