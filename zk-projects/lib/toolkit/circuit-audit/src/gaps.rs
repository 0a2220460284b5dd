//! Finds the places at which the proof of uniqueness stops.
//!
//! If a wire is undecided, so is every wire that is computed from it. To find the causes, the audit
//! assumes that one wire of the most nearly solved relation is unique, continues the propagation,
//! and repeats this. The result only guides the reader and the search for a second witness. No
//! verdict depends on it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};

use super::digits::Digits;
use super::report::{GapGroup, MissingRule};
use super::system::{Lc, Places, Relation, System};
use super::unique::Spread;
use super::{AuditOptions, curve, names};

/// A place at which no rule applies.
#[derive(Debug)]
pub(super) struct Gap {
    /// The relation, or `None` for a wire without relations.
    pub(super) relation: Option<u32>,
    /// The undecided wires of the relation. The first is the most likely to be a hint. Bits of one
    /// number are ordered from the lowest.
    pub(super) wires: Vec<u32>,
    pub(super) rule: MissingRule,
    /// For [`MissingRule::WideBits`], the known sum of the digits.
    pub(super) digits: Lc,
    /// Number of wires in [`Gaps::order`] that come before this place.
    pub(super) position: usize,
    /// Number of wires that the assumption decides.
    signals: usize,
}

#[derive(Debug)]
pub(super) struct Gaps {
    pub(super) gaps: Vec<Gap>,
    /// All wires, each after the wires from which it is computed.
    pub(super) order: Vec<u32>,
    /// The index of each wire in `order`.
    pub(super) positions: Vec<usize>,
    /// See [`Spread::solved_systems`].
    pub(super) solved_systems: HashMap<u32, Vec<u32>>,
}

impl Gaps {
    /// Continues a propagation until all wires are decided. Assumes the wires of the most nearly
    /// solved relations.
    pub(super) fn nearest(spread: Spread<'_>) -> Self {
        Self::new(spread, false)
    }

    /// Like [`Self::nearest`], but assumes the wires in the order of their numbers. circom numbers
    /// the hints of a template before the components that check them, so this order finds hints
    /// that are far from the inputs, such as the quotient of two big integers.
    pub(super) fn by_number(spread: Spread<'_>) -> Self {
        Self::new(spread, true)
    }

    /// Returns whether all gaps are divisions, whose hint is certain.
    pub(super) fn are_divisions(&self) -> bool {
        let is_division =
            |gap: &Gap| matches!(gap.rule, MissingRule::Division | MissingRule::CurveSlope);
        self.gaps.iter().all(is_division)
    }

    fn new(mut spread: Spread<'_>, is_by_number: bool) -> Self {
        let system = spread.system;
        let mut gaps: Vec<Gap> = Vec::new();
        let mut nearest = BinaryHeap::new();
        // Outputs are seldom the cause of a wire that no known wire reaches.
        let first = if is_by_number { 1 } else { system.inputs.end };
        let mut unreached = (first..system.wires).chain(1..first);
        let mut seen = 1;
        spread.allow_work();
        while !spread.clock.is_over() {
            let mut updated = HashSet::new();
            for wire in spread.order[seen..].iter().filter(|_| !is_by_number) {
                for (index, _) in system.relations_of(*wire) {
                    if spread.open_wires(index) > 0 && updated.insert(index) {
                        nearest.push(Reverse((distance(&spread, index), index)));
                    }
                }
            }
            seen = spread.order.len();
            let mut relations = std::iter::from_fn(|| nearest.pop());
            let gap = relations.find_map(|Reverse((_, index))| at_relation(&spread, index));
            let Some(mut gap) = gap.or_else(|| unreached.find_map(|w| at_wire(&spread, w))) else {
                break;
            };
            if matches!(
                gap.rule,
                MissingRule::Remainder | MissingRule::SeveralUnknowns
            ) {
                widen(&mut spread, &mut gap);
            }
            let before = spread.unique.harmless.len();
            spread.assume(match gap.rule {
                MissingRule::WideBits => &gap.wires,
                _ => &gap.wires[..1],
            });
            let own = spread.order[seen..].iter();
            gap.signals = own.filter(|wire| **wire < system.own_wires).count();
            gap.signals += spread.unique.harmless.len() - before;
            match gaps.last_mut() {
                Some(last) if last.relation == gap.relation && !is_by_number => {
                    last.signals += gap.signals;
                }
                _ => gaps.push(gap),
            }
        }
        let mut order = spread.order;
        order.extend(spread.unique.harmless);
        let mut positions = vec![order.len(); system.wires as usize];
        for (position, wire) in order.iter().enumerate().rev() {
            positions[*wire as usize] = position;
        }
        Self {
            gaps,
            order,
            positions,
            solved_systems: spread.solved_systems,
        }
    }

    /// Returns the gaps by template, or else by component, and by missing rule. Those with the most
    /// undecided wires come first.
    pub(super) fn groups(&self, system: &System, scope: &AuditOptions) -> Vec<GapGroup> {
        let mut groups = BTreeMap::new();
        for gap in &self.gaps {
            let wire = gap.wires.iter().find(|wire| **wire < system.own_wires);
            let name = wire.and_then(|wire| scope.names.get(wire));
            let template = wire.and_then(|wire| scope.templates.get(wire)).cloned();
            let component = name.map(|name| names::component(name));
            let key = (template.clone().or_else(|| component.clone()), gap.rule);
            let group = groups.entry(key).or_insert_with(|| GapGroup {
                template,
                component,
                rule: gap.rule,
                places: 0,
                signals: 0,
                wire: wire.copied(),
                constraint: gap.relation.map(|relation| system.constraint(relation)),
            });
            group.places += 1;
            group.signals += gap.signals;
        }
        let mut groups: Vec<GapGroup> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.signals));
        groups
    }
}

/// Changes the gap to [`MissingRule::WideBits`] if linear relations split a known number into
/// digits that can reach the field modulus r.
fn widen(spread: &mut Spread<'_>, gap: &mut Gap) {
    let sum = gap
        .relation
        .and_then(|index| spread.linear_system(index).0.wide);
    if let Some(sum) = sum
        && sum.iter().any(|(wire, _)| gap.wires.contains(wire))
        && let Some(digits) = Digits::new(&sum, &spread.facts.ranges)
    {
        gap.wires = digits.wires().collect();
        (gap.rule, gap.digits) = (MissingRule::WideBits, sum);
    }
}

/// Returns the rank of a relation as a cause; the least comes first. It consists of:
///
/// 1. the number of undecided wires, where the bits of a wide decomposition count as one;
/// 2. whether the only undecided wire is the result of another product, which may still decide it;
/// 3. whether the relation is `a * b = 0`, which is usually an assertion about wires that are
///    computed elsewhere.
fn distance(spread: &Spread<'_>, index: u32) -> (usize, bool, bool) {
    let system = spread.system;
    let open = wide_bits(spread, index).map_or(spread.open_wires(index), |_| 1);
    let is_result = |wire: u32| {
        system.uses[wire as usize].iter().any(|(other, places)| {
            let is_product = matches!(system.relations[*other as usize], Relation::Product { .. });
            *other != index && is_product && places.c
        })
    };
    let is_open_result = |(wire, _): &(u32, _)| !spread.unique.is_known(*wire) && is_result(*wire);
    let relation = &system.relations[index as usize];
    let may_follow = open == 1 && relation.wires().iter().any(is_open_result);
    (open, may_follow, relation.parts().2.is_empty())
}

/// Returns the bits of a wide decomposition if they are the only undecided wires of the relation.
fn wide_bits<'a>(spread: &Spread<'a>, index: u32) -> Option<&'a [u32]> {
    let chain = spread.chains.get(&index)?;
    let is_open = |bit: &u32| !spread.unique.is_known(*bit);
    (chain.bits.len() == spread.open_wires(index) && chain.bits.iter().all(is_open))
        .then_some(&chain.bits)
}

fn at_wire(spread: &Spread<'_>, wire: u32) -> Option<Gap> {
    let first = spread.system.relations_of(wire).next();
    (!spread.unique.is_decided(wire)).then(|| Gap {
        relation: first.map(|(index, _)| index),
        wires: vec![wire],
        rule: MissingRule::Unconnected,
        digits: Lc::new(),
        position: spread.order.len(),
        signals: 0,
    })
}

fn at_relation(spread: &Spread<'_>, index: u32) -> Option<Gap> {
    if spread.open_wires(index) == 0 {
        return None;
    }
    let (system, facts) = (spread.system, spread.facts);
    let relation = &system.relations[index as usize];
    let mut open = relation.wires();
    open.retain(|(wire, _)| !spread.unique.is_decided(*wire));
    open.sort_by_key(|(wire, places)| (!facts.is_bit(*wire), !places.a && !places.b));
    let mut wires: Vec<u32> = open.iter().map(|(wire, _)| *wire).collect();
    let is_bounded = |wire: u32| facts.bound(wire).is_some();
    let rule = match (relation, open.as_slice(), wide_bits(spread, index)) {
        (_, [], _) => return None,
        (_, _, Some(bits)) => {
            wires = bits.to_vec();
            MissingRule::WideBits
        }
        (
            _,
            [
                (
                    _,
                    Places {
                        a: true, b: true, ..
                    },
                ),
            ],
            _,
        ) => MissingRule::SquareRoot,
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
            MissingRule::WideBits => spread.unique.open(relation.parts().2),
            _ => Lc::new(),
        },
        position: spread.order.len(),
        signals: 0,
    })
}
