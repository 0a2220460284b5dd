//! Starts, pauses and stops programs as child processes.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::{Error, Result, doing};

/// Time limit for an event that a test waits for. It only ends a test that hangs, so it is out of
/// reach even on an overloaded machine.
pub const DEADLINE: Duration = Duration::from_secs(300);

/// Repeats `attempt` until it returns a value. Returns `None` if there is no value within `limit`.
pub fn poll<T>(limit: Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let found = attempt();
        if found.is_some() || began.elapsed() > limit {
            return found;
        }
        // Other processes do not notify this one, so ask again after a pause. It grows during a
        // long wait, because each attempt costs processor time.
        let pause = began.elapsed() / 20;
        std::thread::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(40)));
    }
}

/// Repeats `attempt` until it returns a value. `event` describes the expected event, for the panic
/// message.
///
/// # Panics
/// Panics if there is no value within [`DEADLINE`].
pub fn until<T>(event: &str, attempt: impl FnMut() -> Option<T>) -> T {
    poll(DEADLINE, attempt).unwrap_or_else(|| panic!("timed out while waiting: {event}"))
}

/// Waits like [`until`], for a condition.
pub fn wait_until(event: &str, mut condition: impl FnMut() -> bool) {
    until(event, || condition().then_some(()));
}

/// A program that can be stopped and started again. Dropping it kills the program.
#[derive(Debug)]
pub struct Process {
    command: Command,
    child: Option<Child>,
    is_paused: bool,
}

impl Process {
    /// Starts a program.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start(command: Command) -> Result<Self> {
        stop_passing_on_ignored_signals();
        let mut process = Self {
            command,
            child: None,
            is_paused: false,
        };
        process.restart()?;
        Ok(process)
    }

    /// Starts the program again if it is not running.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn restart(&mut self) -> Result<()> {
        if self.child.is_none() {
            let child = self.command.spawn();
            self.child = Some(child.map_err(doing(format!("start {}", self.name())))?);
        }
        Ok(())
    }

    /// Sets the command for the next start.
    pub fn set_command(&mut self, command: Command) {
        self.command = command;
    }

    fn name(&self) -> String {
        self.command.get_program().display().to_string()
    }

    /// Returns true if the program was started, and its end was not noticed yet.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Returns the process id.
    ///
    /// # Panics
    /// Panics if the program is not running.
    pub fn id(&self) -> u32 {
        let child = self.child.as_ref();
        child.expect("the program is running").id()
    }

    /// Returns the exit status if the program has ended by itself, and `None` otherwise.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok().flatten()?;
        self.child = None;
        self.is_paused = false;
        Some(status)
    }

    /// Waits until the running program ends.
    ///
    /// # Errors
    /// Returns an error if the program is not running, or does not end within [`DEADLINE`].
    pub fn wait(&mut self) -> Result<ExitStatus> {
        if self.child.is_none() {
            return Err(Error::Program {
                program: self.name(),
                reason: "the program is not running".into(),
            });
        }

        let status = poll(DEADLINE, || self.ended());
        status.ok_or_else(|| Error::Program {
            program: self.name(),
            reason: "the program does not end in time".into(),
        })
    }

    /// Sends SIGKILL to the program, and waits until it has ended. Returns false if the program was
    /// not running.
    pub fn kill(&mut self) -> bool {
        self.is_paused = false;
        let Some(mut child) = self.child.take() else {
            return false;
        };
        // Ignore errors, because the program may have ended in the meantime.
        let _ = child.kill();
        crate::clock::remove_files_of(child.id());
        child.wait().is_ok()
    }

    /// Pauses the program with SIGSTOP. Returns false if it is not running, or is already paused.
    pub fn pause(&mut self) -> bool {
        if self.is_paused {
            return false;
        }
        self.is_paused = self.signal(Signal::STOP);
        self.is_paused
    }

    /// Continues the program with SIGCONT. Returns false if it is not running, or is not paused.
    pub fn resume(&mut self) -> bool {
        if !self.is_paused {
            return false;
        }
        self.is_paused = false;
        self.signal(Signal::CONT)
    }

    /// Sends a signal to the program. Returns false if the program is not running.
    pub fn signal(&self, signal: Signal) -> bool {
        let pid = self.child.as_ref().map(Child::id);
        let pid = pid.and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        pid.is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// Sends SIGTERM to the program, and waits until it has ended.
    ///
    /// # Errors
    /// Returns an error if the program does not end within [`DEADLINE`].
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.resume();
        self.signal(Signal::TERM);
        self.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Makes signals have their default effect on all later child processes.
///
/// `nohup` ignores SIGHUP, background jobs ignore SIGINT and SIGQUIT, and children inherit that.
/// They do not inherit a handler, so each ignored signal gets one that does nothing.
#[allow(
    unsafe_code,
    reason = "the standard library has no interface for signals"
)]
fn stop_passing_on_ignored_signals() {
    extern "C" fn do_nothing(_: libc::c_int) {}

    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM] {
        // SAFETY: Zero bytes are a valid `sigaction`, the call with a null pointer only reads the
        // setting, and an empty handler is safe at any time.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(signal, std::ptr::null(), &raw mut action);
            if action.sa_sigaction == libc::SIG_IGN {
                libc::signal(signal, do_nothing as *const () as libc::sighandler_t);
            }
        }
    }
}

/// Returns the memory use of a process in bytes. `field` selects a line in `/proc/PID/status`:
/// `VmRSS` for the current use, or `VmHWM` for the maximum.
///
/// # Panics
/// Panics if the process has ended.
pub fn memory_bytes(process: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status"));
    let status = status.expect("the process is running");
    let figure = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))
        .and_then(|figure| figure.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    figure.expect("Linux reports the memory in KiB") << 10
}

/// Returns true if a program is installed on this machine.
pub fn is_installed(program: impl AsRef<OsStr>) -> bool {
    let output = Command::new(program).arg("--version").output();
    output.is_ok_and(|output| output.status.success())
}

/// Checks that an external program is installed. A test that needs one is marked
/// `#[ignore = "needs PROGRAM"]`.
///
/// # Panics
/// Panics with advice if the program is missing.
#[track_caller]
pub fn require(program: &str) {
    assert!(
        is_installed(program),
        "{program} is missing: run `.ci/install`"
    );
}

/// Like [`require`], for an installed file or directory in the workspace. Returns its absolute
/// path.
#[track_caller]
pub fn require_path(path: impl AsRef<Path>) -> PathBuf {
    let path = crate::root().join(path);
    assert!(
        path.exists(),
        "{} is missing: run `.ci/install`",
        path.display()
    );
    path
}

/// Returns the path of the program `name` of another package, which lies next to `own_program`.
/// Builds it if it is missing, as after `cargo test -p` in a fresh clone.
///
/// # Panics
/// Panics if the build fails.
pub fn sibling_program(own_program: &str, name: &str) -> PathBuf {
    let path = Path::new(own_program).with_file_name(name);
    if !path.exists() {
        let mut build = crate::cargo();
        build.args(["build", "--bin", name]);
        if !cfg!(debug_assertions) {
            build.arg("--release");
        }

        let status = build.status().expect("Cargo is installed");
        assert!(
            status.success() && path.exists(),
            "cannot build {}",
            path.display()
        );
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_process_stops_until_it_is_resumed() {
        let mut command = Command::new("sleep");
        command.arg("600");
        let mut process = Process::start(command).unwrap();
        let stat = format!("/proc/{}/stat", process.id());
        let is_stopped = || {
            let stat = fs::read_to_string(&stat).unwrap();
            stat.rsplit(") ").next().unwrap().starts_with('T')
        };
        assert!(process.pause());
        assert!(!process.pause(), "a paused process cannot be paused again");
        until("the process stops", || is_stopped().then_some(()));
        assert!(process.resume());
        until("the process continues", || (!is_stopped()).then_some(()));
    }
}
