//! A clock that is cheap enough to read after each command.

#![allow(unsafe_code, reason = "reads the clock through libc")]

use std::time::Duration;

#[cfg(target_os = "linux")]
const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_COARSE;
#[cfg(not(target_os = "linux"))]
const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

/// Returns the monotonic time since an arbitrary origin. On Linux, it advances in steps of 1 to 10
/// ms, and reading it only copies a value from memory.
pub fn coarse_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is a valid place for the result. The call cannot fail, because the clock
    // exists.
    unsafe { libc::clock_gettime(CLOCK, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
