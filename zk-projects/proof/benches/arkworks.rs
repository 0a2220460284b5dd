//! Measures ark-groth16 on a key and a witness in snarkjs' formats: `cargo bench -p proof --bench
//! arkworks -- KEY.zkey WITNESS.wtns REPEATS`. Without arguments, the benchmark uses the files of a
//! small circuit. Prints one line of JSON, which `cargo xtask bench zk` reads.
//!
//! The H points of a snarkjs key differ from those of an arkworks key: they are Lagrange points on
//! a coset of the domain (explained in `proof::prove`), not powers of tau. arkworks lets the caller
//! replace the computation of the factors for the H points. [`OddPlaces`] computes them for snarkjs
//! keys, with arkworks' FFT.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use ark_bn254::{Bn254, Fr};
use ark_ff::{PrimeField, UniformRand};
use ark_groth16::r1cs_to_qap::{R1CSToQAP, evaluate_constraint};
use ark_groth16::{Groth16, Proof, ProvingKey, VerifyingKey, prepare_verifying_key};
use ark_poly::EvaluationDomain;
use ark_relations::gr1cs::{ConstraintSystemRef, Matrix, SynthesisError};
use ark_std::rand::rngs::OsRng;
use proof::files::{wtns, zkey};
use proof::key::{self, MatrixName};
use proof::verify::Verifier;
use rayon::prelude::*;

/// Number of measured verifications. The median duration is reported.
const VERIFICATIONS: usize = 10;

fn main() -> Result<(), Box<dyn Error>> {
    // Ignore the argument `--bench`, which cargo adds.
    let arguments = std::env::args().skip(1);
    let arguments: Vec<String> = arguments.filter(|text| !text.starts_with("--")).collect();
    let (zkey, wtns, repeats) = match &arguments[..] {
        [] => (golden("final.zkey"), golden("witness.wtns"), 3),
        [zkey, wtns, repeats] => (zkey.into(), wtns.into(), repeats.parse()?),
        _ => return Err("expected KEY.zkey WITNESS.wtns REPEATS".into()),
    };
    let wires = wtns::read(&fs::read(wtns)?)?;
    let key = zkey::read(&fs::read(zkey)?)?;
    let verifier = Verifier::new(key.verifying.clone())?;
    let key = Key::new(key);
    let prove = || key.prove(&wires);

    // Reset the recorded peak of resident memory. If that fails, the peak includes loading the key.
    let _ = fs::write("/proc/self/clear_refs", "5");
    let proof = prove()?;
    let peak_bytes = peak_bytes()?;
    let public = &wires[1..key.inputs];
    let converted = proof::verify::Proof {
        a: proof.a,
        b: proof.b,
        c: proof.c,
    };
    verifier.verify(public, &converted)?;

    let prepared = prepare_verifying_key(&key.key.vk);
    let verify = || Groth16::<Bn254>::verify_proof(&prepared, &proof, public);
    if !verify()? {
        return Err("ark-groth16 rejects its own proof".into());
    }
    let figures = serde_json::json!({
        "prove_s": median_s(repeats, prove)?,
        "verify_s": median_s(VERIFICATIONS, verify)?,
        "peak_bytes": peak_bytes,
    });
    println!("{figures}");
    Ok(())
}

fn golden(file: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/ranges");
    folder.join(file)
}

/// Returns the median duration of `work` in seconds.
fn median_s<T, E>(repeats: usize, work: impl Fn() -> Result<T, E>) -> Result<f64, E> {
    let mut seconds = Vec::new();
    for _ in 0..repeats.max(1) {
        let began = Instant::now();
        work()?;
        seconds.push(began.elapsed().as_secs_f64());
    }
    seconds.sort_by(f64::total_cmp);
    Ok(seconds[seconds.len() / 2])
}

/// Returns the peak resident memory of this process since the last reset, in bytes.
fn peak_bytes() -> Result<f64, Box<dyn Error>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
    Ok(1024.0
        * kib
            .ok_or("/proc/self/status has no VmHWM")?
            .parse::<f64>()?)
}

/// A snarkjs key and its matrices, converted to arkworks' types.
struct Key {
    key: ProvingKey<Bn254>,
    /// The matrices A and B. The key does not contain C, and the prover does not need it.
    matrices: Vec<Matrix<Fr>>,
    /// Number of public inputs, plus one for the constant 1.
    inputs: usize,
    constraints: usize,
}

impl Key {
    /// Converts a snarkjs key: takes over its points and sorts its coefficients by row.
    fn new(key: key::ProvingKey) -> Self {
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
            key,
            matrices,
            inputs,
            constraints,
        }
    }

    fn prove(&self, wires: &[Fr]) -> Result<Proof<Bn254>, SynthesisError> {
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
        unreachable!("the benchmark does not create keys")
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
        unreachable!("the benchmark does not create keys")
    }
}
