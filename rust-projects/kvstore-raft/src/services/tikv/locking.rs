//! Acquires pessimistic locks, and waits while other transactions hold them. An example with the
//! transactions 9, 12, 20 and 30:
//!
//! ```text
//!   9 holds the lock on k:  12, 20 and 30 wait
//!   9 commits, unlocks k:   12 is woken and retries: locks k       20 and 30 wait for 12
//!                                                    is refused:   20 is woken
//! ```

use std::sync::Arc;

use bytes::Bytes;
use percolator::{Acquire, ConflictReason, LockInfo, Refusal, Ticket, Timestamp};
use replica::Epoch;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::failure::Failure;
use super::store::Store;
use super::work::Class;

/// The place of a request in a key's queue. After the request was woken, no other request in the
/// queue is woken until this value is dropped.
struct Permit {
    store: Arc<Store>,
    ticket: Ticket,
    key: Bytes,
    woken: oneshot::Receiver<()>,
    /// The transaction that held the lock after the last attempt; `None` if it is unknown or the
    /// key was free.
    holder: Option<Timestamp>,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let waiters = &mut self.store.state().waiters;
        if waiters.leave(self.ticket) {
            waiters.end_turn(&self.key, self.holder);
        }
    }
}

/// The policy for locking a single key that has a commit newer than the `for_update_ts`.
///
/// This is the usual case after a wait: B asks at timestamp 5, and waits for A, which commits at 7.
/// If that is a conflict, B must ask again, and C may get there first. If it is accepted, B takes
/// the lock over directly.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NewerCommit {
    Conflicts,
    /// The client continues with the returned value, but may have sent the request twice.
    AcceptedOnPrimary,
    /// The client has asked for TiKV's `ForceLock` mode, and guards against late copies itself.
    Accepted,
}

/// The result of an attempt to acquire locks.
enum Attempt {
    /// The locks were acquired; contains the values of the keys.
    Locked(Vec<Option<Bytes>>),
    Wait(Permit),
}

impl Store {
    /// Acquires pessimistic locks, and returns the values of their keys. If other transactions hold
    /// the locks, waits until `deadline`, or until the client cancels the request.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn acquire(
        self: &Arc<Self>,
        mut request: Acquire,
        newer_commit: NewerCommit,
        epoch: Epoch,
        deadline: Instant,
    ) -> Result<Vec<Option<Bytes>>, Failure> {
        let mut permit = None;
        loop {
            match self
                .attempt(&mut request, newer_commit, epoch, deadline, permit)
                .await?
            {
                Attempt::Locked(values) => return Ok(values),
                Attempt::Wait(mut waiting) => {
                    // If this node loses leadership in the meantime, the next attempt fails, at the
                    // latest after the deadline.
                    let _ = timeout_at(deadline, &mut waiting.woken).await;
                    permit = Some(waiting);
                }
            }
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        request: &mut Acquire,
        newer_commit: NewerCommit,
        epoch: Epoch,
        deadline: Instant,
        mut permit: Option<Permit>,
    ) -> Result<Attempt, Failure> {
        let (held, term, effects) = loop {
            let (held, term, effects) = self.execute(request.clone(), epoch, Class::Client).await?;
            match effects {
                Err(Failure::Refused(Refusal::WriteConflict {
                    reason: ConflictReason::Pessimistic,
                    conflict_commit_ts,
                    ..
                })) if Instant::now() < deadline => {
                    if !self.accepts(request, newer_commit).await? {
                        break (held, term, effects);
                    }
                    request.accepts_up_to = conflict_commit_ts;
                }
                effects => break (held, term, effects),
            }
        };

        let locks = match effects {
            Err(Failure::Refused(Refusal::Locked(locks))) if Instant::now() < deadline => locks,
            effects => {
                let values = self.finish(held, term, epoch, effects).await?;
                if let Some(permit) = &mut permit {
                    let is_locked = !request.only_if_exists;
                    permit.holder = is_locked.then_some(request.start_ts);
                }
                return Ok(Attempt::Locked(values));
            }
        };

        if let Some(mut permit) = permit.take() {
            let awaited = locks.iter().find(|lock| lock.key == permit.key);
            permit.holder = awaited.map(|lock| lock.start_ts);
        }
        // Join the queue while the latch is held, so that the lock cannot be released in between.
        let permit = self.wait_for(request, &locks, held.ticket)?;
        Ok(Attempt::Wait(permit))
    }

    async fn accepts(&self, request: &Acquire, newer_commit: NewerCommit) -> Result<bool, Failure> {
        match (newer_commit, &request.keys[..]) {
            (NewerCommit::Accepted, [_]) => Ok(true),
            // This may be a late copy of a request whose lock was granted and removed, so that its
            // client has read an older value. Only for the primary does the request show how long
            // the lock was safe from removal.
            (NewerCommit::AcceptedOnPrimary, [key]) if *key == request.primary => {
                let now_ms = self.next_timestamp().await?.physical_ms();
                Ok(now_ms.saturating_sub(request.start_ts.physical_ms()) < request.ttl_ms)
            }
            _ => Ok(false),
        }
    }

    fn wait_for(
        self: &Arc<Self>,
        request: &Acquire,
        locks: &[LockInfo],
        ticket: Ticket,
    ) -> Result<Permit, Failure> {
        let Some(lock) = locks.first() else {
            return Err(Failure::Broken(
                "a key is locked, but the transaction that holds the lock is unknown".into(),
            ));
        };

        let waiters = &mut self.state().waiters;
        let woken = waiters.join(request.start_ts, lock, ticket);
        Ok(Permit {
            store: Arc::clone(self),
            ticket,
            key: lock.key.clone(),
            woken: woken.map_err(Failure::Deadlock)?,
            holder: None,
        })
    }
}
