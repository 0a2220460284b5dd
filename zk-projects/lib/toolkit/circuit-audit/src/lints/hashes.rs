//! Finds hashes on which no assertion and no public signal depends, such as the root of a Merkle
//! tree that is computed but never compared.

use std::collections::HashSet;

use super::comparisons::{is_range, unused_definitions};
use super::flow::{Flow, variables};
use crate::Analysis;
use crate::report::{Finding, FindingKind};
use crate::system::Relation;

/// Largest number of terms in a number whose bits are a range check. The sums in SHA-256 have more.
const MAX_CHECKED_TERMS: usize = 8;

const EXPLANATION: &str = "no assertion and no public signal depends on this hash or key, so the prover can compute it from any values: compare it with a public input, or make it an output";

/// Returns a finding for the last hash of each unused part of the circuit.
pub(crate) fn unchecked(flow: &Flow<'_>) -> Vec<Finding> {
    let Analysis {
        system,
        gaps,
        unique,
        ..
    } = flow.analysis;
    let asserted = asserted_wires(flow);
    let is_checked = |wire| system.is_public(wire) || asserted.contains(&wire);
    let is_used = flow.upstream(is_checked, |_| true);
    let mut is_unreported = flow.hashes(|wire| !is_used[wire as usize]);

    let is_copy = |wire| match flow.definition(wire) {
        Some(Relation::Linear(lc)) => lc.equal_wires().is_some(),
        _ => false,
    };
    let mut findings = Vec::new();
    for &hash in gaps.order.iter().rev() {
        if !is_unreported[hash as usize] || is_copy(hash) || unique.harmless.contains(&hash) {
            continue;
        }
        let kind = FindingKind::UncheckedHash;
        findings.push(Finding::new(kind, vec![hash], Vec::new(), EXPLANATION));

        // The rounds of the hash and its other results belong to the same finding.
        let mut connected = vec![hash];
        while let Some(wire) = connected.pop() {
            let neighbours = system.relations_of(wire).flat_map(|(_, it)| variables(it));
            connected
                .extend(neighbours.filter(|it| std::mem::take(&mut is_unreported[*it as usize])));
        }
    }
    findings
}

/// Returns the wires of the relations that can refuse inputs.
fn asserted_wires(flow: &Flow<'_>) -> HashSet<u32> {
    let Analysis { system, facts, .. } = flow.analysis;

    // A definition only computes its wire, unless it splits a number into bits or inverts it.
    let mut computations = HashSet::new();
    for wire in 0..system.wires {
        let numbers = flow.sources(wire).filter(|it| !facts.is_bit(*it));
        let is_split = facts.is_bit(wire) && (1..=MAX_CHECKED_TERMS).contains(&numbers.count());
        let is_inverse = |relation: &Relation| relation.parts().c.as_constant().is_some();
        if !is_split && !flow.definition(wire).is_some_and(is_inverse) {
            computations.extend(flow.definitions[wire as usize]);
        }
    }
    computations.extend(facts.zero_tests.iter().flat_map(|test| test.relations));

    // The prover can satisfy an equation with a private input that has no other use. A circuit
    // without public inputs is taken for a library's template, whose caller sets such an input.
    if !system.public_inputs.is_empty() {
        computations.extend(unused_definitions(system, facts, system.public_inputs.end).keys());
    }

    let is_bit_check =
        |relation| is_range(relation) && variables(relation).all(|it| facts.is_bit(it));
    let relations = (0..).zip(&system.relations);
    relations
        .filter(|(index, relation)| !computations.contains(index) && !is_bit_check(relation))
        .flat_map(|(_, relation)| variables(relation))
        .collect()
}
