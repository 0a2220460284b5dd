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

use ark_bn254::{Fq, Fq2, Fr, G1Affine, G2Affine};
use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{AdditiveGroup, BigInt, BigInteger, Field, PrimeField, Zero};
use rayon::prelude::*;

use crate::Curve;
use crate::field::{Arithmetic, from_integer, to_integer};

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

    /// Like [`Self::read_montgomery`] for a list of points, but faster and on all cores. Returns
    /// `None` if one is invalid. Ignores bytes after the last whole point.
    fn read_all(bytes: &[u8]) -> Option<Vec<Self>>;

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
        on_curve(read_g1(bytes)?)
    }

    fn read_all(bytes: &[u8]) -> Option<Vec<Self>> {
        all_on_curve(bytes, Self::BYTES, read_g1)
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
        on_curve(read_g2(bytes)?)
    }

    fn read_all(bytes: &[u8]) -> Option<Vec<Self>> {
        all_on_curve(bytes, Self::BYTES, read_g2)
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

/// Reads the coordinates of a point. Zeros are infinity in arkworks too.
#[inline]
fn read_g1(bytes: &[u8]) -> Result<G1Affine, EncodingError> {
    let (x, y) = bytes.split_at(NUMBER_BYTES);
    Ok(Affine::new_unchecked(read_fq(x)?, read_fq(y)?))
}

#[inline]
fn read_g2(bytes: &[u8]) -> Result<G2Affine, EncodingError> {
    let part = |at: usize| read_fq(&bytes[at * NUMBER_BYTES..][..NUMBER_BYTES]);
    let (x, y) = (Fq2::new(part(0)?, part(1)?), Fq2::new(part(2)?, part(3)?));
    Ok(Affine::new_unchecked(x, y))
}

fn on_curve<P: Curve>(point: Affine<P>) -> Result<Affine<P>, EncodingError> {
    if point.is_on_curve() {
        Ok(point)
    } else {
        Err(EncodingError::NotOnCurve)
    }
}

/// Reads points of `size` bytes each, and checks the copies.
fn all_on_curve<P: Curve>(
    bytes: &[u8],
    size: usize,
    read: impl Fn(&[u8]) -> Result<Affine<P>, EncodingError> + Sync,
) -> Option<Vec<Affine<P>>> {
    // b is not 1, so this point is not on the curve.
    let invalid = Affine::new_unchecked(P::BaseField::ZERO, P::BaseField::ONE);
    let points = bytes.par_chunks_exact(size).with_min_len(1 << 12);
    let points: Vec<_> = points.map(|bytes| read(bytes).unwrap_or(invalid)).collect();
    P::contains(&points).then_some(points)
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

#[inline]
fn limbs(bytes: &[u8]) -> [u64; 4] {
    let mut limbs = [0; 4];
    for (limb, eight) in limbs.iter_mut().zip(bytes.as_chunks().0) {
        *limb = u64::from_le_bytes(*eight);
    }
    limbs
}

#[inline]
fn read_fq(bytes: &[u8]) -> Result<Fq, EncodingError> {
    let number = BigInt(limbs(bytes));
    if number >= Fq::MODULUS {
        return Err(EncodingError::NotReduced);
    }
    Ok(Fq::new_unchecked(number))
}

#[inline]
fn write_fq(number: Fq, out: &mut Vec<u8>) {
    out.extend_from_slice(number.0.0.map(u64::to_le_bytes).as_flattened());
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
    read_below_r(bytes).map(from_integer)
}

/// Appends a number of the scalar field in the plain form: little-endian, without a Montgomery
/// factor.
pub fn write_plain(number: Fr, out: &mut Vec<u8>) {
    for limb in to_integer(&number).0 {
        out.extend(limb.to_le_bytes());
    }
}

/// Reads a number of the scalar field in the doubled Montgomery form: little-endian, times 2^512.
/// Returns the number times [`DOUBLED_SCALE`], which needs no multiplication.
///
/// # Errors
///
/// [`EncodingError::NotReduced`].
///
/// # Panics
///
/// If `bytes` is not [`NUMBER_BYTES`] long.
#[inline]
pub fn read_doubled_montgomery(bytes: &[u8]) -> Result<Fr, EncodingError> {
    read_below_r(bytes).map(Fr::new_unchecked)
}

#[inline]
fn read_below_r(bytes: &[u8]) -> Result<BigInt<4>, EncodingError> {
    assert_eq!(bytes.len(), NUMBER_BYTES, "bytes of a number");
    let number = BigInt(limbs(bytes));
    if number >= Fr::MODULUS {
        return Err(EncodingError::NotReduced);
    }
    Ok(number)
}

/// 2^256, whose Montgomery form is 2^512.
pub const DOUBLED_SCALE: Fr = Fr::new_unchecked(Fr::R2);
/// The inverse of [`DOUBLED_SCALE`], whose Montgomery form is 1.
pub const INVERSE_DOUBLED_SCALE: Fr = Fr::new_unchecked(BigInt::one());

/// Appends a number of the scalar field in the doubled Montgomery form: little-endian, times 2^512.
pub fn write_doubled_montgomery(number: Fr, out: &mut Vec<u8>) {
    for limb in number.times(&DOUBLED_SCALE).0.0 {
        out.extend(limb.to_le_bytes());
    }
}

#[cfg(test)]
mod tests {
    use ark_bn254::{g1, g2};
    use ark_ff::UniformRand;

    use super::*;
    use crate::affine::are_on_curve;
    use crate::backend::Backend;
    use crate::group::Group;

    fn check<P: Group>()
    where
        Affine<P>: Point,
    {
        let mut random = ark_std::test_rng();
        let mut points = Vec::from_iter((0..19).map(|_| Affine::<P>::rand(&mut random)));
        points[5] = Affine::identity();
        for backend in Backend::available() {
            assert!(are_on_curve(backend, &points));
            for place in 0..points.len() {
                let mut points = points.clone();
                points[place].y += P::BaseField::ONE;
                assert!(!are_on_curve(backend, &points), "{backend:?}: {place}");
            }
        }

        let mut bytes = Vec::new();
        points
            .iter()
            .for_each(|point| point.write_montgomery(&mut bytes));
        assert_eq!(Point::read_all(&bytes), Some(points));
        // Adding q to a number leaves the point on the curve.
        for at in (0..Affine::<P>::BYTES).step_by(NUMBER_BYTES) {
            let mut bytes = bytes.clone();
            let mut number = BigInt(limbs(&bytes[at..]));
            number.add_with_carry(&Fq::MODULUS);
            bytes[at..][..NUMBER_BYTES].copy_from_slice(&number.to_bytes_le());
            assert_eq!(Affine::<P>::read_all(&bytes), None);
        }
    }

    #[test]
    fn invalid_point_is_found_in_every_lane() {
        check::<g1::Config>();
        check::<g2::Config>();
    }
}
