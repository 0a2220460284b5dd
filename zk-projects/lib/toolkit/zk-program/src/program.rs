//! Circuits that are known only at run time, and proofs for them.

use std::any::Any;
use std::marker::PhantomData;
use std::thread;
use std::time::{Duration, Instant};

use ark_std::rand::rngs::OsRng;
use curves::{Bn254, Curve, Fr};
use proof::circuit::{R1csCircuit, constraints, witness};
use proof::files::zkey::KeyFile;
use proof::input;
use proof::key::{Origin, ReadError};
use proof::prove::{Backend, ProveError, Prover, prove_from_file};
use proof::r1cs::R1cs;
use proof::setup::{SetupError, insecure_setup};
use proof::statement::{PublicInput, Range};
use proof::verify::Proof;
use zeroize::Zeroizing;

use crate::directory::{invalid, io_error};
use crate::{
    CheckedKeyCache, KeyDirectory, KeyDirectoryError, Manifest, ManifestInput, MappedFile,
};

/// The constraints for which a key is created, with the names that its manifest records.
#[derive(Debug, Clone)]
pub struct Circuit<E: Curve = Bn254> {
    /// Name of the circuit. The proving key is the file `NAME.zkey`.
    pub name: String,
    /// Name and allowed values of each public wire, in order.
    pub public_inputs: Vec<ManifestInput>,
    /// The constraints.
    pub r1cs: R1cs<E>,
}

impl<E: Curve> Circuit<E> {
    /// Creates a circuit whose public wires have the names `input0`, `input1`, ..., and may be any
    /// field elements.
    #[must_use]
    pub fn new(name: impl Into<String>, r1cs: R1cs<E>) -> Self {
        let input = |index| ManifestInput {
            name: format!("input{index}"),
            range: Range::Field,
        };
        Self {
            name: name.into(),
            public_inputs: (0..r1cs.num_public()).map(input).collect(),
            r1cs,
        }
    }
}

impl Circuit {
    /// Builds the circuit of a statement.
    ///
    /// # Errors
    ///
    /// [`ProgramError::Synthesis`].
    pub fn from_statement<S: R1csCircuit>() -> Result<Self, ProgramError> {
        let (public, private) = S::example(&mut OsRng);
        let r1cs = constraints::<S>(&public, &private);
        let input = |input: &PublicInput| ManifestInput {
            name: input.name.to_owned(),
            range: input.range,
        };
        Ok(Self {
            name: S::NAME.to_owned(),
            public_inputs: S::PUBLIC_INPUTS.iter().map(input).collect(),
            r1cs: r1cs.map_err(|error| ProgramError::Synthesis(error.into()))?,
        })
    }
}

/// The reason why a program refuses an input. It must not contain private values.
pub type WitnessError = Box<dyn std::error::Error + Send + Sync>;

/// A program that computes the witnesses of one circuit, such as a statement in Rust or a compiled
/// circom circuit.
pub trait Program<E: Curve = Bn254> {
    /// Returns the circuit, or `None` if the program does not contain its constraints.
    ///
    /// With the circuit, a key for other constraints is refused before proving. Without it, such a
    /// key is detected because the new proof does not verify.
    fn circuit(&self) -> Option<&Circuit<E>>;

    /// Computes the values of all wires from an input document: the constant 1, the public wires,
    /// all others.
    ///
    /// # Errors
    ///
    /// If the document is malformed, or does not satisfy the circuit.
    fn witness(&self, input: &[u8]) -> Result<Zeroizing<Vec<Fr<E>>>, WitnessError>;
}

/// The statement `S` as a [`Program`]. Its input is a document of [`proof::input`].
#[derive(Debug)]
pub struct StatementProgram<S> {
    circuit: Circuit,
    statement: PhantomData<fn() -> S>,
}

impl<S: R1csCircuit> StatementProgram<S> {
    /// Builds the statement's circuit.
    ///
    /// # Errors
    ///
    /// [`ProgramError::Synthesis`].
    pub fn new() -> Result<Self, ProgramError> {
        Ok(Self {
            circuit: Circuit::from_statement::<S>()?,
            statement: PhantomData,
        })
    }
}

impl<S: R1csCircuit> Program for StatementProgram<S> {
    fn circuit(&self) -> Option<&Circuit> {
        Some(&self.circuit)
    }

    fn witness(&self, input: &[u8]) -> Result<Zeroizing<Vec<Fr<Bn254>>>, WitnessError> {
        let input = input::read::<S>(input).map_err(|error| format!("input: {error}"))?;
        Ok(Zeroizing::new(witness::<S>(&input.public, &input.private)?))
    }
}

/// An error from creating a key or a proof.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// The statement's code failed to add its constraints.
    #[error("the circuit cannot be built: {0}")]
    Synthesis(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The circuit is too large or malformed.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// The keys cannot be read or written.
    #[error(transparent)]
    Keys(#[from] KeyDirectoryError),
    /// The program refused the input.
    #[error(transparent)]
    Witness(WitnessError),
    /// The witness does not fit the key.
    #[error("cannot create the proof: {0}")]
    Prove(#[from] ProveError),
}

/// A verified proof, with the time of each step.
#[derive(Debug)]
pub struct Proved<E: Curve = Bn254> {
    /// The proof.
    pub proof: Proof<E>,
    /// The values of the public wires.
    pub public: Vec<Fr<E>>,
    /// The manifest of the key.
    pub manifest: Manifest,
    /// Time to compute the witness.
    pub witness: Duration,
    /// Time to check the key. The witness is computed meanwhile.
    pub loading: Duration,
    /// Time to create and verify the proof.
    pub proving: Duration,
}

impl KeyDirectory {
    /// Creates and writes a development key. The caller could forge proofs with it, and the
    /// manifest says so.
    ///
    /// # Errors
    ///
    /// [`ProgramError::Setup`], [`ProgramError::Keys`]; nothing is overwritten.
    #[inline(never)]
    pub fn create_insecure<E: Curve>(
        &self,
        circuit: &Circuit<E>,
    ) -> Result<Manifest, ProgramError> {
        self.refuse_existing()?;
        let key = insecure_setup(&circuit.r1cs, &mut OsRng)?;
        Ok(self.write(circuit, &key, Origin::Insecure)?)
    }

    /// Computes the witness for an input document, creates a proof, and verifies it. Makes the
    /// checks of [`Self::load_prover`], but [`Backend::Keyproof`] reads the key piece by piece.
    /// So the file must not change meanwhile.
    ///
    /// # Errors
    ///
    /// [`ProgramError`].
    #[inline(never)]
    pub fn prove<E: Curve>(
        &self,
        program: &dyn Program<E>,
        input: &[u8],
        backend: Backend,
        cache: &CheckedKeyCache,
    ) -> Result<Proved<E>, ProgramError> {
        let began = Instant::now();
        let circuit = program.circuit();
        let manifest = self.read_manifest(circuit)?;
        let path = &self.zkey_path(&manifest.statement);
        let file = MappedFile::open(path).map_err(io_error(path))?;

        let release = |range| file.release(range);
        let check_key = || -> Result<_, KeyDirectoryError> {
            let key = self.checked_key(&manifest, (&file, &release), circuit, cache)?;
            key.prepare().map_err(invalid(path))?;
            Ok((key, began.elapsed()))
        };

        let (wires, witness_time, checked_key) = thread::scope(|scope| {
            let checking = scope.spawn(check_key);
            let began = Instant::now();
            let wires = program.witness(input);
            (wires, began.elapsed(), checking.join())
        });
        let (key, loading) = checked_key.expect("the checks of a key do not panic")?;
        let wires = wires.map_err(ProgramError::Witness)?;

        let began = Instant::now();
        let public = key.num_public();
        let proof = prove_once(key, &wires, backend).map_err(|error| match (error, circuit) {
            (ProveError::Key(error), _) => ProgramError::Keys(invalid(path)(error)),
            (error, Some(circuit)) => error.with_constraint(&circuit.r1cs, &wires).into(),
            (error, None) => error.into(),
        })?;

        Ok(Proved {
            proof,
            public: wires[1..=public].to_vec(),
            manifest,
            loading,
            witness: witness_time,
            proving: began.elapsed(),
        })
    }
}

/// Creates a proof with a key whose points are in the subgroup.
fn prove_once<E: Curve>(
    key: KeyFile<'_, E>,
    wires: &[Fr<E>],
    backend: Backend,
) -> Result<Proof<E>, ProveError> {
    if backend == Backend::Keyproof {
        return prove_from_file(&key, wires, &mut OsRng);
    }

    let key = key.load().map_err(ReadError::from)?;
    let prover = Prover::with_subgroup_checked(key).map_err(ReadError::from)?;
    let prover = cast::<Prover>(prover)?.with_backend(backend);
    cast::<Prover<E>>(prover)?.prove(wires, &mut OsRng)
}

/// Returns a prover as the type `T`. This fails unless both are for BN254.
fn cast<T: Any>(prover: impl Any) -> Result<T, ProveError> {
    let prover: Box<dyn Any> = Box::new(prover);
    prover
        .downcast()
        .map(|prover| *prover)
        .or(Err(ProveError::NoBackend))
}
