//! Reference strings of several sizes with the same tau, which inner and outer proofs must share.
//!
//! A key directory has a file `powers-K.bin` for each size 2^K. `powers.json` is written last.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use ark_bn254::{Fr, G1Projective, G2Affine};
use ark_ec::scalar_mul::BatchMulPreprocessing;
use ark_ec::{AffineRepr, CurveGroup, PrimeGroup};
use ark_ff::{FftField, Field, UniformRand, batch_inversion_and_mul};
use halo2_axiom::halo2curves::bn256::Bn256;
use halo2_axiom::poly::commitment::Params as _;
use halo2_axiom::poly::kzg::commitment::ParamsKZG;
use proof::key::Origin;
use rand::rngs::OsRng;
use serde::{Deserialize, Serialize};
use systems_common::files;
use systems_common::powers::Powers;

use crate::keys::parameters;
use crate::{checksum, progress};

/// Powers of tau and their Lagrange basis.
pub type Params = ParamsKZG<Bn256>;

pub(crate) const SOURCE: &str = "powers.json";

/// The options with which the reference strings were created.
#[derive(PartialEq, Serialize, Deserialize)]
struct Source {
    ptau: Option<PathBuf>,
    sizes: Vec<u32>,
}

fn path(directory: &Path, k: u32) -> PathBuf {
    directory.join(format!("powers-{k}.bin"))
}

/// Returns 2^k powers of one random tau for each k of `sizes`. This process knows tau, so it could
/// forge proofs.
#[must_use]
pub fn insecure(sizes: &[u32]) -> Vec<Params> {
    let tau = Fr::rand(&mut OsRng);
    // Each size needs 2^k powers and 2^k Lagrange points.
    let points = sizes.iter().map(|k| 2 << k).sum();
    let generator = BatchMulPreprocessing::new(G1Projective::generator(), points);

    let of_size = |k: &u32| {
        let n = 1_u64 << k;
        let powers =
            |x: Fr| std::iter::successors(Some(Fr::ONE), move |p| Some(*p * x)).take(n as usize);

        // L_i(tau) = (tau^n - 1) / (n (tau / root^i - 1)). This avoids an FFT over points.
        let root = Fr::get_root_of_unity(n).expect("k is at most 28");
        let mut basis: Vec<_> = powers(Fr::ONE / root).map(|x| tau * x - Fr::ONE).collect();
        batch_inversion_and_mul(&mut basis, &((tau.pow([n]) - Fr::ONE) / Fr::from(n)));

        parameters(&Powers {
            g1: generator.batch_mul(&powers(tau).collect::<Vec<_>>()),
            tau_g2: (G2Affine::generator() * tau).into_affine(),
            lagrange: Some(generator.batch_mul(&basis)),
            contributions: 0,
        })
    };
    sizes.iter().map(of_size).collect()
}

/// Verifies a `.ptau` file once, and returns its powers for each size.
fn from_file(ptau: &Path, sizes: &[u32]) -> Result<Vec<Params>> {
    Ok(Powers::from_file(ptau, sizes)?
        .iter()
        .map(parameters)
        .collect())
}

/// Writes reference strings from `ptau`, or insecure ones. Keeps those of an earlier call with the
/// same arguments, and fails if the directory has others.
pub fn create(directory: &Path, ptau: Option<&Path>, sizes: &[u32]) -> Result<Origin> {
    let absolute = |path: &Path| {
        fs::canonicalize(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let source = Source {
        ptau: ptau.map(absolute).transpose()?,
        sizes: sizes.to_vec(),
    };

    let manifest = directory.join(SOURCE);
    if manifest.exists() {
        ensure!(
            serde_json::from_slice(&files::read(&manifest)?).ok() == Some(source),
            "{} contains a setup with other options: choose another directory",
            directory.display()
        );
        eprintln!("powers of tau: kept from an earlier run");
    } else {
        let all = match ptau {
            Some(ptau) => progress::step("verifying the powers of tau", || from_file(ptau, sizes))?,
            None => progress::step("creating INSECURE powers of tau", || insecure(sizes)),
        };

        for params in all {
            let mut bytes = Vec::new();
            params.write(&mut bytes)?;
            checksum::write(&path(directory, params.k()), bytes)?;
        }
        files::write(&manifest, serde_json::to_string_pretty(&source)?)?;
    }

    Ok(match ptau {
        Some(_) => Origin::Ceremony,
        None => Origin::Insecure,
    })
}

/// Reads the 2^`k` powers that [`create`] wrote.
pub fn load(directory: &Path, k: u32) -> Result<Params> {
    let path = path(directory, k);
    let params = Params::read(&mut &checksum::read(&path)?[..])?;
    ensure!(
        params.k() == k,
        "{} has another size: copy the keys again",
        path.display()
    );
    Ok(params)
}
