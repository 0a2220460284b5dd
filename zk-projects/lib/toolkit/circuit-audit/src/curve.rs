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
//! 2. If an operand has a truth table ([`super::tables`]), it finds `k` for each row among small
//!    multiples of `2^j G`.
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
use super::facts::Facts;
use super::ranges::has_multiple;
use super::system::{
    Lc, Relation, System, coefficient, constant, eliminated, inverse, merged, ratio, scaled, sum,
};
use super::tables::Tables;

/// The coefficient in the curve's equation `y^2 = x^3 + A x^2 + x`.
pub(super) const A: Fr = MontFp!("168698");
/// The coefficients of the equivalent Edwards curve `a x^2 + y^2 = 1 + d x^2 y^2`.
const EDWARDS: [Fr; 2] = [MontFp!("168700"), MontFp!("168696")];
/// Numbers of relations that are tried to prove that a point is on the curve.
const SIZES: [usize; 3] = [24, 64, 200];
/// The order l of the curve's subgroup of prime order.
const ORDER: Fr =
    MontFp!("2736030358979909402780800718157159386076813972158567259200215660948447373041");
/// Largest `m` for which the points `m 2^j G` are recognised in a table. A window of four bits
/// needs 16.
const MAX_MULTIPLE: u32 = 16;
/// Largest number of points that are tried as G. Each takes some milliseconds.
const MAX_BASES: usize = 128;

/// The coordinates of a point other than the point at infinity.
pub(super) type Point = [Fr; 2];

/// Three relations that add two points.
struct Addition {
    operands: [[Lc; 2]; 2],
    result: [Lc; 2],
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
    intervals: Vec<(BigInt, BigInt)>,
}

/// Returns linear combinations that are not zero in any witness: `x2 - x1` and `y3` of each
/// addition whose operands always differ.
pub(super) fn nonzero(system: &System, facts: &Facts, tables: &Tables) -> Vec<Lc> {
    let slopes = (1..system.wires).filter_map(|slope| slope_products(system, slope));
    let (mut additions, mut doublings) = (Vec::new(), Vec::new());
    for (square, [first, second]) in slopes {
        // Either of the two products can be the first equation.
        for (one, other) in [(&first, &second), (&second, &first)] {
            additions.extend(addition(&square, one, other));
            doublings.extend(doubling(system, &square, one, other));
        }
    }
    let mut known = Known {
        system,
        facts,
        tables,
        sums: HashMap::new(),
        logarithms: HashMap::new(),
    };
    let mut nonzero = known.add_doublings(&doublings);
    // Maps a first coordinate to the additions that may wait for its point.
    let mut users: HashMap<Lc, Vec<&Addition>> = HashMap::new();
    for addition in &additions {
        for operand in &addition.operands {
            let choices = choices(system, facts, operand).into_iter().flatten();
            for [x, _] in choices.chain([operand.clone()]) {
                users.entry(x).or_default().push(addition);
            }
        }
    }
    let mut queue: Vec<&Addition> = additions.iter().collect();
    while let Some(Addition { operands, result }) = queue.pop() {
        if known.sums.contains_key(result) {
            continue;
        }
        if let Some((p, q)) = known.operands(operands).filter(|(p, q)| !p.meets(q)) {
            nonzero.push(sum(&operands[1][0], Fr::ONE, &operands[0][0]));
            if matches!(p.base, Base::Fixed(_)) || !p.meets(&q.negated()) {
                nonzero.push(result[1].clone());
            }
            known.sums.insert(result.clone(), p.plus(&q));
            queue.extend(users.get(&result[0]).into_iter().flatten());
        }
    }
    nonzero
}

/// Returns the values of a point for both values of a bit that selects it.
fn choices(system: &System, facts: &Facts, point: &[Lc; 2]) -> Option<[[Lc; 2]; 2]> {
    let selection = |wire: u32| {
        let uses = system.uses[wire as usize].iter();
        let mut results = uses.filter(|(_, places)| !places.a && !places.b);
        results.find_map(|(index, _)| {
            let (a, b, c) = system.relations[*index as usize].parts();
            [(a, b), (b, a)].into_iter().find_map(|(factor, other)| {
                let ([(bit, _)] | [(0, _), (bit, _)]) = *factor.as_slice() else {
                    return None;
                };
                facts.is_bit(bit).then_some((wire, bit, factor, other, c))
            })
        })
    };
    let wires = point.iter().flatten().map(|(wire, _)| *wire);
    let selections: Vec<_> = wires.filter_map(selection).collect();
    let (_, selector, ..) = *selections.first()?;
    Some([Fr::ZERO, Fr::ONE].map(|value| {
        let mut point = point.clone();
        for &(wire, _, factor, other, c) in selections.iter().filter(|it| it.1 == selector) {
            let k = coefficient(factor, 0) + value * coefficient(factor, selector);
            let equation = sum(other, k, c);
            point = point.map(|lc| eliminated(&lc, wire, &equation));
        }
        point
    }))
}

/// Returns the first Edwards coordinate of the point `[u, v]` if the constraints convert a point of
/// the Edwards curve to it: `u (1 - y) = 1 + y` and `v x = u`, where `x` is never zero.
fn converted(
    system: &System,
    facts: &Facts,
    algebra: &mut Algebra,
    [u, v]: [u32; 2],
) -> Option<Lc> {
    let one = vec![(0, Fr::ONE)];
    let y = products(system, u).into_iter().find_map(|(factor, c)| {
        let twice = constant(&sum(&factor, -Fr::ONE, c))?.inverse()?;
        Some(sum(c, -twice.double(), &one))
    })?;
    let x = products(system, v)
        .into_iter()
        .find_map(|(factor, c)| Some(scaled(&factor, ratio(&vec![(u, Fr::ONE)], c)?)))?;
    let [xx, yy, both] = [0, 1, 2].map(|new| system.wires + new);
    let [a, d] = EDWARDS;
    let product = |a: &Lc, b: &Lc, c| Relation::new(a.clone(), b.clone(), vec![(c, Fr::ONE)]);
    let terms = [
        product(&x, &x, xx),
        product(&y, &y, yy),
        product(&vec![(xx, Fr::ONE)], &vec![(yy, Fr::ONE)], both),
    ];
    let off_curve = [merged(vec![
        (xx, a),
        (yy, Fr::ONE),
        (0, -Fr::ONE),
        (both, -d),
    ])];
    let mut refutes = |claims: &[Relation], nonzero: &[Lc]| {
        let refutes = |size| algebra.refutes((system, facts), claims, nonzero, size);
        SIZES.into_iter().any(refutes)
    };
    (refutes(&terms, &off_curve) && refutes(&[Relation::Linear(x.clone())], &[])).then_some(x)
}

/// Returns the products in which one factor is a multiple of `wire`, each as `(factor, result)`
/// with `wire * factor = result`.
fn products(system: &System, wire: u32) -> Vec<(Lc, &Lc)> {
    let relations = system.relations_of(wire);
    let products = relations.filter_map(|(_, relation)| {
        let (a, b, c) = relation.parts();
        match (a.as_slice(), b.as_slice()) {
            (&[(w, k)], _) if w == wire => Some((scaled(b, k), c)),
            (_, &[(w, k)]) if w == wire => Some((scaled(a, k), c)),
            _ => None,
        }
    });
    products.collect()
}

/// Returns whether the wire is used like the slope of a chord or a tangent: it is squared, and
/// multiplied by two other values.
pub(super) fn is_slope(system: &System, wire: u32) -> bool {
    slope_products(system, wire).is_some()
}

/// Returns the square of a slope, and its two other products.
fn slope_products(system: &System, slope: u32) -> Option<(Lc, [(Lc, &Lc); 2])> {
    if system.uses[slope as usize].len() != 3 {
        return None;
    }
    let mut products = products(system, slope);
    let is_square = |(factor, _): &(Lc, _)| matches!(**factor, [(wire, _)] if wire == slope);
    let (factor, square) = products.swap_remove(products.iter().position(is_square)?);
    let others = products.try_into().ok()?;
    (square.len() > 1).then(|| (scaled(square, inverse(factor[0].1)), others))
}

/// Returns the addition with these products of a slope.
///
/// The coordinates are defined so that the three relations are the three equations of the module's
/// documentation. Only the factor `x2 - x1` remains to be checked.
fn addition(square: &Lc, (run, rise): &(Lc, &Lc), (back, height): &(Lc, &Lc)) -> Option<Addition> {
    let (x3, y3) = (only_in(back, run)?, only_in(height, rise)?);
    let ([x1, y1], result) = first_operand([back, height], [x3, y3]);
    let x2 = second_x(square, &x1, &result[0]);
    let k = ratio(&sum(&x2, Fr::ONE, &x1), run)?;
    let y2 = sum(rise, k, &scaled(&y1, -Fr::ONE));
    Some(Addition {
        operands: [[x1, y1], [x2, y2]],
        result,
    })
}

/// Returns the operand and the result of the doubling with these products of a slope. Its first
/// equation is `slope 2 y1 = 3 x1^2 + 2 A x1 + 1`.
fn doubling(
    system: &System,
    square: &Lc,
    (run, rise): &(Lc, &Lc),
    (back, height): &(Lc, &Lc),
) -> Option<[[Lc; 2]; 2]> {
    let (x3, y3) = (only_in(back, rise)?, only_in(height, run)?);
    let ([x1, y1], result) = first_operand([back, height], [x3, y3]);
    if second_x(square, &x1, &result[0]) != x1 {
        return None;
    }
    let k = ratio(&y1, run)?.double();
    let rest = sum(&x1, A.double(), &vec![(0, -Fr::ONE)]);
    let three_times = scaled(&x1, Fr::from(3_u8));
    let expected = Relation::new(three_times, x1.clone(), sum(rise, k, &rest)).normalised();
    let mut relations = system.relations_of(x1.last()?.0);
    let is_tangent = relations.any(|(_, relation)| relation.normalised() == expected);
    is_tangent.then_some([[x1, y1], result])
}

fn only_in(lc: &Lc, other: &Lc) -> Option<u32> {
    let mut wires = lc.iter().map(|(wire, _)| *wire);
    wires.find(|wire| *wire != 0 && coefficient(other, *wire).is_zero())
}

/// Returns `[x1, y1]` and `[x3, y3]`, so that `slope * back = height` is the third equation.
fn first_operand([back, height]: [&Lc; 2], result: [u32; 2]) -> ([Lc; 2], [Lc; 2]) {
    let k = -inverse(coefficient(back, result[0]));
    let [x3, y3] = result.map(|wire| vec![(wire, Fr::ONE)]);
    let first = [sum(back, k, &scaled(&x3, -Fr::ONE)), sum(height, k, &y3)];
    (first, [x3, y3])
}

/// Returns `x2`, so that the square of the slope gives the second equation.
fn second_x(square: &Lc, x1: &Lc, x3: &Lc) -> Lc {
    let minus = |rest: Lc, term: &Lc| sum(&rest, Fr::ONE, term);
    [x1, x3, &vec![(0, A)]]
        .into_iter()
        .fold(square.clone(), minus)
}

struct Known<'a> {
    system: &'a System,
    facts: &'a Facts,
    tables: &'a Tables,
    sums: HashMap<[Lc; 2], Multiples>,
    logarithms: HashMap<Point, HashMap<Point, BigInt>>,
}

impl Known<'_> {
    /// Records the repeated doublings of points that are on the curve. Returns their coordinates
    /// that are never zero.
    fn add_doublings(&mut self, doublings: &[[[Lc; 2]; 2]]) -> Vec<Lc> {
        let doubled: HashMap<_, _> = doublings.iter().map(|[from, to]| (from, to)).collect();
        let results: HashSet<_> = doublings.iter().map(|[_, to]| to).collect();
        let (mut algebra, mut nonzero) = (Algebra::default(), Vec::new());
        for [first, _] in doublings.iter().filter(|[from, _]| !results.contains(from)) {
            let powers = std::iter::successors(Some(first), |point| doubled.get(point).copied());
            let powers: Vec<&[Lc; 2]> = powers.take(doublings.len() + 1).collect();
            if let ([(u, k)], [(v, l)]) = (first[0].as_slice(), first[1].as_slice())
                && [*k, *l] == [Fr::ONE; 2]
                && powers.len() > 3
                && let Some(x) = converted(self.system, self.facts, &mut algebra, [*u, *v])
            {
                nonzero.push(x);
                for (exponent, point) in powers.into_iter().enumerate() {
                    let k = BigInt::from(1) << exponent;
                    let (base, intervals) = (Base::Variable([*u, *v]), vec![(k.clone(), k)]);
                    self.sums
                        .insert(point.clone(), Multiples { base, intervals });
                    nonzero.push(point[1].clone());
                }
            }
        }
        nonzero
    }

    /// Returns both operands as multiples of the same point.
    fn operands(&mut self, [p, q]: &[[Lc; 2]; 2]) -> Option<(Multiples, Multiples)> {
        let base = |point: &[Lc; 2]| {
            let by_table = || {
                Some((
                    true,
                    Base::Fixed(self.tables.of([&point[0], &point[1]])?.rows[0]),
                ))
            };
            self.computed(point)
                .map(|it| (false, it.base))
                .or_else(by_table)
        };
        let mut bases = [base(q)?, base(p)?];
        bases.sort_by_key(|(is_guess, _)| *is_guess);
        let mut both = |base| Some((self.multiples(p, base)?, self.multiples(q, base)?));
        bases.into_iter().find_map(|(_, base)| both(base))
    }

    /// Returns the values of a known point, or of a selection between known points and their
    /// opposites.
    fn computed(&self, point: &[Lc; 2]) -> Option<Multiples> {
        let known = |[x, y]: [Lc; 2]| {
            let opposite = self.sums.get(&[x.clone(), scaled(&y, -Fr::ONE)]);
            self.sums
                .get(&[x, y])
                .cloned()
                .or(opposite.map(Multiples::negated))
        };
        known(point.clone()).or_else(|| {
            let [first, second] = choices(self.system, self.facts, point)?.map(known);
            let (mut first, second) = (first?, second?);
            first.intervals.extend(second.intervals);
            (first.base == second.base).then_some(first)
        })
    }

    fn multiples(&mut self, point: &[Lc; 2], base: Base) -> Option<Multiples> {
        if let Some(multiples) = self.computed(point).filter(|it| it.base == base) {
            return Some(multiples);
        }
        let Base::Fixed(fixed) = base else {
            return None;
        };
        let table = self.tables.of([&point[0], &point[1]])?;
        if self.logarithms.len() < MAX_BASES {
            let entry = self.logarithms.entry(fixed);
            entry.or_insert_with(|| logarithms(fixed));
        }
        let logarithms = self.logarithms.get(&fixed)?;
        let interval = |row| logarithms.get(row).map(|k| (k.clone(), k.clone()));
        let intervals = table.rows.iter().map(interval).collect::<Option<_>>()?;
        Some(Multiples { base, intervals })
    }
}

impl Multiples {
    /// Returns whether a `k` of these points equals a `k` of the others modulo l.
    fn meets(&self, other: &Self) -> bool {
        let order = BigInt::from(BigUint::from(ORDER));
        self.intervals.iter().any(|p| {
            let mut others = other.intervals.iter();
            others.any(|q| has_multiple(&(&p.0 - &q.1), &(&p.1 - &q.0), &order))
        })
    }

    fn negated(&self) -> Self {
        let intervals = self.intervals.iter().map(|(low, high)| (-high, -low));
        Self {
            base: self.base,
            intervals: intervals.collect(),
        }
    }

    /// Returns the possible sums.
    fn plus(&self, other: &Self) -> Self {
        let (mut low, mut high) = (BigInt::ZERO, BigInt::ZERO);
        for Self { intervals, .. } in [self, other] {
            low += intervals
                .iter()
                .map(|it| &it.0)
                .min()
                .expect("a point has a value");
            high += intervals
                .iter()
                .map(|it| &it.1)
                .max()
                .expect("a point has a value");
        }
        Self {
            base: self.base,
            intervals: vec![(low, high)],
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
    let times_order = (0..order.bits()).rev().fold(None, |total, bit| {
        add(add(total, total), order.bit(bit).then_some(base))
    });
    if times_order.is_some() {
        return found;
    }
    let mut multiple = None;
    for m in 1..=MAX_MULTIPLE {
        multiple = add(multiple, Some(base));
        let (mut point, mut k) = (multiple, BigUint::from(m));
        while let Some([x, y]) = point.filter(|_| m % 2 == 1 && k < order) {
            found.insert([x, y], BigInt::from(k.clone()));
            found.insert([x, -y], -BigInt::from(k.clone()));
            (point, k) = (add(point, point), k << 1);
        }
    }
    found
}

/// Returns the sum of two points of the curve. `None` is the point at infinity.
pub(super) fn add(p: Option<Point>, q: Option<Point>) -> Option<Point> {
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
