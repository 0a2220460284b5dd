//! A queue of planned events, ordered by time. Events with the same time are processed in the order
//! in which they were added.

use std::collections::BTreeMap;

use crate::Time;

/// A queue of planned events, ordered by time.
#[derive(Debug)]
pub struct Queue<T> {
    /// The events, ordered by time and then by their number.
    events: BTreeMap<(Time, u64), T>,
    /// Number of events that were added so far.
    planned: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            events: BTreeMap::new(),
            planned: 0,
        }
    }
}

impl<T> Queue<T> {
    /// Plans an event for the time `at`.
    pub fn push(&mut self, at: Time, event: T) {
        self.planned += 1;
        self.events.insert((at, self.planned), event);
    }

    /// Returns the time of the next event.
    #[must_use]
    pub fn next_time(&self) -> Option<Time> {
        self.events.first_key_value().map(|((at, _), _)| *at)
    }

    /// Removes the next event, and returns it with its time.
    pub fn pop(&mut self) -> Option<(Time, T)> {
        let ((at, _), event) = self.events.pop_first()?;
        Some((at, event))
    }
}
