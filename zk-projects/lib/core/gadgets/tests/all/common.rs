//! Helpers that build and solve circuits.

use ark_bn254::Fr;
use ark_ff::PrimeField;
use ark_relations::gr1cs::{
    ConstraintSystem, OptimizationGoal, R1CS_PREDICATE_LABEL, SynthesisError, SynthesisMode,
};
use gadgets::circuit::CircuitBuilder;
use proptest::prelude::*;

/// Generates random field elements. 0, 1 and -1 are frequent.
pub(crate) fn number() -> impl Strategy<Value = Fr> {
    prop_oneof![
        1 => Just(Fr::from(0)),
        1 => Just(Fr::from(1)),
        1 => Just(-Fr::from(1)),
        7 => any::<[u8; 48]>().prop_map(|bytes| Fr::from_le_bytes_mod_order(&bytes)),
    ]
}

type Row = Vec<(Fr, usize)>;

/// A circuit with the values of all its wires.
pub(crate) struct Solved<T> {
    /// The value that the circuit returned.
    pub(crate) result: T,
    /// Values of all wires. The first wire is the constant 1.
    pub(crate) wires: Vec<Fr>,
    /// For each constraint, its rows of the matrices A, B and C.
    pub(crate) constraints: Vec<[Row; 3]>,
}

impl<T> Solved<T> {
    /// Returns the index of the first constraint that is not satisfied.
    pub(crate) fn unsatisfied(&self) -> Option<usize> {
        self.constraints.iter().position(|rows| {
            let [a, b, c] = rows.each_ref().map(|row| {
                let terms = row.iter().map(|(factor, wire)| *factor * self.wires[*wire]);
                terms.sum::<Fr>()
            });
            a * b != c
        })
    }

    /// Returns the index of the first constraint that is violated when the value of `wire` is
    /// increased by 1.
    pub(crate) fn unsatisfied_with(&self, wire: usize) -> Option<usize> {
        let mut wires = self.wires.clone();
        wires[wire] += Fr::from(1);
        self.with(wires).unsatisfied()
    }

    /// Returns the number of constraints `q * 0 = 0` that introduce a wire q. The prover can choose
    /// such a quotient.
    pub(crate) fn divisions_by_zero(&self) -> usize {
        let value = |row: &Row| {
            row.iter()
                .map(|(factor, wire)| *factor * self.wires[*wire])
                .sum::<Fr>()
        };
        let mut seen = std::collections::HashSet::new();
        let divisions = self.constraints.iter().filter(|[a, b, c]| {
            let has_new = |row: &Row| row.iter().any(|(_, wire)| !seen.contains(wire));
            let is_new = has_new(a) && !has_new(b) && !has_new(c);
            seen.extend([a, b, c].into_iter().flatten().map(|(_, wire)| *wire));
            is_new && value(b) == Fr::from(0)
        });
        divisions.count()
    }

    /// Returns a copy of the constraints with the given values of all wires.
    pub(crate) fn with(&self, wires: Vec<Fr>) -> Solved<()> {
        assert_eq!(wires.len(), self.wires.len());
        Solved {
            result: (),
            wires,
            constraints: self.constraints.clone(),
        }
    }
}

/// Synthesises a circuit with its constraints and its witness.
pub(crate) fn solve<T>(build: impl Fn(&CircuitBuilder) -> Result<T, SynthesisError>) -> Solved<T> {
    solve_with(&[], build)
}

/// Synthesises a circuit that has public inputs.
pub(crate) fn solve_with<T>(
    public: &[Fr],
    build: impl Fn(&CircuitBuilder) -> Result<T, SynthesisError>,
) -> Solved<T> {
    let system = ConstraintSystem::new_ref();
    system.set_optimization_goal(OptimizationGoal::Constraints);
    let result = build(&CircuitBuilder::with_public_inputs(&system, public).unwrap()).unwrap();
    system.finalize();
    let matrices = system.to_matrices().unwrap();
    let [a, b, c] = matrices[R1CS_PREDICATE_LABEL].as_slice() else {
        unreachable!("three matrices");
    };
    let rows = a.iter().zip(b).zip(c);
    let constraints = rows
        .map(|((a, b), c)| [a.clone(), b.clone(), c.clone()])
        .collect();
    let mut wires = system.instance_assignment().unwrap();
    wires.extend(system.witness_assignment().unwrap());
    let solved = Solved {
        result,
        wires,
        constraints,
    };
    assert_eq!(
        witness(public, &build),
        solved.wires,
        "the witness is the same without matrices"
    );
    solved
}

/// Computes the values of all wires without the constraint matrices, as the prover does.
fn witness<T>(
    public: &[Fr],
    build: &impl Fn(&CircuitBuilder) -> Result<T, SynthesisError>,
) -> Vec<Fr> {
    let system = ConstraintSystem::new_ref();
    system.set_mode(SynthesisMode::Prove {
        construct_matrices: false,
        generate_lc_assignments: false,
    });
    build(&CircuitBuilder::with_public_inputs(&system, public).unwrap()).unwrap();
    let mut wires = system.instance_assignment().unwrap();
    wires.extend(system.witness_assignment().unwrap());
    wires
}
