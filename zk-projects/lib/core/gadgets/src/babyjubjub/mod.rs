//! Baby Jubjub: an elliptic curve whose coordinates are the numbers of a circuit.
//!
//! # What it is
//!
//! The twisted Edwards curve `168700 x^2 + y^2 = 1 + 168696 x^2 y^2` of [EIP-2494], with
//! circomlib's base point [`G`]. The curve has 8 l points, and `G` has the prime order l.
//! [`PointVariable`] and [`Multiples`] compute with points in a circuit. [`eddsa`] has signatures,
//! and [`elgamal`] has encryption.
//!
//! # Limits
//!
//! A point from another party can be off the curve, or have a small order. Read it with
//! [`subgroup_point`].
//!
//! [EIP-2494]: https://eips.ethereum.org/EIPS/eip-2494

#![allow(
    unexpected_cfgs,
    reason = "`MontConfig` asks for a feature `asm` of this crate"
)]

mod circuit;
pub mod eddsa;
pub mod elgamal;

use ark_bn254::Fr;
use ark_ec::CurveConfig;
use ark_ec::twisted_edwards::{Affine, MontCurveConfig, Projective, TECurveConfig};
use ark_ff::fields::{Fp256, MontBackend, MontConfig};
use ark_ff::{MontFp, PrimeField};

pub use circuit::{Multiples, PointVariable, multiply_base};

use crate::encoding::number_bytes;

/// A point in affine coordinates.
pub type Point = Affine<BabyJubjub>;
/// A point in the coordinates in which additions are fast.
pub type ProjectivePoint = Projective<BabyJubjub>;
/// A number modulo l, the order of [`G`].
pub type Scalar = Fp256<MontBackend<ScalarConfig, 4>>;

/// Number of bits of a [`Scalar`].
pub const SCALAR_BITS: usize = 251;

/// The generator of the subgroup of order l. circomlib calls it `Base8`.
pub const G: Point = Point::new_unchecked(
    MontFp!("5299619240641551281634865583518297030282874472190772894086521144482721001553"),
    MontFp!("16950150798460657717958625567821834550301663161624707787222815936182638968203"),
);

/// The parameters of [`Scalar`], for arkworks.
#[derive(MontConfig)]
#[modulus = "2736030358979909402780800718157159386076813972158567259200215660948447373041"]
#[generator = "31"]
pub struct ScalarConfig;

/// The parameters of the curve, for arkworks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BabyJubjub;

impl CurveConfig for BabyJubjub {
    type BaseField = Fr;
    type ScalarField = Scalar;
    const COFACTOR: &[u64] = &[8];
    const COFACTOR_INV: Scalar =
        MontFp!("2394026564107420727433200628387514462817212225638746351800188703329891451411");
}

impl TECurveConfig for BabyJubjub {
    const COEFF_A: Fr = MontFp!("168700");
    const COEFF_D: Fr = MontFp!("168696");
    const GENERATOR: Point = G;
    type MontCurveConfig = Self;
}

impl MontCurveConfig for BabyJubjub {
    const COEFF_A: Fr = MontFp!("168698");
    const COEFF_B: Fr = MontFp!("1");
    type TECurveConfig = Self;
}

/// Returns the point with these coordinates if it is a multiple of [`G`]. The identity (0, 1) is
/// such a multiple.
#[must_use]
pub fn subgroup_point([x, y]: [Fr; 2]) -> Option<Point> {
    let point = Point::new_unchecked(x, y);
    (point.is_on_curve() && point.is_in_correct_subgroup_assuming_on_curve()).then_some(point)
}

/// Returns the coordinates x and y of a point.
#[must_use]
pub fn coordinates(point: impl Into<Point>) -> [Fr; 2] {
    let point = point.into();
    [point.x, point.y]
}

/// Returns a number of the circuit's field modulo l.
#[must_use]
pub fn to_scalar(number: Fr) -> Scalar {
    Scalar::from_be_bytes_mod_order(&number_bytes(number))
}

/// Returns the same integer as a number of the circuit's field.
#[must_use]
pub fn from_scalar(scalar: Scalar) -> Fr {
    Fr::new(scalar.into_bigint())
}

/// Derives a secret scalar from a secret seed and public values. Reduces 512 bits, so that all
/// scalars are equally likely.
#[must_use]
pub fn derive_scalar(seed: &[u8; 32], purpose: &str, values: &[Fr]) -> Scalar {
    use sha3::{Digest, Sha3_512};
    let mut hasher = Sha3_512::new_with_prefix(seed);
    hasher.update((purpose.len() as u64).to_be_bytes());
    hasher.update(purpose);
    for value in values {
        hasher.update(number_bytes(*value));
    }
    Scalar::from_be_bytes_mod_order(&hasher.finalize())
}
