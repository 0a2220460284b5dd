//! Computes witnesses without the circuit's witness generator, as an attacker does.
//!
//! Each result satisfies all constraints. The search is not complete: it can miss a witness.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use crate::system::{Constraint, Role, Term};
use crate::{Element, System};

impl System {
    /// Returns the witness `first`, in which `wire` and the wires that are connected to it have the
    /// values of `second`. Both witnesses must satisfy the constraints.
    ///
    /// Two wires are connected if they occur in the same constraint, and each has different values
    /// in the two witnesses. Each constraint then sees the values of only one witness, so it still
    /// holds. If the group contains a hash but not its input, the result proves a false statement.
    pub fn mix(&self, first: &[Element], second: &[Element], wire: usize) -> Vec<Element> {
        let mut mixed = first.to_vec();
        let mut pending = vec![wire];
        while let Some(wire) = pending.pop() {
            if mixed[wire] != second[wire] {
                mixed[wire] = second[wire];
                for &number in &self.uses[wire] {
                    pending.extend(&self.constraints[number].wires);
                }
            }
        }
        mixed
    }

    /// Searches for a witness that has the values `fixed` on their wires, and that `is_wanted`
    /// accepts. `guide` is any witness of the circuit.
    ///
    /// The search first derives all values that follow from single constraints. Where it must
    /// guess, it takes the value of `guide`, except for one wire in each attempt. It tries up to
    /// `effort` bits, and as many other wires, as this exception.
    pub fn solve(
        &self,
        fixed: &[(usize, Element)],
        guide: &[Element],
        effort: usize,
        is_wanted: &dyn Fn(&[Element]) -> bool,
    ) -> Option<Vec<Element>> {
        let mut start = PartialWitness::new(self);
        for &(wire, value) in fixed {
            start.assign(wire, value);
        }
        start.derive()?;

        let (bits, others): (Vec<_>, Vec<_>) =
            (start.undecided().into_iter()).partition(|&wire| self.roles[wire] == Role::Bit);
        // A wire that is only a factor is not the result of any constraint, so it may be free.
        let unknown = (0..guide.len()).filter(|&wire| start.values[wire].is_none());
        let others = unknown
            .filter(|&wire| self.is_only_factor(wire))
            .chain(others);

        // Wire 0 is already known, so the first attempt has no exception. Each other wire gets two
        // attempts. For a bit, one of them is the opposite of its value in `guide`.
        let mut guesses = vec![(0, Element::ONE)];
        for wire in others.take(effort).chain(bits.into_iter().take(effort)) {
            let values = [guide[wire] + Element::ONE, Element::ZERO];
            guesses.extend(values.map(|value| (wire, value)));
        }

        let attempt = |(wire, value)| {
            let mut partial = start.clone();
            partial.assign(wire, value);
            partial.complete(guide)
        };
        let mut witnesses = guesses.into_iter().filter_map(attempt);
        witnesses.find(|witness| is_wanted(witness) && self.accepts(witness))
    }
}

/// A witness in which some values are still unknown.
#[derive(Clone)]
struct PartialWitness<'a> {
    system: &'a System,
    values: Vec<Option<Element>>,
    /// For each constraint, the number of its unknown wires.
    unknown: Vec<usize>,
    /// The constraints that may determine a wire.
    pending: Vec<usize>,
}

impl<'a> PartialWitness<'a> {
    fn new(system: &'a System) -> Self {
        let mut values = vec![None; system.uses.len()];
        values[0] = Some(Element::ONE);
        let constraints = system.constraints.iter();
        let unknown = Vec::from_iter(constraints.map(|constraint| constraint.wires.len()));
        let pending = (0..unknown.len()).filter(|&number| unknown[number] <= 1);
        Self {
            system,
            values,
            pending: pending.collect(),
            unknown,
        }
    }

    /// Sets `wire`, unless it is known.
    fn assign(&mut self, wire: usize, value: Element) {
        if self.values[wire].is_some() {
            return;
        }

        self.values[wire] = Some(value);
        for &number in &self.system.uses[wire] {
            self.unknown[number] -= 1;
            // In a test for zero, one of two unknown wires may be multiplied by zero.
            let is_small = self.system.constraints[number].wires.len() <= 4;
            if self.unknown[number] <= 1 + usize::from(is_small) {
                self.pending.push(number);
            }
        }
    }

    /// Derives values for as long as possible. Returns `None` if a constraint cannot hold.
    fn derive(&mut self) -> Option<()> {
        loop {
            while let Some(number) = self.pending.pop() {
                let Some((terms, total)) = self.linear(&self.system.constraints[number]) else {
                    continue;
                };
                // Without an unknown wire, the equation is only a check. With one, it determines
                // that wire. With more, it must wait.
                match terms[..] {
                    [] if total != Element::ZERO => return None,
                    [(wire, coefficient)] => self.assign(wire, total * coefficient.inverse()),
                    _ => {}
                }
            }

            // One kind of equation gives values for many wires at once: a sum of bits.
            let mut numbers = 0..self.unknown.len();
            let Some(bits) = numbers.find_map(|number| self.decompose(number)) else {
                return Some(());
            };
            for (wire, bit) in bits {
                self.assign(wire, bit);
            }
        }
    }

    /// Guesses and derives all remaining values.
    fn complete(mut self, guide: &[Element]) -> Option<Vec<Element>> {
        loop {
            self.derive()?;
            let is_needed = |&wire: &usize| self.values[wire].is_none() && self.system.uses(wire);
            let next = self.undecided().first().copied();
            match next.or_else(|| (0..guide.len()).find(is_needed)) {
                Some(wire) => self.assign(wire, guide[wire]),
                None => break,
            }
        }

        let pairs = self.values.iter().zip(guide);
        Some(pairs.map(|(value, &old)| value.unwrap_or(old)).collect())
    }

    /// Returns the unknown wires that share a constraint with a known one, sorted by their roles.
    /// In each role, the wires of constraints with few unknown wires come first.
    fn undecided(&self) -> Vec<usize> {
        let key = |wire: usize| {
            let uses = self.system.uses[wire].iter();
            let counts = uses.map(|&number| {
                (
                    self.unknown[number],
                    self.system.constraints[number].wires.len(),
                )
            });
            let (unknown, _) = counts.filter(|(unknown, all)| unknown < all).min()?;
            Some((self.system.roles[wire], unknown, wire))
        };

        let wires = (0..self.values.len()).filter(|&wire| self.values[wire].is_none());
        let mut keys: Vec<_> = wires.filter_map(key).collect();
        keys.sort_unstable();
        keys.into_iter().map(|(_, _, wire)| wire).collect()
    }

    /// Returns the constraint as a sum of unknown terms, and the value that this sum must have.
    /// Returns `None` if both factors are unknown.
    fn linear(&self, constraint: &Constraint) -> Option<(Vec<Term>, Element)> {
        let is_known = |sum: &[Term]| sum.iter().all(|&(wire, _)| self.values[wire].is_some());
        let (known, other, result) = match &constraint.sums {
            [a, b, c] if is_known(a) => (a, b, c),
            [a, b, c] if is_known(b) => (b, a, c),
            _ => return None,
        };

        let mut terms = BTreeMap::<usize, Element>::new();
        // Returns the sum of the known terms, and adds the others to `terms`.
        let mut split = |sum: &[Term], factor: Element| {
            let mut total = Element::ZERO;
            for &(wire, coefficient) in sum {
                if let Some(value) = self.values[wire] {
                    total = total + coefficient * value;
                } else {
                    let term = terms.entry(wire).or_default();
                    *term = *term + factor * coefficient;
                }
            }
            factor * total
        };

        // The equation is factor * other - result = 0. Its known terms move to the right side.
        let factor = split(known, Element::ONE);
        let total = -(split(other, factor) + split(result, -Element::ONE));
        terms.retain(|_, coefficient| *coefficient != Element::ZERO);
        Some((terms.into_iter().collect(), total))
    }

    /// Returns the unknown bits of a constraint that splits a known number into bits.
    fn decompose(&self, number: usize) -> Option<Vec<(usize, Element)>> {
        // Maps 2^n to n. The exponent can be negative, because the coefficients are divided by the
        // first one, which need not belong to the lowest bit.
        static EXPONENTS: LazyLock<HashMap<Element, i32>> = LazyLock::new(|| {
            let two = Element::from(2);
            let first = two.inverse().power(255);
            let powers = std::iter::successors(Some(first), |&power| Some(power * two));
            powers.zip(-255..=255).collect()
        });

        let constraint = &self.system.constraints[number];
        let is_allowed =
            |&wire: &usize| self.values[wire].is_some() || self.system.roles[wire] == Role::Bit;
        if self.unknown[number] < 2 || !constraint.wires.iter().all(is_allowed) {
            return None;
        }

        // The coefficients must be one unit times different powers of two.
        let (terms, total) = self.linear(constraint)?;
        let (_, first_coefficient) = terms.first()?;
        let scale = first_coefficient.inverse();
        let mut by_exponent = BTreeMap::new();
        for &(wire, coefficient) in &terms {
            let exponent = *EXPONENTS.get(&(coefficient * scale))?;
            by_exponent.insert(exponent, (wire, coefficient));
        }
        if by_exponent.len() != terms.len() {
            return None;
        }

        // If the value does not fit into the bits, `derive` notices it when it checks the
        // constraint again.
        let (&lowest, &(_, unit)) = by_exponent.first_key_value()?;
        let value = total * unit.inverse();
        let bit = |(exponent, &(wire, _)): (&i32, &Term)| {
            let position = (exponent - lowest) as usize;
            let is_set = position < Element::BITS && value.bit(position);
            (wire, Element::from(i128::from(is_set)))
        };
        Some(by_exponent.iter().map(bit).collect())
    }
}
