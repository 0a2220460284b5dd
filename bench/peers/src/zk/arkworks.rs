//! Runs the setup of ark-groth16 on existing constraints.

use ark_bn254::{Bn254, Fr};
use ark_groth16::{Groth16, ProvingKey};
use ark_relations::gr1cs::{
    ConstraintSynthesizer, ConstraintSystemRef, LinearCombination, SynthesisError, Variable,
};
use ark_std::rand::rngs::OsRng;
use proof::r1cs::{R1cs, Term};

/// Creates a key for the constraints.
pub(super) fn setup(r1cs: &R1cs) -> Result<ProvingKey<Bn254>, SynthesisError> {
    Groth16::<Bn254>::generate_random_parameters_with_reduction(Replay(r1cs), &mut OsRng)
}

/// Passes existing constraints to arkworks.
struct Replay<'a>(&'a R1cs);

impl ConstraintSynthesizer<Fr> for Replay<'_> {
    fn generate_constraints(self, system: ConstraintSystemRef<Fr>) -> Result<(), SynthesisError> {
        let Self(r1cs) = self;
        let unknown = || Err(SynthesisError::AssignmentMissing);
        let mut wires = vec![Variable::One];
        for wire in 1..r1cs.wires {
            wires.push(if wire <= r1cs.num_public() {
                system.new_input_variable(unknown)?
            } else {
                system.new_witness_variable(unknown)?
            });
        }

        let term = |term: &Term| (term.coefficient, wires[term.wire as usize]);
        let sum = |row: &[Term]| LinearCombination(row.iter().map(term).collect());
        for ((a, b), c) in r1cs.a.rows().zip(r1cs.b.rows()).zip(r1cs.c.rows()) {
            system.enforce_r1cs_constraint(|| sum(a), || sum(b), || sum(c))?;
        }
        Ok(())
    }
}
