//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod babyjubjub;
mod common;
mod constraints;
mod merkle;
mod payload;
mod poseidon;
mod range;
