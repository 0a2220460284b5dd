//! Finds hashes on which no assertion and no public signal depends, such as the root of a Merkle
//! tree that is computed but never compared.

use std::collections::{BTreeSet, HashSet};

use super::comparisons::{is_range, unused_definitions};
use super::flow::{Flow, variables};
use super::single;
use crate::Analysis;
use crate::report::{Finding, FindingKind};
use crate::system::{Relation, RelationParts, System};

/// Largest number of terms in a number whose bits are a range check. The sums in SHA-256 have more.
const MAX_CHECKED_TERMS: usize = 8;

const EXPLANATION: &str = "no assertion and no public signal depends on this hash or key, so the prover can compute it from any values: compare it with a public input, or make it an output";

/// Returns a finding for the last hash of each unused part of the circuit. With `has_caller`, the
/// prover does not choose the inputs.
pub(crate) fn unchecked(flow: &Flow<'_>, has_caller: bool) -> Vec<Finding> {
    let Analysis {
        system,
        gaps,
        unique,
        ..
    } = flow.analysis;
    let asserted = asserted_wires(flow, has_caller);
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

        // The rounds of the hash and its other results belong to the same finding.
        let mut connected = Vec::new();
        let mut waiting = vec![hash];
        while let Some(wire) = waiting.pop() {
            if std::mem::take(&mut is_unreported[wire as usize]) {
                connected.push(wire);
                waiting.extend(system.relations_of(wire).flat_map(|(_, it)| variables(it)));
            }
        }

        let kind = FindingKind::UncheckedHash;
        let entries = entries(flow, connected, &is_used);
        findings.push(Finding::new(kind, vec![hash], entries, EXPLANATION));
    }
    findings
}

/// Returns the relations in which inputs and used wires enter the computation of the `unused`
/// wires. They show how far the unchecked part reaches.
fn entries(flow: &Flow<'_>, mut unused: Vec<u32>, is_used: &[bool]) -> Vec<u32> {
    let mut entries = BTreeSet::new();
    let mut seen: HashSet<u32> = unused.iter().copied().collect();
    while let Some(wire) = unused.pop() {
        for source in flow.sources(wire) {
            if is_used[source as usize] || flow.definition(source).is_none() {
                entries.extend(flow.definitions[wire as usize]);
            } else if seen.insert(source) {
                unused.push(source);
            }
        }
    }
    Vec::from_iter(entries)
}

/// Returns the wires of the relations that can refuse inputs.
fn asserted_wires(flow: &Flow<'_>, has_caller: bool) -> HashSet<u32> {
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

    // The prover can satisfy or disable an equation with a private input that has no other use.
    if !has_caller {
        let unused = unused_definitions(system, facts, system.public_inputs.end);
        for input in system.private_inputs() {
            let disabled = disabled_by(system, input, |index| unused.contains_key(&index));
            computations.extend(disabled.unwrap_or_default());
        }
        computations.extend(unused.keys());
    }

    let is_bit_check =
        |relation| is_range(relation) && variables(relation).all(|it| facts.is_bit(it));
    let relations = (0..).zip(&system.relations);
    relations
        .filter(|(index, relation)| !computations.contains(index) && !is_bit_check(relation))
        .flat_map(|(_, relation)| variables(relation))
        .collect()
}

/// Returns the assertions such as `input * difference = 0`, if one value of `input` satisfies them
/// all, and the input has no other use.
fn disabled_by(system: &System, input: u32, is_unused: impl Fn(u32) -> bool) -> Option<Vec<u32>> {
    let mut assertions = Vec::new();
    let mut values = BTreeSet::new();
    for (index, relation) in system.relations_of(input) {
        if is_unused(index) || is_range(relation) {
            continue;
        }

        let RelationParts { a, b, c } = relation.parts();
        let mut factors = [a, b].into_iter().filter_map(single);
        let factor = factors.find(|factor| factor.wire == input && c.is_empty())?;
        values.insert(-factor.offset / factor.slope);
        assertions.push(index);
    }
    (values.len() == 1).then_some(assertions)
}
