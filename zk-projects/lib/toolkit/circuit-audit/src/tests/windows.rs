//! Loops that compare each item, and use only some of the results.

use super::integers::less_than;
use super::*;

/// Compares six items twice, lets `body` use the results, and returns the reported ones.
fn ignored(body: impl Fn(&mut Circuit, &[Sum], &[Sum])) -> Vec<String> {
    let mut circuit = Circuit::new(&[], &[0; 6]);
    let mut options = AuditOptions::default();
    let mut zero = Vec::new();
    let mut small = Vec::new();

    for index in 0..6 {
        let item = wire(index + 1);
        circuit.bits(&item, 8);
        let (_, is_zero) = circuit.is_zero(&item);
        let is_small = less_than(&mut circuit, &item, &number(9), 8);

        options.names.insert(is_zero, format!("zero[{index}]"));
        options.names.insert(is_small, format!("small[{index}]"));
        zero.push(wire(is_zero));
        small.push(wire(is_small));
    }
    body(&mut circuit, &zero, &small);

    let findings = circuit.audit_with(&options).findings.into_iter();
    findings
        .filter(|finding| finding.kind == FindingKind::IgnoredComparison)
        .map(|finding| options.names[&finding.wires[0]].clone())
        .collect()
}

#[test]
fn only_a_complete_window_has_spare_comparisons() {
    let pairs = |starts: &[usize]| {
        ignored(|circuit, zero, small| {
            for &start in starts {
                let pair = circuit.product(&zero[start], &small[start + 1]);
                circuit.consume(&wire(pair));
            }
        })
    };

    assert!(pairs(&[0, 1, 2, 3, 4]).is_empty());
    assert_eq!(pairs(&[0, 1, 2, 3]), ["small[5]", "zero[5]"]);
    assert_eq!(pairs(&[0, 1, 3, 4]), ["small[3]", "zero[2]"]);
}

#[test]
fn forgotten_last_assertion_is_reported() {
    let reported = ignored(|circuit, zero, small| {
        for result in zero.iter().chain(&small[..5]) {
            circuit.assert(result.clone(), one(), one());
        }
    });
    assert_eq!(reported, ["small[5]"]);
}

#[test]
fn forgotten_last_factor_of_a_conjunction_is_reported() {
    let reported = ignored(|circuit, zero, small| {
        let [all_zero, all_small] = [zero, &small[..5]].map(|results| {
            results
                .iter()
                .fold(one(), |all, result| wire(circuit.product(&all, result)))
        });
        let both = circuit.product(&all_zero, &all_small);
        circuit.consume(&wire(both));
    });
    assert_eq!(reported, ["small[5]"]);
}

#[test]
fn shared_enable_bit_is_not_a_window() {
    let reported = ignored(|circuit, zero, small| {
        let enabled = wire(circuit.bit(Fr::one()));
        for result in zero {
            circuit.assert(enabled.clone(), minus(&one(), result), Vec::new());
        }
        for result in &small[..5] {
            let is_large = circuit.product(&minus(&one(), result), &one());
            circuit.assert(enabled.clone(), wire(is_large), Vec::new());
        }
    });
    assert_eq!(reported, ["small[5]"]);
}
