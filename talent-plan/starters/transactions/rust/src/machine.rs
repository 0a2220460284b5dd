//! The state machine of the nodes: your oracle and your store.

use kvs::Reply;
use my_cluster::StateMachine;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub struct Machine {}

impl StateMachine for Machine {
    fn execute(&mut self, _request: &[String]) -> Reply {
        Reply::Error("ERR unknown command".into())
    }
}
