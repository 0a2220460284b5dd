//! The prover of ark-groth16, for keys of snarkjs over BN254.
//!
//! The H points of a snarkjs key are Lagrange points on the odd coset (see [`super`]), while those
//! of an arkworks key are powers of tau. arkworks lets the caller replace the computation of their
//! factors.

use ark_bn254::{Bn254, Fr};
use ark_ff::PrimeField;
use ark_groth16::Groth16;
use ark_groth16::r1cs_to_qap::{R1CSToQAP, evaluate_constraint};
use ark_poly::EvaluationDomain;
use ark_relations::gr1cs::{ConstraintSystemRef, Matrix, SynthesisError};
use rayon::prelude::*;

use crate::key::{MatrixName, ProvingKey};
use crate::verify::Proof;

/// A proving key in arkworks' types. Only benchmarks use it directly, because it checks nothing.
#[derive(Debug)]
pub struct ArkworksKey {
    key: ark_groth16::ProvingKey<Bn254>,
    /// The matrices A and B, with one row for each point of the domain.
    matrices: [Matrix<Fr>; 2],
}

impl ArkworksKey {
    /// Converts a key that [`ProvingKey::check`] accepts.
    #[must_use]
    pub fn new(key: ProvingKey) -> Self {
        let matrices = [MatrixName::A, MatrixName::B].map(|name| {
            let mut rows = vec![Vec::new(); key.domain_size as usize];
            for term in key.coefficients.iter().filter(|term| term.matrix == name) {
                rows[term.constraint as usize].push((term.value, term.wire as usize));
            }
            rows
        });

        let key = ark_groth16::ProvingKey {
            vk: key.verifying.into(),
            beta_g1: key.beta_g1,
            delta_g1: key.delta_g1,
            a_query: key.a_g1,
            b_g1_query: key.b_g1,
            b_g2_query: key.b_g2,
            h_query: key.h_g1,
            l_query: key.l_g1,
        };
        Self { key, matrices }
    }

    /// Computes a proof that the secret random numbers `r` and `s` hide. Does not verify it.
    ///
    /// # Panics
    ///
    /// If the key is malformed, or has more wires than `wires`.
    #[must_use]
    pub fn prove(&self, wires: &[Fr], r: &Fr, s: &Fr) -> Proof {
        let Self { key, matrices } = self;
        let inputs = key.vk.gamma_abc_g1.len();
        let rows = matrices[0].len();
        let proof = Groth16::<Bn254, OddCoset>::create_proof_with_reduction_and_matrices(
            key, *r, *s, matrices, inputs, rows, wires,
        );
        proof.expect("the key's domain was checked").into()
    }
}

/// The reduction that computes the values of `A(X) B(X) - C(X)` on the odd coset.
struct OddCoset;

impl R1CSToQAP for OddCoset {
    fn witness_map_from_matrices<F: PrimeField, D: EvaluationDomain<F>>(
        matrices: &[Matrix<F>],
        _inputs: usize,
        rows: usize,
        wires: &[F],
    ) -> Result<Vec<F>, SynthesisError> {
        let too_large = SynthesisError::PolynomialDegreeTooLarge;
        let domain = D::new(rows).ok_or(too_large)?;
        let root = F::get_root_of_unity(2 * rows as u64).ok_or(too_large)?;
        let odd = domain.get_coset(root).ok_or(too_large)?;

        let [mut a, mut b]: [Vec<F>; 2] = [&matrices[0], &matrices[1]].map(|matrix| {
            let values = matrix.par_iter().map(|row| evaluate_constraint(row, wires));
            values.collect()
        });
        let mut c = domain.mul_polynomials_in_evaluation_domain(&a, &b);

        for values in [&mut a, &mut b, &mut c] {
            domain.ifft_in_place(values);
            odd.fft_in_place(values);
        }

        for ((a, b), c) in a.iter_mut().zip(b).zip(c) {
            *a = *a * b - c;
        }
        Ok(a)
    }

    fn instance_map_with_evaluation<F: PrimeField, D: EvaluationDomain<F>>(
        _: ConstraintSystemRef<F>,
        _: &F,
    ) -> Result<(Vec<F>, Vec<F>, Vec<F>, F, usize, usize), SynthesisError> {
        unreachable!("this reduction is not used to create keys")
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
