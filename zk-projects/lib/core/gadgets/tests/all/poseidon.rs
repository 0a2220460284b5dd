//! Poseidon compared with independent implementations, and its circuit compared with native code.

use crate::common::{number, solve};
use ark_bn254::Fr;
use gadgets::poseidon::{MAX_INPUTS, hash, hash_variables, parameters};
use gadgets::prelude::*;
use light_poseidon::{Poseidon, PoseidonHasher};
use proptest::prelude::*;

/// Poseidon hashes of (1), (1, 2), ... and of (-1), (-1, -2), ..., computed by circomlib 2.0.5.
const CIRCOMLIB: &str = include_str!("../vectors/poseidon.txt");

#[test]
fn poseidon_hashes_match_circomlib() {
    let lines: Vec<Fr> = CIRCOMLIB
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.parse().unwrap())
        .collect();
    assert_eq!(lines.len(), 2 * MAX_INPUTS);
    let up: Vec<Fr> = (1..=16_u64).map(Fr::from).collect();
    let down: Vec<Fr> = up.iter().map(|n| -*n).collect();
    for inputs in 1..=MAX_INPUTS {
        assert_eq!(hash(&up[..inputs]), lines[inputs - 1], "{inputs} inputs");
        let negative = lines[MAX_INPUTS + inputs - 1];
        assert_eq!(hash(&down[..inputs]), negative, "{inputs} negative inputs");
    }
}

#[test]
#[should_panic(expected = "1 to 16 inputs, not 17")]
fn poseidon_hash_of_seventeen_inputs_is_refused() {
    let _ = parameters(17);
}

#[test]
fn poseidon_hash_depends_on_the_number_of_inputs() {
    let zeros = [Fr::from(0); MAX_INPUTS];
    let mut hashes: Vec<Fr> = (1..=MAX_INPUTS).map(|n| hash(&zeros[..n])).collect();
    hashes.sort();
    hashes.dedup();
    assert_eq!(hashes.len(), MAX_INPUTS);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn poseidon_hashes_match_the_light_poseidon_crate(inputs in prop::collection::vec(number(), 1..=6)) {
        let native = hash(&inputs);
        let mut other = Poseidon::<Fr>::new_circom(inputs.len()).unwrap();
        prop_assert_eq!(native, other.hash(&inputs).unwrap());
        let solved = solve(|cs| {
            let wires = inputs.iter().map(|x| FpVar::new_witness(cs.clone(), || Ok(*x))).collect::<Result<Vec<_>, _>>()?;
            hash_variables(&wires)
        });
        prop_assert_eq!(solved.result.value().unwrap(), native);
        prop_assert_eq!(solved.unsatisfied(), None);
        // The constraints determine every wire that the circuit adds: no wire can have another value.
        for wire in 1 + inputs.len()..solved.wires.len() {
            prop_assert!(solved.unsatisfied_with(wire).is_some(), "wire {} is free", wire);
        }
    }
}
