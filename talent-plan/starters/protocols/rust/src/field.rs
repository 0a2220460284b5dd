//! The numbers modulo the prime 15 · 2^27 + 1, which is known as BabyBear.
//!
//! A number has only 31 bits, so that you can read it. This is far too small for security.

use std::fmt;
use std::iter::Product;
use std::ops::{Add, Div, Mul, Sub};

use serde::{Deserialize, Serialize};

/// The number of elements of the field.
pub const PRIME: u64 = 2_013_265_921;

/// An element of the field. In JSON, it is a number from 0 to `PRIME - 1`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u64")]
pub struct F(u64);

impl F {
    pub const ZERO: F = F(0);
    pub const ONE: F = F(1);
    /// The powers of this element are all elements except 0.
    pub const GENERATOR: F = F(31);

    /// Returns `number` modulo the prime.
    pub const fn new(number: u64) -> F {
        F(number % PRIME)
    }

    /// Returns the element as a number below the prime.
    pub fn number(self) -> u32 {
        self.0 as u32
    }

    pub fn pow(self, exponent: u64) -> F {
        // Square and multiply, from the highest bit to the lowest.
        let mut power = F::ONE;
        for bit in (0..u64::BITS - exponent.leading_zeros()).rev() {
            power = power * power;
            if (exponent >> bit) & 1 == 1 {
                power = power * self;
            }
        }
        power
    }

    /// Returns ω, whose powers repeat after exactly `size` steps. `size` must be a power of two.
    pub fn root_of_unity(size: usize) -> F {
        assert!(size.is_power_of_two(), "{size} is not a power of two");
        F::GENERATOR.pow((PRIME - 1) / size as u64)
    }
}

impl TryFrom<u64> for F {
    type Error = String;

    fn try_from(number: u64) -> Result<F, String> {
        if number >= PRIME {
            return Err(format!("{number} is not below the prime {PRIME}"));
        }
        Ok(F(number))
    }
}

impl fmt::Debug for F {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl Add for F {
    type Output = F;

    fn add(self, other: F) -> F {
        F::new(self.0 + other.0)
    }
}

impl Sub for F {
    type Output = F;

    fn sub(self, other: F) -> F {
        F::new(self.0 + PRIME - other.0)
    }
}

impl Mul for F {
    type Output = F;

    fn mul(self, other: F) -> F {
        F::new(self.0 * other.0)
    }
}

impl Div for F {
    type Output = F;

    /// Multiplies by the inverse, which follows from Fermat's little theorem.
    fn div(self, other: F) -> F {
        assert!(other != F::ZERO, "division by zero");
        self * other.pow(PRIME - 2)
    }
}

impl Product for F {
    fn product<I: Iterator<Item = F>>(factors: I) -> F {
        factors.fold(F::ONE, F::mul)
    }
}
