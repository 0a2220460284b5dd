//! Exactly once (Raft paper, section 8; thesis, 6.3): a request is applied once, even if it is sent
//! several times. So two increments of a counter never return the same value. The counter's final
//! value is at least the number of acknowledged increments, and at most this number plus the number
//! of increments with an unknown outcome.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checked, broken};

#[derive(Debug, Default)]
struct Counter {
    /// The values that increments have returned.
    acknowledged: BTreeSet<i64>,
    /// Number of increments with an unknown outcome.
    unknown: i64,
}

/// Checks that each increment of a counter is applied exactly once.
#[derive(Debug, Default)]
pub(crate) struct ExactlyOnce {
    counters: BTreeMap<String, Counter>,
}

impl ExactlyOnce {
    /// Records that an increment of the counter returned this value.
    ///
    /// # Errors
    /// Returns an error if another increment has returned the same value.
    pub(crate) fn incremented(&mut self, counter: &str, value: i64) -> Checked {
        let known = self.counters.entry(counter.to_owned()).or_default();
        if !known.acknowledged.insert(value) {
            return broken(
                "exactly once",
                format!("two increments of {counter} both gave {value}"),
            );
        }
        Ok(())
    }

    /// Records an increment with an unknown outcome.
    pub(crate) fn unknown(&mut self, counter: &str) {
        let known = self.counters.entry(counter.to_owned()).or_default();
        known.unknown += 1;
    }

    /// Checks the final value of the counter.
    ///
    /// # Errors
    /// Returns an error if the value does not match the number of increments.
    pub(crate) fn ended(&self, counter: &str, value: i64) -> Checked {
        let known = self.counters.get(counter);
        let acknowledged = known.map_or(0, |known| known.acknowledged.len() as i64);
        let unknown = known.map_or(0, |known| known.unknown);

        if value < acknowledged || value > acknowledged + unknown {
            return broken(
                "exactly once",
                format!(
                    "{counter} has the value {value} after {acknowledged} successful increments and {unknown} with unknown outcome"
                ),
            );
        }
        Ok(())
    }
}
