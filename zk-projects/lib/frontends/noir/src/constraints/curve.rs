//! Noir's embedded curve Grumpkin: `y^2 = x^3 - 17` over the field of the constraints. The point at
//! infinity is `(0, 0)`.
//!
//! The order q of the curve is a prime with 254 bits. Therefore no other point has `y = 0` (order
//! 2) or `x = 0` (order 3).

use ark_bn254::Fr;
use ark_ec::AffineRepr;
use ark_ff::{BigInteger, One, PrimeField};

use super::bits::enforce_at_most;
use crate::builder::{Builder, Sum};

/// Numbers of bits of the low and the high half of a scalar.
pub(crate) const SCALAR_HALVES: [usize; 2] = [128, 126];

#[derive(Clone, Default)]
pub(crate) struct Point {
    pub(crate) x: Sum,
    pub(crate) y: Sum,
}

impl Point {
    /// Returns whether the point is a constant on the curve, other than infinity.
    pub(crate) fn is_valid_constant(&self) -> bool {
        let coordinates = self.x.as_constant().zip(self.y.as_constant());
        coordinates.is_some_and(|(x, y)| y * y == x * x * x - Fr::from(17))
    }

    /// Returns this point if the bit is 1, and infinity if it is 0.
    pub(crate) fn only_if(&self, builder: &mut Builder, bit: &Sum) -> Self {
        Self::select(builder, bit, &Self::default(), self)
    }

    fn select(builder: &mut Builder, bit: &Sum, zero: &Self, one: &Self) -> Self {
        Self {
            x: builder.select(bit, &zero.x, &one.x),
            y: builder.select(bit, &zero.y, &one.y),
        }
    }
}

/// Enforces that a point is on the curve or at infinity. [`add`] and [`multiply`] rely on it.
pub(crate) fn enforce_valid(builder: &mut Builder, point: &Point) {
    let is_finite = builder.is_zero(&point.y).complement();
    let square = builder.multiply(&point.x, &point.x);
    // For y = 0, the equation is x^3 = 0.
    let right = builder.multiply_add(&square, &point.x, &(&is_finite * -Fr::from(17)));
    builder.enforce(&point.y, &point.y, &right);
}

/// Returns `a + b`, if the line through the points has the slope `rise / run` and `run` is not 0.
fn along_line(builder: &mut Builder, a: &Point, b: &Point, rise: &Sum, run: &Sum) -> Point {
    let slope = builder.divide(rise, run);
    let x = builder.multiply_add(&slope, &slope, &-(&a.x + &b.x));
    let y = builder.multiply_add(&slope, &(&a.x - &x), &(&a.y * -Fr::one()));
    Point { x, y }
}

/// Returns the sum of any two points, including equal points, opposite points and infinity.
pub(crate) fn add(builder: &mut Builder, a: &Point, b: &Point) -> Point {
    let a_is_infinity = builder.is_zero(&a.y);
    let b_is_infinity = builder.is_zero(&b.y);
    let same_x = builder.is_zero(&(&b.x - &a.x));
    // The line is the tangent if both x are equal, and otherwise the chord.
    let tangent_rise = builder.multiply(&(&a.x * Fr::from(3)), &a.x);
    // If both points are infinity, this is 1 instead of 0, so that the slope is determined.
    let tangent_run = Sum::total([&a.y, &a.y, &a_is_infinity]);
    let rise = builder.select(&same_x, &(&b.y - &a.y), &tangent_rise);
    let run = builder.multiply_add(&same_x, &tangent_run, &(&b.x - &a.x));
    let sum = along_line(builder, a, b, &rise, &run);

    // Replace the result in the cases that the line does not cover.
    let opposite_y = builder.is_zero(&(&a.y + &b.y));
    let are_opposite = builder.multiply(&same_x, &opposite_y);
    let sum = sum.only_if(builder, &are_opposite.complement());
    let sum = Point::select(builder, &b_is_infinity, &sum, a);
    Point::select(builder, &a_is_infinity, &sum, b)
}

/// Enforces that 254 bits represent a number k below q, and returns k times the point P.
///
/// With the bits b(0) to b(253), and with the signs s(i) = 2 b(i + 1) - 1:
///
/// ```text
/// k = s(0) + 2 s(1) + ... + 2^252 s(252)  +  2^253  -  (1 - b(0))
/// ```
///
/// The sum of the terms before `2^i s(i)` is odd, and its absolute value is less than 2^i. So its
/// sum with this term and its difference from it are not 0, and are less than 2^253 < q. The two
/// points therefore have different x, and the cheap formula is correct for every k. Only the last
/// two additions need [`add`].
pub(crate) fn multiply(builder: &mut Builder, point: &Point, bits: &[Sum]) -> Point {
    let greatest = (-ark_grumpkin::Fr::one()).into_bigint();
    enforce_at_most(builder, bits, |i| greatest.get_bit(i));

    // The formulas do not hold for infinity. Multiply the generator instead, and discard the
    // result.
    let is_infinity = builder.is_zero(&point.y);
    let (x, y) = ark_grumpkin::Affine::generator().xy().unwrap_or_default();
    let base = Point {
        x: &point.x + &is_infinity * x,
        y: &point.y + &is_infinity * y,
    };

    let mut power = base.clone();
    let mut total: Option<Point> = None;
    for bit in &bits[1..] {
        // `bit - (1 - bit)` is the sign s(i), and negating y negates a point.
        let term = Point {
            x: power.x.clone(),
            y: builder.multiply(&(bit - bit.complement()), &power.y),
        };
        total = Some(match total {
            None => term,
            Some(sum) => along_line(
                builder,
                &sum,
                &term,
                &(&term.y - &sum.y),
                &(&term.x - &sum.x),
            ),
        });

        let rise = builder.multiply(&(&power.x * Fr::from(3)), &power.x);
        power = along_line(builder, &power, &power, &rise, &(&power.y + &power.y));
    }

    // The last two terms of the formula: 2^253, and -(1 - b(0)).
    let odd = add(builder, &total.unwrap_or_default(), &power);
    let negated = Point {
        x: base.x,
        y: -base.y,
    };
    let correction = negated.only_if(builder, &bits[0].complement());
    add(builder, &odd, &correction).only_if(builder, &is_infinity.complement())
}
