//! Finds private inputs that are packed into one number, as in `a + 256 b`, although nothing limits
//! them to their digits. Then `a + 256` and `b - 1` give the same number: they pass a check of the
//! packed number as one value, and a check of the digits as another.

use std::collections::{BTreeSet, HashMap, HashSet};

use ark_bn254::Fr;
use ark_ff::Field;
use num_bigint::{BigInt, Sign};

use super::Analysis;
use super::comparisons::Comparisons;
use super::ranges::{element, signed};
use super::report::{Finding, FindingKind};
use super::search::{Search, WORK_FOR_INPUTS};
use super::system::{Lc, Relation, coefficient, inverse, merged, scaled};

/// Largest number of inputs in a packed number.
const MAX_DIGITS: usize = 256;
/// In a sum of at most so many inputs, the digits may come in any order.
const MAX_UNORDERED: usize = 8;
/// Largest number of pairs of inputs whose weights are compared.
const MAX_PAIRS: usize = 20_000;
/// Largest number of findings.
const MAX_FOUND: usize = 8;

/// Two inputs in a sum in which the weight of `high` is `base` times that of `low`.
struct Pair {
    low: u32,
    high: u32,
    base: BigInt,
}

/// Returns findings for packed inputs that can change while all public signals stay.
pub(super) fn unbounded(
    analysis: &Analysis,
    comparisons: &Comparisons<'_>,
    search: &mut Search<'_>,
) -> Vec<Finding> {
    let Analysis { system, facts, .. } = analysis;
    let checked = std::cell::LazyCell::new(|| comparisons.checked_inputs());
    // Arithmetic on big integers lets signed limbs overlap on purpose.
    let may_overflow = |pair: &Pair| match [pair.low, pair.high].map(|w| facts.ranges.get(w)) {
        [Some(low), Some(_)] => {
            low.width() >= pair.base
                && system.public_inputs.end > 1
                && !(low.low.sign() == Sign::Minus && checked.contains(&pair.low))
        }
        _ => true,
    };
    let (mut findings, mut reported) = (Vec::new(), BTreeSet::new());
    search.solver.allow_work(WORK_FOR_INPUTS);
    for Pair { low, high, base } in pairs(analysis).into_iter().filter(may_overflow) {
        if findings.len() == MAX_FOUND || search.solver.is_exhausted() {
            break;
        }
        if reported.contains(&low) || reported.contains(&high) {
            continue;
        }
        let base = element(&base);
        let steps = [[base, -Fr::ONE], [Fr::ONE, -inverse(base)]];
        let mut steps = steps.into_iter().flat_map(|[x, y]| [[x, y], [-x, -y]]);
        let changes = steps.find_map(|[x, y]| {
            let inputs = [(low, search.value(low) + x), (high, search.value(high) + y)];
            let changes = search.with_inputs(&inputs)?;
            let is_hidden = changes.iter().all(|change| !system.is_public(change.wire));
            is_hidden.then_some(changes)
        });
        if let Some(changes) = changes {
            reported.extend([low, high]);
            let explanation = "these inputs are packed into one number, but are not limited to their digits: other values give the same number and the same public signals. Check their ranges, for example with Num2Bits";
            let kind = FindingKind::UnboundedPacking;
            let finding = Finding::new(kind, vec![low, high], Vec::new(), explanation);
            findings.push(search.shown(finding, changes));
        }
    }
    findings
}

/// Returns the pairs of private inputs that are digits of a sum in some relation.
fn pairs(analysis: &Analysis) -> Vec<Pair> {
    if analysis
        .system
        .private_inputs()
        .all(|wire| analysis.facts.is_bit(wire))
    {
        return Vec::new();
    }
    let sums = sums_of_inputs(analysis);
    let (mut pairs, mut seen) = (Vec::new(), HashSet::new());
    let used = analysis
        .system
        .relations
        .iter()
        .flat_map(Relation::combinations);
    // A sum cancels in the relation that defines it, which is the only relation of an output.
    let outputs = (1..analysis.system.public_inputs.end).filter_map(|w| sums.get(&w).cloned());
    for sum in outputs.chain(used.map(|lc| expanded(lc, &sums))) {
        let reach = if sum.len() <= MAX_UNORDERED {
            sum.len()
        } else {
            1
        };
        let with_next = |at: usize| sum[at + 1..].iter().take(reach).map(move |next| (at, next));
        for (at, &second) in (0..sum.len()).flat_map(with_next) {
            let first = sum[at];
            let are_bits = [first, second].iter().all(|it| analysis.facts.is_bit(it.0));
            if are_bits || first.1.square() == second.1.square() || !seen.insert([first, second]) {
                continue;
            }
            if seen.len() > MAX_PAIRS {
                return pairs;
            }
            pairs.extend(digits(&sum, first, second).or_else(|| digits(&sum, second, first)));
        }
    }
    pairs
}

/// Returns two terms of a sum as digits if the ratio of their weights is a power of 2 or of 10. A
/// ratio of 2 or 4 is common in other sums, and needs a third digit.
fn digits(sum: &Lc, (low, k): (u32, Fr), (high, l): (u32, Fr)) -> Option<Pair> {
    let ratio = l * inverse(k);
    let base = signed(ratio);
    let is_power = |radix: u32| {
        let text = base.to_str_radix(radix);
        text.len() > 1 && text.trim_end_matches('0') == "1"
    };
    let has_third = || sum.iter().any(|(_, other)| *other == l * ratio);
    let is_base = (is_power(2) || is_power(10)) && (base >= BigInt::from(8) || has_third());
    is_base.then_some(Pair { low, high, base })
}

/// Returns the private inputs in each wire that linear relations compute from such inputs.
fn sums_of_inputs(
    Analysis {
        system,
        facts,
        gaps,
        ..
    }: &Analysis,
) -> HashMap<u32, Lc> {
    let inputs = system.private_inputs();
    let mut sums: HashMap<u32, Lc> = inputs.map(|w| (w, vec![(w, Fr::ONE)])).collect();
    let position = |wire: u32| gaps.positions[wire as usize];
    let is_number = |wire: &&u32| !system.is_fixed(**wire) && !facts.is_bit(**wire);
    for &wire in gaps.order.iter().filter(is_number) {
        let is_earlier = |(other, _): &(u32, Fr)| position(*other) <= position(wire);
        let mut relations = system.linear_relations_of(wire);
        if let Some(lc) = relations.find(|lc| lc.iter().all(is_earlier)) {
            let sum = expanded(lc, &sums);
            if (1..=MAX_DIGITS).contains(&sum.len()) {
                sums.insert(wire, scaled(&sum, -inverse(coefficient(lc, wire))));
            }
        }
    }
    sums
}

fn expanded(lc: &Lc, sums: &HashMap<u32, Lc>) -> Lc {
    let parts = lc
        .iter()
        .filter_map(|(wire, k)| Some(scaled(sums.get(wire)?, *k)));
    merged(parts.flatten().collect())
}
