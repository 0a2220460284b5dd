//! The record that the user has seen a command's outcome.
//!
//! It decides whether a repeated command pays again. So it is written only by an explicit call,
//! after printing. If a report or an error is merely dropped, the command counts as interrupted.

use std::fmt;

/// The steps that record an outcome as reported. Dropping them runs none.
#[derive(Default)]
pub(crate) struct Acknowledgement {
    steps: Vec<Box<dyn FnOnce() + Send + Sync>>,
}

impl Acknowledgement {
    pub(crate) fn push(&mut self, step: impl FnOnce() + Send + Sync + 'static) {
        self.steps.push(Box::new(step));
    }

    /// Runs the steps, the newest first: an earlier one may hold the lock of the directory.
    pub(crate) fn record(self) {
        for step in self.steps.into_iter().rev() {
            step();
        }
    }
}

impl fmt::Debug for Acknowledgement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Acknowledgement").finish_non_exhaustive()
    }
}
