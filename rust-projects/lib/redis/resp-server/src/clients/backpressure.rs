//! Stops reading large requests while those that have arrived fill their share of the memory.
//!
//! The clients then wait, because their sockets fill up. If all connections waited in the middle of
//! a request, none could finish it and free its memory. So one of them at a time has the
//! *overdraft*, and reads on until its request is answered.
//!
//! A client must wait for memory, but not for another client's network. A request that does not
//! arrive within its turn is therefore *slow*: it neither waits nor makes others wait, and it is
//! refused first if the memory runs out. But while memory is scarce, clients that keep sending take
//! turns of any length, because there is no room for all their requests at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Time that a client has to send a large request, once the server reads it.
pub(super) const TRANSFER_TIME: Duration = Duration::from_millis(250);
/// Additional time for each byte, so a client *keeps sending* if it sends 1 MB per second.
const TIME_PER_BYTE: Duration = Duration::from_micros(1);

/// A large request whose client keeps sending, or that is being executed.
#[derive(Debug)]
pub(crate) struct Transfer {
    overdraft: Option<OwnedSemaphorePermit>,
    /// The time at which the transfer ends, unless more bytes arrive.
    pub(crate) deadline: Instant,
    /// The time until which others wait for the request even if memory is plentiful.
    turn_end: Instant,
    /// The maximum time from now until `deadline`.
    time: Duration,
    /// The value of [`Backpressure::timeouts`] when the request began.
    earlier_timeouts: u32,
}

impl Transfer {
    pub(crate) fn has_overdraft(&self) -> bool {
        self.overdraft.is_some()
    }

    /// Postpones the deadline for these `received_bytes`.
    pub(crate) fn extend(&mut self, received_bytes: usize) {
        let extended = self.deadline + TIME_PER_BYTE * received_bytes as u32;
        self.deadline = extended.min(Instant::now() + self.time);
    }

    /// Passes the overdraft on and returns true if the request has had its turn.
    pub(crate) fn end_turn_if_due(&mut self) -> bool {
        let is_due = Instant::now() > self.turn_end;
        if is_due {
            self.overdraft = None;
        }
        is_due
    }
}

/// The memory of the received requests of all connections.
#[derive(Debug)]
pub(crate) struct Backpressure {
    max_bytes: usize,
    bytes: AtomicUsize,
    /// Notified when `bytes` has fallen to `max_bytes`.
    relieved: Notify,
    overdraft: Arc<Semaphore>,
    /// Number of requests that became slow while they had the overdraft. It wraps around.
    timeouts: AtomicU32,
}

impl Backpressure {
    /// Creates the state for clients that may use `budget_bytes` together. Requests get an eighth,
    /// because the overdraft can take more than half, and replies need memory too.
    pub(super) fn new(budget_bytes: usize) -> Self {
        Self {
            max_bytes: budget_bytes / 8,
            bytes: AtomicUsize::new(0),
            relieved: Notify::new(),
            overdraft: Arc::new(Semaphore::new(1)),
            timeouts: AtomicU32::new(0),
        }
    }

    /// Records that the requests of a connection have changed from `old` to `new` bytes.
    pub(super) fn update(&self, old: usize, new: usize) {
        let before = self
            .bytes
            .fetch_add(new.wrapping_sub(old), Ordering::SeqCst);
        if before > self.max_bytes && !self.is_congested() {
            self.relieved.notify_waiters();
        }
    }

    /// Returns true while the requests exceed their share.
    #[inline]
    pub(crate) fn is_congested(&self) -> bool {
        self.bytes.load(Ordering::SeqCst) > self.max_bytes
    }

    /// Returns the state of a large request whose first bytes have arrived.
    pub(crate) fn begin_transfer(&self) -> Transfer {
        let deadline = Instant::now() + TRANSFER_TIME;
        Transfer {
            overdraft: None,
            deadline,
            turn_end: deadline,
            time: TRANSFER_TIME,
            earlier_timeouts: self.timeouts.load(Ordering::Relaxed),
        }
    }

    /// Ends a transfer whose deadline has passed.
    pub(crate) fn time_out(&self, transfer: Transfer) {
        if let Some(_overdraft) = transfer.overdraft {
            self.timeouts.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits until the requests fit into their share, or until `transfer` has the overdraft. Then
    /// renews its deadline.
    pub(crate) async fn admit(&self, transfer: &mut Transfer) {
        transfer.overdraft = self.wait_for_turn().await;

        // Each timeout that the request has waited for halves its own time. So any number of
        // stopped senders ahead of a client delay it by less than twice `TRANSFER_TIME`.
        let timeouts = self.timeouts.load(Ordering::Relaxed);
        let waited_for = timeouts.wrapping_sub(transfer.earlier_timeouts);
        transfer.time = TRANSFER_TIME / 2_u32.saturating_pow(waited_for);
        transfer.deadline = Instant::now() + transfer.time;
        transfer.turn_end = transfer.deadline;
    }

    async fn wait_for_turn(&self) -> Option<OwnedSemaphorePermit> {
        let mut turn = std::pin::pin!(Arc::clone(&self.overdraft).acquire_owned());
        loop {
            // Create the future before the check, so that no notification is missed.
            let relieved = self.relieved.notified();
            if !self.is_congested() {
                return None;
            }
            tokio::select! {
                permit = &mut turn => return permit.ok(),
                () = relieved => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sender_that_keeps_sending_does_not_shorten_the_next_turn() {
        let backpressure = Backpressure::new(0);
        backpressure.update(0, 1);
        let [mut first, mut next] = [(); 2].map(|()| backpressure.begin_transfer());

        backpressure.admit(&mut first).await;
        first.turn_end -= 2 * TRANSFER_TIME;
        assert!(first.end_turn_if_due());
        backpressure.time_out(first);

        backpressure.admit(&mut next).await;
        assert_eq!(next.time, TRANSFER_TIME);
    }

    #[tokio::test]
    async fn stopped_senders_share_one_bounded_delay() {
        let backpressure = Backpressure::new(0);
        backpressure.update(0, 1);

        let mut delay = Duration::ZERO;
        for mut transfer in [(); 1000].map(|()| backpressure.begin_transfer()) {
            backpressure.admit(&mut transfer).await;
            delay += transfer.time;
            backpressure.time_out(transfer);
        }
        assert!(delay < 2 * TRANSFER_TIME, "{delay:?}");
    }
}
