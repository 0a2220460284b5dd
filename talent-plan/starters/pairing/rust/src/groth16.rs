//! The proofs of Groth, "On the Size of Pairing-based Non-interactive Arguments" (2016), section
//! 3.2.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Returns the proof with the blinding numbers r and s, or `None` if a constraint is broken.
pub fn prove(key: &ProvingKey, witness: &[Fr], r: Fr, s: Fr) -> Option<Proof> {
    todo!("prove")
}

/// Returns true if the proof is valid for these public inputs. They do not include the constant 1.
pub fn verify_proof(key: &VerifyingKey, inputs: &[Fr], proof: &Proof) -> bool {
    todo!("verify_proof")
}
