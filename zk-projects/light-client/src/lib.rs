//! An on-chain light client of a `kvs-node` cluster: a contract accepts a value if a SNARK shows
//! that a quorum of more than two thirds of the nodes has signed it with EdDSA.
//!
//! [`cluster`] asks the nodes for values and signatures, [`statement`] is the circuit that checks
//! the signatures, and [`calls`] has the calls of `LightClient.sol`. The contract verifies each
//! proof, so the prover need not be trusted. The crate [`attestation`] defines the signed
//! messages.

pub mod calls;
pub mod cli;
mod client;
pub mod cluster;
mod demo;
mod deployment;
pub mod statement;
