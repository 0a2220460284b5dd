//! Checks whether this node may execute a request: the request must be for this node and its region, and its keys must be in the right key
//! space.
//!
//! In API version 2, a key begins with its mode, `r` or `x`, and three bytes for the number of the key space. In version 1, all keys are of
//! one kind and have no prefix. The bounds of a region are memory-comparable keys, except with raw keys of version 1, which are not
//! encoded.

use std::sync::Arc;

use bytes::Bytes;
use proto::tikv::errorpb::{
    self, EpochNotMatch, KeyNotInRegion, NotLeader, RegionNotFound, StoreNotMatch,
};
use proto::tikv::kvrpcpb::{ApiVersion, Context};
use proto::tikv::metapb;
use raft::NodeId;
use replica::{Epoch, Region};
use storage::{Direction, KeyRange};

use super::MAX_REPLY_BYTES;
use super::convert::range;
use super::store::{Failure, Store};
use crate::base::config::Api;
use crate::node::cluster_state::ClusterState;

type Result<T> = std::result::Result<T, Failure>;

/// Id of the only region.
pub(super) const REGION_ID: u64 = 1;

/// Maximum length of a key, the same as in TiKV (`storage.max-key-size`). The engine allows longer keys, but each lock repeats the primary
/// key, and each version repeats its key.
pub(super) const MAX_KEY_BYTES: usize = 8 << 10;
/// Maximum length of a value. A longer one could be written, but would not fit into a reply.
pub(super) const MAX_VALUE_BYTES: usize = MAX_REPLY_BYTES - 2 * MAX_KEY_BYTES;

/// Maximum number of keys, ranges or transactions in a request. Many more would delay the other TiKV clients for seconds.
const MAX_ITEMS: usize = 100_000;

/// The kind of keys that a request uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Raw,
    Transactional,
}

/// Returns the region's replica on a node, which TiKV calls a peer. The peer has the same number as the node, because there is only one
/// region.
pub(super) fn peer(node: NodeId) -> metapb::Peer {
    metapb::Peer {
        id: node,
        store_id: node,
        ..metapb::Peer::default()
    }
}

/// Returns the region in TiKV's format.
pub(super) fn region(view: &ClusterState) -> metapb::Region {
    let region = &view.standing.region;
    metapb::Region {
        id: REGION_ID,
        start_key: region.start.clone(),
        end_key: region.end.clone(),
        region_epoch: Some(epoch(region.epoch)),
        peers: view
            .registry
            .members()
            .map(|(node, _)| peer(node))
            .collect(),
    }
}

fn epoch(epoch: Epoch) -> metapb::RegionEpoch {
    metapb::RegionEpoch {
        conf_ver: epoch.configuration,
        version: epoch.version,
    }
}

/// Returns an error which says that this node is not the leader. It names the leader, if known.
pub(super) fn not_leader(view: &ClusterState) -> errorpb::Error {
    let leader = view.standing.leader;
    let other = leader.filter(|leader| *leader != view.identity.node);
    errorpb::Error {
        message: "this node is not the leader of the region".into(),
        not_leader: Some(NotLeader {
            region_id: REGION_ID,
            leader: other.map(peer),
        }),
        ..errorpb::Error::default()
    }
}

/// Returns an error which says that the region has changed. It contains the current region.
pub(super) fn epoch_not_match(view: &ClusterState) -> errorpb::Error {
    errorpb::Error {
        message: "the region has changed".into(),
        epoch_not_match: Some(EpochNotMatch {
            current_regions: vec![region(view)],
        }),
        ..errorpb::Error::default()
    }
}

/// Checks that the client uses the API version of the cluster.
pub(super) fn check_version(api: Api, context: &Context) -> Result<()> {
    let asked = context.api_version();
    if api.serves(asked) {
        return Ok(());
    }
    let (version, advice) = match api {
        Api::V2 => (
            "2",
            "give the client a keyspace, as with `Config::with_default_keyspace()`",
        ),
        Api::V1Raw | Api::V1Transactional => ("1", "configure the client without a keyspace"),
    };
    let asked = match asked {
        ApiVersion::V1 => "1",
        ApiVersion::V1ttl => "1 with time to live",
        ApiVersion::V2 => "2",
    };
    Err(Failure::Invalid(format!(
        "the cluster has API version {version}, but the request has version {asked}: {advice}"
    )))
}

/// Checks that a key is not too long.
pub(super) fn check_key_length(key: &[u8]) -> Result<()> {
    match key.len() {
        ..=MAX_KEY_BYTES => Ok(()),
        len => Err(Failure::Invalid(format!(
            "the key is {len} bytes long, the limit is {MAX_KEY_BYTES}, as in TiKV"
        ))),
    }
}

/// Checks that a list in a request is not too long.
pub(super) fn check_count(count: usize) -> Result<()> {
    match count {
        ..=MAX_ITEMS => Ok(()),
        _ => Err(Failure::Invalid(format!(
            "the request has more than {MAX_ITEMS} keys, ranges or transactions: send several smaller requests"
        ))),
    }
}

/// Checks that a value is short enough to fit into a reply.
pub(super) fn check_value(value: &[u8]) -> Result<()> {
    match value.len() {
        ..=MAX_VALUE_BYTES => Ok(()),
        len => Err(Failure::Invalid(format!(
            "the value is {len} bytes long, the limit is {MAX_VALUE_BYTES}, because a reply has at most 4 MiB: split the value"
        ))),
    }
}

/// A request that was accepted for the current region. Its methods check keys and ranges of the request.
pub(super) struct Admission {
    api: Api,
    mode: Mode,
    region: Arc<Region>,
}

impl Admission {
    /// Checks that a request is for this node, and that the client knows the current region and the API version.
    pub(super) fn new(store: &Store, mode: Mode, context: Option<&Context>) -> Result<Self> {
        let view = store.shared().look();
        let context =
            context.ok_or_else(|| Failure::Invalid("the request has no context".into()))?;
        let refuse = |error| Err(Failure::Region(Box::new(error)));
        let own = view.identity.node;
        let asked = context.peer.as_ref().map_or(0, |peer| peer.store_id);
        if asked != own {
            return refuse(errorpb::Error {
                message: "the request is for another store".into(),
                store_not_match: Some(StoreNotMatch {
                    request_store_id: asked,
                    actual_store_id: own,
                }),
                ..errorpb::Error::default()
            });
        }
        if context.region_id != REGION_ID {
            return refuse(errorpb::Error {
                message: "this store has no such region".into(),
                region_not_found: Some(RegionNotFound {
                    region_id: context.region_id,
                }),
                ..errorpb::Error::default()
            });
        }
        // A node that has just become the leader does not know the API version yet.
        let Some(api) = store
            .api
            .get()
            .filter(|_| view.standing.leader == Some(own))
        else {
            return Err(Failure::NotLeader);
        };
        check_version(api, context)?;
        check_count(context.resolved_locks.len() + context.committed_locks.len())?;
        let region = Arc::clone(&view.standing.region);
        if context.region_epoch != Some(epoch(region.epoch)) {
            return Err(Failure::Stale);
        }
        Ok(Self { api, mode, region })
    }

    /// Checks a request for single keys in the same way as [`Self::new`], and also that the region contains `keys`.
    pub(super) fn of_keys<'a>(
        store: &Store,
        mode: Mode,
        context: Option<&Context>,
        keys: impl IntoIterator<Item = &'a Bytes>,
    ) -> Result<Self> {
        let admission = Self::new(store, mode, context)?;
        for (count, key) in (1..).zip(keys) {
            check_count(count)?;
            admission.check_key(key)?;
        }
        Ok(admission)
    }

    /// Returns the epoch of the region.
    pub(super) fn epoch(&self) -> Epoch {
        self.region.epoch
    }

    /// Returns the range of all keys in the region.
    pub(super) fn region(&self) -> KeyRange {
        let bound = |bound| self.api.of_region(bound);
        range(bound(&self.region.start), bound(&self.region.end))
    }

    /// Returns the part of a scan's range `[start, end)` that is in the region. The region must contain the key at which the scan begins.
    pub(super) fn scan(
        &self,
        (mut start, mut end): (Bytes, Bytes),
        direction: Direction,
    ) -> Result<KeyRange> {
        match direction {
            Direction::Forward => {
                self.check_key(&start)?;
                if !self.contains_end(&end) {
                    end = self.api.of_region(&self.region.end);
                }
            }
            Direction::Reverse => {
                self.check_mode(&start)?;
                if !self.contains_end(&end) {
                    match self.api {
                        // With raw keys of version 1, the region contains all keys, and a client that scans backwards from the last key
                        // sends an empty `end`.
                        Api::V1Raw => end = self.region.end.clone(),
                        Api::V2 | Api::V1Transactional => return Err(self.not_in_region(&end)),
                    }
                }
                start = start.max(self.api.of_region(&self.region.start));
            }
        }
        Ok(range(start, end))
    }

    /// Returns `[start, end)` if the region contains the whole range.
    pub(super) fn whole_range(&self, start: Bytes, end: Bytes) -> Result<KeyRange> {
        self.check_key(&start)?;
        match self.contains_end(&end) {
            true => Ok(range(start, end)),
            false => Err(self.not_in_region(&end)),
        }
    }

    /// Checks that a key has the right kind and length and is in the region.
    fn check_key(&self, key: &Bytes) -> Result<()> {
        self.check_mode(key)?;
        check_key_length(key)?;
        match self.region.contains(&self.api.in_region(key)) {
            true => Ok(()),
            false => Err(self.not_in_region(key)),
        }
    }

    /// Checks that a key is of the kind that the request needs.
    fn check_mode(&self, key: &[u8]) -> Result<()> {
        if self.api.mode_of(key) == Some(self.mode) {
            return Ok(());
        }
        let (kind, other, prefix) = match self.mode {
            Mode::Raw => ("raw", "transactional", 'r'),
            Mode::Transactional => ("transactional", "raw", 'x'),
        };
        Err(Failure::Invalid(match self.api {
            Api::V2 => format!(
                "the key of a {kind} request must begin with `{prefix}`: raw and transactional keys are separate"
            ),
            Api::V1Raw | Api::V1Transactional => format!(
                "the cluster was created for {other} keys with API version 1, but this is a {kind} request: create a cluster for {kind} keys, or one with API version 2 for both"
            ),
        }))
    }

    /// Returns whether a range that ends at `end` ends within the region. An empty `end` means that the range has no end.
    fn contains_end(&self, end: &[u8]) -> bool {
        let last = &self.region.end;
        last.is_empty() || (!end.is_empty() && self.api.in_region(end) <= *last)
    }

    fn not_in_region(&self, key: &Bytes) -> Failure {
        Failure::Region(Box::new(errorpb::Error {
            message: "the key is not in the region".into(),
            key_not_in_region: Some(KeyNotInRegion {
                key: key.clone(),
                region_id: REGION_ID,
                start_key: self.region.start.clone(),
                end_key: self.region.end.clone(),
            }),
            ..errorpb::Error::default()
        }))
    }
}
