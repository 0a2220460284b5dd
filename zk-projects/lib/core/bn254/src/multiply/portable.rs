//! Portable scalar multiplication, one point at a time. The GLV parts k1 and k2 use signed digits
//! and share their doublings.
//!
//! ```text
//! k1  = ...0 0 0 -3 0 0 0 0 5     at most one of four neighbouring digits is not zero; P, 3 P, 5 P, 7 P are computed first
//! ```

use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AdditiveGroup, AffineRepr, CurveGroup};
use ark_ff::Zero;

use super::{Factor, Split};

/// Number of points whose multiples share one inversion. The inversion converts the multiples to
/// affine coordinates, which makes adding them a third faster.
pub(super) const CHUNK_SIZE: usize = 128;

/// Width of a digit's window in bits. A digit is zero, or odd and below 2^(WINDOW - 1) in absolute
/// value.
const WINDOW: u32 = 4;
/// Number of odd multiples that are computed for a point: 1, 3, ... 2^(WINDOW - 1) - 1.
const MULTIPLES: usize = 1 << (WINDOW - 2);
/// Number of digits of k1, and of k2: 128 bits and a carry.
const DIGITS: usize = 129;

/// Multiplies each point by its scalar.
pub(super) fn products<C: Split>(pairs: &[&(Factor, Affine<C>)]) -> Vec<Affine<C>> {
    let mut multiples = Vec::with_capacity(pairs.len() * MULTIPLES);
    for (_, point) in pairs {
        let point = point.into_group();
        let double = point.double();
        let odd = std::iter::successors(Some(point), |multiple| Some(*multiple + double));
        multiples.extend(odd.take(MULTIPLES));
    }
    let multiples = Projective::normalize_batch(&multiples);

    let products = pairs.iter().zip(multiples.as_chunks::<MULTIPLES>().0);
    let products = products.map(|((factor, _), multiples)| product(factor, multiples));
    Projective::normalize_batch(&products.collect::<Vec<_>>())
}

/// Returns the sum and the difference of the two points of each pair.
pub(super) fn sums_and_differences<C: Split>(
    pairs: &[(Affine<C>, Affine<C>)],
) -> Vec<(Affine<C>, Affine<C>)> {
    let both = |(left, right): &(Affine<C>, Affine<C>)| {
        let left = left.into_group();
        [left + right, left - right]
    };
    let both: Vec<Projective<C>> = pairs.iter().flat_map(both).collect();
    let both = Projective::normalize_batch(&both);
    let (pairs, _) = both.as_chunks();
    pairs
        .iter()
        .map(|&[sum, difference]| (sum, difference))
        .collect()
}

/// Multiplies a point by `factor`. `multiples` are the first odd multiples of the point.
fn product<C: Split>(factor: &Factor, multiples: &[Affine<C>]) -> Projective<C> {
    let mut by_lambda = [Affine::identity(); MULTIPLES];
    for (other, multiple) in by_lambda.iter_mut().zip(multiples) {
        *other = C::endomorphism_affine(multiple);
    }
    let digits = factor.halves.map(|(_, half)| signed_digits(half));

    let mut sum = Projective::<C>::zero();
    for position in (0..DIGITS).rev() {
        if !sum.is_zero() {
            sum.double_in_place();
        }
        for (side, multiples) in [multiples, &by_lambda].into_iter().enumerate() {
            let digit = digits[side][position];
            if digit == 0 {
                continue;
            }

            // Entry i is 2i + 1 times the point. A negative digit and a negative half cancel.
            let multiple = multiples[usize::from(digit.unsigned_abs()) / 2];
            let (is_negative, _) = factor.halves[side];
            if (digit < 0) == is_negative {
                sum += multiple;
            } else {
                sum -= multiple;
            }
        }
    }
    sum
}

/// Returns the digits of a number, the lowest first: each is zero, or odd and below 2^(WINDOW - 1)
/// in magnitude. This is the windowed non-adjacent form (wNAF).
fn signed_digits(number: u128) -> [i8; DIGITS] {
    let mut digits = [0; DIGITS];
    let mut rest = number;
    let mut carried = false;
    for digit in &mut digits {
        if rest & 1 == 1 {
            let low = (rest & ((1 << WINDOW) - 1)) as i8;
            *digit = if low < 1 << (WINDOW - 1) {
                low
            } else {
                low - (1 << WINDOW)
            };
            // The number minus its digit is even. The difference can be 2^128, which does not fit
            // into `rest`, so `carried` keeps the highest bit.
            (rest, carried) = if *digit < 0 {
                rest.overflowing_add(digit.unsigned_abs().into())
            } else {
                (rest - *digit as u128, false)
            };
        }
        rest = rest >> 1 | u128::from(carried) << 127;
        carried = false;
    }
    digits
}

#[cfg(test)]
mod tests {
    use ark_bn254::Fr;

    use super::*;

    #[test]
    fn digits_add_up_to_the_number_even_with_a_final_carry() {
        for number in [
            0,
            1,
            7,
            8,
            9,
            u128::MAX,
            u128::MAX - 1,
            u128::MAX / 3,
            1 << 127,
        ] {
            let digits = signed_digits(number);
            let sum = digits.iter().rev().fold(Fr::zero(), |sum, digit| {
                sum + sum + Fr::from(i64::from(*digit))
            });
            assert_eq!(sum, Fr::from(number));
            assert!(digits.iter().all(|digit| *digit == 0 || digit % 2 != 0));
        }
    }
}
