//! Joins the log store, the server and Raft into one node of a cluster.

mod node;
mod options;

use std::collections::BTreeMap;

use kvs::Reply;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use node::run;
pub use options::Options;

/// The data of which each node has a copy. A snapshot is the whole value, serialised.
pub trait StateMachine: Serialize + DeserializeOwned {
    /// Executes a committed request. It must depend only on `self` and the request, and must not
    /// panic: each node executes it, and does so again after a restart.
    fn execute(&mut self, request: &[String]) -> Reply;
}

impl StateMachine for BTreeMap<String, String> {
    fn execute(&mut self, request: &[String]) -> Reply {
        kvs::execute(self, request).expect("a map in memory cannot fail")
    }
}
