//! The data flow of a circuit: from which wires each wire is computed, and which wires are hashes.
//!
//! Constraints have no direction, so the flow is a guess. It follows the order in which the wires
//! were proved to be unique. Only suspicions depend on it.

use crate::system::{Relation, RelationParts};
use crate::{Analysis, LinearCombination};

/// The degree, as a polynomial of the inputs, from which a number counts as a hash. Three rounds
/// of `x^5` reach it. So does the multiplication of a point.
const HASH_DEGREE: u64 = 100;

pub(crate) struct Flow<'a> {
    pub(crate) analysis: &'a Analysis,
    /// For each computed wire, the index of the relation that computes it.
    pub(crate) definitions: Vec<Option<u32>>,
    pub(crate) is_hash: Vec<bool>,
    /// For each wire, whether it is a hash, or a hash is computed from it without its bits.
    pub(crate) is_hashed: Vec<bool>,
    /// For each wire, whether a bit selects its hash, as in the path of a Merkle tree.
    pub(crate) is_in_tree: Vec<bool>,
}

impl<'a> Flow<'a> {
    pub(crate) fn new(analysis: &'a Analysis) -> Self {
        let mut flow = Self {
            analysis,
            definitions: definitions(analysis),
            is_hash: Vec::new(),
            is_hashed: Vec::new(),
            is_in_tree: Vec::new(),
        };

        flow.is_hash = flow.hashes(|_| true);
        let is_hash = |wire: u32| flow.is_hash[wire as usize];
        let is_number = |wire| !analysis.facts.is_bit(wire);
        let selects_hash = |wire| is_hash(wire) && flow.is_selection(wire);
        flow.is_in_tree = flow.upstream(selects_hash, is_number);
        flow.is_hashed = flow.upstream(is_hash, is_number);
        flow
    }

    pub(crate) fn definition(&self, wire: u32) -> Option<&'a Relation> {
        let index = self.definitions[wire as usize]?;
        Some(&self.analysis.system.relations[index as usize])
    }

    /// Returns the wires from which a wire is computed directly.
    pub(crate) fn sources(&self, wire: u32) -> impl Iterator<Item = u32> {
        let position = |wire: u32| self.analysis.gaps.positions[wire as usize];
        let wires = self.definition(wire).into_iter().flat_map(variables);
        wires.filter(move |source| position(*source) < position(wire))
    }

    /// Returns whether a wire is computed by a multiplication with a bit.
    pub(crate) fn is_selection(&self, wire: u32) -> bool {
        let is_bit = |lc: &LinearCombination| {
            let range = self.analysis.facts.ranges.interval(lc);
            range.is_some_and(|range| range.width() == 1.into())
        };
        matches!(self.definition(wire), Some(Relation::Product { a, b, .. }) if is_bit(a) || is_bit(b))
    }

    /// Marks the targets, and all wires from which one is computed through wires that `may_pass`.
    pub(crate) fn upstream(
        &self,
        is_target: impl Fn(u32) -> bool,
        may_pass: impl Fn(u32) -> bool,
    ) -> Vec<bool> {
        let mut is_marked = Vec::from_iter((0..self.analysis.system.wires).map(is_target));
        for &wire in self.analysis.gaps.order.iter().rev() {
            if is_marked[wire as usize] && may_pass(wire) {
                for source in self.sources(wire) {
                    is_marked[source as usize] = true;
                }
            }
        }
        is_marked
    }

    /// Marks the hashes that a part of the circuit computes. Wires outside it count as inputs.
    pub(crate) fn hashes(&self, is_in_part: impl Fn(u32) -> bool) -> Vec<bool> {
        let mut degrees = vec![1_u64; self.definitions.len()];
        for &wire in &self.analysis.gaps.order {
            if let Some(relation) = self.definition(wire).filter(|_| is_in_part(wire)) {
                let degree = |lc: &LinearCombination| {
                    let all = lc.wires().map(|source| degrees[source as usize]);
                    all.max().unwrap_or(0)
                };
                let RelationParts { a, b, c } = relation.parts();
                degrees[wire as usize] = degree(a).saturating_add(degree(b)).max(degree(c));
            }
        }

        // Ordinary logic on bits reaches high degrees too, but not those of SHA-256.
        let is_hash = |(wire, degree)| {
            let has_range = self.analysis.facts.ranges.get(wire).is_some();
            degree >= if has_range { u64::MAX } else { HASH_DEGREE }
        };
        (0..).zip(degrees).map(is_hash).collect()
    }
}

/// Returns the wires of a relation without the constant. A wire may occur more than once.
pub(crate) fn variables(relation: &Relation) -> impl Iterator<Item = u32> {
    let wires = relation.combinations().flat_map(LinearCombination::wires);
    wires.filter(|wire| *wire != 0)
}

/// Chooses for each computed wire the relation with an earlier wire whose last wire comes first.
fn definitions(analysis: &Analysis) -> Vec<Option<u32>> {
    let Analysis { system, gaps, .. } = analysis;
    let position = |wire: u32| gaps.positions[wire as usize];
    let positions = || {
        system
            .relations
            .iter()
            .map(|it| variables(it).map(position))
    };
    let first = Vec::from_iter(positions().map(Iterator::min));
    let last = Vec::from_iter(positions().map(Iterator::max));

    let definition = |wire: u32| {
        let indexes = system.relations_of(wire).map(|(index, _)| index);
        indexes
            .filter(|index| !system.is_fixed(wire) && first[*index as usize] < Some(position(wire)))
            .min_by_key(|index| last[*index as usize])
    };
    let mut definitions = Vec::from_iter((0..system.wires).map(definition));

    // An assertion about the result of a zero test could be taken for its definition.
    for test in &analysis.facts.zero_tests {
        definitions[test.result as usize] = Some(test.relations[0]);
    }
    definitions
}
