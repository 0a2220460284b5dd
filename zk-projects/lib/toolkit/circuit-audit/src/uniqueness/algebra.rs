//! Proves that some equations contradict the relations near them, by elimination and case splits.
//!
//! The prover removes one wire for each linear equation. A product becomes linear when one of its
//! factors becomes constant, or when another product has the same factors. A product that is zero
//! splits into two cases. If one case is impossible, the other holds.
//!
//! To show that a wire is unique, the prover assumes two witnesses in which it differs, as Picus
//! does with an SMT solver. For a division that gives 0 if `z = IsZero(d)` is 1:
//!
//! ```text
//! relations      d q = n (1 - z)     z q = 0      d i = 1 - z
//! differences    d Δq = 0            z Δq = 0     Δq != 0        so d = 0, z = 0, and 0 = 1
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, Zero};

use super::Unique;
use super::part::{Answers, Part};
use crate::LinearCombination;
use crate::system::facts::Facts;
use crate::system::polynomial::Polynomial;
use crate::system::ranges::{Range, Ranges};
use crate::system::{Relation, RelationParts, System, inverse};

/// Numbers of relations in the parts that are tried for the uniqueness of a wire.
const PART_SIZES: [usize; 2] = [10, 40];
/// Largest number of relations of one wire that are considered for a part.
const MAX_USES: usize = 256;
/// Largest number of terms of a relation in a part.
const MAX_TERMS: usize = 64;
/// Largest number of bits of a relation in a part. The range of a number replaces its
/// decomposition.
const MAX_BITS: usize = 6;
/// Largest number of splits that are tried in one case.
const MAX_SPLITS: usize = 24;
/// Largest number of terms that one proof may handle for each relation of its part.
const MAX_WORK: usize = 2000;
/// Largest number of nested splits.
const MAX_DEPTH: usize = 2;
/// Largest distance that one relation adds in [`around`].
const MAX_STEP: usize = 9;
/// The cost of copying a product into a new case, in terms.
const COPY_COST: usize = 4;
/// The cost of normalising and factoring a product, in terms.
const FACTORING_COST: usize = 20;

/// The prover, with its answers so far.
#[derive(Clone, Default)]
pub(crate) struct Algebra {
    pub(crate) answers: Answers<bool>,
}

impl Algebra {
    /// Returns whether no witness satisfies the `claims` while the combinations in `nonzero` are
    /// not zero. Both may use new wires, from `system.wires` on. The proof uses at most `size`
    /// relations around the wires of the claims.
    pub(crate) fn refutes(
        &mut self,
        system: &System,
        facts: &Facts,
        claims: &[Relation],
        nonzero: &[LinearCombination],
        size: usize,
    ) -> bool {
        let wires = claims.iter().flat_map(Relation::wires).map(|(w, _)| w);
        let wires = wires.filter(|wire| *wire < system.wires).collect();
        let near = around(system, facts, wires, size).into_iter().cloned();
        let relations: Vec<Relation> = claims.iter().cloned().chain(near).collect();
        self.has_no_solution(&relations, nonzero.to_vec(), facts)
    }

    /// Returns whether the wire has the same value in all witnesses that agree in the unique wires.
    pub(crate) fn is_unique(
        &mut self,
        system: &System,
        facts: &Facts,
        unique: &Unique,
        wire: u32,
    ) -> bool {
        // The new wire `system.wires + w` is the difference of `w` between the two witnesses.
        let difference = |lc: &LinearCombination| -> LinearCombination {
            let open = unique.open(lc).into_iter();
            open.map(|(wire, k)| (system.wires + wire, k)).collect()
        };

        let mut tried = 0;
        PART_SIZES.into_iter().any(|size| {
            let near = around(system, facts, vec![wire], size);
            if near.len() == tried {
                return false;
            }
            tried = near.len();

            let mut relations = Vec::new();
            // Each relation gets a spare wire, numbered after the differences.
            for (new_wire, relation) in (2 * system.wires..).zip(near) {
                relations.extend(differences(relation, &relation.map(difference), new_wire));
                relations.push(relation.clone());
            }
            let differs = difference(&LinearCombination::wire(wire));
            self.has_no_solution(&relations, vec![differs], facts)
        })
    }

    fn has_no_solution(
        &mut self,
        relations: &[Relation],
        mut nonzero: Vec<LinearCombination>,
        facts: &Facts,
    ) -> bool {
        let wires = relations.iter().flat_map(Relation::wires);
        let wires: BTreeSet<u32> = wires.map(|(wire, _)| wire).collect();
        let wires = wires.into_iter().map(LinearCombination::wire);
        nonzero.extend(wires.filter(|wire| facts.nonzero.contains(wire)));

        let (part, _) = Part::new(relations, &nonzero, facts);
        self.answers.get(part, |part, work| {
            let mut prover = Prover {
                ranges: &part.ranges,
                work: 0,
                limit: MAX_WORK * part.relations.len(),
            };
            let is_refuted = Case::new(part).map_or(true, |case| {
                (1..=MAX_DEPTH).any(|depth| prover.split(case.clone(), depth).is_err())
            });
            *work += prover.work;
            is_refuted
        })
    }
}

/// Returns the relations around some wires, the nearest first. A relation with several new
/// wires counts as far away, because it says little about the others.
fn around<'a>(
    system: &'a System,
    facts: &Facts,
    mut wires: Vec<u32>,
    size: usize,
) -> Vec<&'a Relation> {
    let is_useful = |relation: &Relation| {
        let RelationParts { a, b, c } = relation.parts();
        let is_unused = |(wire, _): &(u32, Fr)| {
            let is_result = a.coefficient(*wire).is_zero() && b.coefficient(*wire).is_zero();
            system.uses[*wire as usize].len() == 1 && is_result && !system.is_fixed(*wire)
        };
        a.len() + b.len() + c.len() <= MAX_TERMS
            && c.iter().filter(|(wire, _)| facts.is_bit(*wire)).count() <= MAX_BITS
            && !c.iter().any(is_unused)
    };

    let mut seen_wires = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    let mut nearest = BinaryHeap::new();
    let mut distance = 0;
    while found.len() < size {
        wires.retain(|wire| seen_wires.insert(*wire));
        let users = wires
            .iter()
            .flat_map(|w| system.relations_of(*w).take(MAX_USES));
        for (index, relation) in users.filter(|(at, user)| !seen.contains(at) && is_useful(user)) {
            let is_new = |wire: &u32| *wire != 0 && !seen_wires.contains(wire);
            let terms = relation.combinations().flatten();
            let new = BTreeSet::from_iter(terms.map(|(wire, _)| *wire).filter(is_new)).len();
            // Assertions and linear relations say more about a wire than the products that use it.
            let RelationParts { a, c, .. } = relation.parts();
            let is_use = !a.is_empty() && c.as_constant().is_none();
            let step = (new * new).min(MAX_STEP);
            nearest.push(Reverse((distance + step, is_use, index)));
        }

        let mut next = std::iter::from_fn(|| nearest.pop());
        let Some(Reverse((reached, _, index))) =
            next.find(|Reverse((_, _, index))| seen.insert(*index))
        else {
            break;
        };
        let relation = &system.relations[index as usize];
        found.push(relation);
        wires = relation.wires().into_iter().map(|(wire, _)| wire).collect();
        distance = reached;
    }
    found
}

/// Returns relations that hold for the differences between two witnesses. `changes` contains the
/// difference of each part of the relation. The result may use the wire `new_wire`.
fn differences(relation: &Relation, changes: &Relation, new_wire: u32) -> Vec<Relation> {
    let RelationParts { a, b, .. } = relation.parts();
    let RelationParts {
        a: da,
        b: db,
        c: dc,
    } = changes.parts();
    let product = |a: &LinearCombination, b: &LinearCombination, c: &LinearCombination| {
        Relation::new(a.clone(), b.clone(), c.clone())
    };

    if da.is_empty() {
        vec![product(a, db, dc)]
    } else if db.is_empty() {
        vec![product(da, b, dc)]
    } else if a.ratio_to(b).is_some() {
        // `a` is a multiple of `b`, so a Δb = Δa b, and Δ(a b) = Δa (2 b + Δb).
        vec![product(da, &(b * Fr::ONE.double() + db), dc)]
    } else {
        // Δ(a b) = a Δb + Δa (b + Δb)
        let first = LinearCombination::wire(new_wire);
        let second = product(da, &(b + db), &(dc - &first));
        vec![product(a, db, &first), second]
    }
}

/// An error: the equations of a case have no solution.
struct Contradiction;

/// `a * b = c`, where `a <= b`, and both are monic and have no constant.
#[derive(Clone)]
struct Product {
    a: LinearCombination,
    b: LinearCombination,
    c: LinearCombination,
    /// Two linear combinations of which one is zero, if the equation says that.
    cases: Option<[LinearCombination; 2]>,
}

/// The equations of one case, without the wires that were eliminated.
#[derive(Clone, Default)]
struct Case {
    /// Linear combinations that are zero, and were not used for an elimination yet.
    zero: Vec<LinearCombination>,
    nonzero: Vec<LinearCombination>,
    /// The products, the most recently changed last.
    products: Vec<Product>,
    /// The eliminated wires that have ranges, with their values.
    ranged: Vec<(u32, LinearCombination)>,
}

impl Case {
    fn new(part: &Part) -> Result<Self, Contradiction> {
        let mut case = Self {
            nonzero: part.nonzero.clone(),
            ..Self::default()
        };
        for relation in part.relations.iter().rev() {
            let RelationParts { a, b, c } = relation.parts();
            case.add(a, b, c)?;
        }
        Ok(case)
    }

    fn with_zero(mut self, lc: LinearCombination) -> Self {
        self.zero.push(lc);
        self
    }

    /// Adds the equation `a * b = c`.
    fn add(
        &mut self,
        a: &LinearCombination,
        b: &LinearCombination,
        c: &LinearCombination,
    ) -> Result<(), Contradiction> {
        if let Relation::Linear(lc) = Relation::new(a.clone(), b.clone(), c.clone()) {
            self.zero.push(lc);
            return Ok(());
        }

        // (a + p) (b + q) = c  gives  a b = c - q a - p b - p q.
        let [(a, p, k), (b, q, l)] = [a, b].map(|lc| {
            let mut wires = lc.clone();
            wires.retain(|(wire, _)| *wire != 0);
            let k = inverse(wires.leading_coefficient());
            (wires * k, lc.coefficient(0) * k, k)
        });
        let c = c * (k * l) - &a * q - &b * p - LinearCombination::constant(p * q);
        let (a, b) = if a <= b { (a, b) } else { (b, a) };

        // Products of the same factors have the same result.
        if let Some(same) = self.products.iter().find(|old| old.a == a && old.b == b) {
            self.zero.push(&same.c - c);
            return Ok(());
        }

        let cases = match factors(&a, &b, &c).as_deref() {
            None => None,
            Some([]) => return Err(Contradiction),
            Some([first, second]) => Some([first.clone(), second.clone()]),
            Some(only) => {
                self.zero.extend_from_slice(only);
                return Ok(());
            }
        };
        self.products.push(Product { a, b, c, cases });
        Ok(())
    }
}

/// Returns linear combinations of which one must be zero if `a * b = c`, or `None` if the equation
/// does not factor. `a` and `b` are as in [`Product`].
fn factors(
    a: &LinearCombination,
    b: &LinearCombination,
    c: &LinearCombination,
) -> Option<Vec<LinearCombination>> {
    let minus = |lc: &LinearCombination, k: Fr| lc - LinearCombination::constant(k);
    // Write `b = in_b a + other` and `c = in_c a + rest`.
    let (pivot, _) = a[0];
    let in_b = b.coefficient(pivot);
    let in_c = c.coefficient(pivot);
    let other = b.eliminated(pivot, a);
    let rest = c.eliminated(pivot, a);

    let Some(&(wire, k)) = other.first() else {
        // Both factors are `a`, so the equation may be a quadratic one in `a`.
        let roots = Polynomial::new(vec![-rest.as_constant()?, -in_c, Fr::ONE]).roots();
        return Some(roots.into_iter().map(|root| minus(a, root)).collect());
    };

    // If c = q a + p b + offset, then (a - p) (b - q) = offset + p q.
    let p = rest.coefficient(wire);
    let p = if p.is_zero() { p } else { p * inverse(k) };
    let offset = (rest - other * p).as_constant()?;
    let q = in_c - p * in_b;
    (offset + p * q)
        .is_zero()
        .then(|| vec![minus(a, p), minus(b, q)])
}

struct Prover<'a> {
    ranges: &'a Ranges,
    work: usize,
    limit: usize,
}

impl Prover<'_> {
    /// Searches for a contradiction, with at most `depth` nested splits.
    fn split(&mut self, mut case: Case, depth: usize) -> Result<(), Contradiction> {
        loop {
            while let Some(zero) = case.zero.pop() {
                self.eliminate(&mut case, &zero)?;
            }
            let Some(depth) = depth.checked_sub(1) else {
                return Ok(());
            };

            // If one factor of a zero product cannot be zero, the other one is.
            let splits = case
                .products
                .iter()
                .rev()
                .filter_map(|product| product.cases.as_ref());
            let mut attempts = splits.take(MAX_SPLITS).flat_map(|[x, y]| [(x, y), (y, x)]);
            let forced = attempts.find(|(tried, _)| {
                self.work += COPY_COST * case.products.len();
                let case = || case.clone().with_zero((*tried).clone());
                self.work < self.limit && self.split(case(), depth).is_err()
            });
            match forced.map(|(_, other)| other.clone()) {
                Some(zero) => case.zero.push(zero),
                None => return Ok(()),
            }
        }
    }

    /// Removes one wire of the linear combination `zero` from the case.
    fn eliminate(
        &mut self,
        case: &mut Case,
        zero: &LinearCombination,
    ) -> Result<(), Contradiction> {
        let ranges = self.ranges;
        if ranges.excludes_zero(zero) {
            return Err(Contradiction);
        }

        // The narrowest ranges stay, because they exclude the most.
        let wires = zero.wires().filter(|wire| *wire != 0);
        let width = |wire: &u32| {
            ranges
                .get(*wire)
                .map_or(u64::MAX, |range| range.width().bits())
        };
        let Some(wire) = wires.max_by_key(width) else {
            return Ok(());
        };
        let zero = zero * inverse(zero.coefficient(wire));
        if ranges.excludes_zero(&zero.monic()) {
            return Err(Contradiction);
        }
        if ranges.get(wire).is_some() {
            case.ranged.push((wire, LinearCombination::wire(wire)));
        }

        let has_wire = |lc: &LinearCombination| !lc.coefficient(wire).is_zero();
        let mut replace = |lc: &mut LinearCombination| {
            let changes = has_wire(lc);
            self.work += 1;
            if changes {
                self.work += lc.len() + zero.len();
                *lc = lc.eliminated(wire, &zero);
            }
            changes
        };

        for lc in &mut case.zero {
            replace(lc);
        }
        for (wire, value) in &mut case.ranged {
            let is_outside = |now: Range| ranges.get(*wire).is_some_and(|own| !own.overlaps(&now));
            if replace(value) && ranges.interval(value).is_some_and(is_outside) {
                return Err(Contradiction);
            }
        }
        if case
            .nonzero
            .iter_mut()
            .any(|lc| replace(lc) && lc.is_empty())
        {
            return Err(Contradiction);
        }

        // A changed product is added again, because it may now be linear, or factor.
        let is_changed = |product: &mut Product| {
            // `|` does not short-circuit: all three parts must lose the wire.
            replace(&mut product.a) | replace(&mut product.b) | replace(&mut product.c)
        };
        let changed: Vec<Product> = case.products.extract_if(.., is_changed).collect();
        self.work += FACTORING_COST * changed.len();
        changed
            .iter()
            .try_for_each(|product| case.add(&product.a, &product.b, &product.c))
    }
}
