//! Values from the provider that all requests share.

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

/// The last result of a question to the provider.
pub(crate) struct Recent<T> {
    value: Mutex<T>,
    /// The time of the last refresh. It stays locked during the next one.
    refreshed_at: Mutex<Option<Instant>>,
}

impl<T: Clone> Recent<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: Mutex::new(value),
            refreshed_at: Mutex::default(),
        }
    }

    pub(crate) fn get(&self) -> T {
        self.value().clone()
    }

    pub(crate) fn set(&self, value: T) {
        *self.value() = value;
    }

    /// Replaces the value by the result of `read`, but at most once in each `interval`. Does not
    /// wait for another thread's refresh, so a slow provider holds up only one request.
    pub(crate) fn refresh<E>(
        &self,
        interval: Duration,
        read: impl FnOnce() -> Result<T, E>,
    ) -> Result<(), E> {
        let mut refreshed_at = match self.refreshed_at.try_lock() {
            Ok(time) => time,
            Err(TryLockError::Poisoned(error)) => error.into_inner(),
            Err(TryLockError::WouldBlock) => return Ok(()),
        };
        if refreshed_at.is_some_and(|time| time.elapsed() < interval) {
            return Ok(());
        }

        let result = read();
        *refreshed_at = Some(Instant::now());
        result.map(|value| self.set(value))
    }

    fn value(&self) -> MutexGuard<'_, T> {
        self.value.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
