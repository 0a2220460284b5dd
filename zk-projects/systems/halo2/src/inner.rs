//! Inner proofs: the proofs that an [aggregate](crate::aggregation) verifies. Their circuit is any
//! circuit with one instance column.

use anyhow::{Context, Result};
use halo2_axiom::halo2curves::bn256::{Fr, G1Affine, G2Affine};
use halo2_axiom::plonk::{Circuit, ProvingKey, VerifyingKey};

use crate::reference::Params;
use crate::snark::{self, Hash, Protocol};
use crate::{Proof, scalars};

/// Name of the proof system in `proof.json`.
pub const PROTOCOL: &str = "halo2-inner";

/// The verifying key of inner proofs.
#[derive(Debug)]
pub struct InnerKey {
    pub(crate) protocol: Protocol,
    /// Halo2's hash of the gates, the fixed columns and the copy constraints.
    pub(crate) digest: Fr,
    pub(crate) inputs: usize,
    tau_g2: G2Affine,
}

impl InnerKey {
    /// Describes a circuit that has `inputs` public inputs.
    #[must_use]
    pub fn new(params: &Params, key: &VerifyingKey<G1Affine>, inputs: usize) -> Self {
        Self {
            protocol: snark::protocol(params, key, inputs),
            digest: key.transcript_repr(),
            inputs,
            tau_g2: params.s_g2(),
        }
    }

    /// Verifies a proof. The error is the reason why it is refused.
    pub fn verify(&self, proof: &Proof) -> Result<()> {
        let Proof { public, bytes } = proof;
        let hash = Hash::Poseidon;
        snark::check_sizes(public, self.inputs, bytes, hash.proof_bytes(&self.protocol))?;
        snark::verify(hash, &self.protocol, self.tau_g2, scalars(public), bytes)
    }
}

/// Creates an inner proof and verifies it.
pub fn prove(
    params: &Params,
    key: &ProvingKey<G1Affine>,
    circuit: impl Circuit<Fr>,
    public: &[ark_bn254::Fr],
) -> Result<Proof> {
    let mut bytes = Vec::new();
    snark::prove(
        Hash::Poseidon,
        params,
        key,
        circuit,
        &scalars(public),
        &mut bytes,
    )?;

    let key = InnerKey::new(params, key.get_vk(), public.len());
    let proof = Proof {
        public: public.to_vec(),
        bytes,
    };
    key.verify(&proof)
        .context("the new proof does not verify")?;
    Ok(proof)
}
