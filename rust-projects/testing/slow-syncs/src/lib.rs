//! A library for `LD_PRELOAD` that gives a program's syncs the duration of a slow disk.
//!
//! Each sync still reaches the real disk, and then waits until `SLOW_SYNCS_MICROS` have passed.
//! Syncs overlap, as on a network volume. If `SLOW_SYNCS_SERIAL` is set, a sync first waits for the
//! running one, as on a disk that flushes its cache. `test_support::SlowSyncs` sets all of this.

#![cfg(target_os = "linux")]
#![allow(unsafe_code, reason = "it replaces functions of the C library")]

use std::ffi::{c_int, c_long};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

static DURATION: LazyLock<Duration> = LazyLock::new(|| {
    let micros = std::env::var("SLOW_SYNCS_MICROS").ok();
    Duration::from_micros(micros.and_then(|text| text.parse().ok()).unwrap_or(0))
});
static IS_SERIAL: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("SLOW_SYNCS_SERIAL").is_some());
/// The start of the latest flush of a serial disk. It may be in the future.
static LAST_FLUSH: Mutex<Option<Instant>> = Mutex::new(None);

/// Returns the start of the flush that covers a sync from the time `now`.
fn flush_start(now: Instant) -> Instant {
    if !*IS_SERIAL {
        return now;
    }

    let mut last = LAST_FLUSH.lock().unwrap_or_else(PoisonError::into_inner);
    let start = match *last {
        // All syncs that wait for the same flush share the next one.
        Some(waiting) if now <= waiting => waiting,
        Some(running) => now.max(running + *DURATION),
        None => now,
    };
    *last.insert(start)
}

fn sync_slowly(system_call: c_long, file: c_int) -> c_int {
    let end = flush_start(Instant::now()) + *DURATION;
    // SAFETY: both system calls take only a file descriptor.
    let result = unsafe { libc::syscall(system_call, file) };
    // Sleeping could change `errno`.
    if result == 0 {
        std::thread::sleep(end.saturating_duration_since(Instant::now()));
    }
    result as c_int
}

/// Replaces `fsync`.
#[unsafe(no_mangle)]
pub extern "C" fn fsync(file: c_int) -> c_int {
    sync_slowly(libc::SYS_fsync, file)
}

/// Replaces `fdatasync`.
#[unsafe(no_mangle)]
pub extern "C" fn fdatasync(file: c_int) -> c_int {
    sync_slowly(libc::SYS_fdatasync, file)
}
