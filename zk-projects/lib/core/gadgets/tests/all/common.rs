//! Helpers that build and solve circuits.

use ark_bn254::Fr;
use ark_ff::PrimeField;
use ark_relations::gr1cs::{ConstraintSystem, R1CS_PREDICATE_LABEL, SynthesisMode};
use gadgets::prelude::*;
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

/// Synthesises a circuit with its constraints and its witness. Checks that the setup, which has no
/// values, gets the same constraints, and that the prover, which has no matrices, gets the same
/// witness.
pub(crate) fn solve<T>(
    build: impl Fn(&ConstraintSystemRef<Fr>) -> Result<T, SynthesisError>,
) -> Solved<T> {
    let run = |mode| {
        let cs = ConstraintSystem::new_ref();
        cs.set_mode(mode);
        (build(&cs).unwrap(), cs)
    };
    let prove = |matrices| SynthesisMode::Prove {
        construct_matrices: matrices,
        generate_lc_assignments: matrices,
    };
    let (result, cs) = run(prove(true));
    let solved = Solved {
        result,
        wires: wires(&cs),
        constraints: constraints(&cs),
    };
    assert!(constraints(&run(SynthesisMode::Setup).1) == solved.constraints);
    assert!(wires(&run(prove(false)).1) == solved.wires);
    solved
}

fn constraints(cs: &ConstraintSystemRef<Fr>) -> Vec<[Row; 3]> {
    cs.finalize();
    let matrices = cs.to_matrices().unwrap();
    let [a, b, c] = matrices[R1CS_PREDICATE_LABEL].as_slice() else {
        unreachable!("three matrices");
    };
    let rows = a.iter().zip(b).zip(c);
    rows.map(|((a, b), c)| [a.clone(), b.clone(), c.clone()])
        .collect()
}

fn wires(cs: &ConstraintSystemRef<Fr>) -> Vec<Fr> {
    [
        cs.instance_assignment().unwrap(),
        cs.witness_assignment().unwrap(),
    ]
    .concat()
}
