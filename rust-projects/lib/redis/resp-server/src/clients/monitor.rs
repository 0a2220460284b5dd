//! MONITOR: sends a line about each command of the server to the clients that asked for it.
//!
//! A command never waits for a monitor: the lines go to its [mailbox](super::mailbox).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use parking_lot::Mutex;

use super::mailbox::Content;
use crate::Client;
use crate::state::Session;

/// Limits of a line: number of arguments, and bytes per argument.
const MAX_ARGUMENTS: usize = 128;
const MAX_ARGUMENT_BYTES: usize = 1024;

/// The connections that have sent MONITOR.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    list: Mutex<Vec<Arc<Client>>>,
    /// True if the list is not empty. Commands read this flag, so that they usually need no lock.
    exist: AtomicBool,
}

impl Client {
    /// Counts the request `args` and shows it to the monitors, unless `session` has refused it.
    /// Call it after the session has seen the request.
    #[inline]
    pub(crate) fn record_command(&self, session: &Session, args: &[Bytes]) {
        let Some(command) = session.last_command() else {
            return;
        };
        self.clients.stats.commands.add_call(command);

        let monitors = &self.clients.monitors;
        if monitors.exist.load(Ordering::Relaxed) {
            let line = Content::MonitorLine(self.monitor_line(session, args));
            let letter = self.clients.letter(line);
            for monitor in monitors.list.lock().iter() {
                monitor.add_letter(Arc::clone(&letter));
            }
        }
    }

    pub(crate) fn is_monitoring(&self) -> bool {
        self.is_monitoring.load(Ordering::Relaxed)
    }

    /// Starts or stops sending the lines of MONITOR to this client.
    pub(crate) fn set_monitoring(self: &Arc<Self>, is_on: bool) {
        if self.is_monitoring() == is_on {
            return;
        }

        let monitors = &self.clients.monitors;
        let mut list = monitors.list.lock();
        self.is_monitoring.store(is_on, Ordering::Relaxed);
        if is_on {
            list.push(Arc::clone(self));
        } else {
            list.retain(|other| other.id() != self.id());
        }
        monitors.exist.store(!list.is_empty(), Ordering::Relaxed);
    }

    /// Returns a line such as `+1700000000.000001 [0 127.0.0.1:50000] "GET" "key"`.
    fn monitor_line(&self, session: &Session, args: &[Bytes]) -> Vec<u8> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let seconds = now.as_secs();
        let micros = now.subsec_micros();
        let database = session.summary().database;
        let peer = &self.peer;
        let mut line = format!("+{seconds}.{micros:06} [{database} {peer}]").into_bytes();

        for argument in shown_arguments(args, MAX_ARGUMENTS, MAX_ARGUMENT_BYTES) {
            line.extend(b" \"");
            for byte in argument {
                match byte {
                    b'\'' => line.push(byte),
                    _ => line.extend(byte.escape_ascii()),
                }
            }
            line.push(b'"');
        }
        line.extend(b"\r\n");
        line
    }
}

/// Returns the position from which the arguments of a request may contain a password.
fn first_secret_argument(args: &[Bytes]) -> Option<usize> {
    let has_word = |position: usize, word: &str| {
        args.get(position)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    if has_word(0, "AUTH") {
        Some(1)
    } else if has_word(0, "HELLO") {
        Some(2)
    } else if has_word(0, "ACL") || (has_word(0, "CONFIG") && has_word(1, "SET")) {
        Some(3)
    } else {
        None
    }
}

/// Returns a request as other clients may see it: without passwords, and cut to `max_arguments`
/// arguments of `max_bytes` each.
pub(crate) fn shown_arguments(
    args: &[Bytes],
    max_arguments: usize,
    max_bytes: usize,
) -> Vec<Vec<u8>> {
    let first_secret = first_secret_argument(args).unwrap_or(args.len());
    let mut shown = Vec::new();
    for (position, argument) in args.iter().enumerate().take(max_arguments) {
        shown.push(if position >= first_secret {
            b"(redacted)".to_vec()
        } else if argument.len() > max_bytes {
            let rest = format!("... ({} more bytes)", argument.len() - max_bytes);
            [&argument[..max_bytes], rest.as_bytes()].concat()
        } else {
            argument.to_vec()
        });
    }
    if args.len() > max_arguments {
        shown.push(format!("... ({} more arguments)", args.len() - max_arguments).into());
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_requests_are_shown_shortened() {
        let args = ["MSET", "abcdefg", "1", "b", "2"].map(Bytes::from);
        let shown = shown_arguments(&args, 3, 4).join(&b'|');
        assert_eq!(
            shown,
            b"MSET|abcd... (3 more bytes)|1|... (2 more arguments)"
        );
    }
}
