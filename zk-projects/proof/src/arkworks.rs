//! Constraints and witnesses of any arkworks circuit over BN254. See `docs/zk/arkworks.md`.
//!
//! The wires keep arkworks' order, except that the private inputs that [`gadgets::inputs`] marked
//! come directly after the public inputs. The `.r1cs` format and the audit expect them there.

use ark_bn254::Fr;
use ark_relations::gr1cs::{
    ConstraintSynthesizer, ConstraintSystem, ConstraintSystemRef, OptimizationGoal, SynthesisError,
    SynthesisMode,
};
use gadgets::inputs::marked;
use zeroize::Zeroizing;

use crate::r1cs::{Matrix, R1cs, Term, canonical, unsupported_predicate};

/// Reasons why an arkworks circuit cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CircuitError {
    /// The circuit uses the predicate with this label, which is not `a * b = c`.
    #[error(
        "the circuit's predicate `{0}` is not a * b = c, so Groth16 cannot prove it: write its constraints with `enforce_r1cs_constraint`"
    )]
    NotR1cs(String),
    /// The circuit asked for a value while only its constraints were built.
    #[error(
        "the circuit reads a value during the setup, where variables have none: read values only inside the closures of `new_witness` and `new_input`"
    )]
    ValueInSetup,
    /// The circuit returned another error.
    #[error("the circuit failed: {0}")]
    Synthesis(#[from] SynthesisError),
}

/// The constraints of a circuit, and the names of its wires.
#[derive(Debug, Clone)]
pub struct Constraints {
    /// The constraints.
    pub r1cs: R1cs,
    /// One name for each wire: `one`, `input0`, the name of a private input, or `witness[7]` with
    /// arkworks' index.
    pub names: Vec<String>,
}

/// Returns the constraints of a circuit. As in arkworks' setup, the circuit needs no values.
///
/// # Errors
///
/// [`CircuitError`].
pub fn constraints(circuit: impl ConstraintSynthesizer<Fr>) -> Result<Constraints, CircuitError> {
    let system = new_system(SynthesisMode::Setup);
    match circuit.generate_constraints(system.clone()) {
        Ok(()) => read_constraints(&system),
        Err(SynthesisError::AssignmentMissing) => Err(CircuitError::ValueInSetup),
        Err(error) => Err(error.into()),
    }
}

/// Computes the values of all wires. They may violate the constraints: the prover checks that.
///
/// # Errors
///
/// [`CircuitError::Synthesis`], for example if a value is missing.
pub fn witness(
    circuit: impl ConstraintSynthesizer<Fr>,
) -> Result<Zeroizing<Vec<Fr>>, CircuitError> {
    // In this mode, a circuit can also ask the system for the values of sums.
    let system = new_system(SynthesisMode::Prove {
        construct_matrices: true,
        generate_lc_assignments: true,
    });
    circuit.generate_constraints(system.clone())?;
    Ok(Zeroizing::new(read_witness(&system)?))
}

pub(crate) fn new_system(mode: SynthesisMode) -> ConstraintSystemRef<Fr> {
    let system = ConstraintSystem::new_ref();
    // The goal of ark-groth16. Some gadgets choose their constraints by it.
    system.set_optimization_goal(OptimizationGoal::Constraints);
    system.set_mode(mode);
    system
}

fn read_constraints(system: &ConstraintSystemRef<Fr>) -> Result<Constraints, CircuitError> {
    system.finalize();
    if let Some(label) = unsupported_predicate(system) {
        return Err(CircuitError::NotR1cs(label));
    }

    let r1cs = read_r1cs(system)?;
    let (order, private_inputs) = witness_order(system);
    let names = wire_names(system, &order[private_inputs..]);
    Ok(Constraints { r1cs, names })
}

/// Returns the constraints of a finalised system, with the private inputs first.
pub(crate) fn read_r1cs(system: &ConstraintSystemRef<Fr>) -> Result<R1cs, SynthesisError> {
    let mut r1cs = R1cs::from_constraint_system(system)?;
    let (order, private_inputs) = witness_order(system);
    r1cs.private_inputs = u32::try_from(private_inputs).expect("fewer than 2^32 wires");
    if order.is_sorted() {
        return Ok(r1cs);
    }

    // `new_wires` maps arkworks' number of each wire to its new number. The constant and the public
    // inputs keep theirs.
    let first_private = r1cs.num_public() + 1;
    let mut new_wires: Vec<u32> = (0..r1cs.wires).collect();
    for (wire, index) in (first_private..).zip(&order) {
        new_wires[first_private as usize + index] = wire;
    }

    for matrix in [&mut r1cs.a, &mut r1cs.b, &mut r1cs.c] {
        *matrix = renumber(matrix, &new_wires);
    }
    Ok(r1cs)
}

pub(crate) fn read_witness(system: &ConstraintSystemRef<Fr>) -> Result<Vec<Fr>, SynthesisError> {
    // This can add variables.
    system.finalize();
    let values = Zeroizing::new(system.witness_assignment()?);
    let (order, _) = witness_order(system);

    let mut wires = system.instance_assignment()?;
    wires.extend(order.iter().map(|index| values[*index]));
    Ok(wires)
}

/// Returns the indices of arkworks' witness variables with the private inputs first, and the number
/// of private inputs.
fn witness_order(system: &ConstraintSystemRef<Fr>) -> (Vec<usize>, usize) {
    let inputs = marked(system).into_iter();
    let inputs: Vec<usize> = inputs.flat_map(|input| input.witnesses).collect();

    let mut order: Vec<usize> = (0..system.num_witness_variables()).collect();
    order.retain(|index| inputs.binary_search(index).is_err());
    ([&inputs[..], &order].concat(), inputs.len())
}

fn renumber(matrix: &Matrix, new_wires: &[u32]) -> Matrix {
    let mut result = Matrix::default();
    for row in matrix.rows() {
        result.push_row(canonical(row.iter().map(|term| Term {
            wire: new_wires[term.wire as usize],
            ..*term
        })));
    }
    result
}

/// Returns the names of all wires. `computed` lists the witness variables that are not inputs.
fn wire_names(system: &ConstraintSystemRef<Fr>, computed: &[usize]) -> Vec<String> {
    let mut names = vec!["one".to_owned()];
    names.extend((0..system.num_instance_variables() - 1).map(|index| format!("input{index}")));

    for input in marked(system) {
        match input.witnesses.len() {
            1 => names.push(input.name),
            count => names.extend((0..count).map(|index| format!("{}[{index}]", input.name))),
        }
    }

    names.extend(computed.iter().map(|index| format!("witness[{index}]")));
    names
}
