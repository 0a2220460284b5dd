//! Storage of raw values, and the requests that change them.
//!
//! ```text
//!   k key  ->  flags, expiry and value, in the format of the crate `commands`
//! ```
//!
//! A write holds the latches of its keys. So the value cannot change between the comparison and the
//! write of a compare-and-swap.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use commands::keyspace::{Value, encode};
use percolator::{Effects, MvccReader};
use storage::{Batch, Direction, KeyRange, Reader};

/// The first byte of the engine keys of raw values.
const RAW_COLUMN: u8 = b'k';

/// Size of unexpired values after which a page of the search for expired values ends, in bytes.
const PAGE_BYTES: usize = 1 << 20;

fn engine_key(key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + key.len());
    out.put_u8(RAW_COLUMN);
    out.put_slice(key);
    out.freeze()
}

/// Returns the range of engine keys that stores a range of raw keys.
pub(super) fn column(range: &KeyRange) -> KeyRange {
    let all = KeyRange::prefix(&[RAW_COLUMN]);
    let bound = |bound: &Bound<Bytes>, end| match bound {
        Bound::Included(key) => Bound::Included(engine_key(key)),
        Bound::Excluded(key) => Bound::Excluded(engine_key(key)),
        Bound::Unbounded => end,
    };
    KeyRange {
        start: bound(&range.start, all.start),
        end: bound(&range.end, all.end),
    }
}

/// Decodes a value; returns `None` if it has expired at `now_ms`.
pub(super) fn decode_unexpired(
    key: &[u8],
    envelope: &Bytes,
    now_ms: u64,
) -> percolator::Result<Option<Value>> {
    let value = Value::decode(key, envelope).map_err(|_| percolator::Error::Corrupt {
        column: percolator::Column::Default,
        key: Bytes::copy_from_slice(key),
        what: "the raw value has an unknown format",
    })?;
    Ok(Some(value).filter(|value| !value.is_expired(now_ms)))
}

/// Reads the value of a key; returns `None` if it has expired at `now_ms`.
pub(super) fn value_of(
    view: &dyn Reader,
    key: &[u8],
    now_ms: u64,
) -> percolator::Result<Option<Value>> {
    match view.get(&engine_key(key))? {
        None => Ok(None),
        Some(envelope) => decode_unexpired(key, &envelope, now_ms),
    }
}

/// A request that writes raw keys.
#[derive(Clone)]
pub(super) struct Write {
    /// Key, value and expiry time in milliseconds. The value `None` deletes a key.
    pub(super) changes: Vec<(Bytes, Option<Bytes>, Option<u64>)>,
}

impl percolator::Request for Write {
    type Reply = ();
    const NAME: &'static str = "raw-write";

    fn execute(&self, _: MvccReader<'_>) -> percolator::Result<Effects<()>> {
        let mut changes = Batch::new();
        for (key, value, expires_at_ms) in &self.changes {
            match value {
                Some(value) => changes.put(engine_key(key), encode(value, *expires_at_ms)),
                None => changes.delete(engine_key(key)),
            };
        }
        Ok(Effects { reply: (), changes })
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        // Transactions use the same latches. In API version 1, keys have no prefix, so a raw key
        // may equal a transactional key. The two requests then only wait for each other:
        // their data is in different columns.
        self.changes.iter().map(|(key, ..)| key.clone()).collect()
    }
}

/// A compare-and-swap: writes `value` if the current value of the key is `expected`.
#[derive(Clone)]
pub(super) struct Swap {
    pub(super) key: Bytes,
    pub(super) expected: Option<Bytes>,
    pub(super) value: Bytes,
    pub(super) expires_at_ms: Option<u64>,
    pub(super) now_ms: u64,
}

/// The result of a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Swapped {
    pub(super) is_written: bool,
    /// The value of the key before the request.
    pub(super) previous: Option<Bytes>,
}

impl percolator::Request for Swap {
    type Reply = Swapped;
    const NAME: &'static str = "raw-compare-and-swap";

    fn execute(&self, columns: MvccReader<'_>) -> percolator::Result<Effects<Swapped>> {
        let previous = value_of(columns.reader(), &self.key, self.now_ms)?;
        let previous = previous.map(|value| value.payload);

        let mut changes = Batch::new();
        let is_written = previous == self.expected;
        if is_written {
            changes.put(
                engine_key(&self.key),
                encode(&self.value, self.expires_at_ms),
            );
        }
        Ok(Effects {
            reply: Swapped {
                is_written,
                previous,
            },
            changes,
        })
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        BTreeSet::from([self.key.clone()])
    }
}

/// A request that deletes those values of `keys` that have expired at `now_ms`.
#[derive(Clone)]
pub(super) struct Expire {
    pub(super) keys: Vec<Bytes>,
    pub(super) now_ms: u64,
}

impl percolator::Request for Expire {
    type Reply = ();
    const NAME: &'static str = "raw-expire";

    fn execute(&self, columns: MvccReader<'_>) -> percolator::Result<Effects<()>> {
        let mut changes = Batch::new();
        for key in &self.keys {
            let envelope = columns.reader().get(&engine_key(key))?;
            // A value in an unknown format is kept.
            let value = envelope.and_then(|envelope| Value::decode(key, &envelope).ok());
            if value.is_some_and(|value| value.is_expired(self.now_ms)) {
                changes.delete(engine_key(key));
            }
        }
        Ok(Effects { reply: (), changes })
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}

/// A page of raw keys that were searched for expired values.
#[derive(Default)]
pub(super) struct Expired {
    /// The keys with expired values.
    pub(super) keys: Vec<Bytes>,
    /// The last key of the page; `None` if the search has reached the end of the range.
    pub(super) last: Option<Bytes>,
    /// Total size of the values that have not expired.
    pub(super) unexpired_bytes: usize,
}

/// Searches up to `limit` raw keys of a range for expired values.
///
/// # Errors
/// Errors of the engine; a value has an unknown format.
pub(super) fn expired(
    view: &dyn Reader,
    range: &KeyRange,
    now_ms: u64,
    limit: usize,
) -> percolator::Result<Expired> {
    let mut page = Expired::default();
    for (seen, entry) in view.scan(&column(range), Direction::Forward).enumerate() {
        let (key, envelope) = entry?;
        let key = key.slice(1..);
        if decode_unexpired(&key, &envelope, now_ms)?.is_none() {
            page.keys.push(key.clone());
        } else {
            page.unexpired_bytes += envelope.len();
        }
        if seen + 1 == limit || page.unexpired_bytes >= PAGE_BYTES {
            page.last = Some(key);
            break;
        }
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use percolator::Request;
    use storage::{Engine, MemoryEngine};

    use super::*;

    /// Returns an engine with two keys: `a` expires at 1000 ms, and `b` never expires.
    fn engine() -> MemoryEngine {
        let engine = MemoryEngine::new();
        for (key, expires_at_ms) in [("a", Some(1000)), ("b", None)] {
            put(&engine, key, expires_at_ms);
        }
        engine
    }

    fn put(engine: &MemoryEngine, key: &'static str, expires_at_ms: Option<u64>) {
        let write = Write {
            changes: vec![(key.into(), Some("v".into()), expires_at_ms)],
        };
        apply(engine, &write);
    }

    fn apply<R: Request>(engine: &MemoryEngine, request: &R) -> R::Reply {
        let effects = request.execute(MvccReader::new(engine)).unwrap();
        engine.write(&effects.changes).unwrap();
        effects.reply
    }

    fn is_stored(engine: &MemoryEngine, key: &str) -> bool {
        engine.get(&engine_key(key.as_bytes())).unwrap().is_some()
    }

    #[test]
    fn values_with_an_extended_ttl_are_not_removed() {
        let engine = engine();
        let all = KeyRange::all();
        let page = |limit| expired(&engine, &all, 1001, limit).unwrap();
        assert_eq!((page(10).keys, page(10).last), (vec!["a".into()], None));
        assert_eq!(
            page(1).last,
            Some("a".into()),
            "the next search starts after this key"
        );
        assert!(expired(&engine, &all, 1000, 10).unwrap().keys.is_empty());
        // After the search and before the deletion, a client extends the time to live.
        put(&engine, "a", Some(5000));
        let expire = Expire {
            keys: vec!["a".into(), "b".into()],
            now_ms: 1001,
        };
        apply(&engine, &expire);
        assert!(is_stored(&engine, "a") && is_stored(&engine, "b"));
        put(&engine, "a", Some(1000));
        apply(&engine, &expire);
        assert!(!is_stored(&engine, "a") && is_stored(&engine, "b"));
    }

    #[test]
    fn search_for_expired_values_ends_a_page_after_a_large_value() {
        let engine = engine();
        let large = encode(&vec![0; PAGE_BYTES], None);
        engine.put(&engine_key(b"aa"), &large).unwrap();
        let page = expired(&engine, &KeyRange::all(), 1001, 10).unwrap();
        assert_eq!(page.last, Some("aa".into()));
        assert_eq!(page.unexpired_bytes, large.len());
    }

    #[test]
    fn compare_and_swap_treats_expired_value_as_absent() {
        let engine = engine();
        let mut swap = Swap {
            key: "a".into(),
            expected: None,
            value: "new".into(),
            expires_at_ms: None,
            now_ms: 1000,
        };
        let refused = |previous: &'static str| Swapped {
            is_written: false,
            previous: Some(previous.into()),
        };
        assert_eq!(apply(&engine, &swap), refused("v"));

        swap.now_ms = 1001;
        let written = Swapped {
            is_written: true,
            previous: None,
        };
        assert_eq!(apply(&engine, &swap), written);
        assert_eq!(apply(&engine, &swap), refused("new"));
    }

    #[test]
    fn range_of_all_raw_keys_contains_no_other_engine_keys() {
        let column = column(&KeyRange::all());
        assert_eq!(column.start, Bound::Included("k".into()));
        assert_eq!(column.end, Bound::Excluded("l".into()));
    }
}
