//! Recognises the comparisons that a sliding window leaves over at the ends of an array.
//!
//! ```text
//! item     0   1   2   3
//! is 7     a   b   c   -       pair[i] = seven[i] * nine[i + 1]
//! is 9     -   a   b   c
//! ```
//!
//! `seven[3]` is spare, because the last window, `c`, already reaches item 3. If a loop stops too
//! early, no window reaches the last item, and its comparisons remain findings.

use std::collections::{BTreeMap, BTreeSet};

use super::flow::{Flow, variables};
use crate::report::names;
use crate::system::{Relation, System};

/// Largest number of gates between two comparisons of one window.
const MAX_GATES: usize = 16;
/// Number of wires after which a search ends. The bits of a comparison must fit.
const MAX_WIRES: usize = 512;

/// Returns those of the `ignored` results of comparisons that are spare.
pub(crate) fn spare(
    flow: &Flow<'_>,
    names: &BTreeMap<u32, String>,
    ignored: &BTreeSet<u32>,
) -> BTreeSet<u32> {
    let mut spare = BTreeSet::new();
    for mut results in names::arrays_with(names, ignored) {
        for result in &mut results {
            *result = representative(&flow.analysis.system, *result);
        }

        let is_used = |result: &u32| !ignored.contains(result);
        let first = results.iter().position(is_used);
        let last = results.iter().rposition(is_used);
        let Some((first, last)) = first.zip(last) else {
            continue;
        };

        let reach = |end: usize| -> BTreeSet<u32> {
            let bits = window(flow, results[end], &results).into_iter();
            bits.flat_map(|bit| operands(flow, bit)).collect()
        };

        for (end, opposite, beyond) in [
            (first, last, &results[..first]),
            (last, first, &results[last + 1..]),
        ] {
            let reached = reach(end);
            // These operands are reached without sliding, for example through a shared enable bit.
            let fixed = &reach(opposite) | &operands(flow, results[end]);

            spare.extend(beyond.iter().filter(|result| {
                let compared = operands(flow, **result);
                compared.is_subset(&reached) && !compared.is_subset(&fixed)
            }));
        }
    }
    spare
}

/// Returns the bits that logic gates combine with `result`, and that are closer to it than any
/// other of the `results` of its loop.
fn window(flow: &Flow<'_>, result: u32, results: &[u32]) -> BTreeSet<u32> {
    let system = &flow.analysis.system;
    let is_gate =
        |relation: &&Relation| variables(relation).all(|wire| flow.analysis.facts.is_bit(wire));

    let mut window = BTreeSet::from([result]);
    for _ in 0..MAX_GATES {
        let relations = window.iter().flat_map(|bit| system.relations_of(*bit));
        let gates = relations.map(|(_, relation)| relation).filter(is_gate);
        let wider: BTreeSet<u32> = gates.flat_map(variables).collect();

        let has_other = results
            .iter()
            .any(|other| *other != result && wider.contains(other));
        if has_other || wider.len() > MAX_WIRES {
            break;
        }
        window = wider;
    }
    window
}

/// Returns the inputs and products from which the operands of a comparison are computed linearly.
fn operands(flow: &Flow<'_>, result: u32) -> BTreeSet<u32> {
    let mut operands = BTreeSet::new();
    let mut seen = BTreeSet::from_iter(flow.sources(result));
    let mut pending = Vec::from_iter(seen.clone());

    while let Some(wire) = pending.pop() {
        if matches!(flow.definition(wire), Some(Relation::Linear(_))) && seen.len() < MAX_WIRES {
            pending.extend(flow.sources(wire).filter(|source| seen.insert(*source)));
        } else {
            operands.insert(wire);
        }
    }
    operands
}

/// Returns the wire that stands for `wire` and its copies in a simplified system.
fn representative(system: &System, mut wire: u32) -> u32 {
    while let Some([lower, _]) = system
        .linear_relations_of(wire)
        .find_map(|lc| lc.equal_wires().filter(|[lower, _]| *lower < wire))
    {
        wire = lower;
    }
    wire
}
