//! Conversion of numbers and points to and from bytes.
//!
//! A scalar has 32 bytes. A coordinate has 32 bytes on BN254, and 48 on BLS12-381. R is 2 to the
//! power of a number's bits. Four encodings are in use, and it is a common mistake to confuse them:
//!
//! | form | a number is | a point is | used by |
//! |---|---|---|---|
//! | *Montgomery* | little-endian, times R mod q | x, y; infinity is all zeros | points in `.zkey` and `.ptau` |
//! | *plain* | little-endian | | numbers in `.r1cs` and `.wtns` |
//! | *doubled Montgomery* | little-endian, times R^2 mod r | | coefficients in `.zkey` |
//! | *uncompressed* | big-endian | x, y; infinity is all zeros | transcripts that are hashed |
//!
//! In G2 a coordinate is `c0 + c1 u`: the Montgomery form writes `c0` first, the uncompressed form
//! `c1` first.
//!
//! The Montgomery form is also how arkworks holds numbers in memory, so reading it is a comparison
//! with q and a copy.

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{
    AdditiveGroup, BigInt, Field, Fp, Fp2, Fp2Config, MontBackend, MontConfig, PrimeField,
};
use rayon::prelude::*;

use crate::affine::are_on_curve;
use crate::backend::Backend;
use crate::group::LaneGroup;
use crate::scalar::Scalar;
use crate::{Group, ScalarField};

/// Size in bytes of a scalar.
pub const SCALAR_BYTES: usize = 32;

/// The error for invalid bytes of a number or point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// A number is not below its field's modulus.
    #[error("a number is not below the field's modulus")]
    NotReduced,
    /// A point does not satisfy the curve's equation.
    #[error("a point is not on the curve")]
    NotOnCurve,
    /// A point is on the curve but not in the subgroup of order r.
    #[error("a point is not in the subgroup of prime order")]
    NotInSubgroup,
}

/// A coordinate that can be converted to and from bytes.
pub trait Encoded: Field {
    /// Size in bytes.
    const BYTES: usize;

    /// Reads [`Self::BYTES`] bytes in the Montgomery form.
    ///
    /// # Errors
    ///
    /// [`EncodingError::NotReduced`].
    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError>;
    /// Appends the Montgomery form to `out`.
    fn write_montgomery(&self, out: &mut Vec<u8>);
    /// Appends the uncompressed form to `out`.
    fn write_uncompressed(&self, out: &mut Vec<u8>);
}

impl<M: MontConfig<N>, const N: usize> Encoded for Fp<MontBackend<M, N>, N> {
    const BYTES: usize = 8 * N;

    #[inline]
    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError> {
        read_below(M::MODULUS, bytes).map(Self::new_unchecked)
    }

    #[inline]
    fn write_montgomery(&self, out: &mut Vec<u8>) {
        write_words(&self.0, out);
    }

    fn write_uncompressed(&self, out: &mut Vec<u8>) {
        for word in self.into_bigint().0.iter().rev() {
            out.extend(word.to_be_bytes());
        }
    }
}

impl<C: Fp2Config<Fp: Encoded>> Encoded for Fp2<C> {
    const BYTES: usize = 2 * C::Fp::BYTES;

    #[inline]
    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError> {
        let [c0, c1] = read_pair(bytes)?;
        Ok(Self::new(c0, c1))
    }

    #[inline]
    fn write_montgomery(&self, out: &mut Vec<u8>) {
        self.c0.write_montgomery(out);
        self.c1.write_montgomery(out);
    }

    fn write_uncompressed(&self, out: &mut Vec<u8>) {
        self.c1.write_uncompressed(out);
        self.c0.write_uncompressed(out);
    }
}

/// A point of G1 or G2 that can be converted to and from bytes.
pub trait Point: AffineRepr {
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

    /// Returns whether a point of the curve is in the subgroup of order r.
    fn in_subgroup(&self) -> bool;

    /// Returns the index of the first point that is not in the subgroup. All points must be on the
    /// curve. Many points are checked together, as module `subgroup` describes.
    fn find_non_subgroup_point(points: &[Self]) -> Option<usize>;
}

/// Infinity is (0, 0) in arkworks too.
impl<P: Group> Point for Affine<P> {
    const BYTES: usize = 2 * P::BaseField::BYTES;

    fn read_montgomery(bytes: &[u8]) -> Result<Self, EncodingError> {
        let [x, y] = read_pair(bytes)?;
        let point = Some(Self::new_unchecked(x, y)).filter(Self::is_on_curve);
        point.ok_or(EncodingError::NotOnCurve)
    }

    fn read_all(bytes: &[u8]) -> Option<Vec<Self>> {
        P::read_all(bytes)
    }

    #[inline]
    fn write_montgomery(&self, out: &mut Vec<u8>) {
        self.x.write_montgomery(out);
        self.y.write_montgomery(out);
    }

    fn write_uncompressed(&self, out: &mut Vec<u8>) {
        self.x.write_uncompressed(out);
        self.y.write_uncompressed(out);
    }

    #[inline(never)]
    fn in_subgroup(&self) -> bool {
        P::SMALLEST_FACTOR.is_none() || P::is_in_correct_subgroup_assuming_on_curve(self)
    }

    fn find_non_subgroup_point(points: &[Self]) -> Option<usize> {
        P::find_non_subgroup_point(points)
    }
}

#[inline]
fn read_pair<F: Encoded>(bytes: &[u8]) -> Result<[F; 2], EncodingError> {
    let (first, second) = bytes.split_at(F::BYTES);
    Ok([F::read_montgomery(first)?, F::read_montgomery(second)?])
}

/// Reads points, and checks the copies.
pub(crate) fn read_all<P: LaneGroup>(backend: Backend, bytes: &[u8]) -> Option<Vec<Affine<P>>> {
    // b is not 1, so this point is not on the curve.
    let invalid = [P::BaseField::ZERO, P::BaseField::ONE];
    let read = |bytes| {
        let [x, y] = read_pair(bytes).unwrap_or(invalid);
        Affine::new_unchecked(x, y)
    };
    let points = bytes.par_chunks_exact(Affine::<P>::BYTES);
    let points: Vec<_> = points.with_min_len(1 << 12).map(read).collect();
    are_on_curve(backend, &points).then_some(points)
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
fn read_below<const N: usize>(
    modulus: BigInt<N>,
    bytes: &[u8],
) -> Result<BigInt<N>, EncodingError> {
    assert_eq!(bytes.len(), 8 * N, "bytes of a number");
    let (words, _) = bytes.as_chunks();
    let number = BigInt(std::array::from_fn(|at| u64::from_le_bytes(words[at])));
    if number >= modulus {
        return Err(EncodingError::NotReduced);
    }
    Ok(number)
}

#[inline]
pub(crate) fn write_words<const N: usize>(number: &BigInt<N>, out: &mut Vec<u8>) {
    out.extend_from_slice(number.0.map(u64::to_le_bytes).as_flattened());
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
/// If `bytes` is not [`SCALAR_BYTES`] long.
#[inline]
pub fn read_plain<F: ScalarField>(bytes: &[u8]) -> Result<F, EncodingError> {
    read_below(F::MODULUS, bytes).map(F::from_integer)
}

/// Works like [`read_plain`] for a number that only multiplies points, and needs no conversion.
///
/// # Errors
///
/// [`EncodingError::NotReduced`].
#[inline]
pub fn read_scalar<F: ScalarField>(bytes: &[u8]) -> Result<Scalar, EncodingError> {
    read_below(F::MODULUS, bytes).map(Scalar::from_integer::<F>)
}

/// Appends a number of the scalar field in the plain form: little-endian, without a Montgomery
/// factor.
#[inline]
pub fn write_plain<F: ScalarField>(number: F, out: &mut Vec<u8>) {
    write_words(&number.to_integer(), out);
}

/// Reads a number of the scalar field in the doubled Montgomery form.
/// Returns the number times R, which needs no multiplication.
///
/// # Errors
///
/// [`EncodingError::NotReduced`].
///
/// # Panics
///
/// If `bytes` is not [`SCALAR_BYTES`] long.
#[inline]
pub fn read_doubled_montgomery<F: ScalarField>(bytes: &[u8]) -> Result<F, EncodingError> {
    read_below(F::MODULUS, bytes).map(F::from_words)
}

/// Appends a number of the scalar field in the doubled Montgomery form.
pub fn write_doubled_montgomery<F: ScalarField>(number: F, out: &mut Vec<u8>) {
    write_words(number.times(&F::RADIX).words(), out);
}

#[cfg(test)]
mod tests {
    use ark_ff::{BigInteger, UniformRand};
    use num_bigint::BigUint;

    use super::*;
    use crate::group::for_each_group;

    fn check<P: LaneGroup>() {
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
        let q = <P::BaseField as Field>::BasePrimeField::MODULUS.to_bytes_le();
        for at in (0..Affine::<P>::BYTES).step_by(q.len()) {
            let mut bytes = bytes.clone();
            let number = &mut bytes[at..][..q.len()];
            let sum = BigUint::from_bytes_le(number) + BigUint::from_bytes_le(&q);
            number.copy_from_slice(&sum.to_bytes_le());
            assert_eq!(Affine::<P>::read_all(&bytes), None);
        }
    }

    #[test]
    fn invalid_point_is_found_in_every_lane() {
        for_each_group!(check);
    }
}
