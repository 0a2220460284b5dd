//! Runs ark-groth16 on a key and a witness in snarkjs' formats.
//!
//! The H points of a snarkjs key differ from those of an arkworks key: they are Lagrange points on
//! a coset of the domain (explained in `proof::prove`), not powers of tau. arkworks lets the caller
//! replace the computation of the factors for the H points. [`OddPlaces`] computes them for snarkjs
//! keys, with arkworks' FFT.

use ark_bn254::{Bn254, Fr};
use ark_ff::{PrimeField, UniformRand};
use ark_groth16::r1cs_to_qap::{R1CSToQAP, evaluate_constraint};
use ark_groth16::{
    Groth16, PreparedVerifyingKey, Proof, ProvingKey, VerifyingKey, prepare_verifying_key,
};
use ark_poly::EvaluationDomain;
use ark_relations::gr1cs::{
    ConstraintSynthesizer, ConstraintSystemRef, LinearCombination, Matrix, SynthesisError, Variable,
};
use ark_std::rand::rngs::OsRng;
use proof::key::{self, MatrixName};
use proof::r1cs::{R1cs, Term};
use rayon::prelude::*;

/// Creates a key for the constraints.
pub(super) fn setup(r1cs: &R1cs) -> Result<ProvingKey<Bn254>, SynthesisError> {
    Groth16::<Bn254>::generate_random_parameters_with_reduction(Replay(r1cs), &mut OsRng)
}

/// Passes existing constraints to arkworks.
struct Replay<'a>(&'a R1cs);

impl ConstraintSynthesizer<Fr> for Replay<'_> {
    fn generate_constraints(self, system: ConstraintSystemRef<Fr>) -> Result<(), SynthesisError> {
        let unknown = || Err(SynthesisError::AssignmentMissing);
        let mut wires = vec![Variable::One];
        for wire in 1..self.0.wires {
            wires.push(if wire <= self.0.public() {
                system.new_input_variable(unknown)?
            } else {
                system.new_witness_variable(unknown)?
            });
        }
        let term = |term: &Term| (term.coefficient, wires[term.wire as usize]);
        let sum = |row: &[Term]| LinearCombination(row.iter().map(term).collect());
        for ((a, b), c) in self.0.a.rows().zip(self.0.b.rows()).zip(self.0.c.rows()) {
            system.enforce_r1cs_constraint(|| sum(a), || sum(b), || sum(c))?;
        }
        Ok(())
    }
}

/// A snarkjs key and its matrices, converted to arkworks' types.
pub(super) struct Key {
    prepared: PreparedVerifyingKey<Bn254>,
    key: ProvingKey<Bn254>,
    /// The matrices A and B. The key does not contain C, and the prover does not need it.
    matrices: Vec<Matrix<Fr>>,
    /// Number of public inputs, plus one for the constant 1.
    inputs: usize,
    constraints: usize,
}

impl Key {
    /// Converts a snarkjs key: takes over its points and sorts its coefficients by row.
    pub(super) fn new(key: key::ProvingKey) -> Self {
        let (constraints, inputs) = (key.constraints(), key.public() + 1);
        let mut matrices = vec![vec![Vec::new(); constraints]; 2];
        for term in &key.coefficients {
            let matrix = match term.matrix {
                MatrixName::A => &mut matrices[0],
                MatrixName::B => &mut matrices[1],
            };
            // Skip the rows of the public inputs: arkworks adds them itself.
            if let Some(row) = matrix.get_mut(term.constraint as usize) {
                row.push((term.value, term.wire as usize));
            }
        }
        let verifying = key.verifying;
        let key = ProvingKey {
            vk: VerifyingKey {
                alpha_g1: verifying.alpha_g1,
                beta_g2: verifying.beta_g2,
                gamma_g2: verifying.gamma_g2,
                delta_g2: verifying.delta_g2,
                gamma_abc_g1: verifying.ic,
            },
            beta_g1: key.beta_g1,
            delta_g1: key.delta_g1,
            a_query: key.a_g1,
            b_g1_query: key.b_g1,
            b_g2_query: key.b_g2,
            h_query: key.h_g1,
            l_query: key.l_g1,
        };
        Self {
            prepared: prepare_verifying_key(&key.vk),
            key,
            matrices,
            inputs,
            constraints,
        }
    }

    pub(super) fn verify(&self, wires: &[Fr], proof: &Proof<Bn254>) -> crate::Result<()> {
        if !Groth16::<Bn254>::verify_proof(&self.prepared, proof, &wires[1..self.inputs])? {
            return Err(crate::wrong("ark-groth16 rejects its own proof"));
        }
        Ok(())
    }

    pub(super) fn prove(&self, wires: &[Fr]) -> Result<Proof<Bn254>, SynthesisError> {
        let [r, s] = [(); 2].map(|()| Fr::rand(&mut OsRng));
        Groth16::<Bn254, OddPlaces>::create_proof_with_reduction_and_matrices(
            &self.key,
            r,
            s,
            &self.matrices,
            self.inputs,
            self.constraints,
            wires,
        )
    }
}

/// Computes the values of `A(X) B(X) - C(X)` on the coset of the domain: at the 2n-th roots of
/// unity that are not n-th roots.
struct OddPlaces;

impl R1CSToQAP for OddPlaces {
    fn instance_map_with_evaluation<F: PrimeField, D: EvaluationDomain<F>>(
        _: ConstraintSystemRef<F>,
        _: &F,
    ) -> Result<(Vec<F>, Vec<F>, Vec<F>, F, usize, usize), SynthesisError> {
        unreachable!("this reduction is not used to create keys")
    }

    fn witness_map_from_matrices<F: PrimeField, D: EvaluationDomain<F>>(
        matrices: &[Matrix<F>],
        inputs: usize,
        constraints: usize,
        wires: &[F],
    ) -> Result<Vec<F>, SynthesisError> {
        let too_large = SynthesisError::PolynomialDegreeTooLarge;
        let domain = D::new(constraints + inputs).ok_or(too_large)?;
        let root = F::get_root_of_unity(2 * domain.size() as u64).ok_or(too_large)?;
        let odd = domain.get_coset(root).ok_or(too_large)?;
        let [mut a, mut b] = [0, 1].map(|side: usize| {
            let rows: &Matrix<F> = &matrices[side];
            let values = rows.par_iter().map(|row| evaluate_constraint(row, wires));
            let mut values: Vec<F> = values.collect();
            values.resize(domain.size(), F::zero());
            values
        });
        a[constraints..][..inputs].copy_from_slice(&wires[..inputs]);
        let mut c = domain.mul_polynomials_in_evaluation_domain(&a, &b);
        for values in [&mut a, &mut b, &mut c] {
            domain.ifft_in_place(values);
            odd.fft_in_place(values);
        }
        let rest = b.par_iter().zip(&c);
        a.par_iter_mut()
            .zip(rest)
            .for_each(|(a, (b, c))| *a = *a * b - c);
        Ok(a)
    }

    fn h_query_scalars<F: PrimeField, D: EvaluationDomain<F>>(
        _: usize,
        _: F,
        _: F,
        _: F,
    ) -> Result<Vec<F>, SynthesisError> {
        unreachable!("this reduction is not used to create keys")
    }
}
