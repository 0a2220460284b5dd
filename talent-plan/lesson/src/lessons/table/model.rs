//! Tables in memory, and the keys and values that TiDB stores for them.
//!
//! The formats are those of `pkg/tablecodec` and `pkg/util/codec` in TiDB 8.5.0, except that the
//! value of a row is JSON.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

pub(super) const BY_EMAIL: i64 = 1;
pub(super) const BY_AGE: i64 = 2;

/// The flags that give the type of a value in an index key.
const NULL: &[u8] = &[0];
const BYTES: &[u8] = &[1];
const INTEGER: &[u8] = &[3];

/// The content of a key-value store.
pub(super) type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, PartialEq, Serialize)]
pub(super) struct Row {
    pub id: i64,
    pub email: Option<String>,
    pub age: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Between {
    Id(i64, i64),
    Email(String, String),
    Age(i64, i64),
}

#[derive(Serialize)]
#[serde(tag = "statement", rename_all = "snake_case")]
pub(super) enum Statement {
    Insert { table: i64, row: Row },
    Update { table: i64, row: Row },
    Delete { table: i64, id: i64 },
    Select { table: i64, between: Between },
}

impl Statement {
    /// Returns the statement as JSON, with its kind first.
    pub(super) fn to_line(&self) -> String {
        serde_json::to_string(self).expect("JSON can represent a statement")
    }
}

/// All rows, by the id of their table and their own id.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Tables {
    rows: BTreeMap<(i64, i64), Row>,
}

impl Tables {
    /// Runs a statement, and returns its result.
    pub(super) fn execute(&mut self, statement: &Statement) -> Value {
        json!(match statement {
            Statement::Select { table, between } => return json!(self.select(*table, between)),
            Statement::Insert { table, row } if self.contains(*table, row) => "duplicate",
            Statement::Update { table, row } if !self.contains(*table, row) => "not_found",
            Statement::Insert { table, row } | Statement::Update { table, row } => {
                let has_email = |other: &Row| other.id != row.id && other.email == row.email;
                if row.email.is_some() && self.rows(*table).any(has_email) {
                    return json!("duplicate");
                }
                self.rows.insert((*table, row.id), row.clone());
                "done"
            }
            Statement::Delete { table, id } => match self.rows.remove(&(*table, *id)) {
                Some(_) => "done",
                None => "not_found",
            },
        })
    }

    /// Returns the keys and values of all rows and index entries.
    pub(super) fn pairs(&self) -> Pairs {
        let mut pairs = Pairs::new();
        for (&(table, id), row) in &self.rows {
            let row_key = [&b"t"[..], &integer(table), b"_r", &integer(id)].concat();
            pairs.insert(row_key, json!(row).to_string().into_bytes());

            let key =
                |index, parts: &[&[u8]]| [index_prefix(table, index), parts.concat()].concat();
            let by_age = key(BY_AGE, &[INTEGER, &integer(row.age), INTEGER, &integer(id)]);
            pairs.insert(by_age, b"0".into());
            // A unique index has the id in the value, so two rows with the same email conflict on
            // one key. NULL may repeat, so its key needs the id.
            match &row.email {
                Some(email) => {
                    let by_email = key(BY_EMAIL, &[BYTES, &bytes(email.as_bytes())]);
                    pairs.insert(by_email, id.to_be_bytes().into())
                }
                None => pairs.insert(key(BY_EMAIL, &[NULL, INTEGER, &integer(id)]), b"0".into()),
            };
        }
        pairs
    }

    fn contains(&self, table: i64, row: &Row) -> bool {
        self.rows.contains_key(&(table, row.id))
    }

    fn rows(&self, table: i64) -> impl Iterator<Item = &Row> {
        let range = (table, i64::MIN)..=(table, i64::MAX);
        self.rows.range(range).map(|(_, row)| row)
    }

    fn select(&self, table: i64, between: &Between) -> Vec<&Row> {
        let mut rows: Vec<_> = self.rows(table).collect();
        match between {
            Between::Id(low, high) => rows.retain(|row| (low..=high).contains(&&row.id)),
            Between::Email(low, high) => {
                rows.retain(|row| (Some(low)..=Some(high)).contains(&row.email.as_ref()));
                rows.sort_by_key(|row| &row.email);
            }
            Between::Age(low, high) => {
                rows.retain(|row| (low..=high).contains(&&row.age));
                rows.sort_by_key(|row| row.age);
            }
        }
        rows
    }
}

pub(super) fn index_prefix(table: i64, index: i64) -> Vec<u8> {
    [&b"t"[..], &integer(table), b"_i", &integer(index)].concat()
}

/// Encodes a number so that the bytes sort like the numbers: the flipped sign bit puts negative
/// numbers first.
fn integer(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

/// Encodes bytes so that they keep their order, whatever follows them in a key.
///
/// Each group has eight bytes, padded with zeros, and then 0xff minus the length of the padding.
/// The last group always has padding, which marks the end.
fn bytes(data: &[u8]) -> Vec<u8> {
    let group = |start| {
        let used = &data[start..data.len().min(start + 8)];
        let mut group = [0; 9];
        group[..used.len()].copy_from_slice(used);
        group[8] = 0xf7 + used.len() as u8;
        group
    };
    (0..=data.len()).step_by(8).flat_map(group).collect()
}
