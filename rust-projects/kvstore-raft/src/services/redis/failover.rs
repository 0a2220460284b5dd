//! Tells clients of Redis Sentinel and Redis Cluster where the leader and the other nodes are.

use std::net::IpAddr;

use commands::messages::{NEW_MASTER, NEW_REPLICA};
use raft::NodeId;
use redis_replica::Answer;
use replica::Member;
use resp::Reply;
use resp_server::{Client, Clients, Endpoint, Topology};

use super::refusal::refusal;
use crate::auth::tls::{is_local, split_address};
use crate::node::cluster_state::{ClusterState, Shared};
use crate::node::request_queue::NodeHandle;

/// The nodes of the cluster as one client sees them.
#[derive(Clone)]
pub(super) struct Failover {
    shared: Shared,
    /// The address at which the client has reached this node.
    local_ip: IpAddr,
    /// The result of the last [`Failover::refresh`].
    pub(super) topology: Result<Topology, Reply>,
    /// The number of other nodes in that topology that are not silent. One that has only lost its
    /// connection counts, because it may still serve clients.
    pub(super) live_peers: usize,
}

impl Failover {
    pub(super) fn new(shared: Shared, local_ip: IpAddr) -> Self {
        Self {
            shared,
            local_ip,
            topology: Err(refusal(&Answer::NoLeader)),
            live_peers: 0,
        }
    }

    /// Updates the topology.
    pub(super) async fn refresh(&mut self, inbox: &NodeHandle) {
        // Let the client ask the next node at once.
        if is_cut_off(&self.shared.read()) {
            self.topology = Err(refusal(&Answer::NoLeader));
            return;
        }

        // A read waits until a majority has confirmed the leader. So a client that asks during an
        // election gets the new leader, not the dead one.
        let topology = match inbox.catch_up().await {
            Answer::Replies(_) => self.current(inbox).await.ok_or(Answer::NoLeader),
            refused => Err(refused),
        };
        self.topology = topology.map_err(|answer| refusal(&answer));
    }

    async fn current(&mut self, inbox: &NodeHandle) -> Option<Topology> {
        let report = inbox.report().await?;
        let state = self.shared.read();
        let master = leader(&state, self.local_ip)?;
        let is_silent = |id| report.silent_members.contains(&id);

        let others = state.registry.members().filter(|&(id, _)| id != master.id);
        let replicas = Vec::from_iter(others.filter_map(|(id, member)| {
            Some(Endpoint {
                is_down: is_silent(id) || report.disconnected_members.contains(&id),
                ..endpoint(id, member, self.local_ip)?
            })
        }));

        let own_id = state.identity.node;
        let live = replicas.iter().filter(|node| !is_silent(node.id));
        self.live_peers = live.chain([&master]).filter(|it| it.id != own_id).count();

        Some(Topology {
            name: state.identity.name.clone(),
            own_id,
            epoch: state.leadership.term,
            offset: report.status.applied,
            replicas,
            master,
        })
    }
}

/// Returns true if the node is cut off, and has not heard of a leader since.
fn is_cut_off(state: &ClusterState) -> bool {
    state.is_cut_off && state.leadership.leader.is_none()
}

/// Tells the subscribers of Sentinel's channels about each new leader. Never completes.
pub(super) async fn announce_leaders(shared: Shared, clients: &Clients) {
    let current = |state: &ClusterState| {
        let id = state.leadership.leader?;
        let member = state.registry.get(id)?;
        (!member.client_addr.is_empty()).then(|| (id, member.clone()))
    };
    let address = |(id, member): &(NodeId, Member)| (*id, member.client_addr.clone());
    let mut known = None;
    loop {
        let mut found = None;
        let has_changed = |state: &ClusterState| {
            found = current(state).filter(|now| Some(address(now)) != known.as_ref().map(address));
            found.is_some()
        };
        shared.until(has_changed).await;

        if let Some(new) = found {
            // A client may have subscribed before this node knew any leader.
            let old = known.replace(new.clone()).unwrap_or_else(|| new.clone());
            let name = shared.read().identity.name.clone();
            announce(clients, &name, [&old, &new]);
        }
    }
}

/// Announces that the master of the cluster `name` has changed from the first node to the second.
fn announce(clients: &Clients, name: &str, nodes: [&(NodeId, Member); 2]) {
    let seen_by = |client: &Client| {
        let [old, new] = nodes.map(|(id, member)| endpoint(*id, member, client.local.ip()));
        old.zip(new)
    };
    let words = |node: &Endpoint| format!("{} {}", node.host, node.port);

    clients.announce(NEW_MASTER, |client| {
        let (old, new) = seen_by(client)?;
        Some(format!("{name} {} {}", words(&old), words(&new)))
    });
    clients.announce(NEW_REPLICA, |client| {
        let (old, new) = seen_by(client)?;
        let replica = format!("{}:{} {}", old.host, old.port, words(&old));
        Some(format!("slave {replica} @ {name} {}", words(&new)))
    });
}

fn leader(state: &ClusterState, local_ip: IpAddr) -> Option<Endpoint> {
    let id = state.leadership.leader?;
    endpoint(id, state.registry.get(id)?, local_ip)
}

/// Returns the address at which a client can reach a member, or `None` if the member has not
/// announced an address yet.
fn endpoint(id: NodeId, member: &Member, local_ip: IpAddr) -> Option<Endpoint> {
    let (host, port) = member.client_addr.rsplit_once(':')?;
    let mut host = host.trim_matches(['[', ']']).to_owned();
    // A client cannot connect to 0.0.0.0. Such a member also listens on the IP address that the
    // other nodes use. If that is a loopback address, the member runs on this machine.
    if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
        host = match split_address(&member.peer_addr).ok()?.0.to_str() {
            name if name == "localhost" || name.parse().is_ok_and(is_local) => {
                local_ip.to_canonical().to_string()
            }
            name => name.into_owned(),
        };
    }
    Some(Endpoint {
        id,
        host,
        port: port.parse().ok()?,
        is_down: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_an_address_that_they_can_connect_to() {
        for (client_addr, peer_addr, expected) in [
            ("10.1.0.2:4000", "10.0.0.2:2379", Some("10.1.0.2")),
            ("kv2.example:4000", "10.0.0.2:2379", Some("kv2.example")),
            ("0.0.0.0:4000", "10.0.0.2:2379", Some("10.0.0.2")),
            ("0.0.0.0:4000", "kv2.example:2379", Some("kv2.example")),
            ("[::]:4000", "[fd00::2]:2379", Some("fd00::2")),
            ("0.0.0.0:4000", "127.0.0.1:2379", Some("10.0.0.1")),
            ("", "10.0.0.2:2379", None),
        ] {
            let member = Member {
                client_addr: client_addr.into(),
                peer_addr: peer_addr.into(),
                ..Member::default()
            };
            let host = endpoint(2, &member, [10, 0, 0, 1].into()).map(|found| found.host);
            assert_eq!(host.as_deref(), expected, "{client_addr}");
        }
    }
}
