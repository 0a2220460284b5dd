//! Completes a witness after some of its values were changed.
//!
//! The solver computes each wire that a relation determines, and splits numbers into bits. If no
//! relation determines a further wire, it gives the next wire its old value. It does not try all
//! possibilities, so a failure proves nothing.

use std::collections::{BTreeMap, HashMap, VecDeque};

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BigInteger, Field, PrimeField, Zero};
use num_bigint::BigUint;

use super::facts::Facts;
use super::system::{Lc, Relation, System, inverse, scaled, sum};

/// Largest number of terms that one solver evaluates in all its attempts. They take a few seconds.
const MAX_WORK: usize = 20_000_000;
/// Largest number of wires in one attempt whose old values do not fit.
const MAX_LEFT_OUT: usize = 16;
/// The cost of a division, in terms.
const DIVISION: usize = 50;

/// An error: the values violate a relation.
struct Conflict;

pub(super) struct Solver<'a> {
    system: &'a System,
    facts: &'a Facts,
    /// All wires, each after the wires from which it is computed.
    order: &'a [u32],
    old: &'a [Fr],
    values: Vec<Option<Fr>>,
    /// The wires that got a value in this attempt, in order.
    trail: Vec<u32>,
    queue: VecDeque<u32>,
    is_queued: Vec<bool>,
    /// Maps `2^i` to `i`.
    exponents: HashMap<Fr, usize>,
    work: usize,
}

impl<'a> Solver<'a> {
    pub(super) fn new(
        system: &'a System,
        facts: &'a Facts,
        order: &'a [u32],
        old: &'a [Fr],
    ) -> Self {
        let powers = std::iter::successors(Some(Fr::ONE), |k| Some(k.double()));
        Self {
            system,
            facts,
            order,
            old,
            values: Vec::new(),
            trail: Vec::new(),
            queue: VecDeque::new(),
            is_queued: vec![false; system.relations.len()],
            exponents: powers.zip(0..Fr::MODULUS_BIT_SIZE as usize).collect(),
            work: 0,
        }
    }

    /// Chooses the wires that keep their old values in the following attempts.
    pub(super) fn keep(&mut self, is_kept: impl Fn(u32) -> bool) {
        let old = (0..).zip(self.old);
        let kept = old.map(|(wire, value)| (wire == 0 || is_kept(wire)).then_some(*value));
        self.values = kept.collect();
        self.work += self.values.len();
    }

    /// Adds wires to those that keep their old values.
    pub(super) fn keep_also(&mut self, wires: &[u32]) {
        for wire in wires {
            self.values[*wire as usize] = Some(self.old[*wire as usize]);
        }
    }

    /// Returns whether the solver has exceeded [`MAX_WORK`]. All further attempts then fail.
    pub(super) fn is_exhausted(&self) -> bool {
        self.work > MAX_WORK
    }

    /// Searches for a witness in which the given wires, which must not be kept, have the given
    /// values.
    pub(super) fn solve(&mut self, changes: &[(u32, Fr)]) -> Option<Vec<Fr>> {
        let is_solved = self.assume(changes) && self.complete();
        let found = is_solved.then(|| self.values.iter().copied().collect());
        self.forget(0);
        found.flatten()
    }

    fn complete(&mut self) -> bool {
        // A wire whose old value does not fit is left out at first: later wires may determine it.
        let mut left_out = Vec::new();
        for &wire in self.order {
            let old = self.old[wire as usize];
            if self.values[wire as usize].is_none()
                && !self.assume(&[(wire, old)])
                && !(self.facts.is_bit(wire) && self.assume(&[(wire, Fr::ONE - old)]))
            {
                left_out.push(wire);
                if left_out.len() > MAX_LEFT_OUT {
                    return false;
                }
            }
        }
        let has_value = |wire: &u32| self.values[*wire as usize].is_some();
        left_out.iter().all(has_value)
    }

    /// Sets wires and derives others. After a conflict, restores the previous state and returns
    /// `false`.
    fn assume(&mut self, changes: &[(u32, Fr)]) -> bool {
        let before = self.trail.len();
        let set = |&(wire, value): &(u32, Fr)| self.set(wire, value);
        let mut result = changes.iter().try_for_each(set);
        while let Some(index) = self.queue.pop_front() {
            self.is_queued[index as usize] = false;
            result = result.and_then(|()| self.follow(&self.system.relations[index as usize]));
        }
        if result.is_err() {
            self.forget(before);
        }
        result.is_ok()
    }

    fn forget(&mut self, count: usize) {
        for wire in self.trail.drain(count..) {
            self.values[wire as usize] = None;
        }
    }

    fn set(&mut self, wire: u32, value: Fr) -> Result<(), Conflict> {
        let bound = self.facts.bound(wire);
        if self.is_exhausted() || bound.is_some_and(|bound| BigUint::from(value) > *bound) {
            return Err(Conflict);
        }
        self.values[wire as usize] = Some(value);
        self.trail.push(wire);
        for &(index, _) in &self.system.uses[wire as usize] {
            if !std::mem::replace(&mut self.is_queued[index as usize], true) {
                self.queue.push_back(index);
            }
        }
        Ok(())
    }

    /// Returns the sum of the terms that have values, and the other terms.
    fn split(&mut self, lc: &Lc) -> (Fr, Lc) {
        self.work += lc.len();
        let (mut total, mut open) = (Fr::ZERO, Lc::new());
        for &(wire, k) in lc {
            match self.values[wire as usize] {
                Some(value) => total += k * value,
                None => open.push((wire, k)),
            }
        }
        (total, open)
    }

    fn follow(&mut self, relation: &Relation) -> Result<(), Conflict> {
        let (a, b, c) = relation.parts();
        let ((a, in_a), (b, in_b), (c, in_c)) = (self.split(a), self.split(b), self.split(c));
        let open = match (in_a.is_empty(), in_b.is_empty()) {
            (true, _) => sum(&in_b, a, &in_c),
            (_, true) => sum(&in_a, b, &in_c),
            _ => return Ok(()),
        };
        let total = c - a * b;
        match *open.as_slice() {
            [] if total.is_zero() => Ok(()),
            [] => Err(Conflict),
            [(wire, k)] => {
                self.work += usize::from(k.square() != Fr::ONE) * DIVISION;
                self.set(wire, total * inverse(k))
            }
            _ => self.split_into_bits(&open, total),
        }
    }

    /// Sets the bits if the terms are bits whose weights are powers of two, up to a common factor.
    fn split_into_bits(&mut self, terms: &Lc, total: Fr) -> Result<(), Conflict> {
        if !terms.iter().all(|(wire, _)| self.facts.is_bit(*wire)) {
            return Ok(());
        }
        // Bits are usually numbered from the lowest or from the highest.
        for (_, unit) in [terms[0], terms[terms.len() - 1]] {
            self.work += DIVISION + terms.len();
            let scale = inverse(unit);
            let exponent = |(wire, k): (u32, Fr)| Some((*self.exponents.get(&k)?, wire));
            let bits = scaled(terms, scale).into_iter().map(exponent);
            let bits: Option<BTreeMap<usize, u32>> = bits.collect();
            if let Some(bits) = bits.filter(|bits| bits.len() == terms.len()) {
                let number = (total * scale).into_bigint();
                let set = |(at, wire)| self.set(wire, Fr::from(number.get_bit(at)));
                return bits.into_iter().try_for_each(set);
            }
        }
        Ok(())
    }
}
