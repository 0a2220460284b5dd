//! Small parts of a circuit, on which the expensive rules work. A part has its own numbers for its
//! wires, so the instances of a template give equal parts, and [`Answers`] analyses them once.

use std::collections::HashMap;

use super::facts::Facts;
use super::ranges::Ranges;
use super::system::{Lc, Relation};

/// Largest number of parts whose answers are kept.
const MAX_ANSWERS: usize = 4096;

/// Some relations, and the facts about their wires.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Part {
    pub(super) relations: Vec<Relation>,
    /// Linear combinations that are not zero.
    pub(super) nonzero: Vec<Lc>,
    pub(super) ranges: Ranges,
}

impl Part {
    /// Returns the part, and for each of its wires the number in the circuit.
    pub(super) fn new(relations: &[Relation], nonzero: &[Lc], facts: &Facts) -> (Self, Vec<u32>) {
        let combinations = relations.iter().flat_map(Relation::combinations);
        let terms = combinations.chain(nonzero).flatten();
        let mut wires: Vec<u32> = terms.map(|(wire, _)| *wire).chain([0]).collect();
        wires.sort_unstable();
        wires.dedup();
        let own = |wire: u32| wires.partition_point(|other| *other < wire) as u32;
        let renamed = |lc: &Lc| -> Lc { lc.iter().map(|&(wire, k)| (own(wire), k)).collect() };
        let ranges = wires.iter().map(|wire| facts.ranges.get(*wire).cloned());
        let part = Self {
            relations: relations.iter().map(|it| it.map(renamed)).collect(),
            nonzero: nonzero.iter().map(renamed).collect(),
            ranges: Ranges(ranges.collect()),
        };
        (part, wires)
    }
}

/// The answers of one rule for the parts that it has analysed.
#[derive(Clone, Default)]
pub(super) struct Answers<T> {
    known: HashMap<Part, T>,
    /// Number of terms that the rule has handled.
    pub(super) work: usize,
}

impl<T: Clone> Answers<T> {
    /// Returns the answer for an equal part, or else calls `analyse`, which counts its work.
    pub(super) fn get(&mut self, part: Part, analyse: impl FnOnce(&Part, &mut usize) -> T) -> T {
        let combinations = part.relations.iter().flat_map(Relation::combinations);
        self.work += combinations.map(Vec::len).sum::<usize>();
        if self.known.len() == MAX_ANSWERS {
            self.known.clear();
        }
        let mut work = 0;
        let entry = self.known.entry(part);
        let answer = entry.or_insert_with_key(|part| analyse(part, &mut work));
        self.work += work;
        answer.clone()
    }
}
