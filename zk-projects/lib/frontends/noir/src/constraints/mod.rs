//! The constraints of ACIR's memory and black box functions. These modules do not depend on the
//! types of ACIR.

pub(crate) mod bits;
pub(crate) mod blake;
pub(crate) mod curve;
pub(crate) mod keccak;
pub(crate) mod memory;
pub(crate) mod poseidon2;
pub(crate) mod sha256;
