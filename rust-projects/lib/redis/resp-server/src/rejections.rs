//! The writes that were rejected for lack of memory or disk space.

use std::time::{Duration, Instant};

use commands::OUT_OF_MEMORY;
use parking_lot::Mutex;

/// Time after a rejection for which the status page says that writes are rejected.
const CURRENT_TIME: Duration = Duration::from_secs(5);
/// Time without a rejection after which the next one is logged again.
const QUIET_TIME: Duration = Duration::from_secs(60);

/// The reason for a rejection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// The memory budget, or the limit on the data. Both give the same error.
    Memory,
    Disk,
}

impl Shortage {
    /// Returns the shortage that an error reply reports. The text is all that a follower learns
    /// about the leader's decision, and a transaction or a script may have added to it.
    pub(crate) fn of_error(message: &str) -> Option<Self> {
        if message.contains(OUT_OF_MEMORY) {
            Some(Self::Memory)
        } else {
            message.starts_with("ERR disk full").then_some(Self::Disk)
        }
    }

    fn warning(self) -> &'static str {
        match self {
            Self::Memory => {
                "the store is full, so writes are rejected: delete keys, or raise --max-memory or --max-data-size"
            }
            Self::Disk => "the disk is full, so writes are rejected: delete keys or add disk space",
        }
    }
}

/// The rejections for each [`Shortage`].
#[derive(Debug, Default)]
pub(crate) struct Rejections([Mutex<Series>; 2]);

#[derive(Debug, Default)]
struct Series {
    count: u64,
    latest: Option<Instant>,
}

impl Rejections {
    /// Counts a rejection, and logs it if it is the first of an episode.
    pub(crate) fn add(&self, shortage: Shortage) {
        let mut series = self.0[shortage as usize].lock();
        series.count += 1;
        let now = Instant::now();
        let previous = series.latest.replace(now);
        drop(series);

        if previous.is_none_or(|previous| now >= previous + QUIET_TIME) {
            tracing::warn!("{}", shortage.warning());
        }
    }

    pub(crate) fn count(&self, shortage: Shortage) -> u64 {
        self.0[shortage as usize].lock().count
    }

    pub(crate) fn total(&self) -> u64 {
        self.count(Shortage::Memory) + self.count(Shortage::Disk)
    }

    /// Returns the reason for a rejection within the last [`CURRENT_TIME`].
    pub(crate) fn current(&self) -> Option<Shortage> {
        [Shortage::Memory, Shortage::Disk]
            .into_iter()
            .find(|&shortage| {
                let latest = self.0[shortage as usize].lock().latest;
                latest.is_some_and(|time| time.elapsed() < CURRENT_TIME)
            })
    }
}
