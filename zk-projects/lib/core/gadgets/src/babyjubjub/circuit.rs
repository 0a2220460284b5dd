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
use crate::circuit::{CircuitBuilder, SynthesisError, Variable};

type Result<T> = std::result::Result<T, SynthesisError>;

const A: Fr = <BabyJubjub as TECurveConfig>::COEFF_A;
const D: Fr = <BabyJubjub as TECurveConfig>::COEFF_D;
const MONTGOMERY_A: Fr = <BabyJubjub as MontCurveConfig>::COEFF_A;

/// Maximum number of terms that [`Multiples`] adds in Montgomery form. 2^250 is below l.
const MONTGOMERY_TERMS: usize = 250;

fn one() -> Variable {
    Variable::constant(Fr::ONE)
}

/// A point in a circuit. The methods expect a point of the curve: see [`Self::enforce_on_curve`].
#[derive(Debug, Clone)]
pub struct PointVariable {
    /// The first coordinate; 0 for the identity.
    pub x: Variable,
    /// The second coordinate; 1 for the identity.
    pub y: Variable,
}

impl PointVariable {
    /// Returns a constant of the circuit.
    #[must_use]
    pub fn constant(point: Point) -> Self {
        Self {
            x: Variable::constant(point.x),
            y: Variable::constant(point.y),
        }
    }

    /// Allocates two coordinates as private inputs, without a constraint.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn private_input(circuit: &CircuitBuilder, [x, y]: [Fr; 2]) -> Result<Self> {
        Ok(Self {
            x: circuit.private_input(x)?,
            y: circuit.private_input(y)?,
        })
    }

    /// Returns the coordinates x and y.
    #[must_use]
    pub fn coordinates(self) -> [Variable; 2] {
        [self.x, self.y]
    }

    /// Constrains the coordinates to satisfy the curve's equation. Adds three constraints.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_on_curve(&self, circuit: &CircuitBuilder) -> Result<()> {
        let xx = circuit.product(&self.x, &self.x)?;
        let yy = circuit.product(&self.y, &self.y)?;
        circuit.enforce_product(&xx.times(D), &yy, &xx.times(A).plus(&yy).minus(&one()))
    }

    /// Constrains two points to be equal.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_equal(&self, circuit: &CircuitBuilder, other: &Self) -> Result<()> {
        circuit.enforce_equal(&self.x, &other.x)?;
        circuit.enforce_equal(&self.y, &other.y)
    }

    /// Returns `self + other`. Adds six constraints.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn add(&self, circuit: &CircuitBuilder, other: &Self) -> Result<Self> {
        let xy = circuit.product(&self.x, &other.y)?;
        let yx = circuit.product(&self.y, &other.x)?;
        let mixed = circuit.product(&self.y.minus(&self.x.times(A)), &other.x.plus(&other.y))?;
        let all = circuit.product(&xy, &yx)?.times(D);
        let y_dividend = mixed.plus(&xy.times(A)).minus(&yx);
        Ok(Self {
            x: circuit.quotient(&xy.plus(&yx), &one().plus(&all))?,
            y: circuit.quotient(&y_dividend, &one().minus(&all))?,
        })
    }

    /// Returns `8 * self`, which is a multiple of [`G`]. It is the identity if `self` has the order
    /// 1, 2, 4 or 8.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn times_cofactor(&self, circuit: &CircuitBuilder) -> Result<Self> {
        (0..3).try_fold(self.clone(), |point, _| point.add(circuit, &point))
    }

    /// Returns `if_one` if `bit` is 1, and `if_zero` if it is 0. The caller must constrain `bit` to
    /// these values.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn select(
        circuit: &CircuitBuilder,
        bit: &Variable,
        if_one: &Self,
        if_zero: &Self,
    ) -> Result<Self> {
        Ok(Self {
            x: circuit.select(bit, &if_one.x, &if_zero.x)?,
            y: circuit.select(bit, &if_one.y, &if_zero.y)?,
        })
    }

    fn identity() -> Self {
        Self::constant(Point::zero())
    }

    fn negated(&self) -> Self {
        Self {
            x: self.x.times(-Fr::ONE),
            y: self.y.clone(),
        }
    }
}

/// For each group of three bits of a scalar: the multiples 0 to 7 of `8^group * G`.
static WINDOWS: LazyLock<Vec<Point>> = LazyLock::new(|| {
    let mut base = G.into_group();
    let mut all = Vec::new();
    for _ in 0..SCALAR_BITS.div_ceil(3) {
        let mut multiple = ProjectivePoint::ZERO;
        for _ in 0..8 {
            all.push(multiple);
            multiple += base;
        }
        base = multiple;
    }
    ProjectivePoint::normalize_batch(&all)
});

/// Returns `k * G`. `bits` are the bits of k, lowest first, which the caller must constrain to 0 or
/// 1. Adds three constraints for each bit.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
///
/// # Panics
///
/// If there are no bits, or more than [`SCALAR_BITS`].
pub fn multiply_base(circuit: &CircuitBuilder, bits: &[Variable]) -> Result<PointVariable> {
    assert!((1..=SCALAR_BITS).contains(&bits.len()), "number of bits");
    let mut sum = look_up(circuit, &bits[..bits.len().min(3)], &WINDOWS[..8])?;
    for (bits, table) in bits.chunks(3).zip(WINDOWS.chunks(8)).skip(1) {
        sum = sum.add(circuit, &look_up(circuit, bits, table)?)?;
    }
    Ok(sum)
}

/// Returns the point of `table` whose index has the given bits, of which there are at most three.
fn look_up(circuit: &CircuitBuilder, bits: &[Variable], table: &[Point]) -> Result<PointVariable> {
    let zero = Variable::constant(Fr::ZERO);
    let [b0, b1, b2] = [0, 1, 2].map(|index| bits.get(index).unwrap_or(&zero));
    let both = circuit.product(b0, b1)?;
    let coordinate = |of: fn(&Point) -> Fr| {
        let [low, high] = [0, 4].map(|first| {
            let [t0, t1, t2, t3] = [0, 1, 2, 3].map(|index| of(&table[first + index]));
            let mut value = Variable::constant(t0);
            value.add_multiple(b0, t1 - t0);
            value.add_multiple(b1, t2 - t0);
            value.add_multiple(&both, t3 - t2 - t1 + t0);
            value
        });
        circuit.select(b2, &high, &low)
    };
    Ok(PointVariable {
        x: coordinate(|point| point.x)?,
        y: coordinate(|point| point.y)?,
    })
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
    is_identity: Variable,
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
    pub fn new(circuit: &CircuitBuilder, point: &PointVariable, bits: usize) -> Result<Self> {
        assert!(bits >= 2, "number of bits");
        point.enforce_on_curve(circuit)?;
        let is_identity = circuit.is_zero(&point.y.minus(&one()))?;
        let base =
            PointVariable::select(circuit, &is_identity, &PointVariable::constant(G), point)?;
        circuit.enforce_nonzero(&base.times_cofactor(circuit)?.x)?;

        let terms = MONTGOMERY_TERMS.min(bits - 1);
        let mut power = Montgomery::of(circuit, &base)?;
        let mut low = Vec::with_capacity(terms);
        for _ in 0..terms {
            let doubled = power.double(circuit)?;
            low.push(std::mem::replace(&mut power, doubled));
        }
        let mut high = vec![power.to_edwards(circuit)?];
        for index in 0..bits - 1 - terms {
            high.push(high[index].add(circuit, &high[index])?);
        }
        Ok(Self {
            base,
            is_identity,
            low,
            high,
        })
    }

    /// Returns `k * P`. `bits` are the bits of k, lowest first, which the caller must constrain to
    /// 0 or 1.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    ///
    /// # Panics
    ///
    /// If the number of bits is not the one that [`Self::new`] got.
    pub fn multiply(&self, circuit: &CircuitBuilder, bits: &[Variable]) -> Result<PointVariable> {
        assert_eq!(bits.len(), self.low.len() + self.high.len());
        let (signs, high_bits) = bits[1..].split_at(self.low.len());
        let mut sum = self.low[0].signed(circuit, &signs[0])?;
        for (power, bit) in self.low.iter().zip(signs).skip(1) {
            sum = sum.add(circuit, &power.signed(circuit, bit)?)?;
        }
        let identity = PointVariable::identity();
        let correction = PointVariable::select(circuit, &bits[0], &identity, &self.base.negated())?;
        let mut sum = sum.to_edwards(circuit)?.add(circuit, &self.high[0])?;
        sum = sum.add(circuit, &correction)?;
        for (power, bit) in self.high[1..].iter().zip(high_bits) {
            let term = PointVariable::select(circuit, bit, power, &identity)?;
            sum = sum.add(circuit, &term)?;
        }
        PointVariable::select(circuit, &self.is_identity, &identity, &sum)
    }
}

/// A point of the equivalent curve `v^2 = u^3 + 168698 u^2 + u`.
#[derive(Debug, Clone)]
struct Montgomery {
    u: Variable,
    v: Variable,
}

impl Montgomery {
    fn of(circuit: &CircuitBuilder, point: &PointVariable) -> Result<Self> {
        let u = circuit.quotient(&one().plus(&point.y), &one().minus(&point.y))?;
        let v = circuit.quotient(&u, &point.x)?;
        Ok(Self { u, v })
    }

    fn to_edwards(&self, circuit: &CircuitBuilder) -> Result<PointVariable> {
        Ok(PointVariable {
            x: circuit.quotient(&self.u, &self.v)?,
            y: circuit.quotient(&self.u.minus(&one()), &self.u.plus(&one()))?,
        })
    }

    /// Returns the point if `bit` is 1, and its opposite if `bit` is 0.
    fn signed(&self, circuit: &CircuitBuilder, bit: &Variable) -> Result<Self> {
        Ok(Self {
            u: self.u.clone(),
            v: circuit.product(&self.v, &bit.plus(bit).minus(&one()))?,
        })
    }

    fn add(&self, circuit: &CircuitBuilder, other: &Self) -> Result<Self> {
        let slope = circuit.quotient(&other.v.minus(&self.v), &other.u.minus(&self.u))?;
        self.sum_on_line(circuit, &slope, &other.u)
    }

    fn double(&self, circuit: &CircuitBuilder) -> Result<Self> {
        let mut dividend = circuit.product(&self.u, &self.u)?.times(Fr::from(3));
        dividend.add_multiple(&self.u, MONTGOMERY_A.double());
        let slope = circuit.quotient(&dividend.plus(&one()), &self.v.plus(&self.v))?;
        self.sum_on_line(circuit, &slope, &self.u)
    }

    /// Returns the sum of this point and a second one, from the slope of the line through both.
    /// Allocates both coordinates as variables, because their linear combinations would grow
    /// with each addition.
    fn sum_on_line(
        &self,
        circuit: &CircuitBuilder,
        slope: &Variable,
        other_u: &Variable,
    ) -> Result<Self> {
        let mut rest = self.u.plus(other_u);
        rest.add_constant(MONTGOMERY_A);
        let u = circuit.new_witness(slope.value().square() - rest.value())?;
        circuit.enforce_product(slope, slope, &u.plus(&rest))?;
        let distance = self.u.minus(&u);
        let v = circuit.new_witness(slope.value() * distance.value() - self.v.value())?;
        circuit.enforce_product(&distance, slope, &v.plus(&self.v))?;
        Ok(Self { u, v })
    }
}
