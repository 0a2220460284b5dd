//! Wires that the audit must find unique, and wires that it must not find unique.

use super::*;

#[test]
fn products_and_powers_of_inputs_are_unique() {
    let mut circuit = Circuit::new(&[3], &[5]);
    let sum = plus(&plus(&wire(1), &times(7, &wire(2))), &number(11));
    let power = circuit.fifth_power(&sum);
    circuit.product(&wire(power), &wire(1));
    let report = circuit.audit();
    assert!(report.is_clean());
    assert_eq!(report.local_search, LocalSearch::NoneFound);
}

#[test]
fn assigned_but_unconstrained_signal_is_found() {
    let mut circuit = Circuit::new(&[3], &[5]);
    let square = circuit.product(&wire(1), &wire(2));
    let hint = circuit.hint(Fr::from(9_u8));
    circuit.product(&wire(hint), &wire(square));
    let report = circuit.audit();
    assert_eq!(free_wires(&report), [hint, hint + 1]);
    assert_eq!(finding_kinds(&report), [FindingKind::Underconstrained]);
    assert!(
        report.findings[0]
            .explanation
            .contains("satisfy every constraint")
    );
}

#[test]
fn a_quotient_is_unique_only_if_its_divisor_is_never_zero() {
    let mut circuit = Circuit::new(&[12, 3], &[]);
    let quotient = circuit.hint(Fr::from(4_u8));
    circuit.assert(wire(2), wire(quotient), wire(1));
    assert_eq!(undecided_wires(&circuit.audit()), [quotient]);

    let inverse = circuit.hint(Fr::from(3_u8).inverse().expect("not zero"));
    circuit.assert(wire(2), wire(inverse), one());
    assert!(circuit.audit().is_clean());
}

#[test]
fn quotient_of_zero_by_zero_is_not_unique() {
    let mut circuit = Circuit::new(&[0, 0], &[]);
    let quotient = circuit.hint(Fr::from(4_u8));
    circuit.assert(wire(2), wire(quotient), wire(1));
    assert_eq!(
        undecided_wires(&circuit.audit()),
        [quotient],
        "it has no effect"
    );
    let square = circuit.product(&wire(quotient), &wire(quotient));
    let report = circuit.audit();
    assert_eq!(free_wires(&report), [quotient, square]);
    assert!(
        report.findings[0]
            .explanation
            .contains("satisfy every constraint")
    );
}

#[test]
fn audit_accepts_a_correct_iszero_gadget() {
    for value in [0, 9] {
        let mut circuit = Circuit::new(&[value], &[]);
        let (inverse, out) = circuit.is_zero(&wire(1));
        circuit.consume(&wire(out));
        let report = circuit.audit();
        assert!(report.is_clean());
        assert_eq!(report.ignored_hints, BTreeSet::from([inverse]));
    }
}

#[test]
fn audit_reports_an_iszero_gadget_that_lacks_a_constraint() {
    let mut circuit = Circuit::new(&[9], &[]);
    let (inverse, out) = circuit.is_zero(&wire(1));
    assert_eq!(free_wires(&circuit.without(1).audit()), [inverse, out]);
}

#[test]
fn unconstrained_inverse_that_is_used_elsewhere_is_reported() {
    let mut circuit = Circuit::new(&[0], &[5]);
    let (inverse, _) = circuit.is_zero(&wire(1));
    let product = circuit.product(&wire(inverse), &wire(2));
    let report = circuit.audit();
    assert!(report.ignored_hints.is_empty());
    assert_eq!(free_wires(&report), [inverse, product]);
}

#[test]
fn index_determines_all_onehot_selectors() {
    let mut circuit = Circuit::new(&[2], &[10, 11, 12]);
    let set: Vec<u32> = (0..3)
        .map(|i| circuit.bit(Fr::from(u8::from(i == 2))))
        .collect();
    let sum = set.iter().flat_map(|s| wire(*s)).collect::<Sum>();
    circuit.assert(sum, one(), one());
    let index = plus(&wire(set[1]), &times(2, &wire(set[2])));
    circuit.assert(index, one(), wire(1));
    for (s, value) in set.iter().zip(2..) {
        circuit.product(&wire(*s), &wire(value));
    }
    assert!(circuit.audit().is_clean());
    let sum = 3;
    assert!(!circuit.without(sum).audit().is_clean());
}

#[test]
fn square_root_is_not_unique() {
    let mut circuit = Circuit::new(&[25], &[]);
    let root = circuit.hint(Fr::from(5_u8));
    circuit.assert(wire(root), wire(root), wire(1));
    let report = circuit.audit();
    assert_eq!(free_wires(&report), [root]);
    assert_eq!(report.findings[0].changes[0].to, -Fr::from(5_u8));
}

#[test]
fn second_root_is_shown_for_an_input_other_than_zero() {
    let mut circuit = Circuit::new(&[0], &[]);
    let root = circuit.hint(Fr::zero());
    circuit.assert(wire(root), wire(root), wire(1));
    let report = circuit.audit();
    assert_ne!(report.findings[0].inputs[&1], Fr::zero());
}

#[test]
fn index_determines_the_output_of_a_onehot_decoder() {
    let mut circuit = Circuit::new(&[1], &[]);
    let out: Vec<u32> = (0..3)
        .map(|i| circuit.hint(Fr::from(u8::from(i == 1))))
        .collect();
    for (wire_out, k) in out.iter().zip(0..) {
        circuit.assert(wire(*wire_out), minus(&wire(1), &number(k)), Vec::new());
    }
    let sum: Sum = out.iter().flat_map(|o| wire(*o)).collect();
    circuit.assert(sum, one(), one());
    assert!(circuit.audit().is_clean());
    for row in 0..4 {
        assert_ne!(
            circuit.without(row).audit().verdict,
            Verdict::Deterministic,
            "without {row}"
        );
    }
}

#[test]
fn product_of_polynomials_needs_a_point_for_each_coefficient() {
    let mut circuit = Circuit::new(&[], &[1, 2, 3, 4]);
    let product = [3_u8, 10, 8].map(|value| circuit.hint(Fr::from(value)));
    for x in 1..=3 {
        let at = |wires: &[u32]| {
            wires
                .iter()
                .rev()
                .fold(Sum::new(), |sum, w| plus(&times(x, &sum), &wire(*w)))
        };
        circuit.assert(at(&[1, 2]), at(&[3, 4]), at(&product));
    }
    assert!(circuit.audit().is_clean());
    assert_eq!(free_wires(&circuit.without(1).audit()), product);
}

#[test]
fn division_with_a_result_for_zero_is_unique() {
    let mut circuit = Circuit::new(&[12, 3], &[]);
    let (_, is_zero) = circuit.is_zero(&wire(2));
    let dividend = circuit.product(&wire(1), &minus(&one(), &wire(is_zero)));
    let quotient = circuit.quotient(&wire(dividend), &wire(2));
    circuit.fifth_power(&wire(quotient));
    assert!(free_wires(&circuit.audit()).contains(&quotient));
    circuit.assert(wire(quotient), wire(is_zero), Sum::new());
    assert!(circuit.audit().is_clean());
}
