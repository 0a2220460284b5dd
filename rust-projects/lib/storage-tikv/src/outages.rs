//! A circuit breaker for each region, so that transactions do not queue up behind one that is down.
//!
//! A request that has failed for too long opens the breaker. Further requests to the region then
//! fail at once, until a probe in the background gets a reply.

use std::collections::HashMap;
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use storage::{Error, KeyRange, Result};

/// A region that does not serve requests.
#[derive(Clone)]
pub(crate) struct Outage {
    range: KeyRange,
    cause: String,
}

impl Outage {
    /// Describes an outage of the keys from `start` to `end`, which is empty in the last region.
    pub(crate) fn new(start: &Bytes, end: &Bytes, cause: String) -> Self {
        let mut range = KeyRange::half_open(start.clone(), end.clone());
        if end.is_empty() {
            range.end = Bound::Unbounded;
        }
        Self { range, cause }
    }

    pub(crate) fn to_error(&self) -> Error {
        Error::RangeUnavailable {
            range: Box::new(self.range.clone()),
            cause: self.cause.clone(),
        }
    }
}

/// The open breakers, by region id.
#[derive(Default)]
pub(crate) struct Outages(Mutex<HashMap<u64, Outage>>);

impl Outages {
    fn by_region(&self) -> MutexGuard<'_, HashMap<u64, Outage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the breaker of a region. Returns true if it was closed; the caller then has to probe
    /// the region, and call [`Self::end`].
    pub(crate) fn begin(&self, region: u64, outage: Outage) -> bool {
        self.by_region().insert(region, outage).is_none()
    }

    pub(crate) fn end(&self, region: u64) {
        self.by_region().remove(&region);
    }

    /// Fails with [`Error::RangeUnavailable`] if the breaker for `key` is open.
    pub(crate) fn check(&self, key: &[u8]) -> Result<()> {
        let outages = self.by_region();
        match outages.values().find(|outage| outage.range.contains(key)) {
            Some(outage) => Err(outage.to_error()),
            None => Ok(()),
        }
    }
}
