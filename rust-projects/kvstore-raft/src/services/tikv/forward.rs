//! Connections to the leader, for requests that reach another node.

use parking_lot::Mutex;
use raft::Term;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::auth::authentication::Authenticator;
use crate::node::cluster_state::{ClusterState, Shared};

/// The connection to the leader, with the leader's term and address. All forwarded requests share
/// it: with a connection for each request, a client could use up the file descriptors of this node.
#[derive(Default)]
pub(super) struct LeaderChannel(Mutex<Option<(Term, String, Channel)>>);

impl LeaderChannel {
    /// Returns the location of the leader. If there is none, waits until one is elected, at the
    /// latest until `deadline`.
    pub(super) async fn locate(&self, shared: &Shared, deadline: Instant) -> LeaderLocation {
        if leader(shared, deadline).await.is_none() {
            return LeaderLocation::Nowhere;
        }

        let view = shared.read();
        if view.leadership.leader == Some(view.identity.node) {
            return LeaderLocation::Here;
        }
        let channel = self.get(&view);
        channel.map_or(LeaderLocation::Nowhere, LeaderLocation::There)
    }

    /// Returns the connection to the leader of `view`; `None` if its address is unknown or invalid.
    fn get(&self, view: &ClusterState) -> Option<Channel> {
        let term = view.leadership.term;
        let address = &view.registry.get(view.leadership.leader?)?.tikv_addr;
        let mut last = self.0.lock();
        if let Some((last_term, last_address, channel)) = &*last
            && (*last_term, last_address) == (term, address)
        {
            return Some(channel.clone());
        }

        // Connect without the token, as a TiKV client does.
        let client = Authenticator::new(view.authenticator.credentials.clone());
        // A request in the channel's buffer stays there after its client has cancelled it, and no
        // longer counts towards the memory budget.
        let channel = client
            .channel_with(address, |endpoint| endpoint.buffer_size(1))
            .ok()?;
        *last = Some((term, address.clone(), channel.clone()));
        Some(channel)
    }
}

/// The location of the leader.
pub(super) enum LeaderLocation {
    /// This node leads.
    Here,
    /// Another node leads. Contains the connection to the leader.
    There(Channel),
    /// No leader was elected in time, or its address is unknown.
    Nowhere,
}

/// Waits until there is a leader whose address is known, and returns it. Returns `None` if there is
/// none at `deadline`.
pub(super) async fn leader(shared: &Shared, deadline: Instant) -> Option<raft::NodeId> {
    let known = |view: &ClusterState| {
        let leader = view.leadership.leader;
        leader.filter(|leader| view.registry.get(*leader).is_some())
    };
    let _ = timeout_at(deadline, shared.until(|view| known(view).is_some())).await;
    known(&shared.read())
}
