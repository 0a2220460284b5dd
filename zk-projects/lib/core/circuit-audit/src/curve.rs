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
//! The curve is defined in EIP-2494.

use std::collections::HashMap;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, MontFp, Zero};
use num_bigint::{BigInt, BigUint};

use super::facts::has_multiple;
use super::system::{Lc, System, coefficient, inverse, ratio, scaled, sum};
use super::tables::Tables;

/// The coefficient in the curve's equation `y^2 = x^3 + A x^2 + x`.
pub(super) const A: Fr = MontFp!("168698");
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

/// The possible values of a point: `k base` for a number `k` in one of the inclusive intervals.
#[derive(Clone)]
struct Multiples {
    base: Point,
    intervals: Vec<(BigInt, BigInt)>,
}

/// Returns linear combinations that are not zero in any witness: `x2 - x1` and `y3` of each
/// addition whose operands always differ.
pub(super) fn nonzero(system: &System, tables: &Tables) -> Vec<Lc> {
    let additions: Vec<Addition> = (1..system.wires)
        .filter_map(|slope| additions(system, slope))
        .flatten()
        .flatten()
        .collect();
    let mut users: HashMap<&[Lc; 2], Vec<&Addition>> = HashMap::new();
    for addition in &additions {
        for operand in &addition.operands {
            users.entry(operand).or_default().push(addition);
        }
    }
    let mut known = Known {
        tables,
        sums: HashMap::new(),
        logarithms: HashMap::new(),
    };
    let mut nonzero = Vec::new();
    let mut queue: Vec<&Addition> = additions.iter().collect();
    while let Some(Addition { operands, result }) = queue.pop() {
        if known.sums.contains_key(result) {
            continue;
        }
        if let Some(total) = known.operands(operands).and_then(|(p, q)| p.plus(&q)) {
            known.sums.insert(result, total);
            nonzero.push(sum(&operands[1][0], Fr::ONE, &operands[0][0]));
            nonzero.push(result[1].clone());
            queue.extend(users.get(result).into_iter().flatten());
        }
    }
    nonzero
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

/// Returns the addition that has this slope. Either of the two products can be the first equation,
/// so there are two candidates.
///
/// The coordinates are defined so that the three relations are the three equations of the module's
/// documentation. Only the factor `x2 - x1` remains to be checked.
fn additions(system: &System, slope: u32) -> Option<[Option<Addition>; 2]> {
    let (square, [first, second]) = slope_products(system, slope)?;
    let read = |(run, rise): &(Lc, &Lc), (back, height): &(Lc, &Lc)| {
        let only_in = |lc: &Lc, other: &Lc| {
            let is_new = |(wire, _): &&(u32, Fr)| *wire != 0 && coefficient(other, *wire).is_zero();
            lc.iter().find(is_new).copied()
        };
        let (x3, k) = only_in(back, run)?;
        let (y3, _) = only_in(height, rise)?;
        let (x3, y3) = (vec![(x3, Fr::ONE)], vec![(y3, Fr::ONE)]);
        let k = -inverse(k);
        let x1 = sum(back, k, &scaled(&x3, -Fr::ONE));
        let y1 = sum(height, k, &y3);
        let x2 = [&x1, &x3, &vec![(0, A)]]
            .into_iter()
            .fold(square.clone(), |rest, term| sum(&rest, Fr::ONE, term));
        let k = ratio(&sum(&x2, Fr::ONE, &x1), run)?;
        let y2 = sum(rise, k, &scaled(&y1, -Fr::ONE));
        Some(Addition {
            operands: [[x1, y1], [x2, y2]],
            result: [x3, y3],
        })
    };
    Some([read(&first, &second), read(&second, &first)])
}

struct Known<'a> {
    tables: &'a Tables,
    sums: HashMap<&'a [Lc; 2], Multiples>,
    logarithms: HashMap<Point, HashMap<Point, BigInt>>,
}

impl Known<'_> {
    /// Returns both operands as multiples of the same point.
    fn operands(&mut self, [p, q]: &[[Lc; 2]; 2]) -> Option<(Multiples, Multiples)> {
        let tables = self.tables;
        let base = |point: &[Lc; 2]| match self.sums.get(point) {
            Some(multiples) => Some((false, multiples.base)),
            None => Some((true, tables.of([&point[0], &point[1]])?.rows[0])),
        };
        let mut bases = [base(q)?, base(p)?];
        bases.sort_by_key(|(is_guess, _)| *is_guess);
        let mut both = |base| Some((self.multiples(p, base)?, self.multiples(q, base)?));
        bases.into_iter().find_map(|(_, base)| both(base))
    }

    fn multiples(&mut self, point: &[Lc; 2], base: Point) -> Option<Multiples> {
        if let Some(multiples) = self.sums.get(point) {
            return (multiples.base == base).then(|| multiples.clone());
        }
        let table = self.tables.of([&point[0], &point[1]])?;
        if self.logarithms.len() < MAX_BASES {
            let entry = self.logarithms.entry(base);
            entry.or_insert_with(|| logarithms(base));
        }
        let logarithms = self.logarithms.get(&base)?;
        let interval = |row| logarithms.get(row).map(|k| (k.clone(), k.clone()));
        let intervals = table.rows.iter().map(interval).collect::<Option<_>>()?;
        Some(Multiples { base, intervals })
    }
}

impl Multiples {
    /// Returns the possible sums, or `None` if the two points can be equal.
    fn plus(&self, other: &Self) -> Option<Self> {
        let order = BigInt::from(BigUint::from(ORDER));
        let pairs = || {
            let with_other = |own| other.intervals.iter().map(move |theirs| (own, theirs));
            self.intervals.iter().flat_map(with_other)
        };
        if pairs().any(|(p, q)| has_multiple(&(&p.0 - &q.1), &(&p.1 - &q.0), &order)) {
            return None;
        }
        let low = pairs().map(|(p, q)| &p.0 + &q.0).min()?;
        let high = pairs().map(|(p, q)| &p.1 + &q.1).max()?;
        Some(Self {
            base: self.base,
            intervals: vec![(low, high)],
        })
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
