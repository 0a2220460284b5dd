//! The state of the cluster as the node's services see it: this node's identity, the token, the
//! members and the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Instant;

use commands::clock::SteadyClock;
use raft::{NodeId, Term};
use replica::{Attestation, Epoch, Registry};
use tokio::sync::watch;

use super::signing_key::Signer;
use crate::auth::authentication::Authenticator;
use crate::auth::token::Token;
use crate::config::{CommonSettings, Splits};
use crate::data_dir::identity::Identity;

/// The state that a node's services share.
#[derive(Default)]
pub(crate) struct ClusterState {
    pub(crate) identity: Identity,
    /// The cluster's id in hexadecimal; empty until this node belongs to a cluster.
    pub(crate) cluster: String,
    /// The token and the certificates for connections with other nodes and operators.
    pub(crate) authenticator: Authenticator,
    /// The options that must be the same on all nodes.
    pub(crate) settings: CommonSettings,
    pub(crate) registry: Arc<Registry>,
    pub(crate) signer: Arc<Signer>,
    /// The peer address that each node has sent with its latest stream of messages. It is valid
    /// while the stream is open.
    pub(crate) stream_addresses: BTreeMap<NodeId, Weak<str>>,
    pub(crate) leadership: Leadership,
    /// The leader that [`Shared::hide_leader`] has removed from `leadership`.
    pub(crate) hidden_leader: Option<NodeId>,
    /// True while this node has lacked a leader for longer than an election takes, and sends its
    /// Redis clients away.
    pub(crate) is_cut_off: bool,
    /// The ids of the initial members that this node expects, including this node.
    pub(crate) founders: BTreeSet<NodeId>,
    pub(crate) splits: Splits,
    /// The option `--imitate-tikv`, with its file of faults.
    pub(crate) imitation: Option<Option<std::path::PathBuf>>,
    /// True if a node of another cluster has proved the token and sent a message to this node's
    /// id, while this cluster had no other member.
    pub(crate) is_expected_elsewhere: bool,
    /// The nodes that have reported that they cannot be trusted, each with its evidence.
    pub(crate) untrusted: BTreeMap<NodeId, String>,
}

impl ClusterState {
    /// Returns the known addresses of the members. The address from an open stream overrides the
    /// one in `registry`, because `registry` is outdated while this node lacks log entries.
    pub(crate) fn addresses(&self, registry: &Registry) -> BTreeMap<NodeId, String> {
        let stored = registry
            .members()
            .map(|(node, member)| (node, member.peer_addr.clone()));
        let streams = self.stream_addresses.iter();
        let current =
            streams.filter_map(|(&node, address)| Some((node, address.upgrade()?.to_string())));
        let mut addresses = BTreeMap::new();
        addresses.extend(stored.chain(current));
        addresses.retain(|&node, address| !address.is_empty() && !registry.is_removed(node));
        addresses
    }
}

/// The current term, the leader of this term, and the parts of the replicated state that the
/// services need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) term: Term,
    pub(crate) leader: Option<NodeId>,
    pub(crate) epoch: Epoch,
    pub(crate) attestation: Arc<Attestation>,
    /// `None` while the replica has no steady clock.
    pub(crate) clock: Option<TikvClock>,
}

/// The clock for timestamps and for the TTLs of TiKV's clients. Jumps of the wall clock do not
/// affect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TikvClock {
    pub(crate) steady: SteadyClock,
    /// The origin of the monotonic time for `steady`.
    pub(crate) started: Instant,
    /// The Unix time minus the steady time.
    pub(crate) offset_ms: i64,
}

impl TikvClock {
    pub(crate) fn now_ms(self) -> u64 {
        self.steady.read(self.started.elapsed())
    }

    /// Returns the Unix time minus `physical_ms`, the time in a new timestamp. The oracle can be
    /// ahead of this clock after an election.
    pub(crate) fn unix_offset_ms(self, physical_ms: u64) -> i64 {
        self.offset_ms
            .saturating_sub_unsigned(physical_ms.saturating_sub(self.now_ms()))
    }
}

/// Shared access to a [`ClusterState`]. Tasks can read the state, change it, and wait for changes.
#[derive(Clone)]
pub(crate) struct Shared(Arc<watch::Sender<ClusterState>>);

impl Shared {
    #[cfg(test)]
    pub(crate) fn set_splits(&self, splits: Splits) {
        self.0.send_modify(|view| view.splits = splits);
    }

    pub(crate) fn new(view: ClusterState) -> Self {
        Self(Arc::new(watch::Sender::new(view)))
    }

    /// Returns the state. It stays locked until the result is dropped, so drop the result soon.
    pub(crate) fn read(&self) -> watch::Ref<'_, ClusterState> {
        self.0.borrow()
    }

    pub(crate) fn set_identity(&self, identity: &Identity) {
        self.0.send_modify(|view| {
            view.cluster = identity.cluster_text();
            view.identity = identity.clone();
        });
    }

    /// Stores this node's identity and the cluster's token, once the node belongs to a cluster.
    pub(crate) fn settle(&self, identity: &Identity, token: &Token) {
        self.read().authenticator.set_token(token.clone(), None);
        self.set_identity(identity);
    }

    /// Waits until the state fulfils a condition.
    pub(crate) async fn until(&self, condition: impl FnMut(&ClusterState) -> bool) {
        // The sender lives as long as `self`, so waiting cannot fail.
        let _ = self.0.subscribe().wait_for(condition).await;
    }

    /// Records that a node of another cluster has proved the token and sent a message to this
    /// node's id.
    pub(crate) fn report_other_cluster(&self) {
        self.0.send_if_modified(|view| {
            let is_alone = view.registry.members().count() <= 1;
            is_alone && !std::mem::replace(&mut view.is_expected_elsewhere, true)
        });
    }

    pub(crate) fn set_leadership(&self, leadership: Leadership) {
        self.0.send_modify(|view| {
            view.leadership = leadership;
            view.hidden_leader = None;
        });
    }

    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        self.0.send_if_modified(|view| {
            std::mem::replace(&mut view.is_cut_off, is_cut_off) != is_cut_off
        });
    }

    /// Returns true if the cluster has other members.
    pub(crate) fn has_peers(&self) -> bool {
        self.read().registry.members().count() > 1
    }

    /// Shows no leader to the services, or shows the last one again. [`Shared::set_leadership`]
    /// replaces a hidden leader.
    pub(super) fn hide_leader(&self, is_hidden: bool) {
        self.0.send_modify(|view| {
            if is_hidden {
                view.hidden_leader = view.leadership.leader.take();
            } else {
                view.leadership.leader = view.hidden_leader.take().or(view.leadership.leader);
            }
        });
    }

    /// Stores the address of `node` until the caller drops `address`.
    pub(crate) fn learn_address(&self, node: NodeId, address: &Arc<str>) {
        self.0.send_modify(|view| {
            view.stream_addresses.insert(node, Arc::downgrade(address));
        });
    }

    /// Records the evidence with which `node` has stopped, or with `None` that it runs again.
    pub(crate) fn set_untrusted(&self, node: NodeId, evidence: Option<String>) {
        self.0.send_modify(|view| {
            view.untrusted.remove(&node);
            view.untrusted.extend(evidence.map(|text| (node, text)));
        });
    }

    pub(crate) fn learn(&self, registry: &Arc<Registry>) {
        self.0.send_modify(|view| {
            view.registry = Arc::clone(registry);
            view.untrusted.retain(|&node, _| !registry.is_removed(node));
        });
    }
}
