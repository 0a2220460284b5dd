//! The comparison of source and target. Redis and its files list keys in no particular order, so
//! the names and checksums of the source's keys are kept in memory.

use std::time::Duration;

use commands::rdb::Value;
use commands::{Database, Pair};
use resp_server::unfinished_copy::MARKER_KEY;
use serde::Serialize;

use super::endpoint::{OpenEndpoint, Selection};
use super::losses::Losses;
use crate::failure::Failure;
use crate::progress::Progress;

/// Maximum difference between the clocks of source and target. A key may be missing on one side if
/// it expires within this time.
pub(super) const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// Number of keys in a range for which the comparison reports a checksum.
const RANGE_KEYS: u64 = 100_000;
const TOLERANCE_MS: u64 = CLOCK_TOLERANCE.as_millis() as u64;

/// The keys of the source, and their state in the target.
#[derive(Default)]
pub(super) struct Inventory {
    /// The keys, in the order of their databases and names.
    keys: Vec<Summary>,
    /// The keys that only the target has.
    extra_keys: Vec<Summary>,
    /// The index at which the next search looks first, because most stores list keys in order.
    next: usize,
}

/// The facts about one key that the comparison needs.
struct Summary {
    /// See [`head`].
    head: u64,
    database: Database,
    key: Box<[u8]>,
    /// The CRC-64 of the value.
    checksum: [u8; 8],
    expires_at_ms: Option<u64>,
    /// Size of the key and of the reply of DUMP.
    bytes: u64,
    /// True if the target has the key with the same value and expiry.
    is_in_target: bool,
}

/// Consecutive keys that are equal on both sides.
#[derive(Default, Serialize)]
pub(super) struct Range {
    pub(super) first_key: String,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// The sum of the CRC-32 of each key with its database and the checksum of its value.
    pub(super) checksum: u64,
}

impl Inventory {
    /// Reads the selected keys of `source`. Also returns what a copy of them would lack.
    pub(super) fn read(
        source: &mut OpenEndpoint,
        selection: Selection<'_>,
    ) -> Result<(Self, Losses), Failure> {
        let mut keys = Vec::new();
        let mut progress = Progress::new("read:");
        let mut bytes = 0;
        let losses = source.read_source(selection, &mut |pair| {
            let summary = Summary::new(pair);
            bytes += summary.bytes;
            progress.show_bytes(bytes);
            keys.push(summary);
            Ok(())
        })?;

        // Of a key that came several times, the last value counts.
        keys.sort_by(|one, other| one.order().cmp(&other.order()));
        keys.dedup_by(|later, kept| {
            let is_same = later.order() == kept.order();
            if is_same {
                std::mem::swap(later, kept);
            }
            is_same
        });

        let inventory = Self {
            keys,
            ..Self::default()
        };
        Ok((inventory, losses))
    }

    pub(super) fn key_count(&self) -> u64 {
        self.keys.len() as u64
    }

    pub(super) fn bytes(&self) -> u64 {
        self.keys.iter().map(|summary| summary.bytes).sum()
    }

    /// Returns a function that shows the progress after `verb`. Call it for each key.
    pub(super) fn progress(&self, verb: &'static str) -> impl FnMut() + use<> {
        let mut progress = Progress::new(verb);
        let total = self.bytes();
        let step = total.div_ceil(self.key_count().max(1));
        let mut done = 0;
        move || {
            done = total.min(done + step);
            progress.show(done, total);
        }
    }

    /// Returns true if [`Inventory::look_up_in`] has found the key of `pair` with its value.
    pub(super) fn is_in_target(&mut self, pair: &Pair) -> bool {
        self.find(pair.database, &pair.key)
            .is_some_and(|summary| summary.is_in_target)
    }

    /// Returns true once for each key: for the first pair with the value that counts.
    pub(super) fn claim(&mut self, pair: &Pair) -> bool {
        let Some(original) = self.find(pair.database, &pair.key) else {
            return true;
        };
        let is_wanted = !original.is_in_target && original.equals(&Summary::new(pair.clone()));
        original.is_in_target |= is_wanted;
        is_wanted
    }

    /// Reads the keys of `target` that match `pattern`, and records which ones it has.
    pub(super) fn look_up_in(
        &mut self,
        target: &mut OpenEndpoint,
        pattern: &[u8],
    ) -> Result<(), Failure> {
        self.extra_keys.clear();
        for summary in &mut self.keys {
            summary.is_in_target = false;
        }

        let mut progress = self.progress("compare:");
        target.read_target(pattern, &mut |pair| {
            progress();
            let copy = Summary::new(pair);
            match self.find(copy.database, &copy.key) {
                Some(original) => original.is_in_target = original.equals(&copy),
                None if copy.is_marker() => {}
                None => self.extra_keys.push(copy),
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Returns the checksums of the keys in sorted order. Fails at the first key that differs,
    /// unless it has expired at `now_ms`, or has expiring elements among the `losses`.
    pub(super) fn ranges(&self, losses: &Losses, now_ms: u64) -> Result<Vec<Range>, Failure> {
        let mut ranges = Vec::<Range>::new();
        for summary in self.keys.iter().chain(&self.extra_keys) {
            let Summary { database, key, .. } = summary;
            let name = || format!("\"{}\" in database {database}", key.escape_ascii());
            if !summary.is_in_target {
                if summary
                    .expires_at_ms
                    .is_some_and(|at| at <= now_ms + TOLERANCE_MS)
                    || losses.has_expiring_elements(database.number().into(), key)
                {
                    continue;
                }
                return Err(Failure::Copy(format!(
                    "the key {} differs between source and target, probably because a client has written it: stop its clients, delete any copied keys from the target, and copy again",
                    name()
                )));
            }

            // Add the key to the last range, or to a new one if that is full.
            let mut range = ranges
                .pop_if(|last| last.keys < RANGE_KEYS)
                .unwrap_or_else(|| Range {
                    first_key: name(),
                    ..Range::default()
                });
            let hashed = [&[database.number()][..], &summary.checksum, key].concat();
            range.checksum += u64::from(crc32fast::hash(&hashed));
            range.keys += 1;
            range.bytes += summary.bytes;
            ranges.push(range);
        }
        Ok(ranges)
    }

    fn find(&mut self, database: Database, key: &[u8]) -> Option<&mut Summary> {
        let wanted = (head(database, key), key);
        let index = match self.keys.get(self.next) {
            Some(next) if next.order() == wanted => self.next,
            _ => self
                .keys
                .binary_search_by(|it| it.order().cmp(&wanted))
                .ok()?,
        };
        self.next = index + 1;
        Some(&mut self.keys[index])
    }
}

impl Summary {
    fn new(mut pair: Pair) -> Self {
        clear_times(&mut pair.value);
        let payload = pair.value.to_payload();
        Self {
            head: head(pair.database, &pair.key),
            database: pair.database,
            // A payload ends with its CRC-64, and equal values have equal payloads.
            checksum: payload.last_chunk().copied().unwrap_or_default(),
            expires_at_ms: pair.expires_at_ms,
            bytes: (pair.key.len() + payload.len()) as u64,
            key: pair.key[..].into(),
            is_in_target: false,
        }
    }

    fn order(&self) -> (u64, &[u8]) {
        (self.head, &self.key)
    }

    /// Returns true if `other` has the same value and expiry.
    fn equals(&self, other: &Self) -> bool {
        let [own_expiry, other_expiry] = [self, other].map(|it| it.expires_at_ms.unwrap_or(0));
        self.checksum == other.checksum && own_expiry.abs_diff(other_expiry) <= TOLERANCE_MS
    }

    fn is_marker(&self) -> bool {
        self.database == Database::default() && *self.key == *MARKER_KEY.as_bytes()
    }
}

/// Returns the database and the first bytes of `key` as a number. Comparing these first spares many
/// comparisons a cache miss.
fn head(database: Database, key: &[u8]) -> u64 {
    let mut head = [database.number(), 0, 0, 0, 0, 0, 0, 0];
    let len = key.len().min(head.len() - 1);
    head[1..=len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(head)
}

/// Clears the times in consumer groups. For a large stream, a server reports them only as idle
/// times, so they are not exact.
fn clear_times(value: &mut Value) {
    let Value::Stream(stream) = value else { return };
    for group in stream.groups.values_mut() {
        for entry in group.pending.values_mut() {
            entry.delivered_ms = 0;
        }
        for seen_ms in group.consumers.values_mut() {
            *seen_ms = 0;
        }
    }
}
