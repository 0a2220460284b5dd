//! Ranges of wires, and arithmetic on them. A range may contain negative numbers: a wire that fits
//! into 8 bits after 128 was added has the range `-128..=127`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use ark_bn254::Fr;
use ark_ff::{One, PrimeField, Zero};
use num_bigint::{BigInt, BigUint, Sign};

/// The order r of the scalar field.
pub(crate) static MODULUS: LazyLock<BigInt> = LazyLock::new(|| BigUint::from(Fr::MODULUS).into());

/// Largest number of results of [`Ranges::usual_bases`].
const MAX_BASES: usize = 3;

/// The field elements that equal an integer in `low..=high` modulo r.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Range {
    pub(crate) low: BigInt,
    pub(crate) high: BigInt,
}

impl Range {
    /// Returns a range that contains the values, or `None` if there are none.
    pub(crate) fn covering(values: &[Fr]) -> Option<Self> {
        Some(Self {
            low: values.iter().copied().map(signed).min()?,
            high: values.iter().copied().map(signed).max()?,
        })
    }

    pub(crate) fn width(&self) -> BigInt {
        &self.high - &self.low
    }

    pub(crate) fn is_bit(&self) -> bool {
        self.low.sign() != Sign::Minus && (self.high.is_one() || self.high.is_zero())
    }

    pub(crate) fn ends(&self) -> [Fr; 2] {
        [element(&self.low), element(&self.high)]
    }

    pub(crate) fn contains(&self, value: Fr) -> bool {
        if self.low.is_zero() && self.high.is_one() {
            return value.is_zero() || value.is_one();
        }
        reduced(&(signed(value) - &self.low)) <= self.width()
    }

    /// Returns whether the two ranges have a common element.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let low = &self.low - &other.high;
        let high = &self.high - &other.low;
        has_multiple(&low, &high, &MODULUS)
    }

    /// Returns the same elements with `low` nearest to zero, or `None` for the whole field.
    pub(crate) fn normalised(self) -> Option<Self> {
        let width = self.width();
        let low = match self.low.bits() {
            // Such a number is below r / 2 in magnitude, so it is already nearest to zero.
            ..=250 => self.low,
            _ => signed(element(&self.low)),
        };
        let high = &low + &width;
        (width + 1 < *MODULUS).then_some(Self { low, high })
    }

    /// Returns a smaller range that contains all elements that are also in `other`.
    pub(crate) fn narrowed(&self, other: Self) -> Option<Self> {
        // Of all copies of `other` that are shifted by a multiple of r, this is the last one that
        // begins in or before `self`.
        let low = &self.high - reduced(&(&self.high - &other.low));
        let high = &low + other.width();

        // If the copy before it overlaps `self` too, the intersection is not one interval.
        let is_only_overlap = high >= self.low && &high - &*MODULUS < self.low;
        let new = if is_only_overlap {
            Self {
                low: low.max(self.low.clone()),
                high: high.min(self.high.clone()),
            }
        } else {
            other.normalised()?
        };
        (new.width() < self.width()).then_some(new)
    }
}

/// The range of each wire that has one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Ranges(pub(crate) Vec<Option<Range>>);

impl Ranges {
    pub(crate) fn get(&self, wire: u32) -> Option<&Range> {
        self.0.get(wire as usize)?.as_ref()
    }

    pub(crate) fn set(&mut self, wire: u32, range: Option<Range>) {
        self.0[wire as usize] = range;
    }

    /// Returns whether the wire is known to be 0 or 1.
    pub(crate) fn is_bit(&self, wire: u32) -> bool {
        self.get(wire).is_some_and(Range::is_bit)
    }

    /// Returns the least and the greatest sum of the terms as integers, or `None` if a wire has no
    /// range.
    pub(crate) fn interval(&self, terms: &[(u32, Fr)]) -> Option<Range> {
        if terms.iter().any(|(w, _)| *w != 0 && self.get(*w).is_none()) {
            return None;
        }

        let mut low = BigInt::zero();
        let mut high = BigInt::zero();
        for &(wire, coefficient) in terms {
            let weight = signed(coefficient);
            let (least, most) = match self.get(wire).filter(|_| wire != 0) {
                None => (weight.clone(), weight),
                Some(range) if weight.sign() == Sign::Minus => {
                    (&range.high * &weight, &range.low * weight)
                }
                Some(range) => (&range.low * &weight, &range.high * weight),
            };
            low += least;
            high += most;
        }
        Some(Range { low, high })
    }

    /// Returns the most frequent powers of two from 4 on that are the size of a range from 0.
    pub(crate) fn usual_bases(&self) -> Vec<Fr> {
        let mut counts: BTreeMap<BigInt, usize> = BTreeMap::new();
        for range in self.0.iter().flatten() {
            // `high + 1` is a power of two if all bits of `high` are ones.
            if range.low.is_zero()
                && !range.is_bit()
                && range.high.magnitude().count_ones() == range.high.bits()
            {
                *counts.entry(&range.high + 1).or_default() += 1;
            }
        }

        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        counts
            .iter()
            .take(MAX_BASES)
            .map(|(base, _)| element(base))
            .collect()
    }

    /// If `total` is the least or the greatest sum of the terms, returns the values of their wires.
    pub(crate) fn at_extreme(&self, terms: &[(u32, Fr)], total: Fr) -> Option<Vec<(u32, Fr)>> {
        let interval = self.interval(terms).filter(|sum| sum.width() < *MODULUS)?;
        let end = interval.ends().iter().position(|end| *end == total)?;
        let value = |&(wire, k): &(u32, Fr)| {
            // A wire with a negative weight is at the opposite end of its own range.
            let is_negative = signed(k).sign() == Sign::Minus;
            Some((wire, self.get(wire)?.ends()[end ^ usize::from(is_negative)]))
        };
        terms.iter().map(value).collect()
    }

    /// Returns whether the ranges show that the sum of the terms is never zero.
    pub(crate) fn excludes_zero(&self, terms: &[(u32, Fr)]) -> bool {
        let interval = self.interval(terms);
        interval.is_some_and(|range| !range.contains(Fr::zero()))
    }
}

/// Returns whether `low..=high` contains a multiple of the positive number `step`.
pub(crate) fn has_multiple(low: &BigInt, high: &BigInt, step: &BigInt) -> bool {
    // Round `high` down to a multiple. A single `%` would round negative numbers up.
    high - (high % step + step) % step >= *low
}

/// Returns the integer nearest to zero that is equal to the number modulo r.
pub(crate) fn signed(number: Fr) -> BigInt {
    let plain = number.into_bigint();
    if plain > Fr::MODULUS_MINUS_ONE_DIV_TWO {
        -BigInt::from(BigUint::from(-number))
    } else {
        BigUint::from(plain).into()
    }
}

/// Returns the integer in `0..r` that is equal to the number modulo r.
pub(crate) fn reduced(number: &BigInt) -> BigInt {
    let rest = number % &*MODULUS;
    match rest.sign() {
        Sign::Minus => rest + &*MODULUS,
        _ => rest,
    }
}

/// Returns the integer modulo r.
pub(crate) fn element(number: &BigInt) -> Fr {
    // Most numbers are bits, and need no division.
    if number.is_zero() {
        return Fr::zero();
    }
    if number.is_one() {
        return Fr::one();
    }

    let (_, magnitude) = reduced(number).into_parts();
    Fr::from(magnitude)
}
