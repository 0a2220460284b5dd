//! Finds the rank of a key in the score index of a sorted set, and the key at a rank.
//!
//! An engine that [counts fast](storage::Reader::counts_fast) answers both questions itself. For
//! the others, the keys are divided into *buckets* of up to 256. A B-tree above the buckets stores
//! the number of keys below each child (an *order-statistic tree*: Cormen et al., *Introduction to
//! Algorithms*, section 14.1). A set that fits into one bucket needs no tree.
//!
//! ```text
//!   level 2   [ 610                        | 350             ]
//!   level 1   [ 200    | 160   | 250       ][ 130   | 220    ]
//!   keys      ||||||||||||||||||||||||||||||||||||||||||||||||
//! ```
//!
//! A node has two records. One has its level, and the lower bound and the id of each child. The
//! other has the sizes of the children. Most changes write only this short second record, and none
//! if a key moves within its bucket.
//!
//! Nodes and buckets are not merged, but removed when they are empty (Johnson and Shasha, *B-trees
//! with Inserts and Deletes: Why Free-at-Empty Is Better Than Merge-at-Half*, JCSS 47, 1993).

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::{Collection, Stored};
use crate::keyspace::{put_bytes, put_number, split_bytes, split_number};
use crate::{Error, Result};

/// The first byte of all keys in the score index, and so the bound of the first bucket.
pub(crate) const INDEX: &[u8] = b"s";
/// The smallest key after the score index.
pub(crate) const INDEX_END: &[u8] = b"t";

/// The first byte of the keys of all nodes. The second one tells their two records apart.
const TAG: u8 = b'r';
const CHILDREN: u8 = b'c';
const SIZES: u8 = b's';
/// The id of the root. The others come from [`crate::keyspace::Header::next_rank_node`].
const ROOT: u64 = 0;

/// Maximum number of keys in a bucket.
const CAPACITY: u64 = if cfg!(test) { 8 } else { 256 };
/// Maximum number of children of a node.
const FANOUT: usize = if cfg!(test) { 4 } else { 64 };

/// The two records of a node.
struct StoredNode {
    id: u64,
    children: Bytes,
    sizes: Bytes,
}

/// A decoded node. On level 1, its children are buckets.
struct Node<'a> {
    level: u64,
    /// At least one. The bound of the first child is ignored: it has the node's own bound.
    children: Vec<Child<'a>>,
}

/// A bucket or a node, as its parent knows it.
#[derive(Clone)]
struct Child<'a> {
    /// Its keys are not less than this bound, and less than that of the next child.
    bound: Cow<'a, [u8]>,
    /// The id of a node; 0 for a bucket.
    id: u64,
    /// Number of keys.
    size: u64,
}

/// A change that was just made to the score index.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    /// The removed keys, in order.
    pub(super) removed: &'a [Bytes],
    /// The added keys, in order.
    pub(super) added: &'a [Bytes],
}

/// Counts `change`. The length of `set` must already include it.
pub(super) fn record(set: &mut Collection<'_>, change: Change<'_>) -> Result<()> {
    if set.context.reader.counts_fast() {
        // An earlier release would trust a tree that is no longer updated.
        return match set.header.next_rank_node {
            0 => Ok(()),
            _ => remove_tree(set),
        };
    }

    match root(set)? {
        Some(_) if set.len <= CAPACITY / 2 => remove_tree(set),
        Some(root) => update(set, &root, INDEX, change).map(drop),
        None if set.len > CAPACITY => build_tree(set),
        None => Ok(()),
    }
}

/// Returns the number of keys in the index that are less than `key`.
pub(super) fn count_before(set: &Collection<'_>, key: &[u8]) -> Result<u64> {
    let bucket = descend(set, |node, _| node.child_for(key))?;
    let within = set.count(&KeyRange::half_open(bucket.bound, key.to_vec()))?;
    Ok(bucket.keys_before + within)
}

/// Returns the key that has `rank` keys before it. `rank` must be below the length of `set`.
pub(super) fn key_at(set: &Collection<'_>, rank: u64) -> Result<Bytes> {
    let bucket = descend(set, |node, before| node.child_at(rank - before))?;
    let keys = KeyRange::half_open(bucket.bound, bucket.end);

    // Walk from the nearer end of the bucket.
    let before = rank - bucket.keys_before;
    let (direction, skipped) = match bucket.size.checked_sub(before + 1) {
        Some(after) if after < before => (Direction::Reverse, after),
        _ => (Direction::Forward, before),
    };
    let key = set.nth_key(&keys, direction, skipped as usize)?;
    key.ok_or_else(|| set.damaged())
}

/// A part of the score index of a sorted set.
#[derive(Debug)]
pub struct Segment {
    /// The engine keys of the part.
    pub keys: Range<Bytes>,
    /// How to read the part, if it is the first or the last bucket.
    pub exact_scan: Option<ExactScan>,
}

/// A scan that returns all keys of a [`Segment`], and stops before the tombstones beyond them.
#[derive(Debug, Clone, Copy)]
pub struct ExactScan {
    /// The direction, which leads towards the tombstones.
    pub direction: Direction,
    /// The number of keys. A scan that asks for one more passes all the tombstones.
    pub limit: u32,
}

/// Returns the part of the index in which a scan from `position` begins: the first bucket, the last
/// bucket, or some of the buckets between them. A reverse scan begins just below `position`.
///
/// The first bucket has no lower bound, so its range includes every member that was ever removed
/// from the set's low end. Its size tells a reverse scan where to stop. The last bucket is the
/// mirror image. A single bucket counts as the first one, because most scores rise with time.
pub(crate) fn segment(
    set: &Collection<'_>,
    position: &[u8],
    direction: Direction,
) -> Result<Segment> {
    let mut keys = Bytes::from(INDEX)..Bytes::from(INDEX_END);
    let mut size = set.len;
    let mut is_first = true;
    let mut is_last = true;

    let mut next = root(set)?;
    while let Some(stored) = next {
        let node = stored.decode().ok_or_else(|| set.damaged())?;
        let last = node.children.len() - 1;
        let index = match direction {
            Direction::Forward => node.child_for(position),
            Direction::Reverse => {
                node.children[1..].partition_point(|child| *child.bound < *position)
            }
        };

        // The inner children form one segment, so the search ends with them.
        let inner = usize::from(is_first)..node.children.len() - usize::from(is_last);
        is_first &= index == 0;
        is_last &= index == last;
        let is_inner = inner.contains(&index);
        let children = if is_inner { inner } else { index..index + 1 };

        if children.start > 0 {
            keys.start = Bytes::copy_from_slice(&node.children[children.start].bound);
        }
        if let Some(following) = node.children.get(children.end) {
            keys.end = Bytes::copy_from_slice(&following.bound);
        }
        if is_inner {
            let exact_scan = None;
            return Ok(Segment { keys, exact_scan });
        }

        size = node.children[index].size;
        next = node.read_child(set, index)?;
    }

    // A larger set has lost its tree.
    let exact_scan = (size <= CAPACITY).then_some(ExactScan {
        direction: if is_first {
            Direction::Reverse
        } else {
            Direction::Forward
        },
        limit: size as u32,
    });
    Ok(Segment { keys, exact_scan })
}

/// Returns the keys of the root's records.
pub(crate) fn root_keys() -> [Bytes; 2] {
    [CHILDREN, SIZES].map(|record| record_key(record, ROOT))
}

/// Returns the key of a node's second record, if `key` is that of its first.
pub(crate) fn sizes_key_of(key: &[u8]) -> Option<Vec<u8>> {
    let id = key.strip_prefix(&[TAG, CHILDREN])?;
    Some([&[TAG, SIZES], id].concat())
}

/// Rebuilds or removes the tree if it is wrong. Returns true in this case.
pub(super) fn repair(set: &mut Collection<'_>) -> Result<bool> {
    let nodes = match root(set)? {
        None => Some(0),
        Some(root) => match verify(set, &root, INDEX, INDEX_END) {
            Ok(nodes) => Some(nodes),
            Err(Error::MissingChunk { .. }) => None,
            Err(error) => return Err(error),
        },
    };

    let records = set.count(&node_keys())?;
    if nodes.is_some_and(|nodes| records == 2 * nodes) {
        return Ok(false);
    }

    if set.len > CAPACITY && !set.context.reader.counts_fast() {
        build_tree(set)?;
    } else {
        remove_tree(set)?;
    }
    Ok(true)
}

/// The place of a bucket in the index.
struct Bucket {
    bound: Bytes,
    /// The bound of the next bucket.
    end: Bytes,
    size: u64,
    keys_before: u64,
}

/// Walks from the root to a bucket. `choose` gets each node with the number of keys before it, and
/// returns the index of a child. If the tree is absent or not needed, all keys count as one bucket.
fn descend(set: &Collection<'_>, choose: impl Fn(&Node<'_>, u64) -> usize) -> Result<Bucket> {
    let mut bucket = Bucket {
        bound: INDEX.into(),
        end: INDEX_END.into(),
        size: set.len,
        keys_before: 0,
    };
    if set.context.reader.counts_fast() {
        return Ok(bucket);
    }

    let mut next = root(set)?;
    while let Some(stored) = next {
        let node = stored.decode().ok_or_else(|| set.damaged())?;
        let index = choose(&node, bucket.keys_before);
        let child = &node.children[index];

        bucket.keys_before += size_of_all(&node.children[..index]);
        if index > 0 {
            bucket.bound = Bytes::copy_from_slice(&child.bound);
        }
        if let Some(following) = node.children.get(index + 1) {
            bucket.end = Bytes::copy_from_slice(&following.bound);
        }
        bucket.size = child.size;
        next = node.read_child(set, index)?;
    }
    Ok(bucket)
}

/// Counts `change` in a node with this lower `bound`, and in the nodes below it. Returns the
/// nodes that were split off from it.
fn update(
    set: &mut Collection<'_>,
    stored: &StoredNode,
    bound: &[u8],
    mut change: Change<'_>,
) -> Result<Vec<Child<'static>>> {
    let mut node = stored.decode().ok_or_else(|| set.damaged())?;
    let mut has_same_children = true;
    let mut has_same_sizes = true;

    // Going from the last child to the first keeps the indexes of the remaining ones valid.
    while let Some(last_key) = change.last_key() {
        let index = node.child_for(last_key);
        let child_bound = node.bound_of(index, bound);
        let own = change.split_off(child_bound);
        let size = own.applied_to(node.children[index].size);

        let split_off = match node.read_child(set, index)? {
            Some(child) => update(set, &child, child_bound, own)?,
            None if size > CAPACITY => buckets(set, child_bound, size)?.split_off(1),
            None => Vec::new(),
        };

        has_same_sizes &= own.added.len() == own.removed.len();
        node.children[index].size = size.saturating_sub(size_of_all(&split_off));
        if size == 0 {
            has_same_children = false;
            node.children.remove(index);
        } else if !split_off.is_empty() {
            has_same_children = false;
            let next = index + 1;
            node.children.splice(next..next, split_off);
        }
    }

    if has_same_children {
        if !has_same_sizes {
            let sizes = node.encode_sizes();
            set.replace(record_key(SIZES, stored.id), stored.sizes.len(), sizes);
        }
        return Ok(Vec::new());
    }

    set.delete(record_key(CHILDREN, stored.id), stored.children.len());
    set.delete(record_key(SIZES, stored.id), stored.sizes.len());
    Ok(store(set, stored.id, &node))
}

/// Stores `node` under the free `id`, unless it is empty. If it has too many children, returns the
/// nodes that are split off, for the parent. The root becomes the parent of all its parts instead.
fn store(set: &mut Collection<'_>, id: u64, node: &Node<'_>) -> Vec<Child<'static>> {
    let Node { level, children } = node;
    if children.len() <= FANOUT {
        if !children.is_empty() {
            node.insert(set, id);
        }
        return Vec::new();
    }

    let part_len = part_len(children.len() as u64, FANOUT as u64) as usize;
    let mut parts = children.chunks(part_len).map(|children| Node {
        level: *level,
        children: children.to_vec(),
    });
    if id != ROOT
        && let Some(first) = parts.next()
    {
        first.insert(set, id);
    }

    let children = parts.map(|part| part.insert_with_new_id(set)).collect();
    match id {
        ROOT => store(
            set,
            ROOT,
            &Node {
                level: level + 1,
                children,
            },
        ),
        _ => children,
    }
}

/// Divides the `size` keys from `bound` on, which are too many for one bucket.
fn buckets(set: &Collection<'_>, bound: &[u8], size: u64) -> Result<Vec<Child<'static>>> {
    let part_len = part_len(size, CAPACITY);
    let bucket = |bound: &[u8], start: u64| Child {
        bound: bound.to_vec().into(),
        id: 0,
        size: part_len.min(size - start),
    };

    let mut buckets = vec![bucket(bound, 0)];
    let mut keys = keys_from(set, bound);
    let mut previous = Bytes::new();
    let last_start = (size - 1) / part_len * part_len;
    for rank in 0..=last_start {
        let key = keys.next().ok_or_else(|| set.damaged())??;
        if rank == buckets.len() as u64 * part_len {
            buckets.push(bucket(separator(&previous, &key), rank));
        }
        previous = key;
    }
    Ok(buckets)
}

/// Returns the length of equal parts of `len` items that fill about half of `capacity`.
fn part_len(len: u64, capacity: u64) -> u64 {
    len.div_ceil(len / (capacity / 2))
}

/// Replaces the tree by one with half-full buckets and nodes. The set must not fit into a bucket.
fn build_tree(set: &mut Collection<'_>) -> Result<()> {
    remove_tree(set)?;
    set.header.next_rank_node = ROOT + 1;

    let children = buckets(set, INDEX, set.len)?;
    store(set, ROOT, &Node { level: 1, children });
    Ok(())
}

fn remove_tree(set: &mut Collection<'_>) -> Result<()> {
    // An earlier format had other records with this tag.
    let records = set.scan_keys(&KeyRange::prefix(&[TAG]), Direction::Forward);
    for key in records.collect::<Result<Vec<_>>>()? {
        set.remove(key)?;
    }

    set.header.next_rank_node = 0;
    Ok(())
}

/// Checks that a node and those below it count the keys from `start` to before `end`. Returns the
/// number of these nodes, or else the error for damage.
fn verify(set: &Collection<'_>, stored: &StoredNode, start: &[u8], end: &[u8]) -> Result<u64> {
    let node = stored
        .decode()
        .filter(|_| stored.id < set.header.next_rank_node);
    let node = node.ok_or_else(|| set.damaged())?;

    let mut nodes = 1;
    for (index, child) in node.children.iter().enumerate() {
        let child_start = node.bound_of(index, start);
        let next = node.children.get(index + 1);
        let child_end = next.map_or(end, |next| &next.bound);

        let keys = set.count(&keys_between(child_start, child_end))?;
        if keys != child.size || child_start >= child_end {
            return Err(set.damaged());
        }
        if let Some(below) = node.read_child(set, index)? {
            nodes += verify(set, &below, child_start, child_end)?;
        }
    }
    Ok(nodes)
}

/// Returns the root, if there is a tree. A set is right without one, and its next change builds the
/// tree if it needs one. That also serves a set that has lost its root, or was written with another
/// engine or release.
fn root(set: &Collection<'_>) -> Result<Option<StoredNode>> {
    match set.header.next_rank_node {
        0 => Ok(None),
        _ => StoredNode::read(set, ROOT),
    }
}

impl<'a> Change<'a> {
    fn last_key(&self) -> Option<&'a [u8]> {
        self.removed
            .last()
            .max(self.added.last())
            .map(|key| &key[..])
    }

    /// Takes the part of the change that concerns the keys from `bound` on.
    fn split_off(&mut self, bound: &[u8]) -> Self {
        let take_upper = |keys: &mut &'a [Bytes]| {
            let (lower, upper) = keys.split_at(keys.partition_point(|key| key < bound));
            *keys = lower;
            upper
        };
        Self {
            removed: take_upper(&mut self.removed),
            added: take_upper(&mut self.added),
        }
    }

    /// Returns the number of keys after the change, if there were `size` before.
    fn applied_to(&self, size: u64) -> u64 {
        let with_added = size + self.added.len() as u64;
        with_added.saturating_sub(self.removed.len() as u64)
    }
}

impl StoredNode {
    /// Returns `None` if a record is missing.
    fn read(set: &Collection<'_>, id: u64) -> Result<Option<Self>> {
        let children = set.get(&key_bytes(CHILDREN, id))?;
        let sizes = set.get(&key_bytes(SIZES, id))?;

        let records = children.zip(sizes);
        Ok(records.map(|(children, sizes)| Self {
            id,
            children,
            sizes,
        }))
    }

    fn level(&self) -> Option<u64> {
        split_number(&self.children).map(|(level, _)| level)
    }

    /// Returns `None` if the records do not fit together.
    fn decode(&self) -> Option<Node<'_>> {
        let (level, mut rest) = split_number(&self.children)?;
        let mut sizes = &self.sizes[..];

        let mut children = Vec::with_capacity(FANOUT + 1);
        while !rest.is_empty() {
            let (bound, after_bound) = split_bytes(rest)?;
            let (id, after_id) = split_number(after_bound)?;
            let (size, other_sizes) = split_number(sizes)?;
            rest = after_id;
            sizes = other_sizes;

            let bound = bound.into();
            children.push(Child { bound, id, size });
        }
        (sizes.is_empty() && !children.is_empty()).then_some(Node { level, children })
    }
}

impl Node<'_> {
    /// Returns the index of the child to which `key` belongs.
    fn child_for(&self, key: &[u8]) -> usize {
        self.children[1..].partition_point(|child| *child.bound <= *key)
    }

    /// Returns the index of the child with the key that has `rank` keys of this node before it.
    fn child_at(&self, rank: u64) -> usize {
        let mut end = 0;
        let index = self.children.iter().position(|child| {
            end += child.size;
            rank < end
        });
        index.unwrap_or(self.children.len() - 1)
    }

    /// Returns the lower bound of a child. `own_bound` is that of this node.
    fn bound_of<'b>(&'b self, index: usize, own_bound: &'b [u8]) -> &'b [u8] {
        match index {
            0 => own_bound,
            _ => &self.children[index].bound,
        }
    }

    /// Reads the node of a child. Returns `None` if the child is a bucket.
    fn read_child(&self, set: &Collection<'_>, index: usize) -> Result<Option<StoredNode>> {
        if self.level <= 1 {
            return Ok(None);
        }

        let child = StoredNode::read(set, self.children[index].id)?;
        let child = child.filter(|child| child.level() == Some(self.level - 1));
        child.map(Some).ok_or_else(|| set.damaged())
    }

    /// Adds the records of this node under the free `id`.
    fn insert(&self, set: &mut Collection<'_>, id: u64) {
        let mut children = Vec::new();
        put_number(self.level, &mut children);
        for child in &self.children {
            put_bytes(&child.bound, &mut children);
            put_number(child.id, &mut children);
        }

        set.insert(record_key(CHILDREN, id), children.into());
        set.insert(record_key(SIZES, id), self.encode_sizes());
    }

    /// Adds the records of this node, and returns its entry for a parent.
    fn insert_with_new_id(&self, set: &mut Collection<'_>) -> Child<'static> {
        let id = set.header.next_rank_node;
        set.header.next_rank_node += 1;
        self.insert(set, id);

        Child {
            bound: self.children[0].bound.to_vec().into(),
            id,
            size: size_of_all(&self.children),
        }
    }

    fn encode_sizes(&self) -> Bytes {
        let mut sizes = Vec::with_capacity(4 * self.children.len());
        for child in &self.children {
            put_number(child.size, &mut sizes);
        }
        sizes.into()
    }
}

fn size_of_all(children: &[Child<'_>]) -> u64 {
    children.iter().map(|child| child.size).sum()
}

/// Returns the shortest start of `key` that is greater than `previous`.
fn separator<'a>(previous: &[u8], key: &'a [u8]) -> &'a [u8] {
    let pairs = previous.iter().zip(key);
    let common = pairs.take_while(|(one, other)| one == other).count();
    &key[..=common]
}

fn keys_between(start: &[u8], end: &[u8]) -> KeyRange {
    KeyRange::half_open(start.to_vec(), end.to_vec())
}

/// Returns the keys of the index from `bound` on.
fn keys_from<'a>(set: &'a Collection<'_>, bound: &[u8]) -> Stored<'a, Bytes> {
    set.scan_keys(&keys_between(bound, INDEX_END), Direction::Forward)
}

/// Returns the keys of the records of all nodes.
fn node_keys() -> KeyRange {
    keys_between(&[TAG, CHILDREN], &[TAG, SIZES + 1])
}

fn record_key(record: u8, id: u64) -> Bytes {
    Bytes::copy_from_slice(&key_bytes(record, id))
}

fn key_bytes(record: u8, id: u64) -> [u8; 2 + size_of::<u64>()] {
    let mut key = [TAG; 2 + size_of::<u64>()];
    key[1] = record;
    key[2..].copy_from_slice(&id.to_be_bytes());
    key
}
