//! Starts the node's thread, restarts it if its log has no space, and repairs a damaged state with
//! the help of a peer.
//!
//! A repair stops the replica, replaces the whole state by a snapshot of a peer, and starts the
//! replica again. For Raft, this is the same as a restart: the log and the vote stay. Copying only
//! the damaged value would be wrong, because the peer may already have a newer one.
//!
//! If the snapshot does not fit beside the old state, the node deletes the old state, but only
//! after the other nodes have committed an entry without it. So a majority always has all
//! acknowledged writes, even if several nodes need a repair. A node without its state cannot vote,
//! lead or answer: [`replica::Replica::open`] refuses a state that lacks entries which were deleted
//! from the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::peer as pb;
use proto::peer::peer_client::PeerClient;
use raft::{Index, NodeId};
use replica::{Settings, Stop};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::cluster_state::{Leadership, Shared};
use super::peers::{self, Peers};
use super::request_queue::{NodeHandle, NodeRequest, RequestReceiver};
use super::snapshots;
use super::thread::{Node, NodeError};
use super::watchdog::watch_thread;
use crate::config::Config;
use crate::data_dir::engines::StateDirs;
use crate::data_dir::open::{compacted_index, open};

/// Time for which a node repeats its request for a snapshot. The peers may still be starting.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum number of requests to each peer before a node exits for lack of a state. Requests that
/// time out can use up [`REPAIR_TIMEOUT`].
const MIN_REPAIR_ROUNDS: u32 = 4;
/// Time within which the other nodes must commit an entry before this node deletes its state.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two requests for a snapshot, and between two checks of the engine for damage.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum time for which the transfer of a snapshot delays a stop.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time between two repairs while the engine reports damage.
const MAX_REPAIR_INTERVAL: Duration = Duration::from_secs(3600);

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
    /// Starts the tasks that notice a damaged state and a stuck thread.
    pub(crate) fn spawn_watchers(&self, tasks: &mut JoinSet<()>) {
        let shared = self.shared.clone();
        let timeout = self.config.election_timeout;
        tasks.spawn(report_damage(self.states.clone(), self.inbox.clone()));
        tasks.spawn(watch_thread(shared, self.inbox.clone(), timeout));
    }

    /// Runs the node until it is stopped or fails. Must be called on a blocking thread of the
    /// runtime.
    pub(crate) fn run(self) -> Result<Stop, NodeError> {
        let mut ever_applied = 0;
        loop {
            let error = match self.run_replica(&mut ever_applied) {
                Err(NodeError::NoSpaceForLog) if self.incoming.is_stop_requested() => {
                    return Ok(Stop::Asked);
                }
                // For Raft, this is the same as a crash before the entries were durable.
                Err(error @ NodeError::NoSpaceForLog) => {
                    tracing::warn!(%error, "dropping the unwritten entries: delete keys or add disk space");
                    continue;
                }
                Err(error) if error.needs_new_state() => error,
                ended => return ended,
            };

            tracing::error!(%error, "asking the other nodes for a copy of the state");
            let leadership = self.shared.read().leadership.clone();
            self.shared.set_leadership(Leadership {
                leader: None,
                ..leadership
            });

            // The node can continue with damage that no command has run into.
            let is_usable = matches!(error, NodeError::FoundDamage(_));
            let is_repaired = self.repair(is_usable)?;
            if self.incoming.is_stop_requested() {
                return Ok(Stop::Asked);
            }
            if !is_repaired && !is_usable && !matches!(error, NodeError::NoSpaceForSnapshot) {
                return Err(error);
            }
        }
    }

    /// Opens the replica, connects it to its peers, and runs it until it stops or fails.
    fn run_replica(&self, ever_applied: &mut Index) -> Result<Stop, NodeError> {
        let config = &self.config;
        let started = Instant::now();
        let identity = self.shared.read().identity.clone();
        let (replica, log) = open(
            &config.data_dir,
            &identity,
            self.settings.clone(),
            config.log_bytes(),
            self.states.engine()?,
        )?;

        // An operator may restore a backup on several nodes, and expect them to form one cluster.
        let configuration = replica.core().configuration().membership;
        if !config.peers().is_empty() && configuration.members().eq([config.id]) {
            tracing::warn!(
                "this node is the only member of its cluster, and --peer does not add members: start the other nodes with empty data directories and --join"
            );
        }

        if let Some(clients) = self.inbox.redis_clients().get() {
            let reader = replica.machine().engine().latest();
            clients.settings().suspend_exceeded_limit(reader);
            clients.settings().log_limits(reader);
        }

        let shared = self.shared.clone();
        let inbox = self.inbox.clone();
        let own_member = self.settings.member.as_ref();
        let peers = Peers::connect(
            shared.clone(),
            inbox.clone(),
            own_member.map_or("", |own| &own.peer_addr),
            &config.peers(),
            config.election_timeout,
        )?;

        let incoming = Arc::clone(&self.incoming);
        let budget = config.request_budget();
        let read_threads = executor::Readers::default_threads();
        let scripts = inbox.running_scripts().clone();
        let replica = redis_replica::RedisReplica::new(
            replica,
            budget,
            read_threads,
            scripts,
            self.states.memory(),
        )?;
        let disk = (log, self.states.clone());
        Node::new(replica, disk, peers, shared, inbox, incoming, started)?.run(ever_applied)
    }

    /// Replaces the state by a snapshot of a peer. Returns false if no peer has sent one.
    ///
    /// If the disk has no space for both the snapshot and the old state, and `is_usable` is false,
    /// tries to delete the old state. Once the old state is deleted, the repair has no time
    /// limit.
    fn repair(&self, is_usable: bool) -> Result<bool, NodeError> {
        let request = pb::FetchRequest {
            min_index: compacted_index(&self.config.data_dir, self.config.log_bytes())?,
            cluster: self.shared.read().cluster.clone(),
            from: self.config.id,
        };
        if !is_usable && self.peers().is_empty() {
            tracing::warn!(
                "no other node is known: waiting up to {REPAIR_TIMEOUT:?} for one to connect"
            );
        }

        let began = Instant::now();
        let mut is_deleted = false;
        let mut rounds_left = if is_usable { 0 } else { MIN_REPAIR_ROUNDS };
        // Check the time only between rounds, so that slow peers cannot keep this node from asking
        // the others.
        while is_deleted || rounds_left > 0 || began.elapsed() < REPAIR_TIMEOUT {
            rounds_left = rounds_left.saturating_sub(1);
            let peers = self.peers();
            if peers.is_empty() {
                if is_usable || self.incoming.is_stop_requested() {
                    break;
                }
                // The damaged state may contain members. Their messages will tell their addresses.
                self.incoming.drop_during_repair();
                std::thread::sleep(PAUSE);
            }

            for (peer, client) in peers {
                self.incoming.drop_during_repair();
                let fetch = snapshots::fetch(client.clone(), request.clone(), self.states.clone());
                let status = match Handle::current().block_on(unless_stopped(&self.incoming, fetch))
                {
                    None => return Ok(false),
                    Some(Ok(snapshot)) => {
                        snapshot.replace_state()?;
                        tracing::warn!(
                            peer,
                            "repaired the state with a copy from another node; check the disk of this node"
                        );
                        return Ok(true);
                    }
                    Some(Err(status)) => status,
                };

                tracing::warn!(
                    peer,
                    reason = status.message(),
                    "did not get a copy of the state"
                );
                // A peer that is down refuses at once, so without a pause this loop would flood the
                // log.
                std::thread::sleep(PAUSE);
                if snapshots::is_disk_full(&status) && !is_usable && !is_deleted {
                    is_deleted = self.delete_state(client)?;
                }
            }
        }

        tracing::error!(
            "cannot repair the state: start another node of the cluster and pass its address with --peer, or restore a backup"
        );
        Ok(false)
    }

    /// Deletes the state if `peer` confirms that the cluster works without this node. Returns
    /// whether the state was deleted.
    fn delete_state(&self, mut peer: PeerClient<Channel>) -> Result<bool, NodeError> {
        let mut request = tonic::Request::new(pb::CheckMajorityRequest {
            cluster: self.shared.read().cluster.clone(),
            from: self.config.id,
        });
        request.set_timeout(MAJORITY_TIMEOUT);
        if let Err(status) = Handle::current().block_on(peer.check_majority(request)) {
            tracing::warn!(
                reason = status.message(),
                "keeping the old state, because the cluster does not work without this node: start the other nodes, or add disk space"
            );
            return Ok(false);
        }

        // The disk can be too full even for an empty state.
        let Ok(empty) = self.states.stage() else {
            return Ok(false);
        };
        tracing::warn!("deleting the old state to make space for the copy");
        empty.switch()?;
        Ok(true)
    }

    fn peers(&self) -> BTreeMap<NodeId, PeerClient<Channel>> {
        peers::clients(&self.shared, &self.config)
    }
}

/// Returns the result of `work`; `None` if the node is asked to stop first.
async fn unless_stopped<T>(incoming: &RequestReceiver, work: impl Future<Output = T>) -> Option<T> {
    let mut work = std::pin::pin!(work);
    while !incoming.is_stop_requested() {
        if let Ok(result) = tokio::time::timeout(STOP_CHECK_INTERVAL, &mut work).await {
            return Some(result);
        }
    }
    None
}

/// Tells the node's thread about damage that background work, a script or a TiKV request has found.
/// Never completes.
async fn report_damage(states: StateDirs, inbox: NodeHandle) {
    let mut backoff = Backoff::default();
    loop {
        let is_damaged = states.damage().is_some();
        if is_damaged {
            inbox.send(NodeRequest::CheckDamage);
        }
        tokio::time::sleep(backoff.pause(is_damaged)).await;
    }
}

/// The time between two repairs. It doubles with each repair, because a repair interrupts the node
/// and may fail again. It shrinks while there is no damage.
#[derive(Default)]
struct Backoff(Duration);

impl Backoff {
    /// Returns the time until the next check for damage.
    fn pause(&mut self, is_damaged: bool) -> Duration {
        if !is_damaged {
            self.0 = self.0.saturating_sub(PAUSE);
            return PAUSE;
        }
        self.0 = (2 * self.0).clamp(REPAIR_TIMEOUT, MAX_REPAIR_INTERVAL);
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_after_a_repair_is_long_only_if_damage_persists() {
        let mut backoff = Backoff::default();
        assert_eq!(backoff.pause(true), REPAIR_TIMEOUT);
        assert_eq!(backoff.pause(true), 2 * REPAIR_TIMEOUT);
        let longest = (0..20).map(|_| backoff.pause(true)).max();
        assert_eq!(longest, Some(MAX_REPAIR_INTERVAL));
        let undamaged: Duration = (0..3600).map(|_| backoff.pause(false)).sum();
        assert_eq!(undamaged, MAX_REPAIR_INTERVAL);
        assert_eq!(backoff.pause(true), REPAIR_TIMEOUT);
    }

    #[tokio::test]
    async fn stop_ends_a_transfer_that_has_begun() {
        let (inbox, incoming) = NodeHandle::new();
        let transfer = async {
            inbox.stop();
            tokio::time::sleep(test_support::DEADLINE).await;
        };
        assert_eq!(unless_stopped(&incoming, transfer).await, None);
    }
}
