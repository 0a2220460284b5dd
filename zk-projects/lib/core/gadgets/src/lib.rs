//! Building blocks for the statements of zero-knowledge proofs: each exists as native code and as a
//! circuit, with the same results. The circuits take and return the types of `ark-r1cs-std`, so any
//! arkworks circuit over BN254 can use them.
//!
//! # What it is
//!
//! | module | what | constraints |
//! |---|---|---|
//! | [`circuit`] | selection, and tests for 0 and for a bit | 1 to 3 |
//! | [`inputs`] | marks private inputs for the audit | 0 |
//! | [`poseidon`] | a hash made for circuits, with circomlib's parameters | 213, 240, 261, 297 for 1 to 4 inputs |
//! | [`merkle`] | trees of arity 2 and 4, a path in them, and the change of a leaf | for each level those of a hash, and 2 (arity 2) or 5 (arity 4) |
//! | [`nullifier`] | numbers that mark a secret as used without showing it | those of the hash |
//! | [`range`] | splits a number into bits: into n bits, which shows that the number is below 2^n, or into all 254 bits | n + 1, or 354 |
//! | [`sha256`] | only the constants of SHA-256 | |
//! | [`context`] | the arguments of a contract call, bound by one public input | 1 |
//! | [`payload`] | any number of public values, bound by three public inputs | 42 for each value |
//! | [`babyjubjub`] | an elliptic curve with EdDSA signatures and ElGamal encryption, as in circomlib | 3,909 for a signature |
//! | [`identity`], [`encoding`] | a member's secret; numbers as bytes, and secrets as text | |
//!
//! # What it guarantees
//!
//! Native code and circuit have the same result for each input. A property test in each module
//! checks this. The hash is compared with two independent implementations. The number of
//! constraints of each circuit is in `tests/golden/constraints.txt`, and does not depend on values.
//!
//! # Limits
//!
//! Native code does not run in constant time: run it only on the prover's own machine.
//!
//! `ark-r1cs-std` records secret values in `tracing` spans with the target `gr1cs`. A program that
//! logs must disable this target.

pub mod babyjubjub;
pub mod circuit;
pub mod context;
pub mod encoding;
pub mod identity;
pub mod inputs;
pub mod merkle;
pub mod nullifier;
pub mod payload;
pub mod poseidon;
pub mod range;
pub mod sha256;

/// The types and traits of arkworks that a circuit needs, and the functions for private inputs.
pub mod prelude {
    pub use ark_r1cs_std::fields::fp::FpVar;
    pub use ark_r1cs_std::prelude::*;
    pub use ark_relations::gr1cs::{ConstraintSystemRef, SynthesisError};

    pub use crate::inputs::{mark_private, private_input, private_inputs};
}
