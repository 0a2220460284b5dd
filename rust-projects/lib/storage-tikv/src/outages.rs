//! A circuit breaker for each region, so that transactions do not queue up behind one that is down.
//!
//! A request that has failed for too long opens the breaker. Further requests to the region then
//! fail at once, until a probe in the background gets a reply.

use std::collections::HashMap;

use parking_lot::Mutex;
use storage::{Error, KeyRange, Result};

/// A region that does not serve requests.
#[derive(Clone)]
pub(crate) struct Outage {
    pub(crate) range: KeyRange,
    pub(crate) cause: String,
}

impl Outage {
    pub(crate) fn to_error(&self) -> Error {
        Error::RangeUnavailable {
            range: Box::new(self.range.clone()),
            cause: self.cause.clone(),
        }
    }
}

/// The open breakers, by region id.
#[derive(Default)]
pub(crate) struct Outages {
    by_region: Mutex<HashMap<u64, Outage>>,
}

impl Outages {
    /// Opens the breaker of a region. Returns true if it was closed; the caller then has to probe
    /// the region, and call [`Self::end`].
    pub(crate) fn begin(&self, region: u64, outage: Outage) -> bool {
        self.by_region.lock().insert(region, outage).is_none()
    }

    pub(crate) fn resize(&self, region: u64, range: KeyRange) {
        if let Some(outage) = self.by_region.lock().get_mut(&region) {
            outage.range = range;
        }
    }

    pub(crate) fn end(&self, region: u64) {
        self.by_region.lock().remove(&region);
    }

    /// Fails with [`Error::RangeUnavailable`] if the breaker for `key` is open.
    pub(crate) fn check(&self, key: &[u8]) -> Result<()> {
        let outages = self.by_region.lock();
        match outages.values().find(|outage| outage.range.contains(key)) {
            Some(outage) => Err(outage.to_error()),
            None => Ok(()),
        }
    }
}
