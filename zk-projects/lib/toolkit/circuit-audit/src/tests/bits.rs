//! Decompositions into bits and digits, comparisons with r, and sums that replace bits.

use super::*;

#[test]
fn decomposition_into_at_most_253_bits_is_unique() {
    for count in [1, 8, 64, 253] {
        let mut circuit = Circuit::new(&[0], &[1]);
        let bits = circuit.bits(&wire(2), count);
        circuit.product(&wire(bits[0]), &wire(1));
        let report = circuit.audit();
        assert!(report.is_clean(), "{count} bits");
        assert_eq!(report.local_search, LocalSearch::NoneFound);
    }
}

#[test]
fn decomposition_into_254_bits_is_not_unique() {
    let mut circuit = Circuit::new(&[], &[77]);
    let bits = circuit.bits(&wire(1), 254);
    let report = circuit.audit();
    assert_eq!(free_wires(&report)[0], bits[0]);
    assert_eq!(finding_kinds(&report), [FindingKind::WideDecomposition]);
    let second = report.findings[0].second_witness();
    let other = BigUint::from(Fr::MODULUS) + 77_u8;
    let expected: Vec<Fr> = (0..254).map(|i| Fr::from(other.bit(i))).collect();
    assert_eq!(second.expect("there is one")[2..], expected);
}

#[test]
fn comparison_that_needs_254_bits_is_not_proved_unique() {
    // x < y for numbers of 253 bits: the bits of x + 2^253 - y, of which there are 254.
    let mut circuit = Circuit::new(&[], &[5, 9]);
    let power = Fr::from(2_u8).pow([253]);
    let difference = plus(&minus(&wire(1), &wire(2)), &vec![(0, power)]);
    circuit.bits(&difference, 254);
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::WideDecomposition]
    );
}

#[test]
fn digits_with_one_unconstrained_bit_have_a_second_witness() {
    let mut circuit = Circuit::new(&[], &[6]);
    let bits = circuit.bits(&wire(1), 3);
    for (boolean, bit) in bits.iter().enumerate() {
        assert!(free_wires(&circuit.without(boolean).audit()).contains(bit));
    }
    let sum = 3;
    assert_eq!(free_wires(&circuit.without(sum).audit()), bits);
}

#[test]
fn digits_with_overlapping_weights_are_not_unique() {
    for (weight, is_unique) in [(16, true), (15, false)] {
        let mut circuit = Circuit::new(&[7 + 3 * weight], &[]);
        let low = circuit.hint(Fr::from(7_u8));
        let high = circuit.hint(Fr::from(3_u8));
        circuit.bits(&wire(low), 4);
        circuit.bits(&wire(high), 4);
        let weight = i64::try_from(weight).expect("small");
        circuit.assert(
            plus(&wire(low), &times(weight, &wire(high))),
            one(),
            wire(1),
        );
        let report = circuit.audit();
        assert_eq!(
            report.verdict == Verdict::Deterministic,
            is_unique,
            "weight {weight}"
        );
    }
}

#[test]
fn digits_that_exceed_the_field_are_not_proved_unique() {
    for (high_bits, is_unique) in [(1, true), (2, false)] {
        let mut circuit = Circuit::new(&[7], &[]);
        let low = circuit.hint(Fr::from(7_u8));
        let high = circuit.hint(Fr::zero());
        circuit.bits(&wire(low), 252);
        circuit.bits(&wire(high), high_bits);
        let weight = Fr::from(2_u8).pow([252]);
        circuit.assert(plus(&wire(low), &vec![(high, weight)]), one(), wire(1));
        assert_eq!(
            circuit.audit().verdict == Verdict::Deterministic,
            is_unique,
            "{high_bits} more bits"
        );
    }
}

#[test]
fn carries_of_a_sum_are_unique() {
    // The sum of two numbers of 8 bits has 8 bits and a carry.
    let mut circuit = Circuit::new(&[200, 100], &[]);
    circuit.bits(&plus(&wire(1), &wire(2)), 9);
    assert!(circuit.audit().is_clean());
}

/// Constrains `bits` (lowest first) to represent a number below r.
fn below_r(circuit: &mut Circuit, bits: &[u32]) {
    let limit = BigUint::from(Fr::MODULUS) - 1_u8;
    let mut all = one();
    for (index, bit) in bits.iter().enumerate().rev() {
        if limit.bit(index as u64) {
            all = wire(circuit.product(&all, &wire(*bit)));
        } else {
            circuit.assert(all.clone(), wire(*bit), Vec::new());
        }
    }
}

#[test]
fn bit_decomposition_with_a_modulus_check_is_unique() {
    let mut circuit = Circuit::new(&[], &[77]);
    let bits = circuit.bits(&wire(1), 254);
    let comparison = circuit.rows.len();
    below_r(&mut circuit, &bits);
    assert!(circuit.audit().is_clean());

    // Remove one constraint of the comparison at a time, for a bit at which r - 1 has a 0. The
    // other constraints of the comparison only compute products.
    let limit = BigUint::from(Fr::MODULUS) - 1_u8;
    let lacking = (0..254)
        .rev()
        .filter(|bit| !limit.bit(*bit))
        .map(|bit| 253 - bit);
    for bit in lacking.step_by(25) {
        let row = comparison + usize::try_from(bit).expect("small");
        let report = circuit.without(row).audit();
        assert_ne!(report.verdict, Verdict::Deterministic, "without {row}");
        assert_eq!(report.gaps[0].rule, MissingRule::WideBits);
    }
}

#[test]
fn audit_recognises_a_bit_written_as_a_linear_combination() {
    // With `--O2`, circom replaces a bit by a sum of other wires. Here the middle one of five bits
    // is such a sum.
    let mut circuit = Circuit::new(&[19], &[]);
    let bits: Vec<u32> = [1_u8, 1, 0, 1]
        .iter()
        .map(|bit| circuit.bit(Fr::from(*bit)))
        .collect();
    let others: Sum = bits
        .iter()
        .copied()
        .zip([1, 2, 8, 16].map(Fr::from))
        .collect();
    let quarter = Fr::from(4_u8).inverse().expect("not zero");
    let middle: Sum = minus(&wire(1), &others)
        .iter()
        .map(|(w, k)| (*w, *k * quarter))
        .collect();
    circuit.assert(minus(&middle, &one()), middle, Vec::new());
    assert!(circuit.audit().is_clean());
    for bit in 0..=bits.len() {
        assert_eq!(circuit.without(bit).audit().decided, 0);
    }
}

#[test]
fn sum_that_is_a_bit_may_be_constant() {
    let mut circuit = Circuit::new(&[], &[1, 0, 1]);
    let sum = plus(&wire(1), &wire(2));
    for (input, value) in [(1, 1), (2, 0), (3, 1)] {
        circuit.assert(wire(input), one(), number(value));
    }
    circuit.assert(sum.clone(), minus(&sum, &one()), Vec::new());
    let result = circuit.product(&sum, &wire(3));
    circuit.assert(wire(result), one(), one());
    assert!(circuit.audit().is_clean());
}

#[test]
fn audit_recognises_a_bit_that_a_flag_can_force_to_zero() {
    // x (1 - all - x) = 0: if `all` is 1, x is 0; otherwise it is a bit.
    let mut circuit = Circuit::new(&[2], &[0]);
    circuit.make_bit(2);
    let bits: Vec<u32> = [0_u8, 1]
        .iter()
        .map(|bit| circuit.hint(Fr::from(*bit)))
        .collect();
    for bit in &bits {
        let allowed = minus(&minus(&one(), &wire(2)), &wire(*bit));
        circuit.assert(wire(*bit), allowed, Vec::new());
    }
    circuit.assert(weighted(&bits), one(), wire(1));
    assert!(circuit.audit().is_clean());
    assert_eq!(circuit.without(1).audit().decided, 0);
}
