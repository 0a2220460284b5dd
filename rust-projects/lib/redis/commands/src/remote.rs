//! What a server needs to know about the layout of the data if its store is remote.
//!
//! There, each read costs a round trip. And with multi-version concurrency control (MVCC), each
//! deletion leaves a *tombstone*, which scans must pass until the store compacts it, often hours
//! later. A queue deletes at one end of a collection and then reads there again, so each job would
//! pay for all earlier ones. Each type avoids this in its own way:
//!
//! - Lists, streams and their pending entries store the position of their first record.
//! - A sorted set knows the sizes of its outermost buckets: see [`index_segment`].
//! - A small collection of any type moves to unused keys from time to time: see [`relocate`].

use std::ops::Range;

use bytes::Bytes;
use storage::{Batch, Direction, Reader};

use crate::error::{CommandResult, Stop};
use crate::keyspace::{Column, Kind, Large, Metadata, RECORD_PREFIX_BYTES};
pub use crate::types::ranks::{ExactScan, Segment};
use crate::types::{Collection, MEMBER_TAG, pages, ranks};
use crate::{Context, Database, Error, LocalState};

/// Maximum number and size of the records of a collection that is relocated. The number covers each
/// sorted set that has only one bucket.
const SMALL_RECORDS: u64 = 600;
const SMALL_BYTES: u64 = 256 << 10;
/// Number of changes between two relocations: a fixed number, and a number for each record. The
/// latter bounds the amortised cost at half a written record for each change.
const BASE_CHANGES: u64 = 256;
const CHANGES_PER_RECORD: u64 = 4;
/// Average size above which the records of a collection count as long.
const LONG_RECORD_BYTES: u64 = 16 << 10;

/// Returns the key of a record within its collection; `None` for other engine keys.
fn record_key(engine_key: &[u8]) -> Option<&[u8]> {
    let (_, Column::Records, _) = Database::split(engine_key)? else {
        return None;
    };
    engine_key.get(RECORD_PREFIX_BYTES..)
}

/// Returns true for the engine key of a hash's field, or of a member of a set or a sorted set.
/// Commands look them up without knowing whether they exist.
pub fn is_member(engine_key: &[u8]) -> bool {
    record_key(engine_key).is_some_and(|key| key.first() == Some(&MEMBER_TAG))
}

/// Returns the engine key that commands always read right after `engine_key`, if there is one.
pub fn next_read(engine_key: &[u8]) -> Option<Bytes> {
    let sizes = ranks::sizes_key_of(record_key(engine_key)?)?;
    Some([&engine_key[..RECORD_PREFIX_BYTES], &sizes].concat().into())
}

/// Returns the engine keys of the small records with which most commands on a collection begin, if
/// this is the record of its metadata: the outermost pages, or the root of the tree of ranks.
pub fn entry_records(engine_key: &[u8], record: &Bytes) -> Option<[Bytes; 2]> {
    let (kind, large) = large_collection(engine_key, record)?;
    let keys = match kind {
        Kind::List | Kind::Stream => [pages::HEAD, pages::TAIL].map(Bytes::from),
        Kind::SortedSet => ranks::root_keys(),
        Kind::Hash | Kind::Set => return None,
    };
    Some(keys.map(|key| large.engine_key(&key)))
}

/// Returns the common prefix of a collection's records, if this is the record of its metadata and
/// they are so long that fetching them in advance costs more than a round trip.
pub fn long_records(engine_key: &[u8], record: &Bytes) -> Option<Bytes> {
    let (_, large) = large_collection(engine_key, record)?;
    let is_long = large.usage.bytes > LONG_RECORD_BYTES.saturating_mul(large.usage.keys);
    is_long.then(|| large.engine_key(&[]))
}

/// Returns the kind and the location of a large collection, if this is the record of its metadata.
fn large_collection(engine_key: &[u8], record: &Bytes) -> Option<(Kind, Large)> {
    let (database, key) = Database::of_value_key(engine_key)?;
    let metadata = Metadata::decode(database, key, record.clone()).ok()?;
    let descriptor = metadata.collection()?;
    Some((descriptor.kind, *descriptor.large()?))
}

/// Returns the engine keys of the score index, if this record is the metadata of a large sorted
/// set.
pub fn score_index(engine_key: &[u8], record: &Bytes) -> Option<Range<Bytes>> {
    let (Kind::SortedSet, large) = large_collection(engine_key, record)? else {
        return None;
    };
    Some(large.engine_key(ranks::INDEX)..large.engine_key(ranks::INDEX_END))
}

/// Returns the segment in which a scan of `keys` begins. They must lie within the [`score_index`]
/// that `reader` has under `metadata_key`.
///
/// # Errors
/// Reading failed.
pub fn index_segment(
    reader: &dyn Reader,
    local: &LocalState,
    metadata_key: &[u8],
    keys: &Range<Bytes>,
    direction: Direction,
) -> storage::Result<Segment> {
    let position = match direction {
        Direction::Forward => &keys.start,
        Direction::Reverse => &keys.end,
    };
    let (prefix, position) = position.split_at(RECORD_PREFIX_BYTES);
    let engine_key = |key: &[u8]| Bytes::from([prefix, key].concat());

    let segment = with_collection(reader, local, metadata_key, Kind::SortedSet, |set| {
        let Segment { keys, exact_scan } = ranks::segment(&set, position, direction)?;
        let keys = engine_key(&keys.start)..engine_key(&keys.end);
        Ok(Segment { keys, exact_scan })
    })?;

    // A damaged tree must not hide the index, nor stop the scan from advancing.
    let has_position = |segment: &Segment| match direction {
        Direction::Forward => segment.keys.contains(&keys.start),
        Direction::Reverse => segment.keys.start < keys.end && keys.end <= segment.keys.end,
    };
    Ok(segment.filter(has_position).unwrap_or_else(|| Segment {
        keys: keys.clone(),
        exact_scan: None,
    }))
}

/// Returns true if this record is the metadata of a small collection that has changed so often that
/// its tombstones may outnumber its records.
pub fn needs_relocation(engine_key: &[u8], record: &Bytes) -> bool {
    large_collection(engine_key, record).is_some_and(|(_, large)| {
        let is_small = large.usage.keys <= SMALL_RECORDS && large.usage.bytes <= SMALL_BYTES;
        is_small && large.revision >= BASE_CHANGES + CHANGES_PER_RECORD * large.usage.keys
    })
}

/// Returns the changes that move a collection's records to a new id, away from its tombstones.
/// Clients cannot notice them. `record` is the collection's metadata in `reader`.
///
/// # Errors
/// Reading failed.
pub fn relocate(
    reader: &dyn Reader,
    local: &LocalState,
    metadata_key: &[u8],
    record: &Bytes,
) -> storage::Result<Batch> {
    let Some((kind, _)) = large_collection(metadata_key, record) else {
        return Ok(Batch::new());
    };

    let batch = with_collection(reader, local, metadata_key, kind, |mut collection| {
        let mut batch = Batch::new();
        collection.abandon_stored_records()?;
        collection.save(&mut batch, &[])?;
        Ok(batch)
    })?;
    Ok(batch.unwrap_or_default())
}

/// Opens a collection, even if it has expired, and calls `work`. Returns `None` if it is damaged,
/// which the client's own command will report.
fn with_collection<T>(
    reader: &dyn Reader,
    local: &LocalState,
    metadata_key: &[u8],
    kind: Kind,
    work: impl FnOnce(Collection<'_>) -> CommandResult<T>,
) -> storage::Result<Option<T>> {
    let Some((database, key)) = Database::of_value_key(metadata_key) else {
        return Ok(None);
    };

    let context = Context::unlimited(reader, local).in_database(database);
    match Collection::open(&context, key, kind).and_then(work) {
        Err(Stop::Fail(Error::Storage(error))) => Err(error),
        result => Ok(result.ok()),
    }
}
