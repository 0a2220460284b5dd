//! Field elements as a witness generator stores them, and the operators of the Circom language.
//!
//! The operators follow the language reference, "Basic Operators". Their results depend only on the
//! values of their operands, so each returns the representation that is cheapest to compute.

use std::cmp::Ordering;

use ark_ff::BigInt;
use curves::ScalarField;
use ruint::aliases::U256;

/// Size of an element in memory: a short value (`i32`), flags (`u32`) and a long value (256 bits).
pub(super) const ELEMENT_BYTES: usize = 40;
/// Offset of the flags in an element.
pub(super) const FLAGS_OFFSET: usize = 4;
/// Offset of the long value in an element.
const LONG_OFFSET: usize = 8;

/// The flag of an element whose short value is invalid.
const IS_LONG: u32 = 1 << 31;
/// The flag of an element whose long value is in Montgomery form.
const IS_MONTGOMERY: u32 = 1 << 30;

/// Returns the value of a short constant. circom gives these a Montgomery form too, and the patched
/// code is faster without its flag.
pub(super) fn short_constant(element: &[u8; ELEMENT_BYTES]) -> Option<u32> {
    let (words, _) = element.as_chunks();
    let flags = u32::from_le_bytes(words[1]);
    (flags == IS_MONTGOMERY).then_some(u32::from_le_bytes(words[0]))
}

/// An element of a scalar field, in one of circom's three representations.
#[derive(Debug, Clone, Copy)]
pub(super) enum Element<F> {
    /// A signed integer. Indexes, counters and bits have this form.
    Short(i32),
    /// An integer below r.
    Long(U256),
    /// The Montgomery form, in which arkworks also stores its elements.
    Montgomery(F),
}

use Element::{Long, Montgomery, Short};

impl<F: ScalarField> Element<F> {
    /// The order r of the field.
    const MODULUS: U256 = U256::from_limbs(F::MODULUS.0);
    /// The largest element that comparisons and shifts treat as positive.
    const LARGEST_POSITIVE: U256 = U256::from_limbs(F::MODULUS_MINUS_ONE_DIV_TWO.0);
    /// Number of bits on which the bitwise operators work.
    const BITS: usize = F::MODULUS_BIT_SIZE as usize;

    /// Reads the element at `address`. Returns `None` if it is outside of `memory`, or if its value
    /// is not below r.
    #[inline]
    pub(super) fn read(memory: &[u8], address: u32) -> Option<Self> {
        let bytes: &[u8; ELEMENT_BYTES] = memory.get(address as usize..)?.first_chunk()?;
        let flags = u32::from_le_bytes(*bytes[FLAGS_OFFSET..].first_chunk()?);
        if flags & IS_LONG == 0 {
            return Some(Short(i32::from_le_bytes(*bytes.first_chunk()?)));
        }

        let long = U256::from_le_bytes::<32>(*bytes.last_chunk()?);
        if long >= Self::MODULUS {
            None
        } else if flags & IS_MONTGOMERY == 0 {
            Some(Long(long))
        } else {
            Some(Montgomery(unconverted(long)))
        }
    }

    /// Writes the element to `address`. Returns `None` if that is outside of `memory`.
    #[inline]
    pub(super) fn write(self, memory: &mut [u8], address: u32) -> Option<()> {
        let bytes: &mut [u8; ELEMENT_BYTES] =
            memory.get_mut(address as usize..)?.first_chunk_mut()?;
        let (header, long) = bytes.split_at_mut(LONG_OFFSET);

        let (flags, limbs) = match self {
            Short(value) => {
                header.copy_from_slice(&u64::from(value.cast_unsigned()).to_le_bytes());
                return Some(());
            }
            Long(value) => (IS_LONG, value.into_limbs()),
            Montgomery(value) => (IS_LONG | IS_MONTGOMERY, value.words().0),
        };
        header[FLAGS_OFFSET..].copy_from_slice(&flags.to_le_bytes());
        long.copy_from_slice(limbs.map(u64::to_le_bytes).as_flattened());
        Some(())
    }

    /// Returns the element for an integer below r, in the short form if it fits.
    #[inline]
    fn from_integer(value: U256) -> Self {
        i32::try_from(value).map_or(Long(value), Short)
    }

    /// Returns the result of a bitwise operator: the lower [`Self::BITS`] bits of `value`, modulo
    /// r.
    #[inline]
    fn from_bits(value: U256) -> Self {
        let value = value & (U256::MAX >> (U256::BITS - Self::BITS));
        Self::from_integer(value.checked_sub(Self::MODULUS).unwrap_or(value))
    }

    /// Returns the value as an integer below r.
    #[inline(always)]
    pub(super) fn integer(self) -> U256 {
        match self {
            Short(value @ 0..) => U256::from(value.unsigned_abs()),
            Short(value) => Self::MODULUS - U256::from(value.unsigned_abs()),
            Long(value) => value,
            Montgomery(value) => U256::from_limbs(value.to_integer().0),
        }
    }

    /// Returns the value as an element of arkworks.
    #[inline]
    pub(super) fn field(self) -> F {
        match self {
            Montgomery(value) => value,
            Short(bit @ (0 | 1)) => [F::ZERO, F::ONE][bit as usize],
            _ => F::from_integer(BigInt(self.integer().into_limbs())),
        }
    }

    /// Returns whether the value is negative, which means above (r - 1) / 2, and its absolute
    /// value.
    #[inline]
    fn sign_and_magnitude(self) -> (bool, U256) {
        let value = self.integer();
        if value > Self::LARGEST_POSITIVE {
            (true, Self::MODULUS - value)
        } else {
            (false, value)
        }
    }

    /// Returns whether the value is not 0.
    #[inline]
    pub(super) fn is_true(self) -> bool {
        match self {
            Short(value) => value != 0,
            Long(value) => !value.is_zero(),
            Montgomery(value) => value != F::default(),
        }
    }

    /// Returns the lower 32 bits of the signed value. Generators use it to index arrays.
    #[inline]
    pub(super) fn to_index(self) -> i32 {
        let (is_negative, magnitude) = self.sign_and_magnitude();
        let index = magnitude.as_limbs()[0] as i32;
        if is_negative {
            index.wrapping_neg()
        } else {
            index
        }
    }

    /// The operator `+`.
    #[inline]
    pub(super) fn add(self, other: Self) -> Self {
        self.linear(other, |a, b| a.plus(&b))
    }

    /// The operator `-`.
    #[inline]
    pub(super) fn sub(self, other: Self) -> Self {
        self.linear(other, |a, b| a.minus(&b))
    }

    /// Applies a sum or a difference, which is the same operation in both long forms.
    #[inline]
    fn linear(self, other: Self, operation: impl Fn(F, F) -> F) -> Self {
        if matches!(self, Montgomery(_)) || matches!(other, Montgomery(_)) {
            return Montgomery(operation(self.field(), other.field()));
        }

        let result = operation(unconverted(self.integer()), unconverted(other.integer()));
        Self::from_integer(U256::from_limbs(result.words().0))
    }

    /// The operator `*`.
    #[inline(always)]
    pub(super) fn mul(self, other: Self) -> Self {
        match (self, other) {
            (Montgomery(a), Montgomery(b)) => Montgomery(a.times(&b)),
            // A Montgomery product divides by R, which cancels the factor R of one operand.
            (Montgomery(a), b) | (b, Montgomery(a)) => {
                let product = a.times(&unconverted(b.integer()));
                Self::from_integer(U256::from_limbs(product.words().0))
            }
            _ => {
                let a = self.integer();
                let b = other.integer();
                if a.bit_len() + b.bit_len() < Self::BITS {
                    Self::from_integer(a.wrapping_mul(b))
                } else {
                    Montgomery(self.field().times(&other.field()))
                }
            }
        }
    }

    /// The operator `/`. As in circom, a division by 0 gives 0.
    pub(super) fn div(self, other: Self) -> Self {
        let inverse = other.integer().inv_mod(Self::MODULUS).unwrap_or_default();
        self.mul(Long(inverse))
    }

    /// The operator `**`.
    pub(super) fn pow(self, exponent: Self) -> Self {
        let base = self.field();
        let exponent = exponent.integer();

        // Most exponents have a few bits, and arkworks would take longer to skip their zeros.
        let mut power = F::ONE;
        for bit in (0..exponent.bit_len()).rev() {
            power.square_in_place();
            if exponent.bit(bit) {
                power *= base;
            }
        }
        Montgomery(power)
    }

    /// The operator `\`. Returns `None` if `other` is 0.
    #[inline]
    pub(super) fn quotient(self, other: Self) -> Option<Self> {
        let quotient = self.integer().checked_div(other.integer())?;
        Some(Self::from_integer(quotient))
    }

    /// The operator `%`. Returns `None` if `other` is 0.
    #[inline]
    pub(super) fn remainder(self, other: Self) -> Option<Self> {
        let remainder = self.integer().checked_rem(other.integer())?;
        Some(Self::from_integer(remainder))
    }

    /// The operator `<<`. A negative distance shifts to the right.
    #[inline]
    pub(super) fn shl(self, distance: Self) -> Self {
        let (is_negative, bits) = distance.sign_and_magnitude();
        self.shift(!is_negative, bits)
    }

    /// The operator `>>`. A negative distance shifts to the left.
    #[inline]
    pub(super) fn shr(self, distance: Self) -> Self {
        let (is_negative, bits) = distance.sign_and_magnitude();
        self.shift(is_negative, bits)
    }

    #[inline]
    fn shift(self, is_left: bool, bits: U256) -> Self {
        match usize::try_from(bits) {
            Ok(bits) if bits < Self::BITS && is_left => Self::from_bits(self.integer() << bits),
            Ok(bits) if bits < Self::BITS => Self::from_integer(self.integer() >> bits),
            _ => Short(0),
        }
    }

    /// Applies one of the operators `&`, `|` and `^`.
    #[inline]
    pub(super) fn bitwise(self, other: Self, operation: impl Fn(U256, U256) -> U256) -> Self {
        Self::from_bits(operation(self.integer(), other.integer()))
    }

    /// The operator `~`.
    pub(super) fn complement(self) -> Self {
        Self::from_bits(!self.integer())
    }

    /// The operator `==`.
    #[inline]
    pub(super) fn equals(self, other: Self) -> bool {
        match (self, other) {
            (Montgomery(a), Montgomery(b)) => a == b,
            _ => self.integer() == other.integer(),
        }
    }

    /// Compares the signed values, as the operators `<`, `<=`, `>` and `>=` do.
    #[inline]
    pub(super) fn compare(self, other: Self) -> Ordering {
        let rank = |value: U256| (value <= Self::LARGEST_POSITIVE, value);
        rank(self.integer()).cmp(&rank(other.integer()))
    }
}

impl<F> From<bool> for Element<F> {
    fn from(value: bool) -> Self {
        Short(value.into())
    }
}

/// Returns the element of arkworks whose internal limbs are those of `value`.
#[inline]
fn unconverted<F: ScalarField>(value: U256) -> F {
    F::from_words(BigInt(value.into_limbs()))
}
