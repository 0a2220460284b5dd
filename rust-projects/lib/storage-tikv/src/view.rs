//! Reads at one timestamp, in pages.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use percolator::Timestamp;
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader, Result};

use crate::client::Client;
use crate::engine::MAX_KEY_BYTES;
use crate::read::{Scan, ValueHash};

/// Number of keys or key-value pairs that the first request of a read asks for.
const FIRST_PAGE: u32 = 64;
const LONGEST_PAGE: u32 = 4096;
/// Target size in bytes of the keys and values that one request of a scan returns.
const PAGE_BYTES: usize = 1 << 20;
/// Age of a timestamp up to which reads do not ask for the safe point. Collectors stay minutes
/// behind the present.
const FRESH_AGE: Duration = Duration::from_secs(1);

/// The parts of each pair that [`View::walk`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetch {
    /// Keys and values.
    Pairs,
    /// Only the keys; the returned values are empty.
    KeysOnly,
}

/// The content of a namespace at one timestamp.
#[derive(Clone)]
pub struct View {
    pub(crate) client: Arc<Client>,
    pub(crate) at: Timestamp,
    pub(crate) unix_offset_ms: i64,
    /// The time at which this process asked for the timestamp. Unlike the monotonic clock, this
    /// clock also counts while the machine is suspended.
    pub(crate) asked_at: Option<SystemTime>,
}

impl View {
    /// Fails if garbage collection may have removed versions that the earlier reads needed.
    pub(crate) fn check_visible(&self) -> Result<()> {
        let age = self.asked_at.and_then(|asked| asked.elapsed().ok());
        if age.is_some_and(|age| age < FRESH_AGE) {
            return Ok(());
        }

        let at = self.at;
        self.client
            .run(|session| async move { session.check_visible(at).await })
    }

    /// Returns the timestamp. Its upper bits are a time in milliseconds that never goes back.
    pub fn timestamp(&self) -> Timestamp {
        self.at
    }

    /// Returns the cluster's Unix time minus the time in its timestamps, in milliseconds. Only
    /// `kvs-node` reports this difference; for TiKV it is 0.
    pub fn unix_offset_ms(&self) -> i64 {
        self.unix_offset_ms
    }

    /// Returns the timestamp at which one of the keys in `seen` was written after `since`; `None`
    /// if none was written. `seen` has each key with the hash of the value that this view has
    /// returned for it. Returns [`Timestamp::ZERO`] if the timestamp is unknown, for example if a
    /// transaction only tried to write one of the keys.
    ///
    /// With TiKV, a transaction that has only locked a key counts as a write if the key is absent,
    /// or if the server does not know the option `need_commit_ts`.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub fn change_after(
        &self,
        seen: &[(&[u8], ValueHash)],
        since: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let keys = self.sorted_cluster_keys(&seen.iter().map(|(key, _)| *key).collect::<Vec<_>>());
        let current = seen
            .iter()
            .map(|&(key, hash)| (self.client.namespace.key(key), hash))
            .collect();
        let now = self.at;
        let age = Duration::from_millis(now.physical_ms().saturating_sub(since.physical_ms()));

        self.client.run(|session| async move {
            match session.change_after(&keys, &current, since, now).await? {
                // Garbage collection may have removed the record of a deletion.
                None if age >= FRESH_AGE && session.safe_point().await? > since => {
                    Ok(Some(Timestamp::ZERO))
                }
                change => Ok(change),
            }
        })
    }

    /// Keeps garbage collection from removing the data of this view for `ttl_s` seconds. A later
    /// call with the same `name` replaces this one. Returns false if it is too late. Some
    /// collectors ignore this request; reads of the view then fail.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub fn keep(&self, name: &str, ttl_s: u32) -> Result<bool> {
        let name = name.to_owned();
        let at = self.at;
        self.client.run(|session| async move {
            let lowest = session.hold_safe_point(&name, at, ttl_s.into()).await?;
            Ok(lowest.max(session.safe_point().await?) <= at)
        })
    }

    /// Returns the cluster's keys for `keys`, sorted. Leaves out keys that are too long to exist.
    fn sorted_cluster_keys(&self, keys: &[&[u8]]) -> Vec<Bytes> {
        let keys = keys.iter().filter(|key| key.len() <= MAX_KEY_BYTES);
        let keys: BTreeSet<_> = keys.map(|key| self.client.namespace.key(key)).collect();
        keys.into_iter().collect()
    }

    /// Returns the pairs in `range`.
    pub fn walk(
        &self,
        range: &KeyRange,
        direction: Direction,
        fetch: Fetch,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + Send + use<> {
        self.start_walk(range, direction, fetch)
    }

    /// Returns the first `limit` keys in `range`. Unlike a scan, it does not read ahead, so the
    /// store passes no tombstones beyond them.
    ///
    /// # Errors
    /// As [`Reader::get`].
    pub fn first_keys(
        &self,
        range: &KeyRange,
        direction: Direction,
        limit: u32,
    ) -> Result<Vec<Bytes>> {
        let mut walk = self.start_walk(range, direction, Fetch::KeysOnly);
        let mut keys = Vec::new();
        while let limit @ 1.. = limit.saturating_sub(keys.len() as u32)
            && let Some(scan) = walk.next.take()
        {
            walk.load(&Scan { limit, ..scan })?;
            keys.extend(walk.page.by_ref().map(|(key, _)| key));
        }
        Ok(keys)
    }

    fn start_walk(&self, range: &KeyRange, direction: Direction, fetch: Fetch) -> Walk {
        let first = |(start, end)| Scan {
            at: self.at,
            start,
            end,
            direction,
            keys_only: fetch == Fetch::KeysOnly,
            max_lock_age: self.client.max_lock_wait(),
            limit: FIRST_PAGE,
        };
        Walk {
            view: self.clone(),
            next: self.client.namespace.range(range).map(first),
            page: Vec::new().into_iter(),
        }
    }
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.multi_get(&[key])?.pop().flatten())
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let wanted = self.sorted_cluster_keys(keys);
        let at = self.at;
        let max_lock_age = self.client.max_lock_wait();
        let found = self
            .client
            .run(|session| async move { session.get(&wanted, at, max_lock_age).await })?;
        self.check_visible()?;

        let value = |key: &&[u8]| found.get(&self.client.namespace.key(key)).cloned();
        Ok(keys.iter().map(value).collect())
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        Box::new(self.walk(range, direction, Fetch::Pairs))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let pairs = self.walk(range, direction, Fetch::KeysOnly);
        Box::new(pairs.map(|pair| pair.map(|(key, _)| key)))
    }
}

/// A scan, read page by page.
struct Walk {
    view: View,
    /// The request for the next page; `None` after the last page.
    next: Option<Scan>,
    page: std::vec::IntoIter<(Bytes, Bytes)>,
}

impl Walk {
    /// Reads one page, and prepares the request for the next.
    fn load(&mut self, scan: &Scan) -> Result<()> {
        let asked = scan.clone();
        let page = self
            .view
            .client
            .run(|session| async move { session.scan(asked).await })?;
        self.view.check_visible()?;

        let bytes: usize = page
            .pairs
            .iter()
            .map(|pair| pair.key.len() + pair.value.len())
            .sum();
        // The number of pairs of the same average size that fill a page; `None` after an empty one.
        let fitting = (PAGE_BYTES * page.pairs.len()).checked_div(bytes);
        // Request at most four times as many pairs as before, because the next pairs may be larger
        // than the last ones.
        let at_most = page.limit.saturating_mul(4).min(LONGEST_PAGE) as usize;
        let limit = fitting.map_or(page.limit, |fitting| fitting.clamp(1, at_most) as u32);
        self.next = page.rest.map(|(start, end)| Scan {
            start,
            end,
            limit,
            ..*scan
        });

        let pairs = page
            .pairs
            .into_iter()
            .map(|pair| (self.view.client.namespace.strip(&pair.key), pair.value));
        self.page = pairs.collect::<Vec<_>>().into_iter();
        Ok(())
    }
}

impl Iterator for Walk {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(pair) = self.page.next() {
                return Some(Ok(pair));
            }
            let scan = self.next.take()?;
            if let Err(error) = self.load(&scan) {
                return Some(Err(error));
            }
        }
    }
}

/// Returns an iterator that yields only `error`, for a scan that could not begin.
pub(crate) fn failed<'a, T: 'a + Send>(
    error: Error,
) -> Box<dyn Iterator<Item = Result<T>> + Send + 'a> {
    Box::new(std::iter::once(Err(error)))
}
