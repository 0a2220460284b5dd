//! Linear combinations of wires, and their arithmetic.

use std::borrow::Borrow;
use std::ops::{Add, Deref, Mul, Neg, Sub};

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::inverse;

/// A sum of terms `(wire, coefficient)`. Wire 0 is the constant 1.
///
/// The wires ascend, each occurs once, and no coefficient is zero, so equal sums compare as equal.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinearCombination {
    terms: Vec<(u32, Fr)>,
}

impl LinearCombination {
    /// Returns the empty sum, which is zero.
    #[must_use]
    pub const fn new() -> Self {
        Self { terms: Vec::new() }
    }

    /// Returns one wire with the coefficient 1.
    #[must_use]
    pub fn wire(wire: u32) -> Self {
        let terms = vec![(wire, Fr::ONE)];
        Self { terms }
    }

    /// Returns a sum that has this value in every witness.
    pub fn constant(value: impl Into<Fr>) -> Self {
        Self::wire(0) * value.into()
    }

    /// Returns the sum of the parts, each multiplied by its weight.
    pub fn weighted<'a>(parts: impl IntoIterator<Item = (Fr, &'a Self)>) -> Self {
        let mut terms = Vec::new();
        for (weight, part) in parts {
            if weight == Fr::ONE {
                terms.extend_from_slice(part);
            } else {
                terms.extend(part.iter().map(|&(wire, k)| (wire, weight * k)));
            }
        }
        Self::merged(terms)
    }

    /// Returns the sum of the parts.
    pub fn total<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        Self::weighted(parts.into_iter().map(|part| (Fr::ONE, part)))
    }

    /// Returns `1 - self`.
    #[must_use]
    pub fn complement(&self) -> Self {
        Self::constant(Fr::ONE) - self
    }

    /// Returns the value of the sum, or `None` if it depends on the witness.
    #[must_use]
    pub fn as_constant(&self) -> Option<Fr> {
        match self.terms[..] {
            [] => Some(Fr::zero()),
            [(0, value)] => Some(value),
            _ => None,
        }
    }

    /// Returns the wires of the terms, including wire 0 if there is a constant.
    pub fn wires(&self) -> impl ExactSizeIterator<Item = u32> {
        self.iter().map(|(wire, _)| *wire)
    }

    /// Returns the value of the sum in a witness.
    ///
    /// # Panics
    ///
    /// If the witness has no value for one of the wires.
    #[must_use]
    pub fn evaluate(&self, witness: &[Fr]) -> Fr {
        self.iter()
            .map(|&(wire, k)| k * witness[wire as usize])
            .sum()
    }

    pub(crate) fn as_slice(&self) -> &[(u32, Fr)] {
        &self.terms
    }

    /// Returns the coefficient of a wire, or zero if the sum does not contain the wire.
    pub(crate) fn coefficient(&self, wire: u32) -> Fr {
        let Ok(index) = self.binary_search_by_key(&wire, |(wire, _)| *wire) else {
            return Fr::zero();
        };
        let (_, coefficient) = self.terms[index];
        coefficient
    }

    /// Returns the coefficient of the first term, which may be the constant. The sum must not be
    /// empty.
    pub(crate) fn leading_coefficient(&self) -> Fr {
        let (_, coefficient) = self.terms[0];
        coefficient
    }

    /// Returns the two wires, the lower one first, if `self = 0` says that they are equal.
    pub(crate) fn equal_wires(&self) -> Option<[u32; 2]> {
        match self.terms[..] {
            [(low, k), (high, l)] if low != 0 && k == -l => Some([low, high]),
            _ => None,
        }
    }

    /// Returns the sum divided by the coefficient of its first wire. The constant does not count as
    /// a wire.
    pub(crate) fn monic(&self) -> Self {
        let first = self.iter().find(|(wire, _)| *wire != 0).or(self.first());
        first.map_or_else(Self::new, |(_, k)| self * inverse(*k))
    }

    /// Returns the number `k`, which is not zero, for which `self = k * other`.
    pub(crate) fn ratio_to(&self, other: &Self) -> Option<Fr> {
        if self.is_empty() || !self.wires().eq(other.wires()) {
            return None;
        }
        let k = self.leading_coefficient() * inverse(other.leading_coefficient());
        (*self == other * k).then_some(k)
    }

    /// Returns a sum without `wire` that equals `self` whenever `relation` is zero. `relation` must
    /// contain the wire.
    pub(crate) fn eliminated(&self, wire: u32, relation: &Self) -> Self {
        let k = self.coefficient(wire) * inverse(relation.coefficient(wire));
        self - relation * k
    }

    /// Appends a term. Its wire must be above all others, and its coefficient must not be zero.
    pub(crate) fn push(&mut self, term: (u32, Fr)) {
        self.terms.push(term);
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&(u32, Fr)) -> bool) {
        self.terms.retain(keep);
    }

    /// Adds up terms in any order.
    fn merged(mut terms: Vec<(u32, Fr)>) -> Self {
        terms.sort_by_key(|(wire, _)| *wire);
        terms.dedup_by(|(wire, k), (kept_wire, total)| {
            let same = wire == kept_wire;
            if same {
                *total += *k;
            }
            same
        });
        terms.retain(|(_, k)| !k.is_zero());
        Self { terms }
    }
}

impl Deref for LinearCombination {
    type Target = [(u32, Fr)];

    fn deref(&self) -> &Self::Target {
        &self.terms
    }
}

impl FromIterator<(u32, Fr)> for LinearCombination {
    fn from_iter<I: IntoIterator<Item = (u32, Fr)>>(terms: I) -> Self {
        Self::merged(Vec::from_iter(terms))
    }
}

impl IntoIterator for LinearCombination {
    type Item = (u32, Fr);
    type IntoIter = std::vec::IntoIter<(u32, Fr)>;

    fn into_iter(self) -> Self::IntoIter {
        self.terms.into_iter()
    }
}

impl<'a> IntoIterator for &'a LinearCombination {
    type Item = &'a (u32, Fr);
    type IntoIter = std::slice::Iter<'a, (u32, Fr)>;

    fn into_iter(self) -> Self::IntoIter {
        self.terms.iter()
    }
}

impl<R: Borrow<LinearCombination>> Add<R> for &LinearCombination {
    type Output = LinearCombination;

    fn add(self, other: R) -> LinearCombination {
        self.iter().chain(other.borrow()).copied().collect()
    }
}

impl<R: Borrow<Self>> Add<R> for LinearCombination {
    type Output = Self;

    fn add(mut self, other: R) -> Self {
        self.terms.extend(other.borrow());
        Self::merged(self.terms)
    }
}

impl<R: Borrow<LinearCombination>> Sub<R> for &LinearCombination {
    type Output = LinearCombination;

    fn sub(self, other: R) -> LinearCombination {
        let negated = other.borrow().iter().map(|&(wire, k)| (wire, -k));
        self.iter().copied().chain(negated).collect()
    }
}

impl<R: Borrow<Self>> Sub<R> for LinearCombination {
    type Output = Self;

    fn sub(mut self, other: R) -> Self {
        let negated = other.borrow().iter().map(|&(wire, k)| (wire, -k));
        self.terms.extend(negated);
        Self::merged(self.terms)
    }
}

impl Mul<Fr> for &LinearCombination {
    type Output = LinearCombination;

    fn mul(self, factor: Fr) -> LinearCombination {
        if factor.is_zero() {
            return LinearCombination::new();
        }
        self.clone() * factor
    }
}

impl Mul<Fr> for LinearCombination {
    type Output = Self;

    fn mul(mut self, factor: Fr) -> Self {
        if factor.is_zero() {
            self.terms.clear();
        } else if factor != Fr::ONE {
            for (_, k) in &mut self.terms {
                *k *= factor;
            }
        }
        self
    }
}

impl Neg for LinearCombination {
    type Output = Self;

    fn neg(self) -> Self {
        self * -Fr::ONE
    }
}
