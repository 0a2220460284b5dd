//! Finds bugs that the uniqueness analysis cannot detect.
//!
//! Uniqueness does not restrict the inputs themselves: a selector that is an input is unique, even
//! if it is neither 0 nor 1. These rules check how a wire is used.

pub(crate) mod amounts;
pub(crate) mod challenges;
pub(crate) mod comparisons;
pub(crate) mod flow;
pub(crate) mod hashes;
pub(crate) mod keys;
pub(crate) mod packing;
pub(crate) mod windows;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use ark_bn254::Fr;
use ark_ff::{Field, Zero};
use num_bigint::BigUint;

use crate::clock::Clock;
use crate::report::{Finding, FindingKind, list, names};
use crate::system::facts::Facts;
use crate::system::{Relation, RelationParts, System};
use crate::uniqueness::digits::sum_to_one;
use crate::{AuditOptions, LinearCombination};

/// Maximum number of wires that are examined in the search for a polynomial of a selector.
const MAX_POLYNOMIAL_WIRES: usize = 32;

/// The explanation of [`FindingKind::RemovedInput`].
pub(crate) const FREE_OR_REMOVED: &str = "the remaining inputs do not determine it. That is a fault, unless it stands for an input that the compiler removed";

/// Finds public inputs and other wires that no constraint depends on. A public input also counts if
/// it is only copied or multiplied by a constant zero, which `simplified` shows.
///
/// The compiler may have replaced each removed input by one other wire, which then needs
/// no constraint.
pub(crate) fn unused(system: &System, simplified: &System, options: &AuditOptions) -> Vec<Finding> {
    let spare = spare(system, options);
    let public = system
        .public_inputs
        .clone()
        .filter(|wire| is_only_copied(simplified, *wire))
        .collect();
    let other = (1..system.own_wires).filter(|wire| !system.public_inputs.contains(wire));
    let mut other: Vec<u32> = other
        .filter(|wire| system.uses[*wire as usize].is_empty() && !spare.contains(wire))
        .collect();

    let computed = other.iter().filter(|wire| !system.is_fixed(**wire));
    let mut outputs = Vec::new();
    if computed.count() <= options.removed_inputs as usize {
        outputs.extend(other.iter().filter(|wire| system.is_public(**wire)));
        other.retain(|wire| system.is_fixed(*wire));
    }

    let if_public = "no constraint depends on it: a prover who can prove one value can also prove every other value";
    let if_other =
        "no constraint depends on it: it was assigned but not constrained, or is not needed";

    // Each signal or array gets its own finding, so that it can be accepted alone.
    let array = |wire: &u32| {
        options
            .names
            .get(wire)
            .map(|name| names::without_indexes(name))
    };
    let mut findings = Vec::new();
    for (kind, wires, explanation) in [
        (FindingKind::UnusedPublicInput, public, if_public),
        (FindingKind::UnusedWire, other, if_other),
        (FindingKind::RemovedInput, outputs, FREE_OR_REMOVED),
    ] {
        for wires in wires.chunk_by(|x, y| array(x) == array(y)) {
            findings.push(Finding::new(kind, wires.to_vec(), Vec::new(), explanation));
        }
    }
    findings
}

/// Returns the intermediate signals without constraints that are merely left over: the source never
/// assigns them, or the circuit uses other elements of their array.
pub(crate) fn spare(system: &System, options: &AuditOptions) -> BTreeSet<u32> {
    let signals = Vec::from_iter(options.names.range(system.inputs.end..system.own_wires));
    let is_unused = |wire: &u32| system.uses[*wire as usize].is_empty();

    let mut spare = BTreeSet::new();
    for array in signals.chunk_by(|(_, x), (_, y)| names::array(x) == names::array(y)) {
        let wires = || array.iter().map(|(wire, _)| **wire);
        let (_, name) = array[0];
        let (_, identifier) = names::array(name);
        let is_unassigned = options
            .hints
            .as_ref()
            .is_some_and(|hints| !hints.contains(identifier));
        if is_unassigned || !wires().all(|wire| is_unused(&wire)) {
            spare.extend(wires().filter(is_unused));
        }
    }
    spare
}

/// Returns whether all relations of the input only copy it to private wires, and so on for these.
fn is_only_copied(system: &System, input: u32) -> bool {
    let mut seen = HashSet::from([input]);
    let mut wires = vec![input];
    while let Some(wire) = wires.pop() {
        for (_, relation) in system.relations_of(wire) {
            let RelationParts { a, c, .. } = relation.parts();
            let Some([x, y]) = c.equal_wires().filter(|_| a.is_empty()) else {
                return false;
            };

            let other = if x == wire { y } else { x };
            if other != input && other < system.inputs.end {
                return false;
            }
            if seen.insert(other) {
                wires.push(other);
            }
        }
    }
    true
}

/// Finds declared ranges that the constraints do not enforce. `facts` must not be derived from the
/// declared ranges.
pub(crate) fn ranges<'a>(
    declared: impl Iterator<Item = (&'a u32, &'a u32)>,
    facts: &Facts,
) -> Vec<Finding> {
    let open = declared.filter(|(wire, bits)| {
        let limit = BigUint::from(1_u8) << **bits;
        facts.bound(**wire).is_none_or(|bound| *bound >= limit)
    });

    let finding = |(wire, bits): (&u32, &u32)| {
        let explanation = format!(
            "declared below 2^{bits}, but the constraints also allow larger values: the verifier must check the range"
        );
        Finding::new(
            FindingKind::RangeNotEnforced,
            vec![*wire],
            Vec::new(),
            explanation,
        )
    };
    open.map(finding).collect()
}

/// Finds public inputs that should follow from the private inputs but do not.
pub(crate) fn not_computed(expected: &BTreeSet<u32>, computed: &BTreeSet<u32>) -> Vec<Finding> {
    let explanation = "the private inputs do not determine it: a prover can choose any value and adapt an unconstrained wire to it";
    let kind = FindingKind::NotComputed;
    let finding = |wire: &u32| Finding::new(kind, vec![*wire], Vec::new(), explanation);
    expected.difference(computed).map(finding).collect()
}

/// Finds constraints that never hold.
pub(crate) fn unsatisfiable(system: &System) -> Vec<Finding> {
    let relations = (0..).zip(&system.relations);
    let never = relations.filter(|(_, relation)| {
        matches!(relation, Relation::Linear(lc) if lc.as_constant().is_some_and(|k| !k.is_zero()))
    });
    let finding = |(index, _)| {
        let explanation = "no values satisfy it, so that no proof is possible";
        let kind = FindingKind::ConstantConstraint;
        Finding::new(kind, Vec::new(), vec![index], explanation)
    };
    never.map(finding).collect()
}

/// Returns a note about constraints that always hold or repeat an earlier one. They cost time, but
/// are not a fault.
pub(crate) fn idle(system: &System) -> Option<String> {
    // The default is the form of `0 = 0`, so a constraint that always holds counts as repeated.
    let mut seen = HashSet::from([Default::default()]);
    let relations = (0..).zip(&system.relations);
    let idle = relations.filter(|(_, relation)| !seen.insert(relation.normalised()));
    let idle: BTreeSet<u32> = idle.map(|(index, _)| system.constraint(index)).collect();
    let numbers = list(&Vec::from_iter(idle), u32::to_string);
    (!numbers.is_empty())
        .then(|| format!("these constraints always hold or repeat an earlier one: {numbers}"))
}

/// Finds selectors that can have other values than 0 and 1. A selector is the wire `s` in `out =
/// left + s (right - left)` or in `out = (1 - s) left + s right`, or one of several wires whose sum
/// must be 1.
///
/// Considers only inputs. If the prover can choose another wire, that wire is not unique.
pub(crate) fn selectors(system: &System, facts: &Facts, clock: &Clock<'_>) -> Vec<Finding> {
    let is_suspect = |wire: u32| system.inputs.contains(&wire) && !facts.is_bit(wire);
    let relations = || {
        (0..)
            .zip(&system.relations)
            .take_while(|_| !clock.is_over())
    };

    // out = (1 - s) left + s right
    let mut uses: HashMap<u32, Vec<u32>> = HashMap::new();
    for wire in system
        .inputs
        .clone()
        .filter(|wire| is_suspect(*wire) && !clock.is_over())
    {
        uses.extend(weighted_choice(system, wire).map(|index| (wire, vec![index])));
    }

    // out = left + s (right - left)
    for (index, relation) in relations() {
        let Relation::Product { a, b, c } = relation else {
            continue;
        };
        for (left, right) in [(a, b), (b, a)] {
            if let Some(SingleWire {
                wire,
                slope,
                offset,
            }) = single(left)
                && is_suspect(wire)
                && is_choice(system, index, wire, &(right * slope), &(c - right * offset))
            {
                uses.entry(wire).or_default().push(index);
            }
        }
    }

    // s + t + ... = 1
    for (index, relation) in relations() {
        if let Relation::Linear(lc) = relation {
            for wire in sum_to_one(lc)
                .unwrap_or_default()
                .into_iter()
                .filter(|wire| is_suspect(*wire))
            {
                // With `wire (index - i) = 0` for each i, only one of the wires can differ from 0.
                let products = Vec::from_iter(products_with_factor(system, wire));
                if !products.is_empty() && products.iter().all(|c| !c.is_empty()) {
                    uses.entry(wire).or_default().push(index);
                }
            }
        }
    }

    let mut findings: Vec<Finding> = uses
        .into_iter()
        .filter(|(wire, _)| !clock.is_over() && !is_in_polynomial(system, *wire))
        .map(|(wire, constraints)| {
            let explanation = "it selects one of two values, but the audit found no constraint that forces it to be 0 or 1: with another value, the result can be any number";
            Finding::new(FindingKind::SelectorNotBoolean, vec![wire], constraints, explanation)
        })
        .collect();
    findings.sort_by(|x, y| x.wires.cmp(&y.wires));
    findings
}

/// Returns the index of a relation that adds a product of `selector` to one of `1 - selector`.
fn weighted_choice(system: &System, selector: u32) -> Option<u32> {
    // The products with a factor that is zero if the selector is `root`, and their results.
    let products = |root: Fr| -> BTreeMap<u32, &LinearCombination> {
        let has_factor = |(left, right): (&LinearCombination, &LinearCombination)| {
            single(left)
                .is_some_and(|left| left.wire == selector && left.slope * root == -left.offset)
                && right.coefficient(selector).is_zero()
        };
        let all = system
            .relations_of(selector)
            .map(|(index, user)| (index, user.parts()));
        let found =
            all.filter(|(_, RelationParts { a, b, .. })| has_factor((a, b)) || has_factor((b, a)));
        found.map(|(index, parts)| (index, parts.c)).collect()
    };
    let result = |c: &&LinearCombination| match *c.as_slice() {
        [(wire, _)] if !system.is_fixed(wire) => Some(wire),
        _ => None,
    };

    // Search for a sum that adds the result of a product of one kind to a product of the other
    // kind: either to its result, or within its own constraint.
    let both = [Fr::zero(), Fr::ONE].map(products);
    [[0, 1], [1, 0]].into_iter().find_map(|[one, other]| {
        let others: HashSet<u32> = both[other].values().filter_map(result).collect();
        both[one].values().filter_map(result).find_map(|first| {
            let adds_other = |index: &u32, lc: &LinearCombination| {
                !lc.coefficient(first).is_zero()
                    && (both[other].get(index) == Some(&lc)
                        || lc.wires().any(|wire| others.contains(&wire)))
            };
            let mut users = system.relations_of(first);
            let found =
                users.find(|(index, user)| user.combinations().any(|lc| adds_other(index, lc)));
            found.map(|(index, _)| index)
        })
    })
}

/// Returns whether `selector * difference = result` selects between two values, in this constraint
/// or where the result is used.
///
/// With `difference = right - left`, the selection is `left + selector * (right - left)`: it
/// contains some of the terms of `difference` with the opposite sign.
fn is_choice(
    system: &System,
    index: u32,
    selector: u32,
    difference: &LinearCombination,
    result: &LinearCombination,
) -> bool {
    if !difference.coefficient(selector).is_zero() {
        return false;
    }

    let outside = result
        .iter()
        .filter(|(wire, _)| *wire != 0 && difference.coefficient(*wire).is_zero());
    // Let `out` be a wire of `result`, `k` its coefficient, and `rest` the other terms. Then `out`
    // is `(selector * difference - rest) / k`. Search for a wire `out` that is a selection
    // between two values.
    let selects_here = outside.clone().any(|&(_, k)| {
        k.inverse()
            .is_some_and(|k| cancels_partly(&(difference * k), &(result * -k)))
    });

    let [(product, k)] = *result.as_slice() else {
        return selects_here;
    };
    let difference = difference * k.inverse().expect("no coefficient is zero");
    let mut users = system.uses[product as usize]
        .iter()
        .filter(|(user, _)| *user != index);
    selects_here
        || users.any(|(user, _)| {
            system.relations[*user as usize].combinations().any(|lc| {
                let k = lc.coefficient(product).inverse();
                k.is_some_and(|k| cancels_partly(&difference, &(lc * k)))
            })
        })
}

/// Returns whether `rest` cancels at least one but not all terms of `difference`.
fn cancels_partly(difference: &LinearCombination, rest: &LinearCombination) -> bool {
    let is_cancelled = |(wire, k): &&(u32, Fr)| rest.coefficient(*wire) == -*k;
    let wires = difference
        .iter()
        .filter(is_cancelled)
        .filter(|(wire, _)| *wire != 0)
        .count();
    wires > 0 && difference.iter().any(|term| !is_cancelled(&term))
}

/// The linear combination `slope * wire + offset`.
struct SingleWire {
    wire: u32,
    slope: Fr,
    offset: Fr,
}

/// Returns `None` unless the linear combination has exactly one wire.
fn single(lc: &LinearCombination) -> Option<SingleWire> {
    let (&(wire, slope), offset) = match lc.as_slice() {
        [(0, offset), term] => (term, *offset),
        [term @ (1.., _)] => (term, Fr::zero()),
        _ => return None,
    };
    Some(SingleWire {
        wire,
        slope,
        offset,
    })
}

/// Returns the result of each product in which one factor contains only `wire`, and the other
/// factor does not contain `wire`.
fn products_with_factor(system: &System, wire: u32) -> impl Iterator<Item = &LinearCombination> {
    system.relations_of(wire).filter_map(move |(_, relation)| {
        let RelationParts { a, b, c } = relation.parts();
        let has_factor = |(left, right): (&LinearCombination, &LinearCombination)| {
            single(left).is_some_and(|left| left.wire == wire) && right.coefficient(wire).is_zero()
        };
        (has_factor((a, b)) || has_factor((b, a))).then_some(c)
    })
}

/// Returns whether `wire` is a root of a polynomial that takes several constraints, such as `t =
/// wire (wire - 1)` and `t (wire - 2) = 0`. The author has then chosen its values.
fn is_in_polynomial(system: &System, wire: u32) -> bool {
    // The list grows by each wire that is a polynomial of the earlier ones.
    let mut powers = vec![wire];
    let mut seen = HashSet::new();
    for at in 0..MAX_POLYNOMIAL_WIRES {
        let Some(&known) = powers.get(at) else { break };
        for (_, relation) in system.relations_of(known) {
            let mut others = relation.wires();
            others.retain(|(wire, _)| !powers.contains(wire));
            match others[..] {
                // A repeated constraint restricts nothing.
                [] if seen.insert(relation.normalised()) => return true,
                [(next, places)]
                    if !places.a && !places.b && powers.len() < MAX_POLYNOMIAL_WIRES =>
                {
                    powers.push(next);
                    seen.insert(relation.normalised());
                }
                _ => {}
            }
        }
    }
    false
}
