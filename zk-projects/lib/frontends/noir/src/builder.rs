//! Linear combinations of wires, and an R1CS under construction.

use std::ops::{Add, Mul, Sub};

use ark_bn254::Fr;
use ark_ff::{Field, One, Zero};
use proof::r1cs::{R1cs, Term};

/// A linear combination of wires. Wire 0 is the constant 1. The terms are sorted by wire, each wire
/// occurs once, and no coefficient is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Sum(Vec<(u32, Fr)>);

impl Sum {
    pub(crate) fn constant(value: impl Into<Fr>) -> Self {
        &Self(vec![(0, Fr::one())]) * value.into()
    }

    /// Returns the sum of the parts, each multiplied by its weight.
    pub(crate) fn weighted<'a>(parts: impl IntoIterator<Item = (Fr, &'a Self)>) -> Self {
        let mut terms = Vec::new();
        for (weight, part) in parts {
            if weight.is_one() {
                terms.extend(&part.0);
            } else {
                terms.extend(part.0.iter().map(|(wire, k)| (*wire, weight * k)));
            }
        }
        terms.sort_by_key(|(wire, _): &(u32, Fr)| *wire);
        terms.dedup_by(|next, kept| {
            let is_same = next.0 == kept.0;
            if is_same {
                kept.1 += next.1;
            }
            is_same
        });
        terms.retain(|(_, coefficient)| !coefficient.is_zero());
        Self(terms)
    }

    pub(crate) fn total<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        Self::weighted(parts.into_iter().map(|part| (Fr::one(), part)))
    }

    pub(crate) fn as_constant(&self) -> Option<Fr> {
        match self.0[..] {
            [] => Some(Fr::zero()),
            [(0, value)] => Some(value),
            _ => None,
        }
    }

    pub(crate) fn wires(&self) -> impl ExactSizeIterator<Item = u32> {
        self.0.iter().map(|(wire, _)| *wire)
    }

    /// Returns `1 - self`.
    pub(crate) fn complement(&self) -> Self {
        &Self::constant(1) - self
    }

    pub(crate) fn evaluate(&self, wires: &[Fr]) -> Fr {
        let terms = self.0.iter();
        terms.map(|(wire, k)| wires[*wire as usize] * k).sum()
    }

    fn terms(&self) -> impl Iterator<Item = Term> {
        let terms = self.0.iter();
        terms.map(|&(wire, coefficient)| Term { wire, coefficient })
    }
}

impl Add for &Sum {
    type Output = Sum;

    fn add(self, other: Self) -> Sum {
        Sum::total([self, other])
    }
}

impl Sub for &Sum {
    type Output = Sum;

    fn sub(self, other: Self) -> Sum {
        Sum::weighted([(Fr::one(), self), (-Fr::one(), other)])
    }
}

impl Mul<Fr> for &Sum {
    type Output = Sum;

    fn mul(self, factor: Fr) -> Sum {
        Sum::weighted([(factor, self)])
    }
}

/// An R1CS under construction, with a value for each wire.
///
/// The constraints must not depend on the values: use [`Self::value`] only to compute the value of
/// a new wire. If only the constraints are needed, the values are arbitrary and do not satisfy
/// them.
pub(crate) struct Builder {
    pub(crate) r1cs: R1cs,
    pub(crate) wires: Vec<Fr>,
}

impl Builder {
    pub(crate) fn new() -> Self {
        Self {
            r1cs: R1cs {
                wires: 1,
                ..R1cs::default()
            },
            wires: vec![Fr::one()],
        }
    }

    pub(crate) fn value(&self, sum: &Sum) -> Fr {
        sum.evaluate(&self.wires)
    }

    /// Adds a wire. The prover can choose its value until a constraint determines it.
    pub(crate) fn wire(&mut self, value: Fr) -> Sum {
        self.wires.push(value);
        self.r1cs.wires += 1;
        Sum(vec![(self.r1cs.wires - 1, Fr::one())])
    }

    /// Enforces `a * b = c`. Adds nothing if the equation holds for all values of the wires.
    pub(crate) fn enforce(&mut self, a: &Sum, b: &Sum, c: &Sum) {
        match linear_product(a, b) {
            Some(product) => self.enforce_zero(&(&product - c)),
            None => self.push(a, b, c),
        }
    }

    /// Enforces `sum = 0`. If the sum is a constant other than 0, no values satisfy the R1CS.
    pub(crate) fn enforce_zero(&mut self, sum: &Sum) {
        if !sum.0.is_empty() {
            self.push(sum, &Sum::constant(1), &Sum::default());
        }
    }

    fn push(&mut self, a: &Sum, b: &Sum, c: &Sum) {
        self.r1cs.a.push_row(a.terms());
        self.r1cs.b.push_row(b.terms());
        self.r1cs.c.push_row(c.terms());
    }

    /// Enforces that the sum is 0 or 1.
    pub(crate) fn enforce_bit(&mut self, sum: &Sum) {
        self.enforce(sum, &sum.complement(), &Sum::default());
    }

    /// Returns `a * b + c`. Costs one constraint, or none if a factor is constant.
    pub(crate) fn multiply_add(&mut self, a: &Sum, b: &Sum, c: &Sum) -> Sum {
        if let Some(product) = linear_product(a, b) {
            return &product + c;
        }
        let result = self.wire(self.value(a) * self.value(b) + self.value(c));
        self.push(a, b, &(&result - c));
        result
    }

    pub(crate) fn multiply(&mut self, a: &Sum, b: &Sum) -> Sum {
        self.multiply_add(a, b, &Sum::default())
    }

    /// Returns `dividend / divisor`. The caller must ensure that the divisor is not 0: the prover
    /// could choose the result of 0 / 0.
    pub(crate) fn divide(&mut self, dividend: &Sum, divisor: &Sum) -> Sum {
        if let Some(inverse) = divisor.as_constant().and_then(|divisor| divisor.inverse()) {
            return dividend * inverse;
        }
        let inverse = self.value(divisor).inverse().unwrap_or_default();
        let quotient = self.wire(self.value(dividend) * inverse);
        self.enforce(&quotient, divisor, dividend);
        quotient
    }

    /// Returns `one` if the bit is 1, and `zero` if it is 0.
    pub(crate) fn select(&mut self, bit: &Sum, zero: &Sum, one: &Sum) -> Sum {
        self.multiply_add(&(one - zero), bit, zero)
    }

    /// Returns 1 if the sum is 0, and 0 otherwise. Costs two constraints.
    pub(crate) fn is_zero(&mut self, sum: &Sum) -> Sum {
        if let Some(value) = sum.as_constant() {
            return Sum::constant(value.is_zero());
        }
        let value = self.value(sum);
        let inverse = self.wire(value.inverse().unwrap_or_default());
        let is_zero = self.wire(Fr::from(value.is_zero()));
        self.push(sum, &inverse, &is_zero.complement());
        self.push(sum, &is_zero, &Sum::default());
        is_zero
    }
}

/// Returns `a * b` if one of the factors is constant.
fn linear_product(a: &Sum, b: &Sum) -> Option<Sum> {
    match (a.as_constant(), b.as_constant()) {
        (Some(a), _) => Some(b * a),
        (_, Some(b)) => Some(a * b),
        (None, None) => None,
    }
}
