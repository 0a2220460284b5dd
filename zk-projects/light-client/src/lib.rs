//! A light client of a `kvs-node` cluster: a contract accepts a value if a proof shows that more
//! than two thirds of the nodes have signed it.
//!
//! [`cluster`] asks the nodes for values and signatures, [`statement`] is the circuit that checks
//! the signatures, and [`calls`] has the calls of `LightClient.sol`. The contract verifies each
//! proof, so nobody has to trust this program. The crate [`attestation`] defines the signed
//! messages.

pub mod calls;
pub mod cli;
mod client;
pub mod cluster;
mod demo;
mod deployment;
pub mod statement;
