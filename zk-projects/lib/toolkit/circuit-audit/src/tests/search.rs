//! Faults that show only for special inputs, the witness generator, and the time limit.

use std::time::Instant;

use super::*;

/// Adds a division whose result is used. Returns the inputs for which the audit finds it free.
fn zero_by_zero(mut circuit: Circuit, dividend: &Sum, divisor: &Sum) -> Vec<Fr> {
    let quotient = wire(circuit.quotient(dividend, divisor));
    circuit.product(&quotient, &quotient);
    let report = circuit.audit();
    assert!(free_wires(&report).contains(&quotient[0].0));
    let witness = report.findings[0].witness.as_ref().expect("it has one");
    witness[1..=(circuit.public + circuit.private) as usize].to_vec()
}

#[test]
fn inputs_that_solve_two_linear_equations_are_found() {
    let total = minus(&plus(&wire(1), &wire(2)), &number(700));
    let difference = minus(&minus(&wire(1), &wire(2)), &number(100));
    let inputs = zero_by_zero(Circuit::new(&[], &[5, 7]), &total, &difference);
    assert_eq!(inputs, [400, 300].map(Fr::from));
}

#[test]
fn root_of_a_fifth_power_is_found() {
    let mut circuit = Circuit::new(&[], &[5, 7]);
    let power = wire(circuit.fifth_power(&wire(1)));
    let divisor = minus(&power, &number(1234_i64.pow(5)));
    let inputs = zero_by_zero(circuit, &minus(&wire(2), &power), &divisor);
    assert_eq!(inputs, [1234, 1234_i64.pow(5)].map(Fr::from));
}

#[test]
fn public_hash_follows_the_special_inputs() {
    let mut circuit = Circuit::new(&[0], &[5, 7]);
    let hash = (0..6).fold(wire(2), |x, _| {
        wire(circuit.fifth_power(&plus(&x, &wire(3))))
    });
    circuit.values[1] = circuit.value(&hash);
    circuit.assert(hash, one(), wire(1));
    let [x, y] = [(2, 77), (3, 88)].map(|(input, root)| minus(&wire(input), &number(root)));
    assert_eq!(zero_by_zero(circuit, &x, &y)[1..], [77, 88].map(Fr::from));
}

#[test]
fn limbs_that_can_hold_more_than_the_modulus_are_found() {
    // For -1, the limbs are too small for x + r, so the audit must choose another input.
    let mut circuit = Circuit::new(&[], &[0]);
    circuit.values[1] = -Fr::one();
    let mut total = Sum::new();
    for limb in (0..2).rev() {
        let digit = (BigUint::from(-Fr::one()) >> (127 * limb)) % (BigUint::from(1_u8) << 127);
        let digit = wire(circuit.hint(Fr::from(digit)));
        circuit.bits(&digit, 127);
        let shifted = circuit.product(&total, &vec![(0, Fr::from(1_u128 << 127))]);
        total = plus(&wire(shifted), &digit);
    }
    circuit.assert(total, one(), wire(1));
    let report = circuit.audit();
    assert_eq!(finding_kinds(&report), [FindingKind::WideDecomposition]);
    assert!(report.findings[0].inputs.contains_key(&1));
}

#[test]
fn average_is_free_if_all_weights_are_zero() {
    let mut circuit = Circuit::new(&[], &[9; 13]);
    let weights: Sum = (2..14).flat_map(wire).collect();
    for (weight, _) in &weights {
        circuit.bits(&wire(*weight), 4);
    }
    let total = wire(circuit.product(&weights, &one()));
    assert_eq!(zero_by_zero(circuit, &wire(1), &total), [Fr::zero(); 13]);
}

#[test]
fn flag_is_set_that_passes_a_free_quotient_to_the_output() {
    let mut circuit = Circuit::new(&[0], &[6, 3, 0]);
    circuit.make_bit(4);
    let quotient = wire(circuit.quotient(&wire(2), &wire(3)));
    circuit.assert(quotient, wire(4), wire(1));
    assert!(free_wires(&with_output(&circuit)).contains(&1));
}

/// Makes the first public input the hash of a packed number, and returns the kinds of findings.
fn with_hash(mut circuit: Circuit, packed: &Sum) -> Vec<FindingKind> {
    let packed = wire(circuit.product(packed, &one()));
    let hash = wire(circuit.fifth_power(&packed));
    circuit.values[1] = circuit.value(&hash);
    circuit.assert(hash, one(), wire(1));
    finding_kinds(&circuit.audit())
}

fn packing(is_reported: bool) -> Vec<FindingKind> {
    Vec::from_iter(is_reported.then_some(FindingKind::UnboundedPacking))
}

#[test]
fn packed_inputs_need_range_checks() {
    for (bits, is_reported) in [(None, true), (Some(9), true), (Some(8), false)] {
        for is_masked in [false, true] {
            let mut circuit = Circuit::new(&[0], &[70, 82, 1]);
            circuit.make_bit(4);
            let mask = if is_masked { wire(4) } else { one() };
            let [low, high] = [2, 3].map(|input| {
                if let Some(bits) = bits {
                    circuit.bits(&wire(input), bits);
                }
                wire(circuit.product(&mask, &wire(input)))
            });
            assert_eq!(
                with_hash(circuit, &plus(&low, &times(256, &high))),
                packing(is_reported)
            );
        }
    }
}

/// Adds a private input that must be the preimage of a hash, so that the audit finds no witness.
fn without_witness(mut circuit: Circuit, secret: u32) -> Report {
    let round = |x: Sum, k| plus(&wire(circuit.fifth_power(&x)), &number(k));
    let hash = (100..104).fold(wire(secret), round);
    circuit.assert(hash.clone(), one(), vec![(0, circuit.value(&hash))]);
    let report = audit(&circuit.r1cs(), &AuditOptions::default(), None).unwrap();
    assert_eq!(report.local_search, LocalSearch::NotTried);
    report
}

#[test]
fn packed_bytes_are_suspected_without_a_witness() {
    for is_checked in [false, true] {
        let mut circuit = Circuit::new(&[], &[70, 82, 123_456]);
        circuit.fifth_power(&plus(&wire(1), &times(256, &wire(2))));
        if is_checked {
            circuit.bits(&wire(1), 8);
        }
        assert_eq!(
            finding_kinds(&without_witness(circuit, 3)),
            packing(!is_checked)
        );
    }
}

#[test]
fn wide_decomposition_is_suspected_without_a_witness() {
    for (bits, expected) in [(254, vec![Certainty::Suspicion]), (253, vec![])] {
        let mut circuit = Circuit::new(&[], &[70, 123_456]);
        circuit.bits(&wire(1), bits);
        let report = without_witness(circuit, 2);
        assert_eq!(
            Vec::from_iter(report.findings.iter().map(|it| it.certainty)),
            expected
        );
    }
}

#[test]
fn carry_moves_between_limbs_without_range_checks() {
    // The limbs are only hashed together, so the solver cannot compute one from the other.
    let mut circuit = Circuit::new(&[], &[3]);
    let [low, high] = [170_u8, 60].map(|value| circuit.hint(Fr::from(value)));
    circuit.bits(&wire(high), 8);
    // With these products, the audit takes the limbs as the hints, and not a wire of the hash.
    circuit.product(&wire(low), &wire(1));
    circuit.product(&wire(high), &wire(1));
    let packed = plus(&wire(low), &times(256, &wire(high)));
    let round = |x: Sum, _| plus(&wire(circuit.fifth_power(&x)), &packed);
    let hash = (0..4).fold(plus(&packed, &wire(1)), round);
    circuit.assert(hash.clone(), one(), vec![(0, circuit.value(&hash))]);
    assert!(free_wires(&circuit.audit()).contains(&low));
}

#[test]
fn any_base_with_three_digits_is_a_packing() {
    for (third, is_reported) in [(3600, true), (1234, false)] {
        let packed = [wire(2), times(60, &wire(3)), times(third, &wire(4))].concat();
        assert_eq!(
            with_hash(Circuit::new(&[0], &[5, 6, 7]), &packed),
            packing(is_reported)
        );
    }
}

#[test]
fn only_a_private_digit_needs_a_range_check() {
    for (low, high, is_reported) in [(3, 2, true), (2, 3, false)] {
        let packed = plus(&wire(low), &times(256, &wire(high)));
        assert_eq!(
            with_hash(Circuit::new(&[0, 5], &[6]), &packed),
            packing(is_reported)
        );
    }
}

#[test]
fn checked_digit_below_a_public_one_is_not_reported() {
    let mut circuit = Circuit::new(&[0, 5], &[6]);
    circuit.bits(&wire(3), 8);
    assert_eq!(
        with_hash(circuit, &plus(&wire(3), &times(256, &wire(2)))),
        []
    );
}

#[test]
fn packed_byte_needs_a_range_check_although_it_is_an_output() {
    for (base, is_reported) in [(256, true), (16, false), (65536, false)] {
        let mut circuit = Circuit::new(&[70], &[70, 82]);
        circuit.assert(wire(2), one(), wire(1));
        circuit.fifth_power(&plus(&wire(2), &times(base, &wire(3))));
        assert_eq!(finding_kinds(&with_output(&circuit)), packing(is_reported));
    }
}

#[test]
fn packed_digits_must_fit_into_the_field() {
    for (bits, is_reported) in [(127, true), (126, false)] {
        let mut circuit = Circuit::new(&[0], &[70, 82]);
        circuit.bits(&wire(2), 127);
        circuit.bits(&wire(3), bits);
        let packed = vec![(2, Fr::one()), (3, Fr::from(1_u128 << 127))];
        assert_eq!(with_hash(circuit, &packed), packing(is_reported));
    }
}

/// Returns a circuit that squares a byte.
fn square_of_byte(byte: Fr) -> Circuit {
    let mut circuit = Circuit::new(&[], &[0]);
    circuit.values[1] = byte;
    circuit.bits(&wire(1), 8);
    circuit.product(&wire(1), &wire(1));
    circuit
}

/// Audits [`square_of_byte`] with a program that accepts the numbers below `limit`.
fn with_program(limit: u16) -> Vec<(FindingKind, Fr)> {
    let program = |inputs: &[Fr]| match inputs[0] {
        byte if byte < Fr::from(limit) => Answer::Witness(square_of_byte(byte).values),
        _ => Answer::Refused("too large".to_owned()),
    };
    let environment = Environment {
        program: Some(&program),
        ..Environment::default()
    };
    let r1cs = square_of_byte(Fr::one()).r1cs();
    let report = audit_in(&environment, &r1cs, &AuditOptions::default(), None).unwrap();
    report
        .findings
        .iter()
        .map(|it| (it.kind, it.inputs[&1]))
        .collect()
}

#[test]
fn program_must_accept_what_the_constraints_accept() {
    assert_eq!(with_program(256), []);
    assert_eq!(
        with_program(255),
        [(FindingKind::ProgramRefuses, Fr::from(255))]
    );
    assert_eq!(
        with_program(257),
        [(FindingKind::Overconstrained, Fr::from(256))]
    );
}

#[test]
fn audit_without_time_reports_that_it_is_incomplete() {
    let environment = Environment {
        deadline: Some(Instant::now()),
        ..Environment::default()
    };
    let Circuit { values, .. } = square_of_byte(Fr::one());
    for witness in [None, Some(values.as_slice())] {
        let r1cs = square_of_byte(Fr::one()).r1cs();
        let report = audit_in(&environment, &r1cs, &AuditOptions::default(), witness).unwrap();
        assert!(report.timed_out && report.to_string().contains("INCOMPLETE"));
        assert_eq!(
            (undecided_wires(&report).len(), finding_kinds(&report)),
            (9, vec![])
        );
    }
}
