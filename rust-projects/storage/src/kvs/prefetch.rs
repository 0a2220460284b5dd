//! Looks up the keys of the next reads together, so that their waits for memory overlap.
//!
//! Each thread remembers the versions that it has found last. If it then reads these keys in the
//! same order and at the same position, it need not search the index again.

use std::cell::RefCell;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::cache;
use super::index::{GROUP, Version};
use super::key_list::KeyList;
use super::shared::EngineInner;
use crate::Seq;

/// Number of keys in an engine from which prefetching saves more time than it takes. Fewer stay in
/// the processor's cache.
const MIN_ENGINE_KEYS: u64 = 10_000;
/// Total length in bytes of the keys that a thread remembers.
const MAX_KEY_BYTES: usize = 4096;

thread_local! {
    static FOUND: RefCell<Found> = RefCell::default();
}

/// The result of a thread's last prefetch.
#[derive(Default)]
struct Found {
    /// It keeps the engine's address from being reused.
    engine: Weak<EngineInner>,
    seq: Seq,
    /// The version of each key at `seq`, if it is a value.
    keys: KeyList<Option<Version>>,
    /// Index of the key that is expected next.
    next: usize,
}

impl EngineInner {
    /// Loads the entries and the cached values of `keys` into the processor's cache, for a reader
    /// at `seq`.
    pub(super) fn prefetch(self: &Arc<Self>, keys: &[&[u8]], seq: Seq) {
        let is_small = self.counters.keys.load(Ordering::Relaxed) < MIN_ENGINE_KEYS;
        if keys.len() < 2 || is_small || self.clearings.exist() {
            return;
        }

        FOUND.with_borrow_mut(|found| {
            if found.engine.as_ptr() != Arc::as_ptr(self) {
                found.engine = Arc::downgrade(self);
            }
            found.seq = seq;
            found.keys.clear();
            found.next = 0;

            for group in keys.chunks(GROUP) {
                let versions = self.index.get_group(group.iter().copied());
                cache::warm(&self.segments, versions);

                for (key, newest) in group.iter().zip(versions) {
                    if found.keys.key_bytes() + key.len() <= MAX_KEY_BYTES {
                        let is_visible = |newest: &Version| newest.is_put() && newest.seq <= seq;
                        found.keys.push(key, newest.filter(is_visible));
                    }
                }
            }
        });
    }

    /// Returns the version of `key` at `seq` if this thread has just prefetched it. Compaction may
    /// have moved its value since.
    #[inline]
    pub(super) fn prefetched(&self, key: &[u8], seq: Seq) -> Option<Version> {
        FOUND.with_borrow_mut(|found| {
            let is_current = std::ptr::eq(found.engine.as_ptr(), self) && found.seq == seq;
            if found.next == found.keys.len() || !is_current {
                return None;
            }

            let (expected, version) = found.keys.get(found.next);
            found.next += usize::from(key == expected);
            version.filter(|_| key == expected)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::fault::FaultFs;
    use crate::kvs::{LogEngine, Options};
    use crate::{Batch, Durability, Engine, KeyRange, Reader, Snapshots};

    const KEYS: [&[u8]; 2] = [b"k1", b"k2"];

    fn engine_with(value: &'static str) -> LogEngine {
        let options = Options {
            files: Arc::new(FaultFs::new()),
            background: false,
            cache_bytes: 8 << 20,
            ..Options::small()
        };
        let engine = LogEngine::open("/data".as_ref(), options).unwrap();

        let mut batch = Batch::new();
        for number in 0..2 * MIN_ENGINE_KEYS {
            batch.put(format!("k{number}"), value);
        }
        engine.write(&batch).unwrap();
        engine
    }

    fn values(reader: &dyn Reader) -> [Option<bytes::Bytes>; 2] {
        KEYS.map(|key| reader.get(key).unwrap())
    }

    #[test]
    fn prefetched_versions_serve_only_their_engine_and_position() {
        let [engine, other] = ["old", "other"].map(engine_with);
        let [old, new] = ["old", "new"].map(|value| Some(value.into()));
        let snapshot = engine.snapshot().unwrap();
        assert_eq!(values(&engine), [old.clone(), old.clone()]);

        engine.latest().prefetch(&KEYS);
        assert_eq!(other.get(b"k1").unwrap().unwrap(), "other");
        assert!(engine.shared.prefetched(b"k1", 1).is_some());

        engine.latest().prefetch(&KEYS);
        engine.put(b"k1", b"new").unwrap();
        assert_eq!(values(engine.latest()), [new, old.clone()]);

        snapshot.prefetch(&KEYS);
        assert_eq!(values(&*snapshot), [old.clone(), old]);

        let column = KeyRange::prefix(b"k");
        engine.write(Batch::new().delete_range(column)).unwrap();
        engine.latest().prefetch(&KEYS);
        assert_eq!(values(engine.latest()), [None, None]);
    }
}
