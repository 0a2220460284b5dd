//! The log of a server. A thread of its own writes the lines, so the server keeps working if
//! standard error blocks, for example on a disk that hangs.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use crate::print_to_stderr;

/// Number of lines that wait while the output blocks. Further lines are dropped.
const MAX_WAITING_LINES: usize = 10_000;
/// Time after which an output counts as blocked.
const MAX_WAIT: Duration = Duration::from_millis(250);
/// The same for the last error, which must not get lost on a busy machine.
const MAX_LAST_WAIT: Duration = Duration::from_secs(5);

/// A writer that takes one line with each write. A write returns when the output has the line,
/// unless the output is blocked.
#[derive(Clone, Debug)]
pub struct LogWriter {
    /// Each line has a channel that closes when the line is written.
    lines: SyncSender<(Vec<u8>, SyncSender<()>)>,
    is_blocked: Arc<AtomicBool>,
}

impl LogWriter {
    /// Starts the thread that writes to `output`.
    ///
    /// # Panics
    /// The operating system cannot start a thread.
    pub fn new(mut output: impl Write + Send + 'static) -> Self {
        let (lines, waiting) = sync_channel(MAX_WAITING_LINES);
        let is_blocked = Arc::<AtomicBool>::default();
        let writer = Self {
            lines,
            is_blocked: is_blocked.clone(),
        };
        std::thread::spawn(move || {
            for (line, _written) in waiting {
                // There is no other place to report an error.
                let _ = output.write_all(&line);
                is_blocked.store(false, Ordering::Relaxed);
            }
        });
        writer
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (sender, written) = sync_channel(0);
        let is_queued = self.lines.try_send((line.to_vec(), sender)).is_ok();
        // Wait, so that the last lines are not lost when the process ends.
        if is_queued
            && !self.is_blocked.load(Ordering::Relaxed)
            && written.recv_timeout(MAX_WAIT) == Err(RecvTimeoutError::Timeout)
        {
            self.is_blocked.store(true, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints the error with which a server ends to standard error. Waits at most 5 s for a blocked
/// output, so that the server can end.
pub fn print_last_error(error: impl Display) {
    let (text, (sender, printed)) = (error.to_string(), sync_channel::<()>(0));
    let thread = std::thread::Builder::new().spawn(move || {
        print_to_stderr(text);
        drop(sender);
    });
    match thread {
        Ok(_) => _ = printed.recv_timeout(MAX_LAST_WAIT),
        Err(_) => print_to_stderr(error),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn blocked_output_does_not_block_the_writer_and_gets_the_first_lines_later() {
        let (mut reader, output) = io::pipe().unwrap();
        let mut log = LogWriter::new(output);
        // The pipe cannot hold the first line.
        let first = "x".repeat(4 << 20);
        log.write_all(first.as_bytes()).unwrap();
        for number in 0..2 * MAX_WAITING_LINES {
            log.write_all(format!("{number}\n").as_bytes()).unwrap();
        }
        drop(log);
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        let numbers = Vec::from_iter(text[first.len()..].lines());
        assert_eq!(numbers[..3], ["0", "1", "2"]);
        assert!(numbers.len() <= MAX_WAITING_LINES);
    }
}
