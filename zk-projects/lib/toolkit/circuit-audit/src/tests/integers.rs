//! Comparisons, divisions and roots of integers.

use super::ProductForm::{Inline, OwnWire};
use super::*;

/// Adds circomlib's `LessThan(bits)`, and returns its result.
pub(super) fn less_than(circuit: &mut Circuit, x: &Sum, y: &Sum, bits: u8) -> u32 {
    let offset = vec![(0, Fr::from(2_u8).pow([u64::from(bits)]))];
    let number = circuit.product(&minus(&plus(x, &offset), y), &one());
    let bits = circuit.bits(&wire(number), usize::from(bits) + 1);
    circuit.product(&minus(&one(), &wire(bits[bits.len() - 1])), &one())
}

pub(super) fn assert_less(circuit: &mut Circuit, x: &Sum, y: &Sum, bits: u8) {
    let is_less = less_than(circuit, x, y, bits);
    circuit.assert(wire(is_less), one(), one());
}

/// Returns a circuit for 1000 / 7 with the quotient in wire 3 and the remainder in wire 4. It
/// accepts remainders below `divisor + slack`.
fn division(divisor: &Sum, quotient_bits: usize, slack: i64, form: ProductForm) -> Circuit {
    let mut circuit = Circuit::new(&[1000, 7], &[]);
    let [quotient, rest] = [142_u8, 6].map(|value| wire(circuit.hint(Fr::from(value))));
    if form == Inline {
        circuit.assert(quotient.clone(), divisor.clone(), minus(&wire(1), &rest));
    } else {
        let product = wire(circuit.product(&quotient, divisor));
        circuit.assert(plus(&product, &rest), one(), wire(1));
    }
    circuit.bits(&quotient, quotient_bits);
    circuit.bits(&rest, 8);
    circuit.bits(&wire(2), 8);
    assert_less(&mut circuit, &rest, &plus(divisor, &number(slack)), 9);
    circuit
}

#[test]
fn division_is_unique_only_if_the_remainder_is_less_than_the_divisor() {
    for form in [Inline, OwnWire] {
        assert!(division(&wire(2), 16, 0, form).audit().is_clean());
        assert!(free_wires(&division(&wire(2), 16, 1, form).audit()).contains(&3));
    }
    assert!(division(&number(7), 16, 0, Inline).audit().is_clean());
    assert!(free_wires(&division(&number(7), 16, 1, Inline).audit()).contains(&3));
}

#[test]
fn division_whose_product_can_overflow_is_not_proved_unique() {
    assert!(division(&wire(2), 245, 0, Inline).audit().is_clean());
    let report = division(&wire(2), 246, 0, Inline).audit();
    assert_eq!(report.gaps[0].rule, MissingRule::Remainder);
}

#[test]
fn second_quotient_is_shown_and_satisfies_the_constraints() {
    assert!(free_wires(&division(&wire(2), 16, 100, Inline).audit()).contains(&3));
    let mut circuit = Circuit::new(&[1000, 7], &[]);
    let [quotient, rest] = [142_u8, 6].map(|value| wire(circuit.hint(Fr::from(value))));
    circuit.assert(quotient, wire(2), minus(&wire(1), &rest));
    let scope = AuditOptions {
        names: BTreeMap::from([(3, "main.quotient".into()), (4, "main.rest".into())]),
        ..AuditOptions::default()
    };
    assert_documented(&circuit.audit_with(&scope));
}

#[test]
fn square_root_is_unique_only_below_half_the_modulus() {
    for (bits, is_unique) in [(252, true), (253, false)] {
        let mut circuit = Circuit::new(&[25], &[]);
        let root = circuit.hint(Fr::from(5_u8));
        circuit.assert(wire(root), wire(root), wire(1));
        circuit.bits(&wire(root), bits);
        assert_eq!(circuit.audit().is_clean(), is_unique, "{bits} bits");
    }
}

#[test]
fn comparison_of_a_private_input_without_a_range_is_reported() {
    let mut circuit = Circuit::new(&[9], &[5]);
    assert_less(&mut circuit, &wire(2), &wire(1), 8);
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::UnboundedComparison]);
    assert_eq!(report.findings[0].changes[0].to, -Fr::one());
    circuit.bits(&wire(2), 8);
    assert!(circuit.audit().is_clean());
}

#[test]
fn comparison_with_half_of_the_range_is_no_range_check() {
    let mut circuit = Circuit::new(&[], &[5]);
    assert_less(&mut circuit, &wire(1), &number(128), 8);
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::UnboundedComparison]
    );
}

#[test]
fn comparison_of_a_product_without_a_range_is_reported() {
    let mut circuit = Circuit::new(&[90], &[5, 7]);
    let total = circuit.product(&wire(2), &wire(3));
    circuit.bits(&wire(1), 16);
    // circom's order: a copy is copied before it gets its value.
    let [first, second] = [(); 2].map(|()| wire(circuit.hint(Fr::from(35_u8))));
    circuit.assert(first.clone(), one(), second.clone());
    circuit.assert(first, one(), wire(total));
    assert_less(&mut circuit, &second, &wire(1), 16);
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::UnboundedComparison]);
    assert_eq!(
        report.findings[0].second_witness().unwrap()[total as usize],
        -Fr::one()
    );
    circuit.bits(&wire(2), 8);
    circuit.bits(&wire(3), 8);
    assert!(circuit.audit().is_clean());
}

#[test]
fn check_that_a_result_is_a_bit_does_not_use_it() {
    let mut circuit = Circuit::new(&[], &[7]);
    circuit.bits(&wire(1), 8);
    let results = [18, 3].map(|limit| less_than(&mut circuit, &wire(1), &number(limit), 8));
    results
        .into_iter()
        .for_each(|result| circuit.make_bit(result));
    let [x, y] = results.map(wire);
    let both = circuit.product(&x, &y);
    circuit.make_bit(both);
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::IgnoredComparison; 2]
    );
    // This check says that not both are true.
    let count = circuit.product(&plus(&x, &y), &one());
    circuit.make_bit(count);
    assert!(circuit.audit().is_clean());
}

#[test]
fn only_bit_that_is_passed_on_must_be_used() {
    let mut circuit = Circuit::new(&[], &[7]);
    circuit.bits(&wire(1), 8);
    let bits = circuit.bits(&plus(&wire(1), &number(100)), 10);
    for bit in &bits {
        circuit.product(&wire(*bit), &one());
    }
    assert!(circuit.audit().is_clean());
    let result = circuit.product(&wire(bits[8]), &one());
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::IgnoredComparison]
    );
    circuit.consume(&wire(result));
    assert!(circuit.audit().is_clean());
}

#[test]
fn range_checks_with_an_offset_are_not_reported() {
    let mut circuit = Circuit::new(&[], &[20, 20]);
    assert_less(&mut circuit, &number(17), &wire(1), 8);
    circuit.bits(&plus(&wire(2), &number(128)), 8);
    assert!(circuit.audit().is_clean());
}

#[test]
fn comparison_whose_result_is_unused_is_reported() {
    let mut circuit = Circuit::new(&[], &[7]);
    circuit.bits(&wire(1), 8);
    let is_less = less_than(&mut circuit, &wire(1), &number(18), 8);
    let (_, is_zero) = circuit.is_zero(&wire(1));
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::IgnoredComparison; 2]);
    assert_eq!(report.findings[0].wires, [is_less]);
    let both = circuit.product(&wire(is_less), &wire(is_zero));
    assert_eq!(
        finding_kinds(&circuit.audit()),
        [FindingKind::IgnoredComparison; 2]
    );
    circuit.consume(&wire(both));
    assert!(circuit.audit().is_clean());
}

#[test]
fn zero_test_that_selects_padding_is_not_reported() {
    let mut circuit = Circuit::new(&[], &[7]);
    let (_, is_zero) = circuit.is_zero(&wire(1));
    let padding = circuit.product(&number(0), &one());
    circuit.product(&wire(is_zero), &wire(padding));
    assert!(circuit.audit().is_clean());
}

/// Adds circomlib's comparison `CompConstant(limit)`, and returns its result.
fn is_above(circuit: &mut Circuit, bits: &[u32], limit: &BigUint) -> u32 {
    let mut total = Sum::new();
    for (i, pair) in (0..).zip(bits.chunks(2)) {
        let less = Fr::from(2_u8).pow([i]);
        let greater = Fr::from(2_u8).pow([128]) - less;
        let of_limit = u8::from(limit.bit(2 * i)) + 2 * u8::from(limit.bit(2 * i + 1));
        let [none, low, high, both] = [0, 1, 2, 3].map(|value: u8| match value.cmp(&of_limit) {
            std::cmp::Ordering::Less => less,
            std::cmp::Ordering::Equal => Fr::zero(),
            std::cmp::Ordering::Greater => greater,
        });
        let linear = vec![(0, none), (pair[0], low - none), (pair[1], high - none)];
        let factor = vec![(pair[0], both - high - low + none)];
        let product = circuit.value(&factor) * circuit.value(&wire(pair[1]));
        let part = wire(circuit.hint(product + circuit.value(&linear)));
        circuit.assert(factor, wire(pair[1]), minus(&part, &linear));
        total.extend(part);
    }
    let total = circuit.product(&total, &one());
    circuit.bits(&wire(total), 135)[127]
}

/// Returns 254 bits of 77 that must not be above `limit`.
fn at_most(limit: &BigUint) -> Circuit {
    let mut circuit = Circuit::new(&[], &[77]);
    let bits = circuit.bits(&wire(1), 254);
    let result = is_above(&mut circuit, &bits, limit);
    circuit.assert(wire(result), one(), Sum::new());
    circuit
}

#[test]
fn comparison_by_a_sum_makes_254_bits_unique_only_below_the_modulus() {
    let modulus = BigUint::from(Fr::MODULUS);
    let strict = at_most(&(&modulus - 1_u8));
    assert!(strict.audit().is_clean());
    let report = at_most(&modulus).audit();
    assert_eq!(report.findings[0].inputs[&1], Fr::zero());
    for loose in [
        at_most(&(modulus + 77_u8)),
        strict.without(strict.rows.len() - 1),
    ] {
        assert_eq!(
            finding_kinds(&loose.audit()),
            [FindingKind::WideDecomposition]
        );
    }
}

#[test]
fn sign_makes_a_square_root_unique() {
    let modulus = BigUint::from(Fr::MODULUS);
    for (limit, is_unique) in [(0_u8, true), (1, false), (2, false)] {
        let mut circuit = Circuit::new(&[25, 0], &[]);
        let root = wire(circuit.hint(Fr::from(5_u8)));
        circuit.assert(root.clone(), root.clone(), wire(1));
        let bits = circuit.bits(&root, 254);
        let is_too_large = is_above(&mut circuit, &bits, &(&modulus - 1_u8));
        circuit.assert(wire(is_too_large), one(), Sum::new());
        let half = &modulus / 2_u8;
        let limits = [half.clone(), &half - 1_u8, half + 1_u8];
        let sign = is_above(&mut circuit, &bits, &limits[usize::from(limit)]);
        circuit.assert(wire(sign), one(), wire(2));
        assert_eq!(circuit.audit().is_clean(), is_unique, "limit {limit}");
    }
}

#[test]
fn range_checks_with_an_offset_make_signed_digits_unique() {
    for (bits, is_unique) in [(4, true), (5, false)] {
        let mut circuit = Circuit::new(&[35], &[]);
        let [low, high] = [3_u8, 2].map(|value| wire(circuit.hint(Fr::from(value))));
        circuit.assert(plus(&low, &times(16, &high)), one(), wire(1));
        circuit.bits(&plus(&low, &number(5)), bits);
        circuit.bits(&plus(&high, &number(100)), 8);
        assert_eq!(circuit.audit().is_clean(), is_unique);
    }
}

#[test]
fn comparison_guards_a_division_only_if_it_is_strict() {
    for (slack, is_unique) in [(0, true), (1, false)] {
        let mut circuit = Circuit::new(&[3, 9, 12], &[]);
        circuit.bits(&wire(1), 8);
        circuit.bits(&wire(2), 8);
        assert_less(&mut circuit, &wire(1), &plus(&wire(2), &number(slack)), 9);
        let quotient = circuit.quotient(&wire(3), &minus(&wire(2), &wire(1)));
        circuit.fifth_power(&wire(quotient));
        assert_eq!(circuit.audit().is_clean(), is_unique);
    }
}
