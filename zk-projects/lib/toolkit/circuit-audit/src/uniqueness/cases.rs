//! Case analysis for products that share a factor: a wire is unique if it is unique both when the
//! factor is zero and when it is not.
//!
//! A test whether the wire `x` is zero has the result `out`, and a helper wire `inverse`.
//! It consists of two such products, `x * inverse = 1 - out` and `x * out = 0`. If `x` is zero, the
//! first gives `out = 1`; if not, the second gives `out = 0`. In both cases `out` is unique.
//! `inverse` is unique only in the second case. In the first it is multiplied by zero in every
//! constraint, so that no other wire depends on it: it is *harmless*.

use std::collections::BTreeSet;

use super::Unique;
use crate::LinearCombination;
use crate::system::{Relation, System};
use ark_ff::Zero;

/// Largest number of products with the same factor that are examined together. The limit keeps the
/// time of an audit linear.
const MAX_PRODUCTS: usize = 64;

/// The result of the case analysis for one factor.
#[derive(Debug, Default)]
pub(crate) struct DecidedWires {
    /// Wires that have only one possible value in both cases, each after those that it needs.
    pub(crate) unique: Vec<u32>,
    /// Wires that the prover can sometimes choose, but without any effect: in those cases, every
    /// constraint multiplies them by zero.
    pub(crate) harmless: BTreeSet<u32>,
}

/// Examines the products in `constraints`, which all contain `factor`, and returns the wires that
/// these products prove to be unique or harmless. All wires of `factor` must be known to be unique.
pub(crate) fn examine(
    system: &System,
    unique: &Unique,
    factor: &LinearCombination,
    constraints: &[u32],
) -> DecidedWires {
    if constraints.len() > MAX_PRODUCTS {
        return DecidedWires::default();
    }

    let products: Vec<(&LinearCombination, &LinearCombination)> = constraints
        .iter()
        .filter_map(|index| match &system.relations[*index as usize] {
            Relation::Product { a, b, c } if a.monic() == *factor => Some((b, c)),
            Relation::Product { a, c, .. } => Some((a, c)),
            Relation::Linear(_) => None,
        })
        .collect();

    // Each product is `factor * other = c`. If the factor is zero, it says `c = 0`.
    let if_zero = fixed_point(unique, |found| {
        let sums = products.iter().map(|(_, c)| only_open(unique, found, &[c]));
        sums.flatten().collect()
    });
    // Otherwise it determines its only open wire, unless that is on both sides and may cancel.
    let if_nonzero = fixed_point(unique, |found| {
        let open = products.iter().filter_map(|(other, c)| {
            let wire = only_open(unique, found, &[other, c])?;
            let is_once = other.coefficient(wire).is_zero() || c.coefficient(wire).is_zero();
            is_once.then_some(wire)
        });
        open.collect()
    });

    let is_harmless = |wire: &&u32| {
        let uses = &system.uses[**wire as usize];
        let is_hint = **wire >= system.inputs.end;
        is_hint
            && uses
                .iter()
                .all(|(index, places)| constraints.contains(index) && !places.c)
    };
    let (unique, others): (Vec<u32>, Vec<u32>) =
        if_nonzero.iter().partition(|wire| if_zero.contains(wire));
    DecidedWires {
        unique,
        harmless: others.iter().filter(is_harmless).copied().collect(),
    }
}

/// Repeats a step until it finds no new wires. Returns all wires that it found, in this order.
fn fixed_point(unique: &Unique, step: impl Fn(&BTreeSet<u32>) -> Vec<u32>) -> Vec<u32> {
    let mut order = Vec::new();
    let mut found = BTreeSet::new();
    loop {
        let new = step(&found);
        debug_assert!(
            new.iter().all(|wire| !unique.is_known(*wire)),
            "only open wires are found"
        );
        let before = found.len();
        order.extend(new.into_iter().filter(|wire| found.insert(*wire)));
        if found.len() == before {
            return order;
        }
    }
}

/// Returns the only wire in `combinations` that is neither known to be unique nor in `found`.
/// `None` if there is no such wire or more than one.
fn only_open(
    unique: &Unique,
    found: &BTreeSet<u32>,
    combinations: &[&LinearCombination],
) -> Option<u32> {
    let wires = combinations.iter().flat_map(|lc| lc.wires());
    let mut open = wires.filter(|wire| !unique.is_known(*wire) && !found.contains(wire));
    let first = open.next()?;
    open.all(|wire| wire == first).then_some(first)
}
