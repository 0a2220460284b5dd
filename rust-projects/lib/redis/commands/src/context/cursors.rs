//! The cursors of SCAN.
//!
//! The position of a scan is the next key, but clients expect a number. So a cursor is a hash of
//! this key, and it has the same meaning on every server with the same data. A server remembers the
//! keys of its latest cursors. For another cursor, it searches the key with this hash. If the key
//! no longer exists, the scan starts again: Redis allows SCAN to return a key twice, but not to
//! miss one.
//!
//! In sorted order, new keys with ascending names all arrive ahead of the cursor, and a slow client
//! would chase them forever. So the pages of a long scan grow until it outruns the writers. A fixed
//! end of the range would not suffice, because such keys can also arrive in its middle.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use storage::{Direction, KeyRange, Reader};

use crate::Result;
use crate::hash::hash;

/// Maximum memory for remembered cursors, in bytes. The oldest cursors are dropped first.
const MAX_BYTES: usize = 8 << 20;
/// Number of bytes added to the length of each key for the limits `MAX_BYTES` and `SEARCH_BYTES`.
const KEY_COST_BYTES: usize = 128;
/// A search pauses until the client's next SCAN after it has read this many bytes of keys. This is
/// about 30,000 short keys.
const SEARCH_BYTES: usize = 4 << 20;

/// Number of pages after which the pages of a scan begin to grow.
const FIXED_PAGES: usize = 100;
/// Number of further pages for each additional key. A scan of n keys thus ends with pages that
/// exceed COUNT by at most the square root of n/2.
const PAGES_PER_EXTRA_KEY: usize = 4;

/// Number of bits in a cursor. JavaScript clients would round a larger number.
const CURSOR_BITS: u32 = 53;

/// The latest cursors of a server.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    positions: BTreeMap<u64, Position>,
    /// The cursors in `positions`, the oldest first.
    order: VecDeque<u64>,
    bytes: usize,
    /// The engine key of the last cursor that the server returned.
    latest: Option<Bytes>,
}

#[derive(Debug)]
struct Position {
    /// The cursor's engine key, or the key at which the search for it continues.
    key: Bytes,
    /// Number of pages that the latest scan has needed on this server to get here.
    pages: usize,
}

impl Cursors {
    /// Returns the cursor for a scan that was at `previous`, and continues at `engine_key`.
    pub(crate) fn open(&mut self, previous: u64, engine_key: &[u8]) -> u64 {
        // Copy the key, because it may share a large buffer.
        let key = Bytes::copy_from_slice(engine_key);
        let cursor = cursor_of(&key);
        self.latest = Some(key.clone());
        self.remember(cursor, key, self.pages(previous) + 1);
        cursor
    }

    /// Returns the number of keys that the page at `cursor` examines in addition to COUNT.
    pub(crate) fn extra_keys(&self, cursor: u64) -> usize {
        self.pages(cursor).saturating_sub(FIXED_PAGES) / PAGES_PER_EXTRA_KEY
    }

    fn pages(&self, cursor: u64) -> usize {
        self.positions
            .get(&cursor)
            .map_or(0, |position| position.pages)
    }

    /// Returns the part of `range` that a scan at `cursor` has not visited yet. Returns `None` if
    /// the search for the cursor's key needs another call.
    pub(crate) fn resume(
        &mut self,
        reader: &dyn Reader,
        range: &KeyRange,
        cursor: u64,
    ) -> Result<Option<KeyRange>> {
        let is_wanted = |key: &Bytes| cursor_of(key) == cursor;
        let reached = match self.positions.get(&cursor).map(|position| &position.key) {
            _ if cursor == 0 => None,
            Some(key) if is_wanted(key) => Some(key.clone()),
            // An earlier call has paused the search at this key.
            Some(key) => search(reader, &starting_at(range, key), cursor)?,
            None => match self
                .search_after_latest(reader, range, cursor)?
                .filter(is_wanted)
            {
                Some(key) => Some(key),
                None => search(reader, range, cursor)?,
            },
        };

        // The scan is new, or its key no longer exists: start at the beginning.
        let Some(key) = reached else {
            return Ok(Some(range.clone()));
        };
        let rest = is_wanted(&key).then(|| starting_at(range, &key));
        self.remember(cursor, key, self.pages(cursor));
        Ok(rest)
    }

    /// Searches the keys that follow the last cursor that this server returned. This succeeds if a
    /// client sends the requests of one scan to several nodes in turn.
    fn search_after_latest(
        &self,
        reader: &dyn Reader,
        range: &KeyRange,
        cursor: u64,
    ) -> Result<Option<Bytes>> {
        match &self.latest {
            Some(latest) => search(reader, &starting_at(range, latest), cursor),
            None => Ok(None),
        }
    }

    fn remember(&mut self, cursor: u64, key: Bytes, pages: usize) {
        self.bytes += cost(&key);
        match self.positions.insert(cursor, Position { key, pages }) {
            Some(old) => self.bytes -= cost(&old.key),
            None => self.order.push_back(cursor),
        }

        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self
                .positions
                .remove(&oldest)
                .map_or(0, |old| cost(&old.key));
        }
    }
}

/// Returns a number from 1 to 2^53 - 1. The cursor 0 marks the start and the end of a scan.
fn cursor_of(engine_key: &[u8]) -> u64 {
    (hash(engine_key) >> (u64::BITS - CURSOR_BITS)).max(1)
}

fn cost(key: &[u8]) -> usize {
    KEY_COST_BYTES + key.len()
}

/// Returns the key of `cursor`, or the key at which the search pauses. Returns `None` at the end of
/// `range`.
fn search(reader: &dyn Reader, range: &KeyRange, cursor: u64) -> Result<Option<Bytes>> {
    let mut bytes = 0;
    for key in reader.scan_keys(range, Direction::Forward) {
        let key = key?;
        bytes += cost(&key);
        if cursor_of(&key) == cursor || bytes > SEARCH_BYTES {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// Returns the part of `range` that begins at `key`, or all of `range` if it does not contain
/// `key`.
pub(crate) fn starting_at(range: &KeyRange, key: &Bytes) -> KeyRange {
    let mut range = range.clone();
    if range.contains(key) {
        range.start = Bound::Included(key.clone());
    }
    range
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_for_cursors_is_limited() {
        let mut cursors = Cursors::default();
        let ids: Vec<_> = (0..200)
            .map(|byte| cursors.open(0, &[byte; 60_000]))
            .collect();
        assert_eq!(cursors.positions.len(), MAX_BYTES / 60_128);
        assert!(
            !cursors.positions.contains_key(&ids[0]) && cursors.positions.contains_key(&ids[199])
        );
    }
}
