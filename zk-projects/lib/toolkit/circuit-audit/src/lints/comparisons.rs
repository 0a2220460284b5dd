//! Finds misused comparisons. All their wires are unique, so the proof of uniqueness cannot show
//! these faults.
//!
//! `LessThan(n)` splits `x + 2^n - y` into `n + 1` bits, and its result is 1 minus the highest bit.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use ark_bn254::Fr;
use ark_ff::{Field, PrimeField, Zero};
use num_bigint::BigInt;

use super::flow::Flow;
use crate::LinearCombination;
use crate::report::{Certainty, Finding, FindingKind};
use crate::search::{Search, WORK_NEAR};
use crate::system::facts::Facts;
use crate::system::ranges::{Range, signed};
use crate::system::{Relation, RelationParts, System, inverse};
use crate::uniqueness::wide::longest_chain;

/// Largest number of wires that are followed from the result of a zero test.
const MAX_FOLLOWED: usize = 64;
/// Largest number of linear relations between the bits of a comparison and its operands.
const MAX_STEPS: usize = 4;

/// A relation that splits a number into bits.
struct Decomposition {
    relation: u32,
    /// The bits, the lowest first.
    bits: Vec<u32>,
    number: LinearCombination,
}

/// The comparisons of a circuit, and the wires on which nothing depends.
pub(crate) struct Comparisons<'a> {
    original: &'a System,
    system: &'a System,
    facts: &'a Facts,
    decompositions: Vec<Decomposition>,
    /// Maps each relation that only defines an unused wire to this wire. A wire is unused if it is
    /// private, and only unused wires are computed from it.
    unused: HashMap<u32, u32>,
}

impl<'a> Comparisons<'a> {
    /// `system` is the simplified form of `original`.
    pub(crate) fn new(original: &'a System, system: &'a System, facts: &'a Facts) -> Self {
        let decomposition = |(relation, linear): (u32, &Relation)| {
            let Relation::Linear(lc) = linear else {
                return None;
            };
            let bits = longest_chain(lc, facts, 2)?;
            let mut number = lc * -inverse(lc.coefficient(bits[0]));
            number.retain(|(wire, _)| !bits.contains(wire));
            Some(Decomposition {
                relation,
                bits,
                number,
            })
        };

        Self {
            original,
            system,
            facts,
            decompositions: (0..)
                .zip(&system.relations)
                .filter_map(decomposition)
                .collect(),
            unused: unused_definitions(system, facts, system.inputs.end),
        }
    }

    /// Returns whether a private wire matters only for the relations in `own` and its own range.
    fn is_unused(&self, wire: u32, own: &[u32]) -> bool {
        wire >= self.system.inputs.end
            && self.system.relations_of(wire).all(|(index, relation)| {
                own.contains(&index) || self.unused.contains_key(&index) || is_range(relation)
            })
    }

    /// Finds comparisons and zero tests on whose result no assertion and no output depends.
    pub(crate) fn ignored(&self) -> Vec<Finding> {
        let negated = |found: &Decomposition| {
            let highest = *found.bits.last()?;
            // The highest bit of a range check is unused too, but it is not negated.
            let is_negated = |lc: &LinearCombination| {
                let k = lc.coefficient(highest);
                !k.is_zero() && lc.coefficient(0) == -k
            };
            let users = self.system.relations_of(highest);
            let mut users = users.filter(|(_, user)| user.combinations().any(is_negated));
            let result = users.find_map(|(index, _)| self.unused.get(&index))?;
            let is_unused = self.is_unused(highest, &[found.relation]);
            is_unused.then_some((*result, found.relation))
        };
        let comparisons = self.decompositions.iter();
        let comparisons =
            comparisons.filter_map(|found| negated(found).or_else(|| self.singled_out(found)));

        let tests = self.facts.zero_tests.iter();
        let tests: Vec<_> = tests
            .filter(|test| self.is_unused(test.result, &test.relations))
            .collect();
        let mut unused: BTreeSet<u32> = self.unused.values().copied().collect();
        unused.extend(tests.iter().map(|test| test.result));
        let tests = tests.iter().filter(|test| {
            !self.is_left_over(test.result, &unused) && !self.selects_zero(test.result)
        });

        let finding = |(result, relation)| {
            let explanation = "no assertion and no output depends on the result of this comparison, so it may be false: assert it, for example with `=== 1`";
            let kind = FindingKind::IgnoredComparison;
            Finding::new(kind, vec![result], vec![relation], explanation)
        };
        let tests = tests.map(|test| (test.result, test.relations[0]));
        comparisons.chain(tests).map(finding).collect()
    }

    /// Finds the result of a comparison such as `CompConstant`: no bit of a decomposition is used,
    /// but one is passed on further than all others. Returns a copy of this bit, and the relation.
    fn singled_out(&self, found: &Decomposition) -> Option<(u32, u32)> {
        let is_unused = |bit: &u32| self.is_unused(*bit, &[found.relation]);
        // The bits of a single wire are a range check.
        if found.bits.len() < 3
            || !found.bits.iter().all(is_unused)
            || self.operands(found).len() < 2
        {
            return None;
        }

        let followers = Vec::from_iter(found.bits.iter().map(|bit| self.followers(*bit)));
        let usual = followers[0].len();
        let mut others = followers.iter().filter(|wires| wires.len() != usual);
        let only = others.next()?;
        if only.len() <= usual || others.next().is_some() {
            return None;
        }
        Some((*only.iter().min()?, found.relation))
    }

    /// Returns the wire, and the first unused wires that are computed from it.
    fn followers(&self, wire: u32) -> Vec<u32> {
        let mut wires = vec![wire];
        for at in 0..MAX_FOLLOWED {
            let Some(&wire) = wires.get(at) else { break };
            let defined = self
                .system
                .relations_of(wire)
                .filter_map(|(index, _)| self.unused.get(&index));
            wires.extend(defined.filter(|next| **next != wire));
        }
        wires
    }

    /// Returns whether an unused result is combined with a computed bit that is used. A comparison
    /// of several limbs leaves such a result over: whether all limbs are equal.
    fn is_left_over(&self, result: u32, unused: &BTreeSet<u32>) -> bool {
        let is_used_bit = |(wire, _): &(u32, _)| {
            self.facts.is_bit(*wire) && !self.system.is_fixed(*wire) && !unused.contains(wire)
        };

        let mut wires = vec![result];
        for at in 0..MAX_FOLLOWED {
            let Some(&wire) = wires.get(at) else { break };
            for (index, relation) in self.system.relations_of(wire) {
                let Some(&next) = self.unused.get(&index).filter(|next| **next != wire) else {
                    continue;
                };
                if relation.wires().iter().any(is_used_bit) {
                    return true;
                }
                wires.push(next);
            }
        }
        false
    }

    /// Returns whether a result is unused because it selects a constant 0, such as the padding of
    /// a table.
    fn selects_zero(&self, result: u32) -> bool {
        self.original.relations_of(result).any(|(index, original)| {
            let simplified = &self.system.relations[index as usize];
            matches!(original, Relation::Product { c, .. } if !c.is_empty())
                && matches!(simplified, Relation::Linear(lc) if lc.coefficient(result).is_zero())
        })
    }

    /// Returns whether a decomposition only limits its number: nothing fixes or uses its highest
    /// bit, or the number is `x + 2^(n - 1)` in n bits, so that this bit is the sign of `x`.
    fn is_range_check(&self, found: &Decomposition) -> bool {
        // `circom --O2` removes a fixed bit, and also the decomposition, which the audit adds
        // again.
        let is_original = self.system.constraint(found.relation) == found.relation;
        let wires = |system: &System| system.relations[found.relation as usize].wires().len();
        let is_unused = |bit: &u32| self.is_unused(*bit, &[found.relation]);
        let is_signed = || {
            let number = self.operands(found);
            let half = BigInt::from(1) << (found.bits.len() - 1);
            number.len() == 2 && signed(number.coefficient(0)) == half
        };

        let has_all_bits = wires(self.original) == wires(self.system);
        has_all_bits && (is_original && found.bits.last().is_some_and(is_unused) || is_signed())
    }

    /// Finds decompositions into 254 or more bits whose highest bit is unused, so that nothing can
    /// compare them with r. `is_open` says which bits are neither unique nor in another finding.
    pub(crate) fn too_wide(&self, is_open: impl Fn(u32) -> bool) -> Vec<Finding> {
        let is_suspect = |found: &&Decomposition| {
            let highest = found.bits.last();
            found.bits.len() >= Fr::MODULUS_BIT_SIZE as usize
                && found.bits.iter().all(|bit| is_open(*bit))
                && highest.is_some_and(|bit| self.is_unused(*bit, &[found.relation]))
        };

        let finding = |found: &Decomposition| {
            let explanation = "nothing compares these bits with r, so they may represent x + r instead of x: use fewer bits, or Num2Bits_strict";
            let kind = FindingKind::WideDecomposition;
            let bits = found.bits.clone();
            Finding {
                certainty: Certainty::Suspicion,
                ..Finding::new(kind, bits, vec![found.relation], explanation)
            }
        };
        self.decompositions
            .iter()
            .filter(is_suspect)
            .map(finding)
            .collect()
    }

    /// Returns the inputs that have a range check of their own.
    pub(crate) fn checked_inputs(&self) -> BTreeSet<u32> {
        let checks = self
            .decompositions
            .iter()
            .filter(|found| self.is_range_check(found));
        let only_wire = |found| match *self.operands(found).as_slice() {
            [(wire, _)] | [(0, _), (wire, _)] => Some(wire),
            _ => None,
        };
        checks.filter_map(only_wire).collect()
    }

    /// Returns the private numbers with at least so many bits that the prover chooses, either as
    /// the number or as its bits. Each comes with the relation that splits it.
    pub(crate) fn split_secrets(&self, bits: usize) -> BTreeMap<u32, u32> {
        let private = self.system.private_inputs();
        let secret = |found: &Decomposition| {
            let [(wire, _)] = *found.number.as_slice() else {
                return None;
            };
            let is_chosen = private.contains(&wire) || private.contains(&found.bits[0]);
            (is_chosen && found.bits.len() >= bits).then_some((wire, found.relation))
        };
        self.decompositions.iter().filter_map(secret).collect()
    }

    /// Finds inputs, and products of them, that are compared although no constraint limits their
    /// range. A product needs a witness in which it is -1.
    ///
    /// A public input counts only if a hash or an output is computed from it. Otherwise it is taken
    /// for a limit that the verifier chooses, such as a minimum age.
    pub(crate) fn unbounded(
        &self,
        flow: &Flow<'_>,
        mut search: Option<&mut Search<'_>>,
    ) -> Vec<Finding> {
        let system = self.system;
        let is_result = |wire: u32| wire < system.inputs.start || flow.is_hashed[wire as usize];
        let is_amount = flow.upstream(is_result, |wire| !self.facts.is_bit(wire));
        if let Some(search) = &mut search {
            search.solver.allow_work(WORK_NEAR);
        }

        let mut findings = Vec::new();
        for (wire, relations) in self.compared_without_range() {
            let is_input = system.inputs.contains(&wire);
            let explanation = if system.public_inputs.contains(&wire) && is_amount[wire as usize] {
                "this public input is compared, but no constraint limits its range: a huge value such as r - 1 counts as less than 0. The verifier must check its range, or the circuit, for example with Num2Bits"
            } else if self.is_unbounded_input(wire) || self.is_unbounded_product(wire) {
                "it is compared, but the audit found no constraint that limits its range: a huge value such as r - 1 counts as less than 0. Check its range first, for example with Num2Bits"
            } else {
                continue;
            };

            let kind = FindingKind::UnboundedComparison;
            let finding = Finding::new(kind, vec![wire], relations, explanation);
            let range = self.facts.ranges.get(wire);
            let is_negative =
                |search: &&mut Search<'_>| signed(search.value(wire)) < BigInt::zero();
            let may_be_negative = range.is_none_or(|range| range.contains(-Fr::ONE))
                || search.as_ref().is_none_or(is_negative);
            if let Some(search) = &mut search
                && let Some(changes) = search.with_value(wire, -Fr::ONE)
            {
                findings.push(search.with_witnesses(finding, changes));
            } else if is_input && may_be_negative {
                findings.push(finding);
            }
        }
        findings
    }

    /// Returns each wire that is compared, with the relations that compare it.
    pub(crate) fn compared(&self) -> BTreeMap<u32, Vec<u32>> {
        let mut compared: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for found in self
            .decompositions
            .iter()
            .filter(|found| !self.is_range_check(found))
        {
            let number = self.operands(found);
            // A positive constant is taken for the offset `2^n` of a comparison.
            if signed(number.coefficient(0)) > BigInt::zero() {
                for wire in number.wires() {
                    compared.entry(wire).or_default().push(found.relation);
                }
            }
        }
        compared
    }

    /// Like [`Self::compared`], without the wires that have a bound or a range check of their own.
    pub(crate) fn compared_without_range(&self) -> BTreeMap<u32, Vec<u32>> {
        let checked = self.checked_inputs();
        let mut compared = self.compared();
        compared.retain(|wire, _| !checked.contains(wire) && self.facts.bound(*wire).is_none());
        compared
    }

    fn is_unbounded_input(&self, wire: u32) -> bool {
        self.system.private_inputs().contains(&wire) && self.facts.bound(wire).is_none()
    }

    /// Returns whether a wire can be negative, and is a multiple of a private input without a
    /// range.
    fn is_unbounded_product(&self, wire: u32) -> bool {
        let is_suspect = |&(factor, _): &(u32, Fr)| {
            self.is_unbounded_input(factor) && self.facts.ranges.get(factor).is_none()
        };
        let mut products = self.system.relations_of(wire).map(|(_, user)| user.parts());
        !self.system.is_fixed(wire)
            && self.facts.bound(wire).is_none()
            && products.any(|RelationParts { a, b, c }| {
                !c.coefficient(wire).is_zero() && a.iter().chain(b).any(is_suspect)
            })
    }

    /// Returns the number of a decomposition in terms of the wires from which it is computed.
    fn operands(&self, found: &Decomposition) -> LinearCombination {
        let system = self.system;
        let mut number = found.number.clone();
        let mut used = Vec::new();
        for _ in 0..MAX_STEPS {
            let computed = number.iter().filter(|(wire, _)| !system.is_fixed(*wire));
            let definitions = computed.flat_map(|&(wire, _)| {
                let relations = system.linear_relations_of(wire);
                relations.map(move |lc| (wire, lc))
            });

            // Skip copies, decompositions, and wires that nothing else uses.
            let definitions = definitions.filter(|(_, lc)| lc.equal_wires().is_none());
            let is_operand = |(wire, _): &(u32, Fr)| {
                system.is_fixed(*wire)
                    || !self.facts.is_bit(*wire) && system.uses[*wire as usize].len() > 1
            };
            let mut definitions = definitions.filter(|(_, lc)| lc.iter().all(is_operand));
            let Some((wire, lc)) = definitions.find(|(_, lc)| !used.contains(lc)) else {
                break;
            };

            used.push(lc);
            number = number.eliminated(wire, lc);
        }
        number
    }
}

/// Returns whether a relation is a product with only one wire, such as `x (x - 1) = 0`.
pub(crate) fn is_range(relation: &Relation) -> bool {
    !relation.parts().a.is_empty() && relation.wires().len() == 1
}

/// Repeatedly removes a relation that is the only one of a wire from `first` on, and has a solution
/// for it. A check that the wire is a bit does not count if the relation computes a bit from bits.
pub(crate) fn unused_definitions(system: &System, facts: &Facts, first: u32) -> HashMap<u32, u32> {
    // For each wire, the number of relations that only say that it is a bit.
    let mut bit_checks = vec![0; system.wires as usize];
    for relation in system
        .relations
        .iter()
        .filter(|relation| is_range(relation))
    {
        let (wire, _) = relation.wires()[0];
        let bit = Range::covering(&[Fr::zero(), Fr::ONE]);
        bit_checks[wire as usize] += usize::from(facts.range_from(relation, wire) == bit);
    }

    let results: BTreeSet<u32> = facts.zero_tests.iter().map(|test| test.result).collect();
    let computes_bit = |relation: &Relation, wire: u32| {
        let is_bit =
            |(other, _): &(u32, _)| bit_checks[*other as usize] > 0 || results.contains(other);
        relation.wires().iter().all(is_bit)
            && facts
                .range_from(relation, wire)
                .is_some_and(|range| range.is_bit())
    };

    let mut unused = HashMap::new();
    let mut remaining_uses: Vec<usize> = system.uses.iter().map(Vec::len).collect();
    let mut queue: Vec<u32> = (first..system.wires).collect();
    while let Some(wire) = queue.pop() {
        if wire < first || remaining_uses[wire as usize] != 1 + bit_checks[wire as usize] {
            continue;
        }
        let mut uses = system.uses[wire as usize].iter();
        let last = uses.find(|(index, at)| !unused.contains_key(index) && !at.a && !at.b);
        if let Some(&(index, _)) = last
            && (bit_checks[wire as usize] == 0
                || computes_bit(&system.relations[index as usize], wire))
        {
            unused.insert(index, wire);
            for (other, _) in system.relations[index as usize].wires() {
                remaining_uses[other as usize] -= 1;
                queue.push(other);
            }
        }
    }
    unused
}
