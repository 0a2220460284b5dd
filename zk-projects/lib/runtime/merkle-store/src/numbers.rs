//! Sets of field elements in a storage engine.

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use storage::{Direction, KeyRange, Reader};

use crate::{StoreError, Transaction};

/// A set of numbers.
#[derive(Debug, Clone)]
pub struct NumberSet {
    prefix: Vec<u8>,
}

impl NumberSet {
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

    /// Returns all numbers of the set in ascending order. Ignores keys that contain no number.
    ///
    /// # Errors
    ///
    /// If the engine fails.
    pub fn all(&self, reader: &impl Reader) -> Result<Vec<Fr>, StoreError> {
        let keys = reader.scan_keys(&KeyRange::prefix(&self.prefix), Direction::Forward);
        let mut numbers = Vec::new();
        for key in keys {
            numbers.extend(read_number(&key?[self.prefix.len()..]));
        }
        Ok(numbers)
    }

    /// Adds a number to the set.
    pub fn insert(&self, transaction: &mut Transaction<'_>, number: Fr) {
        transaction.put(self.key(number), Vec::new());
    }
}
