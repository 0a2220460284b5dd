//! Your oracle, store and client. Run `lesson` to see what they do not do yet.
//!
//! `crate::number` and `crate::text` read a field of a message. `Node` has `request`, `wait` and
//! `now`.

use serde_json::{Value, json};

use crate::Node;

#[derive(Default)]
pub struct Oracle {}

impl Oracle {
    /// Returns the reply to a request, without its `id`.
    pub fn handle(&mut self, _request: &Value, _now: u64) -> Value {
        json!({})
    }
}

#[derive(Default)]
pub struct Store {}

impl Store {
    /// Returns the reply to a request, without its `id`.
    pub fn handle(&mut self, _request: &Value, _now: u64) -> Value {
        json!({})
    }
}

fn store_of(key: &str) -> &'static str {
    if key < "m" { "store-1" } else { "store-2" }
}

#[derive(Default)]
pub struct Client {}

impl Client {
    pub fn begin(&mut self, _node: &mut Node) {
        todo!("begin")
    }

    pub fn get(&mut self, _node: &mut Node, _key: &str) -> Option<String> {
        todo!("get")
    }

    pub fn set(&mut self, _key: &str, _value: &str) {
        todo!("set")
    }

    /// Returns "committed", "aborted" or "unknown".
    pub fn commit(&mut self, _node: &mut Node) -> &'static str {
        todo!("commit")
    }
}
