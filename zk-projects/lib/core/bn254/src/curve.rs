//! Conversion of BN254's numbers and points to and from bytes.
//!
//! Four encodings are in use, and it is a common mistake to confuse them:
//!
//! | form | a coordinate is | a point is | used by |
//! |---|---|---|---|
//! | *Montgomery* | 32 bytes, little-endian, times 2^256 mod q | x, y; infinity is all zeros | points in `.zkey` and `.ptau` |
//! | *plain* | 32 bytes, little-endian | | numbers in `.r1cs` and `.wtns` |
//! | *doubled Montgomery* | 32 bytes, little-endian, times 2^512 mod r | | coefficients in `.zkey` |
//! | *uncompressed* | 32 bytes, big-endian; in G2 the `u` part comes first | x, y; infinity is all zeros | transcripts that are hashed |
//!
//! In G2 a coordinate is `c0 + c1 u`: the Montgomery form writes `c0` first, the uncompressed form
//! `c1` first.
//!
//! The Montgomery form is also how arkworks holds numbers in memory, so reading it is a comparison
//! with q and a copy.

mod subgroup;

use ark_bn254::{Fq, Fq2, Fr};
use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{BigInt, BigInteger, Field, PrimeField, Zero};

use crate::field::Arithmetic;
use crate::msm::Curve;

/// Size in bytes of an element of the base field or the scalar field.
pub const NUMBER_BYTES: usize = 32;
/// Size in bytes of a point of G1 in the Montgomery form and in the uncompressed form.
pub const G1_BYTES: usize = 2 * NUMBER_BYTES;
/// Size in bytes of a point of G2 in the Montgomery form and in the uncompressed form.
pub const G2_BYTES: usize = 4 * NUMBER_BYTES;

/// The error for invalid bytes of a number or point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// A number is not below its field's modulus.
    #[error("a number is not below the field's modulus")]
    NotReduced,
    /// A point does not satisfy the curve's equation.
    #[error("a point is not on the curve")]
    NotOnCurve,
    /// A point of G2 is on the curve but not in the subgroup of order r.
    #[error("a point of G2 is not in the subgroup of prime order")]
    NotInSubgroup,
}

/// A point of G1 or G2 that can be converted to and from bytes.
pub trait Point: AffineRepr<ScalarField = Fr> {
    /// Size in bytes of the Montgomery form and of the uncompressed form.
    const BYTES: usize;

    /// Reads a point in the Montgomery form. Checks that it is on the curve, but not that it is in
    /// the subgroup.
    ///
    /// # Errors
    ///
    /// [`EncodingError::NotReduced`], [`EncodingError::NotOnCurve`].
    ///
    /// # Panics
    ///
    /// If `bytes` is not [`Self::BYTES`] long.
    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError>;

    /// Appends the point to `out` in the Montgomery form.
    fn write_montgomery(&self, out: &mut Vec<u8>);

    /// Appends the point to `out` in the uncompressed form.
    fn write_uncompressed(&self, out: &mut Vec<u8>);

    /// Appends the point to `out` in the compressed form, which contains x as in the uncompressed
    /// form. The highest bit is set if y is the larger of the two values that are possible for
    /// x.
    fn write_compressed(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.write_uncompressed(out);
        out.truncate(start + Self::BYTES / 2);
        match self.y() {
            None => out[start] = COMPRESSED_INFINITY,
            Some(y) if is_larger(y) => out[start] |= LARGER_Y,
            Some(_) => {}
        }
    }

    /// Returns whether a point of the curve is in the subgroup of order r. Always true in G1, whose
    /// cofactor is 1.
    fn in_subgroup(&self) -> bool;

    /// Returns the index of the first point that is not in the subgroup. All points must be on the
    /// curve. Many points are checked together, as module `subgroup` describes.
    fn find_non_subgroup_point(points: &[Self]) -> Option<usize>;
}

impl Point for Affine<ark_bn254::g1::Config> {
    const BYTES: usize = G1_BYTES;

    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError> {
        assert_eq!(bytes.len(), Self::BYTES, "bytes of a point of G1");
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(Self::zero());
        }
        let (x, y) = bytes.split_at(NUMBER_BYTES);
        on_curve(read_fq(x)?, read_fq(y)?)
    }

    fn write_montgomery(&self, out: &mut Vec<u8>) {
        let (x, y) = self.xy().unwrap_or((Fq::zero(), Fq::zero()));
        write_fq(x, out);
        write_fq(y, out);
    }

    fn write_uncompressed(&self, out: &mut Vec<u8>) {
        let (x, y) = self.xy().unwrap_or((Fq::zero(), Fq::zero()));
        out.extend(x.into_bigint().to_bytes_be());
        out.extend(y.into_bigint().to_bytes_be());
    }

    fn in_subgroup(&self) -> bool {
        true
    }

    fn find_non_subgroup_point(_: &[Self]) -> Option<usize> {
        None
    }
}

impl Point for Affine<ark_bn254::g2::Config> {
    const BYTES: usize = G2_BYTES;

    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError> {
        assert_eq!(bytes.len(), Self::BYTES, "bytes of a point of G2");
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(Self::zero());
        }

        let coordinate = |at: usize| {
            let c0 = read_fq(&bytes[at..at + NUMBER_BYTES])?;
            let c1 = read_fq(&bytes[at + NUMBER_BYTES..at + 2 * NUMBER_BYTES])?;
            Ok(Fq2::new(c0, c1))
        };
        on_curve(coordinate(0)?, coordinate(2 * NUMBER_BYTES)?)
    }

    fn write_montgomery(&self, out: &mut Vec<u8>) {
        let (x, y) = self.xy().unwrap_or((Fq2::zero(), Fq2::zero()));
        for number in [x.c0, x.c1, y.c0, y.c1] {
            write_fq(number, out);
        }
    }

    fn write_uncompressed(&self, out: &mut Vec<u8>) {
        let (x, y) = self.xy().unwrap_or((Fq2::zero(), Fq2::zero()));
        for number in [x.c1, x.c0, y.c1, y.c0] {
            out.extend(number.into_bigint().to_bytes_be());
        }
    }

    fn in_subgroup(&self) -> bool {
        self.is_in_correct_subgroup_assuming_on_curve()
    }

    fn find_non_subgroup_point(points: &[Self]) -> Option<usize> {
        subgroup::find_non_subgroup_point(points)
    }
}

/// Returns the point (x, y) if `y^2 = x^3 + b`.
fn on_curve<P: Curve>(x: P::BaseField, y: P::BaseField) -> Result<Affine<P>, EncodingError> {
    if y.squared() == x.squared().times(&x).plus(&P::COEFF_B) {
        Ok(Affine::new_unchecked(x, y))
    } else {
        Err(EncodingError::NotOnCurve)
    }
}

/// The first byte of infinity in the compressed form. All other bytes are zero.
const COMPRESSED_INFINITY: u8 = 0x40;
const LARGER_Y: u8 = 0x80;

/// Returns whether a coordinate is larger than its negative. In G2 the `u` part decides unless it
/// is zero.
#[must_use]
pub fn is_larger<F: Field>(y: F) -> bool {
    y > -y
}

fn limbs(bytes: &[u8]) -> [u64; 4] {
    let mut limbs = [0; 4];
    for (limb, eight) in limbs.iter_mut().zip(bytes.as_chunks().0) {
        *limb = u64::from_le_bytes(*eight);
    }
    limbs
}

fn read_fq(bytes: &[u8]) -> Result<Fq, EncodingError> {
    let number = BigInt(limbs(bytes));
    if number >= Fq::MODULUS {
        return Err(EncodingError::NotReduced);
    }
    Ok(Fq::new_unchecked(number))
}

fn write_fq(number: Fq, out: &mut Vec<u8>) {
    for limb in number.0.0 {
        out.extend(limb.to_le_bytes());
    }
}

/// Reads a number of the scalar field in the plain form: little-endian, without a Montgomery
/// factor.
///
/// # Errors
///
/// [`EncodingError::NotReduced`].
///
/// # Panics
///
/// If `bytes` is not [`NUMBER_BYTES`] long.
pub fn read_plain(bytes: &[u8]) -> Result<Fr, EncodingError> {
    assert_eq!(bytes.len(), NUMBER_BYTES, "bytes of a number");
    Fr::from_bigint(BigInt(limbs(bytes))).ok_or(EncodingError::NotReduced)
}

/// Appends a number of the scalar field in the plain form: little-endian, without a Montgomery
/// factor.
pub fn write_plain(number: Fr, out: &mut Vec<u8>) {
    for limb in number.into_bigint().0 {
        out.extend(limb.to_le_bytes());
    }
}

/// Reads a number of the scalar field in the doubled Montgomery form: little-endian, times 2^512.
///
/// # Errors
///
/// [`EncodingError::NotReduced`].
///
/// # Panics
///
/// If `bytes` is not [`NUMBER_BYTES`] long.
pub fn read_doubled_montgomery(bytes: &[u8]) -> Result<Fr, EncodingError> {
    assert_eq!(bytes.len(), NUMBER_BYTES, "bytes of a number");
    let number = BigInt(limbs(bytes));
    if number >= Fr::MODULUS {
        return Err(EncodingError::NotReduced);
    }
    // Interpreted as the Montgomery form, the bytes are the number times 2^256. The inverse of
    // 2^256 has the Montgomery form 1.
    Ok(Fr::new_unchecked(number).times(&Fr::new_unchecked(BigInt::one())))
}

/// Appends a number of the scalar field in the doubled Montgomery form: little-endian, times 2^512.
pub fn write_doubled_montgomery(number: Fr, out: &mut Vec<u8>) {
    // The Montgomery form of 2^256 is 2^512.
    for limb in (number * Fr::new_unchecked(Fr::R2)).0.0 {
        out.extend(limb.to_le_bytes());
    }
}
