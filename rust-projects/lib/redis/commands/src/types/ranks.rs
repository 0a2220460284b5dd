//! Finds the rank of a key in the score index of a sorted set, and the key at a rank.
//!
//! The keys are divided into *buckets*, and a record holds the size of each bucket. The buckets of
//! one level are grouped into those of the next, as in a counted B-tree. A set of up to 256
//! members has no levels.
//!
//! ```text
//!   level 2   [ 610                         ][ 350             ]
//!   level 1   [ 200     ][ 160   ][ 250     ][ 130   ][ 220    ]
//!   keys      ||||||||||||||||||||||||||||||||||||||||||||||||||
//! ```
//!
//! A bucket is named by its lower bound, which is also a bound on each level below.

use std::ops::Bound;

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::{Collection, Stored};
use crate::Result;
use crate::keyspace::{put_number, take_number};

/// The first byte of all keys in the score index, and so the bound of the first bucket.
pub(super) const INDEX: &[u8] = b"s";
const TAG: u8 = b'r';
/// Number of bytes before the bound in the key of a bucket: [`TAG`] and the level.
const PREFIX_BYTES: usize = 2;
/// Maximum size of a bucket on level 1, and the factor from one level to the next.
const CAPACITY: u64 = if cfg!(test) { 8 } else { 256 };
const FANOUT: u64 = if cfg!(test) { 4 } else { 128 };
/// A bucket may be merged once its size is at most its capacity divided by this number.
const MERGE_DIVISOR: u64 = 8;
/// Number of buckets per change up to which [`prefetch`] loads all buckets.
const BUCKETS_PER_CHANGE: u64 = 4;

#[derive(Clone)]
struct Bucket {
    bound: Bytes,
    size: u64,
}

/// Announces `count` changes of the index. If there are only a few buckets for each change, one
/// scan of all buckets replaces the scans of all changes.
pub(super) fn prefetch(set: &mut Collection<'_>, count: usize) -> Result<()> {
    if count > 1 && levels(set) > 0 && set.len / CAPACITY <= BUCKETS_PER_CHANGE * count as u64 {
        set.load(TAG)?;
    }
    Ok(())
}

/// Counts `key`, which was just added to the index and to the length of `set`.
pub(super) fn add(set: &mut Collection<'_>, key: &[u8]) -> Result<()> {
    for level in 1..=levels(set) {
        let bucket = last_bucket(set, level, Bound::Included(key))?;
        resize(set, level, &bucket, bucket.size + 1)?;
    }

    // A new top level begins as one bucket with all keys, which `store` then splits.
    let level = levels(set) + 1;
    if set.len > capacity(level) {
        set.header.rank_levels = level;
        store(set, level, INDEX, set.len)?;
    }
    Ok(())
}

/// Stops counting `keys`, which are in order, and were just removed from the index.
pub(super) fn remove(set: &mut Collection<'_>, mut keys: &[Bytes]) -> Result<()> {
    // From the last key to the first, no search passes the buckets that were merged before.
    while let Some(last) = keys.last().filter(|_| levels(set) > 0) {
        let lowest = last_bucket(set, 1, Bound::Included(last))?;
        let before = keys.partition_point(|key| *key < lowest.bound);
        shrink(set, &lowest, (keys.len() - before) as u64)?;
        keys = &keys[..before];
    }
    Ok(())
}

/// Subtracts `count` from `lowest`, a bucket of level 1, and from the buckets above it.
fn shrink(set: &mut Collection<'_>, lowest: &Bucket, count: u64) -> Result<()> {
    let mut parent_bound = Bytes::from_static(INDEX);
    let mut small = Vec::new();

    for level in (1..=levels(set)).rev() {
        let bucket = match level {
            1 => lowest.clone(),
            _ => last_bucket(set, level, Bound::Included(&lowest.bound))?,
        };
        let size = bucket.size.saturating_sub(count);
        resize(set, level, &bucket, size)?;

        // The first child of a bucket must stay, because the level above uses its bound.
        if size <= capacity(level) / MERGE_DIVISOR && bucket.bound != parent_bound {
            small.push((level, bucket.bound.clone()));
        }
        parent_bound = bucket.bound;
    }

    for (level, bound) in small {
        merge(set, level, &bound)?;
    }
    Ok(())
}

/// Merges the bucket with this `bound` into the previous one: on the level `top`, and then on each
/// level below. Stops at a level on which the result would be too large.
fn merge(set: &mut Collection<'_>, top: u8, bound: &[u8]) -> Result<()> {
    for level in (1..=top).rev() {
        let bucket = last_bucket(set, level, Bound::Included(bound))?;
        let previous = last_bucket(set, level, Bound::Excluded(bound))?;
        if previous.size + bucket.size > capacity(level) {
            break;
        }

        set.delete(record_key(level, bound), encode(bucket.size).len());
        resize(set, level, &previous, previous.size + bucket.size)?;
    }
    Ok(())
}

/// Returns the number of keys in the index that are less than `key`.
pub(super) fn count_before(set: &Collection<'_>, key: &[u8]) -> Result<u64> {
    let mut from = Bytes::from_static(INDEX);
    let mut count = 0;

    // On each level, count the buckets before the one that contains `key`, and descend into it.
    for level in (1..=levels(set)).rev() {
        let mut last_size = 0;
        for bucket in buckets(set, level, &from, Bound::Included(key), Direction::Forward) {
            let bucket = bucket?;
            count += last_size;
            from = bucket.bound;
            last_size = bucket.size;
        }
    }

    let mut keys = buckets(set, 0, &from, Bound::Excluded(key), Direction::Forward);
    keys.try_fold(count, |count, key| Ok(count + key?.size))
}

/// Returns the key that has `rank` keys before it. `rank` must be below the length of `set`.
pub(super) fn key_at(set: &Collection<'_>, mut rank: u64) -> Result<Bytes> {
    let mut from = Bytes::from_static(INDEX);
    for level in (0..=levels(set)).rev() {
        (from, rank) = find(set, level, &from, rank)?;
    }
    Ok(from)
}

/// Builds all buckets again if one is wrong. Returns true in this case.
pub(super) fn repair(set: &mut Collection<'_>) -> Result<bool> {
    let records = set.scan_keys(&KeyRange::prefix(&[TAG]), Direction::Forward);
    let records: Vec<_> = records.collect::<Result<_>>()?;
    let mut is_sound = records.iter().all(|key| key.get(1) <= Some(&levels(set)));
    for level in 1..=levels(set) {
        is_sound &= agrees_with_level_below(set, level)?;
    }
    if is_sound {
        return Ok(false);
    }

    for key in records {
        set.remove(key)?;
    }
    set.header.rank_levels = 0;

    while set.len > capacity(levels(set) + 1) {
        set.header.rank_levels += 1;
        // Each step is a multiple of the one below, so the levels share their bounds.
        let level = levels(set);
        let step = capacity(level) / 2;
        let keys = whole_level(set, 0).step_by(step as usize);
        let mut firsts: Vec<_> = keys.collect::<Result<_>>()?;
        if let Some(first) = firsts.first_mut() {
            first.bound = Bytes::from_static(INDEX);
        }

        for (index, first) in (0..).zip(firsts) {
            let size = step.min(set.len.saturating_sub(index * step));
            set.insert(record_key(level, &first.bound), encode(size));
        }
    }
    Ok(true)
}

/// Returns true if each bucket of `level` has the total size of its children, and begins at the
/// bound of one. On level 1, a bound may be a key that was removed.
fn agrees_with_level_below(set: &Collection<'_>, level: u8) -> Result<bool> {
    let upper: Vec<_> = whole_level(set, level).collect::<Result<_>>()?;
    if upper.first().is_none_or(|first| first.bound != INDEX) {
        return Ok(false);
    }

    let mut sizes = vec![0; upper.len()];
    let mut shared_bounds = 0;
    for lower in whole_level(set, level - 1) {
        let lower = lower?;
        let index = upper.partition_point(|bucket| bucket.bound <= lower.bound) - 1;
        sizes[index] += lower.size;
        shared_bounds += usize::from(upper[index].bound == lower.bound);
    }

    let has_right_sizes = upper.iter().map(|bucket| bucket.size).eq(sizes);
    Ok(has_right_sizes && (level == 1 || shared_bounds == upper.len()))
}

fn whole_level<'a>(set: &'a Collection<'_>, level: u8) -> Stored<'a, Bucket> {
    buckets(set, level, INDEX, Bound::Unbounded, Direction::Forward)
}

/// Finds the bucket with the key that comes `rank` keys after the bound `from`. Returns its bound,
/// and the rank of the key within it.
fn find(set: &Collection<'_>, level: u8, from: &[u8], mut rank: u64) -> Result<(Bytes, u64)> {
    for bucket in buckets(set, level, from, Bound::Unbounded, Direction::Forward) {
        let Bucket { bound, size } = bucket?;
        if rank < size {
            return Ok((bound, rank));
        }
        rank -= size;
    }
    Err(set.damaged())
}

fn resize(set: &mut Collection<'_>, level: u8, bucket: &Bucket, size: u64) -> Result<()> {
    set.delete(record_key(level, &bucket.bound), encode(bucket.size).len());
    store(set, level, &bucket.bound, size)
}

/// Adds a bucket, or two halves if it is too large. The level below must be up to date.
fn store(set: &mut Collection<'_>, level: u8, bound: &[u8], mut size: u64) -> Result<()> {
    if size > capacity(level) {
        // The new bound must also be one on the level below. So split at the start of the child
        // that has the middle key, unless this is the first child.
        let (middle, rank) = find(set, level - 1, bound, size / 2)?;
        let first_size = size / 2 - rank;
        if first_size > 0 {
            set.insert(record_key(level, &middle), encode(size - first_size));
            size = first_size;
        }
    }
    set.insert(record_key(level, bound), encode(size));
    Ok(())
}

fn last_bucket(set: &Collection<'_>, level: u8, end: Bound<&[u8]>) -> Result<Bucket> {
    let last = buckets(set, level, INDEX, end, Direction::Reverse).next();
    last.ok_or_else(|| set.damaged())?
}

/// Returns the buckets with bounds from `start` to `end`. On level 0, each key is a bucket.
fn buckets<'a>(
    set: &'a Collection<'_>,
    level: u8,
    start: &[u8],
    end: Bound<&[u8]>,
    direction: Direction,
) -> Stored<'a, Bucket> {
    let range = KeyRange {
        start: Bound::Included(record_key(level, start)),
        end: match end {
            Bound::Unbounded => KeyRange::prefix(&record_key(level, INDEX)).end,
            _ => end.map(|end| record_key(level, end)),
        },
    };

    if level == 0 {
        let keys = set.scan_keys(&range, direction);
        return Box::new(keys.map(|key| key.map(|bound| Bucket { bound, size: 1 })));
    }
    Box::new(set.scan(&range, direction).map(move |record| {
        let (key, mut value) = record?;
        Ok(Bucket {
            bound: key.slice(PREFIX_BYTES..),
            size: take_number(&mut value).ok_or_else(|| set.damaged())?,
        })
    }))
}

fn levels(set: &Collection<'_>) -> u8 {
    set.header.rank_levels
}

fn capacity(level: u8) -> u64 {
    CAPACITY.saturating_mul(FANOUT.saturating_pow(u32::from(level) - 1))
}

fn record_key(level: u8, bound: &[u8]) -> Bytes {
    match level {
        0 => Bytes::copy_from_slice(bound),
        _ => [&[TAG, level], bound].concat().into(),
    }
}

fn encode(size: u64) -> Bytes {
    let mut value = Vec::new();
    put_number(size, &mut value);
    value.into()
}
