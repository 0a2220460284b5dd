//! Finds misused comparisons. All their wires are unique, so the proof of uniqueness cannot show
//! these faults.
//!
//! `LessThan(n)` splits `x + 2^n - y` into `n + 1` bits, and its result is 1 minus the highest bit.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::BigInt;

use super::facts::{Facts, signed};
use super::report::{Finding, FindingKind};
use super::search::Search;
use super::system::{Lc, Relation, System, coefficient, eliminated, inverse, scaled};
use super::wide::longest_chain;

/// Largest number of linear relations between the bits of a comparison and its operands.
const MAX_STEPS: usize = 4;

/// A relation that splits a number into bits.
struct Decomposition {
    relation: u32,
    /// The bits, the lowest first.
    bits: Vec<u32>,
    number: Lc,
}

fn decompositions<'a>(
    system: &'a System,
    facts: &'a Facts,
) -> impl Iterator<Item = Decomposition> + 'a {
    let relations = (0..).zip(&system.relations);
    relations.filter_map(|(relation, linear)| {
        let Relation::Linear(lc) = linear else {
            return None;
        };
        let bits = longest_chain(lc, facts, 2)?;
        let mut number = scaled(lc, -inverse(coefficient(lc, bits[0])));
        number.retain(|(wire, _)| !bits.contains(wire));
        Some(Decomposition {
            relation,
            bits,
            number,
        })
    })
}

/// Finds comparisons and zero tests whose result is neither public nor used by another constraint.
pub(super) fn ignored(system: &System, facts: &Facts) -> Vec<Finding> {
    let comparisons = decompositions(system, facts).filter_map(|found| {
        let copies = unused_copies(system, *found.bits.last()?, &[found.relation])?;
        // The highest bit of a range check is unused too, but it is not negated.
        let &(result, _) = copies.iter().find(|(_, is_negated)| *is_negated)?;
        Some((result, found.relation))
    });
    let zero_tests = facts.zero_tests.iter().filter_map(|test| {
        unused_copies(system, test.result, &test.relations)?;
        Some((test.result, test.relations[0]))
    });
    let finding = |(result, relation)| {
        let explanation = "no constraint uses the result of this comparison, so it may be false: assert it, for example with `=== 1`";
        let kind = FindingKind::IgnoredComparison;
        Finding::new(kind, vec![result], vec![relation], explanation)
    };
    comparisons.chain(zero_tests).map(finding).collect()
}

/// Returns the wires that are computed from `bit` alone, each with whether its relation has a
/// constant, as in `1 - bit`. Returns `None` if one of them or the bit is public, an input, or used
/// by a relation outside `own`.
fn unused_copies(system: &System, bit: u32, own: &[u32]) -> Option<Vec<(u32, bool)>> {
    let mut seen: BTreeSet<u32> = own.iter().copied().collect();
    let mut copies = vec![(bit, false)];
    let mut next = 0;
    while let Some(&(wire, _)) = copies.get(next) {
        next += 1;
        if wire < system.inputs.end {
            return None;
        }
        for (index, relation) in system.relations_of(wire) {
            if !seen.insert(index) {
                continue;
            }
            match (relation, relation.wires().as_slice()) {
                (Relation::Product { .. }, [_]) if wire == bit => {}
                (Relation::Linear(lc), &[(x, _), (y, _)]) => {
                    copies.push((if x == wire { y } else { x }, lc.len() == 3));
                }
                _ => return None,
            }
        }
    }
    Some(copies)
}

/// Finds private inputs that are compared although no constraint limits their range. With a
/// witness, reports only inputs for which a negative value is accepted.
pub(super) fn unbounded(
    system: &System,
    facts: &Facts,
    mut search: Option<&mut Search<'_>>,
) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    let mut findings = Vec::new();
    for found in decompositions(system, facts) {
        for input in unbounded_operands(system, facts, &found) {
            if !seen.insert(input) {
                continue;
            }
            let explanation = "it is compared, but the audit found no constraint that limits its range: a huge value such as r - 1 counts as less than 0. Check its range first, for example with Num2Bits";
            let kind = FindingKind::UnboundedComparison;
            let finding = Finding::new(kind, vec![input], vec![found.relation], explanation);
            findings.extend(match &mut search {
                Some(search) if signed(search.value(input)) >= BigInt::zero() => {
                    let changes = search.with_input(input, -Fr::ONE);
                    changes.map(|changes| finding.with(changes))
                }
                _ => Some(finding),
            });
        }
    }
    findings
}

/// Returns the private inputs without a bound in a number of the form `x + offset - y`, where the
/// offset is positive.
fn unbounded_operands(system: &System, facts: &Facts, found: &Decomposition) -> Vec<u32> {
    let mut number = found.number.clone();
    let mut used = Vec::new();
    for _ in 0..MAX_STEPS {
        let computed = number.iter().filter(|(wire, _)| !system.is_fixed(*wire));
        let definitions = computed.flat_map(|&(wire, _)| {
            let relations = system.linear_relations_of(wire);
            relations.map(move |lc| (wire, lc))
        });
        // Skip decompositions, and copies that nothing else uses.
        let is_operand = |(wire, _): &(u32, Fr)| {
            system.is_fixed(*wire) || !facts.is_bit(*wire) && system.uses[*wire as usize].len() > 1
        };
        let mut definitions = definitions.filter(|(_, lc)| lc.iter().all(is_operand));
        let Some((wire, lc)) = definitions.find(|(_, lc)| !used.contains(lc)) else {
            break;
        };
        used.push(lc);
        number = eliminated(&number, wire, lc);
    }
    let offset = signed(coefficient(&number, 0));
    let half = BigInt::from(1) << (found.bits.len() - 1);
    // `x + 2^(n - 1)` in n bits is the range check of a signed number.
    let is_signed_range = number.len() == 2 && offset == half;
    if offset <= BigInt::zero() || is_signed_range {
        return Vec::new();
    }
    let wires = number.into_iter().map(|(wire, _)| wire);
    let inputs = wires.filter(|wire| system.private_inputs().contains(wire));
    inputs.filter(|wire| facts.bound(*wire).is_none()).collect()
}
