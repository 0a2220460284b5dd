//! Proving a statement with a loaded key.

use std::marker::PhantomData;
use std::time::{Duration, Instant};

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use program::{CheckedKeyCache, Circuit, KeyDirectory, KeyDirectoryError};
use proof::circuit::{R1csCircuit, witness};
use proof::key::Origin;
use proof::prove::Prover;
use proof::r1cs::R1cs;
use proof::verify::{Proof, Verifier};
use zeroize::Zeroizing;

use crate::Result;

/// A statement with its loaded key.
pub struct LoadedProver<S> {
    pub(crate) r1cs: R1cs,
    pub(crate) prover: Prover,
    pub(crate) origin: Origin,
    /// Duration of the setup. Zero if the key already existed.
    pub setup: Duration,
    statement: PhantomData<fn() -> S>,
}

/// A proof, and the time that was needed to create it.
pub struct TimedProof {
    /// The proof.
    pub proof: Proof,
    /// The public inputs, in the order of the statement.
    pub public: Vec<Fr>,
    /// Duration of computing the witness.
    pub witness: Duration,
    /// Duration of proving, including the verification of the proof.
    pub proving: Duration,
}

impl<S: R1csCircuit> LoadedProver<S> {
    /// Loads the proving key from a directory.
    pub(crate) fn load(
        folder: &KeyDirectory,
        circuit: Circuit,
        remembered: &CheckedKeyCache,
    ) -> std::result::Result<Self, KeyDirectoryError> {
        let (prover, manifest) = folder.load_prover(Some(&circuit), remembered)?;
        Ok(Self {
            r1cs: circuit.r1cs,
            prover,
            origin: manifest.origin,
            setup: Duration::ZERO,
            statement: PhantomData,
        })
    }

    /// Returns whether the key is not known to come from a ceremony.
    #[must_use]
    pub fn is_insecure(&self) -> bool {
        self.origin != Origin::Ceremony
    }

    /// Returns the verifier of the key.
    #[must_use]
    pub fn verifier(&self) -> &Verifier {
        self.prover.verifier()
    }

    /// Creates a proof. Runs the statement's own check first, because its error says which field is
    /// invalid.
    ///
    /// # Errors
    ///
    /// If the input does not satisfy the statement.
    pub fn prove(&self, public: &S::Public, private: &S::Private) -> Result<TimedProof> {
        S::check(public, private)?;
        let began = Instant::now();
        let wires = Zeroizing::new(witness::<S>(public, private)?);
        let calculated = Instant::now();
        let proof = self
            .prover
            .prove_constraints(&self.r1cs, &wires, &mut OsRng)?;
        Ok(TimedProof {
            proof,
            public: self.prover.public(&wires).to_vec(),
            witness: calculated - began,
            proving: calculated.elapsed(),
        })
    }
}
