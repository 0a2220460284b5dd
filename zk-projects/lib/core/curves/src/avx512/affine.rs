//! Adds, subtracts and doubles eight points at once, one in each lane.
//!
//! ```text
//! slope = (y2 - y1) / (x2 - x1)      or 3 x^2 / 2 y of a point with itself; the inverse comes from `inversion`
//! x     = slope^2 - x1 - x2
//! y     = slope (x1 - x) - y1
//! ```
//!
//! Both curves have a = 0. Neither has a point whose y is zero: their orders are odd.

use std::arch::x86_64::__mmask8;

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{AdditiveGroup, Field, Zero};
use zeroize::Zeroize;

use super::inversion::{Blocks, Step, finish_all, scaled_one};
use super::lanes::{Above, LANES, Lanes};
use super::packed::Packed;

/// Eight affine points with coordinates below the field's modulus q. Infinity is (0, 0).
#[derive(Clone, Copy, Zeroize)]
pub(crate) struct AffineX8<K: Packed> {
    x: K::Lanes,
    y: K::Lanes,
}

impl<K: Packed> AffineX8<K> {
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn infinity() -> Self {
        let zero = zero::<K::Lanes>();
        Self { x: zero, y: zero }
    }

    /// Converts up to eight affine points. Unused lanes contain the point at infinity.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    pub(crate) unsafe fn from_affine(points: &[&Affine<K::Curve>]) -> Self {
        let coordinate = |choose: fn(&Affine<K::Curve>) -> _| {
            std::array::from_fn(|lane| {
                let finite = points.get(lane).filter(|point| !point.is_zero());
                finite.map_or(AdditiveGroup::ZERO, |point| choose(point))
            })
        };

        // arkworks stores the number 256 as 256 * 2^256 = 2^264. A product in the lanes is divided
        // by 2^260, so a product with this number multiplies by 2^4 = 16.
        let scale = K::Lanes::splat(<K::Lanes as Lanes>::Number::from(256_u64));
        let x = K::Lanes::from_array(coordinate(|point| point.x));
        let y = K::Lanes::from_array(coordinate(|point| point.y));
        Self {
            x: x.mul(scale).reduce(),
            y: y.mul(scale).reduce(),
        }
    }

    /// Returns the points in arkworks' representation.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    pub(crate) unsafe fn to_affine(self) -> [Affine<K::Curve>; LANES] {
        // arkworks stores 1 as 2^256, so a product with it in the lanes divides by 16.
        let scale = K::Lanes::splat(<K::Lanes as Lanes>::Number::ONE);
        let x = self.x.mul(scale).reduce().to_array();
        let y = self.y.mul(scale).reduce().to_array();
        std::array::from_fn(|lane| {
            let x = x[lane];
            let y = y[lane];
            if x.is_zero() && y.is_zero() {
                return Affine::identity();
            }
            Affine::new_unchecked(x, y)
        })
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn load(points: [&K; LANES]) -> Self {
        let (x, y) = K::load(points);
        Self { x, y }
    }

    /// Writes the point in lane i to `points[indices[i]]`.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn store(self, points: &mut [K], indices: [usize; LANES]) {
        K::store(self.x, self.y, points, indices);
    }

    /// Negates the points in the lanes of the mask.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn negated(self, lanes: __mmask8) -> Self {
        let negative = zero::<K::Lanes>().minus(self.y, Above::One).reduce();
        Self {
            x: self.x,
            y: self.y.replaced(lanes, negative),
        }
    }

    /// Multiplies the x coordinates by `number`, which must be in the lanes' representation (scaled
    /// by 16).
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn with_scaled_x(self, number: K::Lanes) -> Self {
        Self {
            x: self.x.mul(number).reduce(),
            y: self.y,
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn is_infinity(self) -> __mmask8 {
        let zero = zero();
        self.x.equal(zero) & self.y.equal(zero)
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn replaced(self, lanes: __mmask8, other: Self) -> Self {
        Self {
            x: self.x.replaced(lanes, other.x),
            y: self.y.replaced(lanes, other.y),
        }
    }

    /// Returns the denominators of the slopes, and the lanes that `plus` must treat as special
    /// cases.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn denominator(self, other: Self) -> (K::Lanes, __mmask8) {
        let zero = zero();
        // Infinity has x = 0. Other points with x = 0 are also treated as special cases, which is
        // slower but correct.
        let special = self.x.equal(other.x) | self.x.equal(zero) | other.x.equal(zero);
        let difference = other.x.minus(self.x, Above::One);
        (difference.replaced(special, scaled_one()), special)
    }

    /// Returns the sum of `self` and `other` in each lane. `one_over_denominator` contains the
    /// inverses of the slopes' denominators. `special` is the mask that [`Self::denominator`]
    /// returned.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub(crate) unsafe fn plus(
        self,
        other: Self,
        one_over_denominator: K::Lanes,
        special: __mmask8,
    ) -> Self {
        let rise = other.y.minus(self.y, Above::One);
        let sums = self.sum_from_slope(rise.mul(one_over_denominator), other.x);
        if special == 0 {
            return sums;
        }

        // If one point is infinity, the sum is the other point.
        let self_infinite = self.is_infinity();
        let other_infinite = other.is_infinity();
        let sums = sums
            .replaced(other_infinite, self)
            .replaced(self_infinite, other);
        match special & !(self_infinite | other_infinite) {
            0 => sums,
            rest => sums.replaced(rest, self.plus_one_by_one(other, rest)),
        }
    }

    /// Adds the points in the mask `lanes` one by one. This is the slow path for equal or opposite
    /// points.
    #[cold]
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    unsafe fn plus_one_by_one(self, other: Self, lanes: __mmask8) -> Self {
        let mut sums = self.to_affine();
        let others = other.to_affine();
        for lane in (0..LANES).filter(|lane| lanes >> lane & 1 == 1) {
            sums[lane] = (sums[lane].into_group() + others[lane]).into();
        }
        Self::from_affine(&sums.each_ref())
    }

    /// Returns the doubled points, given the inverse of 2 y. The double of infinity is infinity,
    /// for any inverse.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn doubled(self, one_over_denominator: K::Lanes) -> Self {
        let triple = self.x.plus(self.x).plus(self.x);
        let slope = triple.mul(self.x).mul(one_over_denominator);
        self.sum_from_slope(slope, self.x)
    }

    /// Returns the sum of `self` and another point in each lane. `slope` is the slope of the line
    /// through both points, and `other_x` is the x coordinate of the other point.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn sum_from_slope(self, slope: K::Lanes, other_x: K::Lanes) -> Self {
        let square = slope.square();
        let x = square.minus(self.x, Above::One).minus(other_x, Above::One);
        let x = x.reduce();
        let y = slope.mul(self.x.minus(x, Above::One));
        let y = y.minus(self.y, Above::One).reduce();
        Self { x, y }
    }
}

#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
unsafe fn zero<L: Lanes>() -> L {
    L::splat(L::Number::ZERO)
}

/// Points to be doubled in place.
struct Doublings<'a, K: Packed>(&'a mut [AffineX8<K>]);

impl<K: Packed> Blocks for Doublings<'_, K> {
    type Lanes = K::Lanes;

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn denominator(&self, at: usize) -> (K::Lanes, __mmask8) {
        let y = self.0[at].y;
        let infinity = y.equal(zero());
        (y.plus(y).replaced(infinity, scaled_one()), infinity)
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn finish(&mut self, at: usize, one_over_denominator: K::Lanes, _: __mmask8) {
        self.0[at] = self.0[at].doubled(one_over_denominator);
    }
}

/// Points to which other points are added in place.
struct Additions<'a, K: Packed> {
    points: &'a mut [AffineX8<K>],
    others: &'a [AffineX8<K>],
}

impl<K: Packed> Blocks for Additions<'_, K> {
    type Lanes = K::Lanes;

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn denominator(&self, at: usize) -> (K::Lanes, __mmask8) {
        self.points[at].denominator(self.others[at])
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn finish(&mut self, at: usize, one_over_denominator: K::Lanes, special: __mmask8) {
        self.points[at] = self.points[at].plus(self.others[at], one_over_denominator, special);
    }
}

/// Pairs of points that are replaced by their sum and their difference.
struct Butterflies<'a, K: Packed> {
    left: &'a mut [AffineX8<K>],
    right: &'a mut [AffineX8<K>],
}

impl<K: Packed> Blocks for Butterflies<'_, K> {
    type Lanes = K::Lanes;

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn denominator(&self, at: usize) -> (K::Lanes, __mmask8) {
        self.left[at].denominator(self.right[at])
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn finish(&mut self, at: usize, one_over_denominator: K::Lanes, special: __mmask8) {
        let left = self.left[at];
        let right = self.right[at];
        self.left[at] = left.plus(right, one_over_denominator, special);
        let opposite = right.negated(__mmask8::MAX);
        self.right[at] = left.plus(opposite, one_over_denominator, special);
    }
}

/// Doubles points. `steps` is a buffer for intermediate results, and must have as many elements as
/// `points`.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
pub(crate) unsafe fn double<K: Packed>(points: &mut [AffineX8<K>], steps: &mut [Step<K::Lanes>]) {
    finish_all(&mut Doublings(points), steps);
}

/// Adds `others` to `points`. `steps` is a buffer for intermediate results, and must have as many
/// elements as `points`.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
pub(crate) unsafe fn add<K: Packed>(
    points: &mut [AffineX8<K>],
    others: &[AffineX8<K>],
    steps: &mut [Step<K::Lanes>],
) {
    finish_all(&mut Additions { points, others }, steps);
}

/// Replaces the left point of each pair by the sum of both points, and the right point by their
/// difference. `steps` is a buffer for intermediate results, and must have as many elements as
/// `left`.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
pub(crate) unsafe fn add_and_subtract<K: Packed>(
    left: &mut [AffineX8<K>],
    right: &mut [AffineX8<K>],
    steps: &mut [Step<K::Lanes>],
) {
    finish_all(&mut Butterflies { left, right }, steps);
}
