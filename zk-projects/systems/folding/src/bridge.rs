//! Any circuit of the toolkit as a step of Nova. Its constraints are copied one by one into Nova's
//! constraint system.
//!
//! The first half of the circuit's public inputs is the state before the step, the second half the
//! state after it.

use std::sync::Arc;

use ff::PrimeField;
use halo2curves::bn256::Fr;
use nova_snark::frontend::num::AllocatedNum;
use nova_snark::frontend::{ConstraintSystem, LinearCombination, SynthesisError};
use nova_snark::traits::circuit::StepCircuit;
use proof::r1cs::{R1cs, Term};
use systems_common::powers::little_endian;

/// Converts a field element from arkworks' type to Nova's.
#[must_use]
pub fn scalar(number: ark_bn254::Fr) -> Fr {
    Fr::from_repr(little_endian(number).into()).expect("both types have the same modulus")
}

/// A circuit, with the values of its wires in one step.
#[derive(Debug, Clone)]
pub struct R1csStep {
    /// The constraints, which are the same in all steps.
    pub r1cs: Arc<R1cs>,
    /// The values of all wires. Empty while keys are created.
    pub wires: Vec<ark_bn254::Fr>,
}

impl StepCircuit<Fr> for R1csStep {
    fn arity(&self) -> usize {
        self.r1cs.public() as usize / 2
    }

    fn synthesize<CS: ConstraintSystem<Fr>>(
        &self,
        system: &mut CS,
        before: &[AllocatedNum<Fr>],
    ) -> Result<Vec<AllocatedNum<Fr>>, SynthesisError> {
        // Wire 0 is the constant 1. Nova has already allocated the state before the step.
        let mut allocated = Vec::new();
        for wire in 1 + before.len()..self.r1cs.wires as usize {
            let value = self.wires.get(wire).copied().map(scalar);
            let name = system.namespace(|| format!("wire {wire}"));
            let value = || value.ok_or(SynthesisError::AssignmentMissing);
            allocated.push(AllocatedNum::alloc(name, value)?);
        }
        let mut variables = vec![CS::one()];
        variables.extend(
            before
                .iter()
                .chain(&allocated)
                .map(AllocatedNum::get_variable),
        );

        let combination = |row: &[Term]| {
            row.iter().fold(LinearCombination::zero(), |sum, term| {
                sum + (scalar(term.coefficient), variables[term.wire as usize])
            })
        };
        for row in 0..self.r1cs.constraints() {
            system.enforce(
                || format!("constraint {row}"),
                |_| combination(self.r1cs.a.row(row)),
                |_| combination(self.r1cs.b.row(row)),
                |_| combination(self.r1cs.c.row(row)),
            );
        }
        allocated.truncate(self.arity());
        Ok(allocated)
    }
}
