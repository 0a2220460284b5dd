//! Finds inputs that are packed into one number, as in `a + 256 b`, although other inputs give the
//! same number. Such inputs pass a check of the packed number as one value, and a check of the
//! digits as another. There are two causes:
//!
//! - Nothing limits an input to its digit. Then `a + 256` and `b - 1` give the same number.
//! - The digits can hold more than the field. Then those of `x + r` give the same number.

use std::collections::{BTreeSet, HashMap, HashSet};

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::{BigInt, Sign};

use super::comparisons::Comparisons;
use crate::report::{Change, Finding, FindingKind};
use crate::search::{Search, WORK_FOR_INPUTS};
use crate::system::facts::Facts;
use crate::system::ranges::{MODULUS, element, signed};
use crate::system::{Relation, RelationParts, inverse};
use crate::uniqueness::digits::Digits;
use crate::{Analysis, LinearCombination};

/// Largest number of inputs in a packed number.
const MAX_DIGITS: usize = 256;
/// In a sum of at most so many inputs, the digits may come in any order.
const MAX_UNORDERED: usize = 8;
/// Largest number of sums, and of pairs of inputs, whose weights are compared.
const MAX_PAIRS: usize = 20_000;
/// The base of packed bytes.
const BYTE: u16 = 256;

/// Two inputs in a sum in which the weight of `high` is `base` times that of `low`.
struct Pair {
    low: u32,
    high: u32,
    base: BigInt,
    /// True if the sum is clearly a packing, so that it is reported even if public signals change:
    /// the base is 256, or a larger power of two with a third digit, and no weight lies between.
    is_clear: bool,
}

impl Pair {
    fn is_clearly_unbounded(&self, facts: &Facts) -> bool {
        self.is_clear && facts.ranges.get(self.low).is_none()
    }

    fn finding(&self) -> Finding {
        let explanation = "these inputs are packed into one number, but are not limited to their digits: other values give the same number. Check their ranges, for example with Num2Bits";
        let kind = FindingKind::UnboundedPacking;
        let wires = vec![self.low, self.high];
        Finding::new(kind, wires, Vec::new(), explanation)
    }
}

/// Returns findings for the clear packings of inputs without a range, as if all bits were 1.
pub(crate) fn without_witness(analysis: &Analysis) -> Vec<Finding> {
    let sums = used_sums(analysis, &vec![Fr::ONE; analysis.system.wires as usize]);
    let mut reported = BTreeSet::new();
    let is_suspect = |pair: &&Pair| {
        pair.is_clearly_unbounded(&analysis.facts)
            && reported.insert(pair.low)
            && reported.insert(pair.high)
    };

    let pairs = pairs(analysis, &sums);
    pairs.iter().filter(is_suspect).map(Pair::finding).collect()
}

/// Returns findings for packed inputs that can change while their packed number stays.
pub(crate) fn unbounded(
    analysis: &Analysis,
    comparisons: &Comparisons<'_>,
    search: &mut Search<'_>,
) -> Vec<Finding> {
    let sums = used_sums(analysis, &search.solver.old);
    let mut findings = overlapping(analysis, comparisons, &sums, search);

    search.solver.allow_work(WORK_FOR_INPUTS);
    let mut reported: BTreeSet<u32> = findings
        .iter()
        .flat_map(|finding| finding.wires.clone())
        .collect();
    for sum in &sums {
        if search.solver.is_exhausted() {
            break;
        }
        let (first_wire, _) = sum[0];
        if !reported.contains(&first_wire)
            && let Some(finding) = too_wide(analysis, sum, search)
        {
            reported.extend(finding.wires.iter().copied());
            findings.push(finding);
        }
    }
    findings
}

/// Finds pairs of digits of which the lower one can reach the base.
fn overlapping(
    analysis: &Analysis,
    comparisons: &Comparisons<'_>,
    sums: &[LinearCombination],
    search: &mut Search<'_>,
) -> Vec<Finding> {
    let Analysis { system, facts, .. } = analysis;
    let checked = std::cell::LazyCell::new(|| comparisons.checked_inputs());
    // Arithmetic on big integers lets signed limbs overlap on purpose.
    let may_overflow = |pair: &Pair| match [pair.low, pair.high].map(|w| facts.ranges.get(w)) {
        [Some(low), high] if high.is_some() || system.is_public(pair.high) => {
            low.width() >= pair.base
                && system.public_inputs.end > 1
                && !(low.low.sign() == Sign::Minus && checked.contains(&pair.low))
        }
        _ => true,
    };

    let mut findings = Vec::new();
    let mut reported = BTreeSet::new();
    search.solver.allow_work(WORK_FOR_INPUTS);
    for pair in pairs(analysis, sums).into_iter().filter(may_overflow) {
        let low = pair.low;
        let high = pair.high;
        let base = element(&pair.base);
        if reported.contains(&low) || reported.contains(&high) {
            continue;
        }

        let is_clear = pair.is_clearly_unbounded(facts);
        let is_hidden = |change: &Change| !system.is_public(change.wire) || change.wire == high;

        // Changes of the low and the high digit that keep `low + base * high`.
        let steps = [[base, -Fr::ONE], [Fr::ONE, -inverse(base)]];
        // The verifier would notice a public input that is not a small number.
        let steps = steps
            .into_iter()
            .take(if system.is_public(high) { 1 } else { 2 });
        let mut steps = steps.flat_map(|[x, y]| [[x, y], [-x, -y]]);
        let changes = steps.find_map(|[x, y]| {
            let inputs = [(low, search.value(low) + x), (high, search.value(high) + y)];
            let changes = search.with_inputs(&inputs)?;
            (is_clear || changes.iter().all(is_hidden)).then_some(changes)
        });
        if let Some(changes) = changes {
            reported.extend([low, high]);
            findings.push(search.with_witnesses(pair.finding(), changes));
        } else if is_clear && search.solver.is_exhausted() {
            reported.extend([low, high]);
            findings.push(pair.finding());
        }
    }
    findings
}

/// Returns a finding if the terms of the sum are digits that can also represent the sum plus r.
fn too_wide(
    analysis: &Analysis,
    sum: &LinearCombination,
    search: &mut Search<'_>,
) -> Option<Finding> {
    let Analysis { system, facts, .. } = analysis;
    let sizes = sum
        .iter()
        .map(|(wire, _)| Some(facts.ranges.get(*wire)?.width() + 1));
    let combinations = sizes.take(MAX_DIGITS).product::<Option<BigInt>>()?;
    if combinations <= *MODULUS {
        return None;
    }

    let digits = Digits::new(sum, &facts.ranges).filter(|digits| !digits.are_unique())?;
    let total = sum.evaluate(&search.solver.old);
    // The witness may hold the digits of x or those of x + r, so try both.
    let changes = (0..2).find_map(|wraps| {
        let changes = search.with_inputs(&digits.decompose(total, wraps)?)?;
        let is_hidden = changes.iter().all(|change| !system.is_public(change.wire));
        (is_hidden && !changes.is_empty()).then_some(changes)
    })?;

    let explanation = "these inputs are packed into a number that can exceed the field: the digits of x + r give the same number as those of x. Pack at most 253 bits, or compare the digits with r";
    let kind = FindingKind::UnboundedPacking;
    let wires = digits.wires().collect();
    Some(search.with_witnesses(Finding::new(kind, wires, Vec::new(), explanation), changes))
}

/// Returns the pairs of inputs that are digits of a sum, the most likely first. The lower digit is
/// private: the verifier can check the range of a public input.
fn pairs(Analysis { system, facts, .. }: &Analysis, sums: &[LinearCombination]) -> Vec<Pair> {
    let mut pairs = Vec::new();
    let mut seen = HashSet::new();
    for sum in sums {
        // Pair each term with all later ones in a short sum, and only with the next in a long one.
        let reach = if sum.len() <= MAX_UNORDERED {
            sum.len()
        } else {
            1
        };
        let with_next = |at: usize| sum[at + 1..].iter().take(reach).map(move |next| (at, next));
        for (at, &second) in (0..sum.len()).flat_map(with_next) {
            let first = sum[at];
            let (first_wire, first_weight) = first;
            let (second_wire, second_weight) = second;
            let are_bits = facts.is_bit(first_wire) && facts.is_bit(second_wire);
            // Equal squares mean weights that differ at most in their sign.
            let is_new = !are_bits
                && first_weight.square() != second_weight.square()
                && seen.len() < MAX_PAIRS
                && seen.insert([first, second]);
            if is_new {
                let near = &sum[at.saturating_sub(reach + 1)..sum.len().min(at + reach + 2)];
                pairs.extend(digits(near, first, second).or_else(|| digits(near, second, first)));
            }
        }
    }

    pairs.retain(|pair| !system.is_public(pair.low));
    pairs.sort_by_key(|pair| !pair.is_clear);
    pairs
}

/// Returns two terms of a sum as digits if the ratio of their weights is a power of 2 or of 10 from
/// 8 on. Other ratios are common in other sums, and need a third digit.
fn digits(sum: &[(u32, Fr)], (low, k): (u32, Fr), (high, l): (u32, Fr)) -> Option<Pair> {
    let unit = inverse(k);
    let ratio = l * unit;
    let base = signed(l * unit);
    let is_power = |radix: u32| {
        // A power of the radix is written as a 1 followed by zeros.
        let text = base.to_str_radix(radix);
        text.len() > 1 && text.trim_end_matches('0') == "1"
    };
    let has_third_digit = || {
        sum.iter()
            .any(|(_, weight)| *weight == l * ratio || *weight * ratio == k)
    };

    let is_small = base.sign() == Sign::Plus && base.bits() <= u32::BITS.into();
    let is_round = is_power(2) || is_power(10);
    let is_base =
        is_round && base >= BigInt::from(8) || (is_round || is_small) && has_third_digit();

    let is_between = |(_, other): &(u32, Fr)| {
        let weight = signed(*other * unit);
        weight > BigInt::from(1) && weight < base
    };
    let is_large = is_power(2) && base > BYTE.into() && has_third_digit();
    let is_clear = (base == BYTE.into() || is_large) && !sum.iter().any(is_between);

    is_base.then_some(Pair {
        low,
        high,
        base,
        is_clear,
    })
}

/// Returns the sums of several inputs that the relations and the outputs contain, each once.
fn used_sums(analysis: &Analysis, witness: &[Fr]) -> Vec<LinearCombination> {
    let system = &analysis.system;
    let sums = sums_of_inputs(analysis, witness);
    let used = system.relations.iter().flat_map(Relation::combinations);
    // A sum cancels in the relation that defines it, which is the only relation of an output.
    let outputs = (1..system.inputs.start).filter_map(|w| sums.get(&w).cloned());
    let mut seen = HashSet::new();
    let all = outputs.chain(used.map(|lc| expanded(lc, &sums)));
    all.filter(|sum| sum.len() > 1 && seen.insert(sum.clone()))
        .take(MAX_PAIRS)
        .collect()
}

/// Returns the inputs in each wire that is a sum of inputs. A factor that consists of bits, such as
/// a mask or a selector, counts as its value in the witness.
fn sums_of_inputs(analysis: &Analysis, witness: &[Fr]) -> HashMap<u32, LinearCombination> {
    let Analysis {
        system,
        facts,
        gaps,
        ..
    } = analysis;
    let inputs = system.inputs.clone();
    let mut sums: HashMap<u32, LinearCombination> =
        inputs.map(|w| (w, LinearCombination::wire(w))).collect();
    let position = |wire: u32| gaps.positions[wire as usize];
    let is_number = |wire: &&u32| !system.is_fixed(**wire) && !facts.is_bit(**wire);
    let has_only_bits =
        |lc: &LinearCombination| lc.iter().all(|(wire, _)| *wire == 0 || facts.is_bit(*wire));

    for &wire in gaps.order.iter().filter(is_number) {
        let is_earlier = |(other, _): &(u32, Fr)| position(*other) <= position(wire);
        let linear = |(_, relation): (u32, &Relation)| {
            let RelationParts { a, b, c } = relation.parts();
            let mut factors = [(a, b), (b, a)].into_iter();
            let (mask, other) = factors.find(|(mask, _)| has_only_bits(mask))?;
            let is_definition = !c.coefficient(wire).is_zero()
                && other.coefficient(wire).is_zero()
                && c.iter().chain(other).all(is_earlier);
            is_definition.then(|| other * mask.evaluate(witness) - c)
        };
        if let Some(lc) = system.relations_of(wire).find_map(linear) {
            let sum = expanded(&lc, &sums);
            if (1..=MAX_DIGITS).contains(&sum.len()) {
                sums.insert(wire, sum * -inverse(lc.coefficient(wire)));
            }
        }
    }
    sums
}

/// Replaces each wire by its sum of inputs, and leaves out the wires that have none.
fn expanded(lc: &LinearCombination, sums: &HashMap<u32, LinearCombination>) -> LinearCombination {
    LinearCombination::weighted(
        lc.iter()
            .filter_map(|(wire, k)| Some((*k, sums.get(wire)?))),
    )
}
