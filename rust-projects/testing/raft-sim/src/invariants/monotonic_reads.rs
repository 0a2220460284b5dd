//! Monotonic reads, and reads of acknowledged writes (Ongaro's thesis, 6.4): for a counter that
//! only grows, a read on any server returns at least the greatest value that any client received
//! before the read began.

use std::collections::BTreeMap;

use super::{Checked, broken};

/// Checks that clients never read an outdated value of a counter.
#[derive(Debug, Default)]
pub(crate) struct MonotonicReads {
    /// For each counter, the greatest value that any client has received.
    highest: BTreeMap<String, i64>,
}

impl MonotonicReads {
    /// Returns the smallest value that a read of `counter` may return if the read begins now.
    #[must_use]
    pub(crate) fn begin(&self, counter: &str) -> i64 {
        self.highest.get(counter).copied().unwrap_or(0)
    }

    /// Checks and records a value that a client has read. `at_least` is the result of
    /// [`MonotonicReads::begin`] for this read.
    ///
    /// # Errors
    /// Returns an error if the value is smaller than `at_least`.
    pub(crate) fn end(&mut self, counter: &str, at_least: i64, value: i64) -> Checked {
        if value < at_least {
            return broken(
                "monotonic reads",
                format!(
                    "a request read {value} from {counter}, but an earlier reply had already shown {at_least}"
                ),
            );
        }

        let highest = self.highest.entry(counter.to_owned()).or_insert(0);
        *highest = value.max(*highest);
        Ok(())
    }
}
