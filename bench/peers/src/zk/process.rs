//! Measures the running time and the peak memory use of other programs.

#![allow(unsafe_code, reason = "only libc has wait4")]

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::error::{Result, cannot};

/// Time and memory that a program needed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResourceUsage {
    pub(crate) seconds: f64,
    /// Processor time of all threads, in the program and in the kernel.
    pub(crate) cpu_seconds: f64,
    /// Peak resident memory, in bytes.
    pub(crate) peak_bytes: f64,
}

/// Runs a program until it ends. Writes its output to the file `output`, and its error messages to
/// a file with the extension `errors`.
///
/// The calling process must use little memory: until the child process has loaded its own program,
/// the kernel counts the memory of the parent as the child's.
pub(crate) fn run(command: &mut Command, output: &Path) -> Result<ResourceUsage> {
    let program = command.get_program().to_string_lossy().into_owned();
    let create =
        |path: &Path| File::create(path).map_err(cannot("create a file for what a program prints"));
    let errors = output.with_extension("errors");

    let began = Instant::now();
    let child = command
        .stdin(Stdio::null())
        .stdout(create(output)?)
        .stderr(create(&errors)?)
        .spawn()
        .map_err(cannot(format!("run {program}")))?;
    let (status, usage) = wait(child.id()).map_err(cannot(format!("wait for {program}")))?;
    let seconds = began.elapsed().as_secs_f64();
    if status != 0 {
        let stderr = std::fs::read_to_string(errors).unwrap_or_default();
        return Err(format!("`{program}`: failed: {}", stderr.trim()).into());
    }

    let in_seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    Ok(ResourceUsage {
        seconds,
        cpu_seconds: in_seconds(usage.ru_utime) + in_seconds(usage.ru_stime),
        // On Linux, `ru_maxrss` is in KiB.
        peak_bytes: usage.ru_maxrss as f64 * 1024.0,
    })
}

/// Waits for a child process. No other code may wait for this process. Returns its wait status and
/// the resources that it used. Uses the system call directly, because std and rustix do not
/// return the memory use.
fn wait(child: u32) -> io::Result<(i32, libc::rusage)> {
    let mut status = 0;
    // SAFETY: `rusage` consists of integers, for which zeros are valid.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };

    loop {
        // SAFETY: both pointers are valid until the call returns, and have the types that it
        // writes.
        let waited = unsafe { libc::wait4(child.cast_signed(), &mut status, 0, &mut usage) };
        if waited >= 0 {
            return Ok((status, usage));
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}
