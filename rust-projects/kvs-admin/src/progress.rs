//! Progress of long operations: one line on a terminal, nothing in a pipe.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// Delay before the first progress line, and between two progress lines.
const DELAY: Duration = Duration::from_secs(1);

pub(crate) struct Line {
    verb: &'static str,
    shown: Option<Instant>,
    is_visible: bool,
}

impl Line {
    pub(crate) fn new(verb: &'static str) -> Self {
        Self {
            verb,
            shown: std::io::stderr().is_terminal().then(Instant::now),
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
        let Some(shown) = &mut self.shown else { return };
        if shown.elapsed() < DELAY {
            return;
        }
        *shown = Instant::now();
        self.is_visible = true;
        // Ignore errors: progress is not essential.
        let _ = write!(std::io::stderr(), "\r{} {}", self.verb, text());
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.is_visible {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}
