//! Your oracle, store and client. Run `lesson` to see what they do not do yet.
//!
//! Keep the signatures and the derived traits. Your cluster will save the oracle and the store as
//! JSON, so use only strings and numbers as the keys of their maps.

use serde::{Deserialize, Serialize};

use crate::{Network, Outcome, Request, Response};

#[derive(Default, Serialize, Deserialize)]
pub struct Oracle {}

impl Oracle {
    /// Returns a new timestamp.
    pub fn timestamp(&mut self) -> u64 {
        0
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Store {}

impl Store {
    /// Executes a request. `now` is the time in milliseconds.
    pub fn handle(&mut self, _request: Request, _now: u64) -> Response {
        todo!("handle")
    }
}

#[derive(Default)]
pub struct Client {}

impl Client {
    pub fn begin(&mut self, _network: &mut impl Network) {
        todo!("begin")
    }

    pub fn get(&mut self, _network: &mut impl Network, _key: &str) -> Option<String> {
        todo!("get")
    }

    pub fn set(&mut self, _key: &str, _value: &str) {
        todo!("set")
    }

    pub fn commit(&mut self, _network: &mut impl Network) -> Outcome {
        todo!("commit")
    }
}
