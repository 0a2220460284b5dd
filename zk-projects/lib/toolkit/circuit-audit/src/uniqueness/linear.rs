//! Systems of relations that are linear in their undecided wires.
//!
//! Circuits for big integers check the product of two polynomials at several points. No single
//! relation determines a coefficient of the product, but Gaussian elimination does. Elimination
//! also removes the partial sums between a number and its digits.

use std::collections::{BTreeMap, BTreeSet};

use ark_ff::Zero;

use super::Unique;
use super::digits::Digits;
use super::part::{Answers, Part};
use crate::LinearCombination;
use crate::system::facts::Facts;
use crate::system::ranges::Ranges;
use crate::system::{Relation, RelationParts, System, inverse};

/// Largest number of wires that a system may have beside those of its first relation.
const MAX_MORE_WIRES: usize = 700;
/// Largest number of relations of one wire that are considered.
const MAX_USES: usize = 512;

/// The result of an elimination.
#[derive(Debug, Clone, Default)]
pub(crate) struct Solution {
    /// The wires that the system determines.
    pub(crate) unique: Vec<u32>,
    /// A known sum of digits that can reach the field modulus r.
    pub(crate) wide: Option<LinearCombination>,
}

/// A [`Solution`], and the indexes of the relations from which it follows.
#[derive(Default)]
pub(crate) struct SolvedSystem {
    pub(crate) solution: Solution,
    pub(crate) relations: Vec<u32>,
}

/// The solver of linear systems, with its answers so far.
#[derive(Clone, Default)]
pub(crate) struct Systems {
    pub(crate) answers: Answers<Solution>,
}

impl Systems {
    /// Solves the system around a relation.
    pub(crate) fn solve(
        &mut self,
        system: &System,
        facts: &Facts,
        unique: &Unique,
        relation: u32,
    ) -> SolvedSystem {
        let mut result = SolvedSystem::default();
        // Try a small system first: only relations whose open wires all occur in this one.
        for more_wires in [0, MAX_MORE_WIRES] {
            let rows = around(system, unique, relation, more_wires, &mut self.answers.work);
            let (relations, rows): (Vec<u32>, Vec<Relation>) =
                without_free_rows(rows, &facts.ranges).unzip();
            let (part, wires) = Part::new(&rows, &[], facts);
            let Solution { unique, wide } = self.answers.get(part, solution);

            // The answer uses the part's own numbers for the wires.
            let renamed =
                |lc: LinearCombination| lc.iter().map(|&(w, k)| (wires[w as usize], k)).collect();
            let solution = Solution {
                unique: unique.iter().map(|w| wires[*w as usize]).collect(),
                wide: result.solution.wide.or(wide.map(renamed)),
            };
            result = SolvedSystem {
                solution,
                relations,
            };
            if !result.solution.unique.is_empty() {
                break;
            }
        }
        result
    }
}

/// Returns the undecided terms of the relations that are linear in them, and connected to `first`.
fn around(
    system: &System,
    unique: &Unique,
    first: u32,
    more_wires: usize,
    work: &mut usize,
) -> BTreeMap<u32, LinearCombination> {
    let mut rows = BTreeMap::new();
    let mut seen = BTreeSet::from([first]);
    let mut wires = BTreeSet::new();
    let mut limit = None;
    let mut queue = std::collections::VecDeque::from([first]);

    while let Some(index) = queue.pop_front() {
        let RelationParts { a, b, c } = system.relations[index as usize].parts();
        *work += 1 + c.len();
        if a.iter().chain(b).any(|(wire, _)| !unique.is_known(*wire)) {
            continue;
        }

        let row = unique.open(c);
        let new = row.wires();
        let new: Vec<u32> = new.filter(|wire| !wires.contains(wire)).collect();
        // The first row sets the limit: its own wires, and `more_wires` others.
        if wires.len() + new.len() > *limit.get_or_insert(new.len() + more_wires) {
            continue;
        }

        for wire in new {
            wires.insert(wire);
            let users = system.uses[wire as usize].iter().take(MAX_USES);
            let users = users.filter(|(_, places)| !places.a && !places.b);
            queue.extend(
                users
                    .map(|(user, _)| *user)
                    .filter(|user| seen.insert(*user)),
            );
        }
        rows.insert(index, row);
    }
    rows
}

/// Removes each row with a wire that has neither a range nor another row: any values of its other
/// wires satisfy such a row.
fn without_free_rows(
    mut rows: BTreeMap<u32, LinearCombination>,
    ranges: &Ranges,
) -> impl Iterator<Item = (u32, Relation)> {
    let mut users: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
    for (index, row) in &rows {
        for (wire, _) in row.iter().filter(|(wire, _)| ranges.get(*wire).is_none()) {
            users.entry(*wire).or_default().insert(*index);
        }
    }

    let mut queue: Vec<u32> = users.keys().copied().collect();
    while let Some(wire) = queue.pop() {
        let only = users.get(&wire).filter(|users| users.len() == 1);
        let Some(&index) = only.and_then(BTreeSet::first) else {
            continue;
        };
        for (wire, _) in rows.remove(&index).unwrap_or_default() {
            users.entry(wire).or_default().remove(&index);
            queue.push(wire);
        }
    }

    rows.into_iter()
        .map(|(at, row)| (at, Relation::Linear(row)))
}

fn solution(part: &Part, work: &mut usize) -> Solution {
    let rows = part.relations.iter().map(|row| row.parts().c.clone());
    let mut found = Solution::default();
    for row in consequences(rows.collect(), &part.ranges, work) {
        *work += row.len();
        let digits = Digits::new(&row, &part.ranges);
        if row.len() == 1 || digits.as_ref().is_some_and(Digits::are_unique) {
            found.unique.extend(row.wires());
        } else if digits.is_some() {
            found.wide.get_or_insert(row);
        }
    }
    found
}

/// Returns linear combinations of the rows: those with one wire, and those in which all wires have
/// ranges.
///
/// Gauss-Jordan elimination removes first the wires without ranges, then numbers, then bits.
pub(crate) fn consequences(
    mut rows: Vec<LinearCombination>,
    ranges: &Ranges,
    work: &mut usize,
) -> Vec<LinearCombination> {
    #[derive(PartialEq)]
    enum Class {
        Unbounded,
        Number,
        Bit,
    }
    let class = |wire: u32| match ranges.get(wire) {
        None => Class::Unbounded,
        Some(range) if range.is_bit() => Class::Bit,
        Some(_) => Class::Number,
    };

    let mut solved = Vec::<LinearCombination>::new();
    let mut found = Vec::new();
    for pivot_class in [Class::Unbounded, Class::Number, Class::Bit] {
        let pivot = |row: &LinearCombination| {
            let mut terms = row.iter().copied();
            terms.find(|(wire, _)| *wire != 0 && class(*wire) == pivot_class)
        };
        let mut waiting = Vec::new();
        // Pop the shortest rows first: they add the fewest terms to the others.
        rows.sort_by_key(|row| std::cmp::Reverse(row.len()));
        while let Some(row) = rows.pop() {
            let Some((wire, k)) = pivot(&row) else {
                if !row.is_empty() {
                    waiting.push(row);
                }
                continue;
            };

            let row = row * inverse(k);
            for other in rows.iter_mut().chain(&mut solved) {
                let k = other.coefficient(wire);
                if !k.is_zero() {
                    *work += other.len() + row.len();
                    *other = &*other - &row * k;
                }
            }
            solved.push(row);
        }
        // The rows without a pivot have no wire of this class or of an earlier one.
        found.extend(waiting.iter().cloned());
        rows = waiting;
    }

    solved.retain(|row| row.iter().filter(|(wire, _)| *wire != 0).count() == 1);
    found.extend(solved);
    found
}
