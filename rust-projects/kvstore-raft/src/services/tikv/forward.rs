//! Connections to the leader, for requests that reach another node.

use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::node::cluster_state::{ClusterState, Shared};

/// The location of the leader.
pub(super) enum LeaderLocation {
    /// This node leads.
    Here,
    /// Another node leads. Contains the connection to the leader.
    There(Channel),
    /// No leader was elected in time, or its address is unknown.
    Nowhere,
}

/// Returns the location of the leader. If there is none, waits until one is elected, at the latest until `deadline`.
pub(super) async fn way(shared: &Shared, deadline: Instant) -> LeaderLocation {
    if leader(shared, deadline).await.is_none() {
        return LeaderLocation::Nowhere;
    }
    let view = shared.look();
    let leader = view.standing.leader;
    if leader == Some(view.identity.node) {
        return LeaderLocation::Here;
    }
    let member = leader.and_then(|leader| view.registry.get(leader));
    let endpoint = member.and_then(|member| {
        view.authenticator
            .credentials
            .endpoint(&member.peer_addr)
            .ok()
    });
    endpoint.map_or(LeaderLocation::Nowhere, |endpoint| {
        LeaderLocation::There(endpoint.connect_lazy())
    })
}

/// Waits until there is a leader whose address is known, and returns it. Returns `None` if there is none at `deadline`.
pub(super) async fn leader(shared: &Shared, deadline: Instant) -> Option<raft::NodeId> {
    let known = |view: &ClusterState| {
        let leader = view.standing.leader;
        leader.filter(|leader| view.registry.get(*leader).is_some())
    };
    let _ = timeout_at(deadline, shared.until(|view| known(view).is_some())).await;
    known(&shared.look())
}
