//! The constraints in the form that the audit uses: products of linear combinations, and linear
//! relations.

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::{AuditError, AuditOptions};
use proof::r1cs::{Matrix, R1cs, Term};

/// A linear combination: wires in ascending order, each once, without coefficients of zero. The
/// constant is the coefficient of wire 0.
pub(super) type Lc = Vec<(u32, Fr)>;

/// One constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Relation {
    /// The linear combination is zero. A product with a constant factor is also stored in this
    /// form.
    Linear(Lc),
    /// `a * b = c`, where neither factor is constant.
    Product { a: Lc, b: Lc, c: Lc },
}

/// The parts of a relation `a * b = c` that contain a wire. A linear relation has only the part
/// `c`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Places {
    pub(super) a: bool,
    pub(super) b: bool,
    pub(super) c: bool,
}

impl Relation {
    /// Returns the relation `a * b = c`.
    pub(super) fn new(a: Lc, b: Lc, c: Lc) -> Self {
        match (constant(&a), constant(&b)) {
            (Some(k), _) => Self::Linear(sum(&b, k, &c)),
            (_, Some(k)) => Self::Linear(sum(&a, k, &c)),
            (None, None) => Self::Product { a, b, c },
        }
    }

    /// Returns `a`, `b` and `c` of `a * b = c`. The factors of a linear relation are zero.
    pub(super) fn parts(&self) -> (&Lc, &Lc, &Lc) {
        static ZERO: Lc = Lc::new();
        match self {
            Self::Linear(lc) => (&ZERO, &ZERO, lc),
            Self::Product { a, b, c } => (a, b, c),
        }
    }

    /// Returns the linear combinations of the relation: one, or the three of a product.
    pub(super) fn combinations(&self) -> impl Iterator<Item = &Lc> {
        let (a, b, c) = self.parts();
        let skipped = if matches!(self, Self::Linear(_)) {
            2
        } else {
            0
        };
        [a, b, c].into_iter().skip(skipped)
    }

    /// Returns the relation with each linear combination replaced.
    pub(super) fn map(&self, change: impl Fn(&Lc) -> Lc) -> Self {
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
    pub(super) fn division(&self, wire: u32) -> Option<[Lc; 2]> {
        let (a, b, c) = self.parts();
        let (inside, factor) = match [a, b].map(|lc| coefficient(lc, wire).is_zero()) {
            [false, true] => (a, b),
            [true, false] => (b, a),
            _ => return None,
        };
        // Subtracting `k * inside` from both sides removes the wire from `c`.
        let k = match coefficient(c, wire) {
            k if k.is_zero() => k,
            k => k * inverse(coefficient(inside, wire)),
        };
        let divisor = sum(factor, Fr::ONE, &vec![(0, k)]);
        Some([divisor, sum(c, Fr::ONE, &scaled(inside, k))])
    }

    /// Returns the relation's wires in ascending order, each with the parts of the relation that
    /// contain it. Leaves out the wire of the constant 1.
    pub(super) fn wires(&self) -> Vec<(u32, Places)> {
        let mut wires: Vec<(u32, Places)> = Vec::new();
        let mut add = |lc: &Lc, place: fn(&mut Places) -> &mut bool| {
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
    pub(super) fn normalised(&self) -> (Lc, Lc, Lc) {
        match self {
            Self::Linear(lc) => (Vec::new(), Vec::new(), monic(lc)),
            Self::Product { a, b, c } => {
                let k = inverse(a[0].1 * b[0].1);
                let c = c.iter().map(|&(wire, x)| (wire, x * k)).collect();
                let (a, b) = (monic(a), monic(b));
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
pub(super) struct System {
    /// Number of wires, including the wire of the constant 1 and the wires that the audit adds for
    /// sums that must be 0 or 1.
    pub(super) wires: u32,
    /// Number of wires in the audited constraint system, without the wires that the audit adds.
    pub(super) own_wires: u32,
    /// The wires that are fixed: public and private inputs.
    pub(super) inputs: std::ops::Range<u32>,
    /// The public input wires.
    pub(super) public_inputs: std::ops::Range<u32>,
    pub(super) relations: Vec<Relation>,
    /// For each relation that the audit added at the end of `relations`, the index of its
    /// constraint, and the sum that its new wire equals. Every other relation has the same index
    /// as its constraint.
    added: Vec<(u32, Lc)>,
    /// For each wire, the relations that contain it, ascending.
    pub(super) uses: Vec<Vec<(u32, Places)>>,
}

impl System {
    /// Converts a constraint system to the form that the audit uses.
    ///
    /// # Errors
    ///
    /// [`AuditError::Malformed`]: a wire or a row of a matrix does not exist.
    pub(super) fn new(r1cs: &R1cs, scope: &AuditOptions) -> Result<Self, AuditError> {
        let first = 1 + u64::from(r1cs.public_outputs);
        let end = first + u64::from(r1cs.public_inputs) + u64::from(r1cs.private_inputs);
        let is_square = r1cs.b.len() == r1cs.a.len() && r1cs.c.len() == r1cs.a.len();
        if end > u64::from(r1cs.wires) || !is_square {
            return Err(AuditError::Malformed);
        }
        let mut terms = [&r1cs.a, &r1cs.b, &r1cs.c]
            .into_iter()
            .flat_map(Matrix::rows)
            .flatten();
        if terms.any(|term| term.wire >= r1cs.wires)
            || scope.ranges.keys().any(|wire| *wire >= r1cs.wires)
        {
            return Err(AuditError::Malformed);
        }
        let rows = r1cs.a.rows().zip(r1cs.b.rows()).zip(r1cs.c.rows());
        let mut relations: Vec<Relation> = rows
            .map(|((a, b), c)| Relation::new(combination(a), combination(b), combination(c)))
            .collect();
        let added = name_bits(&mut relations, r1cs.wires)?;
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
    pub(super) fn with_relations(&self, relations: Vec<Relation>) -> Self {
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
    pub(super) fn relations_of(&self, wire: u32) -> impl Iterator<Item = (u32, &Relation)> {
        let uses = self.uses[wire as usize].iter();
        uses.map(|(index, _)| (*index, &self.relations[*index as usize]))
    }

    /// Returns the linear relations that contain a wire.
    pub(super) fn linear_relations_of(&self, wire: u32) -> impl Iterator<Item = &Lc> {
        self.relations_of(wire)
            .filter_map(|(_, relation)| match relation {
                Relation::Linear(lc) => Some(lc),
                Relation::Product { .. } => None,
            })
    }

    pub(super) fn private_inputs(&self) -> std::ops::Range<u32> {
        self.public_inputs.end..self.inputs.end
    }

    /// Returns whether the verifier knows the wire: it is an output, a public input or the
    /// constant.
    pub(super) fn is_public(&self, wire: u32) -> bool {
        wire < self.public_inputs.end
    }

    /// Returns the index of the constraint to which the relation with the index `relation` belongs.
    pub(super) fn constraint(&self, relation: u32) -> u32 {
        let own = self.relations.len() - self.added.len();
        match (relation as usize).checked_sub(own) {
            None => relation,
            Some(added) => self.added[added].0,
        }
    }

    /// Returns the values of all wires, including the wires that the audit added. `witness`
    /// contains the values of the other wires.
    pub(super) fn extended(&self, witness: &[Fr]) -> Vec<Fr> {
        let added = self.added.iter().map(|(_, sum)| value(sum, witness));
        witness.iter().copied().chain(added).collect()
    }

    /// Returns whether the wire is an input or the constant, so that the prover does not compute
    /// it.
    pub(super) fn is_fixed(&self, wire: u32) -> bool {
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

/// Adds a wire for each sum that is constrained to be a bit. Returns these sums, with the indexes
/// of their constraints.
fn name_bits(relations: &mut Vec<Relation>, wires: u32) -> Result<Vec<(u32, Lc)>, AuditError> {
    let mut added = Vec::new();
    let mut sums = Vec::new();
    for (index, relation) in (0..).zip(relations.iter_mut()) {
        let Some(mut sum) = two_valued_sum(relation) else {
            continue;
        };
        let count = u32::try_from(added.len()).map_err(|_| AuditError::Malformed)?;
        let bit = wires.checked_add(count).ok_or(AuditError::Malformed)?;
        *relation = Relation::Product {
            a: vec![(bit, Fr::ONE)],
            b: vec![(0, -Fr::ONE), (bit, Fr::ONE)],
            c: Lc::new(),
        };
        added.push((index, sum.clone()));
        sum.push((bit, -Fr::ONE));
        sums.push(Relation::Linear(sum));
    }
    if !sums.is_empty() {
        let uses = uses(
            relations,
            wires + u32::try_from(sums.len()).expect("checked above"),
        );
        for sum in &sums {
            abbreviate(relations, &uses, sum.parts().2);
        }
    }
    relations.extend(sums);
    Ok(added)
}

/// Writes the new wire instead of its sum wherever that is shorter. `definition` is zero in every
/// witness, so no value changes.
fn abbreviate(relations: &mut [Relation], uses: &[Vec<(u32, Places)>], definition: &Lc) {
    // One of the wires may also occur beside the sum, so try two.
    let pivots = [definition[1].0, definition[definition.len() - 2].0];
    let shortest = |lc: &Lc| {
        let forms = pivots.map(|pivot| eliminated(lc, pivot, definition));
        let forms = std::iter::once(lc.clone()).chain(forms);
        forms.min_by_key(Vec::len).unwrap_or_default()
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
fn two_valued_sum(relation: &Relation) -> Option<Lc> {
    let Relation::Product { a, b, c } = relation else {
        return None;
    };
    let without_constant = |lc: &Lc| -> Lc {
        let lc: Lc = lc.iter().filter(|(wire, _)| *wire != 0).copied().collect();
        monic(&lc)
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
    let other = coefficient(a, 0) - slope * coefficient(b, 0) / coefficient(b, wire);
    let scale = other.inverse()?;
    Some(a.iter().map(|&(wire, k)| (wire, k * scale)).collect())
}

/// Returns the value of a linear combination that contains no wires, or `None` if it contains a
/// wire.
pub(super) fn constant(lc: &Lc) -> Option<Fr> {
    match lc.as_slice() {
        [] => Some(Fr::zero()),
        [(0, k)] => Some(*k),
        _ => None,
    }
}

/// Returns the two wires, the lower one first, if `lc = 0` says that they are equal.
pub(super) fn equal_wires(lc: &Lc) -> Option<[u32; 2]> {
    match *lc.as_slice() {
        [(low, k), (high, l)] if low != 0 && k == -l => Some([low, high]),
        _ => None,
    }
}

/// Returns the coefficient of a wire, or zero if the linear combination does not contain the wire.
pub(super) fn coefficient(lc: &Lc, wire: u32) -> Fr {
    lc.binary_search_by_key(&wire, |(wire, _)| *wire)
        .map_or_else(|_| Fr::zero(), |at| lc[at].1)
}

/// Returns the linear combination divided by the coefficient of its first wire. The constant does
/// not count as a wire.
pub(super) fn monic(lc: &Lc) -> Lc {
    let leading = lc.iter().find(|(wire, _)| *wire != 0).or(lc.first());
    leading.map_or_else(Lc::new, |(_, k)| scaled(lc, inverse(*k)))
}

/// Returns the inverse of a coefficient, which is never zero. Most coefficients are 1 or -1, and
/// need no division.
pub(super) fn inverse(k: Fr) -> Fr {
    if k == Fr::ONE || -k == Fr::ONE {
        return k;
    }
    k.inverse().expect("no coefficient is zero")
}

/// Returns `k * lc`.
pub(super) fn scaled(lc: &Lc, k: Fr) -> Lc {
    match k {
        _ if k.is_zero() => Lc::new(),
        _ if k == Fr::ONE => lc.clone(),
        _ => lc.iter().map(|&(wire, c)| (wire, c * k)).collect(),
    }
}

/// Returns the number `k`, which is not zero, for which `x = k * y`.
pub(super) fn ratio(x: &Lc, y: &Lc) -> Option<Fr> {
    if !x.iter().map(|term| term.0).eq(y.iter().map(|term| term.0)) {
        return None;
    }
    let k = x.first()?.1 * inverse(y.first()?.1);
    (*x == scaled(y, k)).then_some(k)
}

/// Returns a linear combination without `wire` that equals `lc` whenever `relation` is zero.
/// `relation` must contain the wire.
pub(super) fn eliminated(lc: &Lc, wire: u32, relation: &Lc) -> Lc {
    let k = coefficient(lc, wire) * inverse(coefficient(relation, wire));
    sum(lc, Fr::ONE, &scaled(relation, k))
}

/// Returns the value of a linear combination in a witness.
pub(super) fn value(lc: &Lc, witness: &[Fr]) -> Fr {
    lc.iter().map(|&(wire, k)| k * witness[wire as usize]).sum()
}

/// Returns `k * x - y`.
pub(super) fn sum(x: &Lc, k: Fr, y: &Lc) -> Lc {
    let scaled = x.iter().map(|&(wire, c)| (wire, c * k));
    merged(
        scaled
            .chain(y.iter().map(|&(wire, c)| (wire, -c)))
            .collect(),
    )
}

fn combination(row: &[Term]) -> Lc {
    merged(row.iter().map(|t| (t.wire, t.coefficient)).collect())
}

/// Returns the linear combination of terms in any order.
pub(super) fn merged(mut terms: Lc) -> Lc {
    terms.sort_by_key(|(wire, _)| *wire);
    terms.dedup_by(|next, kept| {
        let same = next.0 == kept.0;
        if same {
            kept.1 += next.1;
        }
        same
    });
    terms.retain(|(_, c)| !c.is_zero());
    terms
}
