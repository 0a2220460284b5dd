//! Notices and progress bars on standard error. Bars appear only on a terminal.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use indicatif::{ProgressBar, ProgressStyle};

/// Prints a line, in place of a bar if one is shown.
pub(super) fn notice(text: impl Display) {
    let erase = if io::stderr().is_terminal() {
        "\r\x1b[K"
    } else {
        ""
    };
    let _ = io::stderr().write_all(format!("{erase}{text}\n").as_bytes());
}

/// Returns a bar for a number of blocks. It appears with its first position.
pub(super) fn bar(step: &str, blocks: u64) -> ProgressBar {
    let template = format!("{step} {{wide_bar}} {{pos}}/{{len}} blocks {{elapsed}}");
    ProgressBar::new(blocks).with_style(style(&template))
}

/// Returns a spinner. It appears with its first tick.
pub(super) fn spinner() -> ProgressBar {
    ProgressBar::new_spinner().with_style(style("{spinner} waiting for a block {elapsed}"))
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the template names fields that exist")
}
