//! Statements as rank-1 constraint systems: the circuits that Groth16 proves.

use ark_bn254::Fr;
use ark_relations::gr1cs::{ConstraintSystem, OptimizationGoal, SynthesisMode};
use gadgets::circuit::{CircuitBuilder, SynthesisError};

use crate::r1cs::R1cs;
use crate::statement::Statement;

/// A statement that is written as rank-1 constraints.
pub trait R1csCircuit: Statement {
    /// Allocates the private inputs, and adds the constraints. The constraints must not depend on
    /// values.
    ///
    /// `circuit` already contains the public inputs, in the order of [`Statement::public_inputs`].
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    fn synthesize(circuit: &CircuitBuilder, private: &Self::Private) -> Result<(), SynthesisError>;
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
    constraints_of(&S::public_inputs(public), |circuit| {
        S::synthesize(circuit, private)
    })
}

/// Returns the constraints that `synthesize` adds, for a circuit that is not a [`Statement`].
///
/// # Errors
///
/// If `synthesize` fails.
pub fn constraints_of(
    public_inputs: &[Fr],
    synthesize: impl FnOnce(&CircuitBuilder) -> Result<(), SynthesisError>,
) -> Result<R1cs, SynthesisError> {
    build_constraints(public_inputs, Box::new(synthesize))
}

/// A boxed closure, so that only this crate compiles arkworks' constraint system.
type Synthesize<'a> = Box<dyn FnOnce(&CircuitBuilder) -> Result<(), SynthesisError> + 'a>;

fn build_constraints(
    public_inputs: &[Fr],
    synthesize: Synthesize<'_>,
) -> Result<R1cs, SynthesisError> {
    let system = ConstraintSystem::new_ref();
    system.set_optimization_goal(OptimizationGoal::Constraints);
    system.set_mode(SynthesisMode::Setup);
    let circuit = CircuitBuilder::with_public_inputs(&system, public_inputs)?;
    synthesize(&circuit)?;
    system.finalize();
    Ok(R1cs {
        private_inputs: circuit.private_input_count(),
        ..R1cs::from_constraint_system(&system)?
    })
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
    witness_of(&S::public_inputs(public), |circuit| {
        S::synthesize(circuit, private)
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
    synthesize: impl FnOnce(&CircuitBuilder) -> Result<(), SynthesisError>,
) -> Result<Vec<Fr>, SynthesisError> {
    build_witness(public_inputs, Box::new(synthesize))
}

fn build_witness(
    public_inputs: &[Fr],
    synthesize: Synthesize<'_>,
) -> Result<Vec<Fr>, SynthesisError> {
    let system = ConstraintSystem::new_ref();
    system.set_mode(SynthesisMode::Prove {
        construct_matrices: false,
        generate_lc_assignments: false,
    });
    synthesize(&CircuitBuilder::with_public_inputs(&system, public_inputs)?)?;
    let mut wires = system.instance_assignment()?;
    wires.extend(system.witness_assignment()?);
    Ok(wires)
}
