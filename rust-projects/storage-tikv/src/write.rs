//! Commits a batch as one transaction, and finds out whether it was committed.
//!
//! The client (0.4.0) has a bug: if it cannot find the region of a transaction's keys, for example during a leader
//! election, it loses the error (`stream::iter(Err(..))` is an empty stream), sends nothing, and reports success. So a
//! success that the client reports must be verified.
//!
//! Each transaction therefore also writes a marker: its own start timestamp, which is unique. The marker is the first
//! write, which makes it the primary key. The transaction is committed if and only if the marker can be read at the
//! commit timestamp that the client returns. In its own retries the client could lose a part of a batch in the same
//! way, so these are disabled.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Error, Result};
use tikv_client::transaction::Mutation;
use tikv_client::{Timestamp, TimestampExt, Transaction};
use tokio::time::timeout_at;

use crate::client::{Pauses, Session, backend, for_reading, for_writing};
use crate::failure::{Verdict, of_commit};

/// The effect of a batch: for each key of the cluster a value, or `None` for a deletion.
pub(crate) type Effect = BTreeMap<Vec<u8>, Option<Bytes>>;

/// The outcome of committing a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The transaction was committed.
    Committed,
    /// The transaction conflicted with another one and wrote nothing.
    Beaten,
}

/// Begins a transaction.
///
/// # Errors
/// [`Error::Unreachable`].
pub(crate) async fn begin(session: Session) -> Result<Transaction> {
    let attempt = || session.tikv.begin_with_options(for_writing());
    session.persist(attempt).await
}

/// Commits `effect` together with a marker under the key `marker`. All reads of the transaction must have been made at
/// its start timestamp.
///
/// # Errors
/// [`Error::Undetermined`]; [`Error::Backend`] for changes that the cluster rejects.
pub(crate) async fn commit(
    session: Session,
    mut transaction: Transaction,
    marker: Vec<u8>,
    effect: Effect,
) -> Result<Outcome> {
    let start = transaction.start_timestamp().version();
    let keys = effect.keys().cloned();
    let keys: Vec<_> = std::iter::once(marker.clone()).chain(keys).collect();
    let mark = Mutation::Put(marker.clone().into(), start.to_be_bytes().into());
    let mutations = effect.into_iter().map(|(key, value)| match value {
        Some(value) => Mutation::Put(key.into(), value.into()),
        None => Mutation::Delete(key.into()),
    });
    let mutations = std::iter::once(mark).chain(mutations);
    let staged = transaction.batch_mutate(mutations).await;
    staged.map_err(|error| backend(&error))?;
    let mut pauses = Pauses::default();
    // The error of an earlier attempt whose outcome is unknown.
    let mut doubt: Option<String> = None;
    loop {
        let error = match timeout_at(session.until, transaction.commit()).await {
            Ok(Ok(at)) => {
                return match (verify(&session, &marker, start, at).await?, doubt) {
                    // An earlier attempt may have been committed, and another transaction may have overwritten its
                    // marker.
                    (Outcome::Beaten, Some(cause)) => Err(session.undetermined(cause)),
                    (outcome, _) => Ok(outcome),
                };
            }
            Ok(Err(error)) => error,
            Err(_) => {
                let cause = doubt.unwrap_or_else(|| "no reply before the time limit".to_owned());
                return Err(session.undetermined(cause));
            }
        };
        match (of_commit(&error, start), &doubt) {
            (Verdict::Committed, _) => return Ok(Outcome::Committed),
            (Verdict::RolledBack, _) | (Verdict::Conflict, None) => {
                clean_up(&session, &mut transaction).await;
                return Ok(Outcome::Beaten);
            }
            (Verdict::Fatal, None) => {
                clean_up(&session, &mut transaction).await;
                return Err(backend(&error));
            }
            (Verdict::Conflict, Some(cause)) => {
                let outcome = look_back(&session, &marker, start, cause).await?;
                if outcome == Outcome::Beaten {
                    clean_up(&session, &mut transaction).await;
                }
                return Ok(outcome);
            }
            (Verdict::Fatal, Some(_)) => return Err(session.undetermined(error.to_string())),
            // Commit the same transaction again, with the same timestamp: it takes effect only once, and the reply
            // shows its outcome.
            (Verdict::Again, _) => doubt = Some(error.to_string()),
        }
        pauses.next().await;
        find_regions(&session, &keys, start).await;
    }
}

/// Reads the marker of a transaction that the client reports as committed at `at`, to check that it was really
/// committed.
async fn verify(
    session: &Session,
    marker: &[u8],
    start: u64,
    at: Option<Timestamp>,
) -> Result<Outcome> {
    let Some(at) = at else {
        return Err(backend(&"the TiKV client returned no commit timestamp"));
    };
    match marker_at(session, marker, at).await {
        Ok(Some(found)) if found == start.to_be_bytes() => Ok(Outcome::Committed),
        Ok(_) => Ok(Outcome::Beaten),
        Err(error) => Err(session.undetermined(error.to_string())),
    }
}

/// Finds out whether a transaction was committed. Called when a commit had an unknown outcome, and its retry then
/// failed with a conflict. `cause` is the error of the first attempt.
async fn look_back(session: &Session, marker: &[u8], start: u64, cause: &str) -> Result<Outcome> {
    let before = Timestamp::from_version(start.saturating_sub(1));
    let unknown = |error: Error| session.undetermined(error.to_string());
    let now = session.persist(|| session.tikv.current_timestamp()).await;
    let now = marker_at(session, marker, now.map_err(unknown)?).await;
    let now = now.map_err(unknown)?;
    if now.as_deref() == Some(&start.to_be_bytes()) {
        return Ok(Outcome::Committed);
    }
    let before = marker_at(session, marker, before).await;
    match before.map_err(unknown)? == now {
        true => Ok(Outcome::Beaten),
        // The outcome is unknown: the transaction may have been committed, and another one may have overwritten its
        // marker.
        false => Err(session.undetermined(cause.to_owned())),
    }
}

/// Reads the value of the key `marker` at the timestamp `at`. If a transaction still locks the key, waits until the
/// lock expires and rolls the transaction back.
async fn marker_at(session: &Session, marker: &[u8], at: Timestamp) -> Result<Option<Vec<u8>>> {
    let attempt = || {
        let mut snapshot = session.tikv.snapshot(at.clone(), for_reading());
        let marker = marker.to_vec();
        async move { snapshot.get(marker).await }
    };
    session.persist(attempt).await
}

/// Waits until the cluster answers, and makes the client look up the regions and leaders of the keys. Transactions do
/// not do this themselves; see the module documentation. To make the client do it, reads the keys at a timestamp before
/// `start`: the locks of the transaction do not block such reads.
async fn find_regions(session: &Session, keys: &[Vec<u8>], start: u64) {
    let at = Timestamp::from_version(start.saturating_sub(1));
    let snapshot = || session.tikv.snapshot(at.clone(), for_reading());
    let Some(primary) = keys.first() else {
        return;
    };
    let attempt = || {
        let (mut snapshot, primary) = (snapshot(), primary.clone());
        async move { snapshot.get(primary).await }
    };
    // Errors are ignored: the next commit meets them again.
    let _ = session.persist(attempt).await;
    if keys.len() > 1 {
        let mut snapshot = snapshot();
        let others = snapshot.batch_get(keys.to_vec());
        let _ = timeout_at(session.until, others).await;
    }
}

/// Removes the locks of a transaction that is *known* not to be committed, so that other clients need not wait until
/// they expire. (After an unknown outcome this could remove committed keys.)
async fn clean_up(session: &Session, transaction: &mut Transaction) {
    // If this fails, other clients resolve the locks.
    let _ = timeout_at(session.until, transaction.rollback()).await;
}

/// Returns [`Error::TooManyKeys`] or [`Error::BatchTooLarge`] if `effect` exceeds a limit.
pub(crate) fn check(effect: &Effect, max_keys: usize, max_bytes: usize) -> Result<()> {
    if effect.len() > max_keys {
        return Err(Error::TooManyKeys { max: max_keys });
    }
    let bytes = effect
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
    let len = bytes.sum();
    match len > max_bytes {
        true => Err(Error::BatchTooLarge {
            len,
            max: max_bytes,
        }),
        false => Ok(()),
    }
}
