//! Finds challenges that the prover chooses.
//!
//! Two lists are equal if their polynomials are equal at a random point (the Schwartz-Zippel
//! lemma). A prover who may choose the point takes a root of the difference instead.

use std::collections::{BTreeMap, BTreeSet};

use super::flow::{Flow, variables};
use crate::LinearCombination;
use crate::clock::Clock;
use crate::report::{Finding, FindingKind};
use crate::system::RelationParts;

/// Smallest number of elements in both lists together. The equation of a curve has fewer.
const MIN_ELEMENTS: usize = 4;

const EXPLANATION: &str = "two polynomials are compared at this point, but the prover chooses it, and can take one at which different polynomials are equal: compute it as a hash of all compared values";

/// Returns a finding for each private input that only serves as the point at which two polynomials
/// are compared.
pub(crate) fn chosen(flow: &Flow<'_>, clock: &Clock<'_>) -> Vec<Finding> {
    let finding = |point| {
        let comparison = comparison_at(flow, point)?;
        let kind = FindingKind::ChosenChallenge;
        Some(Finding::new(
            kind,
            vec![point],
            vec![comparison],
            EXPLANATION,
        ))
    };

    // Without this filter, each term of a long sum would be followed to the end of that sum.
    let system = &flow.analysis.system;
    let is_factor = |wire: &u32| {
        system.uses[*wire as usize]
            .iter()
            .any(|(_, at)| at.a || at.b)
    };
    let is_reused = |wire: &u32| system.uses[*wire as usize].len() > 1;
    let points = system.private_inputs().filter(is_factor).filter(is_reused);
    points
        .take_while(|_| !clock.is_over())
        .filter_map(finding)
        .collect()
}

/// Returns a relation that compares two polynomials of `point`, if nothing else restricts the
/// point.
fn comparison_at(flow: &Flow<'_>, point: u32) -> Option<u32> {
    let system = &flow.analysis.system;
    let degrees = Degrees::new(flow, point)?;
    let uses = degrees.0.keys().flat_map(|wire| system.relations_of(*wire));
    let mut relations = BTreeMap::from_iter(uses);

    let wires = relations.values().flat_map(|relation| variables(relation));
    let elements = BTreeSet::from_iter(wires.filter(|wire| !degrees.0.contains_key(wire)));
    if elements.len() < MIN_ELEMENTS {
        return None;
    }

    // Only the assertions remain.
    for definition in degrees
        .0
        .keys()
        .filter_map(|it| flow.definitions[*it as usize])
    {
        relations.remove(&definition);
    }
    let only_compares = relations
        .values()
        .all(|it| degrees.has_equal_sides(&it.parts()));
    relations.into_keys().next().filter(|_| only_compares)
}

/// The degree of each wire that is a polynomial of one input.
struct Degrees(BTreeMap<u32, u32>);

impl Degrees {
    /// Returns `None` if `point` has another purpose: it enters a public signal, a range check or a
    /// hash.
    fn new(flow: &Flow<'_>, point: u32) -> Option<Self> {
        let analysis = flow.analysis;
        let position = |wire: u32| analysis.gaps.positions[wire as usize];

        let mut degrees = Self(BTreeMap::new());
        let mut waiting = BTreeSet::from([(position(point), point)]);
        while let Some((_, wire)) = waiting.pop_first() {
            if analysis.system.is_public(wire) || analysis.facts.ranges.get(wire).is_some() {
                return None;
            }

            let degree = match flow.definition(wire).map(|it| it.parts()) {
                None => 1,
                // A list raises the degree by one for each element. A hash doubles it.
                Some(RelationParts { a, b, .. }) if degrees.of(a).min(degrees.of(b)) > 1 => {
                    return None;
                }
                Some(parts) => degrees.of_terms(&parts).max()?,
            };
            degrees.0.insert(wire, degree);

            for (index, relation) in analysis.system.relations_of(wire) {
                let is_result = |other: &u32| {
                    flow.definitions[*other as usize] == Some(index)
                        && position(*other) > position(wire)
                };
                let results = variables(relation).filter(is_result);
                waiting.extend(results.map(|result| (position(result), result)));
            }
        }
        Some(degrees)
    }

    fn of(&self, sum: &LinearCombination) -> u32 {
        let degrees = sum.wires().filter_map(|wire| self.0.get(&wire));
        degrees.copied().max().unwrap_or(0)
    }

    /// Returns the degrees of the terms of `a * b = c`: the product, and each wire of `c`.
    fn of_terms(&self, relation: &RelationParts<'_>) -> impl Iterator<Item = u32> {
        let product = self.of(relation.a) + self.of(relation.b);
        let others = relation.c.wires().filter_map(|wire| self.0.get(&wire));
        others.copied().chain([product])
    }

    /// Returns whether two terms of a relation have its highest degree, and it is not linear.
    fn has_equal_sides(&self, relation: &RelationParts<'_>) -> bool {
        let highest = self.of_terms(relation).max().unwrap_or(0);
        highest > 1 && self.of_terms(relation).filter(|it| *it == highest).count() > 1
    }
}
