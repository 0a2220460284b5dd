//! Tests of bit decompositions, nullifiers and context hashes: the circuits agree with native code,
//! and refuse invalid values.

use crate::common::{number, solve};
use ark_bn254::Fr;
use ark_ff::Field;
use gadgets::context;
use gadgets::nullifier::{for_note, for_note_variables, scoped, scoped_variables};
use gadgets::prelude::*;
use gadgets::range::{NUMBER_BITS, bits, strict_bits, to_bits};
use proptest::prelude::*;

#[test]
fn range_check_accepts_only_numbers_up_to_the_maximum() {
    let end = Fr::from(2).pow([128]);
    for (number, is_in) in [
        (Fr::from(0), true),
        (end - Fr::from(1), true),
        (end, false),
        (end + Fr::from(1), false),
        (-Fr::from(1), false),
    ] {
        let solved = solve(|cs| bits(&FpVar::new_witness(cs.clone(), || Ok(number))?, 128));
        assert_eq!(solved.unsatisfied().is_none(), is_in, "{number}");
    }
}

/// arkworks accepts any equation of constants.
#[test]
fn constant_outside_the_range_is_refused() {
    let check = |number: u64| bits(&FpVar::constant(number.into()), 8).map(drop);
    assert_eq!(check(255), Ok(()));
    assert_eq!(check(256), Err(SynthesisError::Unsatisfiable));
}

/// The invalid bits (2, 0) have the same weighted sum as the valid bits (0, 1). Only the bit
/// constraint can refuse them.
#[test]
fn bit_with_the_value_two_is_refused() {
    let solved = solve(|cs| bits(&FpVar::new_witness(cs.clone(), || Ok(Fr::from(4)))?, 8));
    assert_eq!(solved.unsatisfied(), None);
    let mut wires = solved.wires.clone();
    // The number's bits begin at wire 2, lowest first. Represent 4 as 2 * 2^1 instead of 1 * 2^2.
    (wires[3], wires[4]) = (Fr::from(2), Fr::from(0));
    assert!(solved.with(wires).unsatisfied().is_some());
}

#[test]
#[should_panic(expected = "more than 253 bits")]
fn bit_decomposition_into_more_than_253_bits_is_refused() {
    solve(|cs| {
        bits(
            &FpVar::new_witness(cs.clone(), || Ok(Fr::from(1)))?,
            NUMBER_BITS,
        )
    });
}

#[test]
fn numbers_and_addresses_are_encoded_as_solidity_abi_words() {
    assert_eq!(context::abi_encode_uint(258)[30..], [1, 2]);
    assert_eq!(context::abi_encode_uint(258)[..30], [0; 30]);
    let word = context::abi_encode_address([7; 20]);
    assert_eq!((&word[..12], &word[12..]), (&[0; 12][..], &[7; 20][..]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn bit_decomposition_in_the_circuit_matches_native_code(number in number(), small in any::<u128>()) {
        let solved = solve(|cs| strict_bits(&FpVar::new_witness(cs.clone(), || Ok(number))?));
        prop_assert_eq!(solved.unsatisfied(), None);
        prop_assert_eq!(solved.result.value().unwrap(), to_bits(number, NUMBER_BITS));

        let small = Fr::from(small);
        let solved = solve(|cs| bits(&FpVar::new_witness(cs.clone(), || Ok(small))?, 128));
        prop_assert_eq!(solved.unsatisfied(), None);
        prop_assert_eq!(solved.result.value().unwrap(), to_bits(small, 128));
    }

    #[test]
    fn nullifiers_in_the_circuit_match_native_code(a in number(), b in number(), position in any::<u64>()) {
        let solved = solve(|cs| scoped_variables(&FpVar::new_witness(cs.clone(), || Ok(a))?, &FpVar::new_witness(cs.clone(), || Ok(b))?));
        prop_assert_eq!(solved.result.value().unwrap(), scoped(a, b));
        prop_assert_eq!(solved.unsatisfied(), None);
        let place = Fr::from(position);
        let solved = solve(|cs| {
            let [a, b, place] = [a, b, place].map(|x| FpVar::new_witness(cs.clone(), || Ok(x)));
            for_note_variables(&a?, &b?, &place?)
        });
        prop_assert_eq!(solved.result.value().unwrap(), for_note(a, b, position));
        prop_assert_eq!(solved.unsatisfied(), None);
    }

    #[test]
    fn hash_of_call_arguments_depends_on_every_argument(words in prop::collection::vec(any::<[u8; 32]>(), 1..6), at in any::<prop::sample::Index>(), byte in 0_usize..32) {
        let mut other = words.clone();
        other[at.index(words.len())][byte] ^= 1;
        prop_assert_ne!(context::hash(&words), context::hash(&other));
    }

    #[test]
    fn unused_public_input_is_bound_by_a_constraint(context in number()) {
        let solved = solve(|cs| context::constrain_unused_input(&private_input(cs, "context", || Ok(context))?));
        prop_assert_eq!(solved.unsatisfied(), None);
        prop_assert!(solved.unsatisfied_with(1).is_some() || context + Fr::from(1) == -context);
    }
}
