//! The reference string of KZG commitments: the part of a `.ptau` file that Halo2 needs.

#![allow(unsafe_code, reason = "maps a file into memory")]

use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use ark_bn254::{Fr, G1Affine, G1Projective, G2Affine};
use ark_ec::scalar_mul::ScalarMul;
use ark_ec::{AffineRepr, CurveGroup, PrimeGroup};
use ark_ff::{BigInt, BigInteger, Field, PrimeField, UniformRand};
use memmap2::Mmap;
use proof::key::Origin;
use ptau::{List, Ptau};
use rand::rngs::OsRng;

use crate::output::progress;

/// Powers of a secret number tau.
#[derive(Debug)]
pub struct Powers {
    /// `tau^i` in G1, for i below the requested size.
    pub g1: Vec<G1Affine>,
    /// tau in G2.
    pub tau_g2: G2Affine,
    /// The Lagrange basis of the same size in the order of snarkjs, if the file was prepared.
    pub lagrange: Option<Vec<G1Affine>>,
    /// Number of contributions to the ceremony; 0 for insecure powers.
    pub contributions: usize,
}

impl Powers {
    /// Reads 2^`log2` powers from the file `ptau`. Without a file, creates insecure powers.
    pub fn from_file_or_insecure(ptau: Option<&Path>, log2: u32) -> Result<Self> {
        match ptau {
            Some(path) => Ok(Self::from_file(path, &[log2])?.remove(0)),
            None => Ok(Self::insecure(log2)),
        }
    }

    /// Like [`Self::read`], for the file at `path`.
    pub fn from_file(path: &Path, sizes: &[u32]) -> Result<Vec<Self>> {
        let name = path.display();
        let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
        // SAFETY: this program never writes to the mapping. The file must not be changed while it
        // is read.
        let bytes = unsafe { Mmap::map(&file) }.with_context(|| format!("cannot read {name}"))?;
        Self::read(&bytes, sizes).map_err(|error| anyhow!("{name}: {error}"))
    }

    /// Verifies a whole `.ptau` file, as `zk-prove powersoftau verify` does, and returns its first
    /// 2^k powers for each k of `sizes`.
    pub fn read(bytes: &[u8], sizes: &[u32]) -> Result<Vec<Self>> {
        let log2 = sizes.iter().copied().max().unwrap_or(0);
        let file = Ptau::parse(bytes)?;
        ensure!(
            file.power() >= log2,
            "the file has the size 2^{}, but this circuit needs 2^{log2}: use a larger file",
            file.power()
        );

        let report = |step: &'static str, done: u64, total: u64| {
            progress(&format!("{step}: {done} of {total}"));
        };
        ptau::powers::verify(&file, &mut OsRng, &report)?;

        sizes.iter().map(|log2| Self::first(&file, *log2)).collect()
    }

    fn first(file: &Ptau<'_>, log2: u32) -> Result<Self> {
        let lagrange = file.is_prepared().then(|| file.lagrange(List::TauG1, log2));
        Ok(Self {
            g1: file.points(List::TauG1, 0, 1 << log2)?,
            tau_g2: file.points(List::TauG2, 1, 1)?[0],
            lagrange: lagrange.transpose()?,
            contributions: file.contributions().len(),
        })
    }

    /// Creates 2^`log2` powers of a random tau. This process knows tau, so it could forge proofs.
    #[must_use]
    pub fn insecure(log2: u32) -> Self {
        let tau = Fr::rand(&mut OsRng);
        let powers = std::iter::successors(Some(Fr::ONE), |power| Some(*power * tau));
        let powers: Vec<Fr> = powers.take(1 << log2).collect();
        Self {
            g1: G1Projective::generator().batch_mul(&powers),
            tau_g2: (G2Affine::generator() * tau).into_affine(),
            lagrange: None,
            contributions: 0,
        }
    }

    /// Returns the origin of the powers: a ceremony, or this process.
    #[must_use]
    pub fn origin(&self) -> Origin {
        match self.contributions {
            0 => Origin::Insecure,
            _ => Origin::Ceremony,
        }
    }

    /// Returns the origin of the powers in a few words.
    #[must_use]
    pub fn describe(&self) -> String {
        match self.contributions {
            0 => "created by this process; pass --ptau for those of a ceremony".to_owned(),
            1 => "verified, 1 contribution".to_owned(),
            count => format!("verified, {count} contributions"),
        }
    }
}

/// Returns a field element of arkworks as little-endian bytes, which Halo2 can read.
pub fn little_endian(number: impl PrimeField<BigInt = BigInt<4>>) -> [u8; 32] {
    let bytes = number.into_bigint().to_bytes_le();
    bytes.try_into().expect("four limbs have 32 bytes")
}

#[cfg(test)]
mod tests {
    use ptau::ceremony::Quiet;

    use super::*;

    fn file(change: impl FnOnce(&mut ptau::Powers)) -> Vec<u8> {
        let mut powers = ptau::powers::new(3).unwrap();
        change(&mut powers);
        let mut bytes = Vec::new();
        ptau::write(&powers, &mut bytes).unwrap();
        bytes
    }

    fn contribute(powers: &mut ptau::Powers) {
        ptau::powers::contribute(powers, None, &mut OsRng, &Quiet).unwrap();
    }

    #[test]
    fn file_must_be_large_enough() {
        let bytes = file(contribute);
        assert_eq!(Powers::read(&bytes, &[2]).unwrap()[0].g1.len(), 4);
        let error = Powers::read(&bytes, &[2, 4]).unwrap_err().to_string();
        assert!(error.contains("needs 2^4"), "{error}");
    }

    #[test]
    fn file_without_contribution_is_refused() {
        assert!(Powers::read(&file(|_| ()), &[2]).is_err());
    }

    #[test]
    fn file_with_a_wrong_power_is_refused() {
        let bytes = file(|powers| {
            contribute(powers);
            powers.tau_g1.swap(2, 3);
        });
        assert!(Powers::read(&bytes, &[2]).is_err());
    }
}
