//! Sums of bounded wires: digits of a number, and selectors of which exactly one is set.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::LazyLock;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, Zero};
use num_bigint::{BigInt, Sign};

use super::Unique;
use crate::LinearCombination;
use crate::system::facts::Facts;
use crate::system::ranges::{MODULUS, Ranges, element, reduced, signed};
use crate::system::{Relation, System, inverse};

/// Maximum number of candidates to try for the weight of the lowest digit.
const MAX_UNITS: usize = 8;

/// Largest number of wires in a sum that [`are_exclusive`] examines. The limit keeps the time of an
/// audit linear.
const MAX_EXCLUSIVE: usize = 256;

/// Maps `2^i` and `-2^i` in the field to these integers, also above r.
static POWERS: LazyLock<HashMap<Fr, BigInt>> = LazyLock::new(|| {
    let powers = std::iter::successors(Some(Fr::ONE), |k| Some(k.double())).zip(0..1024);
    let both = |(k, i): (Fr, u32)| [(k, BigInt::from(1) << i), (-k, BigInt::from(-1) << i)];
    powers.flat_map(both).collect()
});

/// A sum of wires with ranges, in which different values give different integers, such as the bits
/// of a number.
///
/// That is the case if each weight is greater than the span of all terms with smaller weights. The
/// *digit* of a wire is its distance from the end of its range at which its term is least.
#[derive(Debug)]
pub(crate) struct Digits {
    /// The factor that turns the coefficients into the weights.
    scale: Fr,
    /// Ascending by the magnitude of the weight.
    places: Vec<Digit>,
    /// The difference between the greatest and the least sum.
    span: BigInt,
}

/// One term of [`Digits`].
#[derive(Debug)]
struct Digit {
    wire: u32,
    weight: BigInt,
    /// The value of the wire for the digit 0.
    start: BigInt,
    largest_digit: BigInt,
}

impl Digits {
    /// Returns the terms as digits, or `None` if they are not.
    pub(crate) fn new(terms: &LinearCombination, ranges: &Ranges) -> Option<Self> {
        if terms.is_empty() || terms.iter().any(|(wire, _)| ranges.get(*wire).is_none()) {
            return None;
        }

        // Two digits cannot have weights of the same magnitude.
        let weights: HashSet<Fr> = terms.iter().flat_map(|(_, k)| [*k, -*k]).collect();
        if weights.len() < 2 * terms.len() {
            return None;
        }

        // If no scale makes the digits unique, the result is the candidate with the least span.
        let mut wide = Self::scaled(terms, ranges, Fr::ONE);
        if wide.as_ref().is_some_and(Self::are_unique) {
            return wide;
        }

        // The lowest digit can have any coefficient that is not twice another one.
        let doubled: HashSet<Fr> = weights.iter().map(Fr::double).collect();
        let lowest = terms.iter().filter(|(_, k)| !doubled.contains(k));
        for (_, unit) in lowest.take(MAX_UNITS) {
            match Self::scaled(terms, ranges, inverse(*unit)) {
                Some(digits) if digits.are_unique() => return Some(digits),
                other => {
                    wide = wide
                        .into_iter()
                        .chain(other)
                        .min_by_key(|digits| digits.span.bits());
                }
            }
        }
        wide
    }

    fn scaled(terms: &LinearCombination, ranges: &Ranges, scale: Fr) -> Option<Self> {
        let place = |&(wire, k): &(u32, Fr)| {
            let range = ranges.get(wire)?;
            let k = k * scale;
            let weight = POWERS.get(&k).cloned().unwrap_or_else(|| signed(k));
            let is_negative = weight.sign() == Sign::Minus;
            Some(Digit {
                wire,
                start: if is_negative { &range.high } else { &range.low }.clone(),
                weight,
                largest_digit: range.width(),
            })
        };
        let mut places: Vec<Digit> = terms.iter().map(place).collect::<Option<_>>()?;
        places.sort_by(|x, y| x.weight.magnitude().cmp(y.weight.magnitude()));

        let mut span = BigInt::zero();
        for place in &places {
            let step = place.step();
            if step <= span {
                return None;
            }
            span += step * &place.largest_digit;
        }

        Some(Self {
            scale,
            places,
            span,
        })
    }

    /// Returns whether the sum in the field determines the value of each wire.
    pub(crate) fn are_unique(&self) -> bool {
        self.span < *MODULUS
    }

    /// Returns the wires, the lowest digit first.
    pub(crate) fn wires(&self) -> impl DoubleEndedIterator<Item = u32> {
        self.places.iter().map(|place| place.wire)
    }

    /// Returns values of the wires for which the terms add up to `total` in the field. Of all such
    /// integers, it tries only the one that is `wraps` times r above the least.
    pub(crate) fn decompose(&self, total: Fr, wraps: u8) -> Option<Vec<(u32, Fr)>> {
        let least: BigInt = self
            .places
            .iter()
            .map(|place| &place.weight * &place.start)
            .sum();
        let mut rest = reduced(&(signed(total * self.scale) - least)) + &*MODULUS * wraps;

        // Each weight exceeds the span of all lower terms, so a division gives the only possible
        // digit.
        let mut values = Vec::with_capacity(self.places.len());
        for place in self.places.iter().rev() {
            let step = place.step();
            let digit = &rest / &step;
            if digit > place.largest_digit {
                return None;
            }
            rest -= &digit * step;
            let value = match place.weight.sign() {
                Sign::Minus => &place.start - digit,
                _ => &place.start + digit,
            };
            values.push((place.wire, element(&value)));
        }
        rest.is_zero().then_some(values)
    }
}

impl Digit {
    fn step(&self) -> BigInt {
        self.weight.magnitude().clone().into()
    }
}

/// Bits of which exactly one is 1: a constraint says that their sum is 1.
#[derive(Debug)]
pub(crate) struct OneHot {
    bits: Vec<u32>,
}

/// Returns the groups of at least two bits that add up to one, and contain the wire.
pub(crate) fn one_hot(system: &System, facts: &Facts, wire: u32) -> Vec<OneHot> {
    let groups = system.linear_relations_of(wire).filter_map(|lc| {
        let bits = sum_to_one(lc)?;
        bits.iter()
            .all(|bit| facts.is_bit(*bit))
            .then_some(OneHot { bits })
    });
    groups.collect()
}

/// Returns the wires of `x + y + ... = 1`, if there are at least two.
pub(crate) fn sum_to_one(lc: &LinearCombination) -> Option<Vec<u32>> {
    let (&(first, minus_one), terms) = lc.split_first()?;
    let is_sum = first == 0 && terms.len() > 1 && terms.iter().all(|(_, k)| *k == -minus_one);
    is_sum.then(|| terms.iter().map(|(wire, _)| *wire).collect())
}

impl OneHot {
    /// Returns whether a known sum of `terms` determines which of these bits is 1. This holds if
    /// all bits that are not yet known have different weights in the sum. A bit that the sum
    /// does not contain has the weight 0.
    pub(crate) fn decides(&self, terms: &LinearCombination, unique: &Unique) -> bool {
        if !terms.iter().all(|(wire, _)| self.bits.contains(wire)) {
            return false;
        }
        let open = self.bits.iter().filter(|bit| !unique.is_known(**bit));
        let mut weights: Vec<Fr> = open.map(|bit| terms.coefficient(*bit)).collect();
        weights.sort();
        weights.windows(2).all(|pair| pair[0] != pair[1])
    }
}

/// Returns whether at most one of the terms can be nonzero, and known wires select which. The sum
/// then determines all terms.
///
/// Each wire `x` has a constraint `x (s - k) = 0`. The known sum `s` is the same for all wires, and
/// the constant `k` is different for each wire, as in the decoder of an index.
pub(crate) fn are_exclusive(terms: &LinearCombination, system: &System, unique: &Unique) -> bool {
    let mut keys = terms
        .iter()
        .map(|(wire, _)| zero_unless(*wire, system, unique));
    let Some(Some((sum, first))) = keys.next() else {
        return false;
    };

    let mut constants = BTreeSet::from([first]);
    terms.len() <= MAX_EXCLUSIVE
        && keys.all(|key| key.is_some_and(|(other, k)| other == sum && constants.insert(k)))
}

/// Finds a constraint `wire * (sum - constant) = 0` with a known sum, and returns the sum and the
/// constant. The wire is zero unless the sum equals the constant.
fn zero_unless(wire: u32, system: &System, unique: &Unique) -> Option<(LinearCombination, Fr)> {
    let uses = system.uses[wire as usize].iter();
    let factors = uses.filter_map(|(index, _)| match &system.relations[*index as usize] {
        Relation::Product { a, b, c } if c.is_empty() => match (a.as_slice(), b.as_slice()) {
            ([(w, _)], _) if *w == wire => Some(b),
            (_, [(w, _)]) if *w == wire => Some(a),
            _ => None,
        },
        _ => None,
    });
    let mut known = factors.filter(|lc| lc.iter().all(|(wire, _)| unique.is_known(*wire)));

    let mut sum = known.next()?.monic();
    let constant = sum.coefficient(0);
    sum.retain(|(wire, _)| *wire != 0);
    Some((sum, constant))
}
