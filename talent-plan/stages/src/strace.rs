//! Runs `strace`, and reads its log.

use std::collections::HashMap;
use std::process::Command;
use std::time::Duration;

use crate::{Process, StageResult, Status, Stop};

/// Fails with [`Stop::NotInstalled`] unless `strace` works with these options.
pub(crate) fn check(options: &[&str]) -> StageResult<()> {
    let mut command = Command::new("strace");
    command
        .arg("-f")
        .args(options)
        .args(["-o", "/dev/null", "true"]);

    let reason = match Process::run(&mut command, Duration::from_secs(60)) {
        Ok(output) if output.status == Status::Code(0) => return Ok(()),
        Ok(output) => format!(
            "strace does not work here: {}; install version 5.3 or later, and allow ptrace (Docker: --cap-add SYS_PTRACE)",
            output.stderr.trim_end()
        ),
        Err(error) => error.to_string(),
    };
    Err(Stop::NotInstalled(reason))
}

/// A system call in the log.
pub(crate) struct Entry {
    /// The call as `name(arguments) = result`.
    pub text: String,
    /// The numbers of the lines on which the call starts and ends. `end` is `usize::MAX` if it has
    /// not ended.
    pub start: usize,
    pub end: usize,
}

/// Returns the calls in the log of `strace -f`, in the order in which they ended.
pub(crate) fn entries(log: &str) -> Vec<Entry> {
    // `strace` splits the line of a call if another thread makes a call at the same time.
    let mut unfinished = HashMap::new();
    let mut entries = Vec::new();
    let mut push = |text, start, end| entries.push(Entry { text, start, end });
    for (number, line) in log.lines().enumerate() {
        let (thread, text) = line.split_once(' ').unwrap_or_default();
        let text = text.trim_start();
        if let Some(first) = text.strip_suffix(" <unfinished ...>") {
            unfinished.insert(thread, (number, first));
        } else if let Some((_, rest)) = text.split_once(" resumed>") {
            if let Some((start, first)) = unfinished.remove(thread) {
                push(format!("{first}{rest}"), start, number);
            }
        } else {
            push(text.to_owned(), number, number);
        }
    }

    for (start, first) in unfinished.into_values() {
        push(first.to_owned(), start, usize::MAX);
    }
    entries
}
