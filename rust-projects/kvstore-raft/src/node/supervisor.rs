//! Starts the node's thread, and repairs a damaged state with the help of a peer.
//!
//! A repair stops the replica, replaces the whole state by a snapshot of a peer, and starts the replica again. For Raft, this is the same as a
//! restart: the log and the vote stay. Copying only the damaged value would be wrong, because the peer may already have a newer one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::{Index, NodeId};
use replica::{Settings, Stop};
use tokio::runtime::Handle;
use tonic::{Code, Status};

use super::cluster_state::{Leadership, Shared};
use super::peers::{Peers, client};
use super::request_queue::{NodeHandle, NodeRequest, RequestReceiver};
use super::snapshots;
use super::thread::{Node, NodeError};
use crate::base::config::Config;
use crate::data_dir::engines::StateDirs;
use crate::data_dir::open::{compacted_index, open};

/// Time for which a node repeats its request for a snapshot. The peers may still be starting.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two requests for a snapshot, and between two checks of the engine for damage.
const PAUSE: Duration = Duration::from_secs(1);
/// Minimum time between two repairs that background checks start.
const REPAIR_INTERVAL: Duration = Duration::from_secs(3600);

/// Everything that is needed to start the node's thread.
pub(crate) struct Supervisor {
    pub(crate) config: Config,
    pub(crate) settings: Settings,
    pub(crate) states: StateDirs,
    pub(crate) shared: Shared,
    pub(crate) inbox: NodeHandle,
    pub(crate) incoming: Arc<RequestReceiver>,
}

impl Supervisor {
    /// Runs the node until it is stopped or fails. Must be called on a blocking thread of the runtime.
    pub(crate) fn run(self) -> Result<Stop, NodeError> {
        loop {
            let error = match self.run_replica() {
                Err(error) if error.needs_new_state() => error,
                ended => return ended,
            };
            tracing::error!(%error, "asking the other nodes for a copy of the state");
            let standing = self.shared.look().standing.clone();
            self.shared.stand(Leadership {
                leader: None,
                ..standing
            });
            // The node can continue with damage that no command has run into.
            let is_usable = matches!(error, NodeError::FoundDamage(_));
            let is_repaired = self.repair(is_usable)?;
            if self.incoming.contains_stop() {
                return Ok(Stop::Asked);
            }
            if !is_repaired && !is_usable && !matches!(error, NodeError::NoSpaceForSnapshot) {
                return Err(error);
            }
        }
    }

    fn run_replica(&self) -> Result<Stop, NodeError> {
        let (config, started) = (&self.config, Instant::now());
        let identity = self.shared.look().identity.clone();
        let (settings, engine) = (self.settings.clone(), self.states.engine()?);
        let (replica, log) = open(
            &config.data_dir,
            &identity,
            settings,
            config.segment_bytes,
            engine,
        )?;
        let (shared, inbox) = (self.shared.clone(), self.inbox.clone());
        let peers = Peers::connect(
            shared.clone(),
            inbox.clone(),
            &config.peers(),
            config.election_timeout,
        )?;
        let incoming = Arc::clone(&self.incoming);
        let disk = (log, self.states.clone());
        Node::new(replica, disk, peers, shared, inbox, incoming, started).run()
    }

    /// Replaces the state by a snapshot of a peer. Returns false if no peer has sent one.
    ///
    /// If the snapshot does not fit beside the old state, deletes the old state first, unless it `is_usable`. The repair then has no time limit.
    fn repair(&self, is_usable: bool) -> Result<bool, NodeError> {
        let min_index = compacted_index(&self.config.data_dir, self.config.segment_bytes)?;
        let (began, mut is_deleted) = (Instant::now(), false);
        for (&peer, address) in self.peer_addresses().iter().cycle() {
            let status = match Handle::current().block_on(self.fetch(address, min_index)) {
                Ok(snapshot) => {
                    snapshot.replace_state()?;
                    tracing::warn!(
                        peer,
                        "repaired the state with a copy from another node; check the disk of this node"
                    );
                    return Ok(true);
                }
                Err(status) => status,
            };
            tracing::warn!(
                peer,
                reason = status.message(),
                "did not get a copy of the state"
            );
            std::thread::sleep(PAUSE);
            if status.code() == Code::ResourceExhausted && !is_usable && !is_deleted {
                tracing::warn!("deleting the old state to make space for the copy");
                is_deleted = self
                    .states
                    .stage()
                    .and_then(replica::Staging::switch)
                    .is_ok();
            }
            if self.incoming.contains_stop() || (!is_deleted && began.elapsed() > REPAIR_TIMEOUT) {
                break;
            }
        }
        tracing::error!(
            "cannot repair the state: start another node of the cluster, or restore a backup"
        );
        Ok(false)
    }

    fn peer_addresses(&self) -> BTreeMap<NodeId, String> {
        let view = self.shared.look();
        let mut addresses = view.identity.places.clone();
        let announced = view.registry.members();
        addresses.extend(announced.map(|(node, member)| (node, member.peer_addr.clone())));
        addresses.extend(self.config.peers());
        addresses.retain(|&node, _| node != self.config.id && !view.registry.is_removed(node));
        addresses
    }

    async fn fetch(
        &self,
        address: &str,
        min_index: Index,
    ) -> Result<replica::ReceivedSnapshot, Status> {
        let channel = self.shared.look().authenticator.channel(address);
        let channel = channel.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let request = proto::peer::FetchRequest {
            cluster: self.shared.look().cluster.clone(),
            from: self.config.id,
            min_index,
        };
        snapshots::fetch(client(channel), request, self.states.clone()).await
    }
}

/// Tells the node's thread about damage that the engine finds in the background. Never completes.
pub(crate) async fn report_damage(states: StateDirs, inbox: NodeHandle) {
    loop {
        tokio::time::sleep(PAUSE).await;
        if states.damage().is_some() {
            inbox.send(NodeRequest::CheckDamage);
            tokio::time::sleep(REPAIR_INTERVAL).await;
        }
    }
}
