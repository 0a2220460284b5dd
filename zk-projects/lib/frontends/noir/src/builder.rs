//! An R1CS under construction.

use ark_bn254::Fr;
use ark_ff::{Field, One, Zero};
use proof::r1cs::{R1cs, Term};

/// The short name that the formulas of this crate use for a linear combination of wires.
pub(crate) type Sum = circuit_audit::LinearCombination;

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
        Sum::wire(self.r1cs.wires - 1)
    }

    /// Enforces `a * b = c`. Adds nothing if the equation holds for all values of the wires.
    pub(crate) fn enforce(&mut self, a: &Sum, b: &Sum, c: &Sum) {
        match linear_product(a, b) {
            Some(product) => self.enforce_zero(&(product - c)),
            None => self.push(a, b, c),
        }
    }

    /// Enforces `sum = 0`. If the sum is a constant other than 0, no values satisfy the R1CS.
    pub(crate) fn enforce_zero(&mut self, sum: &Sum) {
        if !sum.is_empty() {
            self.push(sum, &Sum::constant(1), &Sum::default());
        }
    }

    fn push(&mut self, a: &Sum, b: &Sum, c: &Sum) {
        let term = |&(wire, coefficient): &(u32, Fr)| Term { wire, coefficient };
        self.r1cs.a.push_row(a.iter().map(term));
        self.r1cs.b.push_row(b.iter().map(term));
        self.r1cs.c.push_row(c.iter().map(term));
    }

    /// Enforces that the sum is 0 or 1.
    pub(crate) fn enforce_bit(&mut self, sum: &Sum) {
        self.enforce(sum, &sum.complement(), &Sum::default());
    }

    /// Returns `a * b + c`. Costs one constraint, or none if a factor is constant.
    pub(crate) fn multiply_add(&mut self, a: &Sum, b: &Sum, c: &Sum) -> Sum {
        if let Some(product) = linear_product(a, b) {
            return product + c;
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
        // If the sum is 0, the first constraint forces the result 1. If not, the second forces 0.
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
