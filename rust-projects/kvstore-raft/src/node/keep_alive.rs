//! Keep-alives between the leader and its followers.
//!
//! Raft's heartbeats can wait behind large entries on the network, and behind slow commands on the
//! node's thread. Keep-alives have their own connection and their own task, so they arrive on time.
//! They only postpone timeouts: see [`raft::Liveness`].

use std::time::{Duration, Instant};

use proto::peer as pb;
use proto::peer::peer_client::PeerClient;
use raft::NodeId;
use tonic::transport::Channel;

use super::cluster_state::Shared;
use super::request_queue::NodeHandle;

/// Number of keep-alives that a node sends to a peer within one election timeout.
const PER_ELECTION_TIMEOUT: u32 = 5;

/// Sends keep-alives to `peer` whenever this node or `peer` is the leader. Never completes.
pub(super) async fn send(
    peer: NodeId,
    channel: Channel,
    shared: Shared,
    inbox: NodeHandle,
    election_timeout: Duration,
) {
    let mut client = PeerClient::new(channel);
    loop {
        tokio::time::sleep(election_timeout / PER_ELECTION_TIMEOUT).await;
        let alive = {
            let view = shared.read();
            pb::Alive {
                cluster: view.cluster.clone(),
                from: view.identity.node,
                term: view.leadership.term,
                leader: view.leadership.leader.unwrap_or(0),
                has_fast_disk: inbox.disk_speeds().is_fast(Instant::now()),
            }
        };

        if alive.leader == alive.from || alive.leader == peer {
            // Raft's timeouts deal with a peer that does not answer.
            let _ = tokio::time::timeout(election_timeout, client.keep_alive(alive)).await;
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // clippy exempts test functions only, not their helpers
pub(super) mod tests {
    use std::sync::Arc;

    use raft::Liveness;
    use tokio::net::TcpListener;
    use tonic::service::Routes;

    use super::*;
    use crate::auth::token::Token;
    use crate::node::cluster_state::ClusterState;
    use crate::node::peers::{Peers, Service};
    use crate::node::request_queue::NodeRequest;
    use crate::transport::listener::Port;

    /// Returns the state of a member of a cluster that node 1 leads in term 7.
    pub(crate) fn member(node: NodeId) -> Shared {
        let mut state = ClusterState::default();
        state.identity.node = node;
        state.identity.cluster = Some(1);
        state.leadership.term = 7;
        state.leadership.leader = Some(1);

        let identity = state.identity.clone();
        let shared = Shared::new(state);
        shared.settle(&identity, &Token::of(1));
        shared
    }

    /// Serves `service` on a free port, and returns its address.
    pub(crate) async fn listen(service: Service) -> String {
        let authenticator = service.shared.read().authenticator.clone();
        let port = Port {
            members: Routes::new(service.server()).into_axum_router(),
            authenticator,
            tikv: Err("only for members"),
            max_connections: 100,
            metrics: Arc::default(),
            log_limiter: Default::default(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(port.serve(listener));
        address
    }

    /// Neither node has a thread in this test, as if both threads were busy.
    #[tokio::test(flavor = "multi_thread")]
    async fn follower_learns_whether_the_leader_is_running() {
        let (inbox, incoming) = NodeHandle::new();
        let service = Service::new(member(2), inbox.clone(), &Arc::default());
        let addresses = [(2, listen(service).await)].into();
        let timeout = Duration::from_millis(500);
        let leader =
            Peers::connect(member(1), NodeHandle::new().0, "", &addresses, timeout).unwrap();

        let (_, hint) = test_support::until("a keep-alive arrives", || {
            inbox.keep_alives().take().remove(&1)
        });
        assert_eq!(hint, Liveness::KeepAlive { term: 7, leader: 1 });
        let members = raft::Configuration::from_voters([1]);
        test_support::until("the leader reports a fast disk", || {
            inbox
                .disk_speeds()
                .fast_majority(&members, Instant::now())
                .pop()
        });

        let next = || incoming.next(test_support::DEADLINE);
        leader.send(2, replica::PeerMessage::Removed);
        assert!(matches!(next(), Some(NodeRequest::Connected)));
        assert!(matches!(next(), Some(NodeRequest::Peer(1, _))));
        drop(leader);
        assert!(matches!(next(), Some(NodeRequest::Disconnected(1))));
    }
}
