//! A table with a unique index on `email`, and an index on `age`.

use crate::store::Transaction;
use crate::{Between, Row, WriteOutcome};

/// The ids of the indexes.
const BY_EMAIL: i64 = 1;
const BY_AGE: i64 = 2;

/// The flags that give the type of a value in an index key.
const NULL: u8 = 0;
const BYTES: u8 = 1;
const INTEGER: u8 = 3;

pub struct Table {
    pub id: i64,
}

impl Table {
    /// Adds a row, unless its id or its email is in use.
    pub fn insert(&self, row: &Row) -> WriteOutcome {
        run(|transaction| self.add(transaction, row))
    }

    /// Replaces the row with the same id, unless another row has the new email.
    pub fn update(&self, row: &Row) -> WriteOutcome {
        run(|transaction| match self.remove(transaction, row.id) {
            WriteOutcome::Done => self.add(transaction, row),
            refusal => refusal,
        })
    }

    /// Removes the row with this id.
    pub fn delete(&self, id: i64) -> WriteOutcome {
        run(|transaction| self.remove(transaction, id))
    }

    /// Returns the matching rows, sorted by the column of the condition, and then by id.
    pub fn select(&self, between: &Between) -> Vec<Row> {
        let [start, mut end] = match between {
            Between::Id(low, high) => [low, high].map(|id| self.row_key(*id)),
            Between::Email(low, high) => [low, high].map(|email| self.email_key(email)),
            Between::Age(low, high) => [low, high].map(|age| self.age_prefix(*age)),
        };
        // In a key, only a flag can follow the upper limit, and all flags are below 0xff.
        end.push(0xff);

        let mut transaction = Transaction::begin();
        let mut rows = Vec::new();
        for (key, value) in transaction.scan(&start, &end) {
            // An index entry gives only the id. In a key, its sign bit is flipped: see `integer`.
            let row = match between {
                Between::Id(..) => Some(Row::from_bytes(&value)),
                Between::Email(..) => self.get(&mut transaction, last_number(&value)),
                Between::Age(..) => self.get(&mut transaction, last_number(&key) ^ i64::MIN),
            };
            rows.push(row.expect("each index entry has a row"));
        }
        rows
    }

    fn get(&self, transaction: &mut Transaction, id: i64) -> Option<Row> {
        Some(Row::from_bytes(&transaction.get(&self.row_key(id))?))
    }

    /// Writes the keys of a row. If one of them exists, another row has the same id or email.
    fn add(&self, transaction: &mut Transaction, row: &Row) -> WriteOutcome {
        for (key, value) in self.pairs(row) {
            if transaction.get(&key).is_some() {
                return WriteOutcome::Duplicate;
            }
            transaction.put(&key, &value);
        }
        WriteOutcome::Done
    }

    /// Deletes the keys of a row. Only the stored row tells which index entries it has.
    fn remove(&self, transaction: &mut Transaction, id: i64) -> WriteOutcome {
        let Some(old) = self.get(transaction, id) else {
            return WriteOutcome::NotFound;
        };
        for (key, _) in self.pairs(&old) {
            transaction.delete(&key);
        }
        WriteOutcome::Done
    }

    /// Returns the keys and values of a row and of its two index entries.
    ///
    /// A unique index has the id in its value, so equal emails collide on one key. Ages and missing
    /// emails may repeat, so their keys end with the id, and their value is a placeholder.
    fn pairs(&self, row: &Row) -> [(Vec<u8>, Vec<u8>); 3] {
        let with_id = |mut key: Vec<u8>| {
            key.push(INTEGER);
            key.extend(integer(row.id));
            (key, b"0".to_vec())
        };

        let by_email = match &row.email {
            Some(email) => (self.email_key(email), row.id.to_be_bytes().to_vec()),
            None => with_id(self.index_key(BY_EMAIL, NULL, &[])),
        };
        let by_age = with_id(self.age_prefix(row.age));
        [(self.row_key(row.id), row.to_bytes()), by_email, by_age]
    }

    fn row_key(&self, id: i64) -> Vec<u8> {
        [&b"t"[..], &integer(self.id), b"_r", &integer(id)].concat()
    }

    fn email_key(&self, email: &str) -> Vec<u8> {
        self.index_key(BY_EMAIL, BYTES, &bytes(email.as_bytes()))
    }

    fn age_prefix(&self, age: i64) -> Vec<u8> {
        self.index_key(BY_AGE, INTEGER, &integer(age))
    }

    fn index_key(&self, index: i64, flag: u8, value: &[u8]) -> Vec<u8> {
        let table = integer(self.id);
        let index = integer(index);
        [&b"t"[..], &table, b"_i", &index, &[flag], value].concat()
    }
}

/// Runs a statement in one transaction, and commits unless the statement refuses. After a
/// conflict, the reads are outdated too, so the whole statement runs again.
fn run(statement: impl Fn(&mut Transaction) -> WriteOutcome) -> WriteOutcome {
    loop {
        let mut transaction = Transaction::begin();
        let outcome = statement(&mut transaction);
        if !matches!(outcome, WriteOutcome::Done) || transaction.commit().is_ok() {
            return outcome;
        }
    }
}

/// Encodes a number. With the sign bit flipped, negative numbers sort first.
fn integer(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

/// Encodes bytes in groups of eight. A marker after each group tells how much of it is padding.
fn bytes(data: &[u8]) -> Vec<u8> {
    let (full_groups, rest) = data.as_chunks::<8>();
    let mut encoded = Vec::new();
    for group in full_groups {
        encoded.extend(group);
        encoded.push(0xff);
    }

    let padding = 8 - rest.len();
    encoded.extend(rest);
    encoded.extend(vec![0; padding]);
    encoded.push(0xff - padding as u8);
    encoded
}

/// Returns the last eight bytes as a big-endian number.
fn last_number(data: &[u8]) -> i64 {
    i64::from_be_bytes(*data.last_chunk().expect("at least eight bytes"))
}
