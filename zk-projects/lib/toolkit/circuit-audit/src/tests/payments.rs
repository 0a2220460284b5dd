//! Amounts that wrap around, hashes that nothing checks, two secrets for one key, and challenges.

use super::integers::assert_less;
use super::*;
use crate::FindingKind::{
    ChosenChallenge, SecondSecret, UnboundedComparison, UncheckedHash, WrappingAmount,
};
use crate::uniqueness::curve::ORDER;

/// Adds three rounds of `x^5`, which stand for a hash. As in circom, the input has its own wire.
fn hash(circuit: &mut Circuit, input: &Sum) -> Sum {
    let input = wire(circuit.product(input, &one()));
    (1..4).fold(input, |x, k| {
        wire(circuit.fifth_power(&plus(&x, &number(k))))
    })
}

/// Asserts that an input equals the hash of a value, and gives the input this hash.
fn commit(circuit: &mut Circuit, value: &Sum, input: u32) {
    let digest = hash(circuit, value);
    circuit.values[input as usize] = circuit.value(&digest);
    circuit.assert(digest, one(), wire(input));
}

/// Returns the kind and the first wire of each finding.
fn found(circuit: &Circuit) -> Vec<(FindingKind, u32)> {
    let findings = circuit.audit().findings;
    findings.iter().map(|it| (it.kind, it.wires[0])).collect()
}

#[test]
fn change_needs_a_check_that_covers_all_payments() {
    let mut circuit = Circuit::new(&[0], &[10, 3, 1]);
    let [value, paid, fee] = [2, 3, 4].map(wire);
    for amount in [&value, &paid, &fee] {
        circuit.bits(amount, 16);
    }
    let total = plus(&paid, &fee);
    commit(&mut circuit, &minus(&value, &total), 1);
    assert_eq!(finding_kinds(&circuit.audit()), [WrappingAmount]);

    assert_less(&mut circuit, &paid, &value, 17);
    assert_eq!(finding_kinds(&circuit.audit()), [WrappingAmount]);
    assert_less(&mut circuit, &total, &value, 17);
    assert!(circuit.audit().is_clean());
}

#[test]
fn each_subtraction_of_an_amount_is_a_finding() {
    let mut circuit = Circuit::new(&[0, 0], &[10, 20, 3]);
    let paid = 5;
    commit(&mut circuit, &minus(&wire(3), &wire(paid)), 1);
    commit(&mut circuit, &minus(&wire(4), &wire(paid)), 2);

    let mut findings = found(&circuit);
    findings.retain(|(_, wire)| *wire == paid);
    assert_eq!(findings, [(WrappingAmount, paid); 2]);
}

#[test]
fn each_part_of_a_note_needs_a_small_range() {
    for (bits, overflows) in [(16, false), (253, true)] {
        let mut circuit = Circuit::new(&[0, 0], &[10, 3, 7]);
        let [value, first, second] = [3, 4, 5];
        circuit.assert(plus(&wire(first), &wire(second)), one(), wire(value));
        commit(&mut circuit, &wire(first), 1);
        commit(&mut circuit, &wire(second), 2);
        circuit.bits(&wire(first), bits);
        assert_eq!(found(&circuit), [(WrappingAmount, second)]);

        circuit.bits(&wire(second), bits);
        assert_eq!(circuit.audit().is_clean(), !overflows);
    }
}

#[test]
fn compared_public_input_is_suspect_once_it_is_hashed() {
    let mut circuit = Circuit::new(&[3], &[]);
    assert_less(&mut circuit, &wire(1), &number(10), 8);
    let report = circuit.audit();
    assert!(report.is_clean() && report.notes[0].contains("verifier must check"));

    let digest = hash(&mut circuit, &wire(1));
    circuit.consume(&digest);
    assert_eq!(found(&circuit), [(UnboundedComparison, 1)]);
}

#[test]
fn given_witness_hides_no_finding() {
    let mut circuit = Circuit::new(&[0], &[3]);
    assert_less(&mut circuit, &wire(2), &number(10), 8);
    commit(&mut circuit, &wire(2), 1);
    assert_eq!(found(&circuit), [(UnboundedComparison, 2)]);
}

#[test]
fn hash_must_be_compared_with_more_than_a_free_input() {
    let mut circuit = Circuit::new(&[1], &[5, 0]);
    circuit.consume(&wire(1));
    commit(&mut circuit, &wire(2), 3);
    assert_eq!(finding_kinds(&circuit.audit()), [UncheckedHash]);
    circuit.consume(&wire(3));
    assert!(circuit.audit().is_clean());

    let (digest, _) = hash(&mut circuit, &wire(2))[0];
    assert_eq!(found(&circuit), [(UncheckedHash, digest)]);
}

#[test]
fn secret_of_a_key_must_be_less_than_the_order() {
    let mut circuit = Circuit::new(&[0, 0], &[5]);
    let secret = wire(3);
    let bits = circuit.bits(&secret, 251);
    let key = curves::public_key(&mut circuit, &bits);
    commit(&mut circuit, &key, 1);

    let mut harmless = circuit.clone();
    commit(&mut harmless, &times(2, &key), 2);
    assert_eq!(found(&harmless), []);

    commit(&mut circuit, &secret, 2);
    assert_eq!(found(&circuit), [(SecondSecret, 3)]);
    assert_less(&mut circuit, &secret, &vec![(0, ORDER)], 251);
    assert_eq!(found(&circuit), []);
}

#[test]
fn range_of_a_product_does_not_limit_its_factors() {
    let mut circuit = Circuit::new(&[7], &[3]);
    let cost = circuit.product(&wire(1), &wire(2));
    circuit.bits(&wire(cost), 64);
    circuit.bits(&wire(1), 32);
    assert_eq!(found(&circuit), [(WrappingAmount, 2)]);
    circuit.bits(&wire(2), 32);
    assert!(circuit.audit().is_clean());
}

#[test]
fn prover_must_not_be_able_to_disable_the_check_of_a_hash() {
    let mut circuit = Circuit::new(&[0], &[5, 1]);
    let [root, secret, enabled] = [1, 2, 3].map(wire);
    let digest = hash(&mut circuit, &secret);
    circuit.values[1] = circuit.value(&digest);
    circuit.assert(enabled.clone(), minus(&enabled, &one()), Vec::new());
    circuit.assert(enabled.clone(), minus(&digest, &root), Vec::new());
    assert_eq!(finding_kinds(&circuit.audit()), [UncheckedHash]);

    // With a second check for the other value, the prover must pass one of the two.
    circuit.assert(minus(&enabled, &one()), root, Vec::new());
    assert_eq!(found(&circuit), []);
}

#[test]
fn key_and_nullifier_must_use_the_same_bits_of_a_secret() {
    for (used, is_fault) in [(0..200, false), (0..192, true), (3..200, true)] {
        let mut circuit = Circuit::new(&[0, 0], &[13]);
        let bits = circuit.bits(&wire(3), 200);
        let weighted = used.map(|index| (bits[index], Fr::from(2).pow([index as u64])));
        commit(&mut circuit, &weighted.collect(), 1);
        commit(&mut circuit, &plus(&wire(3), &one()), 2);

        let expected = Vec::from_iter(is_fault.then_some((SecondSecret, 3)));
        assert_eq!(found(&circuit), expected);
    }
}

#[test]
fn point_that_compares_two_lists_must_be_bound() {
    type Step = fn(&mut Circuit, &Sum, &Sum, &Sum) -> Sum;
    let with_roots: Step =
        |circuit, total, point, x| wire(circuit.product(total, &minus(point, x)));
    let with_coefficients: Step =
        |circuit, total, point, x| plus(&wire(circuit.product(total, point)), x);

    for step in [with_roots, with_coefficients] {
        let mut circuit = Circuit::new(&[4, 5, 6, 4, 5, 6], &[9]);
        let point = wire(7);
        let [left, right] = [1..4, 4..7].map(|list| {
            list.fold(one(), |total, x| {
                step(&mut circuit, &total, &point, &wire(x))
            })
        });

        // A single polynomial states a fact about the point, such as that it is in a list.
        let mut single = circuit.clone();
        single.consume(&right);
        single.assert(left.clone(), one(), vec![(0, circuit.value(&left))]);
        assert!(!finding_kinds(&single.audit()).contains(&ChosenChallenge));

        circuit.assert(left, one(), right);
        assert!(found(&circuit).contains(&(ChosenChallenge, 7)));

        let digest = hash(&mut circuit, &point);
        circuit.consume(&digest);
        assert!(!finding_kinds(&circuit.audit()).contains(&ChosenChallenge));
    }
}
