//! The state machine of the nodes: the oracle and the store of Percolator.

use kvs::Reply;
use my_cluster::StateMachine;
use my_percolator::{Oracle, Request, Response, Store};
use serde::{Deserialize, Serialize};

/// The name of the only command of the state machine.
pub const COMMAND: &str = "PERCOLATOR";

/// The argument of [`COMMAND`], as JSON.
#[derive(Serialize, Deserialize)]
pub struct Call {
    pub request: Request,
    /// The time of the coordinator. With their own clocks, the nodes would store different locks.
    pub now: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Machine {
    oracle: Oracle,
    /// One store holds all keys.
    store: Store,
}

impl StateMachine for Machine {
    fn execute(&mut self, request: &[String]) -> Reply {
        let Some(call) = decode(request) else {
            return Reply::Error("ERR this is a node; connect to a coordinator".into());
        };

        let response = match call.request {
            Request::Timestamp => Response::Timestamp {
                ts: self.oracle.timestamp(),
            },
            request => self.store.handle(request, call.now),
        };
        Reply::Bulk(serde_json::to_string(&response).expect("a response is valid JSON"))
    }
}

fn decode(request: &[String]) -> Option<Call> {
    match request {
        [name, call] if name == COMMAND => serde_json::from_str(call).ok(),
        _ => None,
    }
}
