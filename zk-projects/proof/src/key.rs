//! Groth16 keys, and the checks that they must pass before they are used.

pub(crate) mod check;
pub(crate) mod product;
pub(crate) mod stream;

use curves::{Bn254, Curve, Fr, G1Affine, G2Affine};
use ptau::source::Source;
use serde::{Deserialize, Serialize};

pub use check::{Element, KeyError, ShapeError};
pub use stream::ReadError;

/// log2 of the largest evaluation domain. The scalar field must have roots of unity for twice the
/// domain's size.
pub const MAX_DOMAIN_LOG2: u32 = 27;

/// A verification key ([Groth16], section 3.2, with gamma).
///
/// [Groth16]: https://eprint.iacr.org/2016/260
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifyingKey<E: Curve = Bn254> {
    /// The secret alpha times the generator of G1.
    pub alpha_g1: G1Affine<E>,
    /// The secret beta times the generator of G2.
    pub beta_g2: G2Affine<E>,
    /// The secret gamma times the generator of G2. In keys of snarkjs' ceremonies, gamma is 1.
    pub gamma_g2: G2Affine<E>,
    /// The secret delta times the generator of G2.
    pub delta_g2: G2Affine<E>,
    /// `(beta A_i + alpha B_i + C_i) / gamma`, as one point for the constant 1 and one for each
    /// public input.
    pub ic: Vec<G1Affine<E>>,
}

impl<E: Curve> VerifyingKey<E> {
    /// Returns the number of public inputs.
    #[must_use]
    pub fn num_public(&self) -> usize {
        self.ic.len().saturating_sub(1)
    }
}

impl<E: Curve> From<VerifyingKey<E>> for ark_groth16::VerifyingKey<E> {
    fn from(key: VerifyingKey<E>) -> Self {
        Self {
            alpha_g1: key.alpha_g1,
            beta_g2: key.beta_g2,
            gamma_g2: key.gamma_g2,
            delta_g2: key.delta_g2,
            gamma_abc_g1: key.ic,
        }
    }
}

impl<E: Curve> From<ark_groth16::VerifyingKey<E>> for VerifyingKey<E> {
    fn from(key: ark_groth16::VerifyingKey<E>) -> Self {
        Self {
            alpha_g1: key.alpha_g1,
            beta_g2: key.beta_g2,
            gamma_g2: key.gamma_g2,
            delta_g2: key.delta_g2,
            ic: key.gamma_abc_g1,
        }
    }
}

/// The way in which a key was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The key was created by one process, which could keep the secrets. It is for development
    /// only.
    #[serde(rename = "demo")]
    Insecure,
    /// The key was created by a ceremony with several contributors.
    Ceremony,
    /// Only the verification key is available, which does not record how it was created.
    Unknown,
}

/// The matrix that a coefficient belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MatrixName {
    /// The matrix A of the left factors.
    #[default]
    A,
    /// The matrix B of the right factors.
    B,
}

/// One coefficient of the matrix A or B, as a `.zkey` lists them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Coefficient<F = Fr<Bn254>> {
    /// The matrix that contains the coefficient.
    pub matrix: MatrixName,
    /// The row: the constraint's index.
    pub constraint: u32,
    /// The column: the wire's index.
    pub wire: u32,
    /// The coefficient itself, without the Montgomery factors that a `.zkey` file stores with it.
    pub value: F,
}

/// A proving key: the content of a `.zkey`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProvingKey<E: Curve = Bn254> {
    /// The verification key that belongs to this proving key.
    pub verifying: VerifyingKey<E>,
    /// The secret beta times the generator of G1.
    pub beta_g1: G1Affine<E>,
    /// The secret delta times the generator of G1.
    pub delta_g1: G1Affine<E>,
    /// Number of wires, including the wire of the constant 1.
    pub wires: u32,
    /// Size of the evaluation domain, a power of two.
    pub domain_size: u32,
    /// The coefficients of the matrices A and B, in the file's order. After the circuit's
    /// constraints, A has one row for the constant 1 and one for each public input.
    pub coefficients: Vec<Coefficient<Fr<E>>>,
    /// For each wire, the polynomial of its column in A, evaluated at tau, as a point of G1.
    pub a_g1: Vec<G1Affine<E>>,
    /// For each wire, the polynomial of its column in B, evaluated at tau, as a point of G1.
    pub b_g1: Vec<G1Affine<E>>,
    /// For each wire, the polynomial of its column in B, evaluated at tau, as a point of G2.
    pub b_g2: Vec<G2Affine<E>>,
    /// `(beta A_i + alpha B_i + C_i) / delta` for each private wire i, as a point of G1.
    pub l_g1: Vec<G1Affine<E>>,
    /// `domain_size` points for the quotient polynomial: the Lagrange polynomials on a coset of
    /// the domain, evaluated at tau and divided by delta.
    pub h_g1: Vec<G1Affine<E>>,
    /// The circuit's hash and the contributions.
    pub ceremony: Ceremony<E>,
}

impl<E: Curve> ProvingKey<E> {
    /// Returns the number of public inputs.
    #[must_use]
    pub fn num_public(&self) -> usize {
        self.verifying.num_public()
    }

    /// Returns the number of the circuit's constraints: the rows of the matrix A without those that
    /// the setup added for the constant 1 and the public inputs. Valid only for keys that
    /// [`Self::check`] accepts.
    #[must_use]
    pub fn constraints(&self) -> usize {
        // The setup adds `public + 1` rows, so the last row has the index `constraints + public`.
        let last_row = self
            .coefficients
            .last()
            .map_or(0, |term| term.constraint as usize);
        last_row.saturating_sub(self.num_public())
    }
}

/// The record of a key's ceremony (phase 2 of the setup).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ceremony<E: Curve = Bn254> {
    /// Blake2b-512 hash over the key's points before the first contribution.
    pub circuit_hash: [u8; 64],
    /// The contributions, oldest first.
    pub contributions: Vec<Contribution<E>>,
}

/// One contribution to the secret delta.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contribution<E: Curve = Bn254> {
    /// delta after the contribution, as a point of G1.
    pub delta_after: G1Affine<E>,
    /// A random point of G1.
    pub g1_s: G1Affine<E>,
    /// `g1_s` times the contribution's secret.
    pub g1_sx: G1Affine<E>,
    /// The contribution's secret times a point of G2 that is derived from `transcript`.
    pub g2_spx: G2Affine<E>,
    /// Blake2b-512 hash over the circuit's hash, all earlier contributions, `g1_s` and `g1_sx`.
    pub transcript: [u8; 64],
    /// The origin of the contribution's secret: random numbers of a person, or a public beacon.
    pub source: Source,
}
