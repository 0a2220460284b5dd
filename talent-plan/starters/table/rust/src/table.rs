//! A table with a unique index on `email`, and an index on `age`.

#![allow(unused_variables, reason = "remove this line when all methods work")]

use crate::store::Transaction;
use crate::{Between, Row, WriteOutcome};

pub struct Table {
    pub id: i64,
}

impl Table {
    /// Adds a row, unless its id or its email is in use.
    pub fn insert(&self, row: &Row) -> WriteOutcome {
        let mut transaction = Transaction::begin();
        transaction.put(b"the key of the row", &row.to_bytes());
        transaction.commit().expect("no other client");
        WriteOutcome::Done
    }

    /// Replaces the row with the same id, unless another row has the new email.
    pub fn update(&self, row: &Row) -> WriteOutcome {
        WriteOutcome::NotFound
    }

    /// Removes the row with this id.
    pub fn delete(&self, id: i64) -> WriteOutcome {
        WriteOutcome::NotFound
    }

    /// Returns the matching rows, sorted by the column of the condition, and then by id.
    pub fn select(&self, between: &Between) -> Vec<Row> {
        Vec::new()
    }
}
