//! Messages between nodes over gRPC. Each node sends its messages to a peer in one stream, which is
//! opened again when it breaks.
//!
//! Raft tolerates lost messages, so the node stores nothing for an unreachable peer: it drops
//! messages that do not fit into the peer's queue, and those that waited when a stream broke. A
//! snapshot has a connection of its own (`snapshots`), and takes effect only when it has
//! arrived completely.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use prost::Message as _;
use proto::peer as pb;
use proto::peer::peer_client::PeerClient;
use proto::peer::peer_server::{Peer, PeerServer};
use raft::{Message, NodeId, Refused};
use redis_replica::Answer;
use replica::{PeerMessage, Registry, Snapshot};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{keep_alive, snapshots};
use crate::auth::authentication::ProofError;
use crate::auth::handshake::{LogRateLimiter, tls_error};
use crate::auth::tls::AddressError;
use crate::bootstrap::initial_members as founding;
use crate::config::Config;
use crate::data_dir::engines::StateDirs;
use crate::node::cluster_state::Shared;
use crate::node::request_queue::{NodeHandle, NodeRequest};
use crate::transport::peer_protocol as convert;

/// Maximum number of messages that wait for a peer, including forwarded requests.
const QUEUE: usize = RAFT_QUEUE + replica::WINDOW as usize;
/// The part of [`QUEUE`] that forwarded requests cannot use.
const RAFT_QUEUE: usize = 4096;
/// Maximum size of the forwarded requests and reports of used keys that wait for a peer.
const FORWARD_BYTES: usize = 64 << 20;
/// Used part of [`FORWARD_BYTES`] above which the connection to a peer counts as congested.
const CONGESTED_BYTES: usize = 256 << 10;
/// Maximum number of messages that wait to be sent in one stream.
const STREAM_QUEUE: usize = 64;
/// Maximum size of a message. An entry of the log must fit into it, and so must a transaction.
const MAX_MESSAGE_BYTES: usize = redis_replica::MAX_EFFECT_BYTES + (128 << 20);
/// Pause between two attempts to reach a peer.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// Maximum time by which [`report_untrusted`] delays the exit.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// gRPC metadata key in the refusal of a message. It means that the sender of the message was
/// removed from the cluster.
const REMOVED: &str = "removed";
/// gRPC metadata key of the [`crate::config::CommonSettings`] of a node that opens a stream
/// of messages.
const SETTINGS: &str = "settings";
/// gRPC metadata key of the advertised address of a node that opens a stream of messages.
const ADDRESS: &str = "peer-addr";

/// The connections to all peers.
pub(crate) struct Peers {
    cluster: String,
    id: NodeId,
    /// The metadata of each stream of messages that this node opens.
    metadata: MetadataMap,
    runtime: Handle,
    inbox: NodeHandle,
    links: BTreeMap<NodeId, Link>,
    /// The task of the latest snapshot transfer to each peer. Dropping it cancels the transfer.
    transfers: BTreeMap<NodeId, JoinSet<()>>,
    /// Peers whose address was set with `--peer`. This address is used instead of the one that the
    /// peer announces, for example to connect through a proxy.
    given: BTreeSet<NodeId>,
    shared: Shared,
    election_timeout: Duration,
}

/// A message for a peer. A forwarded request or a report of used keys also holds a part of
/// [`FORWARD_BYTES`] until the connection takes it.
type Queued = (pb::Message, Option<OwnedSemaphorePermit>);

struct Link {
    address: String,
    queue: mpsc::Sender<Queued>,
    /// The unused part of [`FORWARD_BYTES`].
    forward_bytes: Arc<Semaphore>,
    /// A separate connection: while the peer writes a snapshot to its disk, the unread chunks
    /// block the connection.
    snapshots: Channel,
}

impl Link {
    /// Reserves room for a message of `bytes` that Raft does not need. A very large one takes all
    /// the room.
    fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = bytes.min(FORWARD_BYTES);
        let permit = Arc::clone(&self.forward_bytes).try_acquire_many_owned(bytes.try_into().ok()?);
        permit.ok().filter(|_| self.queue.capacity() > RAFT_QUEUE)
    }

    fn is_congested(&self) -> bool {
        FORWARD_BYTES - self.forward_bytes.available_permits() > CONGESTED_BYTES
    }
}

impl Peers {
    /// Starts connecting to the peers at the addresses in this node's identity and in `given`. The
    /// addresses in `given` never change. Must be called within a runtime.
    ///
    /// # Errors
    /// An address is invalid.
    pub(crate) fn connect(
        shared: Shared,
        inbox: NodeHandle,
        own_address: &str,
        given: &BTreeMap<NodeId, String>,
        election_timeout: Duration,
    ) -> Result<Self, AddressError> {
        let identity = shared.read().identity.clone();
        let settings = shared.read().settings.0.clone();
        let mut metadata = MetadataMap::new();
        for (key, text) in [(SETTINGS, &settings[..]), (ADDRESS, own_address)] {
            if let Ok(value) = text.parse() {
                metadata.insert(key, value);
            }
        }

        let mut peers = Self {
            metadata,
            cluster: identity.cluster_text(),
            id: identity.node,
            runtime: Handle::current(),
            inbox,
            links: BTreeMap::new(),
            transfers: BTreeMap::new(),
            given: given.keys().copied().collect(),
            shared,
            election_timeout,
        };
        for (&peer, address) in identity.addresses.iter().chain(given) {
            peers.link(peer, address)?;
        }
        Ok(peers)
    }

    /// Starts sending messages and keep-alives to `peer`, and replaces its previous link.
    fn link(&mut self, peer: NodeId, address: &str) -> Result<(), AddressError> {
        let _in_runtime = self.runtime.enter();
        let view = self.shared.read();

        let channel = view.authenticator.channel(address)?;
        let (queue, receiver) = mpsc::channel(QUEUE);
        let inbox = self.inbox.clone();
        let metadata = self.metadata.clone();
        let messages = keep_sending(peer, channel, receiver, inbox, metadata);
        let keep_alives = keep_alive::send(
            peer,
            view.authenticator.channel(address)?,
            self.shared.clone(),
            self.inbox.clone(),
            self.election_timeout,
        );

        // Dropping the link closes its queue, and so ends the keep-alives too.
        tokio::spawn(async {
            tokio::select! {
                () = messages => {}
                () = keep_alives => {}
            }
        });

        let link = Link {
            address: address.to_owned(),
            queue,
            forward_bytes: Arc::new(Semaphore::new(FORWARD_BYTES)),
            snapshots: view.authenticator.channel(address)?,
        };
        self.links.insert(peer, link);
        Ok(())
    }

    /// Connects to new members and to members with a new address, and drops the connections to
    /// removed members. `registry` is the list of the cluster's members.
    pub(crate) fn learn(&mut self, registry: &Registry) {
        self.links.retain(|&peer, _| !registry.is_removed(peer));
        self.transfers.retain(|&peer, _| !registry.is_removed(peer));

        let addresses = self.shared.read().addresses(registry);
        for (peer, address) in addresses {
            let is_known = self
                .links
                .get(&peer)
                .is_some_and(|link| link.address == address);
            if peer == self.id || is_known || self.given.contains(&peer) {
                continue;
            }
            match self.link(peer, &address) {
                Ok(()) => tracing::info!(peer, address, "learned the address of a peer"),
                Err(error) => tracing::warn!(peer, %error, "the address of a peer cannot be used"),
            }
        }
    }

    /// Sends a message, or drops it if the peer's queue is full. If the dropped message is the
    /// forwarded request of a client, returns the refusal that a busy peer would send.
    pub(crate) fn send(&self, to: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        let link = self.links.get(&to)?;
        let busy = busy(&message);
        let is_limited = match message {
            // On a slow network, reports would pile up and delay Raft's messages.
            PeerMessage::UsedKeys(_) if link.is_congested() => return None,
            PeerMessage::Forward { .. } | PeerMessage::UsedKeys(_) => true,
            _ => false,
        };

        let message = convert::encode(&self.cluster, self.id, to, message);
        let mut permit = None;
        if is_limited {
            permit = link.reserve(message.encoded_len());
            if permit.is_none() {
                return busy;
            }
        }

        if link.queue.try_send((message, permit)).is_err() {
            tracing::debug!(to, "dropped a message: the queue of the peer is full");
            return busy;
        }
        None
    }

    /// Sends a snapshot to a peer, and reports to the node's thread whether it was delivered.
    ///
    /// Cancels the previous transfer to this peer without a report. Raft would take that report for
    /// the result of the new transfer.
    pub(crate) fn send_snapshot(
        &mut self,
        to: NodeId,
        message: PeerMessage,
        data: Option<Snapshot>,
        inbox: NodeHandle,
    ) {
        self.transfers.remove(&to);
        let client = self
            .links
            .get(&to)
            .map(|link| client(link.snapshots.clone()));
        let (Some(client), Some(data)) = (client, data) else {
            inbox.send(NodeRequest::SnapshotSent(to, false));
            return;
        };

        let message = convert::encode(&self.cluster, self.id, to, message);
        let transfer = async move {
            let sent = snapshots::send(client, message, data).await;
            match &sent {
                Ok(()) => tracing::info!(to, "a snapshot was sent"),
                Err(status) => tracing::warn!(to, %status, "a snapshot was not delivered"),
            }
            let delivered = sent.is_ok();
            inbox.send(NodeRequest::SnapshotSent(to, delivered));
        };
        let task = self.transfers.entry(to).or_default();
        task.spawn_on(transfer, &self.runtime);
    }

    /// Cancels all snapshot transfers without a report.
    pub(crate) fn cancel_snapshots(&mut self) {
        self.transfers.clear();
    }
}

/// Returns the refusal that a busy peer would send if `message` is a forwarded request, and `None`
/// for other messages.
fn busy(message: &PeerMessage) -> Option<PeerMessage> {
    let PeerMessage::Forward {
        origin, attempt, ..
    } = message
    else {
        return None;
    };
    Some(PeerMessage::NotProposed {
        boot: origin.boot,
        sequence: origin.sequence,
        attempt: *attempt,
        why: Refused::Busy,
    })
}

pub(super) fn client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Returns a client for each other member whose address is known and usable. It does not need a
/// running replica.
pub(super) fn clients(shared: &Shared, config: &Config) -> BTreeMap<NodeId, PeerClient<Channel>> {
    let view = shared.read();
    let mut addresses = view.identity.addresses.clone();
    addresses.extend(view.addresses(&view.registry));
    addresses.extend(config.peers());
    addresses.retain(|&node, _| node != config.id && !view.registry.is_removed(node));

    let connect = |(node, address): (NodeId, String)| {
        Some((node, client(view.authenticator.channel(&address).ok()?)))
    };
    addresses.into_iter().filter_map(connect).collect()
}

/// Tells the other members that this node stops because of `evidence`, so that their status and
/// their metrics can show it.
pub(crate) async fn report_untrusted(shared: &Shared, config: &Config, evidence: &str) {
    let report = pb::Untrusted {
        cluster: shared.read().cluster.clone(),
        from: config.id,
        evidence: evidence.to_owned(),
    };

    let reports = clients(shared, config).into_values().map(|mut peer| {
        let report = report.clone();
        async move { peer.report_untrusted(report).await }
    });
    // A member that misses the report shows this node as unreachable.
    let _ = tokio::time::timeout(REPORT_TIMEOUT, JoinSet::from_iter(reports).join_all()).await;
}

/// Sends the messages of a queue until it is closed. Opens a new stream when one breaks.
async fn keep_sending(
    peer: NodeId,
    channel: Channel,
    mut queue: mpsc::Receiver<Queued>,
    inbox: NodeHandle,
    metadata: MetadataMap,
) {
    let log_limiter = LogRateLimiter::default();
    while let Some(first) = queue.recv().await {
        let (stream, receiver) = mpsc::channel(STREAM_QUEUE);
        let mut client = client(channel.clone());
        let messages = ReceiverStream::new(receiver).map(|(message, _permit): Queued| message);
        let mut request = Request::new(messages);
        *request.metadata_mut() = metadata.clone();

        let forward = async {
            let mut next = Some(first);
            while let Some(message) = next {
                if stream.send(message).await.is_err() {
                    break;
                }
                next = queue.recv().await;
            }
        };

        tokio::select! {
            ended = client.messages(request) => {
                if let Err(status) = ended {
                    report_stream_error(peer, &status, &inbox, &log_limiter);
                }
            }
            () = forward => {}
        }

        tokio::time::sleep(RECONNECT_PAUSE).await;
        // Messages that waited during the pause are outdated.
        while queue.try_recv().is_ok() {}
    }
}

/// Logs why the stream to `peer` has ended, and tells the node's thread if this node was removed.
fn report_stream_error(
    peer: NodeId,
    status: &Status,
    inbox: &NodeHandle,
    log_limiter: &LogRateLimiter,
) {
    tracing::debug!(%status, "the stream to a peer ended");

    let proof = ProofError::of(status).filter(|&error| error != ProofError::NoTokenYet);
    let why = tls_error(status).or(proof.map(|error| error.to_string()));
    if let Some(why) = why
        && log_limiter.allows(&why)
    {
        tracing::warn!(peer, why, "authentication with a peer failed");
    }

    let is_refused = matches!(
        status.code(),
        Code::InvalidArgument | Code::PermissionDenied
    );
    if status.metadata().contains_key(REMOVED) {
        inbox.send(NodeRequest::Removed);
    } else if is_refused && log_limiter.allows("refused") {
        tracing::warn!(
            peer,
            why = status.message(),
            "the node at a peer's address refuses messages: check --peer and --peer-addr"
        );
    }
}

/// The gRPC service that receives the messages of other nodes. It refuses messages of other
/// clusters and messages that are not for this node.
pub(crate) struct Service {
    pub(crate) shared: Shared,
    pub(crate) inbox: NodeHandle,
    /// The engines that receive snapshots; missing while the node starts or stops.
    pub(crate) states: Weak<OnceLock<StateDirs>>,
    /// Held while a snapshot is received, so that the node receives only one at a time.
    turn: tokio::sync::Mutex<()>,
    log_limiter: LogRateLimiter,
}

impl Service {
    pub(crate) fn new(
        shared: Shared,
        inbox: NodeHandle,
        states: &Arc<OnceLock<StateDirs>>,
    ) -> Self {
        Self {
            shared,
            inbox,
            states: Arc::downgrade(states),
            turn: tokio::sync::Mutex::new(()),
            log_limiter: LogRateLimiter::default(),
        }
    }

    pub(crate) fn server(self) -> PeerServer<Self> {
        PeerServer::new(self)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Logs the options in which a peer differs from this node.
    fn compare_settings(&self, peer: NodeId, peer_settings: &str) {
        let own = self.shared.read().settings.clone();
        for [option, here, there] in own.differences(peer_settings) {
            if self.log_limiter.allows(&format!("{peer} {option}")) {
                tracing::warn!(
                    peer,
                    option,
                    here,
                    there,
                    "another node has a different setting: use the same value on all nodes"
                );
            }
        }
    }

    /// Refuses a request unless it comes from a member of this cluster.
    fn check_member(&self, cluster: &str, from: NodeId) -> Result<(), Status> {
        let view = self.shared.read();
        if cluster == view.cluster && !view.registry.is_removed(from) {
            Ok(())
        } else {
            Err(Status::permission_denied(format!(
                "node {from} is not a member of this cluster"
            )))
        }
    }

    /// Checks the cluster, sender, receiver and format of a message. Returns its sender and
    /// content.
    fn accept(&self, message: pb::Message) -> Result<(NodeId, PeerMessage), Status> {
        let view = self.shared.read();
        if view.identity.cluster.is_none() {
            return Err(Status::unavailable(
                "this node does not belong to a cluster yet",
            ));
        }
        if message.cluster != view.cluster {
            if message.to == view.identity.node {
                drop(view);
                self.shared.report_other_cluster();
                if self.log_limiter.allows("cluster") {
                    tracing::warn!(
                        peer = message.from,
                        "a node of another cluster expects a member with this node's id at this address: check --data-dir and --peer-addr"
                    );
                }
            }
            return Err(Status::permission_denied(
                "this node belongs to another cluster",
            ));
        }

        if view.registry.is_removed(message.from) {
            let mut status = Status::permission_denied("the sender was removed from the cluster");
            let removed = tonic::metadata::MetadataValue::from_static("yes");
            status.metadata_mut().insert(REMOVED, removed);
            return Err(status);
        }
        if message.to != view.identity.node {
            return Err(Status::invalid_argument(format!(
                "the request reached node {}, but was meant for node {}",
                view.identity.node, message.to
            )));
        }
        let from = message.from;
        if from == 0 || from == message.to {
            return Err(Status::invalid_argument(format!(
                "{from} is not the id of another node"
            )));
        }

        if message.format != u32::from(replica::MESSAGE_FORMAT) {
            return Err(Status::invalid_argument(format!(
                "node {from} uses message format {}, but node {} uses format {}; run the same version of kvs-node on all nodes",
                message.format,
                message.to,
                replica::MESSAGE_FORMAT
            )));
        }

        let message = convert::decode(message)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok((from, message))
    }
}

/// The node that sends a stream of messages. Dropping this value tells the node's thread that the
/// stream has ended.
struct StreamSender<'a> {
    node: Option<NodeId>,
    /// The sender's advertised peer address.
    address: Option<Arc<str>>,
    inbox: &'a NodeHandle,
}

impl Drop for StreamSender<'_> {
    fn drop(&mut self) {
        self.address = None;
        if let Some(node) = self.node {
            self.inbox.send(NodeRequest::Disconnected(node));
        }
    }
}

fn stopped() -> Status {
    Status::unavailable("this node has stopped")
}

#[tonic::async_trait]
impl Peer for Service {
    async fn found(&self, request: Request<pb::Founder>) -> Result<Response<pb::Founder>, Status> {
        let view = self.shared.read();
        founding::answer(&view.identity, &view.founders, request.get_ref()).map(Response::new)
    }

    async fn keep_alive(&self, request: Request<pb::Alive>) -> Result<Response<pb::End>, Status> {
        let alive = request.get_ref();
        self.check_member(&alive.cluster, alive.from)?;
        self.inbox.keep_alives().record(alive);
        let speeds = self.inbox.disk_speeds();
        speeds.record_report(alive.from, alive.has_fast_disk, Instant::now());
        Ok(Response::new(pb::End {}))
    }

    type FetchStream = BoxStream<pb::Chunk>;

    async fn fetch(
        &self,
        request: Request<pb::FetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let request = request.get_ref();
        self.check_member(&request.cluster, request.from)?;

        let snapshot = self.inbox.export().await.ok_or_else(stopped)?;
        let snapshot = snapshot.map_err(|error| Status::internal(error.to_string()))?;
        if snapshot.meta.last.index < request.min_index {
            return Err(Status::unavailable("the node lacks too many log entries"));
        }

        let chunk = |data| pb::Chunk {
            message: None,
            data,
        };
        let full = snapshots::wait_for_full_follower(self.shared.clone(), self.states.clone());
        let pieces = ReceiverStream::new(snapshots::pieces(snapshot, full));
        Ok(Response::new(Box::pin(
            pieces.map(move |piece| piece.map(chunk)),
        )))
    }

    async fn check_majority(
        &self,
        request: Request<pb::CheckMajorityRequest>,
    ) -> Result<Response<pb::End>, Status> {
        let request = request.get_ref();
        self.check_member(&request.cluster, request.from)?;
        match self.inbox.write(replica::Request::Barrier, None).await {
            Answer::Readable(_) => Ok(Response::new(pb::End {})),
            _ => Err(Status::unavailable("the cluster accepts no writes")),
        }
    }

    async fn kill_script(
        &self,
        request: Request<pb::KillScriptRequest>,
    ) -> Result<Response<pb::KillScriptReply>, Status> {
        let request = request.get_ref();
        self.check_member(&request.cluster, request.from)?;
        let has_killed = self.inbox.running_scripts().kill_oldest();
        Ok(Response::new(pb::KillScriptReply { has_killed }))
    }

    async fn report_untrusted(
        &self,
        request: Request<pb::Untrusted>,
    ) -> Result<Response<pb::End>, Status> {
        let request = request.get_ref();
        let peer = request.from;
        self.check_member(&request.cluster, peer)?;

        // The text reaches logs and terminals.
        let evidence = request.evidence.replace(char::is_control, " ");
        if self.log_limiter.allows(&format!("{peer} untrusted")) {
            tracing::error!(
                peer,
                evidence,
                "a peer has stopped, because it cannot be trusted: keep its data directory, and replace it"
            );
        }
        self.shared.set_untrusted(peer, Some(evidence));
        Ok(Response::new(pb::End {}))
    }

    async fn messages(
        &self,
        request: Request<Streaming<pb::Message>>,
    ) -> Result<Response<pb::End>, Status> {
        let mut settings = request.metadata().get(SETTINGS).cloned();
        let address = request.metadata().get(ADDRESS);
        let address = address.and_then(|text| text.to_str().ok()).map(Arc::from);
        let mut stream = request.into_inner();
        let mut sender = StreamSender {
            node: None,
            address,
            inbox: &self.inbox,
        };

        while let Some(message) = stream.message().await? {
            let bytes = message.encoded_len();
            let (from, message) = self.accept(message)?;

            // Only the first message tells which node has opened the stream.
            let is_first = sender.node.replace(from).is_none();
            if is_first && let Some(address) = &sender.address {
                self.shared.learn_address(from, address);
                self.shared.set_untrusted(from, None);
                self.inbox.send(NodeRequest::Connected);
            }
            if let Some(settings) = settings.take() {
                self.compare_settings(from, settings.to_str().unwrap_or_default());
            }

            if !self.inbox.peer(from, message, bytes).await {
                return Err(stopped());
            }
        }
        Ok(Response::new(pb::End {}))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::Chunk>>,
    ) -> Result<Response<pb::End>, Status> {
        let mut stream = request.into_inner();
        let first = stream.message().await?;
        let first = first.ok_or_else(|| Status::data_loss("the snapshot is empty"))?;
        let message = first.message;
        let message = message.ok_or_else(|| {
            Status::invalid_argument("the first chunk of the snapshot has no Raft message")
        })?;
        let (from, PeerMessage::Raft(envelope)) = self.accept(message)? else {
            return Err(Status::invalid_argument(
                "the snapshot does not begin with a Raft message",
            ));
        };
        let Message::InstallSnapshot { snapshot, .. } = &envelope.message else {
            return Err(Status::invalid_argument(
                "the snapshot does not begin with an InstallSnapshot message",
            ));
        };

        let states = self.states.upgrade();
        let states = states.and_then(|states| states.get().cloned());
        let states =
            states.ok_or_else(|| Status::unavailable("this node is starting or stopping"))?;

        // Two snapshots at the same time would need twice the disk space.
        let _turn = self.turn.lock().await;
        tracing::info!(from, index = snapshot.last.index, "receiving a snapshot");
        let staged = snapshots::receive(states, snapshot.clone(), first.data, stream).await;
        let staged = staged.inspect_err(|status| {
            if snapshots::is_disk_full(status) {
                self.inbox
                    .send(NodeRequest::NoSpaceForSnapshot(snapshot.last.index));
            }
        })?;

        if self.inbox.send(NodeRequest::Snapshot(envelope, staged)) {
            Ok(Response::new(pb::End {}))
        } else {
            Err(stopped())
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // clippy exempts test functions only, not their helpers
mod tests {
    use replica::{Member, RequestId, StateMachine};
    use storage::{Batch, Durability, MemoryEngine};
    use test_support::DEADLINE;

    use super::*;
    use crate::node::keep_alive::tests::{listen, member};

    fn connect(
        inbox: NodeHandle,
        addresses: BTreeMap<NodeId, String>,
        given: &BTreeMap<NodeId, String>,
    ) -> Peers {
        let mut state = crate::node::cluster_state::ClusterState::default();
        state.identity.node = 1;
        state.identity.addresses = addresses;
        Peers::connect(Shared::new(state), inbox, "", given, Duration::from_secs(1)).unwrap()
    }

    fn registry(addresses: &[(NodeId, &str)]) -> Registry {
        let members = addresses.iter().map(|&(node, address)| {
            let member = Member {
                peer_addr: address.to_owned(),
                ..Member::default()
            };
            (node, member)
        });
        members.collect()
    }

    #[tokio::test]
    async fn peer_option_overrides_the_address_announced_by_the_peer() {
        let given = [(2, "127.0.0.1:2".to_owned())].into();
        let addresses = [(3, "127.0.0.1:3".to_owned())].into();
        let (inbox, _) = NodeHandle::new();
        let mut peers = connect(inbox, addresses, &given);
        peers.learn(&registry(&[
            (1, "127.0.0.1:71"),
            (2, "127.0.0.1:72"),
            (3, "127.0.0.1:73"),
            (4, "127.0.0.1:74"),
            (5, "no address at all"),
        ]));
        let links = peers.links.iter();
        let links: Vec<_> = links
            .map(|(&peer, link)| (peer, &link.address[..]))
            .collect();
        let expected = [(2, "127.0.0.1:2"), (3, "127.0.0.1:73"), (4, "127.0.0.1:74")];
        assert_eq!(links, expected);
    }

    #[tokio::test]
    async fn address_from_an_open_stream_overrides_the_stored_address() {
        let mut peers = connect(NodeHandle::new().0, BTreeMap::new(), &BTreeMap::new());
        let stored = registry(&[(2, "127.0.0.1:2")]);
        let current = Arc::from("127.0.0.1:72");
        peers.shared.learn_address(2, &current);
        peers.learn(&stored);
        assert_eq!(peers.links[&2].address, "127.0.0.1:72");
        drop(current);
        peers.learn(&stored);
        assert_eq!(peers.links[&2].address, "127.0.0.1:2");
    }

    #[test]
    fn message_of_another_format_is_refused() {
        let service = Service::new(member(2), NodeHandle::new().0, &Arc::default());
        let cluster = service.shared.read().cluster.clone();
        let mut message = convert::encode(&cluster, 1, 2, PeerMessage::Removed);
        assert!(service.accept(message.clone()).is_ok());

        message.format += 1;
        let status = service.accept(message).unwrap_err();
        assert!(status.message().contains("run the same version"));
    }

    fn forward(attempt: u64, bytes: usize) -> PeerMessage {
        PeerMessage::Forward {
            term: 1,
            origin: RequestId {
                node: 1,
                boot: 1,
                sequence: attempt,
                oldest: 1,
            },
            attempt,
            request: replica::Request::Execute(vec![b'x'; bytes].into()),
        }
    }

    #[tokio::test]
    async fn forwarded_requests_cannot_fill_the_queue_for_raft_messages() {
        let given = [(2, "127.0.0.1:2".to_owned())].into();
        let (inbox, _incoming) = NodeHandle::new();
        let none = BTreeMap::new();
        let mut peers = connect(inbox, none, &given);

        // No message leaves the queue during this test, because the test never yields to the
        // runtime.
        let refusal = |attempt| {
            Some(PeerMessage::NotProposed {
                boot: 1,
                sequence: attempt,
                attempt,
                why: Refused::Busy,
            })
        };

        peers.links.get_mut(&2).unwrap().forward_bytes = Arc::new(Semaphore::new(1000));
        assert_eq!(peers.send(2, forward(3, 600)), None);
        assert_eq!(peers.send(2, forward(4, 600)), refusal(4));

        peers.links[&2].forward_bytes.add_permits(FORWARD_BYTES / 2);
        while peers.send(2, forward(5, 1)).is_none() {}
        assert_eq!(peers.links[&2].queue.capacity(), RAFT_QUEUE);
        assert_eq!(peers.send(2, PeerMessage::Removed), None);
        assert_eq!(
            peers.send(3, forward(5, 1)),
            None,
            "requests to unknown nodes are dropped"
        );
    }

    #[tokio::test]
    async fn forwards_in_a_slow_stream_count_towards_the_quota() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let given = [(2, silent.local_addr().unwrap().to_string())].into();
        // With a token, the connection waits for the peer's proof, and takes no messages.
        let mut peers =
            Peers::connect(member(1), NodeHandle::new().0, "", &given, DEADLINE).unwrap();
        peers.links.get_mut(&2).unwrap().forward_bytes = Arc::new(Semaphore::new(3500));
        let mut accepted = 0;
        for number in 1..=8 {
            let refusal = peers.send(2, forward(number, 1000));
            accepted += usize::from(refusal.is_none());
            tokio::task::yield_now().await;
        }
        assert_eq!(accepted, 3);
    }

    #[tokio::test]
    async fn only_one_large_report_of_used_keys_waits_for_a_peer() {
        let given = [(2, "127.0.0.1:2".to_owned())].into();
        let peers = connect(NodeHandle::new().0, BTreeMap::new(), &given);
        for _ in 0..3 {
            peers.send(2, PeerMessage::UsedKeys(vec![vec![0; 1 << 20].into()]));
        }
        assert_eq!(peers.links[&2].queue.capacity(), QUEUE - 1);
    }

    /// Starts the transfer of a snapshot of 8 MiB to node 2.
    fn send_snapshot(peers: &mut Peers, inbox: &NodeHandle) {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        batch.put(&b"value"[..], vec![0; 8 << 20]);
        engine.submit(&batch).unwrap();
        engine.commit().unwrap();
        let machine =
            StateMachine::open(Arc::new(engine), &raft::Configuration::from_voters([1, 2]));
        let data = machine.unwrap().export().unwrap();
        let envelope = raft::Envelope {
            from: 1,
            to: 2,
            term: 7,
            message: Message::InstallSnapshot {
                session: 0,
                snapshot: data.meta.clone(),
            },
        };
        peers.send_snapshot(2, PeerMessage::Raft(envelope), Some(data), inbox.clone());
    }

    #[tokio::test]
    async fn new_snapshot_cancels_the_previous_one_without_a_result() {
        let (inbox, incoming) = NodeHandle::new();
        let given = [(2, "127.0.0.1:2".to_owned())].into();
        let mut peers = connect(inbox.clone(), BTreeMap::new(), &given);
        send_snapshot(&mut peers, &inbox);
        send_snapshot(&mut peers, &inbox);
        // A transfer reports its result before it drops its copy of the handle.
        let handles = Arc::strong_count(inbox.metrics());
        let began = std::time::Instant::now();
        while Arc::strong_count(inbox.metrics()) > handles - 2 {
            assert!(began.elapsed() < DEADLINE, "a transfer has not ended");
            tokio::task::yield_now().await;
        }
        let results = std::iter::from_fn(|| incoming.try_next());
        assert_eq!(results.count(), 1);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn stalled_snapshot_does_not_delay_other_messages() {
        let dir = tempfile::tempdir().unwrap();
        let states = crate::data_dir::open::open_states(
            Arc::new(storage::file::RealFs),
            dir.path(),
            storage::kvs::Options::small(),
        )
        .unwrap();
        let states = Arc::new(OnceLock::from(states));
        let (inbox, incoming) = NodeHandle::new();
        let service = Service::new(member(2), inbox, &states);
        std::mem::forget(service.turn.lock().await);
        let given = [(2, listen(service).await)].into();
        let (inbox, results) = NodeHandle::new();
        let mut peers = Peers::connect(member(1), inbox.clone(), "", &given, DEADLINE).unwrap();
        send_snapshot(&mut peers, &inbox);
        for attempt in 1..=32 {
            peers.send(2, forward(attempt, 1 << 20));
            while !matches!(incoming.next(DEADLINE).unwrap(), NodeRequest::Peer(..)) {}
        }
        assert!(results.try_next().is_none(), "the transfer has ended");
    }
}
