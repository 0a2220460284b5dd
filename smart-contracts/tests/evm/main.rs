//! Tests of the contracts in the local EVM. All tests are one program, so that dependencies are
//! linked once.
//!
//! `BLESS=1 cargo test -p smart-contracts --test evm` writes generated sources and golden files
//! again; review the difference.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod artifacts;
mod bls12_381;
mod chain;
mod exported;
mod gas;
mod membership;
mod mixer;
mod poseidon;
mod registry;
mod roots;
mod support;
mod token;
mod tree;
mod verifier;
mod verifier_source;
