//! Groth16 over BN254: statements, snarkjs' files, setup, prove, verify, Solidity.
//!
//! # Read the code
//!
//! 1. `examples/prove.rs`: a circuit, its key, a proof and a forgery. Run it with `cargo run
//!    --example prove-factors`.
//! 2. [`statement`] and [`circuit`]: the two traits that an application implements.
//! 3. [`r1cs`]: constraints as three matrices.
//! 4. [`key`] and `setup/local.rs`: the parts of a key, and how one party computes them.
//! 5. [`prove`]: the three points of a proof.
//! 6. [`verify`] and [`solidity`]: the verifier, in Rust and as a contract.

pub mod arkworks;
pub mod circuit;
pub mod digest;
pub mod field_text;
pub mod files;
pub mod input;
pub mod key;
pub mod payload;
pub mod prove;
pub mod r1cs;
pub mod setup;
pub mod solidity;
pub mod statement;
pub mod verify;
