//! The admin service for operators: status, changes of the membership, and backups.

use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use proto::admin as pb;
use proto::admin::admin_server::{Admin, AdminServer};
use raft::{NodeId, Refused};
use redis_replica::Answer;
use replica::{AdminCommand, Member, Registry};
use storage::file::{FileSystem, RealFs};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::auth::authentication::ProofError;
use crate::data_dir::engines::StateDirs;
use crate::metrics::Metrics;
use crate::node::cluster_state::Shared;
use crate::node::request_queue::{NodeHandle, Report};
use crate::node::snapshots::{Pieces, pieces, wait_for_full_follower};
use crate::services::http::survey::encode_capacity;
use crate::system::now_ms;
use crate::transport::admin_client::LEADER;
use crate::transport::peer_protocol::{checked_member, format, number, read_number};

/// Time after which a node that does not report its status is considered stuck.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum length of the prefix of attested keys, in bytes.
const MAX_PREFIX_BYTES: usize = 256;

pub(crate) struct AdminService {
    pub(crate) shared: Shared,
    pub(crate) inbox: NodeHandle,
    pub(crate) data_dir: PathBuf,
    pub(crate) states: Weak<OnceLock<StateDirs>>,
}

impl AdminService {
    pub(crate) fn server(self) -> AdminServer<Self> {
        AdminServer::new(self)
    }

    /// Returns an error until this node belongs to a cluster. The listener has already checked the
    /// token of each request.
    fn check_membership(&self) -> Result<(), Status> {
        match self.shared.read().identity.cluster {
            Some(_) => Ok(()),
            None => Err(Status::unavailable(ProofError::NoTokenYet.to_string())),
        }
    }

    fn command_of(&self, request: pb::CommandRequest) -> Result<AdminCommand, Status> {
        use pb::command_request::AdminCommand as Pb;
        let admin_command = request.admin_command;
        let admin_command = admin_command
            .ok_or_else(|| Status::invalid_argument("the request contains no command"))?;

        Ok(match admin_command {
            Pb::Promote(node) => AdminCommand::Promote(node),
            Pb::Remove(node) => AdminCommand::Remove(node),
            Pb::Transfer(node) => AdminCommand::Transfer((node != 0).then_some(node)),
            Pb::Attest(pb::Attest {
                prefix: Some(prefix),
            }) if prefix.len() > MAX_PREFIX_BYTES => {
                return Err(Status::invalid_argument(format!(
                    "the prefix may have at most {MAX_PREFIX_BYTES} bytes"
                )));
            }
            Pb::Attest(attest) => AdminCommand::Attest(
                attest.prefix.map(|prefix| prefix.to_vec().into()),
                self.shared.read().identity.cluster.unwrap_or(0),
            ),
            Pb::Add(add) => self.add_command(add)?,
        })
    }

    /// Checks the description of a new member, and returns the command that adds it.
    fn add_command(&self, add: pb::Add) -> Result<AdminCommand, Status> {
        let name = self.shared.read().identity.name.clone();
        if !add.name.is_empty() && add.name != name {
            let message = format!(
                "this is cluster `{name}`, not `{}`: check --cluster",
                add.name
            );
            return Err(Status::permission_denied(message));
        }

        let invalid = |error: crate::transport::peer_protocol::InvalidMessage| {
            Status::invalid_argument(error.to_string())
        };
        let member = Member {
            // The new node announces its own address for TiKV clients later.
            tikv_addr: add.peer_addr.clone(),
            peer_addr: add.peer_addr,
            client_addr: add.client_addr,
            version: add.version,
            format: format(add.format).map_err(invalid)?,
            incarnation: read_number(&add.incarnation).map_err(invalid)?,
        };

        if add.node == 0 {
            return Err(Status::invalid_argument("a node's id must be at least 1"));
        }
        let checked = self
            .shared
            .read()
            .authenticator
            .credentials
            .check_address(&member.peer_addr);
        checked.map_err(|error| Status::invalid_argument(error.to_string()))?;

        let member = checked_member(member).map_err(invalid)?;
        Ok(AdminCommand::Add(add.node, member))
    }

    fn done(&self) -> pb::CommandReply {
        let view = self.shared.read();
        let members = view.registry.members();
        pb::CommandReply {
            name: view.identity.name.clone(),
            cluster: number(view.identity.cluster.unwrap_or(0)),
            addresses: members
                .map(|(node, member)| pb::PeerAddress {
                    node,
                    peer_addr: member.peer_addr.clone(),
                })
                .collect(),
        }
    }

    /// Returns the error for an answer that contains no result. If another node leads, the error
    /// contains the leader's address.
    fn refusal(&self, answer: &Answer) -> Status {
        match answer {
            Answer::Refused(Refused::NotLeader(leader)) => self.not_leader(*leader),
            Answer::Refused(why) => Status::aborted(why.to_string()),
            Answer::MembershipError(why) => Status::failed_precondition(why.to_string()),
            Answer::NoLeader => Status::unavailable("no leader was found in time; try again later"),
            _ => Status::unknown(
                "outcome unknown: the change may still take effect; check `kvs-admin cluster status` before you retry",
            ),
        }
    }

    fn not_leader(&self, leader: Option<NodeId>) -> Status {
        let mut status =
            Status::unavailable("this node knows no leader; try again, or connect to another node");
        let view = self.shared.read();
        let Some(member) = leader.and_then(|leader| view.registry.get(leader)) else {
            return status;
        };
        if let Ok(address) = member.peer_addr.parse() {
            status = Status::failed_precondition("this node is not the leader");
            status.metadata_mut().insert(LEADER, address);
        }
        status
    }
}

fn role(report: &Report) -> String {
    let node = report.status.id;
    if report.configuration.is_voter(node) {
        format!("{:?}", report.status.role).to_lowercase()
    } else {
        "learner".to_owned()
    }
}

fn members(report: &Report, registry: &Registry) -> Vec<pb::Member> {
    let configuration = &report.configuration;
    configuration
        .members()
        .map(|node| {
            let known = registry.get(node).cloned().unwrap_or_default();
            let progress = report.progress.get(&node);
            pb::Member {
                node,
                votes: configuration.is_voter(node),
                peer_addr: known.peer_addr,
                client_addr: known.client_addr,
                version: known.version,
                matched: progress.map_or(0, |progress| progress.matched),
                silent_ms: progress.map_or(0, |progress| {
                    u64::try_from(progress.silent.as_millis()).unwrap_or(u64::MAX)
                }),
                untrusted: report.untrusted.get(&node).cloned(),
            }
        })
        .collect()
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn status(
        &self,
        _: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusReply>, Status> {
        self.check_membership()?;
        let report = tokio::time::timeout(TIMEOUT, self.inbox.report()).await;
        let Ok(Some(report)) = report else {
            return Err(Status::unavailable(
                "the node has stopped, or its disk is stuck",
            ));
        };

        let metrics = self.inbox.metrics();
        let disk = RealFs.space(&self.data_dir);
        let redis = metrics.clients.load(&report.storage);
        let view = self.shared.read();
        let status = report.status;
        Ok(Response::new(pb::StatusReply {
            name: view.identity.name.clone(),
            cluster: number(view.identity.cluster.unwrap_or(0)),
            node: status.id,
            role: role(&report),
            term: status.term,
            leader: status.leader.unwrap_or(0),
            last: status.last.index,
            last_term: status.last.term,
            committed: status.committed,
            applied: status.applied,
            agreed: report.agreed,
            hash: status.hash,
            requests: redis.requests + metrics.tikv_total(),
            clients: redis.clients,
            capacity: redis.capacity.map(encode_capacity),
            disk_total_bytes: disk.total,
            disk_available_bytes: disk.available,
            members: members(&report, &view.registry),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            format: replica::FORMAT.into(),
        }))
    }

    async fn execute(
        &self,
        request: Request<pb::CommandRequest>,
    ) -> Result<Response<pb::CommandReply>, Status> {
        self.check_membership()?;
        let admin_command = self.command_of(request.into_inner())?;
        match self.inbox.admin_command(admin_command).await {
            Answer::Done(_) => Ok(Response::new(self.done())),
            other => Err(self.refusal(&other)),
        }
    }

    type BackupStream = ReceiverStream<Result<pb::BackupPart, Status>>;

    async fn backup(
        &self,
        request: Request<pb::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        self.check_membership()?;

        // Once an empty read is answered, this node has applied all writes that were acknowledged
        // before the read.
        if !request.get_ref().stale {
            match self.inbox.catch_up().await {
                Answer::Replies(_) => {}
                Answer::NoLeader => return Err(Status::failed_precondition(NO_LEADER_FOR_BACKUP)),
                other => return Err(self.refusal(&other)),
            }
        }

        let snapshot = match self.inbox.export().await {
            Some(snapshot) => snapshot.map_err(|error| Status::internal(error.to_string()))?,
            None => return Err(Status::unavailable("this node has stopped")),
        };

        let last = snapshot.meta.last;
        let identity = self.shared.read().identity.clone();
        let head = pb::BackupHead {
            name: identity.name,
            cluster: number(identity.cluster.unwrap_or(0)),
            term: last.term,
            index: last.index,
            format: replica::FORMAT.into(),
        };

        let full = wait_for_full_follower(self.shared.clone(), self.states.clone());
        let (parts, receiver) = mpsc::channel(2);
        tokio::spawn(feed(
            parts,
            head,
            pieces(snapshot, full),
            Arc::clone(self.inbox.metrics()),
        ));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

const NO_LEADER_FOR_BACKUP: &str = "this node has no leader, so it may lack acknowledged writes: try again, \
    or pass --stale to back up the data that it has";

/// Sends a backup until it is complete or the client has disconnected.
async fn feed(
    parts: mpsc::Sender<Result<pb::BackupPart, Status>>,
    head: pb::BackupHead,
    mut pieces: Pieces,
    metrics: Arc<Metrics>,
) {
    use pb::backup_part::Part;
    let part = |part| pb::BackupPart { part: Some(part) };
    let mut next = Some(Ok(part(Part::Head(head))));
    while let Some(sending) = next {
        let has_failed = sending.is_err();
        if parts.send(sending).await.is_err() || has_failed {
            return;
        }
        let piece = pieces.recv().await;
        next = piece.map(|piece| piece.map(|data| part(Part::Data(data))));
    }
    metrics.last_backup_s.store(now_ms() / 1000, Relaxed);
}
