//! Progress of work that takes minutes, on standard error.

use std::io::{self, IsTerminal};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use systems_common::output::progress;

/// Runs `work`, and shows its name and the elapsed time.
pub fn step<T>(name: &str, work: impl FnOnce() -> T) -> T {
    watch(|| name.to_owned(), work)
}

/// Runs `work`, and shows `state`: each second on a terminal, else in a line every 30 seconds.
pub(crate) fn watch<T>(state: impl Fn() -> String + Sync, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let line = &|| format!("{} ({} s)", state(), began.elapsed().as_secs());
    let is_terminal = io::stderr().is_terminal();
    let pause = Duration::from_secs(if is_terminal { 1 } else { 30 });

    let result = thread::scope(|scope| {
        // The sender is dropped when `work` returns or panics, which ends the thread.
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                if is_terminal {
                    progress(&line());
                } else {
                    eprintln!("{} ...", line());
                }
            }
        });
        work()
    });

    progress("");
    eprintln!("{}", line());
    result
}
