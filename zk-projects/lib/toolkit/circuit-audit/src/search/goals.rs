//! Chooses the inputs that the audit tries beside those of the given witness.

use std::collections::BTreeMap;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, PrimeField};

use super::solver::Goal;
use crate::report::MissingRule;
use crate::system::ranges::{Range, element};
use crate::uniqueness::gaps::Gap;
use crate::{Analysis, LinearCombination};

/// Largest number of wires of a gap, and of divisions of a wire, that give goals.
const MAX_PER_GAP: usize = 3;
/// Largest number of inputs that [`with_flags`] sets.
const MAX_FLAGS: usize = 64;
/// Number of entries of [`edge`].
const EDGE_VALUES: usize = 8;
/// Number of these entries that are tried for all inputs at once.
const COMMON_EDGES: usize = 3;
/// Largest number of outputs that [`unusual`] sets to true.
const MAX_TRUE_OUTPUTS: usize = 2;
/// Number of sets of ordinary inputs that [`unusual`] tries.
const SEEDS: u64 = 3;

/// Returns small values for the inputs, within their ranges. Each seed gives other values.
pub(crate) fn ordinary(analysis: &Analysis, seed: u64) -> Vec<(u32, Fr)> {
    let value = |wire: u32| {
        // The constant is 2^64 divided by the golden ratio, as in Fibonacci hashing.
        let mixed = (u64::from(wire) + (seed << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let number = 2 + (mixed >> 32) % 97;
        match analysis.facts.ranges.get(wire) {
            Some(range) if !range.contains(number.into()) => {
                element(&(&range.low + number % (range.width() + 1_u8)))
            }
            _ => number.into(),
        }
    };

    let inputs = analysis.system.inputs.clone();
    inputs.map(|wire| (wire, value(wire))).collect()
}

/// Returns the gaps in an order in which each template's first gaps come early.
pub(crate) fn promising<'a>(gaps: &'a [Gap], templates: &BTreeMap<u32, String>) -> Vec<&'a Gap> {
    let mut counts = BTreeMap::new();
    let mut gaps: Vec<&Gap> = gaps.iter().collect();
    // The key is the number of earlier gaps with the same template and rule.
    gaps.sort_by_cached_key(|gap| {
        let count = counts.entry((templates.get(&gap.wires[0]), gap.rule));
        *count.and_modify(|count| *count += 1).or_insert(0)
    });
    gaps
}

/// Returns the conditions under which the wires of a gap may be free: a coefficient of a wire is
/// zero, a wire is at an edge of its range, or a number is small enough to have other digits.
pub(crate) fn at_gap(analysis: &Analysis, gap: &Gap) -> Vec<Goal> {
    let ranges = &analysis.facts.ranges;
    let ends = |wire: u32| ranges.get(wire).map_or([Fr::ZERO, Fr::ONE], Range::ends);
    let with_values = |values| Goal {
        values,
        preferred: gap.wires.clone(),
        ..Goal::default()
    };

    if gap.rule == MissingRule::WideBits {
        // Make the number small, so that adding r still fits: set the highest few digits to their
        // least values, or else all digits.
        let highest = gap.wires.iter().rev().map(|wire| (*wire, ends(*wire)[0]));
        let counts = [gap.wires.len().div_ceil(32), gap.wires.len()];
        return Vec::from(counts.map(|count| with_values(highest.clone().take(count).collect())));
    }

    let wires = gap.wires.iter().copied().take(MAX_PER_GAP);
    let edges = wires
        .clone()
        .flat_map(|w| ends(w).map(|end| vec![(w, end)]));
    let zeros = wires.flat_map(|wire| zero_by_zero(analysis, wire));
    let has_edges = gap.rule != MissingRule::CurveSlope && gap.rule != MissingRule::Division;
    let edges = edges.filter(|_| has_edges).map(with_values);
    zeros.chain(edges).collect()
}

/// Returns the goal with all inputs that are bits set to 1, and to 0. Returns nothing if there are
/// no such inputs, or so many that they are rather the bits of a number.
pub(crate) fn with_flags(analysis: &Analysis, goal: &Goal) -> Vec<Goal> {
    let inputs = analysis.system.inputs.clone();
    let flags = Vec::from_iter(inputs.filter(|wire| analysis.facts.is_bit(*wire)));
    let with_value = |value: Fr| {
        let mut goal = goal.clone();
        goal.values.extend(flags.iter().map(|flag| (*flag, value)));
        goal
    };

    if flags.is_empty() || flags.len() > MAX_FLAGS {
        return Vec::new();
    }
    vec![with_value(Fr::ONE), with_value(Fr::ZERO)]
}

/// Returns goals that turn a division for the wire into 0 / 0.
fn zero_by_zero(analysis: &Analysis, wire: u32) -> impl Iterator<Item = Goal> {
    let relations = analysis.system.relations_of(wire);
    let mut divisions: Vec<_> = relations
        .filter_map(|(_, user)| user.division(wire))
        .collect();

    // The other products of a slope use it, and do not define it.
    let position = |wire: u32| analysis.gaps.positions[wire as usize];
    let latest = |division: &[LinearCombination; 2]| {
        division
            .iter()
            .flat_map(LinearCombination::wires)
            .map(position)
            .max()
    };
    divisions.sort_by_cached_key(latest);
    let is_defined = divisions.first().and_then(latest) < Some(position(wire));
    divisions.truncate(if is_defined { 1 } else { MAX_PER_GAP });

    divisions.into_iter().map(|division| Goal {
        zeros: division.into(),
        ..Goal::default()
    })
}

/// Returns goals for unusual inputs, the most promising first: an output that is true, all inputs
/// at an edge, and then in turn a zero test that succeeds and one input at an edge.
pub(crate) fn unusual(analysis: &Analysis) -> impl Iterator<Item = Goal> {
    let Analysis { system, facts, .. } = analysis;
    let with_values = |values| Goal {
        values,
        ..Goal::default()
    };
    let at_edge = |wire: u32, kind| (wire, edge(facts.ranges.get(wire), kind));
    let all_at_edge = move |kind| system.inputs.clone().map(|w| at_edge(w, kind)).collect();

    let flags = (1..system.inputs.start).filter(|output| facts.is_bit(*output));
    let flags = flags
        .take(MAX_TRUE_OUTPUTS)
        .map(|output| vec![(output, Fr::ONE)]);
    let varied = (1..=SEEDS).map(|seed| ordinary(analysis, seed));
    let all = flags
        .chain((0..COMMON_EDGES).map(all_at_edge))
        .chain(varied);

    // Each round takes every input, each with another edge.
    let round = move |round: usize| {
        let inputs = system.inputs.clone().enumerate();
        inputs.map(move |(at, wire)| vec![at_edge(wire, (at + round) % EDGE_VALUES)])
    };
    let mut single = (0..EDGE_VALUES).flat_map(round).map(with_values);

    let hints = facts.zero_tests.iter().filter_map(|test| test.inverse);
    let mut zeros = hints.flat_map(|hint| zero_by_zero(analysis, hint));
    let in_turn = std::iter::from_fn(move || {
        let next = [zeros.next(), single.next(), single.next()];
        next.iter().any(Option::is_some).then_some(next)
    });
    all.map(with_values).chain(in_turn.flatten().flatten())
}

/// Returns one of [`EDGE_VALUES`] values at which programs and constraints are often wrong.
fn edge(range: Option<&Range>, kind: usize) -> Fr {
    // circom compares the numbers above this one as negative.
    let half = Fr::from(Fr::MODULUS_MINUS_ONE_DIV_TWO);
    let one = Fr::ONE;
    let large = Fr::from(u128::MAX);

    let edges: [Fr; EDGE_VALUES] = match range.map(Range::ends) {
        Some([low, high]) => {
            let middle = range.map_or(one, |range| element(&((&range.low + &range.high + 1) / 2)));
            [
                low,
                high,
                one,
                Fr::ZERO,
                middle,
                high - one,
                low - one,
                high + one,
            ]
        }
        None => [
            Fr::ZERO,
            -one,
            one,
            half,
            half + one,
            large,
            large + one,
            one.double(),
        ],
    };
    edges[kind]
}
