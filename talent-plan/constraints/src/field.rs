//! Arithmetic in the scalar field of BN254.

use std::fmt;
use std::ops::{Add, Mul, Neg, Sub};

/// The prime, with the lowest 64 bits first.
const PRIME: [u64; 4] = [
    0x43e1_f593_f000_0001,
    0x2833_e848_79b9_7091,
    0xb850_45b6_8181_585d,
    0x3064_4e72_e131_a029,
];
/// The number -1 / `PRIME` modulo 2^64.
const FACTOR: u64 = 0xc2e1_f593_efff_ffff;
/// The number 2^512 modulo `PRIME`.
const R_SQUARED: [u64; 4] = [
    0x1bb8_e645_ae21_6da7,
    0x53fe_3ab1_e35c_59e3,
    0x8c49_833d_53bb_8085,
    0x0216_d0b1_7f4e_44a5,
];

/// An element of the field, multiplied by 2^256 (Montgomery, "Modular Multiplication Without Trial
/// Division", 1985).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Element([u64; 4]);

impl Element {
    /// The number 0.
    pub const ZERO: Self = Self([0; 4]);
    /// The number 1.
    pub const ONE: Self = Self([
        0xac96_341c_4fff_fffb,
        0x36fc_7695_9f60_cd29,
        0x666e_a36f_7879_462e,
        0x0e0a_77c1_9a07_df2f,
    ]);
    /// The number of bits of the prime.
    pub const BITS: usize = 254;

    /// Reads a decimal number modulo the prime. Returns `None` unless `text` has only digits.
    pub fn from_decimal(text: &str) -> Option<Self> {
        let ten = Self::from(10);
        let append = |number: Self, digit: char| {
            Some(number * ten + Self::from(i128::from(digit.to_digit(10)?)))
        };
        let number = text.chars().try_fold(Self::ZERO, append);
        number.filter(|_| !text.is_empty())
    }

    /// Returns the lowest 64 bits.
    pub fn low(self) -> u64 {
        self.to_words()[0]
    }

    /// Returns true if the number is below 2^`bits`.
    pub fn fits(self, bits: usize) -> bool {
        (bits..Self::BITS).all(|position| !self.bit(position))
    }

    /// Returns the number to the power of `exponent`.
    pub fn power(self, exponent: u64) -> Self {
        self.power_of_words(&[exponent])
    }

    /// Returns the inverse, which is the power `PRIME - 2`. The result for zero is zero.
    pub fn inverse(self) -> Self {
        if self * self == Self::ONE {
            return self;
        }
        self.power_of_words(&[PRIME[0] - 2, PRIME[1], PRIME[2], PRIME[3]])
    }

    /// Reads a little-endian number. Returns `None` unless it is below the prime.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let words = <[[u8; 8]; 4]>::try_from(bytes.as_chunks().0).ok()?;
        let words = words.map(u64::from_le_bytes);
        let is_reduced = subtract(words, PRIME).is_none();
        is_reduced.then(|| Self(words) * Self(R_SQUARED))
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        self.to_words().map(u64::to_le_bytes).concat()
    }

    pub(crate) fn bit(self, position: usize) -> bool {
        self.to_words()[position / 64] >> (position % 64) & 1 == 1
    }

    fn to_words(self) -> [u64; 4] {
        (self * Self([1, 0, 0, 0])).0
    }

    fn power_of_words(self, exponent: &[u64]) -> Self {
        let bits = (0..64 * exponent.len()).rev();
        bits.fold(Self::ONE, |power, bit| {
            match exponent[bit / 64] >> (bit % 64) & 1 {
                0 => power * power,
                _ => power * power * self,
            }
        })
    }

    /// Reduces a number that is below twice the prime.
    fn reduced(words: [u64; 4]) -> Self {
        Self(subtract(words, PRIME).unwrap_or(words))
    }
}

/// Returns `a - b`; `None` if this is negative.
fn subtract(a: [u64; 4], b: [u64; 4]) -> Option<[u64; 4]> {
    let (mut difference, mut borrow) = ([0; 4], false);
    for index in 0..4 {
        (difference[index], borrow) = a[index].borrowing_sub(b[index], borrow);
    }
    (!borrow).then_some(difference)
}

impl From<i128> for Element {
    fn from(number: i128) -> Self {
        let size = number.unsigned_abs();
        let size = Self([size as u64, (size >> 64) as u64, 0, 0]) * Self(R_SQUARED);
        if number < 0 { -size } else { size }
    }
}

impl fmt::Display for Element {
    /// Writes the number in decimal.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The lowest digit comes first.
        let mut digits = vec![0];
        for byte in self.to_bytes().into_iter().rev() {
            let mut carry = u32::from(byte);
            for digit in &mut digits {
                (*digit, carry) = ((*digit * 256 + carry) % 10, (*digit * 256 + carry) / 10);
            }
            while carry > 0 {
                digits.push(carry % 10);
                carry /= 10;
            }
        }
        let mut digits = digits.iter().rev();
        digits.try_for_each(|digit| write!(formatter, "{digit}"))
    }
}

impl Add for Element {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let (mut sum, mut carry) = (self.0, false);
        for (word, other) in sum.iter_mut().zip(other.0) {
            (*word, carry) = word.carrying_add(other, carry);
        }
        Self::reduced(sum)
    }
}

impl Neg for Element {
    type Output = Self;

    fn neg(self) -> Self {
        Self::reduced(subtract(PRIME, self.0).unwrap_or_default())
    }
}

impl Sub for Element {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.add(-other)
    }
}

impl Mul for Element {
    type Output = Self;

    fn mul(self, other: Self) -> Self {
        // The prime has only 254 bits, so five words hold each intermediate sum.
        let add_multiple = |sum: &mut [u64; 5], number: [u64; 4], factor: u64| {
            let mut carry = 0;
            for (word, part) in sum.iter_mut().zip(number) {
                (*word, carry) = part.carrying_mul_add(factor, *word, carry);
            }
            sum[4] += carry;
        };
        let mut sum = [0; 5];
        for word in other.0 {
            add_multiple(&mut sum, self.0, word);
            // This multiple of the prime makes the lowest word zero.
            let factor = sum[0].wrapping_mul(FACTOR);
            add_multiple(&mut sum, PRIME, factor);
            sum.rotate_left(1);
        }
        Self::reduced([sum[0], sum[1], sum[2], sum[3]])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_is_modulo_the_prime() {
        let largest =
            "21888242871839275222246405745257275088548364400416034343698204186575808495616";
        let (one, seven) = (Element::ONE, Element::from(7));
        assert_eq!(Element::from(-1).to_string(), largest);
        assert_eq!([2, 3].map(|bits| seven.fits(bits)), [false, true]);
        assert_eq!(Element::from_decimal(largest), Some(-one));
        assert_eq!(seven * seven.inverse(), one);
        assert_eq!((seven * seven).to_bytes()[..2], [49, 0]);
        assert_eq!(Element::from_bytes(&(-seven).to_bytes()), Some(-seven));
    }
}
