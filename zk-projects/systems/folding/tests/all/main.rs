//! All tests of the crate, in one program, so that it is linked only once.
#![allow(clippy::unwrap_used)]

mod cli;
mod proofs;
mod soundness;
