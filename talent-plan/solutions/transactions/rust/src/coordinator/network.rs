//! The network of a Percolator client, with real sockets and a real clock.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use kvs::{Client, Reply};
use my_percolator::{Network, Request, Response, Server};

use crate::machine::{COMMAND, Call};

const TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed request. Without it, the client would flood the nodes in an election.
const PAUSE_MS: u64 = 50;

#[derive(Clone)]
pub struct ClusterNetwork {
    nodes: Vec<SocketAddr>,
    /// The position of the node to ask. All clones share it, so they avoid a dead node together.
    current: Arc<AtomicUsize>,
}

impl ClusterNetwork {
    pub fn new(nodes: Vec<SocketAddr>) -> Self {
        let current = Arc::default();
        Self { nodes, current }
    }
}

impl Network for ClusterNetwork {
    fn request(&mut self, _to: Server, request: &Request) -> Option<Response> {
        let call = Call {
            request: request.clone(),
            now: self.now(),
        };
        let position = self.current.load(Ordering::Relaxed);
        let response = ask(self.nodes[position], &call);

        if response.is_none() {
            let next = (position + 1) % self.nodes.len();
            self.current.store(next, Ordering::Relaxed);
            self.wait(PAUSE_MS);
        }
        response
    }

    fn wait(&mut self, milliseconds: u64) {
        thread::sleep(Duration::from_millis(milliseconds));
    }

    fn now(&self) -> u64 {
        // Other coordinators read the times in the locks, so all must count from the same moment.
        UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
    }
}

/// Returns `None` after any error. For Percolator, that is a lost message.
fn ask(node: SocketAddr, call: &Call) -> Option<Response> {
    let call = serde_json::to_string(call).expect("a call is valid JSON");
    let mut client = Client::connect(node, TIMEOUT).ok()?;

    match client.call(&[COMMAND, &call]) {
        Ok(Reply::Bulk(response)) => serde_json::from_str(&response).ok(),
        _ => None,
    }
}
