//! Counts the records that commands look at, deleted ones too, for the tests of their cost.

#[cfg(test)]
thread_local! {
    static COUNT: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Counts one record. Does nothing outside of tests.
#[inline(always)]
pub(super) fn count() {
    #[cfg(test)]
    COUNT.set(COUNT.get() + 1);
}

/// Returns the number of records since the last call on this thread.
#[cfg(test)]
pub(crate) fn take() -> usize {
    COUNT.take()
}
