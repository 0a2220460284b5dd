//! Additions on the curve Baby Jubjub in Montgomery form, as in circomlib's `EscalarMulFix`,
//! `BabyPbk` and `Pedersen`.
//!
//! The sum of the points P and Q is computed from the slope of the line through them:
//!
//! ```text
//! slope (x2 - x1) = y2 - y1        slope^2 = x1 + x2 + x3 + A        slope (x1 - x3) = y1 + y3
//! ```
//!
//! If P = Q, the first constraint is `slope * 0 = 0`, and the prover can choose the sum. A
//! multiplication of a fixed point G avoids this: each operand is a multiple `k G`, and the
//! possible `k` of the two operands differ. The audit proves that as follows.
//!
//! 1. It checks that G is on the curve and has the prime order l.
//! 2. If an operand has a truth table ([`crate::system::tables`]), it finds `k` for each row among
//!    small multiples of `2^j G`.
//! 3. If no `k` of P equals a `k` of Q modulo l, then P is not Q. P is not -Q either: the first
//!    constraint would be `0 = 2 y2`, but a point of odd order has y != 0. So `x2 - x1` is not
//!    zero, the three constraints are the group law, and the result is the multiple whose `k` is
//!    the sum. It has odd order too, so `y3` is not zero.
//!
//! The point G need not be fixed. If the constraints force a point onto the curve and double it
//! three times, then none of these doublings gives the point at infinity. The curve has 8 l points,
//! so l divides the order of that point. Its doublings, and selections between them, are the
//! operands. Step 3 stays true, but the result has `y3 != 0` only if l does not divide its `k`.
//!
//! The curve is defined in EIP-2494.

use std::collections::{HashMap, HashSet};

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, MontFp, Zero};
use num_bigint::{BigInt, BigUint};

use super::algebra::Algebra;
use crate::LinearCombination;
use crate::system::facts::Facts;
use crate::system::ranges::has_multiple;
use crate::system::tables::Tables;
use crate::system::{Relation, RelationParts, System, inverse};

/// The coefficient in the curve's equation `y^2 = x^3 + A x^2 + x`.
pub(crate) const A: Fr = MontFp!("168698");
/// The coefficients of the equivalent Edwards curve `a x^2 + y^2 = 1 + d x^2 y^2`.
const EDWARDS: [Fr; 2] = [MontFp!("168700"), MontFp!("168696")];
/// Numbers of relations that are tried to prove that a point is on the curve.
const PART_SIZES: [usize; 3] = [24, 64, 200];
/// The order l of the curve's subgroup of prime order.
pub(crate) const ORDER: Fr =
    MontFp!("2736030358979909402780800718157159386076813972158567259200215660948447373041");
/// Largest `m` for which the points `m 2^j G` are recognised in a table. A window of four bits
/// needs 16.
const MAX_MULTIPLE: u32 = 16;
/// Largest number of points that are tried as G. Each takes some milliseconds.
const MAX_BASES: usize = 128;
/// Number of doublings that multiply a point by the cofactor of the curve, 8.
const COFACTOR_DOUBLINGS: usize = 3;

/// The coordinates of a point other than the point at infinity.
pub(crate) type Point = [Fr; 2];

/// A point of the circuit, whose coordinates depend on the witness.
#[derive(Clone, PartialEq, Eq, Hash)]
struct PointVar {
    x: LinearCombination,
    y: LinearCombination,
}

/// Three relations that add two points.
struct Addition {
    first: PointVar,
    second: PointVar,
    result: PointVar,
}

/// Three relations that double a point.
struct Doubling {
    operand: PointVar,
    result: PointVar,
}

/// A point of the curve whose order is a multiple of l.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Base {
    /// A constant point of order l.
    Fixed(Point),
    /// The point whose coordinates are these wires.
    Variable([u32; 2]),
}

/// The possible values of a point: `k base` for a number `k` in one of the inclusive intervals.
#[derive(Clone)]
struct Multiples {
    base: Base,
    intervals: Vec<Interval>,
}

/// The integers `low..=high`.
#[derive(Clone)]
struct Interval {
    low: BigInt,
    high: BigInt,
}

impl Interval {
    fn single(k: BigInt) -> Self {
        Self {
            low: k.clone(),
            high: k,
        }
    }
}

/// Returns linear combinations that are not zero in any witness: `x2 - x1` and `y3` of each
/// addition whose operands always differ.
pub(crate) fn nonzero(system: &System, facts: &Facts, tables: &Tables) -> Vec<LinearCombination> {
    let slopes = (1..system.wires).filter_map(|slope| slope_products(system, slope));
    let mut additions = Vec::new();
    let mut doublings = Vec::new();
    for (square, [first, second]) in slopes {
        // Either of the two products can be the first equation.
        for (one, other) in [(&first, &second), (&second, &first)] {
            additions.extend(addition(&square, one, other));
            doublings.extend(doubling(system, &square, one, other));
        }
    }

    let mut known = KnownPoints {
        system,
        facts,
        tables,
        sums: HashMap::new(),
        logarithms: HashMap::new(),
    };
    let mut nonzero = known.add_doublings(&doublings);

    // Maps a first coordinate to the additions that may wait for its point.
    let mut users: HashMap<LinearCombination, Vec<&Addition>> = HashMap::new();
    for addition in &additions {
        for operand in [&addition.first, &addition.second] {
            let choices = choices(system, facts, operand).into_iter().flatten();
            for point in choices.chain([operand.clone()]) {
                users.entry(point.x).or_default().push(addition);
            }
        }
    }

    let mut queue: Vec<&Addition> = additions.iter().collect();
    while let Some(Addition {
        first,
        second,
        result,
    }) = queue.pop()
    {
        if known.sums.contains_key(result) {
            continue;
        }
        if let Some((p, q)) = known.operands(first, second)
            && !p.overlaps(&q)
        {
            nonzero.push(&second.x - &first.x);
            // `y3` is not zero if the base has odd order, or if l never divides the sum of the two
            // `k`.
            if matches!(p.base, Base::Fixed(_)) || !p.overlaps(&q.negated()) {
                nonzero.push(result.y.clone());
            }
            known.sums.insert(result.clone(), p.plus(&q));
            queue.extend(users.get(&result.x).into_iter().flatten());
        }
    }
    nonzero
}

/// A product `factor * other = result` that computes `wire`. The only wire of `factor` is `bit`.
struct Selection<'a> {
    wire: u32,
    bit: u32,
    factor: &'a LinearCombination,
    other: &'a LinearCombination,
    result: &'a LinearCombination,
}

/// Returns the first product that computes the wire from a bit.
fn selection<'a>(system: &'a System, facts: &Facts, wire: u32) -> Option<Selection<'a>> {
    for (index, places) in &system.uses[wire as usize] {
        if places.a || places.b {
            continue;
        }

        let RelationParts { a, b, c: result } = system.relations[*index as usize].parts();
        for (factor, other) in [(a, b), (b, a)] {
            if let [(bit, _)] | [(0, _), (bit, _)] = *factor.as_slice()
                && facts.is_bit(bit)
            {
                return Some(Selection {
                    wire,
                    bit,
                    factor,
                    other,
                    result,
                });
            }
        }
    }
    None
}

/// Returns the values of a point for both values of a bit that selects it.
fn choices(system: &System, facts: &Facts, point: &PointVar) -> Option<[PointVar; 2]> {
    let wires = point.x.wires().chain(point.y.wires());
    let mut selections = Vec::from_iter(wires.filter_map(|wire| selection(system, facts, wire)));
    let selector = selections.first()?.bit;
    selections.retain(|selection| selection.bit == selector);

    Some([Fr::ZERO, Fr::ONE].map(|value| {
        let mut point = point.clone();
        for selection in &selections {
            let factor = selection.factor;
            let k = factor.coefficient(0) + value * factor.coefficient(selector);
            let equation = selection.other * k - selection.result;
            point.x = point.x.eliminated(selection.wire, &equation);
            point.y = point.y.eliminated(selection.wire, &equation);
        }
        point
    }))
}

/// Returns the first Edwards coordinate of the point `[u, v]` if the constraints convert a point of
/// the Edwards curve to it: `u (1 - y) = 1 + y` and `v x = u`, where `x` is never zero.
fn edwards_x(
    system: &System,
    facts: &Facts,
    algebra: &mut Algebra,
    [u, v]: [u32; 2],
) -> Option<LinearCombination> {
    let y = products(system, u).into_iter().find_map(|(factor, c)| {
        // `factor` and `c` are the same multiple of `1 - y` and of `1 + y`.
        let scale = (factor + c).as_constant()?.inverse()?.double();
        Some(c * scale - LinearCombination::constant(Fr::ONE))
    })?;
    let x = products(system, v)
        .into_iter()
        .find_map(|(factor, c)| Some(factor * LinearCombination::wire(u).ratio_to(c)?))?;

    // Prove by contradiction that `(x, y)` is on the Edwards curve. Three new wires hold the
    // products in its equation.
    let [xx, yy, xxyy] = [0, 1, 2].map(|new| LinearCombination::wire(system.wires + new));
    let product = |a: &LinearCombination, b: &LinearCombination, c: &LinearCombination| {
        Relation::new(a.clone(), b.clone(), c.clone())
    };
    let terms = [
        product(&x, &x, &xx),
        product(&y, &y, &yy),
        product(&xx, &yy, &xxyy),
    ];
    let [a, d] = EDWARDS;
    let off_curve = [xx * a + yy - LinearCombination::constant(Fr::ONE) - xxyy * d];

    let mut refutes = |claims: &[Relation], nonzero: &[LinearCombination]| {
        let refutes = |size| algebra.refutes(system, facts, claims, nonzero, size);
        PART_SIZES.into_iter().any(refutes)
    };
    (refutes(&terms, &off_curve) && refutes(&[Relation::Linear(x.clone())], &[])).then_some(x)
}

/// Returns the products in which one factor is a multiple of `wire`, each as `(factor, result)`
/// with `wire * factor = result`.
fn products(system: &System, wire: u32) -> Vec<(LinearCombination, &LinearCombination)> {
    let relations = system.relations_of(wire);
    let products = relations.filter_map(|(_, relation)| {
        let RelationParts { a, b, c } = relation.parts();
        match (a.as_slice(), b.as_slice()) {
            (&[(w, k)], _) if w == wire => Some((b * k, c)),
            (_, &[(w, k)]) if w == wire => Some((a * k, c)),
            _ => None,
        }
    });
    products.collect()
}

/// Returns whether the wire is used like the slope of a chord or a tangent: it is squared, and
/// multiplied by two other values.
pub(crate) fn is_slope(system: &System, wire: u32) -> bool {
    slope_products(system, wire).is_some()
}

/// Returns the square of a slope, and its two other products.
fn slope_products(
    system: &System,
    slope: u32,
) -> Option<(
    LinearCombination,
    [(LinearCombination, &LinearCombination); 2],
)> {
    // A slope occurs in the three equations, and nowhere else.
    if system.uses[slope as usize].len() != 3 {
        return None;
    }

    let mut products = products(system, slope);
    let is_square =
        |(factor, _): &(LinearCombination, _)| matches!(**factor, [(wire, _)] if wire == slope);
    let (factor, square) = products.swap_remove(products.iter().position(is_square)?);
    let others = products.try_into().ok()?;
    (square.len() > 1).then(|| (square * inverse(factor.leading_coefficient()), others))
}

/// Returns the addition with these products of a slope.
///
/// The coordinates are defined so that the three relations are the three equations of the module's
/// documentation. Only the factor `x2 - x1` remains to be checked.
///
/// Up to a scale for each product, `run` is `x2 - x1`, `rise` is `y2 - y1`, `back` is `x1 - x3`,
/// and `height` is `y1 + y3`.
fn addition(
    square: &LinearCombination,
    (run, rise): &(LinearCombination, &LinearCombination),
    (back, height): &(LinearCombination, &LinearCombination),
) -> Option<Addition> {
    let x3 = only_in(back, run)?;
    let y3 = only_in(height, rise)?;
    let (first, result) = first_operand(back, height, x3, y3);

    let x2 = second_x(square, &first.x, &result.x);
    let k = (&x2 - &first.x).ratio_to(run)?;
    let y2 = *rise * k + &first.y;
    Some(Addition {
        first,
        second: PointVar { x: x2, y: y2 },
        result,
    })
}

/// Returns the doubling with these products of a slope. Its first
/// equation is `slope 2 y1 = 3 x1^2 + 2 A x1 + 1`.
fn doubling(
    system: &System,
    square: &LinearCombination,
    (run, rise): &(LinearCombination, &LinearCombination),
    (back, height): &(LinearCombination, &LinearCombination),
) -> Option<Doubling> {
    let x3 = only_in(back, rise)?;
    let y3 = only_in(height, run)?;
    let (operand, result) = first_operand(back, height, x3, y3);
    let PointVar { x: x1, y: y1 } = &operand;
    if second_x(square, x1, &result.x) != *x1 {
        return None;
    }
    let k = y1.ratio_to(run)?.double();

    // Another relation must compute the term `3 x1^2`.
    let rest = x1 * A.double() + LinearCombination::constant(Fr::ONE);
    let expected = Relation::new(x1 * Fr::from(3_u8), x1.clone(), *rise * k - rest).normalised();
    let &(wire, _) = x1.last()?;
    let mut relations = system.relations_of(wire);
    let is_tangent = relations.any(|(_, relation)| relation.normalised() == expected);
    is_tangent.then_some(Doubling { operand, result })
}

/// Returns the first wire of `lc` that `other` does not contain.
fn only_in(lc: &LinearCombination, other: &LinearCombination) -> Option<u32> {
    let mut wires = lc.wires();
    wires.find(|wire| *wire != 0 && other.coefficient(*wire).is_zero())
}

/// Returns the first operand and the result, so that `slope * back = height` is the third equation.
fn first_operand(
    back: &LinearCombination,
    height: &LinearCombination,
    x3: u32,
    y3: u32,
) -> (PointVar, PointVar) {
    let k = -inverse(back.coefficient(x3));
    let result = PointVar {
        x: LinearCombination::wire(x3),
        y: LinearCombination::wire(y3),
    };
    let first = PointVar {
        x: back * k + &result.x,
        y: height * k - &result.y,
    };
    (first, result)
}

/// Returns `x2`, so that the square of the slope gives the second equation.
fn second_x(
    square: &LinearCombination,
    x1: &LinearCombination,
    x3: &LinearCombination,
) -> LinearCombination {
    square - x1 - x3 - LinearCombination::constant(A)
}

/// The points of the circuit that are known to be multiples of a base.
struct KnownPoints<'a> {
    system: &'a System,
    facts: &'a Facts,
    tables: &'a Tables,
    sums: HashMap<PointVar, Multiples>,
    logarithms: HashMap<Point, HashMap<Point, BigInt>>,
}

impl KnownPoints<'_> {
    /// Records the repeated doublings of points that are on the curve. Returns their coordinates
    /// that are never zero.
    fn add_doublings(&mut self, doublings: &[Doubling]) -> Vec<LinearCombination> {
        let doubled: HashMap<_, _> = doublings
            .iter()
            .map(|step| (&step.operand, &step.result))
            .collect();
        let results: HashSet<_> = doublings.iter().map(|step| &step.result).collect();
        let operands = doublings.iter().map(|step| &step.operand);

        let mut algebra = Algebra::default();
        let mut nonzero = Vec::new();
        for first in operands.filter(|operand| !results.contains(operand)) {
            let powers = std::iter::successors(Some(first), |point| doubled.get(point).copied());
            // `take` ends a cycle of doublings.
            let powers: Vec<&PointVar> = powers.take(doublings.len() + 1).collect();
            if let [(u, k)] = first.x.as_slice()
                && let [(v, l)] = first.y.as_slice()
                && [*k, *l] == [Fr::ONE; 2]
                && powers.len() > COFACTOR_DOUBLINGS
                && let Some(x) = edwards_x(self.system, self.facts, &mut algebra, [*u, *v])
            {
                nonzero.push(x);
                for (exponent, point) in powers.into_iter().enumerate() {
                    let base = Base::Variable([*u, *v]);
                    let intervals = vec![Interval::single(BigInt::from(1) << exponent)];
                    self.sums
                        .insert(point.clone(), Multiples { base, intervals });
                    nonzero.push(point.y.clone());
                }
            }
        }
        nonzero
    }

    /// Returns both operands as multiples of the same point.
    fn operands(&mut self, p: &PointVar, q: &PointVar) -> Option<(Multiples, Multiples)> {
        // The first row of a table is only a guess at the base, so a known base is tried first.
        let base = |point: &PointVar| {
            let known = self.computed(point);
            let is_guess = known.is_none();
            let base = match known {
                Some(multiples) => multiples.base,
                None => Base::Fixed(self.tables.joint([&point.x, &point.y])?.rows[0]),
            };
            Some((is_guess, base))
        };
        let mut bases = [base(q)?, base(p)?];
        bases.sort_by_key(|(is_guess, _)| *is_guess);

        let mut both = |base| Some((self.multiples(p, base)?, self.multiples(q, base)?));
        bases.into_iter().find_map(|(_, base)| both(base))
    }

    /// Returns the values of a known point, or of a selection between known points and their
    /// opposites.
    fn computed(&self, point: &PointVar) -> Option<Multiples> {
        let known = |point: PointVar| {
            if let Some(multiples) = self.sums.get(&point) {
                return Some(multiples.clone());
            }
            let opposite = PointVar {
                x: point.x,
                y: -point.y,
            };
            self.sums.get(&opposite).map(Multiples::negated)
        };

        known(point.clone()).or_else(|| {
            let [first, second] = choices(self.system, self.facts, point)?.map(known);
            let mut first = first?;
            let second = second?;
            first.intervals.extend(second.intervals);
            (first.base == second.base).then_some(first)
        })
    }

    fn multiples(&mut self, point: &PointVar, base: Base) -> Option<Multiples> {
        if let Some(multiples) = self.computed(point).filter(|known| known.base == base) {
            return Some(multiples);
        }

        let Base::Fixed(fixed) = base else {
            return None;
        };
        let table = self.tables.joint([&point.x, &point.y])?;
        if self.logarithms.len() < MAX_BASES {
            let entry = self.logarithms.entry(fixed);
            entry.or_insert_with(|| logarithms(fixed));
        }

        let logarithms = self.logarithms.get(&fixed)?;
        let interval = |row| logarithms.get(row).cloned().map(Interval::single);
        let intervals = table.rows.iter().map(interval).collect::<Option<_>>()?;
        Some(Multiples { base, intervals })
    }
}

impl Multiples {
    /// Returns whether a `k` of these points equals a `k` of the others modulo l.
    fn overlaps(&self, other: &Self) -> bool {
        let order = BigInt::from(BigUint::from(ORDER));
        self.intervals.iter().any(|p| {
            let mut others = other.intervals.iter();
            others.any(|q| has_multiple(&(&p.low - &q.high), &(&p.high - &q.low), &order))
        })
    }

    fn negated(&self) -> Self {
        let intervals = self
            .intervals
            .iter()
            .map(|Interval { low, high }| Interval {
                low: -high,
                high: -low,
            });
        Self {
            base: self.base,
            intervals: intervals.collect(),
        }
    }

    /// Returns the possible sums.
    fn plus(&self, other: &Self) -> Self {
        let mut low = BigInt::ZERO;
        let mut high = BigInt::ZERO;
        for Self { intervals, .. } in [self, other] {
            let lows = intervals.iter().map(|interval| &interval.low);
            let highs = intervals.iter().map(|interval| &interval.high);
            low += lows.min().expect("a point has a value");
            high += highs.max().expect("a point has a value");
        }

        Self {
            base: self.base,
            intervals: vec![Interval { low, high }],
        }
    }
}

/// Maps the points `k base` to `k`, for all `k = m 2^j` with a small `m` of either sign. Empty
/// unless `base` is a point of order l.
fn logarithms(base: Point) -> HashMap<Point, BigInt> {
    let order = BigUint::from(ORDER);
    let [x, y] = base;
    let mut found = HashMap::new();
    if y.square() != x * (x * (x + A) + Fr::ONE) {
        return found;
    }

    // Double and add. l is prime, so the order is l exactly if `l base` is infinity.
    let times_order = (0..order.bits()).rev().fold(None, |total, bit| {
        add(add(total, total), order.bit(bit).then_some(base))
    });
    if times_order.is_some() {
        return found;
    }

    let mut multiple = None;
    for m in 1..=MAX_MULTIPLE {
        multiple = add(multiple, Some(base));
        // An even multiple is a doubling of an earlier one.
        if m % 2 == 0 {
            continue;
        }

        let mut point = multiple;
        let mut k = BigUint::from(m);
        while let Some([x, y]) = point
            && k < order
        {
            found.insert([x, y], BigInt::from(k.clone()));
            found.insert([x, -y], -BigInt::from(k.clone()));
            point = add(point, point);
            k <<= 1;
        }
    }
    found
}

/// Returns the sum of two points of the curve. `None` is the point at infinity.
pub(crate) fn add(p: Option<Point>, q: Option<Point>) -> Option<Point> {
    let (Some([x1, y1]), Some([x2, y2])) = (p, q) else {
        return p.or(q);
    };
    let slope = if p == q {
        (x1 * (x1.double() + x1 + A.double()) + Fr::ONE) * y1.double().inverse()?
    } else {
        (y2 - y1) * (x2 - x1).inverse()?
    };
    let x3 = slope.square() - A - x1 - x2;
    Some([x3, slope * (x1 - x3) - y1])
}
