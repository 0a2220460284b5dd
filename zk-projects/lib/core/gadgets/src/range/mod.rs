//! Numbers as bits.
//!
//! # What it is
//!
//! [`bits`] shows that a number is below 2^n, for n up to 253, and gives its bits, lowest first.
//! [`strict_bits`] gives all 254 bits of any number. [`to_bits`] is the native counterpart.
//!
//! # Example
//!
//! An 8-bit range check. A value out of range causes no error, but leaves a constraint unsatisfied:
//!
//! ```
//! use ark_bn254::Fr;
//! use ark_relations::gr1cs::ConstraintSystem;
//! use gadgets::prelude::*;
//! use gadgets::range::bits;
//!
//! // In the field, -1 is r - 1.
//! for (value, in_range) in [(255_i64, true), (256, false), (-1, false)] {
//!     let cs = ConstraintSystem::<Fr>::new_ref();
//!     let amount = private_input(&cs, "amount", || Ok(Fr::from(value)))?;
//!     bits(&amount, 8)?;
//!     assert_eq!(cs.is_satisfied()?, in_range);
//! }
//! # Ok::<(), SynthesisError>(())
//! ```
//!
//! # What it guarantees
//!
//! A number has only one list of bits. With 254 bits that needs an extra constraint: 2^254 is
//! larger than r, so the bits of x and of x + r both sum to x in the field. [`strict_bits`] also
//! shows that the bits, as an integer, are below r.
//!
//! # Limits
//!
//! The sum of numbers in range can leave the range: code that adds them must show that the sum
//! cannot reach r.
//!
//! # How it works
//!
//! Comparing with r - 1 from the highest bit down: as long as the bits equal those of r - 1, a bit
//! must be 0 where r - 1 has 0.
//!
//! ```text
//! r - 1    1 1 0 0 ...        equal so far = b253 b252
//! bits     b253 b252 b251     b251 (1 - equal - b251) = 0: a bit, and 0 if equal so far
//! ```
//!
//! This constraint also shows that the bit is 0 or 1. Only the bits at which r - 1 has a 1 need a
//! second constraint.

use ark_bn254::Fr;
use ark_ff::{BigInteger, Field, PrimeField};

use crate::circuit::{enforce_bit, enforce_equal, enforce_product, from_bits, unchecked_bit};
use crate::prelude::*;

/// Number of bits of a field element.
pub const NUMBER_BITS: usize = 254;

/// Returns the lowest `count` bits of a number, lowest first.
#[must_use]
pub fn to_bits(number: Fr, count: usize) -> Vec<bool> {
    let number = number.into_bigint();
    (0..count).map(|bit| number.get_bit(bit)).collect()
}

/// Constrains `number` to be below 2^`count` and returns its bits. Adds `count` + 1 constraints.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
///
/// # Panics
///
/// If `count` is more than 253: a number could then have two representations.
pub fn bits(number: &FpVar<Fr>, count: usize) -> Result<Vec<Boolean<Fr>>, SynthesisError> {
    assert!(
        count < NUMBER_BITS,
        "with more than 253 bits, a number can have two representations"
    );
    let bits = unchecked_bits(number, count)?;
    for bit in &bits {
        enforce_bit(&bit.clone().into())?;
    }
    enforce_equal(&from_bits(&bits), number)?;
    Ok(bits)
}

/// Returns the 254 bits of `number`.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn strict_bits(number: &FpVar<Fr>) -> Result<Vec<Boolean<Fr>>, SynthesisError> {
    bits_up_to(number, -Fr::ONE)
}

/// Constrains `number` to be at most `largest`, and returns as many bits as `largest` has.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn bits_up_to(number: &FpVar<Fr>, largest: Fr) -> Result<Vec<Boolean<Fr>>, SynthesisError> {
    let count = largest.into_bigint().num_bits() as usize;
    let bits = unchecked_bits(number, count)?;
    enforce_at_most(&bits, largest)?;
    enforce_equal(&from_bits(&bits), number)?;
    Ok(bits)
}

fn enforce_at_most(bits: &[Boolean<Fr>], largest: Fr) -> Result<(), SynthesisError> {
    let largest = largest.into_bigint();
    // Compare the bits with those of `largest`, the highest first. `equal` is 1 while all higher
    // bits are equal. A bit must then be 0 if the bit of `largest` is 0.
    let mut equal = FpVar::one();
    for (position, bit) in bits.iter().enumerate().rev() {
        let bit = FpVar::from(bit.clone());
        if largest.get_bit(position) {
            enforce_bit(&bit)?;
            equal *= bit;
        } else {
            let allowed = FpVar::one() - &equal - &bit;
            enforce_product(&bit, &allowed, &FpVar::zero())?;
        }
    }
    Ok(())
}

fn unchecked_bits(number: &FpVar<Fr>, count: usize) -> Result<Vec<Boolean<Fr>>, SynthesisError> {
    let cs = number.cs();
    let integer = number.value().map(Fr::into_bigint);
    (0..count)
        .map(|bit| unchecked_bit(&cs, || Ok(integer?.get_bit(bit))))
        .collect()
}

#[cfg(test)]
mod tests {
    use ark_ff::BigInt;
    use ark_relations::gr1cs::ConstraintSystem;

    use super::*;

    fn accepts(number: Fr, bits: &[bool]) -> bool {
        let cs = ConstraintSystem::new_ref();
        let allocate = |bit: &bool| unchecked_bit(&cs, || Ok(*bit)).unwrap();
        let bits: Vec<_> = bits.iter().map(allocate).collect();
        assert_eq!(from_bits(&bits).value(), Ok(number));
        enforce_at_most(&bits, -Fr::ONE).unwrap();
        cs.is_satisfied().unwrap()
    }

    fn integer_bits(integer: BigInt<4>) -> Vec<bool> {
        (0..NUMBER_BITS).map(|bit| integer.get_bit(bit)).collect()
    }

    /// For a small x, the integer x + r also fits in 254 bits and equals x in the field. Its bits
    /// must be refused.
    #[test]
    fn bits_of_a_number_outside_the_field_are_refused() {
        let mut last = BigInt([u64::MAX, u64::MAX, u64::MAX, (1 << 62) - 1]);
        last.sub_with_borrow(&Fr::MODULUS);
        for small in [
            BigInt::from(0_u64),
            BigInt::from(1_u64),
            BigInt::from(u64::MAX),
            last,
        ] {
            let number = Fr::from_bigint(small).unwrap();
            assert!(accepts(number, &integer_bits(small)));
            let mut alias = small;
            alias.add_with_carry(&Fr::MODULUS);
            assert!(!accepts(number, &integer_bits(alias)), "{small}");
        }
    }

    #[test]
    fn bit_decomposition_of_the_largest_field_element_is_valid() {
        let number = -Fr::ONE;
        assert!(accepts(number, &to_bits(number, NUMBER_BITS)));
    }
}
