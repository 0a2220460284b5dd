//! Asks the members of a cluster for their state, for the status page.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::admin::admin_client::AdminClient;
use proto::admin::{StatusReply, StatusRequest};
use raft::NodeId;
use resp_server::http::{Disk, Load, Node, Raft};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use crate::auth::authentication::Authenticator;

/// Time after which a node's thread that does not answer is considered stuck.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

/// Time for which a result is reused, so that the load does not grow with the number of viewers.
const MAX_AGE: Duration = Duration::from_millis(100);

/// The connections to the members, and their latest answers.
#[derive(Default)]
pub(crate) struct Survey(Mutex<State>);

#[derive(Default)]
struct State {
    /// The key is the peer address.
    channels: BTreeMap<String, Option<Channel>>,
    latest: Option<(Instant, Vec<Node>)>,
}

impl Survey {
    /// Returns the states of the nodes with these peer addresses, ordered by id.
    pub(crate) async fn nodes(
        &self,
        authenticator: &Authenticator,
        addresses: &BTreeMap<NodeId, String>,
    ) -> Vec<Node> {
        if authenticator.token().is_none() {
            return addresses.keys().map(|&id| node(id, None)).collect();
        }

        let State { channels, latest } = &mut *self.0.lock().await;
        if let Some((_, nodes)) = latest.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return nodes.clone();
        }

        channels.retain(|known, _| addresses.values().any(|address| address == known));
        let mut questions = JoinSet::new();
        for (&id, address) in addresses {
            let connect = || authenticator.channel(address).ok();
            let channel = channels
                .entry(address.clone())
                .or_insert_with(connect)
                .clone();
            questions.spawn(async move { node(id, ask(channel).await.as_ref()) });
        }

        let mut nodes = questions.join_all().await;
        nodes.sort_by_key(|node| node.id);
        *latest = Some((Instant::now(), nodes.clone()));
        nodes
    }
}

async fn ask(channel: Option<Channel>) -> Option<StatusReply> {
    let mut client = AdminClient::new(channel?);
    let reply = timeout(TIMEOUT, client.status(StatusRequest {})).await;
    Some(reply.ok()?.ok()?.into_inner())
}

fn node(id: NodeId, reply: Option<&StatusReply>) -> Node {
    // Another node may have taken over the address.
    let reply = reply.filter(|reply| reply.node == id);
    Node {
        id,
        state: reply.map_or("unreachable", |reply| &reply.role).to_owned(),
        raft: reply.map(|reply| Raft {
            term: reply.term,
            last: reply.last,
            committed: reply.committed,
            applied: reply.applied,
        }),
        load: reply.map(|reply| Load {
            requests: reply.requests,
            clients: reply.clients,
            disk: Disk::new(reply.disk_total_bytes, reply.disk_available_bytes),
        }),
    }
}
