//! Truth tables of wires that are functions of a few bits, such as the output of a multiplexer with
//! constant inputs.
//!
//! A wire with the constraint `x (x - 1) = 0` has the table 0, 1. If all wires of a relation but
//! one have tables, and that wire is not inside a factor, the relation gives its value for each
//! row. So in every witness, a wire has the value in the row that the bits select.

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::facts::Facts;
use super::{Relation, RelationParts, System, inverse};
use crate::LinearCombination;

/// Largest number of bits of a table. A window of a Pedersen hash has four.
const MAX_BITS: usize = 4;

/// A truth table: one row for each combination of the values of some bits.
#[derive(Debug, Clone)]
pub(crate) struct Table<T> {
    /// The wires of the bits, ascending. Bit `i` of a row's index is the value of `bits[i]`.
    pub(crate) bits: Vec<u32>,
    pub(crate) rows: Vec<T>,
}

impl<T> Table<T> {
    /// Returns the entry for a row of a table over `bits`, which must include this table's bits.
    pub(crate) fn at(&self, bits: &[u32], row: usize) -> &T {
        // Pick this table's bits out of `row`, and pack them into an index.
        let own = bits.iter().enumerate();
        let own = own.filter(|(_, bit)| self.bits.contains(bit)).enumerate();
        let index: usize = own.map(|(to, (from, _))| (row >> from & 1) << to).sum();
        &self.rows[index]
    }
}

/// The table of each wire that has one.
#[derive(Debug)]
pub(crate) struct Tables(Vec<Option<Table<Fr>>>);

impl Tables {
    pub(crate) fn new(system: &System, facts: &Facts) -> Self {
        let mut tables = Self(vec![None; system.wires as usize]);
        tables.0[0] = Some(Table {
            bits: Vec::new(),
            rows: vec![Fr::ONE],
        });

        let mut without_table = Vec::new();
        let mut found = Vec::new();
        for relation in &system.relations {
            let wires = relation.wires();
            without_table.push(wires.len());
            match (relation, wires.as_slice()) {
                (Relation::Product { .. }, &[(bit, _)]) if facts.is_bit(bit) => {
                    let bits = vec![bit];
                    let rows = vec![Fr::zero(), Fr::ONE];
                    found.push((bit, Table { bits, rows }));
                }
                (_, [_]) => found.extend(tables.derive_last(relation)),
                _ => {}
            }
        }

        // Work in rounds, so that each of the bits above gets its own table.
        while !found.is_empty() {
            let mut ready = Vec::new();
            for (wire, table) in found {
                if tables.get(wire).is_some() {
                    continue;
                }
                tables.0[wire as usize] = Some(table);
                for (index, relation) in system.relations_of(wire) {
                    without_table[index as usize] -= 1;
                    if without_table[index as usize] == 1 {
                        ready.push(relation);
                    }
                }
            }
            let last = |relation| tables.derive_last(relation);
            found = ready.into_iter().filter_map(last).collect();
        }
        tables
    }

    pub(crate) fn get(&self, wire: u32) -> Option<&Table<Fr>> {
        self.0[wire as usize].as_ref()
    }

    /// Returns the common table of several linear combinations, or `None` if a wire has no table or
    /// there are too many bits.
    pub(crate) fn joint<const N: usize>(
        &self,
        combinations: [&LinearCombination; N],
    ) -> Option<Table<[Fr; N]>> {
        let mut bits = Vec::new();
        for (wire, _) in combinations.into_iter().flatten() {
            bits.extend(&self.get(*wire)?.bits);
            bits.sort_unstable();
            bits.dedup();
            if bits.len() > MAX_BITS {
                return None;
            }
        }

        let value = |lc: &LinearCombination, row| -> Fr {
            let term = |&(wire, k): &(u32, Fr)| Some(k * self.get(wire)?.at(&bits, row));
            lc.iter().filter_map(term).sum()
        };
        let rows = (0..1 << bits.len()).map(|row| combinations.map(|lc| value(lc, row)));
        let rows = rows.collect();
        Some(Table { bits, rows })
    }

    /// Returns the table of the only wire of the relation that has none yet.
    fn derive_last(&self, relation: &Relation) -> Option<(u32, Table<Fr>)> {
        let RelationParts { a, b, c } = relation.parts();
        let &(wire, _) = c.iter().find(|(wire, _)| self.get(*wire).is_none())?;
        let rest = c.iter().filter(|(other, _)| *other != wire).copied();
        let Table { bits, rows } = self.joint([a, b, &rest.collect()])?;
        let k = inverse(c.coefficient(wire));
        let rows = rows.iter().map(|[a, b, rest]| (*a * b - rest) * k);
        let rows = rows.collect();
        Some((wire, Table { bits, rows }))
    }
}
