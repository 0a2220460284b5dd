//! Propagates uniqueness from the inputs: finds the wires that have only one possible value, for
//! every value of the inputs.
//!
//! The constraints are in a queue, as in [Picus] (section 4) and [Ecne]. Each constraint is
//! examined again when one of its wires becomes unique. The rules:
//!
//! | rule | constraint | makes unique |
//! |---|---|---|
//! | *single* | only one wire is not known to be unique, and it is not inside a factor | that wire |
//! | *quotient* | the only such wire is inside one factor, and divisor and dividend are never both zero ([`super::quotient`], [`super::curve`]) | that wire |
//! | *root* | the square of a wire that is less than r / 2, or whose sign is known ([`super::wide`]) | that wire |
//! | *digits* | a sum of bounded wires in which different values give different sums ([`super::digits`], [`super::wide`]) | all of them |
//! | *remainder* | a division of integers ([`super::remainder`]) | quotient and remainder |
//! | *decoder* | a sum in which known wires determine which one can be nonzero | all of them |
//! | *cases* | several products with one known factor ([`super::cases`]) | wires that are unique both if the factor is zero and if not |
//!
//! Two expensive rules run only when the others have stopped:
//!
//! | rule | constraints | makes unique |
//! |---|---|---|
//! | *linear* | several that are linear in the undecided wires ([`super::linear`]) | the wires that elimination determines |
//! | *algebra* | those around a product ([`super::algebra`]) | a wire for which two different values are contradictory |
//!
//! [Picus]: https://eprint.iacr.org/2023/512
//! [Ecne]: https://github.com/franklynwang/EcneProject

use std::collections::{BTreeSet, HashMap, VecDeque};

use ark_bn254::Fr;
use ark_ff::Zero;

use super::algebra::Algebra;
use super::clock::Clock;
use super::digits::{self, Digits, OneHot};
use super::facts::Facts;
use super::linear::{Solution, Systems};
use super::ranges::MODULUS;
use super::system::{Lc, Places, Relation, System, coefficient, monic};
use super::tables::Tables;
use super::wide::Chain;
use super::{cases, quotient, remainder};

/// Largest number of undecided wires in a product for the rule *algebra*.
const MAX_OPEN_IN_PRODUCT: u32 = 3;
/// Number of terms that the expensive rules may handle without success, in one call of
/// [`Spread::allow_work`]: a fixed number, and a number for each relation.
const MAX_FAILED_WORK: (usize, usize) = (2_000_000, 50);
/// Sums with more undecided wires than this are skipped, to keep the audit's time linear. Bit
/// decompositions stay below the limit.
const MAX_OPEN: u32 = 512;

/// Number of wires in a constraint that are not yet known to be unique.
#[derive(Debug, Clone, Copy, Default)]
struct Left {
    all: u32,
    in_a: u32,
    in_b: u32,
    without_range: u32,
}

/// Wires that have only one possible value for given inputs.
#[derive(Debug, Clone)]
pub(super) struct Unique {
    known: Vec<bool>,
    /// Wires that the prover can sometimes choose, but without any effect, such as the inverse in
    /// an is-zero gadget.
    pub(super) harmless: BTreeSet<u32>,
}

impl Unique {
    /// Returns whether the wire is known to have only one possible value.
    pub(super) fn is_known(&self, wire: u32) -> bool {
        self.known[wire as usize]
    }

    /// Returns whether the wire is unique or harmless.
    pub(super) fn is_decided(&self, wire: u32) -> bool {
        self.is_known(wire) || self.harmless.contains(&wire)
    }

    /// Returns the terms whose wires are not known to be unique.
    pub(super) fn open(&self, lc: &Lc) -> Lc {
        let terms = lc.iter().filter(|(wire, _)| !self.is_known(*wire));
        terms.copied().collect()
    }
}

/// The state of a propagation.
#[derive(Clone)]
pub(super) struct Spread<'a> {
    pub(super) system: &'a System,
    pub(super) facts: &'a Facts,
    pub(super) chains: &'a HashMap<u32, Chain>,
    pub(super) clock: &'a Clock<'a>,
    tables: &'a Tables,
    pub(super) unique: Unique,
    /// The unique wires in the order in which they were found. The first is the constant.
    pub(super) order: Vec<u32>,
    /// For each wire that the rule *single* decided, its relation.
    definitions: Vec<Option<&'a Relation>>,
    left: Vec<Left>,
    queue: VecDeque<u32>,
    is_queued: Vec<bool>,
    /// For each factor, the constraints that contain the factor or a multiple of it.
    by_factor: HashMap<Lc, Vec<u32>>,
    /// Relations for the expensive rules, the most recently changed last.
    stalled: Vec<u32>,
    /// For each relation, whether it has changed since it was last added to `stalled`.
    is_changed: Vec<bool>,
    algebra: Algebra,
    systems: Systems,
    /// The work that the expensive rules may still do without success.
    allowed_work: usize,
    /// For the first wire that a linear system determined, the relations of this system.
    pub(super) solved_systems: HashMap<u32, Vec<u32>>,
}

impl<'a> Spread<'a> {
    /// Returns a propagation in which only the constant is unique.
    pub(super) fn new(
        system: &'a System,
        facts: &'a Facts,
        tables: &'a Tables,
        chains: &'a HashMap<u32, Chain>,
        clock: &'a Clock<'a>,
    ) -> Self {
        let mut left = vec![Left::default(); system.relations.len()];
        let mut by_factor: HashMap<Lc, Vec<u32>> = HashMap::new();
        for (index, relation) in (0_u32..).zip(&system.relations) {
            for (wire, places) in relation.wires() {
                count(
                    &mut left[index as usize],
                    places,
                    !has_range(facts, wire),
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
            clock,
            tables,
            unique: Unique {
                known: (0..system.wires).map(|wire| wire == 0).collect(),
                harmless: BTreeSet::new(),
            },
            order: vec![0],
            definitions: vec![None; system.wires as usize],
            queue: (0..).take(left.len()).collect(),
            is_queued: vec![true; left.len()],
            stalled: Vec::new(),
            is_changed: vec![false; left.len()],
            left,
            by_factor,
            algebra: Algebra::default(),
            systems: Systems::default(),
            allowed_work: 0,
            solved_systems: HashMap::new(),
        }
    }

    /// Enables the expensive rules, for a limited amount of work without success.
    pub(super) fn allow_work(&mut self) {
        self.allowed_work = MAX_FAILED_WORK.0 + MAX_FAILED_WORK.1 * self.left.len();
    }

    /// Takes the wires as unique, and finds the wires that are then unique too.
    pub(super) fn assume(&mut self, wires: &[u32]) {
        wires.iter().for_each(|wire| self.settle(*wire));
        // A success may help at places where the expensive rules have failed before.
        let (mut failed, mut has_succeeded) = (Vec::new(), false);
        while !self.clock.is_over() {
            if let Some(index) = self.queue.pop_front() {
                self.is_queued[index as usize] = false;
                self.examine(index);
            } else if self.allowed_work == 0 {
                break;
            } else if let Some(index) = self.stalled.pop() {
                if self.examine_stalled(index) {
                    has_succeeded = true;
                } else {
                    failed.push(index);
                }
            } else if std::mem::take(&mut has_succeeded) {
                failed.retain(|index| self.open_wires(*index) > 0);
                self.stalled = std::mem::take(&mut failed);
            } else {
                break;
            }
        }
    }

    /// Applies an expensive rule to a relation. Returns whether it has found a unique wire.
    fn examine_stalled(&mut self, index: u32) -> bool {
        let left = self.left[index as usize];
        if left.all == 0 {
            return false;
        }
        let work = |this: &Self| this.algebra.0.work + this.systems.0.work;
        let before = work(self);
        let found = if left.in_a + left.in_b == 0 {
            let (solution, relations) = self.linear_system(index);
            let first = solution.unique.first();
            self.solved_systems.extend(first.map(|w| (*w, relations)));
            solution.unique
        } else {
            let state = (self.system, self.facts, &self.unique);
            let wires = self.system.relations[index as usize].wires().into_iter();
            let mut open = wires.map(|(w, _)| w).filter(|w| !state.2.is_decided(*w));
            Vec::from_iter(open.find(|wire| self.algebra.is_unique(state, *wire)))
        };
        if found.is_empty() {
            self.allowed_work = self.allowed_work.saturating_sub(1 + work(self) - before);
        }
        found.iter().for_each(|wire| self.settle(*wire));
        !found.is_empty()
    }

    /// Solves the linear system around a relation, as [`Systems::solve`] does.
    pub(super) fn linear_system(&mut self, index: u32) -> (Solution, Vec<u32>) {
        let state = (self.system, self.facts, &self.unique);
        self.systems.solve(state, index)
    }

    /// Returns the number of wires of a relation that are not known to be unique.
    pub(super) fn open_wires(&self, index: u32) -> usize {
        self.left[index as usize].all as usize
    }

    /// Marks a wire as unique, and adds its constraints to the queue.
    fn settle(&mut self, wire: u32) {
        if std::mem::replace(&mut self.unique.known[wire as usize], true) {
            return;
        }
        self.order.push(wire);
        if self.order.len().is_multiple_of(4096) {
            let total = self.system.wires as usize;
            self.clock
                .report("proving uniqueness", self.order.len(), total);
        }
        let loose = !has_range(self.facts, wire);
        for &(index, places) in &self.system.uses[wire as usize] {
            let left = &mut self.left[index as usize];
            count(left, places, loose, |n| *n -= 1);
            self.is_changed[index as usize] = true;
            self.enqueue(index);
        }
    }

    fn enqueue(&mut self, index: u32) {
        let is_open = self.open_wires(index) > 0;
        if is_open && !std::mem::replace(&mut self.is_queued[index as usize], true) {
            self.queue.push_back(index);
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
            if left.in_a == 0 && left.in_b == 0 {
                self.definitions[wire as usize] = Some(relation);
                return self.settle(wire);
            }
            if self.has_one_solution(relation, wire) {
                return self.settle(wire);
            }
            if self.is_inverse_of_test(relation, wire) {
                self.unique.harmless.insert(wire);
            }
            // The rule *decoder* may now apply to a sum that contains the wire.
            for (user, other) in self.system.relations_of(wire) {
                if relation.parts().2.is_empty() && matches!(other, Relation::Linear(_)) {
                    self.enqueue(user);
                }
            }
        }
        if left.all == 2
            && let Some(wires) = self.division(relation)
        {
            return wires.into_iter().for_each(|wire| self.settle(wire));
        }
        let sum = match relation {
            Relation::Linear(lc) => Some(lc),
            Relation::Product { c, .. } => (left.in_a == 0 && left.in_b == 0).then_some(c),
        };
        if let Some(sum) = sum
            && left.all <= MAX_OPEN
        {
            let terms = self.unique.open(sum);
            if self.decides(index, &terms, left.without_range == 0) {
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
        let has_known_factor = left.in_a == 0 || left.in_b == 0 || left.all == 1;
        let limit = if sum.is_some() {
            MAX_OPEN
        } else {
            MAX_OPEN_IN_PRODUCT
        };
        if has_known_factor
            && left.all <= limit
            && std::mem::take(&mut self.is_changed[index as usize])
        {
            self.stalled.push(index);
        }
    }

    /// Returns whether the only relation of a private hint is `x * hint = flag`, where the flag is
    /// a bit, or another product of `x` is zero. The hint is unique unless it is multiplied by
    /// zero.
    fn is_inverse_of_test(&self, relation: &Relation, hint: u32) -> bool {
        let system = self.system;
        let is_private = hint >= system.inputs.end;
        let is_factor = matches!(*system.uses[hint as usize], [(_, at)] if !at.c);
        let Some([x, flag]) = relation.division(hint).filter(|_| is_private && is_factor) else {
            return false;
        };
        let mut products = self.by_factor.get(&monic(&x)).into_iter().flatten();
        let is_zero = |index: &u32| system.relations[*index as usize].parts().2.is_empty();
        matches!(*flag, [(bit, _)] if self.facts.is_bit(bit))
            || !flag.is_empty() && products.any(is_zero)
    }

    /// Returns whether a known sum of the terms allows only one value for each of their wires.
    /// `index` is the relation that contains the sum. `are_bounded` is true if all these wires
    /// have ranges.
    fn decides(&self, index: u32, terms: &Lc, are_bounded: bool) -> bool {
        if terms.len() < 2 {
            return false;
        }
        let by_digits = || {
            let is_one_hot = |group: &OneHot| group.decides(terms, &self.unique);
            let groups = || digits::one_hot(self.system, self.facts, terms[0].0);
            self.chains.get(&index).is_some_and(|it| it.decides(terms))
                || Digits::new(terms, &self.facts.ranges).is_some_and(|it| it.are_unique())
                || groups().iter().any(is_one_hot)
        };
        are_bounded && by_digits() || digits::are_exclusive(terms, self.system, &self.unique)
    }

    /// Returns the quotient and the remainder of a division of integers to which the relation
    /// belongs, if they are unique.
    fn division(&self, relation: &Relation) -> Option<[u32; 2]> {
        let decided = |product| remainder::decided(self.system, self.facts, &self.unique, product);
        let Relation::Linear(lc) = relation else {
            return decided(relation);
        };
        let open = self.unique.open(lc).into_iter();
        let neighbours = open.flat_map(|(wire, _)| self.system.relations_of(wire));
        let mut products = neighbours.filter(|(index, _)| {
            let left = self.left[*index as usize];
            left.all == 2 && left.in_a + left.in_b == 1
        });
        products.find_map(|(_, product)| decided(product))
    }

    /// Returns whether a product has at most one solution for a wire inside its factors when all
    /// other wires are fixed.
    fn has_one_solution(&self, product: &Relation, wire: u32) -> bool {
        let Some([divisor, dividend]) = product.division(wire) else {
            // The roots of a square are x and r - x. Only one of them is less than r / 2.
            let (a, b, c) = product.parts();
            let is_square = a.len() == 1 && b.len() == 1 && coefficient(c, wire).is_zero();
            let bound = self.facts.bound(wire);
            let mut signs = self.system.relations_of(wire).filter_map(|(index, _)| {
                let chain = self
                    .chains
                    .get(&index)
                    .filter(|it| !it.bits.contains(&wire))?;
                chain.sign
            });
            return is_square
                && (bound.is_some_and(|x| x * 2_u8 < *MODULUS.magnitude())
                    || signs.any(|sign| self.unique.is_known(sign)));
        };
        let by_table = || {
            let table = self.tables.of([&divisor, &dividend]);
            table.is_some_and(|table| !table.rows.contains(&[Fr::zero(); 2]))
        };
        let definition = |wire: u32| self.definitions[wire as usize];
        self.facts.is_nonzero(&divisor)
            || self.facts.is_nonzero(&dividend)
            || by_table()
            || quotient::are_never_both_zero(&divisor, &dividend, &definition)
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

fn has_range(facts: &Facts, wire: u32) -> bool {
    facts.ranges.get(wire).is_some()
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
        change(&mut left.without_range);
    }
}
