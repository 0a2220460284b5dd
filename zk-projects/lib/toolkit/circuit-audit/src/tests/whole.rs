//! Tests of complete audits: public outputs of circom circuits, invalid constraint systems, the
//! report, and constraints that are missing.

use super::*;

#[test]
fn audit_distinguishes_circom_outputs_from_inputs() {
    let mut circuit = Circuit::new(&[35, 5], &[7]);
    circuit.assert(wire(2), wire(3), wire(1));
    let mut r1cs = circuit.r1cs();
    (r1cs.public_outputs, r1cs.public_inputs) = (1, 1);
    let report = audit(&r1cs, &AuditOptions::default(), Some(&circuit.values)).expect("sound");
    assert!(report.is_clean());
    r1cs.a = Matrix::default();
    r1cs.a.push_row([]);
    let report = audit(&r1cs, &AuditOptions::default(), None).expect("sound");
    assert!(
        finding_kinds(&report).contains(&FindingKind::UnusedPublicInput),
        "{report}"
    );
}

#[test]
fn audit_refuses_an_invalid_witness_or_constraint_system() {
    let mut circuit = Circuit::new(&[3], &[5]);
    circuit.product(&wire(1), &wire(2));
    let refused = |r1cs: &R1cs, values: &[Fr]| {
        audit(r1cs, &AuditOptions::default(), Some(values)).expect_err("refused")
    };
    let r1cs = circuit.r1cs();
    let short = AuditError::WitnessLength {
        expected: 4,
        found: 3,
    };
    assert_eq!(refused(&r1cs, &circuit.values[..3]), short);
    let mut values = circuit.values.clone();
    values[3] += Fr::one();
    let unsatisfied = AuditError::WitnessUnsatisfied { constraint: 0 };
    assert_eq!(refused(&r1cs, &values), unsatisfied);
    for wires in [0, 2, 3] {
        let r1cs = R1cs {
            wires,
            ..r1cs.clone()
        };
        assert_eq!(refused(&r1cs, &circuit.values), AuditError::Malformed);
    }
    let r1cs = R1cs {
        b: Matrix::default(),
        ..r1cs
    };
    assert_eq!(refused(&r1cs, &circuit.values), AuditError::Malformed);
}

#[test]
fn audit_report_can_be_converted_to_json() {
    let mut circuit = Circuit::new(&[3, 8], &[5]);
    circuit.product(&wire(1), &wire(3));
    let scope = AuditOptions {
        names: BTreeMap::from([(2, "context".to_owned())]),
        ..AuditOptions::default()
    };
    let json = serde_json::to_value(circuit.audit_with(&scope)).expect("plain data");
    assert_eq!(json["verdict"], "unique");
    assert_eq!(json["findings"][0]["class"], "unused_public_input");
    assert_eq!(json["findings"][0]["wires"][0], 2);
    assert_eq!(json["findings"][0]["signal"], "context");
    assert_eq!(json["findings"][0]["certainty"], "confirmed");
    assert_eq!(json["names"]["2"], "context");
}

/// Returns a circuit with one level of a Merkle path, a bit decomposition, a test whether two
/// numbers are equal, and two constraints that only restrict inputs.
fn mixed_circuit() -> Circuit {
    let mut circuit = Circuit::new(&[0, 77], &[1, 30, 40, 6, 7]);
    circuit.make_bit(3);
    let left = circuit.hint(Fr::from(40_u8));
    circuit.assert(
        wire(3),
        minus(&wire(5), &wire(4)),
        minus(&wire(left), &wire(4)),
    );
    let right = minus(&plus(&wire(4), &wire(5)), &wire(left));
    let hash = circuit.fifth_power(&plus(&wire(left), &times(3, &right)));
    let bits = circuit.bits(&wire(6), 4);
    let (_, zero) = circuit.is_zero(&minus(&wire(6), &wire(7)));
    circuit.assert(
        minus(&wire(6), &number(21)),
        wire(7),
        minus(&wire(zero), &number(105)),
    );
    circuit.values[1] = circuit.value(&plus(&wire(hash), &wire(bits[0])));
    circuit.assert(plus(&wire(hash), &wire(bits[0])), one(), wire(1));
    circuit.product(&wire(2), &wire(2));
    circuit
}

#[test]
fn removal_of_any_constraint_on_computed_wires_is_detected() {
    let circuit = mixed_circuit();
    let scope = AuditOptions {
        computed: BTreeSet::from([1]),
        ..AuditOptions::default()
    };
    assert!(circuit.audit_with(&scope).is_clean());
    for row in 0..circuit.rows.len() {
        let report = circuit.without(row).audit_with(&scope);
        assert!(!report.is_clean(), "without {row}: {report}");
    }
}
