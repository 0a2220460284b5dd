//! Counts the records that commands look at, deleted ones too, for the tests of their cost.

#[cfg(test)]
pub(crate) use testing::{Visited, take};

/// Counts one record. Does nothing outside of tests.
#[inline(always)]
pub(super) fn count() {
    #[cfg(test)]
    testing::add(1);
}

#[cfg(test)]
mod testing {
    use std::cell::Cell;

    use bytes::Bytes;
    use storage::{Direction, Entries, KeyRange, MemoryEngine, Reader, Result, Usage};

    use crate::keyspace::RECORD_PREFIX_BYTES;
    use crate::types::ranks::INDEX;

    thread_local! {
        static COUNT: Cell<usize> = const { Cell::new(0) };
    }

    pub(super) fn add(records: usize) {
        COUNT.set(COUNT.get() + records);
    }

    /// Returns the number of records since the last call on this thread.
    pub(crate) fn take() -> usize {
        COUNT.take()
    }

    /// An engine that adds the visits that a collection cannot see: the keys that a count passes,
    /// or that an overlay scans in a score index. It can pose as an engine that counts fast.
    pub(crate) struct Visited {
        pub(crate) data: MemoryEngine,
        pub(crate) counts_fast: bool,
    }

    impl Visited {
        pub(crate) fn new(counts_fast: bool) -> Self {
            let data = MemoryEngine::new();
            Self { data, counts_fast }
        }
    }

    impl Reader for Visited {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
            self.data.get(key)
        }

        fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
            self.data.multi_get(keys)
        }

        fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
            Box::new(self.data.scan(range, direction).inspect(|entry| {
                let (key, _) = entry.as_ref().unwrap();
                add((key.get(RECORD_PREFIX_BYTES) == INDEX.first()).into());
            }))
        }

        fn counts_fast(&self) -> bool {
            self.counts_fast
        }

        fn count_keys(&self, range: &KeyRange) -> Result<u64> {
            let count = self.data.count_keys(range)?;
            add(if self.counts_fast { 1 } else { count as usize });
            Ok(count)
        }

        fn nth_key(
            &self,
            range: &KeyRange,
            direction: Direction,
            skipped: usize,
        ) -> Result<Option<Bytes>> {
            add(if self.counts_fast { 1 } else { skipped });
            self.data.nth_key(range, direction, skipped)
        }

        fn usage(&self, column: u8) -> Result<Usage> {
            self.data.usage(column)
        }
    }
}
