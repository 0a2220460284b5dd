//! Limits the memory that running transactions need in addition to the budget for clients.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use resp_server::Clients;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::threads::Threads;

/// Approximate memory for the fetched values and the script of one transaction, in bytes.
const TRANSACTION_BYTES: usize = 32 << 20;
/// Maximum number of spare threads. Each region that has failed can occupy four threads. A
/// transaction on a spare thread needs about 1 MiB.
const SPARE_THREADS: usize = 512;
/// Approximate memory for the largest reply and its encoded copy, in bytes.
const PERMIT_BYTES: usize = 2 * super::MAX_REPLY_BYTES;

/// Starts the threads of a server whose clients may use `budget_bytes`.
pub(super) fn start_threads(budget_bytes: usize) -> std::io::Result<Arc<Threads>> {
    let regular = (budget_bytes / TRANSACTION_BYTES).clamp(8, 128);
    Threads::start(regular, SPARE_THREADS)
}

/// Limits the number of transactions that read several megabytes. The budget counts a reply only
/// when it is complete.
pub(super) struct LargeReads {
    permits: Semaphore,
    clients: Arc<Clients>,
    runtime: Handle,
}

/// A transaction's permit for a large read; empty until it needs one. Keep it until the budget
/// counts the replies.
pub(super) type Permit<'a> = OnceLock<SemaphorePermit<'a>>;

impl LargeReads {
    /// Creates the limit for a server whose `clients` may use `budget_bytes`. Call it within the
    /// server's runtime.
    pub(super) fn new(budget_bytes: usize, clients: Arc<Clients>) -> Self {
        Self {
            permits: Semaphore::new((budget_bytes / PERMIT_BYTES).max(2)),
            clients,
            runtime: Handle::current(),
        }
    }

    /// Blocks until the memory of all connections fits into the budget.
    pub(super) fn wait_for_memory(&self) {
        if self.clients.is_budget_exceeded() {
            self.runtime.block_on(self.clients.wait_for_memory());
        }
    }

    /// Blocks until the transaction has a `permit`. Returns false if none is free before
    /// `deadline`.
    pub(super) fn admit<'a>(&'a self, permit: &Permit<'a>, deadline: Instant) -> bool {
        if permit.get().is_some() {
            return true;
        }
        let acquired =
            async { tokio::time::timeout_at(deadline.into(), self.permits.acquire()).await };
        let Ok(Ok(acquired)) = self.runtime.block_on(acquired) else {
            return false;
        };
        self.wait_for_memory();
        permit.set(acquired).is_ok()
    }
}
