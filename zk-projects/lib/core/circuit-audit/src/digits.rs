//! Sums of bounded wires: digits of a number, and selectors of which exactly one is set.

use std::collections::{BTreeSet, HashSet};

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::BigUint;

use super::facts::{Facts, modulus, signed};
use super::system::{Lc, Relation, System, coefficient, monic};
use super::unique::Unique;

/// Maximum number of candidates to try for the weight of the lowest digit.
const MAX_UNITS: usize = 8;

/// Largest number of wires in a sum that [`are_exclusive`] examines. The limit keeps the time of an
/// audit linear.
const MAX_EXCLUSIVE: usize = 256;

/// Returns whether the sum of the terms determines the value of each of its wires, for example the
/// bits of a number.
///
/// That is the case if each weight is greater than the largest sum of all terms with smaller
/// weights, and the largest sum of all terms is below the field modulus r: then no two choices of
/// values have the same sum. A negative weight counts by its magnitude, because `-weight * wire`
/// and `weight * (bound - wire)` differ only by a constant.
pub(super) fn are_unique(terms: &Lc, facts: &Facts) -> bool {
    // Divide all weights by the weight of the lowest digit. It can be 1, or any weight that is not
    // twice another weight.
    let weights: HashSet<Fr> = terms.iter().flat_map(|(_, k)| [*k, -*k]).collect();
    let half = Fr::from(2_u8).inverse().expect("r is odd");
    let lowest = terms
        .iter()
        .map(|(_, k)| *k)
        .filter(|k| !weights.contains(&(*k * half)));
    let mut candidates = std::iter::once(Fr::ONE).chain(lowest.take(MAX_UNITS));
    !terms.is_empty()
        && candidates.any(|unit| {
            let unit = unit.inverse().expect("no coefficient is zero");
            let weights = terms
                .iter()
                .map(|&(wire, k)| (signed(k * unit).magnitude().clone(), wire));
            are_growing(weights.collect(), facts)
        })
}

fn are_growing(mut weights: Vec<(BigUint, u32)>, facts: &Facts) -> bool {
    weights.sort();
    let mut total = BigUint::zero();
    for (weight, wire) in weights {
        let Some(bound) = facts.bound(wire) else {
            return false;
        };
        if weight <= total {
            return false;
        }
        total += weight * bound;
    }
    total < *modulus().magnitude()
}

/// Bits of which exactly one is 1: a constraint says that their sum is 1.
#[derive(Debug)]
pub(super) struct OneHot {
    bits: Vec<u32>,
}

/// Returns all groups of at least two bits that add up to one.
pub(super) fn one_hot(system: &System, facts: &Facts) -> Vec<OneHot> {
    let groups = system.relations.iter().filter_map(|relation| {
        let Relation::Linear(lc) = relation else {
            return None;
        };
        let bits = sum_to_one(lc)?;
        bits.iter()
            .all(|bit| facts.is_bit(*bit))
            .then_some(OneHot { bits })
    });
    groups.collect()
}

/// Returns the wires of `x + y + ... = 1`, if there are at least two.
pub(super) fn sum_to_one(lc: &Lc) -> Option<Vec<u32>> {
    let (&(first, minus_one), terms) = lc.split_first()?;
    let is_sum = first == 0 && terms.len() > 1 && terms.iter().all(|(_, k)| *k == -minus_one);
    is_sum.then(|| terms.iter().map(|(wire, _)| *wire).collect())
}

impl OneHot {
    /// Returns whether a known sum of `terms` determines which of these bits is 1. This holds if
    /// all bits that are not yet known have different weights in the sum. A bit that the sum
    /// does not contain has the weight 0.
    pub(super) fn decides(&self, terms: &Lc, unique: &Unique) -> bool {
        if !terms.iter().all(|(wire, _)| self.bits.contains(wire)) {
            return false;
        }
        let open = self.bits.iter().filter(|bit| !unique.is_known(**bit));
        let mut weights: Vec<Fr> = open.map(|bit| coefficient(terms, *bit)).collect();
        weights.sort();
        weights.windows(2).all(|pair| pair[0] != pair[1])
    }
}

/// Returns whether at most one of the terms can be nonzero, and known wires select which. The sum
/// then determines all terms.
///
/// Each wire `x` has a constraint `x (s - k) = 0`. The known sum `s` is the same for all wires, and
/// the constant `k` is different for each wire, as in the decoder of an index.
pub(super) fn are_exclusive(terms: &Lc, system: &System, unique: &Unique) -> bool {
    let mut keys = terms
        .iter()
        .map(|(wire, _)| zero_unless(*wire, system, unique));
    let Some(Some((sum, first))) = keys.next() else {
        return false;
    };
    let mut constants = BTreeSet::from([first]);
    terms.len() <= MAX_EXCLUSIVE
        && keys.all(|key| key.is_some_and(|(other, k)| other == sum && constants.insert(k)))
}

/// Finds a constraint `wire * (sum - constant) = 0` with a known sum, and returns the sum and the
/// constant. The wire is zero unless the sum equals the constant.
fn zero_unless(wire: u32, system: &System, unique: &Unique) -> Option<(Lc, Fr)> {
    let uses = system.uses[wire as usize].iter();
    let factors = uses.filter_map(|(index, _)| match &system.relations[*index as usize] {
        Relation::Product { a, b, c } if c.is_empty() => match (a.as_slice(), b.as_slice()) {
            ([(w, _)], _) if *w == wire => Some(b),
            (_, [(w, _)]) if *w == wire => Some(a),
            _ => None,
        },
        _ => None,
    });
    let mut known = factors.filter(|lc| lc.iter().all(|(wire, _)| unique.is_known(*wire)));
    let mut sum = monic(known.next()?);
    let constant = coefficient(&sum, 0);
    sum.retain(|(wire, _)| *wire != 0);
    Some((sum, constant))
}
