//! Finds amounts that wrap around the modulus r: a note of 10 pays 1000, and the change is r - 990.
//!
//! An *amount* is an input, a number with a range, or a sum or product of amounts with small
//! coefficients. It is *stored* if it enters a hash. The audit suspects two forms:
//!
//! | form | example | must not be negative |
//! |---|---|---|
//! | a stored or public difference | `change <== value - paid` | `change` and `paid` |
//! | an equation with a stored term | `value === first + second` | `first` and `second` |
//!
//! It also suspects a side of these forms that can exceed r, and a product that has a range
//! although its factors can exceed r together.

use std::collections::{BTreeMap, HashSet};

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::Sign;

use super::comparisons::Comparisons;
use super::flow::Flow;
use crate::report::{Finding, FindingKind};
use crate::search::{Search, WORK_NEAR};
use crate::system::ranges::{MODULUS, signed};
use crate::system::{Relation, RelationParts};
use crate::{Analysis, LinearCombination};

/// Largest number of terms in a sum of amounts.
const MAX_TERMS: usize = 64;
/// Largest size of a coefficient in such a sum. The constants of a hash are larger.
const MAX_COEFFICIENT_BITS: u64 = 64;

const NEGATIVE: &str = "this amount can be negative, and then wraps around to a huge number such as r - 1: check its range, for example with Num2Bits";
const OVERFLOW: &str = "this amount is part of a sum or a product that can exceed r, and then wraps around to a small number: limit it to fewer bits, for example with Num2Bits";

/// The amounts of a circuit.
pub(crate) struct Amounts<'a> {
    flow: &'a Flow<'a>,
    /// Each amount as a sum of the amounts that are not sums themselves.
    sums: BTreeMap<u32, LinearCombination>,
    stored: HashSet<u32>,
    /// The amounts that are stored in a leaf of a Merkle tree.
    in_tree: HashSet<u32>,
}

/// A difference or an equation.
struct Balance {
    relation: u32,
    sum: LinearCombination,
    /// The amounts that must not be negative, but have no range that says so.
    suspects: Vec<u32>,
}

impl<'a> Amounts<'a> {
    pub(crate) fn new(flow: &'a Flow<'a>) -> Self {
        let mut amounts = Self {
            flow,
            sums: BTreeMap::new(),
            stored: HashSet::new(),
            in_tree: HashSet::new(),
        };

        for &wire in &flow.analysis.gaps.order {
            if let Some(sum) = amounts.as_amount(wire) {
                amounts.sums.insert(wire, sum);
                continue;
            }

            // A selection may discard a negative amount, so it does not store it.
            let is_bit = flow.analysis.facts.is_bit(wire);
            if flow.is_hashed[wire as usize] && !is_bit && !flow.is_selection(wire) {
                for source in flow
                    .sources(wire)
                    .filter(|it| amounts.sums.contains_key(it))
                {
                    amounts.stored.insert(source);
                    if flow.is_in_tree[wire as usize] {
                        amounts.in_tree.insert(source);
                    }
                }
            }
        }
        amounts
    }

    /// Returns a finding for each amount that can wrap around.
    pub(crate) fn wrapping(
        &self,
        comparisons: &Comparisons<'_>,
        mut search: Option<&mut Search<'_>>,
    ) -> Vec<Finding> {
        let system = &self.flow.analysis.system;
        let differences = self.sums.keys().filter_map(|wire| self.difference(*wire));
        let indexes = (0..).take(system.relations.len());
        let equations = indexes.clone().filter_map(|index| self.equation(index));
        let compared = comparisons.compared();
        if let Some(search) = &mut search {
            search.solver.allow_work(WORK_NEAR);
        }

        let mut findings = Vec::from_iter(indexes.filter_map(|index| self.wrapping_product(index)));
        for Balance {
            relation,
            sum,
            suspects,
        } in differences.chain(equations)
        {
            let kind = FindingKind::WrappingAmount;
            let finding = |wire, text| Finding::new(kind, vec![wire], vec![relation], text);
            findings.extend(self.overflowing(&sum).map(|wire| finding(wire, OVERFLOW)));

            // The search cannot change inputs under a signature, so a clear case needs no witness.
            let is_unguarded =
                |wire| system.inputs.contains(&wire) && !compared.contains_key(&wire);
            for suspect in suspects {
                if let Some(search) = &mut search
                    && let Some(changes) = search.with_value(suspect, -Fr::ONE)
                {
                    findings.push(search.with_witnesses(finding(suspect, NEGATIVE), changes));
                } else if sum.wires().all(is_unguarded) && !self.has_bounded_twin(suspect) {
                    findings.push(finding(suspect, NEGATIVE));
                }
            }
        }
        findings
    }

    /// Returns the entry of `sums` for a wire, or `None` if the wire is not an amount.
    fn as_amount(&self, wire: u32) -> Option<LinearCombination> {
        let Analysis { system, facts, .. } = self.flow.analysis;
        if facts.is_bit(wire) {
            return None;
        }

        let itself = LinearCombination::wire(wire);
        let is_factor = |lc: &LinearCombination| match *lc.as_slice() {
            [(factor, _)] => self.sums.contains_key(&factor) || facts.is_bit(factor),
            _ => false,
        };
        let is_product = match self.flow.definition(wire) {
            Some(Relation::Linear(lc)) => {
                let has_amounts = self
                    .flow
                    .sources(wire)
                    .all(|it| self.sums.contains_key(&it));
                if has_amounts && let Some(sum) = self.expanded(&itself.eliminated(wire, lc)) {
                    return Some(sum);
                }
                false
            }
            // A square is the first step of many hashes.
            Some(Relation::Product { a, b, c }) => {
                is_factor(a) && is_factor(b) && !a.wires().eq(b.wires()) && c.wires().eq([wire])
            }
            None => false,
        };

        // The sum of an amount and a constant of a hash has a range too, but not from 0.
        let is_integer = facts
            .ranges
            .get(wire)
            .is_some_and(|range| range.low.is_zero());
        (system.is_fixed(wire) || is_product || is_integer).then_some(itself)
    }

    /// Replaces each amount by its sum. Returns `None` if the result is not an amount.
    fn expanded(&self, lc: &LinearCombination) -> Option<LinearCombination> {
        let parts = lc.iter().map(|(wire, k)| Some((*k, self.sums.get(wire)?)));
        let sum = LinearCombination::weighted(parts.collect::<Option<Vec<_>>>()?);
        let is_small = |(_, k): &(u32, Fr)| signed(*k).bits() <= MAX_COEFFICIENT_BITS;
        (sum.len() <= MAX_TERMS && sum.iter().all(is_small)).then_some(sum)
    }

    /// Returns the balance of a sum that is stored, or is an output computed from integers.
    fn difference(&self, wire: u32) -> Option<Balance> {
        let sum = &self.sums[&wire];
        let is_integer = |it| it != 0 && (self.stored.contains(&it) || self.is_bounded(it));
        let is_output = self.flow.analysis.system.is_public(wire) && sum.wires().any(is_integer);
        if !self.stored.contains(&wire) && !is_output {
            return None;
        }

        // `x - bit * x` is a selection, not a payment.
        let [added, mut subtracted] = sides(sum);
        let is_added = |source| !added.coefficient(source).is_zero();
        subtracted.retain(|(it, _)| {
            !self.flow.is_selection(*it) || !self.flow.sources(*it).any(is_added)
        });

        let mut suspects = Vec::new();
        if added.as_constant().is_none() && !subtracted.is_empty() {
            suspects.push(wire);
            suspects.extend(subtracted.wires().filter(|it| !self.in_tree.contains(it)));
            suspects.retain(|it| !self.is_bounded(*it));
        }
        Some(Balance {
            relation: self.flow.definitions[wire as usize]?,
            sum: sum.clone(),
            suspects,
        })
    }

    /// Returns the balance of a relation that asserts that two sums of amounts are equal.
    fn equation(&self, relation: u32) -> Option<Balance> {
        let system = &self.flow.analysis.system;
        let Relation::Linear(lc) = &system.relations[relation as usize] else {
            return None;
        };
        let sum = self.expanded(lc)?;
        if !sum.wires().any(|wire| self.stored.contains(&wire)) {
            return None;
        }

        let [left, right] = sides(&sum);
        let mut suspects = Vec::new();
        for (side, other) in [(&left, &right), (&right, &left)] {
            let mut unbounded = Vec::from_iter(side.wires().filter(|it| !self.is_bounded(*it)));
            // If all new notes are checked, so were the notes that are spent from a tree. A public
            // amount beside these is negative on purpose, for a withdrawal.
            let spends_notes = side.wires().any(|it| self.in_tree.contains(&it));
            if spends_notes && other.wires().all(|it| self.is_bounded(it)) {
                unbounded.retain(|it| !self.in_tree.contains(it) && !system.is_public(*it));
            }
            if side.wires().filter(|wire| *wire != 0).count() > 1 {
                suspects.extend(unbounded);
            }
        }
        Some(Balance {
            relation,
            sum,
            suspects,
        })
    }

    /// Returns a term of a side whose terms have ranges, but can reach r together.
    fn overflowing(&self, sum: &LinearCombination) -> Option<u32> {
        let ranges = &self.flow.analysis.facts.ranges;
        let overflows = |side: &LinearCombination| {
            side.wires().all(|wire| self.is_bounded(wire))
                && ranges
                    .interval(side)
                    .is_some_and(|total| total.high >= *MODULUS)
        };
        sides(sum).into_iter().find(overflows)?.wires().last()
    }

    /// Returns a finding if a relation such as `price * count = cost` limits the product, but a
    /// private factor can be so large that the product wraps around.
    fn wrapping_product(&self, relation: u32) -> Option<Finding> {
        let Analysis { system, facts, .. } = self.flow.analysis;
        let amount = |lc: &LinearCombination| match *lc.as_slice() {
            [(wire @ 1.., _)] if self.sums.contains_key(&wire) => Some(wire),
            _ => None,
        };
        let RelationParts { a, b, c } = system.relations[relation as usize].parts();
        let factors = [amount(a)?, amount(b)?];
        if !self.is_bounded(amount(c)?) {
            return None;
        }

        let is_too_large = |wire: &u32| match factors.map(|factor| facts.bound(factor)) {
            [Some(left), Some(right)] => left * right >= *MODULUS.magnitude(),
            _ => facts.ranges.get(*wire).is_none() && !self.in_tree.contains(wire),
        };
        let mut private = factors
            .into_iter()
            .filter(|wire| system.private_inputs().contains(wire));
        let wires = vec![private.find(is_too_large)?];
        Some(Finding::new(
            FindingKind::WrappingAmount,
            wires,
            vec![relation],
            OVERFLOW,
        ))
    }

    fn is_bounded(&self, wire: u32) -> bool {
        wire == 0 || self.flow.analysis.facts.bound(wire).is_some()
    }

    /// Returns whether a range check computes the same sum again, in a wire of its own.
    fn has_bounded_twin(&self, wire: u32) -> bool {
        let own = &self.sums[&wire];
        self.sums
            .iter()
            .any(|(other, sum)| sum == own && self.is_bounded(*other))
    }
}

/// Returns the added and the subtracted terms of a sum, both with positive coefficients.
fn sides(sum: &LinearCombination) -> [LinearCombination; 2] {
    [Fr::ONE, -Fr::ONE].map(|sign| {
        let mut side = sum * sign;
        side.retain(|(_, k)| signed(*k).sign() == Sign::Plus);
        side
    })
}
