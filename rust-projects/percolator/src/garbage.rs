//! Garbage collection: removes versions that no transaction can read any more.
//!
//! # What it is
//!
//! No transaction starts or reads below the *safe point*. Of each key, only the newest version at
//! or below the safe point is still needed, and only if it is a value. [`garbage`] finds keys with
//! other versions, [`Collect`] removes them. The Percolator paper leaves this to Bigtable (section
//! 2.2).
//!
//! # What it guarantees
//!
//! Reads at or above the safe point return the same before and after (bug class P7 in
//! `docs/internals/bug-classes.md`).
//!
//! # Limits
//!
//! It does not choose the safe point ([`crate::SafePoints`] does). It does not resolve locks from
//! below the safe point, and skips their keys. Resolve all of these locks first: the record that
//! tells how a transaction ended may be on another key than its locks. It removes rollback records
//! too. A request that arrives after its transaction's start has fallen below the safe point is
//! then no longer recognised. So the safe point must lag behind by more than the longest delay of a
//! message.
//!
//! # How it works
//!
//! Below, `w k !15` is the record of `k` at timestamp 15.
//!
//! ```text
//!   safe point 20:   w k !25  w k !20 rollback  w k !18 put   w k !12 put   w k !9 delete
//!                    keep     remove            keep          remove        remove
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::{Batch, Direction, KeyRange};

use crate::columns::rest_of;
use crate::effects::Draft;
use crate::{Column, Effects, MvccReader, Request, Result, Timestamp, WriteKind};

/// A request to remove the versions of `keys` that no read at or above `safe_point` needs. The
/// reply is the number of removed versions. Keys that are locked by a transaction that started at
/// or below the safe point are skipped.
#[derive(Clone, Debug)]
pub struct Collect {
    /// The keys, as returned by [`garbage`].
    pub keys: Vec<Bytes>,
    /// Lowest timestamp that may still be read.
    pub safe_point: Timestamp,
}

impl Collect {
    /// Returns the maximum number of versions that this request removes. If it has removed this
    /// number, send it again.
    #[must_use]
    pub fn max_versions(&self) -> usize {
        deletions_per_batch(&self.keys)
    }
}

/// Returns how many records of `keys` one batch may delete, so that it fits into the space that is
/// reserved for a full disk.
#[must_use]
pub fn deletions_per_batch(keys: &[Bytes]) -> usize {
    const MAX_DELETIONS: usize = 1024;
    const MAX_KEYS_BYTES: usize = 128 << 10;
    let longest = keys.iter().map(Bytes::len).fold(1, usize::max);
    (MAX_KEYS_BYTES / longest).clamp(1, MAX_DELETIONS)
}

impl Request for Collect {
    type Reply = usize;
    const NAME: &'static str = "collect";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        let max_versions = self.max_versions();
        let mut removed = 0;
        for key in &self.keys {
            let lock = columns.lock(key)?;
            if lock.is_none_or(|lock| lock.start_ts > self.safe_point) {
                let limit = max_versions - removed;
                removed += collect_key(&mut draft, key, self.safe_point, limit)?;
            }
        }
        Ok(draft.finish(removed))
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}

/// The result of a search for removable versions in a range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Garbage {
    /// Keys with removable versions.
    pub keys: Vec<Bytes>,
    /// Range that was not checked yet; `None` if the whole range was checked.
    pub rest: Option<KeyRange>,
}

/// Checks the first `limit` keys of `range` for versions that [`Collect`] would remove with this
/// safe point.
///
/// # Errors
/// [`crate::Error::Storage`], [`crate::Error::Corrupt`].
pub fn garbage(
    columns: MvccReader<'_>,
    range: &KeyRange,
    safe_point: Timestamp,
    limit: usize,
) -> Result<Garbage> {
    let mut found = Garbage::default();
    let mut rest = range.clone();
    for _ in 0..limit {
        let Some(key) = columns.first_key(&rest, Direction::Forward)? else {
            return Ok(found);
        };
        rest = rest_of(&rest, key.clone(), Direction::Forward);

        // This is only a trial: the changes are dropped.
        let removable = collect_key(&mut Draft::new(columns), &key, safe_point, 1)?;
        if removable > 0 {
            found.keys.push(key);
        }
    }
    found.rest = Some(rest);
    Ok(found)
}

/// Returns the changes that remove all values, locks and records of the user keys in `range`.
/// Transactions in progress lose their writes, and readers lose their data: use it only for ranges
/// that are no longer in use.
#[must_use]
pub fn destroy(range: &KeyRange) -> Batch {
    let mut changes = Batch::new();
    for column in Column::ALL {
        changes.delete_range(column.range(range));
    }
    changes
}

/// Removes up to `limit` versions of `key`, and returns their number.
fn collect_key(
    draft: &mut Draft<'_>,
    key: &[u8],
    safe_point: Timestamp,
    limit: usize,
) -> Result<usize> {
    let mut is_newest = true;
    let mut removed = 0;
    // If the newest version is a deletion, it hides the older values. So it is removed last.
    let mut deletion = None;

    for record in draft.columns.records(key, safe_point) {
        if removed == limit {
            break;
        }
        let (commit_ts, write) = record?;
        match write.kind {
            // Reads at the safe point need this value.
            WriteKind::Put if is_newest => is_newest = false,
            WriteKind::Delete if is_newest => {
                is_newest = false;
                deletion = Some(commit_ts);
            }
            _ => {
                removed += 1;
                draft.delete_write(key, commit_ts);
                if write.kind == WriteKind::Put && write.short_value.is_none() {
                    draft.delete_value(key, write.start_ts);
                }
            }
        }
    }

    if let Some(commit_ts) = deletion
        && removed < limit
    {
        removed += 1;
        draft.delete_write(key, commit_ts);
    }
    Ok(removed)
}
