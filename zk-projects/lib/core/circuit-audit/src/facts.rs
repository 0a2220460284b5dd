//! Derives facts that hold for every valid witness: upper bounds of wires, and linear combinations
//! that are never zero.
//!
//! A wire with the bound 1 is a bit. Bounds follow from `wire (wire - 1) = 0`, from a product of
//! bits, from a sum of weighted bits below the field modulus r, and so on until nothing changes:
//! each constraint bounds the last of its wires that has no bound. A linear relation can also lower
//! a bound, as the comparison `x < 7` does for a number of three bits.

use std::collections::{HashSet, VecDeque};

use ark_bn254::Fr;
use ark_ff::{Field, One, PrimeField, Zero};
use num_bigint::{BigInt, BigUint, Sign};

use super::system::{Lc, Relation, System, coefficient, constant, inverse, monic, ratio, scaled};

/// Maximum number of bits in a constraint for a brute-force search for a wire's upper bound.
const TRIED_BITS: usize = 4;
/// Largest number of times that a wire's bound is lowered, and of wires that are tried in one
/// relation. This keeps the time linear.
const MAX_LOWERED: usize = 4;

/// The known upper bounds of wires, and the linear combinations that are known to be nonzero.
#[derive(Debug)]
pub(super) struct Facts {
    bounds: Vec<Option<BigUint>>,
    nonzero: HashSet<Lc>,
    pub(super) zero_tests: Vec<ZeroTest>,
}

/// Two products with a common factor, such as `x * result = 0` and `x * inverse = 1 - result`.
///
/// If `x` is not zero, the first product allows one value for the result. If `x` is zero, the
/// second allows one. So the result has one of two values, whatever is known about `x`.
#[derive(Debug)]
pub(super) struct ZeroTest {
    pub(super) result: u32,
    pub(super) inverse: Option<u32>,
    pub(super) relations: [u32; 2],
    /// The greater of the result's two values.
    bound: Fr,
}

fn zero_tests(system: &System) -> Vec<ZeroTest> {
    let root = |lc: &Lc| match *lc.as_slice() {
        [(wire, _)] if wire != 0 => Some((wire, Fr::zero())),
        [(0, offset), (wire, k)] => Some((wire, -offset * inverse(k))),
        _ => None,
    };
    let test = |first: u32, x: &Lc, other: &Lc| {
        let (result, if_not_zero) = root(other)?;
        system.relations_of(result).find_map(|(second, relation)| {
            let (a, b, c) = relation.parts();
            let (_, if_zero) = root(c).filter(|(wire, _)| *wire == result)?;
            let hint = ratio(a, x).map(|_| b).or_else(|| ratio(b, x).map(|_| a))?;
            Some(ZeroTest {
                result,
                inverse: root(hint).map(|(wire, _)| wire),
                relations: [first, second],
                bound: if_zero.max(if_not_zero),
            })
        })
    };
    let relations = (0..).zip(&system.relations);
    let tests = relations.filter_map(|(index, relation)| match relation {
        Relation::Product { a, b, c } if c.is_empty() => {
            test(index, a, b).or_else(|| test(index, b, a))
        }
        _ => None,
    });
    tests.collect()
}

impl Facts {
    /// Derives upper bounds and nonzero linear combinations from the constraints and from `given`.
    /// `given` contains the bounds of wires that the verifier enforces.
    pub(super) fn new(system: &System, given: impl Iterator<Item = (u32, BigUint)>) -> Self {
        let mut facts = Self {
            bounds: vec![None; system.wires as usize],
            nonzero: HashSet::new(),
            zero_tests: zero_tests(system),
        };
        for test in &facts.zero_tests {
            facts.bounds[test.result as usize] = Some(test.bound.into());
        }
        for (wire, bound) in given {
            facts.bounds[wire as usize] = Some(bound);
        }
        for relation in &system.relations {
            if let Relation::Product { a, b, c } = relation
                && constant(c).is_some_and(|c| !c.is_zero())
            {
                facts.nonzero.extend([monic(a), monic(b)]);
            }
        }
        facts.derive_bounds(system);
        facts
    }

    fn derive_bounds(&mut self, system: &System) {
        let mut unbounded: Vec<usize> = system
            .relations
            .iter()
            .map(|relation| {
                let wires = relation.wires().into_iter();
                wires
                    .filter(|(wire, _)| self.bound(*wire).is_none())
                    .count()
            })
            .collect();
        let mut queue: VecDeque<u32> = (0..)
            .zip(&system.relations)
            .map(|(index, _)| index)
            .collect();
        let mut is_queued = vec![true; system.relations.len()];
        let mut lowered = vec![0; system.wires as usize];
        while let Some(index) = queue.pop_front() {
            is_queued[index as usize] = false;
            let relation = &system.relations[index as usize];
            let found = match unbounded[index as usize] {
                0 => self.lower_bound(relation, |wire| lowered[wire as usize] < MAX_LOWERED),
                1 => self.bound_of_last(relation),
                _ => None,
            };
            let Some((wire, bound)) = found else {
                continue;
            };
            let is_new = self.bounds[wire as usize].replace(bound).is_none();
            lowered[wire as usize] += usize::from(!is_new);
            for &(user, _) in &system.uses[wire as usize] {
                unbounded[user as usize] -= usize::from(is_new);
                if !std::mem::replace(&mut is_queued[user as usize], true) {
                    queue.push_back(user);
                }
            }
        }
    }

    /// Returns a wire of a linear relation for which the bounds of the other wires give a smaller
    /// bound.
    ///
    /// Modulo r, the wire equals an integer in `low..=high`. If the difference between the two is
    /// always less than r in magnitude, they are the same integer, even if `low` is negative.
    fn lower_bound(
        &self,
        relation: &Relation,
        may_change: impl Fn(u32) -> bool,
    ) -> Option<(u32, BigUint)> {
        let Relation::Linear(lc) = relation else {
            return None;
        };
        let wires = lc.iter().map(|(wire, _)| *wire);
        let numbers = wires.filter(|wire| *wire != 0 && !self.is_bit(*wire) && may_change(*wire));
        numbers.take(MAX_LOWERED).find_map(|wire| {
            let old = BigInt::from(self.bound(wire)?.clone());
            let (low, high) = self.solved(relation, wire)?;
            let bound = high.to_biguint()?;
            (high < old && old - low < modulus()).then_some((wire, bound))
        })
    }

    /// Records linear combinations that are not zero in any witness.
    pub(super) fn add_nonzero(&mut self, combinations: &[Lc]) {
        self.nonzero.extend(combinations.iter().map(monic));
    }

    /// Returns the upper bound of the wire as an integer, or `None` if no bound is known.
    pub(super) fn bound(&self, wire: u32) -> Option<&BigUint> {
        self.bounds[wire as usize].as_ref()
    }

    /// Returns whether the wire is known to be 0 or 1.
    pub(super) fn is_bit(&self, wire: u32) -> bool {
        self.bound(wire)
            .is_some_and(|bound| *bound <= BigUint::one())
    }

    /// Returns whether the linear combination is known to be nonzero.
    pub(super) fn is_nonzero(&self, lc: &Lc) -> bool {
        if let Some(k) = constant(lc) {
            return !k.is_zero();
        }
        self.nonzero.contains(&monic(lc))
            || self.interval(lc.iter()).is_some_and(|(low, high)| {
                (low > BigInt::zero() && high < modulus())
                    || (high < BigInt::zero() && -low < modulus())
            })
    }

    /// Returns the least and the greatest sum of the terms as integers, or `None` if a wire has no
    /// bound.
    pub(super) fn interval<'a>(
        &self,
        terms: impl Iterator<Item = &'a (u32, Fr)>,
    ) -> Option<(BigInt, BigInt)> {
        let (mut low, mut high) = (BigInt::zero(), BigInt::zero());
        for &(wire, coefficient) in terms {
            let weight = signed(coefficient);
            let most = if wire == 0 {
                low += &weight;
                high += &weight;
                continue;
            } else {
                BigInt::from(self.bound(wire)?.clone()) * &weight
            };
            match weight.sign() {
                Sign::Minus => low += most,
                _ => high += most,
            }
        }
        Some((low, high))
    }

    fn bound_of_last(&self, relation: &Relation) -> Option<(u32, BigUint)> {
        let wires = relation.wires();
        let is_last = |(wire, _): &&(u32, _)| self.bound(*wire).is_none();
        let &(wire, _) = wires.iter().find(is_last)?;
        let others: Vec<u32> = wires
            .iter()
            .map(|(w, _)| *w)
            .filter(|w| *w != wire)
            .collect();
        let bound = if others.is_empty() {
            bound_of_root(relation, wire)
        } else if others.len() <= TRIED_BITS && others.iter().all(|w| self.is_bit(*w)) {
            bound_by_trying(relation, wire, &others)
        } else {
            self.bound_by_interval(relation, wire)
        }?;
        Some((wire, bound))
    }

    /// Computes the upper bound of a wire from the bounds of the other wires. Returns `None` if the
    /// wire could be negative or reach the field modulus r.
    fn bound_by_interval(&self, relation: &Relation, wire: u32) -> Option<BigUint> {
        let (low, high) = self.solved(relation, wire)?;
        (low >= BigInt::zero() && high < modulus()).then(|| high.magnitude().clone())
    }

    /// Returns the lower and upper bound of an integer that equals the wire modulo r.
    ///
    /// In the relation `a * b = c`, write `c` as `k * wire + rest`: `k` is the wire's coefficient,
    /// and `rest` is the sum of the other terms. The interval follows from `wire = (a * b -
    /// rest) / k`, evaluated over the integers.
    fn solved(&self, relation: &Relation, wire: u32) -> Option<(BigInt, BigInt)> {
        let (a, b, c) = relation.parts();
        if !coefficient(a, wire).is_zero() || !coefficient(b, wire).is_zero() {
            return None;
        }
        let k = inverse(coefficient(c, wire));
        let rest: Lc = scaled(c, -k);
        let (low, high) = self.interval(rest.iter().filter(|(w, _)| *w != wire))?;
        let (a_low, a_high) = self.interval(scaled(a, k).iter())?;
        let (b_low, b_high) = self.interval(b.iter())?;
        let products = [
            &a_low * &b_low,
            &a_low * &b_high,
            &a_high * &b_low,
            &a_high * &b_high,
        ];
        Some((low + products.iter().min()?, high + products.iter().max()?))
    }
}

/// Returns whether `low..=high` contains a multiple of the positive number `of`.
pub(super) fn has_multiple(low: &BigInt, high: &BigInt, of: &BigInt) -> bool {
    high - (high % of + of) % of >= *low
}

/// Returns the integer nearest to zero that is equal to the number modulo r.
pub(super) fn signed(number: Fr) -> BigInt {
    let plain = BigUint::from(number.into_bigint());
    if number.into_bigint() > Fr::MODULUS_MINUS_ONE_DIV_TWO {
        BigInt::from(plain) - modulus()
    } else {
        BigInt::from(plain)
    }
}

/// Returns r, the order of the scalar field.
pub(super) fn modulus() -> BigInt {
    BigInt::from(BigUint::from(Fr::MODULUS))
}

/// Returns the relation as a polynomial in one wire: its constant, linear and quadratic
/// coefficient. `at` gives the values of the other wires.
pub(super) fn polynomial(relation: &Relation, wire: u32, at: impl Fn(u32) -> Fr) -> [Fr; 3] {
    let split = |lc: &Lc| {
        let rest = lc.iter().filter(|(w, _)| *w != wire);
        let rest: Fr = rest
            .map(|&(w, x)| x * if w == 0 { Fr::one() } else { at(w) })
            .sum();
        (rest, coefficient(lc, wire))
    };
    match relation {
        Relation::Linear(lc) => {
            let (rest, x) = split(lc);
            [rest, x, Fr::zero()]
        }
        Relation::Product { a, b, c } => {
            let ((a0, a1), (b0, b1), (c0, c1)) = (split(a), split(b), split(c));
            [a0 * b0 - c0, a0 * b1 + a1 * b0 - c1, a1 * b1]
        }
    }
}

/// Returns the upper bound of a wire from a relation that contains no other wire, such as `wire =
/// 5` or `wire (wire - 1) = 0`.
fn bound_of_root(relation: &Relation, wire: u32) -> Option<BigUint> {
    greatest_root(polynomial(relation, wire, |_| Fr::zero()))
}

/// Finds the upper bound of `wire` by trying all values of `bits`, which are the relation's other
/// wires.
fn bound_by_trying(relation: &Relation, wire: u32, bits: &[u32]) -> Option<BigUint> {
    let mut bound = BigUint::zero();
    for choice in 0_u32..1 << bits.len() {
        let value = |w: u32| {
            let at = bits.iter().position(|bit| *bit == w);
            Fr::from(choice >> at.expect("the relation's other wires are bits") & 1)
        };
        match polynomial(relation, wire, value) {
            // Skip values of the bits for which the relation has no solution.
            [rest, linear, quadratic]
                if linear.is_zero() && quadratic.is_zero() && !rest.is_zero() => {}
            polynomial => bound = bound.max(greatest_root(polynomial)?),
        }
    }
    Some(bound)
}

/// Returns the greatest root of a linear polynomial, or of a quadratic one that has the root 0 or
/// 1. Otherwise returns `None`.
fn greatest_root([rest, linear, quadratic]: [Fr; 3]) -> Option<BigUint> {
    let root = match quadratic.inverse() {
        None => -rest * linear.inverse()?,
        Some(k) if rest.is_zero() => -linear * k,
        Some(k) if (rest + linear + quadratic).is_zero() => (rest * k).max(Fr::one()),
        Some(_) => return None,
    };
    Some(root.into_bigint().into())
}
