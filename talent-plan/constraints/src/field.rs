//! The scalar field of BN254.

use std::fmt;
use std::ops::{Add, Mul, Neg, Sub};

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BigInt, BigInteger, Field, PrimeField};

/// An element of the field. Unlike the generic code of `Fr`, its operations are compiled in this
/// crate, so they are optimised even in a debug build.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Element(Fr);

impl Element {
    /// The number 0.
    pub const ZERO: Self = Self(Fr::ZERO);
    /// The number 1.
    pub const ONE: Self = Self(Fr::ONE);
    /// The number of bits of the prime.
    pub const BITS: usize = Fr::MODULUS_BIT_SIZE as usize;

    /// Reads a decimal number modulo the prime.
    pub fn from_decimal(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }

    /// Returns the lowest 64 bits.
    pub fn low(self) -> u64 {
        self.0.into_bigint().0[0]
    }

    /// Returns true if the number is below 2^`bits`.
    pub fn fits(self, bits: u32) -> bool {
        self.0.into_bigint().num_bits() <= bits
    }

    /// Returns the number to the power of `exponent`.
    pub fn power(self, exponent: u64) -> Self {
        Self(self.0.pow([exponent]))
    }

    /// Returns the inverse. The result for zero is zero.
    pub(crate) fn inverse(self) -> Self {
        // Most coefficients are 1 or -1, which are their own inverses.
        if self * self == Self::ONE {
            return self;
        }
        Self(self.0.inverse().unwrap_or_default())
    }

    /// Reads a little-endian number. Returns `None` unless it is below the prime.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let words = <[[u8; 8]; 4]>::try_from(bytes.as_chunks().0).ok()?;
        Fr::from_bigint(BigInt(words.map(u64::from_le_bytes))).map(Self)
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        self.0.into_bigint().to_bytes_le()
    }

    pub(crate) fn bit(self, position: usize) -> bool {
        self.0.into_bigint().get_bit(position)
    }
}

impl From<i128> for Element {
    fn from(number: i128) -> Self {
        Self(number.into())
    }
}

impl fmt::Display for Element {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.into_bigint().fmt(formatter)
    }
}

impl Add for Element {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl Sub for Element {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 - other.0)
    }
}

impl Mul for Element {
    type Output = Self;

    fn mul(self, other: Self) -> Self {
        Self(self.0 * other.0)
    }
}

impl Neg for Element {
    type Output = Self;

    fn neg(self) -> Self {
        Self(-self.0)
    }
}
