//! A common trait for all requests, so that a transport can handle them alike.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{ConcurrencyManager, Effects, MvccReader, Refusal, Result, Ticket, Timestamp};

/// The result of [`Request::announce`]. It is an error if the request reads a key that is being
/// locked.
pub(crate) type Announced = std::result::Result<(), Refusal>;

/// A request to a store. It is idempotent: it may be retried and may arrive twice.
pub trait Request: Clone + Send + Sync + 'static {
    /// Type of the reply.
    type Reply: Send + 'static;

    /// Name for logs and metrics.
    const NAME: &'static str;

    /// Checks the request against the stored data. Returns the reply, and the changes that the
    /// caller must write.
    ///
    /// # Errors
    /// The refusals that the documentation of the request lists; [`crate::Error::Storage`],
    /// [`crate::Error::Corrupt`].
    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>>;

    /// Registers this request in the list of requests in progress. Call it after the keys are
    /// latched, and before taking the snapshot from which the request reads. Call
    /// [`ConcurrencyManager::done`] with `ticket` once the changes are applied, or can't be applied
    /// any more.
    ///
    /// # Errors
    /// [`Refusal::Locked`] if the request reads a key that is being locked.
    fn announce(&mut self, _ticket: Ticket, _in_flight: &mut ConcurrencyManager) -> Announced {
        Ok(())
    }

    /// Returns the transaction's start timestamp if the request locks keys. The server must refuse
    /// the request if this timestamp is below the safe point, because records of conflicting
    /// transactions may have been removed.
    fn locks_for(&self) -> Option<Timestamp> {
        None
    }

    /// Returns the highest timestamp of a request that changes data. The server must refuse the
    /// request if this timestamp is more than one above the newest that the oracle has issued,
    /// because a lock or a record in the future blocks its key until that time.
    fn highest_ts(&self) -> Timestamp {
        Timestamp::ZERO
    }

    /// Returns the keys that must stay latched from the first read until the changes are applied.
    /// Empty for a request that only reads.
    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        BTreeSet::new()
    }
}
