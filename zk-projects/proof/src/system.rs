//! The interface of a proof system, so that tests and measurements can run one statement in several
//! systems.

use ark_bn254::Fr;
use ark_std::rand::{CryptoRng, RngCore};
use zeroize::Zeroizing;

use crate::circuit::{R1csCircuit, constraints, witness};
use crate::prove::Prover;
use crate::setup::insecure_setup;
use crate::statement::Statement;
use crate::verify::{Proof, Verifier};

/// An error from any proof system.
pub type SystemError = Box<dyn std::error::Error + Send + Sync>;

/// A proof system that can prove the statement `S`.
///
/// The value holds the parameters that all statements share, such as the powers of tau of a system
/// with a universal setup.
pub trait ProofSystem<S: Statement> {
    /// The key that creates proofs.
    type ProvingKey;
    /// The key that verifies proofs.
    type VerifyingKey;
    /// A proof.
    type Proof;

    /// Creates the keys of the statement. If the system needs secrets for this, the caller can
    /// forge proofs.
    ///
    /// # Errors
    ///
    /// If the circuit cannot be built, or is too large.
    fn setup<R: RngCore + CryptoRng>(
        &self,
        random: &mut R,
    ) -> Result<(Self::ProvingKey, Self::VerifyingKey), SystemError>;

    /// Creates a proof.
    ///
    /// # Errors
    ///
    /// If the input does not satisfy the statement.
    fn prove<R: RngCore + CryptoRng>(
        &self,
        key: &Self::ProvingKey,
        public: &S::Public,
        private: &S::Private,
        random: &mut R,
    ) -> Result<Self::Proof, SystemError>;

    /// Verifies a proof. `public_inputs` are in the order of [`Statement::PUBLIC_INPUTS`].
    ///
    /// # Errors
    ///
    /// If the proof is invalid.
    fn verify(
        &self,
        key: &Self::VerifyingKey,
        public_inputs: &[Fr],
        proof: &Self::Proof,
    ) -> Result<(), SystemError>;
}

/// [Groth16](https://eprint.iacr.org/2016/260) over BN254. Its [`ProofSystem::setup`] creates insecure keys; a secure key needs a
/// [ceremony](crate::setup).
#[derive(Debug, Clone, Copy)]
pub struct Groth16;

impl<S: R1csCircuit> ProofSystem<S> for Groth16 {
    type ProvingKey = Prover;
    type VerifyingKey = Verifier;
    type Proof = Proof;

    fn setup<R: RngCore + CryptoRng>(
        &self,
        random: &mut R,
    ) -> Result<(Prover, Verifier), SystemError> {
        let (public, private) = S::example(random);
        let key = insecure_setup(&constraints::<S>(&public, &private)?, random)?;
        let verifier = Verifier::of_statement::<S>(key.verifying.clone())?;
        Ok((Prover::with_subgroup_checked(key)?, verifier))
    }

    fn prove<R: RngCore + CryptoRng>(
        &self,
        key: &Prover,
        public: &S::Public,
        private: &S::Private,
        random: &mut R,
    ) -> Result<Proof, SystemError> {
        S::check(public, private)?;
        let wires = Zeroizing::new(witness::<S>(public, private)?);
        Ok(key.prove(&wires, random)?)
    }

    fn verify(
        &self,
        key: &Verifier,
        public_inputs: &[Fr],
        proof: &Proof,
    ) -> Result<(), SystemError> {
        Ok(key.verify(public_inputs, proof)?)
    }
}
