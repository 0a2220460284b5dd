//! The comparison of source and target. Redis and its files list keys in no particular order, so
//! the names and checksums of the source's keys are kept in memory.

use std::collections::BTreeMap;
use std::time::Duration;

use commands::rdb::Value;
use commands::{Database, Pair};
use serde::Serialize;

use super::endpoint::{MARKER_KEY, OpenEndpoint, Selection};
use super::losses::Losses;
use crate::failure::Failure;
use crate::progress::Progress;

/// Maximum difference between the clocks of source and target. A key may be missing on one side if
/// it expires within this time.
pub(super) const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// Number of keys in a range for which the comparison reports a checksum.
const RANGE_KEYS: u64 = 100_000;
const TOLERANCE_MS: u64 = CLOCK_TOLERANCE.as_millis() as u64;

type Name = (Database, Box<[u8]>);

/// The keys of the source, and their state in the target.
pub(super) struct Inventory {
    keys: BTreeMap<Name, Summary>,
}

/// The facts about one key that the comparison needs.
pub(super) struct Summary {
    /// The CRC-64 of the value; `None` if only the target has the key.
    checksum: Option<[u8; 8]>,
    expires_at_ms: Option<u64>,
    /// Size of the key and of the reply of DUMP.
    pub(super) bytes: u64,
    /// True if the target has the key with the same value and expiry.
    pub(super) is_in_target: bool,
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
        let mut keys = BTreeMap::new();
        let losses = source.read_source(
            selection,
            &mut summariser("read:", |name, summary| {
                keys.insert(name, summary);
            }),
        )?;
        Ok((Self { keys }, losses))
    }

    pub(super) fn key_count(&self) -> u64 {
        self.keys.len() as u64
    }

    pub(super) fn bytes(&self) -> u64 {
        self.keys.values().map(|summary| summary.bytes).sum()
    }

    pub(super) fn get(&self, pair: &Pair) -> Option<&Summary> {
        self.keys.get(&name(pair))
    }

    /// Reads the keys of `target` that match `pattern`, and records which ones it has.
    pub(super) fn look_up_in(
        &mut self,
        target: &mut OpenEndpoint,
        pattern: &[u8],
    ) -> Result<(), Failure> {
        for summary in self.keys.values_mut() {
            summary.is_in_target = false;
        }

        let mut compare = summariser("compare:", |name, copy| {
            // A key that only the target has gets no checksum, so it counts as a difference.
            let original = self.keys.entry(name).or_insert(Summary {
                checksum: None,
                ..copy
            });
            let original_expiry = original.expires_at_ms.unwrap_or(0);
            let copy_expiry = copy.expires_at_ms.unwrap_or(0);
            original.is_in_target = original.checksum == copy.checksum
                && original_expiry.abs_diff(copy_expiry) <= TOLERANCE_MS;
        });
        target.read_target(pattern, &mut compare)?;
        drop(compare);

        self.keys.remove(&marker());
        Ok(())
    }

    /// Leaves the hashes with expiring fields out of the comparison, because they change by
    /// themselves.
    pub(super) fn forget_expiring_hashes(&mut self, losses: &Losses) {
        for (number, key) in losses.expiring_hashes() {
            if let Some(database) = super::server::database(number) {
                self.keys.remove(&(database, key[..].into()));
            }
        }
    }

    /// Returns the checksums of the keys in sorted order. Fails at the first key that differs,
    /// unless it has expired at `now_ms`.
    pub(super) fn into_ranges(self, now_ms: u64) -> Result<Vec<Range>, Failure> {
        let mut ranges = Vec::<Range>::new();
        for ((database, key), summary) in self.keys {
            let name = || format!("\"{}\" in database {database}", key.escape_ascii());
            let Some(checksum) = summary.checksum.filter(|_| summary.is_in_target) else {
                if summary
                    .expires_at_ms
                    .is_some_and(|at| at <= now_ms + TOLERANCE_MS)
                {
                    continue;
                }
                return Err(Failure::Copy(format!(
                    "the key {} differs between source and target, probably because a client has written it: stop its clients, delete the copied keys from the target, and copy again",
                    name()
                )));
            };

            // Add the key to the last range, or to a new one if that is full.
            let mut range = ranges
                .pop_if(|last| last.keys < RANGE_KEYS)
                .unwrap_or_else(|| Range {
                    first_key: name(),
                    ..Range::default()
                });
            let hashed = [&[database.number()][..], &checksum, &key].concat();
            range.checksum += u64::from(crc32fast::hash(&hashed));
            range.keys += 1;
            range.bytes += summary.bytes;
            ranges.push(range);
        }
        Ok(ranges)
    }
}

fn marker() -> Name {
    (Database::default(), MARKER_KEY.as_bytes().into())
}

fn name(pair: &Pair) -> Name {
    (pair.database, pair.key[..].into())
}

/// Returns a function that passes the summary of a pair to `take`, and shows the progress after
/// `verb`.
fn summariser(
    verb: &'static str,
    mut take: impl FnMut(Name, Summary),
) -> impl FnMut(Pair) -> Result<(), Failure> {
    let mut progress = Progress::new(verb);
    let mut total = 0;

    move |mut pair| {
        clear_times(&mut pair.value);
        let payload = pair.value.to_payload();
        let summary = Summary {
            // A payload ends with its CRC-64, and equal values have equal payloads.
            checksum: payload.last_chunk().copied(),
            expires_at_ms: pair.expires_at_ms,
            bytes: (pair.key.len() + payload.len()) as u64,
            is_in_target: false,
        };

        total += summary.bytes;
        progress.show_bytes(total);
        take(name(&pair), summary);
        Ok(())
    }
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
