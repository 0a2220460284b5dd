//! Completes a witness after some of its values were changed, or so that it reaches a [`Goal`].
//!
//! The solver computes each wire that a relation determines, and splits numbers into digits. If no
//! relation determines a further wire, it gives the next wire its old value. If that violates a
//! relation, it treats the wire as a variable, computes its neighbours as functions of it, and
//! solves the first equation that remains. It does not try all possibilities, so a failure proves
//! nothing.

use std::collections::{HashMap, VecDeque};

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, Zero};

use crate::clock::Clock;
use crate::system::polynomial::Fraction;
use crate::system::ranges::Range;
use crate::system::{Relation, RelationParts, inverse};
use crate::uniqueness::digits::Digits;
use crate::uniqueness::gaps::Gaps;
use crate::uniqueness::linear;
use crate::{Analysis, LinearCombination};

/// Largest number of wires in one attempt whose old values do not fit.
const MAX_LEFT_OUT: usize = 16;
/// Largest number of wires in one attempt for which an equation is searched in vain.
const MAX_UNSOLVED: usize = 2;
/// Largest degree of an equation for a wire.
const MAX_DEGREE: usize = 48;
/// Largest number of relations that lead to such an equation.
const MAX_RELATIONS: usize = 300;
/// Number of attempts to reach a goal.
const ATTEMPTS: u8 = 7;
/// The attempt that leaves out the wires for which no value fits.
const ATTEMPT_WITHOUT_CONFLICTS: u8 = 2;
/// The attempt that leaves out the inputs that are only compared. Later attempts vary a wire.
const ATTEMPT_WITHOUT_COMPARED: u8 = 3;
/// The cost of a division, in terms.
const DIVISION_COST: usize = 50;
/// The cost of computing one digit of a number, in terms.
const DIGIT_COST: usize = 8;
/// The cost of finding the roots of a polynomial, in terms for each unit of its squared degree.
const ROOTS_COST: usize = 200;
/// Number of terms that [`Solver::allow_work`] adds for each relation.
const WORK_PER_RELATION: usize = 100;

/// Conditions for a witness whose inputs may differ from the old ones.
#[derive(Debug, Clone, Default)]
pub(crate) struct Goal {
    pub(crate) values: Vec<(u32, Fr)>,
    /// Linear combinations that must be zero.
    pub(crate) zeros: Vec<LinearCombination>,
    /// Wires that rather keep their old values than the inputs do.
    pub(crate) preferred: Vec<u32>,
}

/// An error: the values violate a relation.
struct Conflict;

/// The next step for a wire that is not a bit, if its preferred value does not fit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnConflict {
    SolveEquation,
    GiveUp,
}

/// A partial witness, and the relations that may extend it.
pub(crate) struct Solver<'a> {
    analysis: &'a Analysis,
    clock: &'a Clock<'a>,
    /// The order in which wires get values.
    pub(crate) gaps: &'a Gaps,
    /// The value that is tried first for each wire.
    pub(crate) old: Vec<Fr>,
    values: Vec<Option<Fr>>,
    /// The wires that got a value in this attempt, in order.
    trail: Vec<u32>,
    /// The relations of the current goal. They are numbered after those of the system.
    goals: Vec<Relation>,
    queue: VecDeque<u32>,
    is_queued: Vec<bool>,
    /// Number of terms that the solver has evaluated, and the number at which it gives up.
    work: usize,
    limit: usize,
}

impl<'a> Solver<'a> {
    pub(crate) fn new(analysis: &'a Analysis, clock: &'a Clock<'a>) -> Self {
        Self {
            analysis,
            clock,
            gaps: &analysis.gaps,
            old: Vec::new(),
            values: Vec::new(),
            trail: Vec::new(),
            goals: Vec::new(),
            queue: VecDeque::new(),
            is_queued: vec![false; analysis.system.relations.len()],
            work: 0,
            limit: 0,
        }
    }

    /// Lets the following attempts evaluate a number of terms, and enough more to compute a whole
    /// witness a few times.
    pub(crate) fn allow_work(&mut self, terms: usize) {
        self.work = 0;
        self.limit = terms + WORK_PER_RELATION * self.is_queued.len();
    }

    /// Returns whether the allowed work or the time is used up. All further attempts then fail.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.work > self.limit || self.clock.is_over()
    }

    /// Chooses the wires that keep their old values in the following attempts.
    pub(crate) fn keep(&mut self, is_kept: impl Fn(u32) -> bool) {
        let old = (0..).zip(&self.old);
        let kept = old.map(|(wire, value)| (wire == 0 || is_kept(wire)).then_some(*value));
        self.values = kept.collect();
        self.work += self.values.len();
    }

    /// Adds wires to those that keep their old values.
    pub(crate) fn keep_also(&mut self, wires: &[u32]) {
        for wire in wires {
            self.values[*wire as usize] = Some(self.old[*wire as usize]);
        }
    }

    /// Searches for a witness in which the given wires have the given values.
    pub(crate) fn solve(&mut self, changes: &[(u32, Fr)]) -> Option<Vec<Fr>> {
        let is_solved = self.assume(changes) && self.complete(&[]);
        self.finish(is_solved)
    }

    /// Searches for a witness that satisfies the goal, and keeps no wire.
    ///
    /// A wire for which no value fits comes first in the next attempt, so that other wires adapt to
    /// it. Later attempts also vary that wire, because an equation may have no root. One attempt
    /// leaves wires out instead, and another leaves out the inputs that are only compared.
    pub(crate) fn reach(&mut self, goal: &Goal) -> Option<Vec<Fr>> {
        if self.is_exhausted() {
            return None;
        }

        self.keep(|_| false);
        self.goals = goal.zeros.iter().cloned().map(Relation::Linear).collect();
        let first_goal = self.is_queued.len() as u32;
        let old = |this: &Self, wire: u32| (wire, this.old[wire as usize]);
        let mut first: Vec<(u32, Fr)> = goal.preferred.iter().map(|w| old(self, *w)).collect();

        let mut found = None;
        for attempt in 0..ATTEMPTS {
            self.queue.extend((first_goal..).take(self.goals.len()));
            if !self.assume(&goal.values) {
                break;
            }

            let is_solved = if attempt == ATTEMPT_WITHOUT_CONFLICTS {
                self.complete(&goal.preferred)
            } else if attempt == ATTEMPT_WITHOUT_COMPARED {
                let order = self
                    .gaps
                    .order
                    .iter()
                    .filter(|w| !self.is_only_compared(**w));
                let order: Vec<_> = order.map(|wire| old(self, *wire)).collect();
                self.complete_in_order(&order).is_ok()
            } else if let Err(wire) = self.complete_in_order(&first) {
                let shift = Fr::from(attempt.saturating_sub(ATTEMPT_WITHOUT_COMPARED));
                first.insert(0, (wire, self.old[wire as usize] + shift));
                false
            } else {
                true
            };

            found = self.finish(is_solved);
            if found.is_some() {
                break;
            }
        }

        self.goals.clear();
        found
    }

    /// Returns whether the wire is an input that only one linear relation uses, apart from copies.
    /// An expected hash is such an input.
    fn is_only_compared(&self, wire: u32) -> bool {
        let system = &self.analysis.system;
        let relations = system
            .relations_of(wire)
            .map(|(_, relation)| relation.parts());
        let mut uses = relations.filter(|parts| !parts.a.is_empty() || parts.c.len() > 2);
        system.is_fixed(wire)
            && uses.next().is_some_and(|parts| parts.a.is_empty())
            && uses.next().is_none()
    }

    /// Ends an attempt: returns its witness if it has one, and undoes its assignments.
    fn finish(&mut self, is_solved: bool) -> Option<Vec<Fr>> {
        let found = is_solved.then(|| self.values.iter().copied().collect());
        self.forget(0);
        found.flatten()
    }

    /// Gives values to `first`, and then to all other wires. A wire for which no value fits is left
    /// out: later wires may determine it.
    fn complete(&mut self, first: &[u32]) -> bool {
        let mut left_out = Vec::new();
        for &wire in first.iter().chain(&self.gaps.order) {
            let on_conflict = if left_out.len() < MAX_UNSOLVED {
                OnConflict::SolveEquation
            } else {
                OnConflict::GiveUp
            };
            if !self.choose(wire, self.old[wire as usize], on_conflict) {
                left_out.push(wire);
                if left_out.len() > MAX_LEFT_OUT {
                    return false;
                }
            }
        }

        let has_value = |wire: &u32| self.values[*wire as usize].is_some();
        left_out.iter().all(has_value)
    }

    /// Like [`Self::complete`], but also tries the edges of a wire's range. Returns the first wire
    /// for which no value fits.
    fn complete_in_order(&mut self, first: &[(u32, Fr)]) -> Result<(), u32> {
        let facts = &self.analysis.facts;
        let gaps = self.gaps;
        let first = first.iter().map(|&(wire, value)| (wire, Some(value)));
        for (wire, value) in first.chain(gaps.order.iter().map(|wire| (*wire, None))) {
            let value = value.unwrap_or(self.old[wire as usize]);
            if !self.choose(wire, value, OnConflict::SolveEquation) {
                let ends = facts.ranges.get(wire).map(Range::ends);
                let others = [Fr::ZERO, Fr::ONE, value + Fr::ONE].into_iter();
                let mut others = others.chain(ends.into_iter().flatten());
                if !others.any(|other| self.assume(&[(wire, other)])) {
                    return Err(wire);
                }
            }
        }
        Ok(())
    }

    /// Gives a value to the wire, unless it has one: if possible `preferred`.
    fn choose(&mut self, wire: u32, preferred: Fr, on_conflict: OnConflict) -> bool {
        if self.values[wire as usize].is_some() {
            return true;
        }
        if let Some(relations) = self.gaps.solved_systems.get(&wire)
            && !self.propagate(|this| this.solve_system(relations))
        {
            return false;
        }
        if self.values[wire as usize].is_some() || self.assume(&[(wire, preferred)]) {
            return true;
        }

        let others = if self.analysis.facts.is_bit(wire) {
            vec![Fr::from(preferred.is_zero())]
        } else if on_conflict == OnConflict::SolveEquation && !self.is_exhausted() {
            self.roots(wire).unwrap_or_default()
        } else {
            Vec::new()
        };
        others
            .into_iter()
            .any(|other| self.assume(&[(wire, other)]))
    }

    fn assume(&mut self, changes: &[(u32, Fr)]) -> bool {
        self.propagate(|this| changes.iter().try_for_each(|&(w, x)| this.set(w, x)))
    }

    /// Calls `start` to set wires, and derives others. After a conflict, restores the previous
    /// state and returns `false`.
    fn propagate(&mut self, start: impl FnOnce(&mut Self) -> Result<(), Conflict>) -> bool {
        let before = self.trail.len();
        let relations = &self.analysis.system.relations;
        let mut result = start(self);

        // The queue is emptied even after a conflict, so that the next attempt starts clean.
        while let Some(index) = self.queue.pop_front() {
            result = match relations.get(index as usize) {
                Some(relation) => {
                    self.is_queued[index as usize] = false;
                    result.and_then(|()| self.follow(relation))
                }
                None => {
                    let goal = self.goals[index as usize - relations.len()].clone();
                    result.and_then(|()| self.follow(&goal))
                }
            };
        }

        if result.is_err() {
            self.forget(before);
        }
        result.is_ok()
    }

    /// Undoes all assignments of this attempt except the first `count`.
    fn forget(&mut self, count: usize) {
        for wire in self.trail.drain(count..) {
            self.values[wire as usize] = None;
        }
    }

    /// Returns the indexes of the goals that contain a wire.
    fn goals_of(&self, wire: u32) -> Vec<u32> {
        let goals = (self.is_queued.len() as u32..).zip(&self.goals);
        let goals = goals.filter(|(_, goal)| !goal.parts().c.coefficient(wire).is_zero());
        goals.map(|(index, _)| index).collect()
    }

    fn set(&mut self, wire: u32, value: Fr) -> Result<(), Conflict> {
        if let Some(old) = self.values[wire as usize] {
            return if old == value { Ok(()) } else { Err(Conflict) };
        }
        let range = self.analysis.facts.ranges.get(wire);
        if self.is_exhausted() || range.is_some_and(|range| !range.contains(value)) {
            return Err(Conflict);
        }

        self.values[wire as usize] = Some(value);
        self.trail.push(wire);
        for index in self.goals_of(wire) {
            self.queue.push_front(index);
        }
        for &(index, _) in &self.analysis.system.uses[wire as usize] {
            if !std::mem::replace(&mut self.is_queued[index as usize], true) {
                self.queue.push_back(index);
            }
        }
        Ok(())
    }

    /// Returns the sum of the terms that have values, and the other terms.
    fn split(&mut self, lc: &LinearCombination) -> (Fr, LinearCombination) {
        self.work += lc.len();
        let mut total = Fr::ZERO;
        let mut open = LinearCombination::new();
        for &(wire, k) in lc {
            match self.values[wire as usize] {
                Some(value) if value.is_zero() => {}
                Some(value) => total += k * value,
                None => open.push((wire, k)),
            }
        }
        (total, open)
    }

    /// Returns the terms without values and their sum, if the relation is linear in them.
    fn open_sum(&mut self, relation: &Relation) -> Option<(LinearCombination, Fr)> {
        let RelationParts { a, b, c } = relation.parts();
        let (a, in_a) = self.split(a);
        let (b, in_b) = self.split(b);
        let (c, in_c) = self.split(c);
        match (in_a.is_empty(), in_b.is_empty()) {
            (true, true) => Some((in_c, a * b - c)),
            (true, _) => Some((in_b * a - in_c, c - a * b)),
            (_, true) => Some((in_a * b - in_c, c - a * b)),
            _ => None,
        }
    }

    /// Returns whether too many wires of a relation have no values. This test is quick, because the
    /// last wires of a long sum usually get their values last.
    fn must_wait(&self, relation: &Relation) -> bool {
        let last_two_open = |lc: &'_ LinearCombination| {
            let mut wires = lc.iter().rev().map(|(wire, _)| *wire);
            [(); 2].map(|()| wires.find(|wire| self.values[*wire as usize].is_none()))
        };
        let has_open = |lc: &LinearCombination| {
            lc.iter()
                .rev()
                .any(|(w, _)| self.values[*w as usize].is_none())
        };
        let has_no_range = |wire| self.analysis.facts.ranges.get(wire).is_none();

        let RelationParts { a, b, c } = relation.parts();
        has_open(a) && has_open(b)
            || matches!(last_two_open(c), [Some(x), Some(y)] if has_no_range(x) || has_no_range(y))
    }

    /// Sets the wires that the relation determines, or checks it if all its wires have values.
    fn follow(&mut self, relation: &Relation) -> Result<(), Conflict> {
        self.work += 1;
        if self.must_wait(relation) {
            return Ok(());
        }
        let Some((open, total)) = self.open_sum(relation) else {
            return Ok(());
        };

        match *open.as_slice() {
            [] if total.is_zero() => Ok(()),
            [] => Err(Conflict),
            [(wire, _)] if total.is_zero() => self.set(wire, total),
            [(wire, k)] => {
                // The inverses of 1 and -1 need no division.
                self.work += usize::from(k.square() != Fr::ONE) * DIVISION_COST;
                self.set(wire, total * inverse(k))
            }
            _ => {
                let ranges = &self.analysis.facts.ranges;
                let Some(digits) = Digits::new(&open, ranges) else {
                    let values = ranges.at_extreme(&open, total).unwrap_or_default();
                    return values.into_iter().try_for_each(|(w, x)| self.set(w, x));
                };
                self.work += DIVISION_COST + DIGIT_COST * open.len();
                let values = digits.decompose(total, 0).ok_or(Conflict)?;
                values.into_iter().try_for_each(|(w, x)| self.set(w, x))
            }
        }
    }

    fn solve_system(&mut self, relations: &[u32]) -> Result<(), Conflict> {
        let Analysis { system, facts, .. } = self.analysis;
        let sums = relations.iter().map(|at| &system.relations[*at as usize]);
        let sums = sums.filter_map(|relation| self.open_sum(relation));
        let rows = sums.map(|(open, total)| open - LinearCombination::constant(total));
        let rows = rows.collect();
        let found = linear::consequences(rows, &facts.ranges, &mut self.work);
        let follow = |row| self.follow(&Relation::Linear(row));
        found.into_iter().try_for_each(follow)
    }

    /// Returns the roots of the nearest equation in which the wire is the only variable.
    fn roots(&mut self, wire: u32) -> Option<Vec<Fr>> {
        let system = &self.analysis.system;
        // The wire is the variable x. Express its neighbours as rational functions of x, until a
        // relation has no further wire to solve for. That relation is the equation.
        let mut functions = HashMap::new();
        let mut queue = VecDeque::new();
        let mut next = Some((wire, Fraction::polynomial(&[Fr::ZERO, Fr::ONE])));
        for _ in 0..MAX_RELATIONS {
            if let Some((wire, function)) = next.take() {
                functions.insert(wire, function);
                let goals = self.goals_of(wire).into_iter();
                goals.for_each(|index| queue.push_front(index));
                queue.extend(system.relations_of(wire).map(|(index, _)| index));
            }

            let index = queue.pop_front()? as usize;
            let goal = || &self.goals[index - system.relations.len()];
            let relation = system.relations.get(index).unwrap_or_else(goal);
            let length = relation.combinations().map(|lc| lc.len()).sum::<usize>();
            let Some((open, function)) = self.as_function(relation, &functions) else {
                self.work += length;
                continue;
            };

            let degree = function.degree();
            self.work += length * (4 + degree * degree);
            match open {
                _ if degree > MAX_DEGREE => {}
                Some(wire) => next = Some((wire, function)),
                None if function.numerator.is_zero() => {}
                None => {
                    self.work += ROOTS_COST * degree * degree;
                    return Some(function.numerator.roots());
                }
            }
        }
        None
    }

    /// Solves a relation for its only wire that has neither a value nor a function. If there is no
    /// such wire, returns the function that must be zero.
    fn as_function(
        &self,
        relation: &Relation,
        functions: &HashMap<u32, Fraction>,
    ) -> Option<(Option<u32>, Fraction)> {
        let is_open = |w: &u32| self.values[*w as usize].is_none() && !functions.contains_key(w);
        let open = |lc: &'_ LinearCombination| Vec::from_iter(lc.wires().filter(is_open));
        let known = |lc: &LinearCombination| {
            let values = lc
                .iter()
                .filter_map(|(w, k)| Some(self.values[*w as usize]? * k));
            let functions = lc.iter().filter_map(|(w, k)| Some((*k, functions.get(w)?)));
            let start = Fraction::polynomial(&[values.sum()]);
            functions.fold(start, |total, (k, function)| total.plus(k, function))
        };

        let RelationParts { a, b, c } = relation.parts();
        let (factor, other) = if open(a).is_empty() { (a, b) } else { (b, a) };
        let mut wires = open(c);
        if !open(factor).is_empty() || wires.len() > 1 {
            return None;
        }
        let factor = known(factor);
        if !factor.numerator.is_zero() {
            wires.extend(open(other));
            wires.dedup();
        }

        // With the open wire moved to one side, `factor * other = c` is `rest = weight * wire`.
        let rest = || factor.times(&known(other)).plus(-Fr::ONE, &known(c));
        match *wires.as_slice() {
            [] => Some((None, rest())),
            [wire] => {
                let weight = Fraction::polynomial(&[c.coefficient(wire)]);
                let weight = weight.plus(-other.coefficient(wire), &factor);
                (!weight.numerator.is_zero()).then(|| (Some(wire), rest().divided(&weight)))
            }
            _ => None,
        }
    }
}
