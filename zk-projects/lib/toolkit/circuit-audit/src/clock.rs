//! The time limit and the progress of an audit.

use std::cell::Cell;
use std::time::Instant;

use crate::Environment;

pub(crate) struct Clock<'a> {
    environment: &'a Environment<'a>,
    has_stopped_work: Cell<bool>,
}

impl<'a> Clock<'a> {
    pub(crate) fn new(environment: &'a Environment<'a>) -> Self {
        Self {
            environment,
            has_stopped_work: Cell::new(false),
        }
    }

    /// Returns whether the time is over. The caller must then stop its work. All that the audit has
    /// derived until then stays true.
    pub(crate) fn is_over(&self) -> bool {
        let deadline = self.environment.deadline;
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            self.has_stopped_work.set(true);
        }
        self.has_stopped_work.get()
    }

    /// Returns whether [`Self::is_over`] has stopped any work.
    pub(crate) fn has_stopped_work(&self) -> bool {
        self.has_stopped_work.get()
    }

    pub(crate) fn report(&self, step: &'static str, done: usize, total: usize) {
        if let Some(progress) = self.environment.progress {
            progress(step, done as u64, total as u64);
        }
    }
}
