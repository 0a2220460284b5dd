//! Derives facts that hold for every valid witness: ranges of wires, and linear combinations that
//! are never zero.
//!
//! Ranges follow from `wire (wire - 1) = 0`, from a product of bits, from a sum of weighted bits,
//! and so on until nothing changes: each constraint gives a range to the last of its wires that has
//! none. A constraint can also narrow a range, as the comparison `x < 7` does for a number of three
//! bits.

use std::collections::{HashMap, HashSet, VecDeque};

use ark_bn254::Fr;
use ark_ff::{One, Zero};
use num_bigint::{BigInt, BigUint, Sign};

use super::polynomial::Polynomial;
use super::ranges::{MODULUS, Range, Ranges};
use super::{Relation, RelationParts, System, inverse};
use crate::LinearCombination;
use crate::clock::Clock;

/// Maximum number of bits in a constraint for a brute-force search for a wire's range.
const TRIED_BITS: usize = 4;
/// Largest number of times that a wire's range is narrowed, and of wires that are tried in one
/// relation. This keeps the time linear.
const MAX_NARROWED: usize = 4;

/// The known ranges of wires, and the linear combinations that are known to be nonzero.
#[derive(Debug)]
pub(crate) struct Facts {
    pub(crate) ranges: Ranges,
    /// Monic linear combinations that are never zero.
    pub(crate) nonzero: HashSet<LinearCombination>,
    pub(crate) zero_tests: Vec<ZeroTest>,
}

/// Two products with a common factor, such as `x * result = 0` and `x * inverse = 1 - result`.
///
/// If `x` is not zero, the first product allows one value for the result. If `x` is zero, the
/// second allows one. So the result has one of two values, whatever is known about `x`.
#[derive(Debug)]
pub(crate) struct ZeroTest {
    pub(crate) result: u32,
    pub(crate) inverse: Option<u32>,
    pub(crate) relations: [u32; 2],
    /// The result's two values.
    values: [Fr; 2],
}

fn zero_tests(system: &System) -> Vec<ZeroTest> {
    // Solves `lc = 0` if it has only one wire. Returns this wire and its value.
    let root = |lc: &LinearCombination| match *lc.as_slice() {
        [(wire, _)] if wire != 0 => Some((wire, Fr::zero())),
        [(0, offset), (wire, k)] => Some((wire, -offset * inverse(k))),
        _ => None,
    };

    let zero_products = system
        .relations
        .iter()
        .map(Relation::parts)
        .filter(|parts| parts.c.is_empty());
    let factors = zero_products.flat_map(|parts| [parts.a, parts.b]);
    let in_zero_products: HashSet<u32> = factors.filter_map(root).map(|(wire, _)| wire).collect();

    // The products `x * inverse = 1 - result` by `x` and `result`. To keep this map small, it has
    // only results that are a factor of zero.
    let mut inverse_products = HashMap::new();
    for (index, relation) in (0..).zip(&system.relations) {
        if let Relation::Product { a, b, c } = relation
            && let Some((result, if_zero)) = root(c)
            && in_zero_products.contains(&result)
        {
            for (x, hint) in [(a, b), (b, a)] {
                inverse_products
                    .entry((x.monic(), result))
                    .or_insert((index, hint, if_zero));
            }
        }
    }

    let test = |first: u32, x: &LinearCombination, other: &LinearCombination| {
        let (result, if_not_zero) = root(other)?;
        let &(second, hint, if_zero) = inverse_products.get(&(x.monic(), result))?;
        Some(ZeroTest {
            result,
            inverse: root(hint).map(|(wire, _)| wire),
            relations: [first, second],
            values: [if_zero, if_not_zero],
        })
    };
    let relations = (0..).zip(&system.relations);
    let tests = relations.filter_map(|(index, relation)| match relation {
        Relation::Product { a, b, c } if c.is_empty() => {
            test(index, a, b).or_else(|| test(index, b, a))
        }
        _ => None,
    });
    tests.collect()
}

impl Facts {
    /// Derives ranges and nonzero linear combinations from the constraints and from `given`.
    /// `given` contains the upper bounds of wires that the verifier enforces.
    pub(crate) fn new(system: &System, given: &[(u32, BigUint)], clock: &Clock<'_>) -> Self {
        let mut facts = Self {
            ranges: Ranges(vec![None; system.wires as usize]),
            nonzero: HashSet::new(),
            zero_tests: zero_tests(system),
        };

        for test in &facts.zero_tests {
            facts.ranges.set(test.result, Range::covering(&test.values));
        }
        for (wire, bound) in given {
            let low = BigInt::zero();
            let high = bound.clone().into();
            facts.ranges.set(*wire, Range { low, high }.normalised());
        }

        // If a product is a constant other than zero, neither factor is zero.
        for relation in &system.relations {
            if let Relation::Product { a, b, c } = relation
                && c.as_constant().is_some_and(|c| !c.is_zero())
            {
                facts.nonzero.extend([a.monic(), b.monic()]);
            }
        }

        facts.derive_ranges(system, clock);
        facts
    }

    fn derive_ranges(&mut self, system: &System, clock: &Clock<'_>) {
        let mut without_range = vec![0; system.relations.len()];
        for wire in (1..system.wires).filter(|wire| self.ranges.get(*wire).is_none()) {
            for (index, _) in &system.uses[wire as usize] {
                without_range[*index as usize] += 1;
            }
        }

        let mut queue: VecDeque<u32> = (0..).take(system.relations.len()).collect();
        let mut is_queued = vec![true; system.relations.len()];
        let mut narrowed = vec![0; system.wires as usize];
        while let Some(index) = queue.pop_front()
            && !clock.is_over()
        {
            is_queued[index as usize] = false;
            let relation = &system.relations[index as usize];
            let found = match without_range[index as usize] {
                0 => self.narrowed(relation, |wire| narrowed[wire as usize] < MAX_NARROWED),
                1 => self.range_of_last(relation),
                _ => None,
            };
            let Some((wire, range)) = found else {
                continue;
            };

            let is_new = self.ranges.get(wire).is_none();
            self.ranges.set(wire, Some(range));
            narrowed[wire as usize] += usize::from(!is_new);
            for &(user, _) in &system.uses[wire as usize] {
                without_range[user as usize] -= usize::from(is_new);
                if !std::mem::replace(&mut is_queued[user as usize], true) {
                    queue.push_back(user);
                }
            }
        }
    }

    /// Returns a wire of a relation for which the ranges of the other wires give a smaller range.
    fn narrowed(
        &self,
        relation: &Relation,
        may_change: impl Fn(u32) -> bool,
    ) -> Option<(u32, Range)> {
        let wires = relation.combinations().flatten().map(|(wire, _)| *wire);
        let numbers = wires.filter(|wire| *wire != 0 && !self.is_bit(*wire) && may_change(*wire));
        let mut numbers: Vec<u32> = numbers.collect();
        // Wires whose range wraps around r come first.
        numbers.sort_by_key(|wire| self.bound(*wire).is_some());

        numbers.into_iter().take(MAX_NARROWED).find_map(|wire| {
            let new = self.range_from(relation, wire)?;
            Some((wire, self.ranges.get(wire)?.narrowed(new)?))
        })
    }

    /// Records linear combinations that are not zero in any witness.
    pub(crate) fn add_nonzero(&mut self, combinations: &[LinearCombination]) {
        self.nonzero
            .extend(combinations.iter().map(LinearCombination::monic));
    }

    /// Returns the upper bound of the wire as an integer in `0..r`, if its range gives one.
    pub(crate) fn bound(&self, wire: u32) -> Option<&BigUint> {
        let Range { low, high } = self.ranges.get(wire)?;
        (low.sign() != Sign::Minus && *high < *MODULUS).then(|| high.magnitude())
    }

    /// Returns whether the wire is known to be 0 or 1.
    pub(crate) fn is_bit(&self, wire: u32) -> bool {
        self.ranges.is_bit(wire)
    }

    /// Returns whether the linear combination is known to be nonzero.
    pub(crate) fn is_nonzero(&self, lc: &LinearCombination) -> bool {
        self.ranges.excludes_zero(lc) || self.nonzero.contains(&lc.monic())
    }

    fn range_of_last(&self, relation: &Relation) -> Option<(u32, Range)> {
        let mut wires = relation.combinations().flatten().map(|(wire, _)| *wire);
        let wire = wires.find(|wire| *wire != 0 && self.ranges.get(*wire).is_none())?;
        Some((wire, self.range_from(relation, wire)?.normalised()?))
    }

    /// Computes a range of a wire from the ranges of the relation's other wires.
    pub(crate) fn range_from(&self, relation: &Relation, wire: u32) -> Option<Range> {
        if let Relation::Product { .. } = relation {
            let wires = relation.wires().into_iter().map(|(wire, _)| wire);
            let others: Vec<u32> = wires.filter(|other| *other != wire).collect();
            if others.len() <= TRIED_BITS && others.iter().all(|w| self.is_bit(*w)) {
                return range_by_trying(relation, wire, &others);
            }
        }
        self.range_by_interval(relation, wire)
    }

    /// In the relation `a * b = c`, write `c` as `k * wire + rest`: `k` is the wire's coefficient,
    /// and `rest` is the sum of the other terms. Returns the interval of `wire = (a * b - rest) /
    /// k`, evaluated over the integers.
    fn range_by_interval(&self, relation: &Relation, wire: u32) -> Option<Range> {
        let RelationParts { a, b, c } = relation.parts();
        if !a.coefficient(wire).is_zero() || !b.coefficient(wire).is_zero() {
            return None;
        }

        let k = inverse(c.coefficient(wire));
        let mut rest = c * -k;
        rest.retain(|(other, _)| *other != wire);
        let rest = self.ranges.interval(&rest)?;

        let a = self.ranges.interval(&(a * k))?;
        let b = self.ranges.interval(b)?;
        let products = [
            &a.low * &b.low,
            &a.low * &b.high,
            &a.high * &b.low,
            &a.high * &b.high,
        ];
        Some(Range {
            low: rest.low + products.iter().min()?,
            high: rest.high + products.iter().max()?,
        })
    }
}

/// Returns the relation as a polynomial in one wire. `at` gives the values of the other wires.
pub(crate) fn polynomial(relation: &Relation, wire: u32, at: impl Fn(u32) -> Fr) -> Polynomial {
    let split = |lc: &LinearCombination| {
        let rest = lc.iter().filter(|(w, _)| *w != wire);
        let rest: Fr = rest
            .map(|&(w, x)| x * if w == 0 { Fr::one() } else { at(w) })
            .sum();
        (rest, lc.coefficient(wire))
    };

    let RelationParts { a, b, c } = relation.parts();
    let (a0, a1) = split(a);
    let (b0, b1) = split(b);
    let (c0, c1) = split(c);
    // (a0 + a1 x) (b0 + b1 x) - (c0 + c1 x)
    Polynomial::new(vec![a0 * b0 - c0, a0 * b1 + a1 * b0 - c1, a1 * b1])
}

/// Finds the range of `wire` by trying all values of `bits`, which are the relation's other wires.
fn range_by_trying(relation: &Relation, wire: u32, bits: &[u32]) -> Option<Range> {
    let mut values = Vec::new();
    for choice in 0_u32..1 << bits.len() {
        let value = |w: u32| {
            let at = bits.iter().position(|bit| *bit == w);
            let is_set = choice >> at.expect("the relation's other wires are bits") & 1 == 1;
            if is_set { Fr::one() } else { Fr::zero() }
        };
        let polynomial = polynomial(relation, wire, value);
        // The zero polynomial allows every value of the wire.
        if polynomial.is_zero() {
            return None;
        }
        values.extend(polynomial.roots());
    }

    values.dedup();
    Range::covering(&values)
}
