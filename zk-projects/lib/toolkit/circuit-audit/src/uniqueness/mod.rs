//! Propagates uniqueness from the inputs: finds the wires that have only one possible value, for
//! every value of the inputs.
//!
//! The constraints are in a queue, as in [Picus] (section 4) and [Ecne]. Each constraint is
//! examined again when one of its wires becomes unique. The rules:
//!
//! | rule | constraint | makes unique |
//! |---|---|---|
//! | *single* | only one wire is not known to be unique, and it is not inside a factor | that wire |
//! | *quotient* | the only such wire is inside one factor, and divisor and dividend are never both zero ([`quotient`], [`curve`]) | that wire |
//! | *root* | the square of a wire that is less than r / 2, or whose sign is known ([`wide`]) | that wire |
//! | *digits* | a sum of bounded wires in which different values give different sums ([`digits`], [`wide`]) | all of them |
//! | *remainder* | a division of integers ([`remainder`]) | quotient and remainder |
//! | *decoder* | a sum in which known wires determine which one can be nonzero | all of them |
//! | *cases* | several products with one known factor ([`cases`]) | wires that are unique both if the factor is zero and if not |
//!
//! Two expensive rules run only when the others have stopped:
//!
//! | rule | constraints | makes unique |
//! |---|---|---|
//! | *linear* | several that are linear in the undecided wires ([`linear`]) | the wires that elimination determines |
//! | *algebra* | those around a product ([`algebra`]) | a wire for which two different values are contradictory |
//!
//! [Picus]: https://eprint.iacr.org/2023/512
//! [Ecne]: https://github.com/franklynwang/EcneProject

mod algebra;
mod cases;
pub(crate) mod curve;
pub(crate) mod digits;
pub(crate) mod gaps;
pub(crate) mod linear;
mod part;
mod quotient;
mod remainder;
mod residues;
pub(crate) mod wide;

use std::collections::{BTreeSet, HashMap, VecDeque};

use ark_bn254::Fr;
use ark_ff::Zero;

use self::algebra::Algebra;
use self::digits::{Digits, OneHot};
use self::linear::{SolvedSystem, Systems};
use self::wide::Chain;
use crate::LinearCombination;
use crate::clock::Clock;
use crate::system::facts::Facts;
use crate::system::ranges::MODULUS;
use crate::system::tables::Tables;
use crate::system::{Places, Relation, RelationParts, System};

/// Largest number of undecided wires in a product for the rule *algebra*.
const MAX_OPEN_IN_PRODUCT: u32 = 3;
/// Number of terms that the expensive rules may handle without success, in one call of
/// [`Propagation::allow_work`].
const MAX_FAILED_WORK: usize = 2_000_000;
/// Number of further terms that they may handle for each relation.
const FAILED_WORK_PER_RELATION: usize = 50;
/// Sums with more undecided wires than this are skipped, to keep the audit's time linear. Bit
/// decompositions stay below the limit.
const MAX_OPEN: u32 = 512;
/// Number of unique wires between two reports of progress.
const WIRES_PER_REPORT: usize = 4096;

/// Number of wires in a constraint that are not yet known to be unique.
#[derive(Debug, Clone, Copy, Default)]
struct OpenWires {
    all: u32,
    in_a: u32,
    in_b: u32,
    without_range: u32,
}

impl OpenWires {
    /// Applies `change` to each of the numbers that count the wire.
    fn update(&mut self, facts: &Facts, wire: u32, places: Places, change: impl Fn(&mut u32)) {
        change(&mut self.all);
        if places.a {
            change(&mut self.in_a);
        }
        if places.b {
            change(&mut self.in_b);
        }
        if facts.ranges.get(wire).is_none() {
            change(&mut self.without_range);
        }
    }
}

/// Wires that have only one possible value for given inputs.
#[derive(Debug, Clone)]
pub(crate) struct Unique {
    known: Vec<bool>,
    /// Wires that the prover can sometimes choose, but without any effect, such as the inverse in
    /// an is-zero gadget.
    pub(crate) harmless: BTreeSet<u32>,
}

impl Unique {
    /// Returns whether the wire is known to have only one possible value.
    pub(crate) fn is_known(&self, wire: u32) -> bool {
        self.known[wire as usize]
    }

    /// Returns whether the wire is unique or harmless.
    pub(crate) fn is_decided(&self, wire: u32) -> bool {
        self.is_known(wire) || self.harmless.contains(&wire)
    }

    /// Returns the terms whose wires are not known to be unique.
    pub(crate) fn open(&self, lc: &LinearCombination) -> LinearCombination {
        let terms = lc.iter().filter(|(wire, _)| !self.is_known(*wire));
        terms.copied().collect()
    }
}

/// The state of a propagation.
#[derive(Clone)]
pub(crate) struct Propagation<'a> {
    pub(crate) system: &'a System,
    pub(crate) facts: &'a Facts,
    pub(crate) chains: &'a HashMap<u32, Chain>,
    pub(crate) clock: &'a Clock<'a>,
    tables: &'a Tables,
    pub(crate) unique: Unique,
    /// The unique wires in the order in which they were found. The first is the constant.
    pub(crate) order: Vec<u32>,
    /// For each wire that the rule *single* decided, its relation.
    definitions: Vec<Option<&'a Relation>>,
    /// One entry for each relation. The counts show which rules can apply to it.
    open_counts: Vec<OpenWires>,
    queue: VecDeque<u32>,
    is_queued: Vec<bool>,
    /// For each factor, the constraints that contain the factor or a multiple of it.
    by_factor: HashMap<LinearCombination, Vec<u32>>,
    /// Relations for the expensive rules, the most recently changed last.
    stalled: Vec<u32>,
    /// For each relation, whether it has changed since it was last added to `stalled`.
    is_changed: Vec<bool>,
    algebra: Algebra,
    systems: Systems,
    /// The work that the expensive rules may still do without success.
    allowed_work: usize,
    /// For the first wire that a linear system determined, the relations of this system.
    pub(crate) solved_systems: HashMap<u32, Vec<u32>>,
}

impl<'a> Propagation<'a> {
    /// Returns a propagation in which only the constant is unique.
    pub(crate) fn new(
        system: &'a System,
        facts: &'a Facts,
        tables: &'a Tables,
        chains: &'a HashMap<u32, Chain>,
        clock: &'a Clock<'a>,
    ) -> Self {
        let mut open_counts = vec![OpenWires::default(); system.relations.len()];
        let mut by_factor: HashMap<LinearCombination, Vec<u32>> = HashMap::new();
        for (index, relation) in (0_u32..).zip(&system.relations) {
            for (wire, places) in relation.wires() {
                open_counts[index as usize].update(facts, wire, places, |n| *n += 1);
            }
            if let Relation::Product { a, b, .. } = relation {
                let a = a.monic();
                let b = b.monic();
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
            queue: (0..).take(open_counts.len()).collect(),
            is_queued: vec![true; open_counts.len()],
            stalled: Vec::new(),
            is_changed: vec![false; open_counts.len()],
            open_counts,
            by_factor,
            algebra: Algebra::default(),
            systems: Systems::default(),
            allowed_work: 0,
            solved_systems: HashMap::new(),
        }
    }

    /// Enables the expensive rules, for a limited amount of work without success.
    pub(crate) fn allow_work(&mut self) {
        self.allowed_work = MAX_FAILED_WORK + FAILED_WORK_PER_RELATION * self.open_counts.len();
    }

    /// Takes the wires as unique, and finds the wires that are then unique too.
    pub(crate) fn assume(&mut self, wires: &[u32]) {
        wires.iter().for_each(|wire| self.mark_unique(*wire));

        // A success may help at places where the expensive rules have failed before.
        let mut failed = Vec::new();
        let mut has_succeeded = false;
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
            } else if has_succeeded {
                has_succeeded = false;
                failed.retain(|index| self.open_wires(*index) > 0);
                self.stalled = std::mem::take(&mut failed);
            } else {
                break;
            }
        }
    }

    /// Applies an expensive rule to a relation. Returns whether it has found a unique wire.
    fn examine_stalled(&mut self, index: u32) -> bool {
        let counts = self.open_counts[index as usize];
        if counts.all == 0 {
            return false;
        }

        let work = |this: &Self| this.algebra.answers.work + this.systems.answers.work;
        let before = work(self);
        // The rule *linear* if both factors are known, and otherwise the rule *algebra*.
        let found = if counts.in_a + counts.in_b == 0 {
            let solved = self.linear_system(index);
            if let Some(&first) = solved.solution.unique.first() {
                self.solved_systems.insert(first, solved.relations);
            }
            solved.solution.unique
        } else {
            let wires = self.system.relations[index as usize].wires().into_iter();
            let mut open = wires
                .map(|(w, _)| w)
                .filter(|w| !self.unique.is_decided(*w));
            let is_unique = |wire: &u32| {
                self.algebra
                    .is_unique(self.system, self.facts, &self.unique, *wire)
            };
            Vec::from_iter(open.find(is_unique))
        };

        if found.is_empty() {
            self.allowed_work = self.allowed_work.saturating_sub(1 + work(self) - before);
        }
        found.iter().for_each(|wire| self.mark_unique(*wire));
        !found.is_empty()
    }

    /// Solves the linear system around a relation, as [`Systems::solve`] does.
    pub(crate) fn linear_system(&mut self, index: u32) -> SolvedSystem {
        self.systems
            .solve(self.system, self.facts, &self.unique, index)
    }

    /// Returns the number of wires of a relation that are not known to be unique.
    pub(crate) fn open_wires(&self, index: u32) -> usize {
        self.open_counts[index as usize].all as usize
    }

    /// Marks a wire as unique, and adds its constraints to the queue.
    fn mark_unique(&mut self, wire: u32) {
        if std::mem::replace(&mut self.unique.known[wire as usize], true) {
            return;
        }

        self.order.push(wire);
        if self.order.len().is_multiple_of(WIRES_PER_REPORT) {
            let total = self.system.wires as usize;
            self.clock
                .report("proving uniqueness", self.order.len(), total);
        }

        for &(index, places) in &self.system.uses[wire as usize] {
            self.open_counts[index as usize].update(self.facts, wire, places, |n| *n -= 1);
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

    /// Applies the cheap rules to a relation.
    fn examine(&mut self, index: u32) {
        let counts = self.open_counts[index as usize];
        let relation = &self.system.relations[index as usize];
        if counts.all == 0 {
            return;
        }

        // The rules *single*, *quotient* and *root*.
        if counts.all == 1 {
            let wires = relation.wires().into_iter();
            let wire = wires.map(|(w, _)| w).find(|w| !self.unique.is_known(*w));
            let wire = wire.expect("one wire is left");
            if counts.in_a == 0 && counts.in_b == 0 {
                self.definitions[wire as usize] = Some(relation);
                return self.mark_unique(wire);
            }
            if self.has_one_solution(relation, wire) {
                return self.mark_unique(wire);
            }

            if self.is_inverse_of_test(relation, wire) {
                self.unique.harmless.insert(wire);
            }
            // The rule *decoder* may now apply to a sum that contains the wire.
            for (user, other) in self.system.relations_of(wire) {
                if relation.parts().c.is_empty() && matches!(other, Relation::Linear(_)) {
                    self.enqueue(user);
                }
            }
        }

        // The rule *remainder*.
        if counts.all == 2
            && let Some(wires) = self.division(relation)
        {
            return wires.into_iter().for_each(|wire| self.mark_unique(wire));
        }

        // The rules *digits* and *decoder*.
        let sum = match relation {
            Relation::Linear(lc) => Some(lc),
            Relation::Product { c, .. } => (counts.in_a == 0 && counts.in_b == 0).then_some(c),
        };
        if let Some(sum) = sum
            && counts.all <= MAX_OPEN
        {
            let terms = self.unique.open(sum);
            if self.decides(index, &terms, counts.without_range == 0) {
                return terms.iter().for_each(|(wire, _)| self.mark_unique(*wire));
            }
        }

        // The rule *cases*.
        if let Relation::Product { a, b, .. } = relation {
            for (open_in_factor, factor) in [(counts.in_a, a), (counts.in_b, b)] {
                if open_in_factor == 0 {
                    self.examine_cases(&factor.monic());
                }
            }
        }

        // Leave the relation to the expensive rules.
        let has_known_factor = counts.in_a == 0 || counts.in_b == 0 || counts.all == 1;
        let limit = if sum.is_some() {
            MAX_OPEN
        } else {
            MAX_OPEN_IN_PRODUCT
        };
        if has_known_factor
            && counts.all <= limit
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

        let mut products = self.by_factor.get(&x.monic()).into_iter().flatten();
        let is_zero = |index: &u32| system.relations[*index as usize].parts().c.is_empty();
        matches!(*flag, [(bit, _)] if self.facts.is_bit(bit))
            || !flag.is_empty() && products.any(is_zero)
    }

    /// Returns whether a known sum of the terms allows only one value for each of their wires.
    /// `index` is the relation that contains the sum. `are_bounded` is true if all these wires
    /// have ranges.
    fn decides(&self, index: u32, terms: &LinearCombination, are_bounded: bool) -> bool {
        if terms.len() < 2 {
            return false;
        }

        let by_digits = || {
            let is_one_hot = |group: &OneHot| group.decides(terms, &self.unique);
            let (first_wire, _) = terms[0];
            let groups = || digits::one_hot(self.system, self.facts, first_wire);
            self.chains
                .get(&index)
                .is_some_and(|chain| chain.decides(terms))
                || Digits::new(terms, &self.facts.ranges).is_some_and(|sum| sum.are_unique())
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
            let counts = self.open_counts[*index as usize];
            counts.all == 2 && counts.in_a + counts.in_b == 1
        });
        products.find_map(|(_, product)| decided(product))
    }

    /// Returns whether a product has at most one solution for a wire inside its factors when all
    /// other wires are fixed.
    fn has_one_solution(&self, product: &Relation, wire: u32) -> bool {
        let Some([divisor, dividend]) = product.division(wire) else {
            return self.has_one_root(product, wire);
        };

        let by_table = || {
            let table = self.tables.joint([&divisor, &dividend]);
            table.is_some_and(|table| !table.rows.contains(&[Fr::zero(); 2]))
        };
        let definition = |wire: u32| self.definitions[wire as usize];
        self.facts.is_nonzero(&divisor)
            || self.facts.is_nonzero(&dividend)
            || by_table()
            || quotient::are_never_both_zero(&divisor, &dividend, &definition)
    }

    /// Returns whether the product is the square of the wire, and only one of its roots is
    /// possible. The roots are x and r - x, so only one of them is less than r / 2.
    fn has_one_root(&self, product: &Relation, wire: u32) -> bool {
        let RelationParts { a, b, c } = product.parts();
        let is_square = a.len() == 1 && b.len() == 1 && c.coefficient(wire).is_zero();
        if !is_square {
            return false;
        }

        let bound = self.facts.bound(wire);
        let is_small = bound.is_some_and(|x| x * 2_u8 < *MODULUS.magnitude());
        let relations = self.system.relations_of(wire);
        let mut signs = relations
            .filter_map(|(index, _)| self.chains.get(&index))
            .filter(|chain| !chain.bits.contains(&wire))
            .filter_map(|chain| chain.sign);
        is_small || signs.any(|sign| self.unique.is_known(sign))
    }

    fn examine_cases(&mut self, factor: &LinearCombination) {
        let Some(constraints) = self.by_factor.get(factor) else {
            return;
        };
        let found = cases::examine(self.system, &self.unique, factor, constraints);
        self.unique.harmless.extend(found.harmless);
        found
            .unique
            .into_iter()
            .for_each(|wire| self.mark_unique(wire));
    }
}
