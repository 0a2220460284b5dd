//! Second secrets, removed inputs, names, and the list of undecided places.

use super::*;
use proof::files::r1cs::Labels;

/// Divides the hashes of two wires. The audit cannot find inputs for which this is 0 / 0.
fn hard_quotient(circuit: &mut Circuit, dividend: u32, divisor: u32) -> u32 {
    let [dividend, divisor] = [dividend, divisor].map(|input| {
        let round = |x: Sum, k| plus(&wire(circuit.fifth_power(&x)), &number(k));
        (100..104).fold(wire(input), round)
    });
    circuit.quotient(&dividend, &divisor)
}

#[test]
fn secret_that_a_commitment_determines_only_up_to_its_sign_is_reported() {
    let mut circuit = Circuit::new(&[27, 9], &[3]);
    circuit.assert(wire(3), wire(3), wire(2));
    circuit.assert(wire(2), wire(3), wire(1));
    let report = with_output(&circuit);
    assert_eq!(finding_kinds(&report), [FindingKind::SecondSecret]);
    assert!(
        report
            .to_string()
            .contains("27 in one witness, -27 in the other")
    );
}

#[test]
fn sign_that_the_prover_may_choose_is_not_reported() {
    let mut circuit = Circuit::new(&[9, 9], &[1]);
    circuit.assert(wire(3), wire(3), one());
    circuit.assert(wire(2), wire(3), wire(1));
    assert!(with_output(&circuit).is_clean());
}

#[test]
fn second_witness_is_no_finding_if_the_compiler_removed_an_input() {
    let mut circuit = Circuit::new(&[3], &[]);
    let instead_of_input = circuit.hint(Fr::from(9_u8));
    circuit.product(&wire(instead_of_input), &wire(1));
    let report = circuit.audit_with(&AuditOptions {
        removed_inputs: 1,
        ..AuditOptions::default()
    });
    assert_eq!(
        (undecided_wires(&report), finding_kinds(&report)),
        (vec![2, 3], vec![])
    );
    assert!(report.notes[0].contains("A second witness exists"));
}

#[test]
fn each_removed_input_excuses_one_wire_without_constraints() {
    let mut circuit = Circuit::new(&[], &[]);
    let scope = AuditOptions {
        removed_inputs: 1,
        ..AuditOptions::default()
    };
    circuit.hint(Fr::one());
    assert_eq!(finding_kinds(&circuit.audit_with(&scope)), []);
    circuit.hint(Fr::one());
    assert_eq!(
        finding_kinds(&circuit.audit_with(&scope)),
        [FindingKind::UnusedWire]
    );
}

#[test]
fn unused_output_is_a_suspicion_if_inputs_were_removed() {
    let r1cs = R1cs {
        wires: 2,
        public_outputs: 1,
        ..R1cs::default()
    };
    let scope = AuditOptions {
        removed_inputs: 2,
        ..AuditOptions::default()
    };
    let report = audit(&r1cs, &scope, None).expect("well formed");
    assert_eq!(
        (undecided_wires(&report), finding_kinds(&report)),
        (vec![1], vec![FindingKind::RemovedInput])
    );
    assert!(report.to_string().contains("suspicion"));
}

#[test]
fn hint_is_not_reported_while_its_check_is_disabled() {
    let mut circuit = Circuit::new(&[0, 12, 3], &[]);
    circuit.make_bit(1);
    let quotient = wire(circuit.hint(Fr::from(4_u8)));
    let product = wire(circuit.product(&quotient, &wire(3)));
    circuit.assert(wire(1), minus(&product, &wire(2)), Sum::new());
    let report = circuit.audit();
    assert_eq!(
        (undecided_wires(&report).len(), finding_kinds(&report)),
        (2, vec![])
    );
}

#[test]
fn zero_test_of_an_undecided_value_is_not_reported() {
    let mut circuit = Circuit::new(&[0, 3], &[30, 40]);
    let quotient = hard_quotient(&mut circuit, 1, 2);
    let (_, is_zero) = circuit.is_zero(&wire(quotient));
    let chosen = circuit.product(&wire(is_zero), &minus(&wire(4), &wire(3)));
    circuit.consume(&plus(&wire(3), &wire(chosen)));
    assert_eq!(finding_kinds(&circuit.audit()), []);
}

#[test]
fn undecided_signals_are_listed_by_template_with_the_missing_rule() {
    let mut circuit = Circuit::new(&[12, 3], &[]);
    let first = hard_quotient(&mut circuit, 1, 2);
    let second = hard_quotient(&mut circuit, first, 1);
    circuit.quotient(&one(), &wire(second));
    let sym = format!(
        "9,-1,1,main.gone\n{first},{first},0,main.div[0].q\n{second},{second},0,main.div[1].q\n"
    );
    let report = |templates: &[&str]| {
        let templates = (0..).zip(templates.iter().map(ToString::to_string));
        circuit.audit_with(&AuditOptions {
            names: read_names(&sym, &Labels::identity(&circuit.r1cs())).expect("valid"),
            templates: crate::read_templates(&sym, &templates.collect()),
            ..AuditOptions::default()
        })
    };
    assert_documented(&report(&["Divide", "Main"]));
    let of_another_circuit = report(&["Other"]).to_string();
    assert!(of_another_circuit.contains("not proved in main.div[]:"));
}

#[test]
fn free_wire_does_not_hide_an_undecided_place() {
    let mut circuit = Circuit::new(&[12, 3], &[]);
    let quotient = hard_quotient(&mut circuit, 1, 2);
    let free = circuit.hint(Fr::one());
    let report = circuit.audit();
    assert_eq!(free_wires(&report), [free]);
    assert_eq!(
        Vec::from_iter(report.gaps.iter().map(|gap| gap.wire)),
        [Some(quotient)]
    );
    assert!(report.to_string().contains("not proved in the circuit"));
}

#[test]
fn names_of_another_circuit_are_refused() {
    let labels = Labels::identity(&Circuit::new(&[1], &[]).r1cs());
    let error = |sym| read_names(sym, &labels).expect_err("refused");
    assert_eq!(error("1,1,0,a\n2,2,0,b"), NamesError::OtherCircuit(2));
    assert_eq!(error("2,1,0,a"), NamesError::OtherCircuit(1));
    assert_eq!(error("pragma circom"), NamesError::Malformed(1));
}
