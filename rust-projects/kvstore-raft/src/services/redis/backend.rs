//! The Raft log as the backend of a Redis connection.
//!
//! Pipelined requests are submitted in groups: consecutive writes become one entry of the log, and
//! consecutive reads need one confirmation of the leader. A group waits for the one before it, so a
//! client sees its own writes, in order. Only on the leader can writes follow earlier ones that are
//! not committed yet, because no other node knows their order in the log.

use std::sync::Arc;

use commands::Command;
use executor::{Access, Budget, Request};
use raft::Refused;
use redis_replica::Answer;
use resp::Reply;
use resp_server::{
    Backend, Client, Clients, Commit, Executed, ServerInfo, Session, Topology, size_parameters,
};

use super::attest::Attester;
use super::contact::can_read;
use super::failover::Failover;
use super::refusal::refusal;
use crate::metrics::Consistency;
use crate::node::cluster_state::Shared;
use crate::node::request_queue::{DataStatus, NodeHandle, Status};

/// Maximum size of a command in bytes.
pub(super) const MAX_REQUEST_BYTES: usize = 16 << 20;
/// A group takes no further request once it has this many requests, or this many bytes.
const GROUP_REQUESTS: usize = 256;
const GROUP_BYTES: usize = 1 << 20;

/// One connection's access to the node.
#[derive(Clone)]
pub(super) struct NodeBackend {
    /// `None` for the reads of the node itself.
    client: Option<Arc<Client>>,
    clients: Arc<Clients>,
    shared: Shared,
    inbox: NodeHandle,
    budget: Budget,
    failover: Failover,
    /// Status of the node at the client's last INFO command.
    status: Option<Box<(Status, DataStatus)>>,
    /// The id of the connection's last group of writes.
    last_write: replica::Client,
}

impl NodeBackend {
    /// Returns the function that creates the backend of each connection.
    pub(super) fn factory(
        clients: Arc<Clients>,
        shared: Shared,
        inbox: NodeHandle,
    ) -> impl Fn(Arc<Client>) -> Self + Clone {
        move |client| Self {
            failover: Failover::new(shared.clone(), client.local.ip()),
            client: Some(client),
            clients: Arc::clone(&clients),
            shared: shared.clone(),
            inbox: inbox.clone(),
            budget: redis_replica::write_budget(Budget::within(
                clients.memory_budget_bytes(),
                storage::Limits::default(),
            )),
            status: None,
            last_write: 0,
        }
    }

    /// Turns this backend into one whose reads do not count as those of a client.
    pub(super) fn internal(mut self) -> Self {
        self.client = None;
        self
    }

    /// Begins a `group` of writes, which may follow the uncommitted group `after`.
    fn write(&mut self, group: &[Request], after: Option<replica::Client>) -> Commit {
        let id = self.inbox.new_id();
        self.last_write = id;
        let request = redis_replica::encode(group);
        let count = group.len();
        let publishers = group.iter().enumerate().filter(|(_, it)| it.publishes());
        let publishers = Vec::from_iter(publishers.map(|(index, it)| (index, it.clone())));

        let (inbox, shared) = (self.inbox.clone(), self.shared.clone());
        let (clients, client) = (Arc::clone(&self.clients), self.client.clone());
        let replies = async move {
            let answer = inbox.write_after(id, after, request, client.clone()).await;
            if after.is_some() && matches!(answer, Answer::Refused(_) | Answer::NoLeader) {
                return Vec::new();
            }

            let mut replies = to_replies(answer, count, &shared, client.as_deref());
            for (index, request) in publishers {
                if let Some(reply) = replies.get_mut(index) {
                    request.count_receivers(reply, |message| clients.receivers(message));
                }
            }
            replies
        };
        Commit {
            requests: count,
            reply_bytes: 0,
            replies: Box::pin(replies),
        }
    }

    async fn read(&self, kind: Consistency, group: &[Request]) -> Answer {
        let client = || self.client.clone();
        match self.inbox.read(kind, group, client()).await {
            // A repair of the state has interrupted the reads. It is safe to repeat them.
            Answer::Unknown => match self.inbox.read(kind, group, client()).await {
                // A read has no effect, so its outcome is never unknown.
                Answer::Unknown => Answer::NoLeader,
                answer => answer,
            },
            answer => answer,
        }
    }
}

/// Returns the first `requests` that can be submitted together, and their kind.
fn first_group(requests: &[Request]) -> (&[Request], Consistency) {
    let kind = consistency(&requests[0]);
    let mut bytes = 0;
    let belongs = |request: &&Request| {
        let has_room = bytes < GROUP_BYTES;
        bytes += request.memory_bytes();
        has_room && consistency(request) == kind
    };
    let group = requests.iter().take(GROUP_REQUESTS).take_while(belongs);
    (&requests[..group.count()], kind)
}

/// Returns the replies to a group of `count` requests. A node that is cut off also sends the
/// `client` away.
fn to_replies(
    answer: Answer,
    count: usize,
    shared: &Shared,
    client: Option<&Client>,
) -> Vec<Reply> {
    if matches!(answer, Answer::NoLeader | Answer::Unknown)
        && shared.read().is_cut_off
        && let Some(client) = client
        && client.needs_leader()
    {
        client.close_after_reply();
    }

    match answer {
        Answer::Replies(replies) => replies,
        // The next request may be a deletion.
        full @ Answer::Refused(Refused::DiskFull) => vec![refusal(&full)],
        other => vec![refusal(&other); count],
    }
}

fn consistency(request: &Request) -> Consistency {
    match request.access() {
        Access::StaleRead => Consistency::StaleRead,
        Access::Read => Consistency::Read,
        Access::Watch | Access::Write => Consistency::Write,
    }
}

impl Backend for NodeBackend {
    const SUBMITS_PING: bool = true;
    const COMMITS_EMPTY_WRITES: bool = true;
    const LISTS_REMOTE_CLIENTS: bool = true;
    const REQUEST_SIZE_ADVICE: &str =
        "on kvs-node, --max-client-memory-mib does not raise this limit";

    fn server(&self) -> &dyn ServerInfo {
        self
    }

    fn budget(&self) -> &Budget {
        &self.budget
    }

    async fn submit(&mut self, requests: &[Request], executed: &mut Executed) {
        match first_group(requests) {
            (group, Consistency::Write) => executed.commit = Some(self.write(group, None)),
            (group, kind) => {
                let answer = self.read(kind, group).await;
                let client = self.client.as_deref();
                executed.replies = to_replies(answer, group.len(), &self.shared, client);
            }
        }
    }

    fn submit_next(&mut self, requests: &[Request], executed: &mut Executed) {
        let state = self.shared.read();
        let leads = state.leadership.leader == Some(state.identity.node);
        drop(state);

        if leads && let (group, Consistency::Write) = first_group(requests) {
            executed.commit = Some(self.write(group, Some(self.last_write)));
        }
    }

    async fn kill_script(&mut self) -> Result<bool, Reply> {
        super::kill::kill_script(&self.shared, &self.inbox).await
    }

    async fn prepare(&mut self, command: &Command<'_>, session: &Session) -> Option<Reply> {
        let shared = &self.shared;
        let inbox = &self.inbox;

        match command.name() {
            "ATTEST" => {
                let attester = Attester { shared, inbox };
                let (Ok(reply) | Err(reply)) =
                    attester.attest(command.args(), session.database()).await;
                return Some(reply);
            }
            "WAIT" => return synced_replicas(inbox).await,
            "WAITAOF" => {
                let counts = vec![Reply::Integer(1), synced_replicas(inbox).await?];
                return Some(Reply::Array(counts));
            }
            "INFO" => self.status = inbox.status().await.map(Box::new),
            "CLUSTER" if !self.clients.emulates_cluster() => {}
            "CLUSTER" | "ROLE" => self.failover.refresh(inbox).await,
            "SENTINEL" => {
                self.failover.refresh(inbox).await;
                // After an error reply, some libraries do not ask the next sentinel.
                if self.failover.topology.is_err() {
                    self.client.as_ref()?.close_now().await;
                }
            }
            // A node that is behind would send earlier messages again. It confirms the subscription
            // before it closes the connection, because libraries renew only confirmed ones.
            "PSUBSCRIBE" | "SSUBSCRIBE" | "SUBSCRIBE" if !can_read(inbox).await => {
                self.client.as_ref()?.close_after_reply();
            }
            _ => {}
        }
        None
    }

    async fn other_servers(&mut self) -> Result<usize, Reply> {
        self.failover.refresh(&self.inbox).await;
        self.failover.topology.as_ref().map_err(Reply::clone)?;
        Ok(self.failover.live_peers)
    }
}

/// Returns the number of replicas that have synced every acknowledged write: a majority, without
/// the one node that counts as the master.
async fn synced_replicas(inbox: &NodeHandle) -> Option<Reply> {
    let voters = inbox.report().await?.configuration.voters.len();
    Some(Reply::Integer(voters as i64 / 2))
}

impl ServerInfo for NodeBackend {
    fn clients(&self) -> &Clients {
        &self.clients
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.clients.info(sections);
        info.set_backend_defaults();
        info.set("Server", "kvs_node_version", env!("CARGO_PKG_VERSION"));
        if let Some((status, data)) = self.status.as_deref() {
            info.set("Replication", "master_repl_offset", status.applied);
            info.set_data(&data.summary);
            info.set("Stats", "expired_keys", data.removed.expired);
            info.set("Stats", "evicted_keys", data.removed.evicted);
            if let Some(error) = &data.maintenance_error {
                info.set("Persistence", "maintenance_error", error);
            }

            let leader = status
                .leader
                .map_or("none".to_owned(), |leader| leader.to_string());
            let role = format!("{:?}", status.role).to_lowercase();
            for (name, value) in [
                ("raft_node", status.id.to_string()),
                ("raft_role", role),
                ("raft_term", status.term.to_string()),
                ("raft_leader", leader),
                ("raft_last_index", status.last.index.to_string()),
                ("raft_committed", status.committed.to_string()),
                ("raft_applied", status.applied.to_string()),
                ("raft_state_hash", format!("{:016x}", status.hash)),
            ] {
                info.set("Raft", name, value);
            }

            if let Some(ms) = status.clock_skew_ms {
                info.set("Server", "clock_skew_ms", ms);
            }
        }
        info.into_text()
    }

    fn topology(&self, _: &Session) -> Result<Topology, Reply> {
        self.failover.topology.clone()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        let mut parameters = self.clients.parameters();
        parameters.push(("appendfsync", "always".to_owned()));
        parameters.extend(size_parameters(self.budget.limits, MAX_REQUEST_BYTES));
        parameters
    }
}
