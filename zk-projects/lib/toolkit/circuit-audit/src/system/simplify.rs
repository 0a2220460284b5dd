//! Replaces wires that are constant, or equal to another wire, so that the rules need not follow
//! such wires.
//!
//! The result has the same witnesses: the relation `x = y` or `x = 5` stays, and `x` is replaced
//! only in the other relations. Wires and relations keep their numbers.

use std::collections::VecDeque;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::{Relation, RelationParts, System, inverse};
use crate::clock::Clock;

/// A term that replaces a wire: another wire with the coefficient 1, or a multiple of the constant
/// wire.
type Replacement = (u32, Fr);

/// Returns an equivalent system in which each constant wire and each copy of a wire occurs only in
/// the relations that replace wires.
pub(crate) fn simplified(system: &System, clock: &Clock<'_>) -> System {
    let mut relations = system.relations.clone();
    let mut replaced: Vec<Option<Replacement>> = vec![None; system.wires as usize];
    // For each wire, the relations that may contain it.
    let indexes = |uses: &Vec<(u32, _)>| uses.iter().map(|(index, _)| *index).collect();
    let mut users: Vec<Vec<u32>> = system.uses.iter().map(indexes).collect();
    let mut queue: VecDeque<u32> = (0..).take(relations.len()).collect();
    // A relation that defines a replacement stays marked, so that it never changes again.
    let mut is_marked = vec![true; relations.len()];

    while let Some(index) = queue.pop_front()
        && !clock.is_over()
    {
        let relation = &mut relations[index as usize];
        let mut follow = |&(wire, k): &(u32, Fr)| {
            let (last, factor) = last_replacement(wire, &mut replaced);
            if last != wire && last != 0 {
                users[last as usize].push(index);
            }
            (last, k * factor)
        };
        let RelationParts { a, b, c } = relation.parts();
        let [a, b, c] = [a, b, c].map(|lc| lc.iter().map(&mut follow).collect());
        *relation = match relation {
            Relation::Linear(_) => Relation::Linear(c),
            Relation::Product { .. } => Relation::new(a, b, c),
        };

        if let Some((wire, by)) = replacement(system, relation) {
            replaced[wire as usize] = Some(by);
            for user in std::mem::take(&mut users[wire as usize]) {
                if !std::mem::replace(&mut is_marked[user as usize], true) {
                    queue.push_back(user);
                }
            }
        } else {
            is_marked[index as usize] = false;
        }
    }
    system.with_relations(relations)
}

/// Follows the replacements of a wire to their end.
fn last_replacement(wire: u32, replaced: &mut [Option<Replacement>]) -> Replacement {
    let mut last = wire;
    let mut factor = Fr::ONE;
    while let Some((next, next_factor)) = replaced[last as usize] {
        // Halve the path, as in union-find. If `next` is replaced too, its factor is 1.
        let step = replaced[next as usize].unwrap_or((next, next_factor));
        replaced[last as usize] = Some(step);
        (last, factor) = step;
    }
    (last, factor)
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
        _ => {
            let [low, high] = lc.equal_wires()?;
            Some(if system.is_fixed(high) && !system.is_fixed(low) {
                (low, (high, Fr::ONE))
            } else {
                (high, (low, Fr::ONE))
            })
        }
    }
}
