//! The timestamp oracle of the leader. It issues timestamps below the end of a window, which is
//! stored in the log.
//!
//! Each term has its own oracle. Before the oracle answers a request, a majority confirms that this
//! node still leads in this term. So no later leader has issued timestamps yet, and all timestamps
//! of later leaders are above the window.

use bytes::Bytes;
use parking_lot::Mutex;
use percolator::{Oracle, OracleError, Timestamp, Timestamps};
use raft::Term;
use replica::ConfirmedLeader;
use storage::Reader;

use super::failure::Failure;

/// The engine key under which the end of the timestamp window is stored, as eight bytes in
/// big-endian order. User keys never begin with this byte.
pub(super) const WINDOW_KEY: &[u8] = b"o";

/// The timestamp oracle of one term.
#[derive(Debug)]
struct TermOracle {
    term: Term,
    oracle: Oracle,
}

/// The result of an attempt to issue timestamps for several requests.
pub(super) enum Allocation {
    /// All requests have their timestamps.
    Complete,
    /// A window that ends at `upto_ms` must be stored in the log before the next attempt.
    NeedsWindow { upto_ms: u64 },
    /// The clock must advance before the next attempt.
    Exhausted,
}

/// Issues timestamps while this node leads.
#[derive(Debug, Default)]
pub(super) struct LeaderOracle {
    current: Mutex<Option<TermOracle>>,
    /// Held while the window is extended, so that a lower window cannot replace a higher one in
    /// the log. A latch of the store cannot be used for this, because a request that holds
    /// latches may need a timestamp.
    pub(super) renewing: tokio::sync::Mutex<()>,
}

impl LeaderOracle {
    /// Returns the term and the new end of the window if the window should be extended.
    pub(super) fn renewal(&self) -> Option<(Term, u64)> {
        let current = self.current.lock();
        let current = current.as_ref()?;
        // `renewal` uses the time of the last timestamp. If no client requests timestamps, the
        // window stays, and nothing is written to the log.
        Some((current.term, current.oracle.renewal(0)?))
    }

    /// Records that the log contains a window of `term` that ends at `upto_ms`.
    pub(super) fn window_persisted(&self, term: Term, upto_ms: u64) {
        let mut current = self.current.lock();
        if let Some(current) = current.as_mut().filter(|current| current.term == term) {
            current.oracle.window_persisted(upto_ms);
        }
    }

    /// Returns whether the oracle of `term` has passed `ts`: it, or the oracle of an earlier
    /// leader, issued or skipped it. Returns false if this node holds no oracle for `term`.
    pub(super) fn has_issued(&self, term: Term, ts: Timestamp) -> bool {
        let current = self.current.lock();
        let current = current.as_ref().filter(|current| current.term == term);
        current.is_some_and(|current| current.oracle.has_issued(ts))
    }

    /// Issues `counts[i]` timestamps for request `i`, and appends them to `issued`. Skips the
    /// requests that `issued` already covers, so the next call continues an incomplete attempt.
    ///
    /// # Errors
    /// [`Failure`] if the term is over, the window cannot be read, or the oracle refuses a request.
    pub(super) fn allocate(
        &self,
        lead: &ConfirmedLeader,
        now_ms: u64,
        counts: &[u64],
        issued: &mut Vec<Timestamps>,
    ) -> Result<Allocation, Failure> {
        let mut current = self.current.lock();
        let oracle = match &mut *current {
            Some(current) if current.term == lead.term => &mut current.oracle,
            // The term of the request is over.
            Some(current) if current.term > lead.term => return Err(Failure::NotLeader),
            // The first request of a term starts an oracle above the stored window.
            _ => {
                let oracle = Oracle::recover(read_window(lead.engine.latest())?);
                let term = lead.term;
                &mut current.insert(TermOracle { term, oracle }).oracle
            }
        };

        for &count in &counts[issued.len()..] {
            match oracle.allocate(now_ms, count) {
                Ok(timestamps) => issued.push(timestamps),
                Err(OracleError::NeedsWindow { upto_ms }) => {
                    return Ok(Allocation::NeedsWindow { upto_ms });
                }
                Err(OracleError::Exhausted) => return Ok(Allocation::Exhausted),
                Err(error) => return Err(Failure::Broken(error.to_string())),
            }
        }
        Ok(Allocation::Complete)
    }
}

fn read_window(reader: &dyn Reader) -> Result<u64, Failure> {
    let Some(bytes) = reader.get(WINDOW_KEY)? else {
        return Ok(0);
    };
    let bytes: Result<[u8; 8], _> = Bytes::as_ref(&bytes).try_into();
    bytes.map(u64::from_be_bytes).map_err(|_| {
        Failure::Broken(
            "the stored upper limit of the timestamp oracle is not eight bytes long; run `kvs-admin verify`".into(),
        )
    })
}
