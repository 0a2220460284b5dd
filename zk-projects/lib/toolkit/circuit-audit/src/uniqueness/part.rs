//! Small parts of a circuit, on which the expensive rules work. A part has its own numbers for its
//! wires, so the instances of a template give equal parts, and [`Answers`] analyses them once.

use std::collections::HashMap;

use crate::LinearCombination;
use crate::system::Relation;
use crate::system::facts::Facts;
use crate::system::ranges::Ranges;

/// Largest number of parts whose answers are kept.
const MAX_ANSWERS: usize = 4096;

/// Some relations, and the facts about their wires.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Part {
    pub(crate) relations: Vec<Relation>,
    /// Linear combinations that are not zero.
    pub(crate) nonzero: Vec<LinearCombination>,
    pub(crate) ranges: Ranges,
}

impl Part {
    /// Returns the part, and for each of its wires the number in the circuit.
    pub(crate) fn new(
        relations: &[Relation],
        nonzero: &[LinearCombination],
        facts: &Facts,
    ) -> (Self, Vec<u32>) {
        let combinations = relations.iter().flat_map(Relation::combinations);
        let terms = combinations.chain(nonzero).flatten();
        let mut wires: Vec<u32> = terms.map(|(wire, _)| *wire).chain([0]).collect();
        wires.sort_unstable();
        wires.dedup();

        let number_in_part = |wire: u32| wires.partition_point(|other| *other < wire) as u32;
        let renamed = |lc: &LinearCombination| -> LinearCombination {
            lc.iter()
                .map(|&(wire, k)| (number_in_part(wire), k))
                .collect()
        };
        let ranges = wires.iter().map(|wire| facts.ranges.get(*wire).cloned());
        let part = Self {
            relations: relations
                .iter()
                .map(|relation| relation.map(renamed))
                .collect(),
            nonzero: nonzero.iter().map(renamed).collect(),
            ranges: Ranges(ranges.collect()),
        };
        (part, wires)
    }
}

/// The answers of one rule for the parts that it has analysed.
#[derive(Clone, Default)]
pub(crate) struct Answers<T> {
    known: HashMap<Part, T>,
    /// Number of terms that the rule has handled.
    pub(crate) work: usize,
}

impl<T: Clone> Answers<T> {
    /// Returns the answer for an equal part, or else calls `analyse`, which counts its work.
    pub(crate) fn get(&mut self, part: Part, analyse: impl FnOnce(&Part, &mut usize) -> T) -> T {
        let combinations = part.relations.iter().flat_map(Relation::combinations);
        self.work += combinations.map(|lc| lc.len()).sum::<usize>();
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
