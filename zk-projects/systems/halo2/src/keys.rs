//! Keys, prover and verifier of the statement `merkle`.
//!
//! The transcript uses Keccak, so the contract accepts the same proofs. [`prove_inner`] creates
//! proofs for an aggregate instead.

use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use ark_ff::FftField;
use halo2_axiom::SerdeFormat;
use halo2_axiom::halo2curves::bn256::{Bn256, Fq, Fq2, Fr, G1Affine, G2Affine};
use halo2_axiom::halo2curves::ff::PrimeField;
use halo2_axiom::plonk::{ProvingKey, VerifyingKey, keygen_pk, keygen_vk, verify_proof};
use halo2_axiom::poly::EvaluationDomain;
use halo2_axiom::poly::kzg::commitment::ParamsKZG;
use halo2_axiom::poly::kzg::multiopen::VerifierSHPLONK;
use halo2_axiom::poly::kzg::strategy::SingleStrategy;
use halo2_axiom::transcript::TranscriptReadBuffer;
use merkle_proof::statement::TREE;
use merkle_proof::{Membership, Private, Public};
use proof::key::Origin;
use proof::statement::Statement;
use rand::rngs::OsRng;
use snark_verifier::system::halo2::transcript::evm::EvmTranscript;
use systems_common::keys::KeyDirectory;
use systems_common::powers::{Powers, little_endian};

use crate::circuit::MembershipCircuit;
use crate::inner::{self, InnerKey};
use crate::layout::{Layout, Table};
use crate::snark::{self, Hash};
use crate::{Proof, scalar, scalars};

/// Name of the proof system in `proof.json` and in the manifest of the keys.
pub const PROTOCOL: &str = "halo2-kzg-shplonk";
/// log2 of the number of rows of the table, and of the number of powers of tau that it needs.
pub const K: u32 = 11;
/// Size of every proof in bytes.
pub const PROOF_BYTES: usize = 1760;
/// Names of the public inputs, in order.
pub const PUBLIC_INPUTS: [&str; 4] = ["root", "nullifier", "scope", "signal"];

/// The reference string and the verifying key.
#[derive(Debug)]
pub struct Keys {
    pub(crate) parameters: ParamsKZG<Bn256>,
    pub(crate) verifying: VerifyingKey<G1Affine>,
    /// Source of the reference string: a ceremony, or an insecure setup.
    pub origin: Origin,
}

/// Keys together with the proving key.
#[derive(Debug)]
pub struct Prover<'a> {
    keys: &'a Keys,
    proving: ProvingKey<G1Affine>,
}

/// Returns the layout for the tree of `merkle-proof`.
#[must_use]
pub fn layout() -> Layout {
    Layout::new(TREE.depth() as usize)
}

fn circuit(table: Option<Table>) -> MembershipCircuit {
    let layout = layout();
    MembershipCircuit { layout, table }
}

impl Keys {
    /// Computes the keys from 2^[`K`] powers of tau. This step has no secret: it gives the same
    /// keys on every machine.
    pub fn new(powers: &Powers) -> Result<Self> {
        Self::from_parameters(parameters(powers), powers.origin())
    }

    fn from_parameters(parameters: ParamsKZG<Bn256>, origin: Origin) -> Result<Self> {
        let verifying = keygen_vk(&parameters, &circuit(None))?;
        Ok(Self {
            parameters,
            verifying,
            origin,
        })
    }

    /// Writes a new key directory.
    pub fn save(&self, directory: &Path) -> Result<()> {
        let mut powers = Vec::new();
        self.parameters
            .write_custom(&mut powers, SerdeFormat::RawBytes)?;
        KeyDirectory::create(directory, PROTOCOL, self.origin, &powers, &self.id())
    }

    /// Reads a directory that [`Self::save`] wrote.
    pub fn load(directory: &Path) -> Result<Self> {
        let directory = KeyDirectory::open(directory, PROTOCOL)?;
        let mut powers = directory.powers();
        ensure!(
            powers.starts_with(&K.to_le_bytes()),
            "the keys are for a circuit of another size: run `setup` again"
        );

        let parameters = ParamsKZG::read_custom(&mut powers, SerdeFormat::RawBytes)
            .context("the keys are damaged")?;
        let keys = Self::from_parameters(parameters, directory.origin())?;
        directory.check_verifying_key(&keys.id())?;
        Ok(keys)
    }

    /// Returns Halo2's hash of the verifying key, which covers the gates, the fixed columns and the
    /// copy constraints.
    fn id(&self) -> [u8; 32] {
        self.verifying.transcript_repr().to_repr()
    }

    /// Returns the size of the verifying key in bytes.
    #[must_use]
    pub fn verifying_key_bytes(&self) -> usize {
        self.verifying.to_bytes(SerdeFormat::RawBytes).len()
    }

    /// Computes the proving key.
    pub fn prover(&self) -> Result<Prover<'_>> {
        let proving = keygen_pk(&self.parameters, self.verifying.clone(), &circuit(None))?;
        Ok(Prover {
            keys: self,
            proving,
        })
    }

    /// Verifies a proof for the [`PUBLIC_INPUTS`]. The error is the reason why the proof is
    /// refused.
    pub fn verify(&self, public: &[ark_bn254::Fr], proof: &[u8]) -> Result<()> {
        snark::check_sizes(public, PUBLIC_INPUTS.len(), proof, PROOF_BYTES)?;
        let public = scalars(public);
        let mut transcript: EvmTranscript<G1Affine, _, _, _> = TranscriptReadBuffer::init(proof);
        verify_proof::<_, VerifierSHPLONK<'_, _>, _, _, _>(
            &self.parameters,
            &self.verifying,
            SingleStrategy::new(&self.parameters),
            &[&[&public]],
            &mut transcript,
        )
        .map_err(|_| anyhow!("the proof is not valid for these public inputs and this key"))
    }
}

impl Prover<'_> {
    /// Returns the size of the proving key in bytes, without the reference string.
    #[must_use]
    pub fn key_bytes(&self) -> usize {
        self.proving.to_bytes(SerdeFormat::RawBytes).len()
    }

    /// Creates a proof and verifies it. If the inputs do not satisfy the statement, the error names
    /// the wrong field.
    pub fn prove(&self, public: &Public, private: &Private) -> Result<Vec<u8>> {
        Membership::check(public, private)?;
        let inputs = Membership::public_inputs(public);
        let circuit = circuit(Some(Table::new(private, public.scope)));

        let mut proof = Vec::new();
        snark::prove(
            Hash::Keccak,
            &self.keys.parameters,
            &self.proving,
            circuit,
            &scalars(&inputs),
            &mut proof,
        )?;

        self.keys
            .verify(&inputs, &proof)
            .context("the new proof does not verify")?;
        Ok(proof)
    }
}

/// Computes the key with which an aggregate verifies the proofs of [`prove_inner`].
pub fn inner_key(parameters: &ParamsKZG<Bn256>) -> Result<InnerKey> {
    let key = keygen_vk(parameters, &circuit(None))?;
    Ok(InnerKey::new(parameters, &key, PUBLIC_INPUTS.len()))
}

/// Creates a proof that can be aggregated. Fails as [`Prover::prove`] does.
pub fn prove_inner(
    parameters: &ParamsKZG<Bn256>,
    public: &Public,
    private: &Private,
) -> Result<Proof> {
    Membership::check(public, private)?;
    let blank = circuit(None);
    let key = keygen_pk(parameters, keygen_vk(parameters, &blank)?, &blank)?;
    let circuit = circuit(Some(Table::new(private, public.scope)));
    inner::prove(
        parameters,
        &key,
        circuit,
        &Membership::public_inputs(public),
    )
}

/// Converts powers of tau to Halo2's type. Computes the Lagrange basis if `powers` does not contain
/// it.
#[must_use]
pub fn parameters(powers: &Powers) -> ParamsKZG<Bn256> {
    let to_fq = |x| Fq::from_repr(little_endian(x)).expect("both types have the same modulus");
    let to_fq2 = |x: ark_bn254::Fq2| Fq2::new(to_fq(x.c0), to_fq(x.c1));
    let convert = |points: &[ark_bn254::G1Affine]| -> Vec<G1Affine> {
        let points = points.iter().map(|point| (to_fq(point.x), to_fq(point.y)));
        points.map(|(x, y)| G1Affine { x, y }).collect()
    };

    let tau_g2 = G2Affine {
        x: to_fq2(powers.tau_g2.x),
        y: to_fq2(powers.tau_g2.y),
    };
    let k = powers.g1.len().ilog2();
    let lagrange = powers.lagrange.as_deref();
    let lagrange = lagrange.map(|points| reorder(&convert(points), k));

    // `from_parts` is a method, but does not use the value on which it is called.
    let unused = ParamsKZG::<Bn256>::setup(1, OsRng);
    let g1 = convert(&powers.g1);
    unused.from_parts(k, g1, lagrange, G2Affine::generator(), tau_g2)
}

/// Reorders a Lagrange basis of snarkjs for Halo2. snarkjs and arkworks derive their root of unity
/// from 5, Halo2 from 7.
fn reorder(points: &[G1Affine], k: u32) -> Vec<G1Affine> {
    let snarkjs_root = ark_bn254::Fr::get_root_of_unity(1 << k).map(scalar);
    let halo2_root = EvaluationDomain::<Fr>::new(1, k).get_omega();

    // With snarkjs_root = halo2_root^step, row i of snarkjs is row i * step of Halo2.
    let step = std::iter::successors(Some(Fr::one()), |power| Some(*power * halo2_root))
        .take(points.len())
        .position(|power| Some(power) == snarkjs_root)
        .expect("both roots have the order 2^k");

    let mut reordered = points.to_vec();
    for (i, point) in points.iter().enumerate() {
        reordered[i * step % points.len()] = *point;
    }
    reordered
}
