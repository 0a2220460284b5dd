//! The operator's store and its view of the chain, shared by the prover and the web service.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use application::{Profile, Result, StoreHandle};
use storage::kvs::LogEngine;

use super::NAME;
use super::deployment::Deployed;
use crate::ledger::Ledger;
use crate::operator::Store;

/// The `max_age` with which [`Inbox::ledger`] always asks the chain.
pub(super) const FRESH: Duration = Duration::ZERO;
/// The `max_age` with which it never does.
pub(super) const CACHED: Duration = Duration::MAX;

pub(super) struct Inbox {
    pub(super) rollup: Deployed,
    pub(super) store: StoreHandle,
    /// The last ledger, and the time of the last attempt to read one.
    cached: Mutex<(Arc<Ledger>, Instant)>,
}

impl Inbox {
    pub(super) fn new(profile: &Profile, rollup: Deployed) -> Result<Self> {
        Ok(Self {
            cached: Mutex::new((Arc::new(rollup.ledger()?), Instant::now())),
            store: profile.store_handle(NAME),
            rollup,
        })
    }

    /// Returns the ledger. Asks the chain only if the last one is older than `max_age`.
    pub(super) fn ledger(&self, max_age: Duration) -> Result<Arc<Ledger>> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let (ledger, read_at) = &mut *cached;
        if read_at.elapsed() >= max_age {
            // A failed attempt counts too, or each stranger's request would reach a failing node.
            *read_at = Instant::now();

            let (chain, final_block) = self.rollup.head()?;
            if chain.events(self.rollup.contract)? == ledger.events {
                Arc::make_mut(ledger).final_block = final_block;
            } else {
                *ledger = Arc::new(Ledger::read(&chain, self.rollup.contract, final_block)?);
            }
        }
        Ok(ledger.clone())
    }

    /// Locks the store, and runs `work`. The ledger is taken afterwards: with an older one, the
    /// nonce of a transfer that was just removed would look unused.
    pub(super) fn with_store<T>(
        &self,
        max_age: Duration,
        work: impl FnOnce(&Store<LogEngine>, &Ledger) -> T,
    ) -> Result<T> {
        self.store.with(|engine| {
            let ledger = self.ledger(max_age)?;
            Ok(work(&Store::new(engine, &ledger), &ledger))
        })
    }
}
