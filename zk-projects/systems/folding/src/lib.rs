//! One proof for any number of changes of a Merkle tree, by folding with Nova ([KST22]).
//!
//! | module | content |
//! |---|---|
//! | [`claim`] | the statement: these leaves lead from one root to another |
//! | [`step`] | the circuit that appends one leaf |
//! | [`bridge`] | any circuit of the toolkit as a step of Nova |
//! | [`keys`] | keys from powers of tau; prover and verifier |
//!
//! [KST22]: https://eprint.iacr.org/2021/370

pub mod bridge;
pub mod claim;
pub mod keys;
pub mod step;
