//! The regions that this node shows to TiKV clients. They are only a view: one Raft group stores
//! all keys.
//!
//! Normally there are two regions, and the second one contains no key in practice. It exists
//! because tikv-client 0.4.0 never ends a scan of raw keys in a region without an end, and other
//! clients need a region for every key. The option `--split-at` adds further boundaries.

use std::sync::LazyLock;

use bytes::Bytes;
use proto::tikv::metapb::{self, RegionEpoch};
use raft::NodeId;

use crate::node::cluster_state::ClusterState;

/// The start of the last region: 24 bytes 0xff, in memory-comparable form.
static LAST_START: LazyLock<Bytes> =
    LazyLock::new(|| percolator::memcomparable_key(&[0xff; 24]).into());

/// A range of keys as clients see it. The bounds are in memory-comparable form, and are empty if
/// the range is open on that side.
pub(super) struct Region {
    pub(super) id: u64,
    pub(super) start: Bytes,
    pub(super) end: Bytes,
    pub(super) epoch: RegionEpoch,
}

impl Region {
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && (self.end.is_empty() || key < self.end)
    }

    /// Returns whether the region has a key in `[start, end)`. An empty `end` means that the range
    /// has no end.
    pub(super) fn overlaps(&self, start: &[u8], end: &[u8]) -> bool {
        (end.is_empty() || self.start < end) && (self.end.is_empty() || start < self.end)
    }

    /// Returns the region in TiKV's format.
    pub(super) fn message(&self, view: &ClusterState) -> metapb::Region {
        metapb::Region {
            id: self.id,
            start_key: self.start.clone(),
            end_key: self.end.clone(),
            region_epoch: Some(self.epoch),
            peers: view
                .registry
                .members()
                .map(|(node, _)| peer(node))
                .collect(),
        }
    }
}

/// Returns the replica of a region on a node, which TiKV calls a peer. It has the same number as
/// the node.
pub(super) fn peer(node: NodeId) -> metapb::Peer {
    metapb::Peer {
        id: node,
        store_id: node,
        ..metapb::Peer::default()
    }
}

/// Returns the current regions, in the order of their keys.
pub(super) fn all(view: &ClusterState) -> impl Iterator<Item = Region> {
    let round = view
        .splits
        .interval_ms
        .map(|ms| crate::system::now_ms() / ms);
    let epoch = RegionEpoch {
        conf_ver: view.leadership.epoch.configuration,
        version: view.leadership.epoch.version + round.unwrap_or(0),
    };

    // A region's id depends only on its start, so it stays the same when the region's neighbours
    // split or merge.
    let splits = (2..).zip(&view.splits.keys);
    let splits = splits.filter(move |&(id, _)| round.is_none_or(|round| is_split(round, id)));
    let last = (2 + view.splits.keys.len() as u64, &*LAST_START);
    let others = splits.chain([last]).map(|(id, start)| (id, start.clone()));
    let mut starts = [(1, Bytes::new())].into_iter().chain(others).peekable();

    std::iter::from_fn(move || {
        let (id, start) = starts.next()?;
        let end = starts.peek().map_or_default(|(_, end)| end.clone());
        Some(Region {
            id,
            start,
            end,
            epoch,
        })
    })
}

/// Returns whether the region `id` exists in a round. This is true for about half of the rounds,
/// and the same on all nodes.
fn is_split(round: u64, id: u64) -> bool {
    let hash = crc32fast::hash([round, id].map(u64::to_le_bytes).as_flattened());
    hash % 7 < 4
}

/// Returns the region that contains `key`.
pub(super) fn with_key<'a>(all: &'a [Region], key: &[u8]) -> Option<&'a Region> {
    all.iter().find(|region| region.contains(key))
}

/// Returns the region before the one that contains `key`.
pub(super) fn before_key<'a>(all: &'a [Region], key: &[u8]) -> Option<&'a Region> {
    all.iter()
        .rfind(|region| !region.end.is_empty() && region.end <= key)
}
