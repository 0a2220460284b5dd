//! Tests of bugs that the uniqueness analysis cannot detect.

use super::*;

/// The values that the constraints allow for a selector.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Selector {
    Bit,
    Unconstrained,
}

/// Audits a circuit with the selection `out = left + selector * (right - left)`.
fn choice(selector: Selector, form: ProductForm) -> Report {
    let mut circuit = Circuit::new(&[], &[1, 30, 40]);
    if selector == Selector::Bit {
        circuit.make_bit(1);
    }
    let difference = minus(&wire(3), &wire(2));
    if form == ProductForm::Inline {
        let out = circuit.hint(Fr::from(40_u8));
        circuit.assert(wire(1), difference, minus(&wire(out), &wire(2)));
    } else {
        let product = circuit.product(&wire(1), &difference);
        let out = plus(&wire(2), &wire(product));
        circuit.fifth_power(&plus(&out, &number(3)));
    }
    circuit.audit()
}

#[test]
fn selector_without_a_bit_constraint_is_reported() {
    for form in [ProductForm::Inline, ProductForm::OwnWire] {
        assert!(choice(Selector::Bit, form).is_clean());
        let report = choice(Selector::Unconstrained, form);
        assert_eq!(finding_kinds(&report), [FindingKind::SelectorNotBoolean]);
        assert_eq!(report.findings[0].wires, [1]);
    }
}

#[test]
fn selector_that_weights_two_values_must_be_a_bit() {
    for adds_in_product in [true, false] {
        let mut circuit = Circuit::new(&[], &[1, 30, 40]);
        let first = wire(circuit.product(&wire(1), &wire(2)));
        let other = minus(&one(), &wire(1));
        if adds_in_product {
            let out = wire(circuit.hint(Fr::from(30_u8)));
            circuit.assert(other, wire(3), minus(&out, &first));
        } else {
            let second = wire(circuit.product(&other, &wire(3)));
            assert!(circuit.audit().is_clean(), "the products are not added");
            circuit.fifth_power(&plus(&first, &second));
        }
        assert_eq!(
            finding_kinds(&circuit.audit()),
            [FindingKind::SelectorNotBoolean]
        );
        circuit.make_bit(1);
        assert!(circuit.audit().is_clean());
    }
}

/// With `--O0`, circom copies each signal that it passes to a component.
#[test]
fn copied_selector_without_a_bit_constraint_is_reported() {
    let mut circuit = Circuit::new(&[], &[1, 30, 40]);
    let copy = circuit.hint(Fr::from(1_u8));
    circuit.assert(wire(1), one(), wire(copy));
    let out = circuit.hint(Fr::from(40_u8));
    let difference = minus(&wire(3), &wire(2));
    circuit.assert(wire(copy), difference, minus(&wire(out), &wire(2)));
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::SelectorNotBoolean]
    );
    circuit.make_bit(copy);
    assert!(circuit.audit().is_clean());
}

#[test]
fn audit_reports_a_onehot_selector_that_is_not_boolean() {
    let mut circuit = Circuit::new(&[], &[1, 0, 30, 40]);
    circuit.assert(plus(&wire(1), &wire(2)), one(), one());
    circuit.product(&wire(1), &wire(3));
    circuit.product(&wire(2), &wire(4));
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::SelectorNotBoolean; 2]);
    circuit.make_bit(1);
    circuit.make_bit(2);
    assert!(circuit.audit().is_clean());
}

#[test]
fn onehot_selector_that_follows_an_index_is_not_reported() {
    let mut circuit = Circuit::new(&[], &[1, 0, 30, 40, 0]);
    circuit.assert(plus(&wire(1), &wire(2)), one(), one());
    for (selector, index) in [(1, 0), (2, 1)] {
        circuit.product(&wire(selector), &wire(selector + 2));
        circuit.assert(wire(selector), minus(&wire(5), &number(index)), number(0));
    }
    assert!(circuit.audit().is_clean());
}

#[test]
fn selector_that_is_a_root_of_a_polynomial_is_not_reported() {
    let mut circuit = Circuit::new(&[], &[1, 30, 40]);
    let out = circuit.hint(Fr::from(40_u8));
    circuit.assert(
        wire(1),
        minus(&wire(3), &wire(2)),
        minus(&wire(out), &wire(2)),
    );
    let partial = circuit.product(&wire(1), &minus(&wire(1), &one()));
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::SelectorNotBoolean]
    );
    circuit.assert(wire(partial), minus(&wire(1), &number(2)), number(0));
    assert!(circuit.audit().is_clean());
}

#[test]
fn polynomial_with_the_roots_0_and_1_is_not_a_selection() {
    let mut circuit = Circuit::new(&[], &[3, 4]);
    let product = circuit.product(&wire(1), &wire(2));
    circuit.product(&wire(product), &minus(&wire(1), &one()));
    assert!(circuit.audit().is_clean());
}

#[test]
fn product_of_inputs_is_not_reported_as_a_selection() {
    let mut circuit = Circuit::new(&[], &[3, 4, 5]);
    let product = circuit.product(&wire(1), &plus(&wire(2), &wire(3)));
    circuit.product(&plus(&wire(product), &wire(2)), &wire(3));
    assert!(circuit.audit().is_clean());
}

#[test]
fn unused_public_input_is_found() {
    let mut circuit = Circuit::new(&[3, 8], &[5]);
    circuit.product(&wire(1), &wire(3));
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::UnusedPublicInput]);
    assert_eq!(report.findings[0].wires, [2]);

    circuit.assert(wire(2), one(), wire(2));
    let found = finding_kinds(&circuit.audit());
    let expected = [FindingKind::UnusedPublicInput];
    assert_eq!(found, expected, "x = x does not constrain x");

    circuit.rows.pop();
    circuit.product(&wire(2), &wire(2));
    assert!(circuit.audit().is_clean());
}

#[test]
fn public_input_of_a_check_that_a_constant_disables_is_unused() {
    for (enabled, expected) in [(0, vec![FindingKind::UnusedPublicInput]), (1, vec![])] {
        let mut circuit = Circuit::new(&[25], &[5]);
        let square = wire(circuit.product(&wire(2), &wire(2)));
        let enabled = wire(circuit.product(&number(enabled), &one()));
        let copy = wire(circuit.product(&wire(1), &one()));
        circuit.assert(enabled, minus(&square, &copy), Vec::new());
        assert_eq!(finding_kinds(&circuit.audit()), expected);
    }
}

#[test]
fn wire_without_constraints_is_found() {
    let mut circuit = Circuit::new(&[3], &[5]);
    circuit.product(&wire(1), &wire(2));
    let unused = circuit.hint(Fr::from(1_u8));
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::UnusedWire]);
    assert_eq!(free_wires(&report), [unused]);
}

#[test]
fn declared_input_range_that_is_not_enforced_is_reported() {
    let mut circuit = Circuit::new(&[200], &[]);
    circuit.product(&wire(1), &wire(1));
    let scope = |bits| AuditOptions {
        ranges: BTreeMap::from([(1, bits)]),
        ..AuditOptions::default()
    };
    assert_eq!(
        finding_kinds(&circuit.audit_with(&scope(8))),
        [FindingKind::RangeNotEnforced]
    );
    circuit.bits(&wire(1), 8);
    assert!(circuit.audit_with(&scope(8)).is_clean());
    assert_eq!(
        finding_kinds(&circuit.audit_with(&scope(7))),
        [FindingKind::RangeNotEnforced]
    );
}

#[test]
fn a_constraint_that_repeats_another_is_noted() {
    let mut circuit = Circuit::new(&[3], &[5]);
    let product = circuit.product(&wire(1), &wire(2));
    circuit.assert(
        times(2, &wire(2)),
        times(3, &wire(1)),
        times(6, &wire(product)),
    );
    let report = circuit.audit();
    assert!(report.is_clean());
    assert!(report.notes[0].ends_with("repeat an earlier one: 1"));
}

#[test]
fn a_constraint_that_never_holds_is_found() {
    let mut circuit = Circuit::new(&[3], &[5]);
    circuit.product(&wire(1), &wire(2));
    circuit.assert(number(2), number(3), number(7));
    let report = audit(&circuit.r1cs(), &AuditOptions::default(), None).expect("well formed");
    assert_eq!(finding_kinds(&report), [FindingKind::ConstantConstraint]);
}

#[test]
fn underconstrained_public_input_is_not_listed_as_computed() {
    let mut circuit = Circuit::new(&[0], &[5]);
    let power = circuit.fifth_power(&wire(2));
    circuit.values[1] = circuit.values[power as usize];
    circuit.assert(wire(power), one(), wire(1));
    assert_eq!(circuit.audit().computed, BTreeSet::from([1]));
    // The fourth power is not constrained. It is unique for a given fifth power, so only the list
    // `computed` in the report shows the fault.
    let report = circuit.without(1).audit();
    assert!(report.is_clean());
    assert_eq!(report.computed, BTreeSet::new());
}

#[test]
fn declared_range_does_not_replace_a_bit_constraint() {
    let mut circuit = Circuit::new(&[1], &[30, 40]);
    circuit.make_bit(1);
    let out = circuit.hint(Fr::from(40_u8));
    let difference = minus(&wire(3), &wire(2));
    circuit.assert(wire(1), difference, minus(&wire(out), &wire(2)));
    let scope = AuditOptions {
        ranges: BTreeMap::from([(1, 8)]),
        ..AuditOptions::default()
    };
    assert!(circuit.audit_with(&scope).is_clean());
    assert_eq!(
        finding_kinds(&circuit.without(0).audit_with(&scope)),
        [
            FindingKind::SelectorNotBoolean,
            FindingKind::RangeNotEnforced
        ]
    );
}
