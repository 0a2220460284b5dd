//! The verifier of your proofs. Do not change this file: it uses your rules, but nothing of your
//! prover.

use halo2_proofs::pasta::{EqAffine, Fp};
use halo2_proofs::plonk::{Error, SingleVerifier, VerifyingKey, keygen_vk, verify_proof};
use halo2_proofs::poly::commitment::Params;
use halo2_proofs::transcript::Blake2bRead;

use crate::table::Bill;

/// Returns the commitments to the fixed columns and to the copy constraints.
pub fn create_key(params: &Params<EqAffine>) -> Result<VerifyingKey<EqAffine>, Error> {
    keygen_vk(params, &Bill::blank())
}

/// Returns true if the proof is valid for this instance column, and has no further bytes.
pub fn verify(
    params: &Params<EqAffine>,
    key: &VerifyingKey<EqAffine>,
    instance: &[Fp],
    proof: &[u8],
) -> bool {
    let mut unread = proof;
    let mut transcript = Blake2bRead::init(&mut unread);
    let strategy = SingleVerifier::new(params);
    let result = verify_proof(params, key, strategy, &[&[instance]], &mut transcript);
    result.is_ok() && unread.is_empty()
}
