//! Conversion of field elements and proofs to words of the EVM.

use alloy_primitives::{Bytes, U256};
use ark_bn254::Fr;
use ark_ff::PrimeField;
use proof::solidity::proof_words_for;
use proof::verify::Proof;

/// Converts a field element to a word of the EVM.
#[must_use]
pub fn word(number: Fr) -> U256 {
    U256::from_limbs(number.into_bigint().0)
}

/// Converts a word of the EVM to a field element, modulo r. The contracts store and emit only
/// numbers below r, which the conversion does not change.
#[must_use]
pub fn number(word: U256) -> Fr {
    Fr::from_le_bytes_mod_order(&word.to_le_bytes::<32>())
}

/// Converts a proof to the argument that the contracts expect.
#[must_use]
pub fn proof_argument<E: proof::Curve>(proof: &Proof<E>) -> Bytes {
    proof_words_for(proof).concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evm_words_become_field_elements_modulo_r() {
        for value in [Fr::from(0), Fr::from(1), Fr::from(u128::MAX), -Fr::from(1)] {
            assert_eq!(number(word(value)), value);
            assert_eq!(word(value).to_string(), value.to_string());
        }
        let r = word(-Fr::from(1)) + U256::ONE;
        assert_eq!(number(r), Fr::from(0));
        assert_eq!(number(r + U256::from(5)), Fr::from(5));
    }
}
