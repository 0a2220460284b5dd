//! Progress of long operations: one line on a terminal, nothing in a pipe.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// Delay before the first progress line, and between two progress lines.
const DELAY: Duration = Duration::from_secs(1);

/// A line on standard error that shows progress. It is erased when it is dropped.
pub(crate) struct Progress {
    verb: &'static str,
    /// The time of the start or of the last update; `None` without a terminal.
    updated_at: Option<Instant>,
    is_visible: bool,
}

impl Progress {
    pub(crate) fn new(verb: &'static str) -> Self {
        Self {
            verb,
            updated_at: std::io::stderr().is_terminal().then(Instant::now),
            is_visible: false,
        }
    }

    pub(crate) fn show(&mut self, done: u64, total: u64) {
        let percent = done.saturating_mul(100) / total.max(1);
        self.print(|| format!("{percent:3} % of {} MiB", total >> 20));
    }

    /// Shows how many bytes were processed so far, for work whose total size is unknown.
    pub(crate) fn show_bytes(&mut self, done: u64) {
        self.print(|| format!("{} MiB", done >> 20));
    }

    fn print(&mut self, text: impl FnOnce() -> String) {
        let Some(updated_at) = &mut self.updated_at else {
            return;
        };
        if updated_at.elapsed() < DELAY {
            return;
        }

        *updated_at = Instant::now();
        self.is_visible = true;
        // Ignore errors: progress is not essential.
        let _ = write!(std::io::stderr(), "\r{} {}", self.verb, text());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_visible {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}
