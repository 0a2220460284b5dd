//! Points of Baby Jubjub in a circuit.
//!
//! The Edwards addition is *complete*: it is correct for any two points of the curve, also for
//! equal points and for the identity. It costs six constraints. The addition in Montgomery form
//! costs three, but if both points are equal, the prover can choose the sum. Only [`Multiples`]
//! uses it, and explains why its points are never equal.

use std::sync::LazyLock;

use ark_bn254::Fr;
use ark_ec::twisted_edwards::{MontCurveConfig, TECurveConfig};
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{AdditiveGroup, Field};

use super::{BabyJubjub, G, Point, ProjectivePoint, SCALAR_BITS};
use crate::circuit::{enforce_equal, enforce_nonzero, enforce_product, hint, is_zero, select};
use crate::prelude::*;

type Result<T> = std::result::Result<T, SynthesisError>;

const A: Fr = <BabyJubjub as TECurveConfig>::COEFF_A;
const D: Fr = <BabyJubjub as TECurveConfig>::COEFF_D;
const MONTGOMERY_A: Fr = <BabyJubjub as MontCurveConfig>::COEFF_A;

/// Maximum number of terms that [`Multiples`] adds in Montgomery form. 2^250 is below l.
const MONTGOMERY_TERMS: usize = 250;

/// A point in a circuit. The methods expect a point of the curve: see [`Self::enforce_on_curve`].
#[derive(Debug, Clone)]
pub struct PointVariable {
    /// The first coordinate; 0 for the identity.
    pub x: FpVar<Fr>,
    /// The second coordinate; 1 for the identity.
    pub y: FpVar<Fr>,
}

impl PointVariable {
    /// Returns a constant of the circuit.
    #[must_use]
    pub fn constant(point: Point) -> Self {
        Self {
            x: FpVar::constant(point.x),
            y: FpVar::constant(point.y),
        }
    }

    /// Allocates two coordinates as a private input, without a constraint.
    ///
    /// # Errors
    ///
    /// If `value` fails. It is not called in setup mode.
    pub fn private_input(
        cs: &ConstraintSystemRef<Fr>,
        name: &str,
        value: impl FnOnce() -> Result<[Fr; 2]>,
    ) -> Result<Self> {
        let numbers = private_inputs(cs, name, 2, value)?;
        let [x, y] = std::array::from_fn(|index| numbers[index].clone());
        Ok(Self { x, y })
    }

    /// Returns the coordinates x and y.
    pub fn coordinates(self) -> [FpVar<Fr>; 2] {
        [self.x, self.y]
    }

    /// Constrains the coordinates to satisfy the curve's equation. Adds three constraints.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_on_curve(&self) -> Result<()> {
        let xx = self.x.square()?;
        let yy = self.y.square()?;
        enforce_product(&(&xx * D), &yy, &(&xx * A + &yy - Fr::ONE))
    }

    /// Constrains two points to be equal.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_equal(&self, other: &Self) -> Result<()> {
        enforce_equal(&self.x, &other.x)?;
        enforce_equal(&self.y, &other.y)
    }

    /// Returns `self + other`. Adds six constraints.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn add(&self, other: &Self) -> Result<Self> {
        // x = (x1 y2 + y1 x2) / (1 + t) and y = (y1 y2 - a x1 x2) / (1 - t), with
        // t = d x1 x2 y1 y2. `mixed` gives the numerator of y with one product instead of two.
        let xy = &self.x * &other.y;
        let yx = &self.y * &other.x;
        let mixed = (&self.y - &self.x * A) * (&other.x + &other.y);
        let t = &xy * &yx * D;
        Ok(Self {
            x: (&xy + &yx).mul_by_inverse_unchecked(&(FpVar::one() + &t))?,
            y: (mixed + xy * A - yx).mul_by_inverse_unchecked(&(FpVar::one() - t))?,
        })
    }

    /// Returns `8 * self`, which is a multiple of [`G`]. It is the identity if `self` has the order
    /// 1, 2, 4 or 8.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn times_cofactor(&self) -> Result<Self> {
        (0..3).try_fold(self.clone(), |point, _| point.add(&point))
    }

    /// Returns `if_true` or `if_false`. Adds two constraints.
    #[must_use]
    pub fn select(bit: &Boolean<Fr>, if_true: &Self, if_false: &Self) -> Self {
        Self {
            x: select(bit, &if_true.x, &if_false.x),
            y: select(bit, &if_true.y, &if_false.y),
        }
    }

    fn identity() -> Self {
        Self::constant(Point::zero())
    }

    fn negated(&self) -> Self {
        Self {
            x: &self.x * -Fr::ONE,
            y: self.y.clone(),
        }
    }
}

/// Number of bits of a scalar that one table lookup handles.
const WINDOW_BITS: usize = 3;
const TABLE_SIZE: usize = 1 << WINDOW_BITS;

/// For each group of three bits of a scalar: the multiples 0 to 7 of `8^group * G`.
static WINDOWS: LazyLock<Vec<Point>> = LazyLock::new(|| {
    let mut base = G.into_group();
    let mut all = Vec::new();
    for _ in 0..SCALAR_BITS.div_ceil(WINDOW_BITS) {
        let mut multiple = ProjectivePoint::ZERO;
        for _ in 0..TABLE_SIZE {
            all.push(multiple);
            multiple += base;
        }
        base = multiple;
    }
    ProjectivePoint::normalize_batch(&all)
});

/// Returns `k * G`. `bits` are the bits of k, lowest first. Adds three constraints for each bit.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
///
/// # Panics
///
/// If there are no bits, or more than [`SCALAR_BITS`].
pub fn multiply_base(bits: &[Boolean<Fr>]) -> Result<PointVariable> {
    assert!((1..=SCALAR_BITS).contains(&bits.len()), "number of bits");
    let mut sum = look_up(&bits[..bits.len().min(WINDOW_BITS)], &WINDOWS[..TABLE_SIZE]);
    let windows = bits.chunks(WINDOW_BITS).zip(WINDOWS.chunks(TABLE_SIZE));
    for (bits, table) in windows.skip(1) {
        sum = sum.add(&look_up(bits, table))?;
    }
    Ok(sum)
}

/// Returns the point of `table` whose index has the given bits, of which there are at most three.
fn look_up(bits: &[Boolean<Fr>], table: &[Point]) -> PointVariable {
    let [b0, b1, b2] = [0, 1, 2].map(|index| bits.get(index).cloned().unwrap_or(Boolean::FALSE));
    let [b0, b1] = [b0, b1].map(FpVar::from);
    let both = &b0 * &b1;

    // In each half of the table, the polynomial below has the value of entry `b0 + 2 b1`. The
    // entries are constants, so it needs no product except `b0 b1`. b2 selects the half.
    let coordinate = |of: fn(&Point) -> Fr| {
        let [low, high] = [0, 4].map(|first| {
            let [t0, t1, t2, t3] = [0, 1, 2, 3].map(|index| of(&table[first + index]));
            &b0 * (t1 - t0) + &b1 * (t2 - t0) + &both * (t3 - t2 - t1 + t0) + t0
        });
        select(&b2, &high, &low)
    };

    PointVariable {
        x: coordinate(|point| point.x),
        y: coordinate(|point| point.y),
    }
}

/// The points `2^i * P` of a point P, from which [`Self::multiply`] computes any multiple of P.
/// Each bit costs four constraints here, and four in each multiplication.
///
/// With the bits `b_i` of k and the signs `s_i = 2 b_(i+1) - 1`, the multiple is
///
/// ```text
/// k P = (s_0 + 2 s_1 + ... + 2^(m-1) s_(m-1)) P  +  2^m P  -  (1 - b_0) P  +  the terms of the bits after b_m
/// ```
///
/// Only the sum in parentheses and the doublings use the Montgomery form, and m is at most 250.
/// Before the term `±2^i P` is added, the sum is `c P` with an odd c and `|c| < 2^i`. So `c + 2^i`
/// and `c - 2^i` are odd, and lie between -l and l. The constraints show that l divides
/// the order of P. Therefore the two points are neither equal nor opposite, no point has the order
/// 1 or 2, and no divisor is 0.
#[derive(Debug, Clone)]
pub struct Multiples {
    /// P, or G if P is the identity, which has no Montgomery form.
    base: PointVariable,
    is_identity: Boolean<Fr>,
    /// `2^i * base` for i below m.
    low: Vec<Montgomery>,
    /// `2^i * base` from i = m on.
    high: Vec<PointVariable>,
}

impl Multiples {
    /// Prepares multiplications of `point` by scalars of `bits` bits. The constraints refuse a
    /// point that is not on the curve, and the points of order 2, 4 and 8.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    ///
    /// # Panics
    ///
    /// If `bits` is less than 2.
    pub fn new(point: &PointVariable, bits: usize) -> Result<Self> {
        assert!(bits >= 2, "number of bits");
        point.enforce_on_curve()?;
        let is_identity = is_zero(&(&point.y - Fr::ONE))?;
        let base = PointVariable::select(&is_identity, &PointVariable::constant(G), point);
        // A point of small order times 8 is the identity, whose x is 0.
        enforce_nonzero(&base.times_cofactor()?.x)?;

        let terms = MONTGOMERY_TERMS.min(bits - 1);
        let mut power = Montgomery::from_edwards(&base)?;
        let mut low = Vec::with_capacity(terms);
        for _ in 0..terms {
            let doubled = power.double()?;
            low.push(std::mem::replace(&mut power, doubled));
        }

        let mut high = vec![power.to_edwards()?];
        for index in 0..bits - 1 - terms {
            high.push(high[index].add(&high[index])?);
        }

        Ok(Self {
            base,
            is_identity,
            low,
            high,
        })
    }

    /// Returns `k * P`. `bits` are the bits of k, lowest first.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    ///
    /// # Panics
    ///
    /// If the number of bits is not the one that [`Self::new`] got.
    pub fn multiply(&self, bits: &[Boolean<Fr>]) -> Result<PointVariable> {
        assert_eq!(bits.len(), self.low.len() + self.high.len());
        let (signs, high_bits) = bits[1..].split_at(self.low.len());
        let mut sum = self.low[0].signed(&signs[0]);
        for (power, bit) in self.low.iter().zip(signs).skip(1) {
            sum = sum.add(&power.signed(bit))?;
        }

        let identity = PointVariable::identity();
        // The signed sum plus 2^m P treats the lowest bit as 1. Subtract P if it is 0.
        let correction = PointVariable::select(&bits[0], &identity, &self.base.negated());
        let mut sum = sum.to_edwards()?.add(&self.high[0])?;
        sum = sum.add(&correction)?;

        for (power, bit) in self.high[1..].iter().zip(high_bits) {
            let term = PointVariable::select(bit, power, &identity);
            sum = sum.add(&term)?;
        }
        Ok(PointVariable::select(&self.is_identity, &identity, &sum))
    }
}

/// A point of the equivalent curve `v^2 = u^3 + 168698 u^2 + u`.
#[derive(Debug, Clone)]
struct Montgomery {
    u: FpVar<Fr>,
    v: FpVar<Fr>,
}

impl Montgomery {
    fn from_edwards(point: &PointVariable) -> Result<Self> {
        let u = (&point.y + Fr::ONE).mul_by_inverse_unchecked(&(FpVar::one() - &point.y))?;
        let v = u.mul_by_inverse_unchecked(&point.x)?;
        Ok(Self { u, v })
    }

    fn to_edwards(&self) -> Result<PointVariable> {
        Ok(PointVariable {
            x: self.u.mul_by_inverse_unchecked(&self.v)?,
            y: (&self.u - Fr::ONE).mul_by_inverse_unchecked(&(&self.u + Fr::ONE))?,
        })
    }

    /// Returns the point if `bit` is 1, and its opposite if `bit` is 0.
    fn signed(&self, bit: &Boolean<Fr>) -> Self {
        let bit = FpVar::from(bit.clone());
        Self {
            u: self.u.clone(),
            v: &self.v * (&bit + &bit - Fr::ONE),
        }
    }

    fn add(&self, other: &Self) -> Result<Self> {
        let slope = (&other.v - &self.v).mul_by_inverse_unchecked(&(&other.u - &self.u))?;
        self.sum_on_line(&slope, &other.u)
    }

    fn double(&self) -> Result<Self> {
        let dividend = self.u.square()? * Fr::from(3) + &self.u * MONTGOMERY_A.double() + Fr::ONE;
        let slope = dividend.mul_by_inverse_unchecked(&self.v.double()?)?;
        self.sum_on_line(&slope, &self.u)
    }

    /// Returns the sum of this point and a second one, from the slope of the line through both.
    /// Allocates both coordinates as variables, because their linear combinations would grow
    /// with each addition.
    fn sum_on_line(&self, slope: &FpVar<Fr>, other_u: &FpVar<Fr>) -> Result<Self> {
        let cs = slope.cs();
        // u = slope^2 - u1 - u2 - A
        let rest = &self.u + other_u + MONTGOMERY_A;
        let u = hint(&cs, || Ok(slope.value()?.square() - rest.value()?))?;
        slope.square_equals(&(&u + rest))?;

        // v = slope (u1 - u) - v1
        let distance = &self.u - &u;
        let v = hint(&cs, || {
            Ok(slope.value()? * distance.value()? - self.v.value()?)
        })?;
        distance.mul_equals(slope, &(&v + &self.v))?;
        Ok(Self { u, v })
    }
}
