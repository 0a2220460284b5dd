//! Finds the rank of a key in the score index of a sorted set, and the key at a rank.
//!
//! The keys are divided into *buckets*, and a record holds the size of each bucket. The buckets of
//! one level are grouped into those of the next, as in a counted B-tree. The first number of the
//! collection is the number of levels. A set of up to 256 members has none.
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
/// Maximum size of a bucket on level 1, and the factor from one level to the next.
const CAPACITY: u64 = if cfg!(test) { 8 } else { 256 };
const FANOUT: u64 = if cfg!(test) { 4 } else { 128 };

struct Bucket {
    bound: Bytes,
    size: u64,
}

/// Announces `count` calls of [`add`] or [`remove`]. If there are only a few buckets for each call,
/// one scan of all buckets replaces the scans of all calls.
pub(super) fn prefetch(set: &mut Collection<'_>, count: usize) -> Result<()> {
    if count > 1 && levels(set) > 0 && set.len / CAPACITY <= 4 * count as u64 {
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
    let level = levels(set) + 1;
    if set.len > capacity(level) {
        set.numbers[0] = level.into();
        store(set, level, INDEX, set.len)?;
    }
    Ok(())
}

/// Stops counting `key`, which was just removed from the index.
pub(super) fn remove(set: &mut Collection<'_>, key: &[u8]) -> Result<()> {
    let (mut parent, mut small) = (Bytes::from_static(INDEX), None);
    for level in (1..=levels(set)).rev() {
        let bucket = last_bucket(set, level, Bound::Included(key))?;
        resize(set, level, &bucket, bucket.size.saturating_sub(1))?;
        if small.is_none() && bucket.size <= capacity(level) / 8 && bucket.bound != parent {
            small = Some((level, bucket.bound.clone()));
        }
        parent = bucket.bound;
    }
    // Merge a small bucket into the previous one. Its bound disappears from all levels.
    if let Some((top, bound)) = small {
        for level in 1..=top {
            let bucket = last_bucket(set, level, Bound::Included(&bound))?;
            set.delete(record_key(level, &bound), &encode(bucket.size));
            let previous = last_bucket(set, level, Bound::Excluded(&bound))?;
            resize(set, level, &previous, previous.size + bucket.size)?;
        }
    }
    Ok(())
}

/// Returns the number of keys in the index that are less than `key`.
pub(super) fn count_before(set: &Collection<'_>, key: &[u8]) -> Result<u64> {
    let (mut from, mut count) = (Bytes::from_static(INDEX), 0);
    for level in (1..=levels(set)).rev() {
        let mut last_size = 0;
        for bucket in buckets(set, level, &from, Bound::Included(key), Direction::Forward) {
            count += last_size;
            Bucket {
                bound: from,
                size: last_size,
            } = bucket?;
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
pub(super) fn mend(set: &mut Collection<'_>) -> Result<bool> {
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
    set.numbers[0] = 0;
    while set.len > capacity(levels(set) + 1) {
        set.numbers[0] += 1;
        // Each step is a multiple of the one below, so the levels share their bounds.
        let (level, step) = (levels(set), capacity(levels(set)) / 2);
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

fn agrees_with_level_below(set: &Collection<'_>, level: u8) -> Result<bool> {
    let upper: Vec<_> = whole_level(set, level).collect::<Result<_>>()?;
    if upper.first().is_none_or(|first| first.bound != INDEX) {
        return Ok(false);
    }
    let (mut sizes, mut shared_bounds) = (vec![0; upper.len()], 0);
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
    set.delete(record_key(level, &bucket.bound), &encode(bucket.size));
    store(set, level, &bucket.bound, size)
}

/// Adds a bucket, or two halves if it is too large. The level below must be up to date.
fn store(set: &mut Collection<'_>, level: u8, bound: &[u8], mut size: u64) -> Result<()> {
    if size > capacity(level) {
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
            bound: key.slice(2..),
            size: take_number(&mut value).ok_or_else(|| set.damaged())?,
        })
    }))
}

fn levels(set: &Collection<'_>) -> u8 {
    set.numbers[0] as u8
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
