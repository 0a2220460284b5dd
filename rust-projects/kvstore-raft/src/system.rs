//! The clock and the threads of the operating system.

use std::io;
use std::sync::mpsc;
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::runtime::{Handle, RuntimeFlavor};

/// Returns the current time in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// Runs `work` on a new thread. If the operating system cannot start one, runs it on the current
/// thread.
pub(crate) fn run_in_background(work: impl FnOnce() + Send + 'static) {
    run_on(thread::Builder::new(), work);
}

/// Starts `work` on a new thread, within the current runtime. The future returns its result, or an
/// error if the thread cannot start or panics.
///
/// Use this instead of tokio's `spawn_blocking`: if that cannot start a thread, it waits for one of
/// its other threads, possibly forever.
pub(crate) fn on_new_thread<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
    work: F,
) -> impl Future<Output = io::Result<T>> + use<T, F> {
    result_on(thread::Builder::new(), work)
}

fn result_on<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
    thread: thread::Builder,
    work: F,
) -> impl Future<Output = io::Result<T>> + use<T, F> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let runtime = Handle::current();
    let started = thread.spawn(move || {
        let _entered = runtime.enter();
        let _ = sender.send(work());
    });

    async move {
        started.map_err(|error| io::Error::other(format!("cannot start a thread: {error}")))?;
        receiver
            .await
            .map_err(|_| io::Error::other("a thread has panicked"))
    }
}

fn run_on<F: FnOnce() + Send + 'static>(thread: thread::Builder, work: F) {
    // `spawn` drops its argument if it fails, so the thread gets the work only after it has
    // started.
    let (sender, receiver) = mpsc::channel::<F>();
    drop(thread.spawn(move || receiver.recv().map(|work| work())));
    if let Err(mpsc::SendError(work)) = sender.send(work) {
        work();
    }
}

/// Runs work that may take long. If this is a thread of a runtime, its other tasks continue
/// meanwhile.
pub(crate) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        // A runtime with a single thread is used only by tests.
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocking_work_does_not_stop_other_tasks() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build();
        let (sender, receiver) = mpsc::channel();
        let work = async move {
            tokio::spawn(async move { sender.send("it went on") });
            run_blocking(|| receiver.recv_timeout(test_support::DEADLINE))
        };
        let runtime = runtime.unwrap();
        let told = runtime.block_on(runtime.spawn(work)).unwrap();
        assert_eq!(told, Ok("it went on"));
    }

    #[tokio::test]
    async fn thread_that_cannot_start_gives_an_error() {
        for (stack_bytes, expected) in [(1 << 20, Some(7)), (usize::MAX / 4, None)] {
            let thread = thread::Builder::new().stack_size(stack_bytes);
            assert_eq!(
                result_on(thread, || (tokio::spawn(async {}), 7).1)
                    .await
                    .ok(),
                expected
            );
        }
    }

    #[test]
    fn work_runs_on_the_current_thread_only_if_no_thread_starts() {
        for (stack_bytes, starts) in [(1 << 20, true), (usize::MAX / 4, false)] {
            let (sender, receiver) = mpsc::channel();
            let work = move || sender.send(thread::current().id()).unwrap();
            run_on(thread::Builder::new().stack_size(stack_bytes), work);
            assert_eq!(receiver.recv().unwrap() != thread::current().id(), starts);
        }
    }
}
