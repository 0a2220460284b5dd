//! Comparisons of bits with a constant by a sum, as in circomlib's `CompConstant` and `AliasCheck`.
//!
//! Each pair of bits contributes a *part* to a sum: 0 if it equals the constant's pair, `2^i` if it
//! is less, and `2^128 - 2^i` if it is greater. The sum is split into bits, and bit 127 must be 0.
//! The audit does not rely on these details. It uses this rule:
//!
//! Take a linear equation in which each wire has a truth table ([`crate::system::tables`]). If the
//! magnitudes of its terms add up to less than the field modulus r, the equation holds for
//! integers, and therefore modulo every number. Replace each term by its residue nearest to zero.
//! If the interval of the possible sums contains no multiple of that number, the equation has no
//! solution.

use std::collections::{BTreeSet, HashMap};

use ark_bn254::Fr;
use ark_ff::Zero;
use num_bigint::BigInt;

use crate::LinearCombination;
use crate::system::ranges::{MODULUS, has_multiple, signed};
use crate::system::tables::{Table, Tables};
use crate::system::{System, inverse};

/// Largest number of moduli that are tried for one equation.
const MAX_MODULI: usize = 4;

/// An equation that holds in every witness: the sum of the terms is a multiple of `modulus`.
pub(crate) struct Congruence {
    terms: Vec<Table<BigInt>>,
    modulus: BigInt,
}

impl Congruence {
    /// Returns whether the congruence has no solution in which the bits have the given values.
    pub(crate) fn excludes(&self, values: &HashMap<u32, Fr>) -> bool {
        let mut low = BigInt::zero();
        let mut high = BigInt::zero();
        for Table { bits, rows } in &self.terms {
            let mut known_mask = 0;
            let mut known_ones = 0;
            for (at, bit) in bits.iter().enumerate() {
                if let Some(value) = values.get(bit) {
                    known_mask |= 1 << at;
                    known_ones |= usize::from(!value.is_zero()) << at;
                }
            }

            // The index of a row holds the values of the bits. Keep the rows that agree with
            // `values`.
            let possible = rows.iter().enumerate();
            let possible = possible.filter(|(row, _)| row & known_mask == known_ones);
            let possible = possible.map(|(_, value)| value);
            low += possible.clone().min().expect("one row has these bits");
            high += possible.max().expect("one row has these bits");
        }
        !has_multiple(&low, &high, &self.modulus)
    }
}

/// A term for each wire of an equation that holds for integers.
pub(crate) struct Equation(Vec<Table<BigInt>>);

/// Returns the equations with sums of parts that are functions of `bits`.
pub(crate) fn equations(system: &System, tables: &Tables, bits: &[u32]) -> Vec<Equation> {
    let bits: BTreeSet<u32> = bits.iter().copied().collect();
    let is_part = |wire: u32| {
        let is_of_bits = |table: &Table<Fr>| table.bits.iter().any(|bit| bits.contains(bit));
        !bits.contains(&wire) && tables.get(wire).is_some_and(is_of_bits)
    };
    // Go from the bits to their parts, and from the parts to their sums. The limit of the length
    // skips the decomposition itself.
    let relations = bits.iter().flat_map(|bit| system.relations_of(*bit));
    let neighbours = relations.filter(|(_, relation)| relation.parts().c.len() < bits.len());
    let neighbours = neighbours.flat_map(|(_, relation)| relation.parts().c);
    let parts: BTreeSet<u32> = neighbours.map(|(wire, _)| *wire).collect();
    let parts = parts.into_iter().filter(|wire| is_part(*wire));
    let sums: BTreeSet<&LinearCombination> =
        parts.flat_map(|w| system.linear_relations_of(w)).collect();

    let mut found = Vec::new();
    for sum in sums {
        // The total of the parts may be a wire of its own, which another relation splits into bits.
        let equations = match sum.iter().find(|(wire, _)| tables.get(*wire).is_none()) {
            None => vec![sum.clone()],
            Some(&(total, _)) => {
                let others = system.linear_relations_of(total);
                others.map(|lc| sum.eliminated(total, lc)).collect()
            }
        };
        for equation in equations {
            let unit = equation.iter().find(|(wire, _)| is_part(*wire));
            let terms = unit.and_then(|(_, unit)| integer_terms(tables, &equation, *unit));
            found.extend(terms.map(Equation));
        }
    }
    found
}

/// Returns the terms of the equation, divided by `unit`, as integers. Returns `None` unless their
/// sum is always between -r and r.
fn integer_terms(
    tables: &Tables,
    equation: &LinearCombination,
    unit: Fr,
) -> Option<Vec<Table<BigInt>>> {
    let scale = inverse(unit);
    let term = |&(wire, k): &(u32, Fr)| {
        let Table { bits, rows } = tables.get(wire)?;
        let rows = rows.iter().map(|value| signed(k * scale * value)).collect();
        let bits = bits.clone();
        Some(Table { bits, rows })
    };
    let terms: Vec<Table<BigInt>> = equation.iter().map(term).collect::<Option<_>>()?;

    let largest = terms
        .iter()
        .filter_map(|term| term.rows.iter().map(BigInt::magnitude).max());
    (BigInt::from(largest.sum::<num_bigint::BigUint>()) < *MODULUS).then_some(terms)
}

impl Equation {
    /// Returns each bit that is a term of its own, with the exponent of the power of two in its
    /// weight.
    pub(crate) fn bits(&self) -> impl Iterator<Item = (u32, u64)> {
        self.0.iter().filter_map(|term| match term.rows.as_slice() {
            [zero, weight] if zero.is_zero() => Some((term.bits[0], weight.trailing_zeros()?)),
            _ => None,
        })
    }

    /// Returns a congruence for each bit that a constraint has fixed: the weight `2^(i - 1)`
    /// occurs, and `2^i` does not.
    pub(crate) fn at_fixed_bits(&self) -> Vec<Congruence> {
        let weights: BTreeSet<u64> = self.bits().map(|(_, exponent)| exponent).collect();
        let fixed = weights
            .iter()
            .map(|i| i + 1)
            .filter(|i| !weights.contains(i));
        fixed.take(MAX_MODULI).map(|i| self.up_to(i)).collect()
    }

    /// Returns the equation modulo `2^(exponent + 1)`.
    pub(crate) fn up_to(&self, exponent: u64) -> Congruence {
        let half = BigInt::from(1) << exponent;
        let modulus: BigInt = &half * 2;
        let mask = &modulus - 1;
        // The residue in `-half..half`.
        let nearest = |value: &BigInt| ((value + &half) & &mask) - &half;
        let reduce = |term: &Table<BigInt>| Table {
            bits: term.bits.clone(),
            rows: term.rows.iter().map(nearest).collect(),
        };
        let terms = self.0.iter().map(reduce).collect();
        Congruence { terms, modulus }
    }
}
