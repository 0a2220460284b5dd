//! R1CS gadgets for zk-SNARK circuits, each with a native implementation that gives the same
//! results. The gadgets take and return the types of `ark-r1cs-std`, so any arkworks circuit over
//! BN254 can use them. [`poseidon`], [`merkle`] and [`range`] each have an example.
//!
//! # What it is
//!
//! | module | what | constraints |
//! |---|---|---|
//! | [`circuit`] | conditional selection, zero test, booleanity constraint | 1 to 3 |
//! | [`inputs`] | marks private inputs for the audit | 0 |
//! | [`poseidon`] | a SNARK-friendly hash, with circomlib's parameters | 213, 240, 261, 297 for 1 to 4 inputs |
//! | [`merkle`] | Merkle trees of arity 2 and 4: membership proofs and leaf updates | for each level those of a hash, and 2 (arity 2) or 5 (arity 4) |
//! | [`nullifier`] | nullifiers, which mark a secret as used without revealing it | those of the hash |
//! | [`range`] | bit decomposition: an n-bit range check, or the canonical 254 bits | n + 1, or 354 |
//! | [`sha256`] | only the constants of SHA-256 | |
//! | [`context`] | the arguments of a contract call, bound by one public input | 1 |
//! | [`payload`] | any number of public values, bound by three public inputs | 42 for each value |
//! | [`babyjubjub`] | an embedded twisted Edwards curve with EdDSA signatures and ElGamal encryption, as in circomlib | 3,909 for a signature |
//! | [`identity`], [`encoding`] | identity commitments; field elements as bytes, and secrets as text | |
//!
//! # What it guarantees
//!
//! Native code and circuit have the same result for each input. A property test in each module
//! checks this. The hash is compared with two independent implementations. The number of
//! constraints of each circuit is in `tests/golden/constraints.txt`, and does not depend on values.
//!
//! # Limits
//!
//! Native code is not constant-time, so it has timing side channels: run it only on the prover's
//! own machine.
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
