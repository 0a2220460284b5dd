//! Tells clients of Redis Sentinel and Redis Cluster where the leader and the other nodes are.

use std::net::IpAddr;

use commands::{Endpoint, Session, Topology};
use raft::NodeId;
use redis_replica::Answer;
use replica::Member;
use resp::Reply;
use resp_server::Event;

use super::refusal::refusal;
use crate::auth::tls::{is_local, split_address};
use crate::node::cluster_state::{ClusterState, Shared};
use crate::node::request_queue::NodeHandle;

/// The nodes of the cluster as one client sees them.
pub(super) struct Failover {
    shared: Shared,
    /// The address at which the client has reached this node.
    local_ip: IpAddr,
    /// The result of the last [`Failover::refresh`].
    pub(super) topology: Result<Topology, Reply>,
    /// The leader that the client knows. A subscriber gets a message when another node leads.
    known_leader: Option<Endpoint>,
}

impl Failover {
    pub(super) fn new(shared: Shared, local_ip: IpAddr) -> Self {
        Self {
            shared,
            local_ip,
            topology: Err(refusal(&Answer::NoLeader)),
            known_leader: None,
        }
    }

    /// Updates the topology.
    pub(super) async fn refresh(&mut self, inbox: &NodeHandle, session: &Session) {
        // A read waits until a majority has confirmed the leader. So a client that asks during an
        // election gets the new leader, not the dead one.
        let topology = match inbox.catch_up().await {
            Answer::Replies(_) => self.current(inbox).await.ok_or(Answer::NoLeader),
            refused => Err(refused),
        };
        self.topology = topology.map_err(|answer| refusal(&answer));
        if !session.is_subscribed() {
            self.known_leader = self
                .topology
                .as_ref()
                .ok()
                .map(|nodes| nodes.master.clone());
        }
    }

    async fn current(&self, inbox: &NodeHandle) -> Option<Topology> {
        let report = inbox.report().await?;
        let state = self.shared.look();
        let master = leader(&state, self.local_ip)?;
        let others = state.registry.members().filter(|&(id, _)| id != master.id);
        let replicas = others.filter_map(|(id, member)| {
            Some(Endpoint {
                is_down: report.silent_members.contains(&id),
                ..endpoint(id, member, self.local_ip)?
            })
        });
        Some(Topology {
            name: state.identity.name.clone(),
            own_id: state.identity.node,
            epoch: state.leadership.term,
            offset: report.status.applied,
            replicas: replicas.collect(),
            master,
        })
    }

    /// Returns an event that occurs when the cluster has a leader that the client does not know.
    pub(super) fn leader_change(&self) -> Event {
        let (shared, local_ip, known) = (
            self.shared.clone(),
            self.local_ip,
            self.known_leader.clone(),
        );
        let has_changed = move |state: &ClusterState| {
            leader(state, local_ip).is_some_and(|now| Some(now) != known)
        };
        Box::pin(async move { shared.until(has_changed).await })
    }

    /// Returns the messages for a subscriber if the leader has changed since the last call.
    pub(super) fn take_messages(&mut self, session: &Session) -> Option<Reply> {
        let state = self.shared.look();
        let new = leader(&state, self.local_ip)?;
        let old = match self.known_leader.replace(new.clone()) {
            Some(old) if old == new => return None,
            Some(old) => old,
            // The client has subscribed while the cluster had no leader.
            None => new.clone(),
        };
        Some(session.failover_messages(&state.identity.name, &old, &new))
    }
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
