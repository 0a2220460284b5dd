//! Passes received keep-alives to the thread of the node.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;
use proto::peer as pb;
use raft::{Liveness, NodeId};

/// The latest keep-alive of each peer with its time of arrival, until the node's thread takes it.
#[derive(Default)]
pub(crate) struct Arrivals(Mutex<BTreeMap<NodeId, (Instant, Liveness)>>);

impl Arrivals {
    pub(super) fn record(&self, alive: &pb::Alive) {
        let hint = Liveness::KeepAlive {
            term: alive.term,
            leader: alive.leader,
        };
        let mut latest = self.0.lock();
        latest.insert(alive.from, (Instant::now(), hint));
    }

    pub(super) fn take(&self) -> BTreeMap<NodeId, (Instant, Liveness)> {
        std::mem::take(&mut self.0.lock())
    }
}
