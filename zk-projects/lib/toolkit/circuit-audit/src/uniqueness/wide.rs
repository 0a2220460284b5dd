//! Checks whether a decomposition into 254 or more bits is unique. This requires a comparison with
//! the modulus r.
//!
//! 254 bits can represent every number x below 2^254 - r also as x + r. A strict decomposition
//! therefore compares the bits with r - 1. The audit tests whether the constraints do that. A
//! number above r - 1 has the same highest bits as r - 1, down to a bit that is 1 where r -
//! 1 has 0. For each bit at which r - 1 has a 0, the audit assumes that the number has a 1 there,
//! and the same higher bits as r - 1. From these values it derives the values of other wires, until
//! two values of one wire contradict each other. If each of these assumptions leads to a
//! contradiction, no number above r - 1 is possible, whatever form the comparison has. A comparison
//! by a sum has no such contradiction while the lower bits are unknown; [`super::residues`] covers
//! it.
//!
//! The same test shows that a bit is the *sign* of a number: 1 exactly if the number is above r /
//! 2. The sign tells the two roots of a square apart.

use std::collections::{BTreeSet, HashMap, HashSet};

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BigInt, BigInteger, Field, PrimeField, Zero};

use super::residues::{Congruence, Equation, equations};
use crate::LinearCombination;
use crate::clock::Clock;
use crate::system::facts::Facts;
use crate::system::tables::Tables;
use crate::system::{Relation, System, inverse};

/// Largest number of bits of one equation that are tried as a sign.
const MAX_SIGNS: usize = 4;

/// A decomposition into at least as many bits as the field modulus r has.
#[derive(Debug)]
pub(crate) struct Chain {
    /// The wires of the bits, the lowest first.
    pub(crate) bits: Vec<u32>,
    /// True if the bits can only represent numbers below r.
    pub(crate) is_strict: bool,
    /// If the bits are strict and represent a wire that is squared, the wire of its sign.
    pub(crate) sign: Option<u32>,
}

impl Chain {
    /// Returns whether this bit decomposition allows only one value for each wire of `terms`.
    /// `terms` are those terms of its constraint whose values are not known yet.
    pub(crate) fn decides(&self, terms: &LinearCombination) -> bool {
        if !self.is_strict {
            return false;
        }
        let bits: BTreeSet<u32> = self.bits.iter().copied().collect();
        terms.iter().all(|(w, _)| bits.contains(w))
    }
}

/// Returns all bit decompositions with at least as many bits as r, the order of the field, by
/// the index of their relation.
pub(crate) fn chains(
    system: &System,
    facts: &Facts,
    tables: &Tables,
    clock: &Clock<'_>,
) -> HashMap<u32, Chain> {
    let chain = |(index, relation): (u32, &Relation)| {
        let bits = longest_chain(relation.parts().c, facts, Fr::MODULUS_BIT_SIZE as usize)?;
        clock.report(
            "examining decompositions",
            index as usize,
            system.relations.len(),
        );
        if clock.is_over() {
            return None;
        }

        let equations = equations(system, tables, &bits);
        let congruences: Vec<_> = equations.iter().flat_map(Equation::at_fixed_bits).collect();
        let largest = (-Fr::ONE).into_bigint();
        let is_strict =
            Assumptions::new(system).excludes_beyond(largest, Side::Above, &bits, &congruences);

        let is_root = is_strict && is_squared(system, relation, &bits);
        let sign = is_root.then(|| sign(system, &equations, &bits)).flatten();
        Some((
            index,
            Chain {
                bits,
                is_strict,
                sign,
            },
        ))
    };
    (0..).zip(&system.relations).filter_map(chain).collect()
}

/// Returns the longest list of at least `least` bits in which each has twice the weight of the one
/// before.
pub(crate) fn longest_chain(
    lc: &LinearCombination,
    facts: &Facts,
    least: usize,
) -> Option<Vec<u32>> {
    if lc.len() < least {
        return None;
    }

    let bits = lc
        .iter()
        .filter(|(wire, _)| *wire != 0 && facts.is_bit(*wire));
    let by_weight: HashMap<Fr, u32> = bits.map(|&(wire, k)| (k, wire)).collect();

    let doubled: HashSet<Fr> = by_weight.keys().map(Fr::double).collect();
    let starts = by_weight.keys().filter(|k| !doubled.contains(k));
    let chain = |start: &Fr| -> Vec<u32> {
        let weights = std::iter::successors(Some(*start), |k| Some(k.double()));
        let bits = weights.map_while(|k| by_weight.get(&k).copied());
        bits.take(by_weight.len()).collect()
    };
    starts
        .map(chain)
        .max_by_key(|chain| (chain.len(), chain[0]))
        .filter(|chain| chain.len() >= least)
}

/// Returns whether the relation says that the bits represent a multiple of a wire that is squared.
fn is_squared(system: &System, relation: &Relation, bits: &[u32]) -> bool {
    let is_number = |(wire, _): &(u32, Fr)| {
        let mut uses = system.uses[*wire as usize].iter();
        !bits.contains(wire) && uses.any(|(_, places)| places.a && places.b)
    };
    matches!(relation, Relation::Linear(lc) if lc.len() == bits.len() + 1 && lc.iter().any(is_number))
}

/// Returns a wire that is 1 if the bits represent a number above r / 2, and otherwise 0.
fn sign(system: &System, equations: &[Equation], bits: &[u32]) -> Option<u32> {
    let half = Fr::MODULUS_MINUS_ONE_DIV_TWO;
    let above = (Fr::from(half) + Fr::ONE).into_bigint();
    equations.iter().find_map(|equation| {
        // A sign has a use besides its bit constraint and the sum that it belongs to.
        let is_used = |(bit, _): &(u32, u64)| system.uses[*bit as usize].len() > 2;
        let mut candidates = equation.bits().filter(is_used).take(MAX_SIGNS);
        let found = candidates.find(|&(bit, exponent)| {
            let congruence = [equation.up_to(exponent)];
            // The value 0 must exclude the upper half of the field, and 1 the lower half.
            let cases = [(Fr::ZERO, half, Side::Above), (Fr::ONE, above, Side::Below)];
            cases.into_iter().all(|(value, limit, side)| {
                let mut assumed = Assumptions::new(system);
                assumed.assume(bit, value).is_err()
                    || assumed.excludes_beyond(limit, side, bits, &congruence)
            })
        });
        found.map(|(bit, _)| bit)
    })
}

/// The numbers on one side of a limit, without the limit itself.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Above,
    Below,
}

/// Values of wires that were assumed, or derived from assumed values.
struct Assumptions<'a> {
    system: &'a System,
    values: HashMap<u32, Fr>,
    /// The wires of `values` in the order in which they were set, for backtracking.
    order: Vec<u32>,
}

/// An error: two different values were derived for one wire.
struct Contradiction;

/// A linear combination, split into the sum of the terms whose wires have known values, and the
/// list of the other terms.
struct PartialSum {
    value: Fr,
    open: LinearCombination,
}

impl<'a> Assumptions<'a> {
    fn new(system: &'a System) -> Self {
        Self {
            system,
            values: HashMap::new(),
            order: Vec::new(),
        }
    }

    /// Returns whether the constraints exclude that the bits represent a number on this side of
    /// `limit`.
    fn excludes_beyond(
        mut self,
        limit: BigInt<4>,
        side: Side,
        bits: &[u32],
        congruences: &[Congruence],
    ) -> bool {
        // A number beyond the limit shares its highest bits, and then differs towards `side`.
        // Refute this at each position, then assume the bit of the limit and go on.
        let is_above = side == Side::Above;
        for (index, bit) in bits.iter().enumerate().rev() {
            if limit.get_bit(index) != is_above {
                let before = self.order.len();
                let is_possible = self.assume(*bit, Fr::from(is_above)).is_ok();
                if is_possible && !congruences.iter().any(|c| c.excludes(&self.values)) {
                    return false;
                }
                self.forget(before);
            }
            if self.assume(*bit, Fr::from(limit.get_bit(index))).is_err() {
                return true;
            }
        }
        true
    }

    /// Assumes a value for a wire, and derives the values of other wires from it.
    fn assume(&mut self, wire: u32, value: Fr) -> Result<(), Contradiction> {
        let mut next = self.order.len();
        self.set(wire, value)?;
        while let Some(&wire) = self.order.get(next) {
            next += 1;
            let system = self.system;
            for (index, _) in &system.uses[wire as usize] {
                self.follow(&system.relations[*index as usize])?;
            }
        }
        Ok(())
    }

    /// Forgets all assumed and derived values except the first `count`.
    fn forget(&mut self, count: usize) {
        for wire in self.order.drain(count..) {
            self.values.remove(&wire);
        }
    }

    fn set(&mut self, wire: u32, value: Fr) -> Result<(), Contradiction> {
        match self.values.get(&wire) {
            Some(old) if *old == value => {}
            Some(_) => return Err(Contradiction),
            None => {
                self.values.insert(wire, value);
                self.order.push(wire);
            }
        }
        Ok(())
    }

    fn partial_sum(&self, lc: &LinearCombination) -> PartialSum {
        let mut known = PartialSum {
            value: Fr::zero(),
            open: LinearCombination::new(),
        };
        for &(wire, k) in lc {
            match self.values.get(&wire) {
                _ if wire == 0 => known.value += k,
                Some(value) => known.value += k * value,
                None => known.open.push((wire, k)),
            }
        }
        known
    }

    /// Sets the wire that the relation determines, or checks it if all its wires have values.
    fn follow(&mut self, relation: &Relation) -> Result<(), Contradiction> {
        let is_open = |(wire, _): &&(u32, Fr)| *wire != 0 && !self.values.contains_key(wire);
        if matches!(relation, Relation::Linear(lc) if lc.iter().filter(is_open).nth(1).is_some()) {
            return Ok(());
        }

        let (a, b, c) = match relation {
            Relation::Linear(lc) => {
                return self.solve(
                    Fr::ZERO,
                    &self.partial_sum(&LinearCombination::new()),
                    &self.partial_sum(lc),
                );
            }
            Relation::Product { a, b, c } => (
                self.partial_sum(a),
                self.partial_sum(b),
                self.partial_sum(c),
            ),
        };
        match (a.open.is_empty(), b.open.is_empty()) {
            (true, _) => self.solve(a.value, &b, &c),
            (_, true) => self.solve(b.value, &a, &c),
            _ => Ok(()),
        }
    }

    /// Solves `factor * other = product` if exactly one wire has no value yet. If all wires have
    /// values, checks the equation.
    fn solve(
        &mut self,
        factor: Fr,
        other: &PartialSum,
        product: &PartialSum,
    ) -> Result<(), Contradiction> {
        let open = &product.open - &other.open * factor;
        let rest = factor * other.value - product.value;
        match open.as_slice() {
            [] if rest.is_zero() => Ok(()),
            [] => Err(Contradiction),
            [(wire, k)] => self.set(*wire, rest * inverse(*k)),
            _ => Ok(()),
        }
    }
}
