//! A light client of a `kvs-node` cluster: a contract accepts a value if more than two thirds of
//! the nodes have signed it.
//!
//! [`cluster`] asks the nodes for values and signatures, and [`calls`] turns them into calls of
//! `LightClient.sol`. The contract checks everything, so nobody has to trust this program. The
//! crate [`attestation`] defines the signed messages.

pub mod calls;
pub mod cli;
pub mod cluster;
mod demo;
mod deployment;
