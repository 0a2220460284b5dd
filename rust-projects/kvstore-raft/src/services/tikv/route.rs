//! Checks whether this node may execute a request: the request must be for this node and its
//! region, and its keys must be in the right key space.
//!
//! Each request names its API version. In version 2, a key begins with its mode, `r` or `x`, and
//! three bytes for the number of the key space. In version 1, keys have no prefix. The node stores
//! both as they are. Clients compare the bounds of a region with memory-comparable keys, except for
//! raw keys of version 1, which they do not encode.

use bytes::Bytes;
use proto::tikv::errorpb::{
    self, EpochNotMatch, KeyNotInRegion, NotLeader, RegionNotFound, StoreNotMatch,
};
use proto::tikv::kvrpcpb::{ApiVersion, Context};
use replica::Epoch;
use storage::{Direction, KeyRange};

use super::convert::range;
use super::failure::Failure;
use super::limits::{MAX_KEY_BYTES, MAX_REPLY_BYTES};
use super::placement::check_cluster;
use super::regions::{self, Region, peer};
use super::store::Store;
use crate::node::cluster_state::ClusterState;

type Result<T> = std::result::Result<T, Failure>;

/// Maximum length of a value. A longer one could be written, but would not fit into a reply.
pub(super) const MAX_VALUE_BYTES: usize = MAX_REPLY_BYTES - 2 * MAX_KEY_BYTES;

/// Maximum number of keys, ranges or transactions in a request. Many more would delay the other
/// TiKV clients for seconds.
const MAX_ITEMS: usize = 100_000;

/// The kind of keys that a request uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Raw,
    Transactional,
}

impl Mode {
    /// Returns the mode of a key of API version 2; `None` if the key is invalid.
    pub(super) fn of(key: &[u8]) -> Option<Self> {
        match key.first() {
            Some(b'r') => Some(Self::Raw),
            Some(b'x') => Some(Self::Transactional),
            _ => None,
        }
    }
}

/// Returns an error which says that this node is not the leader. It names the leader, if known.
pub(super) fn not_leader(view: &ClusterState, region_id: u64) -> errorpb::Error {
    let leader = view.leadership.leader;
    let other = leader.filter(|leader| *leader != view.identity.node);
    errorpb::Error {
        message: "this node is not the leader of the region".into(),
        not_leader: Some(NotLeader {
            region_id,
            leader: other.map(peer),
        }),
        ..errorpb::Error::default()
    }
}

/// Returns an error which says that a region has changed. It contains the current state of the
/// region.
pub(super) fn epoch_not_match(view: &ClusterState, region_id: u64) -> errorpb::Error {
    let current = regions::all(view).filter(|region| region.id == region_id);
    errorpb::Error {
        message: "the region has changed".into(),
        epoch_not_match: Some(EpochNotMatch {
            current_regions: current.map(|region| region.message(view)).collect(),
        }),
        ..errorpb::Error::default()
    }
}

/// Checks that a key is not too long.
fn check_key_length(key: &[u8]) -> Result<()> {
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

/// A request that was accepted for the current region. Its methods check keys and ranges of the
/// request.
pub(super) struct Admission {
    version: ApiVersion,
    mode: Mode,
    region: Region,
    epoch: Epoch,
}

impl Admission {
    /// Checks that a request is for this node, and that the client knows the current state of the
    /// region.
    pub(super) fn new(store: &Store, mode: Mode, context: Option<&Context>) -> Result<Self> {
        let view = store.shared().read();
        let context =
            context.ok_or_else(|| Failure::Invalid("the request has no context".into()))?;
        check_cluster(&view, context.cluster_id)?;
        if store.imitates_tikv {
            super::imitation::check_api_version(context)?;
        }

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

        let Some(region) = regions::all(&view).find(|region| region.id == context.region_id) else {
            return refuse(errorpb::Error {
                message: "this store has no such region".into(),
                region_not_found: Some(RegionNotFound {
                    region_id: context.region_id,
                }),
                ..errorpb::Error::default()
            });
        };

        if view.leadership.leader != Some(own) {
            return Err(Failure::NotLeader);
        }
        check_count(context.resolved_locks.len() + context.committed_locks.len())?;
        if context.region_epoch != Some(region.epoch) {
            return Err(Failure::Stale);
        }

        Ok(Self {
            version: context.api_version(),
            mode,
            region,
            epoch: view.leadership.epoch,
        })
    }

    /// Checks a request for single keys in the same way as [`Self::new`], and also that the region
    /// contains `keys`.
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

    /// Returns the epoch with which the store executes the request.
    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the part of a scan's range `[start, end)` that is in the region. The region must
    /// contain the key at which the scan begins.
    pub(super) fn scan(
        &self,
        (mut start, mut end): (Bytes, Bytes),
        direction: Direction,
    ) -> Result<KeyRange> {
        match direction {
            Direction::Forward => {
                self.check_key(&start)?;
                if !self.contains_end(&end) {
                    end = self.decode(&self.region.end);
                }
            }
            Direction::Reverse => {
                self.check_mode(&start)?;
                if !self.contains_end(&end) {
                    // A client that scans raw keys of version 1 backwards from the last key sends
                    // an empty `end` to the first region.
                    if self.encodes_keys() || !end.is_empty() {
                        return Err(self.not_in_region(&end));
                    }
                    end = self.region.end.clone();
                }
                start = start.max(self.decode(&self.region.start));
            }
        }
        Ok(range(start, end))
    }

    /// Returns `[start, end)` if the region contains the whole range.
    pub(super) fn whole_range(&self, start: Bytes, end: Bytes) -> Result<KeyRange> {
        self.check_key(&start)?;
        if self.contains_end(&end) {
            Ok(range(start, end))
        } else {
            Err(self.not_in_region(&end))
        }
    }

    /// Checks that a key has the right kind and length and is in the region.
    fn check_key(&self, key: &Bytes) -> Result<()> {
        self.check_key_of_any_region(key)?;
        if self.region.contains(&self.encode(key)) {
            Ok(())
        } else {
            Err(self.not_in_region(key))
        }
    }

    /// Checks that a key has the right kind and length.
    pub(super) fn check_key_of_any_region(&self, key: &[u8]) -> Result<()> {
        self.check_mode(key)?;
        check_key_length(key)
    }

    /// Checks that a key is of the kind that the request needs.
    fn check_mode(&self, key: &[u8]) -> Result<()> {
        if self.version != ApiVersion::V2 || Mode::of(key) == Some(self.mode) {
            return Ok(());
        }
        let (kind, prefix) = match self.mode {
            Mode::Raw => ("raw", 'r'),
            Mode::Transactional => ("transactional", 'x'),
        };
        Err(Failure::Invalid(format!(
            "the key of a {kind} request must begin with `{prefix}`: raw and transactional keys are separate"
        )))
    }

    fn encodes_keys(&self) -> bool {
        self.version == ApiVersion::V2 || self.mode == Mode::Transactional
    }

    /// Encodes a key so that it can be compared with the bounds of the region.
    fn encode(&self, key: &[u8]) -> Vec<u8> {
        if self.encodes_keys() {
            percolator::memcomparable_key(key)
        } else {
            key.to_vec()
        }
    }

    /// Decodes a bound of the region, so that it can be compared with the keys in the request. An
    /// empty bound stays empty.
    fn decode(&self, bound: &Bytes) -> Bytes {
        if self.encodes_keys() {
            percolator::memcomparable_decoded(bound)
                .unwrap_or_default()
                .into()
        } else {
            bound.clone()
        }
    }

    /// Returns whether a range that ends at `end` ends within the region. An empty `end` means that
    /// the range has no end.
    fn contains_end(&self, end: &[u8]) -> bool {
        let last = &self.region.end;
        last.is_empty() || (!end.is_empty() && self.encode(end) <= *last)
    }

    fn not_in_region(&self, key: &Bytes) -> Failure {
        Failure::Region(Box::new(errorpb::Error {
            message: "the key is not in the region".into(),
            key_not_in_region: Some(KeyNotInRegion {
                key: key.clone(),
                region_id: self.region.id,
                start_key: self.region.start.clone(),
                end_key: self.region.end.clone(),
            }),
            ..errorpb::Error::default()
        }))
    }
}
