//! The statement `merkle` in Halo2 (Plonkish arithmetization, KZG commitments over BN254), with
//! proof aggregation and recursion.
//!
//! | module | content |
//! |---|---|
//! | [`layout`] | the row layout and the witness assignment |
//! | [`circuit`] | the columns, gates and copy constraints |
//! | [`keys`] | keys from a universal setup (powers of tau); prover and verifier |
//! | [`contract`] | the verifier in Solidity, and its call in a local EVM |
//! | [`picture`] | the table as an image |
//! | [`aggregation`], [`recursion`] | the two circuits that verify proofs |
//! | [`inner`], [`outer`] | keys and proofs of the verified and of the verifying circuit |
//! | [`r1cs`] | any R1CS as an inner circuit |
//! | [`snark`], [`mod@reference`], [`progress`] | the parts that they share |

pub mod aggregation;
mod checksum;
pub mod circuit;
pub mod contract;
pub mod inner;
pub mod keys;
pub mod layout;
pub mod outer;
pub mod picture;
pub mod progress;
pub mod r1cs;
pub mod recursion;
pub mod reference;
mod shape;
pub mod snark;
mod verifier;

use halo2_axiom::halo2curves::bn256::Fr;
use halo2_axiom::halo2curves::ff::PrimeField;
use systems_common::powers::little_endian;

pub use crate::snark::Proof;

/// Converts a field element from arkworks' type to Halo2's.
#[must_use]
pub fn scalar(number: ark_bn254::Fr) -> Fr {
    Fr::from_repr(little_endian(number)).expect("both types have the same modulus")
}

fn scalars(numbers: &[ark_bn254::Fr]) -> Vec<Fr> {
    numbers.iter().copied().map(scalar).collect()
}
