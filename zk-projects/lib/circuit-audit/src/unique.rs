//! Propagates uniqueness from the inputs: finds the wires that have only one possible value, for every value of the inputs.
//!
//! The constraints are in a queue, as in [Picus] (section 4) and [Ecne]. Each constraint is examined again when one of its wires becomes
//! unique. The rules:
//!
//! | rule | constraint | makes unique |
//! |---|---|---|
//! | *single* | only one wire is not known to be unique, and its coefficient is never zero | that wire |
//! | *digits* | a sum in which only bounded wires remain, and different values give different sums ([`super::digits`], [`super::wide`]) |
//! all of them |
//! | *decoder* | a sum in which known wires determine which one can be nonzero | all of them |
//! | *cases* | several products with one known factor ([`super::cases`]) | wires that are unique both if the factor is zero and if not |
//!
//! [Picus]: https://eprint.iacr.org/2023/512
//! [Ecne]: https://github.com/franklynwang/EcneProject

use std::collections::{BTreeSet, HashMap, VecDeque};

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::cases;
use super::digits::{self, OneHot};
use super::facts::Facts;
use super::system::{Lc, Places, Relation, System, coefficient, constant, monic, sum};
use super::wide::Chain;

/// Sums with more undecided wires than this are skipped, to keep the audit's time linear. Bit decompositions stay below the limit.
const MAX_OPEN: u32 = 512;

/// Number of wires in a constraint that are not yet known to be unique.
#[derive(Debug, Clone, Copy, Default)]
struct Left {
    all: u32,
    in_a: u32,
    in_b: u32,
    without_bound: u32,
}

/// Wires that have only one possible value for given inputs.
#[derive(Debug)]
pub(super) struct Unique {
    known: Vec<bool>,
    /// Wires that the prover can sometimes choose, but without any effect, such as the inverse in an is-zero gadget.
    pub(super) harmless: BTreeSet<u32>,
}

impl Unique {
    /// Finds all wires that can have only one value once the wires in `fixed` have given values.
    pub(super) fn new(
        system: &System,
        facts: &Facts,
        chains: &[Chain],
        fixed: impl Iterator<Item = u32>,
    ) -> Self {
        let mut spread = Spread::new(system, facts, chains);
        spread.queue = (0..)
            .zip(&system.relations)
            .map(|(index, _)| index)
            .collect();
        for wire in std::iter::once(0).chain(fixed) {
            spread.settle(wire);
        }
        while let Some(index) = spread.queue.pop_front() {
            spread.examine(index);
        }
        spread.unique
    }

    /// Returns whether the wire is known to have only one possible value.
    pub(super) fn is_known(&self, wire: u32) -> bool {
        self.known[wire as usize]
    }

    /// Returns the wires that were not shown to be unique. Leaves out the wires in `harmless`.
    pub(super) fn undecided(&self, system: &System) -> Vec<u32> {
        (0..system.own_wires)
            .zip(&self.known)
            .filter(|(wire, known)| !**known && !self.harmless.contains(wire))
            .map(|(wire, _)| wire)
            .collect()
    }
}

struct Spread<'a> {
    system: &'a System,
    facts: &'a Facts,
    chains: &'a [Chain],
    unique: Unique,
    left: Vec<Left>,
    queue: VecDeque<u32>,
    /// For each factor, the constraints that contain the factor or a multiple of it.
    by_factor: HashMap<Lc, Vec<u32>>,
    one_hot: Vec<OneHot>,
}

impl<'a> Spread<'a> {
    fn new(system: &'a System, facts: &'a Facts, chains: &'a [Chain]) -> Self {
        let mut left = vec![Left::default(); system.relations.len()];
        let mut by_factor: HashMap<Lc, Vec<u32>> = HashMap::new();
        for (index, relation) in (0_u32..).zip(&system.relations) {
            for (wire, places) in relation.wires() {
                count(
                    &mut left[index as usize],
                    places,
                    !has_bound(facts, wire),
                    |n| *n += 1,
                );
            }
            if let Relation::Product { a, b, .. } = relation {
                let (a, b) = (monic(a), monic(b));
                if a != b {
                    by_factor.entry(b).or_default().push(index);
                }
                by_factor.entry(a).or_default().push(index);
            }
        }
        by_factor.retain(|_, constraints| constraints.len() > 1);
        Self {
            system,
            facts,
            chains,
            unique: Unique {
                known: vec![false; system.wires as usize],
                harmless: BTreeSet::new(),
            },
            left,
            queue: VecDeque::new(),
            by_factor,
            one_hot: digits::one_hot(system, facts),
        }
    }

    /// Marks a wire as unique, and adds its constraints to the queue.
    fn settle(&mut self, wire: u32) {
        if std::mem::replace(&mut self.unique.known[wire as usize], true) {
            return;
        }
        let loose = !has_bound(self.facts, wire);
        for &(index, places) in &self.system.uses[wire as usize] {
            let left = &mut self.left[index as usize];
            count(left, places, loose, |n| *n -= 1);
            if left.all > 0 {
                self.queue.push_back(index);
            }
        }
    }

    fn examine(&mut self, index: u32) {
        let left = self.left[index as usize];
        let relation = &self.system.relations[index as usize];
        if left.all == 0 {
            return;
        }
        if left.all == 1 {
            let wires = relation.wires().into_iter();
            let wire = wires.map(|(w, _)| w).find(|w| !self.unique.is_known(*w));
            let wire = wire.expect("one wire is left");
            if has_one_solution(relation, wire, self.facts) {
                return self.settle(wire);
            }
        }
        let sum = match relation {
            Relation::Linear(lc) => Some(lc),
            Relation::Product { c, .. } => (left.in_a == 0 && left.in_b == 0).then_some(c),
        };
        if let Some(sum) = sum
            && left.all <= MAX_OPEN
        {
            let terms = sum.iter().filter(|(wire, _)| !self.unique.is_known(*wire));
            let terms: Lc = terms.copied().collect();
            if self.decides(index, &terms, left.without_bound == 0) {
                return terms.iter().for_each(|(wire, _)| self.settle(*wire));
            }
        }
        if let Relation::Product { a, b, .. } = relation {
            for (left, factor) in [(left.in_a, a), (left.in_b, b)] {
                if left == 0 {
                    self.examine_cases(&monic(factor));
                }
            }
        }
    }

    /// Returns whether a known sum of the terms allows only one value for each of their wires. `index` is the relation that contains the
    /// sum. `are_bounded` is true if all these wires have an upper bound.
    fn decides(&self, index: u32, terms: &Lc, are_bounded: bool) -> bool {
        if terms.len() < 2 {
            return false;
        }
        let by_digits = || {
            let is_one_hot = |group: &OneHot| group.decides(terms, &self.unique);
            digits::are_unique(terms, self.facts)
                || self.chains.iter().any(|chain| chain.decides(index, terms))
                || self.one_hot.iter().any(is_one_hot)
        };
        are_bounded && by_digits() || digits::are_exclusive(terms, self.system, &self.unique)
    }

    fn examine_cases(&mut self, factor: &Lc) {
        let Some(constraints) = self.by_factor.get(factor) else {
            return;
        };
        let found = cases::examine(self.system, &self.unique, factor, constraints);
        self.unique.harmless.extend(found.harmless);
        found.unique.into_iter().for_each(|wire| self.settle(wire));
    }
}

fn has_bound(facts: &Facts, wire: u32) -> bool {
    facts.bound(wire).is_some()
}

fn count(left: &mut Left, places: Places, loose: bool, change: impl Fn(&mut u32)) {
    change(&mut left.all);
    if places.a {
        change(&mut left.in_a);
    }
    if places.b {
        change(&mut left.in_b);
    }
    if loose {
        change(&mut left.without_bound);
    }
}

/// Returns whether the relation has at most one solution for `wire` when all other wires are fixed.
fn has_one_solution(relation: &Relation, wire: u32, facts: &Facts) -> bool {
    let (a, b, c) = match relation {
        Relation::Linear(_) => return true,
        Relation::Product { a, b, c } => (a, b, c),
    };
    let k = coefficient(c, wire);
    let (factor, inside) = match (coefficient(a, wire), coefficient(b, wire)) {
        (x, y) if x.is_zero() && y.is_zero() => return true,
        (x, y) if y.is_zero() => (b, x),
        (x, y) if x.is_zero() => (a, y),
        // The relation is quadratic in the wire: it may have two roots.
        _ => return false,
    };
    if k.is_zero() && constant(c).is_some_and(|c| !c.is_zero()) {
        return true;
    }
    // The constraint has the form `(inside * wire + x) * factor = k * wire + y`, where `x` and `y` are the terms without the wire.
    // It has only one solution if `inside * factor - k` is not zero.
    let limit: Fr = k * inside
        .inverse()
        .expect("the wire is inside one of the factors");
    let difference = sum(factor, Fr::ONE, &vec![(0, limit)]);
    facts.is_nonzero(&difference)
}
