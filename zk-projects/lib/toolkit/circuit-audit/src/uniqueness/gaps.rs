//! Finds the places at which the proof of uniqueness stops.
//!
//! If a wire is undecided, so is every wire that is computed from it. To find the causes, the audit
//! assumes that one wire of the most nearly solved relation is unique, continues the propagation,
//! and repeats this. The result only guides the reader and the search for a second witness. No
//! verdict depends on it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};

use super::digits::Digits;
use super::{Propagation, curve};
use crate::report::{Finding, GapGroup, MissingRule, Review, names};
use crate::system::{Relation, System};
use crate::{AuditOptions, LinearCombination};

/// A place at which no rule applies.
#[derive(Debug)]
pub(crate) struct Gap {
    /// The relation, or `None` for a wire without relations.
    pub(crate) relation: Option<u32>,
    /// The undecided wires of the relation. The first is the most likely to be a hint. Bits of one
    /// number are ordered from the lowest.
    pub(crate) wires: Vec<u32>,
    pub(crate) rule: MissingRule,
    /// For [`MissingRule::WideBits`], the known sum of the digits.
    pub(crate) digits: LinearCombination,
    /// Number of wires in [`Gaps::order`] that come before this place.
    pub(crate) position: usize,
    /// Number of wires that the assumption decides.
    signals: usize,
}

/// The rule by which [`Gaps`] chooses the next wire to assume.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Strategy {
    Nearest,
    ByNumber,
}

/// The gaps of a circuit, and the order of the wires that follows from them.
#[derive(Debug)]
pub(crate) struct Gaps {
    pub(crate) gaps: Vec<Gap>,
    /// All wires, each after the wires from which it is computed.
    pub(crate) order: Vec<u32>,
    /// The index of each wire in `order`.
    pub(crate) positions: Vec<usize>,
    /// See [`Propagation::solved_systems`].
    pub(crate) solved_systems: HashMap<u32, Vec<u32>>,
}

impl Gaps {
    /// Continues a propagation until all wires are decided. Assumes the wires of the most nearly
    /// solved relations.
    pub(crate) fn nearest(propagation: Propagation<'_>) -> Self {
        Self::new(propagation, Strategy::Nearest)
    }

    /// Like [`Self::nearest`], but assumes the wires in the order of their numbers. circom numbers
    /// the hints of a template before the components that check them, so this order finds hints
    /// that are far from the inputs, such as the quotient of two big integers.
    pub(crate) fn by_number(propagation: Propagation<'_>) -> Self {
        Self::new(propagation, Strategy::ByNumber)
    }

    /// Returns whether all gaps are divisions, whose hint is certain.
    pub(crate) fn are_divisions(&self) -> bool {
        let is_division =
            |gap: &Gap| matches!(gap.rule, MissingRule::Division | MissingRule::CurveSlope);
        self.gaps.iter().all(is_division)
    }

    fn new(mut propagation: Propagation<'_>, strategy: Strategy) -> Self {
        let is_by_number = strategy == Strategy::ByNumber;
        let system = propagation.system;
        let mut gaps: Vec<Gap> = Vec::new();
        let mut nearest = BinaryHeap::new();
        // Outputs are seldom the cause of a wire that no known wire reaches.
        let first = if is_by_number { 1 } else { system.inputs.end };
        let mut unreached = (first..system.wires).chain(1..first);
        let mut seen = 1;

        propagation.allow_work();
        while !propagation.clock.is_over() {
            // Rank the relations of the wires that the last assumption has decided.
            let mut updated = HashSet::new();
            for wire in propagation.order[seen..].iter().filter(|_| !is_by_number) {
                for (index, _) in system.relations_of(*wire) {
                    if propagation.open_wires(index) > 0 && updated.insert(index) {
                        nearest.push(Reverse((distance(&propagation, index), index)));
                    }
                }
            }
            seen = propagation.order.len();

            let mut relations = std::iter::from_fn(|| nearest.pop());
            let gap = relations.find_map(|Reverse((_, index))| at_relation(&propagation, index));
            let Some(mut gap) = gap.or_else(|| unreached.find_map(|w| at_wire(&propagation, w)))
            else {
                break;
            };
            if matches!(
                gap.rule,
                MissingRule::Remainder | MissingRule::SeveralUnknowns
            ) {
                widen(&mut propagation, &mut gap);
            }

            let harmless_before = propagation.unique.harmless.len();
            propagation.assume(match gap.rule {
                MissingRule::WideBits => &gap.wires,
                _ => &gap.wires[..1],
            });
            let own = propagation.order[seen..].iter();
            gap.signals = own.filter(|wire| **wire < system.own_wires).count();
            gap.signals += propagation.unique.harmless.len() - harmless_before;
            match gaps.last_mut() {
                Some(last) if last.relation == gap.relation && !is_by_number => {
                    last.signals += gap.signals;
                }
                _ => gaps.push(gap),
            }
        }

        let mut order = propagation.order;
        order.extend(propagation.unique.harmless);
        let mut positions = vec![order.len(); system.wires as usize];
        // Backwards, so that a wire that is both unique and harmless keeps its first position.
        for (position, wire) in order.iter().enumerate().rev() {
            positions[*wire as usize] = position;
        }
        Self {
            gaps,
            order,
            positions,
            solved_systems: propagation.solved_systems,
        }
    }

    /// Returns the gaps that no finding explains, by component of `main`, template and missing
    /// rule. Those with the most undecided wires come first.
    pub(crate) fn groups(
        &self,
        system: &System,
        options: &AuditOptions,
        findings: &[Finding],
    ) -> Vec<GapGroup> {
        // A second witness explains the first gap that it changes. Later gaps may be other faults.
        let mut explained: HashSet<u32> = HashSet::new();
        for finding in findings.iter().filter(|finding| finding.shows_free_wires()) {
            let changed: HashSet<&u32> = finding.wires.iter().collect();
            let is_changed = |gap: &&Gap| gap.wires.iter().any(|wire| changed.contains(wire));
            explained.extend(self.gaps.iter().find(is_changed).map(|gap| gap.wires[0]));
            explained.extend(finding.causes());
        }

        let mut groups = BTreeMap::new();
        for gap in self
            .gaps
            .iter()
            .filter(|gap| !explained.contains(&gap.wires[0]))
        {
            let wire = gap.wires.iter().find(|wire| **wire < system.own_wires);
            let name = wire.and_then(|wire| options.names.get(wire));
            let template = wire.and_then(|wire| options.templates.get(wire)).cloned();
            let component = name.map(|name| names::component(name));
            let in_main = name.and_then(|name| name.split(['.', '[']).nth(1));
            let key = (
                in_main,
                template.clone().or_else(|| component.clone()),
                gap.rule,
            );
            let group = groups.entry(key).or_insert_with(|| GapGroup {
                template,
                component,
                rule: gap.rule,
                places: 0,
                signals: 0,
                wire: wire.copied(),
                wires: Vec::new(),
                review: Review::default(),
                constraint: gap.relation.map(|relation| system.constraint(relation)),
            });
            group.places += 1;
            group.wires.extend(wire);
            group.signals += gap.signals;
        }

        let mut groups: Vec<GapGroup> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.signals));
        groups
    }
}

/// Changes the gap to [`MissingRule::WideBits`] if linear relations split a known number into
/// digits that can reach the field modulus r.
fn widen(propagation: &mut Propagation<'_>, gap: &mut Gap) {
    let sum = gap
        .relation
        .and_then(|index| propagation.linear_system(index).solution.wide);
    if let Some(sum) = sum
        && sum.iter().any(|(wire, _)| gap.wires.contains(wire))
        && let Some(digits) = Digits::new(&sum, &propagation.facts.ranges)
    {
        gap.wires = digits.wires().collect();
        gap.rule = MissingRule::WideBits;
        gap.digits = sum;
    }
}

/// The rank of a relation as a cause. The least comes first; the fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    /// Number of undecided wires. The bits of a wide decomposition count as one.
    open: usize,
    /// True if the only undecided wire is the result of another product, which may still decide
    /// it.
    may_follow: bool,
    /// True for `a * b = 0`, which is usually an assertion about wires that are computed
    /// elsewhere.
    is_assertion: bool,
}

fn distance(propagation: &Propagation<'_>, index: u32) -> Distance {
    let system = propagation.system;
    let open = wide_bits(propagation, index).map_or(propagation.open_wires(index), |_| 1);

    let is_result = |wire: u32| {
        system.uses[wire as usize].iter().any(|(other, places)| {
            let is_product = matches!(system.relations[*other as usize], Relation::Product { .. });
            *other != index && is_product && places.c
        })
    };
    let is_open_result =
        |(wire, _): &(u32, _)| !propagation.unique.is_known(*wire) && is_result(*wire);
    let relation = &system.relations[index as usize];
    let may_follow = open == 1 && relation.wires().iter().any(is_open_result);

    Distance {
        open,
        may_follow,
        is_assertion: relation.parts().c.is_empty(),
    }
}

/// Returns the bits of a wide decomposition if they are the only undecided wires of the relation.
fn wide_bits<'a>(propagation: &Propagation<'a>, index: u32) -> Option<&'a [u32]> {
    let chain = propagation.chains.get(&index)?;
    let is_open = |bit: &u32| !propagation.unique.is_known(*bit);
    (chain.bits.len() == propagation.open_wires(index) && chain.bits.iter().all(is_open))
        .then_some(&chain.bits)
}

fn at_wire(propagation: &Propagation<'_>, wire: u32) -> Option<Gap> {
    let first = propagation.system.relations_of(wire).next();
    (!propagation.unique.is_decided(wire)).then(|| Gap {
        relation: first.map(|(index, _)| index),
        wires: vec![wire],
        rule: MissingRule::Unconnected,
        digits: LinearCombination::new(),
        position: propagation.order.len(),
        signals: 0,
    })
}

fn at_relation(propagation: &Propagation<'_>, index: u32) -> Option<Gap> {
    if propagation.open_wires(index) == 0 {
        return None;
    }

    let system = propagation.system;
    let facts = propagation.facts;
    let relation = &system.relations[index as usize];
    let mut open = relation.wires();
    open.retain(|(wire, _)| !propagation.unique.is_decided(*wire));
    // The likely hints come first: bits, and then wires inside a factor.
    open.sort_by_key(|(wire, places)| (!facts.is_bit(*wire), !places.a && !places.b));
    let mut wires: Vec<u32> = open.iter().map(|(wire, _)| *wire).collect();

    let is_bounded = |wire: u32| facts.bound(wire).is_some();
    let rule = match (relation, open.as_slice(), wide_bits(propagation, index)) {
        (_, [], _) => return None,
        (_, _, Some(bits)) => {
            wires = bits.to_vec();
            MissingRule::WideBits
        }
        (_, [(_, places)], _) if places.a && places.b => MissingRule::SquareRoot,
        (_, [(wire, _)], _) if curve::is_slope(system, *wire) => MissingRule::CurveSlope,
        (Relation::Product { .. }, [_], _) => MissingRule::Division,
        (_, [(q, _), (r, _)], _) if is_bounded(*q) && is_bounded(*r) => MissingRule::Remainder,
        _ => MissingRule::SeveralUnknowns,
    };

    Some(Gap {
        relation: Some(index),
        wires,
        rule,
        digits: match rule {
            MissingRule::WideBits => propagation.unique.open(relation.parts().c),
            _ => LinearCombination::new(),
        },
        position: propagation.order.len(),
        signals: 0,
    })
}
