//! The client of the key-value store. Each method prints a call, and reads the reply.

use serde_json::{Value, json};

/// An optimistic transaction with snapshot isolation. Only one can be open at a time. If you drop
/// it without a commit, its writes have no effect.
pub struct Transaction(());

/// Another transaction has committed a key that this one writes. Nothing was written.
#[derive(Debug)]
pub struct Conflict;

impl Transaction {
    /// Takes a snapshot. All reads see this snapshot, and the transaction's own writes.
    pub fn begin() -> Self {
        call(&json!({"call": "begin"}));
        Self(())
    }

    pub fn get(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        let reply = call(&json!({"call": "get", "key": hex::encode(key)}));
        reply["value"].as_str().map(decode)
    }

    /// Returns the keys and values with `start <= key < end`, sorted by key.
    pub fn scan(&mut self, start: &[u8], end: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let start = hex::encode(start);
        let end = hex::encode(end);
        let mut reply = call(&json!({"call": "scan", "start": start, "end": end}));
        let pairs: Vec<[String; 2]> = serde_json::from_value(reply["pairs"].take()).expect("pairs");
        let decode_pair = |[key, value]: [String; 2]| (decode(&key), decode(&value));
        pairs.into_iter().map(decode_pair).collect()
    }

    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        call(&json!({"call": "put", "key": hex::encode(key), "value": hex::encode(value)}));
    }

    pub fn delete(&mut self, key: &[u8]) {
        call(&json!({"call": "delete", "key": hex::encode(key)}));
    }

    /// Makes all writes visible at once.
    pub fn commit(self) -> Result<(), Conflict> {
        match call(&json!({"call": "commit"}))["committed"].as_bool() {
            Some(true) => Ok(()),
            _ => Err(Conflict),
        }
    }
}

fn call(request: &Value) -> Value {
    println!("{request}");
    crate::read()
}

fn decode(text: &str) -> Vec<u8> {
    hex::decode(text).expect("hexadecimal digits")
}
