//! A client for transactions, over any transport.
//!
//! # What it is
//!
//! [`Client::begin`] returns a [`Transaction`]. It reads the data as of its start and buffers its
//! writes until [`Transaction::commit`] (Percolator paper, section 2.2, Figure 6). The client
//! reaches the data through a [`Store`]: [`crate::Local`] within this process, or a test store that
//! loses messages.
//!
//! # What it guarantees
//!
//! [`CommitOutcome::Committed`] and [`CommitOutcome::Aborted`] are certain. If no reply to the
//! commit of the primary arrives, the outcome is [`CommitOutcome::Undetermined`]; the client does
//! not guess (bug class P3 in `docs/internals/bug-classes.md`).
//!
//! # Limits
//!
//! It does not retry a transaction, because the writes depend on what the transaction read (bug
//! class P4). It sends no heartbeats: a transaction must commit within [`Config::lock_ttl_ms`] of
//! its start, or other clients may roll it back.
//!
//! # How it works
//!
//! ```text
//!   begin             start_ts from the oracle
//!   get, scan         own writes, then the store at start_ts; at a lock in the way: check its primary, resolve it or wait, retry
//!   set, delete       into the buffer
//!   lock              a pessimistic lock; waits for the transaction that holds the key
//!   commit            prewrite the primary and then the rest;  commit_ts from the oracle;  commit the primary;  commit the rest
//!                     `--------- refused: roll back -------'                               `- lost: Undetermined
//! ```
//!
//! The crate's front page has [an example](crate#example).

mod commit;
mod locks;
mod transaction;

use crate::{Error, LockInfo, OracleError, Refusal, Request, Timestamp};

pub use commit::CommitOutcome;
pub use transaction::{Snapshot, Transaction};

/// The interfaces a client needs: a store, a timestamp oracle and a way to wait.
pub trait Store {
    /// Sends a request and returns the reply. The store replies only after the changes are durable.
    ///
    /// # Errors
    /// [`AskError`] if the store refuses the request, or no reply comes.
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError>;

    /// Returns a timestamp above all timestamps issued before this call.
    ///
    /// # Errors
    /// [`AskError::Lost`] if no reply comes; [`AskError::Oracle`] if the oracle can't issue a
    /// timestamp.
    fn timestamp(&self) -> Result<Timestamp, AskError>;

    /// Waits for `ms` milliseconds.
    fn pause(&self, ms: u64);
}

impl<S: Store> Store for &S {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError> {
        (**self).ask(request)
    }

    fn timestamp(&self) -> Result<Timestamp, AskError> {
        (**self).timestamp()
    }

    fn pause(&self, ms: u64) {
        (**self).pause(ms);
    }
}

/// Reasons why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AskError {
    /// The store refused the request and changed nothing.
    #[error(transparent)]
    Decision(#[from] Error),
    /// The oracle can't issue a timestamp.
    #[error(transparent)]
    Oracle(#[from] OracleError),
    /// No reply came. The store may have executed the request, or may still do so.
    #[error("the store did not reply")]
    Lost,
}

/// Reasons why a client gives up on a transaction.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// The store refused a request or could not read its data.
    #[error(transparent)]
    Store(#[from] Error),
    /// The oracle can't issue a timestamp.
    #[error(transparent)]
    Oracle(#[from] OracleError),
    /// No reply came after all retries.
    #[error("the store did not reply to any attempt")]
    Unreachable,
    /// Other transactions held locks for longer than the client waits.
    #[error("key {:?} stays locked by transaction {}", .0.key, .0.start_ts)]
    StaysLocked(
        /// A lock that was still held when the client gave up.
        Box<LockInfo>,
    ),
}

impl From<AskError> for ClientError {
    fn from(error: AskError) -> Self {
        match error {
            AskError::Decision(error) => Self::Store(error),
            AskError::Oracle(error) => Self::Oracle(error),
            AskError::Lost => Self::Unreachable,
        }
    }
}

impl ClientError {
    /// Returns the refusal if the store refused the request.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Store(error) => error.refusal(),
            Self::Oracle(_) | Self::Unreachable | Self::StaysLocked(_) => None,
        }
    }
}

/// The settings of a client: number of retries, lifetime of locks, and commit protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// Lifetime of the transaction's locks, counted from its start, in milliseconds.
    pub lock_ttl_ms: u64,
    /// Maximum number of times that a request is repeated, because no reply came or because a key
    /// was locked.
    pub retries: u32,
    /// Length of the first wait, in milliseconds. Each further wait takes twice as long.
    pub first_pause_ms: u64,
    /// Largest number of keys in one request.
    pub keys_per_request: usize,
    /// The commit protocol.
    pub commit: CommitProtocol,
}

/// The commit protocol of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitProtocol {
    /// Two-phase commit as in the Percolator paper, section 2.2: the transaction is committed once
    /// its primary key is committed.
    #[default]
    TwoPhases,
    /// Asynchronous commit: the transaction is committed once all keys are prewritten, so the
    /// client need not wait for a second phase.
    Async,
    /// One-phase commit: a single request commits all keys. If the keys do not fit into one
    /// request, the client uses two phases.
    OnePhase,
}

impl Default for Config {
    /// Returns a configuration that waits up to 6.3 s for a lock, about twice the lifetime of a
    /// lock.
    fn default() -> Self {
        Self {
            lock_ttl_ms: 3000,
            retries: 6,
            first_pause_ms: 100,
            keys_per_request: 256,
            commit: CommitProtocol::TwoPhases,
        }
    }
}

/// A client that runs transactions on a store.
#[derive(Clone, Debug)]
pub struct Client<S> {
    store: S,
    config: Config,
}

impl<S: Store> Client<S> {
    /// Creates a client of `store`.
    pub const fn new(store: S, config: Config) -> Self {
        Self { store, config }
    }

    /// Begins a transaction.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if the oracle does not answer.
    pub fn begin(&self) -> Result<Transaction<'_, S>, ClientError> {
        Ok(Transaction::new(self, self.timestamp()?))
    }

    /// Returns a snapshot at `at`, a timestamp from the oracle that is not below the garbage
    /// collection safe point.
    pub fn snapshot(&self, at: Timestamp) -> Snapshot<'_, S> {
        Snapshot {
            transaction: Transaction::new(self, at),
        }
    }

    /// Returns a timestamp. Retries if no reply comes. A timestamp whose reply was lost stays
    /// unused, which does no harm.
    fn timestamp(&self) -> Result<Timestamp, ClientError> {
        self.retry(S::timestamp)
    }

    /// Sends a request and retries until a reply arrives. All requests are idempotent.
    fn send_with_retries<R: Request>(&self, request: &R) -> Result<R::Reply, ClientError> {
        self.retry(|store| store.ask(request))
    }

    /// Calls `ask` until a reply arrives, or no retries are left.
    fn retry<T>(&self, ask: impl Fn(&S) -> Result<T, AskError>) -> Result<T, ClientError> {
        let mut backoff = self.backoff();
        loop {
            match ask(&self.store) {
                Ok(reply) => return Ok(reply),
                Err(AskError::Lost) if backoff.wait() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    const fn backoff(&self) -> Backoff<'_, S> {
        Backoff {
            store: &self.store,
            retries_left: self.config.retries,
            pause_ms: self.config.first_pause_ms,
        }
    }
}

/// The waits between retries, each twice as long as the previous one.
struct Backoff<'a, S> {
    store: &'a S,
    retries_left: u32,
    pause_ms: u64,
}

impl<S: Store> Backoff<'_, S> {
    /// Waits before the next attempt; returns false if no attempts are left.
    fn wait(&mut self) -> bool {
        if self.retries_left == 0 {
            return false;
        }

        self.retries_left -= 1;
        self.store.pause(self.pause_ms);
        self.pause_ms = self.pause_ms.saturating_mul(2);
        true
    }
}
