//! Scalars as integers, which a multi-scalar multiplication can cut into digits.

use ark_ff::{BigInt, BigInteger};
use rayon::prelude::*;

use crate::{ScalarField, Wiped};

/// An integer between -r / 2 and r / 2, in two's complement. So -1 is as short as 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Scalar(pub(crate) BigInt<4>);

impl Scalar {
    /// Number of bits of the two's complement.
    pub(crate) const BITS: usize = 256;

    /// Converts an integer below r.
    #[must_use]
    #[inline]
    pub fn from_integer<F: ScalarField>(integer: BigInt<4>) -> Self {
        let mut negative = integer;
        negative.sub_with_borrow(&F::MODULUS);
        // The highest word suffices: either number is short enough near r / 2.
        let is_large = integer.0[3] > F::MODULUS.0[3] / 2;
        Self(std::hint::select_unpredictable(is_large, negative, integer))
    }

    /// Returns the integer below r.
    pub fn to_integer<F: ScalarField>(self) -> BigInt<4> {
        let mut integer = self.0;
        if self.sign() != 0 {
            integer.add_with_carry(&F::MODULUS);
        }
        integer
    }

    /// Converts field elements, on all cores.
    #[must_use]
    #[inline(never)]
    pub fn from_elements<F: ScalarField>(elements: &[F]) -> Wiped<Self> {
        let convert = |element: &F| match (element.is_zero(), *element == F::ONE) {
            (false, false) => Self::from_integer::<F>(element.to_integer()),
            (_, is_one) => Self(BigInt::from(u64::from(is_one))),
        };
        let scalars = elements.par_iter().with_min_len(1 << 12).map(convert);
        Wiped(scalars.collect())
    }

    /// Returns a word whose bits are all the sign bit.
    #[inline]
    fn sign(self) -> u64 {
        (self.0.0[3].cast_signed() >> 63).cast_unsigned()
    }

    /// Returns the bit from which on all signed digits are zero: 0 for zero, and else two more than
    /// the bits that differ from the sign. See [`Windows`](crate::msm::Windows).
    #[inline]
    pub(crate) fn reach(self) -> usize {
        let [low, rest @ ..] = self.0.0.map(|word| word ^ self.sign());
        let bits = |word: u64| (u64::BITS - word.leading_zeros()) as usize;
        match rest.iter().rposition(|word| *word != 0) {
            Some(at) => 64 * (at + 1) + bits(rest[at]) + 2,
            None => (bits(low) + 2) * usize::from(self.0.0[0] | low != 0),
        }
    }
}
