//! Polynomials over the field. The algorithms take quadratic time; real provers use the FFT.

use std::ops::{Add, Mul, Sub};

use serde::{Deserialize, Serialize};

use super::field::F;

/// A list of coefficients, beginning with the constant one: `[5, 0, 2]` is 5 + 2X².
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Polynomial(pub Vec<F>);

impl Polynomial {
    /// Returns the polynomial of lowest degree that has the value `values[i]` at ω^i, where ω is
    /// `F::root_of_unity(values.len())`.
    pub fn interpolate(values: &[F]) -> Polynomial {
        // The inverse Fourier transform is an evaluation at the powers of 1 / ω.
        let size = values.len() as u64;
        let sum = Polynomial(values.to_vec());
        let step = F::ONE / F::root_of_unity(values.len());
        let coefficients = (0..size).map(|i| sum.evaluate(step.pow(i)) / F::new(size));
        Polynomial(coefficients.collect())
    }

    /// Returns the value at `x`, by Horner's method.
    pub fn evaluate(&self, x: F) -> F {
        self.0.iter().rfold(F::ZERO, |sum, &next| sum * x + next)
    }

    /// Returns p(factor · X), where p is this polynomial.
    pub fn scale_argument(&self, factor: F) -> Polynomial {
        let terms = self.0.iter().zip(0..);
        Polynomial(terms.map(|(&c, i)| c * factor.pow(i)).collect())
    }

    /// Divides by X^n - 1, and drops the remainder.
    pub fn divide_by_vanishing(&self, n: usize) -> Polynomial {
        // p = q X^n - q + remainder, so q[i - n] = p[i] + q[i], from the highest term down.
        let mut quotient: Vec<F> = self.0.iter().copied().skip(n).collect();
        for i in (n..quotient.len()).rev() {
            quotient[i - n] = quotient[i - n] + quotient[i];
        }
        Polynomial(quotient)
    }

    fn combine(&self, other: &Polynomial, operation: fn(F, F) -> F) -> Polynomial {
        let at = |p: &Polynomial, i: usize| p.0.get(i).copied().unwrap_or(F::ZERO);
        let indexes = 0..self.0.len().max(other.0.len());
        Polynomial(Vec::from_iter(
            indexes.map(|i| operation(at(self, i), at(other, i))),
        ))
    }
}

impl From<F> for Polynomial {
    fn from(constant: F) -> Polynomial {
        Polynomial(vec![constant])
    }
}

impl Add for Polynomial {
    type Output = Polynomial;

    fn add(self, other: Polynomial) -> Polynomial {
        self.combine(&other, F::add)
    }
}

impl Sub for Polynomial {
    type Output = Polynomial;

    fn sub(self, other: Polynomial) -> Polynomial {
        self.combine(&other, F::sub)
    }
}

impl Mul for Polynomial {
    type Output = Polynomial;

    fn mul(self, other: Polynomial) -> Polynomial {
        let mut product = vec![F::ZERO; (self.0.len() + other.0.len()).saturating_sub(1)];
        for (i, &a) in self.0.iter().enumerate() {
            for (j, &b) in other.0.iter().enumerate() {
                product[i + j] = product[i + j] + a * b;
            }
        }
        Polynomial(product)
    }
}
