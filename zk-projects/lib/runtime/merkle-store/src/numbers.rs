//! Sets of field elements in a storage engine.

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use storage::{Direction, Engine, KeyRange, Reader};

use crate::{StoreError, Transaction, claim};

/// A set of numbers, such as used nullifiers.
#[derive(Debug, Clone)]
pub struct NullifierSet {
    prefix: Vec<u8>,
}

impl NullifierSet {
    /// Returns the set whose keys begin with `name`.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self {
            prefix: format!("{name}/").into_bytes(),
        }
    }

    fn key(&self, number: Fr) -> Vec<u8> {
        [&self.prefix[..], &number_bytes(number)].concat()
    }

    /// Returns whether a number is in the set.
    ///
    /// # Errors
    ///
    /// If the engine fails.
    pub fn contains(&self, reader: &impl Reader, number: Fr) -> Result<bool, StoreError> {
        Ok(claim::count(reader, &self.key(number))? > 0)
    }

    /// Returns all numbers of the set in ascending order. Ignores keys that contain no number.
    ///
    /// # Errors
    ///
    /// If the engine fails.
    pub fn all(&self, reader: &impl Reader) -> Result<Vec<Fr>, StoreError> {
        let keys = reader.scan_keys(&KeyRange::prefix(&self.prefix), Direction::Forward);
        let mut numbers = Vec::new();
        for key in keys {
            numbers.extend(key?[self.prefix.len()..].get(..32).and_then(read_number));
        }
        Ok(numbers)
    }

    /// Adds a number to the set.
    pub fn insert(&self, transaction: &mut Transaction<'_>, number: Fr) {
        transaction.put(self.key(number), Vec::new());
    }

    /// Adds a number to the set, and returns whether it was new. If several processes add the same
    /// number, at most one of them gets `true`: see [`claim()`].
    ///
    /// # Errors
    ///
    /// If the engine fails.
    pub fn claim(&self, engine: &impl Engine, number: Fr) -> Result<bool, StoreError> {
        Ok(claim(engine, &self.key(number))?)
    }
}
