//! The memory of a request while it is executed.
//!
//! The allocator [counts](storage::pool::count_allocation) what each thread allocates and frees.
//! A request runs on one thread, so the difference since its start is all that it holds: loaded
//! records, its reply, its changes, and the heap of its script. One check for each record that is
//! read therefore limits every command.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use storage::pool::{MemoryPool, Part, Reservation, allocated_by_thread};

use crate::{Error, Result};

/// A request reserves memory in multiples of this many bytes. The first one needs no reservation.
const STEP_BYTES: u64 = 512 << 10;
/// Memory in bytes that all requests together may use even if the pool is overdrawn, so that data
/// can always be read and deleted. It suffices to return a value of 16 MiB.
pub(super) const GUARANTEED_BYTES: u64 = 34 << 20;
/// A request reserves this multiple of what it holds, because its next step may copy all of that:
/// a vector grows, or the reply is encoded.
const COPIES: u64 = 2;

/// The share of a request in the server's memory. It follows what the request's thread allocates.
#[derive(Debug)]
pub struct RequestMemory<'a> {
    pool: &'a Arc<MemoryPool>,
    /// The thread's count at the start of the request.
    start: i64,
    /// Atomic only because scans are `Send`.
    granted_bytes: AtomicU64,
    reservation: OnceLock<Reservation>,
}

impl<'a> RequestMemory<'a> {
    /// Begins to count the allocations of this thread.
    #[inline]
    pub fn new(pool: &'a Arc<MemoryPool>) -> Self {
        Self {
            pool,
            start: allocated_by_thread(),
            granted_bytes: STEP_BYTES.into(),
            reservation: OnceLock::new(),
        }
    }

    /// Reserves memory for what the request holds now, and for one copy of it.
    ///
    /// # Errors
    /// [`Error::TooLittleMemory`].
    #[inline]
    pub fn check(&self) -> Result<()> {
        self.reserve(COPIES * self.held_bytes())
    }

    /// Reserves memory for what the request holds now, and for `bytes` more.
    ///
    /// # Errors
    /// [`Error::TooLittleMemory`].
    #[inline]
    pub fn check_with(&self, bytes: usize) -> Result<()> {
        self.reserve(self.held_bytes().saturating_add(bytes as u64))
    }

    /// Reserves memory for a script's heap of `heap_bytes` and one copy of it, or for all that the
    /// request holds if that is more. [`Self::check`] would stop a script that returns a large
    /// value, because the value is then both in the heap and in a reply.
    ///
    /// # Errors
    /// [`Error::TooLittleMemory`].
    #[inline]
    pub fn check_script(&self, heap_bytes: usize) -> Result<()> {
        let held_bytes = self.held_bytes();
        // The heap also has what earlier scripts have left.
        let own_heap_bytes = held_bytes.min(heap_bytes as u64);
        self.reserve(held_bytes.max(COPIES * own_heap_bytes))
    }

    /// Returns the memory that a request can have now, in bytes.
    pub(crate) fn available_bytes(&self) -> usize {
        let bytes = self.pool.available().max(GUARANTEED_BYTES);
        bytes.try_into().unwrap_or(usize::MAX)
    }

    /// Returns true if an engine of this process has an index in the pool.
    pub fn has_local_index(&self) -> bool {
        self.pool.used(Part::Index) > 0
    }

    #[inline]
    fn held_bytes(&self) -> u64 {
        (allocated_by_thread() - self.start).max(0).cast_unsigned()
    }

    #[inline]
    fn reserve(&self, bytes: u64) -> Result<()> {
        if bytes <= self.granted_bytes.load(Relaxed) {
            return Ok(());
        }
        self.grow(bytes)
    }

    #[cold]
    fn grow(&self, bytes: u64) -> Result<()> {
        let bytes = bytes.saturating_add(STEP_BYTES);
        self.reservation
            .get_or_init(|| self.pool.reserve(Part::Requests))
            .try_resize(bytes, GUARANTEED_BYTES)
            .map_err(Error::TooLittleMemory)?;

        self.granted_bytes.store(bytes, Relaxed);
        Ok(())
    }
}
