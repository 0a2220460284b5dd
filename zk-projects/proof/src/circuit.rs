//! Statements as rank-1 constraint systems: the circuits that Groth16 proves.

use ark_bn254::Fr;
use ark_relations::gr1cs::{ConstraintSynthesizer, SynthesisMode};
use gadgets::prelude::*;

use crate::arkworks::{new_system, read_r1cs, read_witness};
use crate::r1cs::R1cs;
use crate::statement::Statement;

/// A statement that is written as rank-1 constraints.
pub trait R1csCircuit: Statement {
    /// Allocates the private inputs, and adds the constraints. The constraints must not depend on
    /// values, and a variable has a value only inside the closures that allocate variables.
    ///
    /// `public` contains the public inputs, in the order of [`Statement::public_inputs`].
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Self::Private,
    ) -> Result<(), SynthesisError>;
}

/// A statement with its inputs as a circuit of arkworks, for libraries such as `ark-groth16`.
pub struct Synthesizer<'a, S: Statement> {
    public: &'a S::Public,
    private: &'a S::Private,
}

impl<'a, S: Statement> Synthesizer<'a, S> {
    /// Creates the circuit. A setup ignores the values, so it can use [`Statement::example`].
    pub fn new(public: &'a S::Public, private: &'a S::Private) -> Self {
        Self { public, private }
    }
}

impl<S: R1csCircuit> ConstraintSynthesizer<Fr> for Synthesizer<'_, S> {
    fn generate_constraints(self, cs: ConstraintSystemRef<Fr>) -> Result<(), SynthesisError> {
        let public = Vec::new_input(cs.clone(), || Ok(S::public_inputs(self.public)))?;
        S::synthesize(&cs, &public, self.private)
    }
}

/// Returns the public inputs as an array: `let [root, context] = unpack(public)`.
///
/// # Panics
///
/// If the circuit does not have exactly `N` public inputs.
pub fn unpack<const N: usize>(public: &[FpVar<Fr>]) -> &[FpVar<Fr>; N] {
    public.try_into().expect("one name for each public input")
}

/// Returns the constraints of a statement.
///
/// # Errors
///
/// If building the circuit fails.
pub fn constraints<S: R1csCircuit>(
    public: &S::Public,
    private: &S::Private,
) -> Result<R1cs, SynthesisError> {
    constraints_of(&S::public_inputs(public), |cs, public| {
        S::synthesize(cs, public, private)
    })
}

/// Returns the constraints that `synthesize` adds, for a circuit that is not a [`Statement`].
///
/// # Errors
///
/// If `synthesize` fails.
pub fn constraints_of(
    public_inputs: &[Fr],
    synthesize: impl FnOnce(&ConstraintSystemRef<Fr>, &[FpVar<Fr>]) -> Result<(), SynthesisError>,
) -> Result<R1cs, SynthesisError> {
    build_constraints(public_inputs, Box::new(synthesize))
}

/// A boxed closure, so that only this crate compiles arkworks' constraint system.
type Synthesize<'a> =
    Box<dyn FnOnce(&ConstraintSystemRef<Fr>, &[FpVar<Fr>]) -> Result<(), SynthesisError> + 'a>;

fn build_constraints(
    public_inputs: &[Fr],
    synthesize: Synthesize<'_>,
) -> Result<R1cs, SynthesisError> {
    let cs = new_system(SynthesisMode::Setup);
    let public = Vec::new_input(cs.clone(), || Ok(public_inputs))?;
    synthesize(&cs, &public)?;
    cs.finalize();
    read_r1cs(&cs)
}

/// Computes the values of all wires for an input: the constant 1, the public inputs, all others.
///
/// The values may violate the constraints.
///
/// # Errors
///
/// If building the circuit fails.
pub fn witness<S: R1csCircuit>(
    public: &S::Public,
    private: &S::Private,
) -> Result<Vec<Fr>, SynthesisError> {
    witness_of(&S::public_inputs(public), |cs, public| {
        S::synthesize(cs, public, private)
    })
}

/// Computes the values of all wires, as [`witness`] does, for a circuit that is not a
/// [`Statement`].
///
/// # Errors
///
/// If `synthesize` fails.
pub fn witness_of(
    public_inputs: &[Fr],
    synthesize: impl FnOnce(&ConstraintSystemRef<Fr>, &[FpVar<Fr>]) -> Result<(), SynthesisError>,
) -> Result<Vec<Fr>, SynthesisError> {
    build_witness(public_inputs, Box::new(synthesize))
}

fn build_witness(
    public_inputs: &[Fr],
    synthesize: Synthesize<'_>,
) -> Result<Vec<Fr>, SynthesisError> {
    let cs = new_system(SynthesisMode::Prove {
        construct_matrices: false,
        generate_lc_assignments: false,
    });
    let public = Vec::new_input(cs.clone(), || Ok(public_inputs))?;
    synthesize(&cs, &public)?;
    read_witness(&cs)
}
