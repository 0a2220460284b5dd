//! A key-value store with snapshot isolation, for one client that runs in the learner's program.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::{Value, json};

use super::model::Pairs;

/// A line that the program prints.
#[derive(Deserialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub(super) enum Call {
    Begin,
    Get { key: Hex },
    Scan { start: Hex, end: Hex },
    Put { key: Hex, value: Hex },
    Delete { key: Hex },
    Commit,
    Return { result: Value },
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Hex(Vec<u8>);

impl TryFrom<String> for Hex {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        hex::decode(text).map(Self)
    }
}

#[derive(Default)]
pub(super) struct Store {
    pub committed: Pairs,
    open: Option<Transaction>,
}

#[derive(Default)]
struct Transaction {
    /// The snapshot, with the transaction's own writes.
    view: Pairs,
    written: BTreeSet<Vec<u8>>,
    /// The keys that other clients have changed since the snapshot.
    outdated: BTreeSet<Vec<u8>>,
}

impl Store {
    /// Returns the reply to a call, and a line for the timeline. Returns `None` if the call needs a
    /// transaction, and none is open.
    pub(super) fn serve(&mut self, call: Call) -> Option<(Value, String)> {
        Some(match (call, &mut self.open) {
            (Call::Begin, open) => {
                open.insert(Transaction::default()).view = self.committed.clone();
                (json!({}), "begin".into())
            }
            (Call::Get { key: Hex(key) }, Some(open)) => {
                let value = open.view.get(&key);
                let line = format!("get {}", show(&key, value));
                (json!({"value": value.map(hex::encode)}), line)
            }
            (
                Call::Scan {
                    start: Hex(start),
                    end: Hex(end),
                },
                Some(open),
            ) => {
                let first = show_key(&start);
                let limit = show_key(&end);
                let pairs = open.view.range(start..);
                let pairs = pairs.take_while(|(key, _)| **key < end);
                let pairs = Vec::from_iter(pairs.map(|(key, value)| [key, value].map(hex::encode)));
                let line = format!("scan from {first} to {limit}: {} found", pairs.len());
                (json!({"pairs": pairs}), line)
            }
            (
                Call::Put {
                    key: Hex(key),
                    value: Hex(value),
                },
                Some(open),
            ) => {
                let line = format!("put {}", show(&key, Some(&value)));
                open.written.insert(key.clone());
                open.view.insert(key, value);
                (json!({}), line)
            }
            (Call::Delete { key: Hex(key) }, Some(open)) => {
                let line = format!("delete {}", show_key(&key));
                open.view.remove(&key);
                open.written.insert(key);
                (json!({}), line)
            }
            (Call::Commit, open) => {
                let mut open = open.take()?;
                if let Some(key) = open.written.intersection(&open.outdated).next() {
                    let line = format!("commit: conflict on {}", show_key(key));
                    return Some((json!({"committed": false}), line));
                }

                self.committed.retain(|key, _| !open.written.contains(key));
                open.view.retain(|key, _| open.written.contains(key));
                self.committed.append(&mut open.view);
                (json!({"committed": true}), "commit".into())
            }
            _ => return None,
        })
    }

    /// Commits a transaction of another client, after which the store contains `pairs`.
    pub(super) fn replace(&mut self, pairs: Pairs) {
        if let Some(open) = &mut self.open {
            let changed = differences(&self.committed, &pairs);
            open.outdated.extend(changed.into_iter().cloned());
        }
        self.committed = pairs;
    }

    /// Makes the open transaction conflict on each key that it has written. Returns false if there
    /// is no such key.
    pub(super) fn contend(&mut self) -> bool {
        let Some(open) = &mut self.open else {
            return false;
        };
        open.outdated.extend(open.written.iter().cloned());
        !open.written.is_empty()
    }

    pub(super) fn roll_back(&mut self) {
        self.open = None;
    }
}

/// Returns the keys whose values differ, or that only one side has. The spacing and the order of
/// fields in the JSON of a row do not count.
pub(super) fn differences<'a>(left: &'a Pairs, right: &'a Pairs) -> BTreeSet<&'a Vec<u8>> {
    let differs = |key: &&Vec<u8>| match (left.get(*key), right.get(*key)) {
        (Some(a), Some(b)) => a != b && (row(a).is_none() || row(a) != row(b)),
        _ => true,
    };
    left.keys().chain(right.keys()).filter(differs).collect()
}

/// Formats a key and its value: a row as JSON, and everything else in hexadecimal.
pub(super) fn show(key: &[u8], value: Option<&Vec<u8>>) -> String {
    let value = match value.map(|value| (value, row(value))) {
        Some((_, Some(row))) => row.to_string(),
        Some((value, None)) if value.is_empty() => "an empty value".into(),
        Some((value, None)) => hex::encode(value),
        None => "no value".into(),
    };
    format!("{} -> {value}", show_key(key))
}

fn row(value: &[u8]) -> Option<Value> {
    serde_json::from_slice(value).ok().filter(Value::is_object)
}

/// Formats a key in hexadecimal, with spaces between the parts of a correct key.
fn show_key(key: &[u8]) -> String {
    let mut text = String::new();
    for (index, byte) in key.iter().enumerate() {
        // A key begins with `t`, 8 bytes for the table, `_r` or `_i`, and 8 bytes for an id.
        // After the id of an index, single bytes alternate with groups of eight.
        if matches!(index, 1 | 9 | 11) || (index >= 19 && matches!((index - 19) % 9, 0 | 1)) {
            text.push(' ');
        }
        text += &hex::encode([*byte]);
    }
    text
}
