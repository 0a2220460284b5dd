//! Division of integers: `q * divisor + rest = dividend` with `rest < divisor`.
//!
//! If `q * divisor + rest` is always below the field modulus r, the equation holds for integers.
//! Quotient and remainder of an integer division are unique. A constant divisor needs no rule of
//! its own: quotient and remainder are then digits ([`super::digits`]).

use std::collections::VecDeque;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::BigInt;

use super::Unique;
use crate::LinearCombination;
use crate::system::facts::Facts;
use crate::system::ranges::{MODULUS, Range};
use crate::system::{Relation, RelationParts, System, inverse};

/// Largest number of linear combinations that are examined to show that the remainder is below the
/// divisor.
const MAX_FORMS: usize = 64;

/// Returns the quotient and the remainder if the product is part of a division that determines
/// both.
///
/// The remainder is in the product's result, or in a linear relation with that result.
pub(crate) fn decided(
    system: &System,
    facts: &Facts,
    unique: &Unique,
    product: &Relation,
) -> Option<[u32; 2]> {
    let RelationParts { a, b, c } = product.parts();
    let (quotient, k, factor) = match (a.as_slice(), b.as_slice()) {
        (&[(wire, k)], _) if unique.open(b).is_empty() => (wire, k, b),
        (_, &[(wire, k)]) if unique.open(a).is_empty() => (wire, k, a),
        _ => return None,
    };
    let max_quotient = BigInt::from(facts.bound(quotient)?.clone());
    let [(result, _)] = *unique.open(c) else {
        return None;
    };

    let linear = system.linear_relations_of(result);
    let forms = linear.map(|lc| c.eliminated(result, lc));
    std::iter::once(c.clone()).chain(forms).find_map(|c| {
        let [(rest, weight)] = *unique.open(&c) else {
            return None;
        };

        // The relation is now `quotient * divisor + rest = known`.
        let divisor = factor * (-k * inverse(weight));
        let Range { low, high } = facts.ranges.interval(&divisor)?;
        let largest = &max_quotient * high + BigInt::from(facts.bound(rest)?.clone());
        let is_exact = rest != quotient && low >= BigInt::zero() && largest < *MODULUS;
        (is_exact && is_below(system, facts, rest, &divisor)).then_some([quotient, rest])
    })
}

/// Returns whether the bounded wire `rest` is always less than `divisor`.
///
/// Rewrites `gap = divisor - rest - 1` with linear relations, until its bounds show `gap >= 0` and
/// `rest + 1 + gap < r`. That sum is then the divisor as an integer.
fn is_below(system: &System, facts: &Facts, rest: u32, divisor: &LinearCombination) -> bool {
    let Some(max_rest) = facts.bound(rest).cloned().map(BigInt::from) else {
        return false;
    };

    let gap = divisor - LinearCombination::wire(rest) - LinearCombination::constant(Fr::ONE);
    let mut seen = vec![gap.clone()];
    let mut queue = VecDeque::from([(gap, vec![rest])]);
    while let Some((gap, new_wires)) = queue.pop_front() {
        let interval = facts.ranges.interval(&gap);
        if interval
            .is_some_and(|gap| gap.low >= BigInt::zero() && gap.high + &max_rest + 1 < *MODULUS)
        {
            return true;
        }

        for wire in new_wires {
            for relation in system.linear_relations_of(wire) {
                let form = gap.eliminated(wire, relation);
                if seen.len() < MAX_FORMS && !seen.contains(&form) {
                    let is_new = |wire: &u32| *wire != 0 && gap.coefficient(*wire).is_zero();
                    let wires = form.wires().filter(is_new);
                    let wires = wires.filter(|wire| !facts.is_bit(*wire)).collect();
                    seen.push(form.clone());
                    queue.push_back((form, wires));
                }
            }
        }
    }
    false
}
