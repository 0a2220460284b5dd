//! Searches for a second witness. A witness is reported only after it was checked with the original
//! constraints.
//!
//! | change | finds |
//! |---|---|
//! | the bits of `x + r` instead of `x` | a decomposition into 254 bits without a comparison |
//! | `x - 1`, `x + 1`, `-x`, 0, 1, or the other root of a quadratic constraint | a quotient whose remainder is not limited, a square root without a sign, a free hint |
//! | a vector of the Jacobian's kernel ([`super::kernel`]) | several wires that must change together |
//!
//! The changes are tried at each [`Gap`], and [`Solver`] adapts the other wires.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::BigInt;

use super::facts::{modulus, polynomial};
use super::gaps::Gap;
use super::report::{Change, Finding, FindingKind, LocalSearch, MissingRule};
use super::solver::Solver;
use super::system::{Places, Relation, value};
use super::{Analysis, kernel};
use proof::r1cs::R1cs;

/// Largest number of second witnesses in a report.
const MAX_FOUND: usize = 8;
/// Largest number of wires of one gap that are changed, one after the other.
const MAX_TRIED: usize = 16;

/// A search that starts from one witness.
pub(super) struct Search<'a> {
    r1cs: &'a R1cs,
    analysis: &'a Analysis,
    /// The witness, with the values of the wires that the audit added.
    witness: &'a [Fr],
    solver: Solver<'a>,
}

impl<'a> Search<'a> {
    pub(super) fn new(r1cs: &'a R1cs, analysis: &'a Analysis, witness: &'a [Fr]) -> Self {
        let order = &analysis.gaps.order;
        Self {
            r1cs,
            analysis,
            witness,
            solver: Solver::new(&analysis.system, &analysis.facts, order, witness),
        }
    }

    /// Searches for witnesses with the same inputs.
    pub(super) fn second_witnesses(&mut self) -> (LocalSearch, Vec<Finding>) {
        let Analysis { system, unique, .. } = self.analysis;
        self.solver.keep(|wire| unique.is_known(wire));
        let mut found = Found::default();
        let mut kept = 0;
        for gap in &self.analysis.gaps.gaps {
            // The earlier wires keep their values, so that a wrong attempt fails at once.
            self.solver
                .keep_also(&self.analysis.gaps.order[kept..gap.position]);
            kept = gap.position;
            if found.wants(&gap.wires) {
                found.add(self.at_gap(gap));
            }
        }
        let tests = &self.analysis.facts.zero_tests;
        let inverses: BTreeSet<u32> = tests.iter().filter_map(|test| test.inverse).collect();
        let is_open = |wire: u32| {
            let is_used = !system.uses[wire as usize].is_empty();
            is_used && !unique.is_decided(wire) && !inverses.contains(&wire)
        };
        let directions = kernel::directions(system, self.witness, is_open);
        for direction in directions.iter().flatten() {
            let wires: Vec<u32> = direction.keys().copied().collect();
            if found.wants(&wires) {
                let mut other = self.witness.to_vec();
                for (wire, step) in direction {
                    other[*wire as usize] += step;
                }
                found.add(self.finding(&other, None));
            }
        }
        let result = if !found.findings.is_empty() {
            LocalSearch::Found
        } else if directions.is_none() || self.solver.is_exhausted() {
            LocalSearch::TooLarge
        } else {
            LocalSearch::NoneFound
        };
        (result, found.findings)
    }

    fn at_gap(&mut self, gap: &Gap) -> Option<Finding> {
        let relation = &self.analysis.system.relations[gap.relation? as usize];
        let attempts = if gap.rule == MissingRule::WideBits {
            self.aliases(&gap.wires)
        } else {
            let wires = gap.wires.iter().take(MAX_TRIED);
            wires.flat_map(|w| self.neighbours(relation, *w)).collect()
        };
        attempts.iter().find_map(|changes| {
            let other = self.solver.solve(changes)?;
            self.finding(&other, Some(gap))
        })
    }

    /// Returns the bits of `x + r` and of `x - r`, if they fit.
    fn aliases(&self, bits: &[u32]) -> Vec<Vec<(u32, Fr)>> {
        let mut number = BigInt::zero();
        for (at, bit) in (0..).zip(bits) {
            number.set_bit(at, !self.witness[*bit as usize].is_zero());
        }
        let others = [&number + modulus(), number - modulus()].into_iter();
        let fits = |other: &BigInt| *other >= BigInt::zero() && other.bits() <= bits.len() as u64;
        let spell = |other: BigInt| {
            let bits = (0..).zip(bits);
            bits.map(|(at, bit)| (*bit, Fr::from(other.bit(at))))
                .collect()
        };
        others.filter(fits).map(spell).collect()
    }

    /// Returns other values of one wire, the most instructive first.
    fn neighbours(&self, relation: &Relation, wire: u32) -> Vec<Vec<(u32, Fr)>> {
        let old = self.witness[wire as usize];
        let [_, linear, quadratic] = polynomial(relation, wire, |w| self.witness[w as usize]);
        let other_root = quadratic.inverse().map(|k| -linear * k - old);
        let values = [old - Fr::ONE, old + Fr::ONE, -old, Fr::zero(), Fr::ONE];
        let mut seen = BTreeSet::from([old]);
        let values = other_root.into_iter().chain(values);
        let values = values.filter(|value| seen.insert(*value));
        values.map(|value| vec![(wire, value)]).collect()
    }

    /// Returns the finding for a second witness, unless it is invalid or its changes have no
    /// effect.
    fn finding(&self, other: &[Fr], gap: Option<&Gap>) -> Option<Finding> {
        let changes = self.checked(other)?;
        let is_public = |change: &Change| self.analysis.system.is_public(change.wire);
        if !changes.iter().any(is_public) && self.is_switched_off(&changes, other) {
            return None;
        }
        let (kind, explanation) = if gap.is_some_and(|gap| gap.rule == MissingRule::WideBits) {
            let text = "the bits of x + r are accepted as well as the bits of x: compare them with r, as Num2Bits_strict does";
            (FindingKind::WideDecomposition, text)
        } else {
            let text = "a second witness with the same inputs satisfies every constraint";
            (FindingKind::Underconstrained, text)
        };
        let wires = changes.iter().map(|change| change.wire).collect();
        let constraints = gap.and_then(|gap| gap.relation).into_iter().collect();
        Some(Finding::new(kind, wires, constraints, explanation).with(changes))
    }

    /// Returns whether the changes end in a multiplication by zero: all changed wires are only
    /// multiplied by zero, as the inverse in a zero test is, or a value computed from them is
    /// multiplied by a unique zero, as in a check that is disabled.
    fn is_switched_off(&self, changes: &[Change], other: &[Fr]) -> bool {
        let Analysis { system, unique, .. } = self.analysis;
        let uses = |change: &Change| system.uses[change.wire as usize].iter();
        let zero_factor = |&(index, places): &(u32, Places)| {
            let (a, b, _) = system.relations[index as usize].parts();
            let factor = if places.a { b } else { a };
            let is_zero = value(factor, self.witness).is_zero() && value(factor, other).is_zero();
            (is_zero && !places.c).then_some(factor)
        };
        let is_disabled = |change: &Change| {
            let mut factors = uses(change).filter_map(zero_factor);
            uses(change).any(|(_, places)| places.c) && factors.any(|lc| unique.open(lc).is_empty())
        };
        let mut all_uses = changes.iter().flat_map(uses);
        all_uses.all(|place| zero_factor(place).is_some()) || changes.iter().any(is_disabled)
    }

    /// Returns the differences from the given witness if `other` satisfies the original
    /// constraints.
    fn checked(&self, other: &[Fr]) -> Option<Vec<Change>> {
        let other = &other[..self.r1cs.wires as usize];
        if self.r1cs.first_unsatisfied(other).is_some() {
            return None;
        }
        let pairs = (0..).zip(self.witness.iter().zip(other));
        let changed = pairs.filter(|(_, (from, to))| from != to);
        let changes = changed.map(|(wire, (&from, &to))| Change { wire, from, to });
        Some(changes.collect())
    }

    /// Searches for a witness in which one private input has another value, and all other inputs
    /// stay.
    pub(super) fn with_input(&mut self, input: u32, value: Fr) -> Option<Vec<Change>> {
        let system = &self.analysis.system;
        self.solver.keep(|w| w != input && system.is_fixed(w));
        let other = self.solver.solve(&[(input, value)])?;
        self.checked(&other)
    }

    /// Returns the value of a wire in the given witness.
    pub(super) fn value(&self, wire: u32) -> Fr {
        self.witness[wire as usize]
    }

    /// Finds private inputs that the public inputs determine only up to their sign, although an
    /// output depends on the sign.
    pub(super) fn second_secrets(&mut self) -> Vec<Finding> {
        let system = &self.analysis.system;
        if system.inputs.start == 1 || system.public_inputs.is_empty() {
            return Vec::new();
        }
        let is_squared = |wire: &u32| {
            let mut uses = system.uses[*wire as usize].iter();
            !self.analysis.facts.is_bit(*wire) && uses.any(|(_, places)| places.a && places.b)
        };
        let secrets: Vec<u32> = system.private_inputs().filter(is_squared).collect();
        let found = secrets.into_iter().filter_map(|s| self.second_secret(s));
        found.take(MAX_FOUND).collect()
    }

    fn second_secret(&mut self, secret: u32) -> Option<Finding> {
        let system = &self.analysis.system;
        let old = self.value(secret);
        let changes = self.with_input(secret, -old)?;
        let next = old + Fr::ONE;
        if old.is_zero()
            || !changes.iter().any(|change| system.is_public(change.wire))
            || self.with_input(secret, next).is_some()
        {
            return None;
        }
        // Report it only if a public input is what excludes other secrets. A sign that the prover
        // may choose is not a fault.
        let private = system.private_inputs();
        self.solver.keep(|w| w != secret && private.contains(&w));
        self.solver.solve(&[(secret, next)])?;
        let explanation = "this private input and its negative fit the same public inputs, but give different outputs: one commitment can have two nullifiers";
        let kind = FindingKind::SecondSecret;
        Some(Finding::new(kind, vec![secret], Vec::new(), explanation).with(changes))
    }
}

/// The second witnesses found so far, and the wires that they change.
#[derive(Default)]
struct Found {
    findings: Vec<Finding>,
    changed: BTreeSet<u32>,
}

impl Found {
    /// Returns whether the report has room for another second witness, and no earlier one changes
    /// these wires.
    fn wants(&self, wires: &[u32]) -> bool {
        self.findings.len() < MAX_FOUND && !wires.iter().any(|wire| self.changed.contains(wire))
    }

    fn add(&mut self, finding: Option<Finding>) {
        if let Some(finding) = finding {
            self.changed.extend(&finding.wires);
            self.findings.push(finding);
        }
    }
}
