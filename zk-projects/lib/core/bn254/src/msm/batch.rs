//! Additions of affine points that share one inversion.
//!
//! The sum of (x1, y1) and (x2, y2) needs `1 / (x2 - x1)`. Montgomery's trick turns n inversions
//! into one and 3n multiplications ([Montgomery: Speeding the Pollard and elliptic curve
//! methods][m87], section 10.3.1), so that an addition takes six multiplications.
//!
//! [m87]: https://doi.org/10.1090/S0025-5718-1987-0866113-7

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{AdditiveGroup, Field};

use super::backend::{Curve, Pair};
use crate::field::Arithmetic;

/// Number of pairs that share one inversion. An inversion takes as long as three hundred
/// multiplications. With 2048 pairs this time is small, and the intermediate results still fit into
/// the processor's cache.
const CHUNK_SIZE: usize = 2048;

/// Adds the two points of each pair, and writes the sum to the pair's index in `sums`.
pub(super) fn add_pairs<P: Curve>(points: &[Affine<P>], pairs: &[Pair], sums: &mut [Affine<P>]) {
    let mut slopes = Vec::with_capacity(CHUNK_SIZE.min(pairs.len()));
    for pairs in pairs.chunks(CHUNK_SIZE) {
        add_together(points, pairs, sums, &mut slopes);
    }
}

/// Slope of the line through a pair of points, before the division.
struct Slope<F> {
    pair: Pair,
    /// The numerator, times the denominators of all earlier pairs.
    numerator: F,
    denominator: F,
}

fn add_together<P: Curve>(
    points: &[Affine<P>],
    pairs: &[Pair],
    sums: &mut [Affine<P>],
    slopes: &mut Vec<Slope<P::BaseField>>,
) {
    slopes.clear();
    let mut product = P::BaseField::ONE;
    for &pair in pairs {
        let left = &points[pair.from as usize];
        let right = &points[pair.from as usize + 1];
        let (numerator, denominator) = if left.is_zero() || right.is_zero() {
            sums[pair.to as usize] = if left.is_zero() { *right } else { *left };
            continue;
        } else if left.x != right.x {
            (right.y.minus(&left.y), right.x.minus(&left.x))
        } else if left.y == right.y && left.y != P::BaseField::ZERO {
            // The points are equal: the tangent has the slope (3 x^2 + a) / 2 y.
            let square = left.x.square();
            (square.double() + square + P::COEFF_A, left.y.double())
        } else {
            // The points are opposite.
            sums[pair.to as usize] = Affine::identity();
            continue;
        };

        slopes.push(Slope {
            pair,
            numerator: numerator.times(&product),
            denominator,
        });
        product = product.times(&denominator);
    }

    // Going backwards, `inverse` is the inverse of the product of the denominators that remain.
    let mut inverse = product.inverse().expect("no denominator is zero");
    for slope in slopes.iter().rev() {
        let Pair { from, to } = slope.pair;
        let left = &points[from as usize];
        let right = &points[from as usize + 1];
        let lambda = slope.numerator.times(&inverse);
        inverse = inverse.times(&slope.denominator);
        let x = lambda.squared().minus(&left.x).minus(&right.x);
        let y = lambda.times(&left.x.minus(&x)).minus(&left.y);
        sums[to as usize] = Affine::new_unchecked(x, y);
    }
}
