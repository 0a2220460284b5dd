//! Polynomials and rational functions in one variable, and their roots in the field.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BitIteratorBE, Field, PrimeField, Zero};

use super::inverse;

/// The coefficients, the constant first. The last is not zero.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Polynomial(Vec<Fr>);

/// The result of a division of polynomials.
struct Division {
    quotient: Polynomial,
    remainder: Polynomial,
}

impl Polynomial {
    pub(crate) fn new(mut coefficients: Vec<Fr>) -> Self {
        while coefficients.last().is_some_and(Fr::is_zero) {
            coefficients.pop();
        }
        Self(coefficients)
    }

    pub(crate) fn degree(&self) -> usize {
        self.0.len().saturating_sub(1)
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the different roots. The zero polynomial counts as having none.
    ///
    /// `x^r - x` is the product of all linear factors, so its greatest common divisor with a
    /// polynomial keeps only the roots. `(x + k)^((r - 1) / 2) - 1` has half of all roots, and
    /// splits that divisor (Cantor and Zassenhaus, *A new algorithm for factoring polynomials over
    /// finite fields*, 1981).
    pub(crate) fn roots(&self) -> Vec<Fr> {
        let monic = self.monic();
        match *monic.0.as_slice() {
            [] | [_] => Vec::new(),
            [constant, _] => vec![-constant],
            [constant, linear, _] => quadratic_roots(linear, constant),
            _ => {
                let x = Self(vec![Fr::ZERO, Fr::ONE]);
                let all = x.power(Fr::MODULUS, &monic).plus(-Fr::ONE, &x);
                all.gcd(&monic).split(Fr::ONE)
            }
        }
    }

    /// Returns the roots of a monic product of different linear factors.
    fn split(&self, shift: Fr) -> Vec<Fr> {
        if self.degree() <= 2 {
            return self.roots();
        }
        let half = Self(vec![shift, Fr::ONE]).power(Fr::MODULUS_MINUS_ONE_DIV_TWO, self);
        let factor = half.plus(-Fr::ONE, &Self(vec![Fr::ONE])).gcd(self);
        let parts = [self.divided(&factor).quotient, factor];
        let roots = parts.iter().flat_map(|part| part.split(shift + Fr::ONE));
        roots.collect()
    }

    fn monic(&self) -> Self {
        let k = self.0.last().map_or(Fr::ONE, |k| inverse(*k));
        Self(self.0.iter().map(|x| k * x).collect())
    }

    /// Returns `self + k * other`.
    fn plus(&self, k: Fr, other: &Self) -> Self {
        let mut sum = self.0.clone();
        sum.resize(self.0.len().max(other.0.len()), Fr::ZERO);
        sum.iter_mut().zip(&other.0).for_each(|(x, y)| *x += k * y);
        Self::new(sum)
    }

    fn times(&self, other: &Self) -> Self {
        let mut product = vec![Fr::ZERO; self.0.len() + other.0.len()];
        for (at, k) in self.0.iter().enumerate() {
            let terms = product[at..].iter_mut().zip(&other.0);
            terms.for_each(|(x, y)| *x += *k * y);
        }
        Self::new(product)
    }

    /// Divides by a monic polynomial.
    fn divided(&self, monic: &Self) -> Division {
        let mut rest = self.0.clone();
        let mut quotient = vec![Fr::ZERO; rest.len().saturating_sub(monic.degree())];
        for (at, k) in quotient.iter_mut().enumerate().rev() {
            *k = rest[at + monic.degree()];
            let terms = rest[at..].iter_mut().zip(&monic.0);
            terms.for_each(|(x, y)| *x -= *k * y);
        }
        Division {
            quotient: Self::new(quotient),
            remainder: Self::new(rest),
        }
    }

    /// Returns the monic greatest common divisor.
    fn gcd(&self, other: &Self) -> Self {
        if other.is_zero() {
            return self.monic();
        }
        let other = other.monic();
        other.gcd(&self.divided(&other).remainder)
    }

    /// Returns `self^exponent` modulo a monic polynomial.
    fn power(&self, exponent: impl AsRef<[u64]>, monic: &Self) -> Self {
        BitIteratorBE::without_leading_zeros(exponent).fold(Self(vec![Fr::ONE]), |power, bit| {
            let square = power.times(&power);
            let next = if bit { square.times(self) } else { square };
            next.divided(monic).remainder
        })
    }
}

/// Returns the different roots of `x^2 + linear x + constant`.
fn quadratic_roots(linear: Fr, constant: Fr) -> Vec<Fr> {
    // Most of these constraints have the root 0 or 1, and need no square root.
    let mut roots = if constant.is_zero() {
        vec![Fr::ZERO, -linear]
    } else if (Fr::ONE + linear + constant).is_zero() {
        vec![Fr::ONE, constant]
    } else {
        let half = inverse(Fr::ONE.double());
        let root = (linear.square() - constant.double().double()).sqrt();
        let both = root.into_iter().flat_map(|root| [root, -root]);
        both.map(|root| (root - linear) * half).collect()
    };
    roots.dedup();
    roots
}

/// A quotient of two polynomials without a common factor.
#[derive(Debug, Clone)]
pub(crate) struct Fraction {
    pub(crate) numerator: Polynomial,
    denominator: Polynomial,
}

impl Fraction {
    /// Returns the polynomial with these coefficients, the constant first.
    pub(crate) fn polynomial(coefficients: &[Fr]) -> Self {
        Self {
            numerator: Polynomial::new(coefficients.to_vec()),
            denominator: Polynomial(vec![Fr::ONE]),
        }
    }

    fn new(mut numerator: Polynomial, mut denominator: Polynomial) -> Self {
        if denominator.degree() > 0 {
            let common = numerator.gcd(&denominator);
            numerator = numerator.divided(&common).quotient;
            denominator = denominator.divided(&common).quotient;
        }
        Self {
            numerator,
            denominator,
        }
    }

    pub(crate) fn degree(&self) -> usize {
        self.numerator.degree().max(self.denominator.degree())
    }

    /// Returns `self + k * other`.
    pub(crate) fn plus(&self, k: Fr, other: &Self) -> Self {
        let own = self.numerator.times(&other.denominator);
        let numerator = own.plus(k, &other.numerator.times(&self.denominator));
        Self::new(numerator, self.denominator.times(&other.denominator))
    }

    pub(crate) fn times(&self, other: &Self) -> Self {
        let numerator = self.numerator.times(&other.numerator);
        Self::new(numerator, self.denominator.times(&other.denominator))
    }

    /// Returns `self / other`. `other` must not be zero.
    pub(crate) fn divided(&self, other: &Self) -> Self {
        let numerator = self.numerator.times(&other.denominator);
        Self::new(numerator, self.denominator.times(&other.numerator))
    }
}
