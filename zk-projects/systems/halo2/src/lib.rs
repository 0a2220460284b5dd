//! The statement `merkle` in Halo2, with KZG commitments over BN254.
//!
//! | module | content |
//! |---|---|
//! | [`layout`] | which row of the table computes what, and the values of the cells |
//! | [`circuit`] | the columns, gates and copy constraints |
//! | [`keys`] | keys from powers of tau; prover and verifier |
//! | [`contract`] | the verifier in Solidity, and its call in a local EVM |
//! | [`picture`] | the table as an image |

pub mod circuit;
pub mod contract;
pub mod keys;
pub mod layout;
pub mod picture;

use halo2_axiom::halo2curves::bn256::Fr;
use halo2_axiom::halo2curves::ff::PrimeField;
use systems_common::powers::little_endian;

/// Converts a field element from arkworks' type to Halo2's.
#[must_use]
pub fn scalar(number: ark_bn254::Fr) -> Fr {
    Fr::from_repr(little_endian(number)).expect("both types have the same modulus")
}
