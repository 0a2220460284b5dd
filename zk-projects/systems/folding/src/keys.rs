//! Keys, prover and verifier.
//!
//! The prover folds all steps into one instance, on the curves BN254 and Grumpkin. This folded
//! proof has some megabytes and contains witnesses, so it never leaves this module. Spartan, with
//! HyperKZG commitments, then compresses it.

use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use bincode::config::Config;
use bincode::enc::write::SizeWriter;
use ff::PrimeField;
use gadgets::merkle::{self, Tree};
use halo2curves::bn256::{Fq, Fq2, G1Affine, G2Affine};
use merkle_proof::statement::TREE;
use nova_snark::nova::{CompressedSNARK, ProverKey, PublicParams, RecursiveSNARK, VerifierKey};
use nova_snark::provider::{Bn256EngineKZG, GrumpkinEngine, hyperkzg, ipa_pc, ptau};
use nova_snark::spartan::snark::RelaxedR1CSSNARK;
use nova_snark::traits::snark::RelaxedR1CSSNARKTrait;
use proof::key::Origin;
use proof::r1cs::R1cs;
use serde::Serialize;
use systems_common::files;
use systems_common::keys::KeyDirectory;
use systems_common::output::progress;
use systems_common::powers::{Powers, little_endian};

use crate::bridge::{R1csStep, scalar};
use crate::claim::Claim;
use crate::step::{State, Step};

/// Name of the proof system in `proof.json` and in the manifest of the keys.
pub const PROTOCOL: &str = "nova-hyperkzg";
/// log2 of the number of powers of tau that the keys need.
pub const POWER: u32 = 15;

type Primary = Bn256EngineKZG;
type Secondary = GrumpkinEngine;
type PrimarySnark = RelaxedR1CSSNARK<Primary, hyperkzg::EvaluationEngine<Primary>>;
type SecondarySnark = RelaxedR1CSSNARK<Secondary, ipa_pc::EvaluationEngine<Secondary>>;
type Compressed = CompressedSNARK<Primary, Secondary, R1csStep, PrimarySnark, SecondarySnark>;

/// The keys for any number of steps.
pub struct Keys {
    r1cs: Arc<R1cs>,
    /// The powers of tau in Nova's file format.
    powers: Vec<u8>,
    parameters: PublicParams<Primary, Secondary, R1csStep>,
    proving: ProverKey<Primary, Secondary, R1csStep, PrimarySnark, SecondarySnark>,
    verifying: VerifierKey<Primary, Secondary, R1csStep, PrimarySnark, SecondarySnark>,
    /// Source of the powers of tau: a ceremony, or an insecure setup.
    pub origin: Origin,
}

impl Keys {
    /// Computes the keys from 2^[`POWER`] powers of tau. This step has no
    /// secret: it gives the same keys on every machine.
    pub fn new(powers: &Powers) -> Result<Self> {
        Self::from_file(nova_file(powers)?, powers.origin())
    }

    fn from_file(powers: Vec<u8>, origin: Origin) -> Result<Self> {
        progress("computing the keys");
        let circuit = R1csStep {
            r1cs: Arc::new(append_circuit()?),
            wires: Vec::new(),
        };
        // Nova reads powers only from a file with such a name.
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let name = format!("ppot_pruned_{POWER}.ptau");
        files::write(&directory.path().join(name), &powers)?;
        let parameters = PublicParams::setup_with_ptau_dir(
            &circuit,
            &*PrimarySnark::ck_floor(),
            &*SecondarySnark::ck_floor(),
            directory.path(),
        )?;
        let (proving, verifying) = Compressed::setup(&parameters)?;
        Ok(Self {
            r1cs: circuit.r1cs,
            powers,
            parameters,
            proving,
            verifying,
            origin,
        })
    }

    /// Writes a new key directory.
    pub fn save(&self, directory: &Path) -> Result<()> {
        KeyDirectory::create(directory, PROTOCOL, self.origin, &self.powers, &self.id())
    }

    /// Reads a directory that [`Self::save`] wrote.
    pub fn load(directory: &Path) -> Result<Self> {
        let directory = KeyDirectory::open(directory, PROTOCOL)?;
        let keys = Self::from_file(directory.powers().to_vec(), directory.origin())?;
        directory.check_verifying_key(&keys.id())?;
        Ok(keys)
    }

    /// Returns Nova's hash of the constraints and the commitment keys.
    fn id(&self) -> [u8; 32] {
        self.parameters.digest().to_repr().into()
    }

    /// Returns the number of constraints of a step: without and with Nova's verifier of the
    /// previous step.
    #[must_use]
    pub fn constraints(&self) -> (usize, usize) {
        (self.r1cs.constraints(), self.parameters.num_constraints().0)
    }

    /// Returns the sizes of the proving key and of the verifying key in bytes.
    pub fn sizes(&self) -> Result<(usize, usize)> {
        let proving = size(&self.parameters)? + size(&self.proving)?;
        Ok((proving, size(&self.verifying)?))
    }

    /// Proves a claim about `tree`, which is the tree before the change, and verifies the proof.
    pub fn prove(&self, mut tree: Tree<3>, claim: &Claim) -> Result<Vec<u8>> {
        let mut state = claim.first_state();
        let (first, mut folded) = (scalars(&state.numbers()), None);
        for (number, leaf) in (1..).zip(&claim.leaves) {
            progress(&format!("folding step {number}"));
            let position = tree.append(&[*leaf])?;
            let step = Step::new(state, *leaf, &tree.path(position)?);
            state = step.after;
            let circuit = R1csStep {
                r1cs: self.r1cs.clone(),
                wires: step.witness()?,
            };
            let start = || RecursiveSNARK::new(&self.parameters, &circuit, &first);
            let so_far = folded.take().map_or_else(start, Ok)?;
            folded
                .insert(so_far)
                .prove_step(&self.parameters, &circuit)?;
        }
        let folded = folded.context("there are no steps")?;
        progress("compressing the proof");
        let proof = Compressed::prove(&self.parameters, &self.proving, &folded)?;
        let proof = bincode::serde::encode_to_vec(&proof, encoding())?;
        self.verify(claim, &proof)
            .context("the new proof does not verify")?;
        Ok(proof)
    }

    /// Verifies a proof of [`Self::prove`]. The error is the reason why the proof is refused.
    pub fn verify(&self, claim: &Claim, proof: &[u8]) -> Result<()> {
        claim.check()?;
        let first = scalars(&claim.first_state().numbers());
        let proof = decode(proof).context("the proof is malformed")?;
        // Nova can panic if a list in the proof has the wrong length.
        let verify = AssertUnwindSafe(|| {
            proof
                .verify(&self.verifying, claim.leaves.len(), &first)
                .ok()
        });
        let last = catch_unwind(verify).ok().flatten();
        let last =
            last.context("the proof is not valid for this first state, number of steps and key")?;
        ensure!(
            last == scalars(&claim.last_state().numbers()),
            "the proof is for other steps or for another last state"
        );
        Ok(())
    }
}

fn scalars(numbers: &[Fr]) -> Vec<halo2curves::bn256::Fr> {
    numbers.iter().copied().map(scalar).collect()
}

/// Returns the circuit that appends one leaf.
fn append_circuit() -> Result<R1cs> {
    // The values of the step do not matter.
    let state = State {
        root: Fr::ZERO,
        size: 0,
        digest: Fr::ZERO,
    };
    let path = merkle::Path {
        position: 0,
        siblings: vec![[Fr::ZERO; 3]; TREE.depth() as usize],
    };
    Ok(Step::new(state, Fr::ZERO, &path).constraints()?)
}

fn encoding() -> impl Config {
    bincode::config::legacy()
}

/// Decodes a proof. Refuses every encoding except the one that the prover writes.
fn decode(bytes: &[u8]) -> Option<Compressed> {
    let limited = bincode::config::legacy().with_limit::<{ 1 << 20 }>();
    let (proof, _) = bincode::serde::decode_from_slice(bytes, limited).ok()?;
    (bincode::serde::encode_to_vec(&proof, encoding()).ok()? == bytes).then_some(proof)
}

fn size(value: &impl Serialize) -> Result<usize> {
    let mut counter = SizeWriter::default();
    bincode::serde::encode_into_writer(value, &mut counter, encoding())?;
    Ok(counter.bytes_written)
}

/// Converts powers of tau to the shortened `.ptau` format of Nova.
fn nova_file(powers: &Powers) -> Result<Vec<u8>> {
    let base = |x| Fq::from_repr(little_endian(x).into()).expect("both types have one modulus");
    let pair = |x: ark_bn254::Fq2| Fq2::new(base(x.c0), base(x.c1));
    let g1 = powers.g1.iter().map(|point| G1Affine {
        x: base(point.x),
        y: base(point.y),
    });
    let tau_g2 = G2Affine {
        x: pair(powers.tau_g2.x),
        y: pair(powers.tau_g2.y),
    };
    let mut file = Cursor::new(Vec::new());
    let g2 = vec![G2Affine::generator(), tau_g2];
    ptau::write_ptau(&mut file, g1.collect(), g2, POWER)?;
    Ok(file.into_inner())
}
