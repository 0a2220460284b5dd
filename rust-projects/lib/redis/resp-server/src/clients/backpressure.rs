//! Stops reading large requests while those that have arrived fill their share of the memory.
//!
//! The clients then wait, because their sockets fill up. If all connections waited in the middle of
//! a request, none could finish it and free its memory. So one of them at a time has the
//! *overdraft*, and reads on until its request is answered. If its client sends too slowly, it
//! loses the overdraft, and its request no longer makes others wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Time for which a new overdraft is valid.
const OVERDRAFT_TIME: Duration = Duration::from_secs(1);
/// Each received byte extends the overdraft by this time, so a client must send 1 MB per second.
const TIME_PER_BYTE: Duration = Duration::from_micros(1);

/// The permission of one connection to read although the share is used up.
#[derive(Debug)]
pub(crate) struct Overdraft {
    _permit: OwnedSemaphorePermit,
    /// The time at which the connection must give it up.
    pub(crate) expires: Instant,
}

impl Overdraft {
    /// Extends the overdraft for these `received_bytes`.
    pub(crate) fn extend(&mut self, received_bytes: usize) {
        let extended = self.expires + TIME_PER_BYTE * received_bytes as u32;
        self.expires = extended.min(Instant::now() + OVERDRAFT_TIME);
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

    /// Waits until the requests fit into their share, or until it is this connection's turn to have
    /// the overdraft.
    pub(crate) async fn admit(&self) -> Option<Overdraft> {
        let mut turn = std::pin::pin!(Arc::clone(&self.overdraft).acquire_owned());
        loop {
            // Create the future before the check, so that no notification is missed.
            let relieved = self.relieved.notified();
            if !self.is_congested() {
                return None;
            }
            tokio::select! {
                permit = &mut turn => {
                    return Some(Overdraft {
                        _permit: permit.ok()?,
                        expires: Instant::now() + OVERDRAFT_TIME,
                    });
                }
                () = relieved => {}
            }
        }
    }
}
