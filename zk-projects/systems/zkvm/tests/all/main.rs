//! Tests of the programs, and of their proofs. Only the module `proofs` is slow.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod programs;
mod proofs;
