//! A limit on the memory of queued requests.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A maximum number of requests, and of their total bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) count: usize,
    /// Maximum total size, below 4 GiB. A larger request is accepted only if no other request uses
    /// the quota.
    pub(crate) bytes: usize,
}

/// A quota of bytes. Even a small request takes an equal share, which limits their number too.
#[derive(Debug)]
pub(crate) struct Quota {
    limit: Limit,
    bytes: Arc<Semaphore>,
}

/// A part of a [`Quota`]. The part is in use until this value is dropped.
pub(crate) type Permit = OwnedSemaphorePermit;

impl Quota {
    pub(crate) fn new(limit: Limit) -> Self {
        Self {
            limit,
            bytes: Arc::new(Semaphore::new(limit.bytes)),
        }
    }

    fn cost(&self, bytes: usize) -> u32 {
        let share = self.limit.bytes / self.limit.count;
        u32::try_from(bytes.clamp(share, self.limit.bytes)).unwrap_or(u32::MAX)
    }

    /// Reserves quota for one request of size `bytes`. Waits until enough is left.
    pub(crate) async fn acquire(&self, bytes: usize) -> Permit {
        let permit = Arc::clone(&self.bytes).acquire_many_owned(self.cost(bytes));
        permit.await.expect("the semaphore is never closed")
    }

    /// Returns the bytes in use, and the number of requests that have a permit or wait for one.
    pub(crate) fn used(&self) -> Limit {
        Limit {
            count: Arc::strong_count(&self.bytes) - 1,
            bytes: self.limit.bytes - self.bytes.available_permits(),
        }
    }

    pub(crate) fn limit(&self) -> Limit {
        self.limit
    }
}
