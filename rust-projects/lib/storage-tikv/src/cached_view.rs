//! Turns the point reads of a transaction into batch reads.

use std::collections::{BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::{Direction, Entries, KeyRange, Keys, Reader, Result};

use crate::{MAX_KEY_BYTES, View};

/// A [`View`] that caches values. A cache miss also fetches the keys that are expected next: first
/// those of [`CachedView::expect`] and of the last [`Reader::prefetch`], then the declared ones.
/// Scans are not cached.
pub struct CachedView<'a> {
    view: &'a View,
    cache: Mutex<Cache<'a>>,
}

struct Cache<'a> {
    values: HashMap<Bytes, Option<Bytes>>,
    /// Memory of the entries that have a value, in bytes.
    present_bytes: usize,
    /// Memory of the other entries.
    absent_bytes: usize,
    expected: BTreeSet<Bytes>,
    announced: VecDeque<Bytes>,
    declared: Box<dyn Iterator<Item = Bytes> + Send + 'a>,
}

impl<'a> CachedView<'a> {
    /// Maximum number of keys that are fetched together.
    pub const BATCH_KEYS: usize = 256;
    /// Size of the cached values, in bytes, at which they are dropped.
    pub const MAX_BYTES: usize = 8 << 20;
    /// The same for the keys that are known to be absent. A large clean-up reads many of them.
    const MAX_ABSENT_BYTES: usize = 24 << 20;

    /// Creates an empty cache. `declared` has the keys that will probably be read, in that order.
    pub fn new(view: &'a View, declared: impl Iterator<Item = Bytes> + Send + 'a) -> Self {
        let cache = Mutex::new(Cache {
            values: HashMap::new(),
            present_bytes: 0,
            absent_bytes: 0,
            expected: BTreeSet::new(),
            announced: VecDeque::new(),
            declared: Box::new(declared),
        });
        Self { view, cache }
    }

    /// Returns true if reading `key` needs no request.
    pub fn is_cached(&self, key: &[u8]) -> bool {
        self.cache.lock().values.contains_key(key)
    }

    /// Adds `key` to the keys that the next cache miss also fetches.
    pub fn expect(&self, key: Bytes) {
        let cache = &mut *self.cache.lock();
        if !cache.values.contains_key(&key) {
            cache.expected.insert(key);
        }
    }
}

impl Reader for CachedView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let cache = &mut *self.cache.lock();
        if let Some(value) = cache.values.get(key) {
            return Ok(value.clone());
        }

        if cache.present_bytes > Self::MAX_BYTES {
            cache.values.retain(|_, value| value.is_none());
            cache.present_bytes = 0;
        }
        if cache.absent_bytes > Self::MAX_ABSENT_BYTES {
            cache.values.retain(|_, value| value.is_some());
            cache.absent_bytes = 0;
        }

        let announced = std::iter::from_fn(|| cache.announced.pop_front());
        let expected = std::mem::take(&mut cache.expected).into_iter();
        let wanted = expected.chain(announced).chain(&mut cache.declared);
        let unknown = wanted.filter(|key| !cache.values.contains_key(key));
        let mut keys = BTreeSet::from_iter(unknown.take(Self::BATCH_KEYS - 1));
        keys.insert(Bytes::copy_from_slice(key));

        let slices = Vec::from_iter(keys.iter().map(AsRef::as_ref));
        let values = self.view.multi_get(&slices)?;
        for (key, value) in keys.into_iter().zip(values) {
            let entry_bytes = size_of::<[Bytes; 2]>() + key.len();
            match &value {
                Some(value) => cache.present_bytes += entry_bytes + value.len(),
                None => cache.absent_bytes += entry_bytes,
            }
            cache.values.insert(key, value);
        }
        Ok(cache.values[key].clone())
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        let possible = keys.iter().filter(|key| key.len() <= MAX_KEY_BYTES);
        self.cache.lock().announced = possible.map(|key| Bytes::copy_from_slice(key)).collect();
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.view.scan(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.view.scan_keys(range, direction)
    }
}
