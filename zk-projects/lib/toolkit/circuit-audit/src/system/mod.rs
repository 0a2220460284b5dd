//! The constraints in the form that the audit uses: products of linear combinations, and linear
//! relations.

pub(crate) mod combination;
pub(crate) mod facts;
pub(crate) mod polynomial;
pub(crate) mod ranges;
pub(crate) mod simplify;
pub(crate) mod tables;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use crate::{AuditError, AuditOptions, LinearCombination};
use proof::r1cs::{Matrix, R1cs, Term};

/// One constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Relation {
    /// The linear combination is zero. A product with a constant factor is also stored in this
    /// form.
    Linear(LinearCombination),
    /// `a * b = c`, where neither factor is constant.
    Product {
        a: LinearCombination,
        b: LinearCombination,
        c: LinearCombination,
    },
}

/// The parts of a relation `a * b = c` that contain a wire. A linear relation has only the part
/// `c`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Places {
    pub(crate) a: bool,
    pub(crate) b: bool,
    pub(crate) c: bool,
}

/// The linear combinations of a relation `a * b = c`.
#[derive(Clone, Copy)]
pub(crate) struct RelationParts<'a> {
    pub(crate) a: &'a LinearCombination,
    pub(crate) b: &'a LinearCombination,
    pub(crate) c: &'a LinearCombination,
}

impl Relation {
    /// Returns the relation `a * b = c`.
    pub(crate) fn new(a: LinearCombination, b: LinearCombination, c: LinearCombination) -> Self {
        match (a.as_constant(), b.as_constant()) {
            (Some(k), _) => Self::Linear(b * k - c),
            (_, Some(k)) => Self::Linear(a * k - c),
            (None, None) => Self::Product { a, b, c },
        }
    }

    /// Returns `a`, `b` and `c` of `a * b = c`. The factors of a linear relation are zero.
    pub(crate) fn parts(&self) -> RelationParts<'_> {
        static ZERO: LinearCombination = LinearCombination::new();
        match self {
            Self::Linear(lc) => RelationParts {
                a: &ZERO,
                b: &ZERO,
                c: lc,
            },
            Self::Product { a, b, c } => RelationParts { a, b, c },
        }
    }

    /// Returns the linear combinations of the relation: one, or the three of a product.
    pub(crate) fn combinations(&self) -> impl Iterator<Item = &LinearCombination> {
        let RelationParts { a, b, c } = self.parts();
        let skipped = if matches!(self, Self::Linear(_)) {
            2
        } else {
            0
        };
        [a, b, c].into_iter().skip(skipped)
    }

    /// Returns the relation with each linear combination replaced.
    pub(crate) fn map(&self, change: impl Fn(&LinearCombination) -> LinearCombination) -> Self {
        match self {
            Self::Linear(lc) => Self::Linear(change(lc)),
            Self::Product { a, b, c } => Self::Product {
                a: change(a),
                b: change(b),
                c: change(c),
            },
        }
    }

    /// Returns `[divisor, dividend]` without the wire, such that the relation says `(wire + rest) *
    /// divisor = dividend`. Returns `None` unless exactly one factor contains the wire.
    pub(crate) fn division(&self, wire: u32) -> Option<[LinearCombination; 2]> {
        let RelationParts { a, b, c } = self.parts();
        let (inside, factor) = match [a, b].map(|lc| lc.coefficient(wire).is_zero()) {
            [false, true] => (a, b),
            [true, false] => (b, a),
            _ => return None,
        };

        // Subtracting `k * inside` from both sides removes the wire from `c`.
        let k = match c.coefficient(wire) {
            k if k.is_zero() => k,
            k => k * inverse(inside.coefficient(wire)),
        };
        let divisor = factor - LinearCombination::constant(k);
        let dividend = c - inside * k;
        Some([divisor, dividend])
    }

    /// Returns the relation's wires in ascending order, each with the parts of the relation that
    /// contain it. Leaves out the wire of the constant 1.
    pub(crate) fn wires(&self) -> Vec<(u32, Places)> {
        let mut wires: Vec<(u32, Places)> = Vec::new();
        let mut add = |lc: &LinearCombination, place: fn(&mut Places) -> &mut bool| {
            for &(wire, _) in lc.iter().filter(|(wire, _)| *wire != 0) {
                let mut places = Places::default();
                *place(&mut places) = true;
                wires.push((wire, places));
            }
        };
        match self {
            Self::Linear(lc) => add(lc, |p| &mut p.c),
            Self::Product { a, b, c } => {
                add(a, |p| &mut p.a);
                add(b, |p| &mut p.b);
                add(c, |p| &mut p.c);
            }
        }

        // Merge the entries of a wire that occurs in several parts.
        wires.sort_by_key(|(wire, _)| *wire);
        wires.dedup_by(|(next, more), (kept, places)| {
            let same = next == kept;
            if same {
                places.a |= more.a;
                places.b |= more.b;
                places.c |= more.c;
            }
            same
        });
        wires
    }

    /// Returns a form that is the same for all relations that differ only in scale and in the order
    /// of the factors.
    pub(crate) fn normalised(&self) -> (LinearCombination, LinearCombination, LinearCombination) {
        match self {
            Self::Linear(lc) => (
                LinearCombination::new(),
                LinearCombination::new(),
                lc.monic(),
            ),
            Self::Product { a, b, c } => {
                let c = c * inverse(a.leading_coefficient() * b.leading_coefficient());
                let a = a.monic();
                let b = b.monic();
                if a <= b { (a, b, c) } else { (b, a, c) }
            }
        }
    }
}

/// All constraints, and the places where each wire is used.
///
/// An optimising compiler may replace a bit by a sum: `s (s - 1) = 0` for a sum `s`. Such a sum
/// gets a new wire `bit` after the others. The constraint becomes `bit (bit - 1) = 0`, and a
/// relation `bit = s` is added at the end. Other products use `bit` instead of `s` too.
#[derive(Debug)]
pub(crate) struct System {
    /// Number of wires, including the wire of the constant 1 and the wires that the audit adds for
    /// sums that must be 0 or 1.
    pub(crate) wires: u32,
    /// Number of wires in the audited constraint system, without the wires that the audit adds.
    pub(crate) own_wires: u32,
    /// The wires that are fixed: public and private inputs.
    pub(crate) inputs: std::ops::Range<u32>,
    /// The public input wires.
    pub(crate) public_inputs: std::ops::Range<u32>,
    pub(crate) relations: Vec<Relation>,
    /// One entry for each relation that the audit added at the end of `relations`. Every other
    /// relation has the same index as its constraint.
    added: Vec<AddedBit>,
    /// For each wire, the relations that contain it, ascending.
    pub(crate) uses: Vec<Vec<(u32, Places)>>,
}

/// A wire that the audit added for a sum that must be 0 or 1.
#[derive(Debug, Clone)]
struct AddedBit {
    /// The index of the constraint that limits the sum.
    constraint: u32,
    sum: LinearCombination,
}

impl System {
    /// Converts a constraint system to the form that the audit uses.
    ///
    /// # Errors
    ///
    /// [`AuditError::Malformed`]: a wire or a row of a matrix does not exist.
    pub(crate) fn new(r1cs: &R1cs, options: &AuditOptions) -> Result<Self, AuditError> {
        let first = 1 + u64::from(r1cs.public_outputs);
        let end = first + u64::from(r1cs.public_inputs) + u64::from(r1cs.private_inputs);
        let has_equal_lengths = r1cs.b.len() == r1cs.a.len() && r1cs.c.len() == r1cs.a.len();
        if end > u64::from(r1cs.wires) || !has_equal_lengths {
            return Err(AuditError::Malformed);
        }
        let mut terms = [&r1cs.a, &r1cs.b, &r1cs.c]
            .into_iter()
            .flat_map(Matrix::rows)
            .flatten();
        if terms.any(|term| term.wire >= r1cs.wires)
            || options.ranges.keys().any(|wire| *wire >= r1cs.wires)
        {
            return Err(AuditError::Malformed);
        }

        let rows = r1cs.a.rows().zip(r1cs.b.rows()).zip(r1cs.c.rows());
        let mut relations: Vec<Relation> = rows
            .map(|((a, b), c)| Relation::new(combination(a), combination(b), combination(c)))
            .collect();
        let added = add_bit_wires(&mut relations, r1cs.wires)?;
        let wires = r1cs.wires + u32::try_from(added.len()).map_err(|_| AuditError::Malformed)?;
        let uses = uses(&relations, wires);

        let first = 1 + r1cs.public_outputs;
        let private = first + r1cs.public_inputs;
        Ok(Self {
            wires,
            own_wires: r1cs.wires,
            inputs: first..private + r1cs.private_inputs,
            public_inputs: first..private,
            relations,
            added,
            uses,
        })
    }

    /// Returns a copy of this system with other relations. Their number and order must stay the
    /// same.
    pub(crate) fn with_relations(&self, relations: Vec<Relation>) -> Self {
        Self {
            inputs: self.inputs.clone(),
            public_inputs: self.public_inputs.clone(),
            added: self.added.clone(),
            uses: uses(&relations, self.wires),
            relations,
            ..*self
        }
    }

    /// Returns the relations that contain a wire, with their indexes.
    pub(crate) fn relations_of(&self, wire: u32) -> impl Iterator<Item = (u32, &Relation)> {
        let uses = self.uses[wire as usize].iter();
        uses.map(|(index, _)| (*index, &self.relations[*index as usize]))
    }

    /// Returns the linear relations that contain a wire.
    pub(crate) fn linear_relations_of(
        &self,
        wire: u32,
    ) -> impl Iterator<Item = &LinearCombination> {
        self.relations_of(wire)
            .filter_map(|(_, relation)| match relation {
                Relation::Linear(lc) => Some(lc),
                Relation::Product { .. } => None,
            })
    }

    pub(crate) fn private_inputs(&self) -> std::ops::Range<u32> {
        self.public_inputs.end..self.inputs.end
    }

    /// Returns whether the circuit has outputs. They lie between the constant and the inputs.
    pub(crate) fn has_outputs(&self) -> bool {
        self.inputs.start > 1
    }

    /// Returns whether the verifier knows the wire: it is an output, a public input or the
    /// constant.
    pub(crate) fn is_public(&self, wire: u32) -> bool {
        wire < self.public_inputs.end
    }

    /// Returns the index of the constraint to which the relation with the index `relation` belongs.
    pub(crate) fn constraint(&self, relation: u32) -> u32 {
        let own = self.relations.len() - self.added.len();
        match (relation as usize).checked_sub(own) {
            None => relation,
            Some(added) => self.added[added].constraint,
        }
    }

    /// Returns the values of all wires, including the wires that the audit added. `witness`
    /// contains the values of the other wires.
    pub(crate) fn extended(&self, witness: &[Fr]) -> Vec<Fr> {
        let added = self.added.iter().map(|bit| bit.sum.evaluate(witness));
        witness.iter().copied().chain(added).collect()
    }

    /// Returns whether the wire is an input or the constant, so that the prover does not compute
    /// it.
    pub(crate) fn is_fixed(&self, wire: u32) -> bool {
        wire == 0 || self.inputs.contains(&wire)
    }
}

fn uses(relations: &[Relation], wires: u32) -> Vec<Vec<(u32, Places)>> {
    let mut uses = vec![Vec::new(); wires as usize];
    for (index, relation) in (0..).zip(relations) {
        for (wire, places) in relation.wires() {
            uses[wire as usize].push((index, places));
        }
    }
    uses
}

/// Adds a wire for each sum that is constrained to be a bit.
fn add_bit_wires(relations: &mut Vec<Relation>, wires: u32) -> Result<Vec<AddedBit>, AuditError> {
    let mut added = Vec::new();
    let mut sums = Vec::new();
    for (index, relation) in (0..).zip(relations.iter_mut()) {
        let Some(sum) = two_valued_sum(relation) else {
            continue;
        };

        let count = u32::try_from(added.len()).map_err(|_| AuditError::Malformed)?;
        let bit = wires.checked_add(count).ok_or(AuditError::Malformed)?;
        *relation = Relation::Product {
            a: LinearCombination::wire(bit),
            b: LinearCombination::wire(bit) - LinearCombination::constant(Fr::ONE),
            c: LinearCombination::new(),
        };
        sums.push(Relation::Linear(&sum - LinearCombination::wire(bit)));
        added.push(AddedBit {
            constraint: index,
            sum,
        });
    }

    if !sums.is_empty() {
        let uses = uses(
            relations,
            wires + u32::try_from(sums.len()).expect("checked above"),
        );
        for sum in &sums {
            abbreviate(relations, &uses, sum.parts().c);
        }
    }
    relations.extend(sums);
    Ok(added)
}

/// Writes the new wire instead of its sum wherever that is shorter. `definition` is zero in every
/// witness, so no value changes.
fn abbreviate(
    relations: &mut [Relation],
    uses: &[Vec<(u32, Places)>],
    definition: &LinearCombination,
) {
    // One of the wires may also occur beside the sum, so try two.
    // The first term may be the constant, and the last is the new wire: skip both.
    let pivots = [definition[1], definition[definition.len() - 2]].map(|(wire, _)| wire);
    let shortest = |lc: &LinearCombination| {
        let forms = pivots.map(|pivot| lc.eliminated(pivot, definition));
        let forms = std::iter::once(lc.clone()).chain(forms);
        forms.min_by_key(|form| form.len()).unwrap_or_default()
    };

    let users = pivots.iter().map(|pivot| &uses[*pivot as usize]);
    for (index, _) in users.min_by_key(|users| users.len()).into_iter().flatten() {
        if let Relation::Product { a, b, c } = &relations[*index as usize] {
            relations[*index as usize] = Relation::new(shortest(a), shortest(b), shortest(c));
        }
    }
}

/// Detects a constraint `a b = 0` that limits a sum of wires to two values. Returns the sum, scaled
/// so that these values are 0 and 1.
fn two_valued_sum(relation: &Relation) -> Option<LinearCombination> {
    let Relation::Product { a, b, c } = relation else {
        return None;
    };

    let without_constant = |lc: &LinearCombination| -> LinearCombination {
        let lc: LinearCombination = lc.iter().filter(|(wire, _)| *wire != 0).copied().collect();
        lc.monic()
    };
    let (wire, slope) = *a.iter().find(|(wire, _)| *wire != 0)?;
    let is_sum = a.iter().filter(|(wire, _)| *wire != 0).count() > 1;
    if !c.is_empty() || !is_sum {
        return None;
    }
    if without_constant(a) != without_constant(b) {
        return None;
    }

    // The value of the factor `a` when the factor `b` is zero.
    let other = a.coefficient(0) - slope * b.coefficient(0) / b.coefficient(wire);
    let scale = other.inverse()?;
    Some(a * scale)
}

/// Returns the inverse of a coefficient, which is never zero. Most coefficients are 1 or -1, and
/// need no division.
pub(crate) fn inverse(k: Fr) -> Fr {
    if k == Fr::ONE || -k == Fr::ONE {
        return k;
    }
    k.inverse().expect("no coefficient is zero")
}

fn combination(row: &[Term]) -> LinearCombination {
    row.iter()
        .map(|term| (term.wire, term.coefficient))
        .collect()
}
