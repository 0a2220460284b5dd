//! A progress bar for long computations, shown only on a terminal.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use ptau::ceremony::Progress;

/// Prints a line of a circuit's log to standard error. A bar is drawn again below it.
pub(crate) fn print_log(line: &str) {
    let mut stderr = std::io::stderr().lock();
    if stderr.is_terminal() {
        let _erased = stderr.write_all(b"\r\x1b[K");
    }
    command_line::print_to_stderr(line);
}

/// A progress bar, removed when dropped.
pub(crate) struct Bar(ProgressBar);

impl Bar {
    /// Creates a bar on standard error, if that is a terminal. It shows the elapsed time until the
    /// first report.
    pub(crate) fn new() -> Self {
        Self::spinner("working")
    }

    /// Shows the name of a step whose length is unknown, and the time since its start.
    pub(crate) fn spinner(step: &'static str) -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr_with_hz(5));
        let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}")
            .expect("the template names fields that exist");
        bar.set_style(style);
        bar.set_message(step);
        bar.enable_steady_tick(Duration::from_millis(200));
        Self(bar)
    }
}

impl Progress for Bar {
    fn report(&self, step: &'static str, done: u64, total: u64) {
        if self.0.length().is_none() {
            let style = ProgressStyle::with_template("{msg} {wide_bar} {percent} % {elapsed}");
            self.0
                .set_style(style.expect("the template names fields that exist"));
        }

        self.0.set_message(step);
        self.0.set_length(total);
        self.0.set_position(done);
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
