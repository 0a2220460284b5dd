//! Replaces wires that are constant, or equal to another wire, so that the rules need not follow
//! such wires.
//!
//! The result has the same witnesses: the relation `x = y` or `x = 5` stays, and `x` is replaced
//! only in the other relations. Wires and relations keep their numbers.

use std::collections::VecDeque;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::system::{Lc, Relation, System, inverse, merged};

/// A term that replaces a wire: another wire with the coefficient 1, or a multiple of the constant
/// wire.
type Replacement = (u32, Fr);

/// Returns an equivalent system in which each constant wire and each copy of a wire occurs in only
/// one relation.
pub(super) fn simplified(system: &System) -> System {
    let mut relations = system.relations.clone();
    let mut replaced: Vec<Option<Replacement>> = vec![None; system.wires as usize];
    let indexes = |uses: &Vec<(u32, _)>| uses.iter().map(|(index, _)| *index).collect();
    let mut users: Vec<Vec<u32>> = system.uses.iter().map(indexes).collect();
    let mut queue: VecDeque<usize> = (0..relations.len()).collect();
    // A relation that defines a replacement stays marked, so that it never changes again.
    let mut is_marked = vec![true; relations.len()];
    while let Some(index) = queue.pop_front() {
        let (a, b, c) = relations[index].parts();
        let [a, b, c] = [a, b, c].map(|lc| substituted(lc, &replaced));
        relations[index] = match relations[index] {
            Relation::Linear(_) => Relation::Linear(c),
            Relation::Product { .. } => Relation::new(a, b, c),
        };
        let Some((wire, by)) = replacement(system, &relations[index]) else {
            is_marked[index] = false;
            continue;
        };
        replaced[wire as usize] = Some(by);
        let moved = std::mem::take(&mut users[wire as usize]);
        for user in &moved {
            if !std::mem::replace(&mut is_marked[*user as usize], true) {
                queue.push_back(*user as usize);
            }
        }
        users[by.0 as usize].extend(moved);
    }
    system.with_relations(relations)
}

fn substituted(lc: &Lc, replaced: &[Option<Replacement>]) -> Lc {
    let follow = |&(mut wire, mut k): &(u32, Fr)| {
        while let Some((other, factor)) = replaced[wire as usize] {
            (wire, k) = (other, k * factor);
        }
        (wire, k)
    };
    merged(lc.iter().map(follow).collect())
}

/// Returns the wire that the relation makes a constant or a copy. Of two equal wires, an input or
/// else the lower one stays.
fn replacement(system: &System, relation: &Relation) -> Option<(u32, Replacement)> {
    let Relation::Linear(lc) = relation else {
        return None;
    };
    match *lc.as_slice() {
        [(wire, _)] if wire != 0 => Some((wire, (0, Fr::zero()))),
        [(0, offset), (wire, k)] => Some((wire, (0, -offset * inverse(k)))),
        [(low, k), (high, l)] if k == -l => {
            Some(if system.is_fixed(high) && !system.is_fixed(low) {
                (low, (high, Fr::ONE))
            } else {
                (high, (low, Fr::ONE))
            })
        }
        _ => None,
    }
}
