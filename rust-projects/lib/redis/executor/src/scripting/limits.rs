//! The limits on a script.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use commands::{Error, SMALLER_STEPS, ScriptLimits};
use parking_lot::Mutex;

use super::Clock;

/// The error reply to SCRIPT KILL if no script runs.
pub const NOT_BUSY: &str = "NOTBUSY No scripts in execution right now.";
/// Time after which the server logs that a script is still running.
const WARNING_TIME: Duration = Duration::from_secs(5);
/// Number of bytes added to the size of each argument and reply item when the limit on
/// memory is checked.
pub(super) const ITEM_BYTES: usize = 32;
/// Maximum nesting depth of the tables in a reply.
pub(super) const MAX_DEPTH: usize = 30;

/// The reason why a script was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Killed,
    Time,
    /// The script's text has this many bytes.
    Text(usize),
    Memory,
    Changes,
    Command,
    Reply,
    Depth,
}

impl Limit {
    pub(super) fn is_about_memory(self) -> bool {
        matches!(
            self,
            Self::Memory | Self::Changes | Self::Command | Self::Reply
        )
    }

    /// Returns the error for the client, which names the option for the exceeded one of `limits`.
    pub(super) fn to_error(self, limits: ScriptLimits) -> Error {
        let too_large = |subject: &str| {
            format!(
                "{subject} more than {} bytes of memory. {SMALLER_STEPS}",
                limits.memory_bytes
            )
        };

        Error::ScriptStopped(match self {
            Self::Killed => return Error::ScriptKilled,
            Self::Time => return Error::Timeout(limits.time),
            Self::Text(bytes) => format!(
                "it is {bytes} bytes long, the limit is {}; pass data as arguments, or raise --max-script-size",
                limits.text_bytes
            ),
            Self::Memory => too_large("it needs"),
            Self::Changes => too_large("its changes take"),
            Self::Command => too_large("one of its commands takes"),
            Self::Reply => too_large("its reply takes"),
            Self::Depth => format!(
                "its reply has more than {MAX_DEPTH} levels; check if a table contains itself"
            ),
        })
    }
}

/// The scripts that are running in some interpreters. Clones share one list, so that another thread
/// can kill the scripts.
#[derive(Clone, Debug, Default)]
pub struct RunningScripts {
    /// In the order in which they began.
    scripts: Arc<Mutex<Vec<RunningScript>>>,
    /// True if the scripts that this clone adds run beside the writer.
    adds_reads: bool,
}

#[derive(Debug)]
struct RunningScript {
    guard: Arc<Guard>,
    is_read: bool,
}

impl RunningScript {
    /// Stops the script. Returns false if it is already stopping.
    fn kill(&self) -> bool {
        self.guard.exceeded.set(Limit::Killed).is_ok()
    }
}

impl RunningScripts {
    /// Stops all running scripts. Returns true if there was one; it will certainly change nothing.
    pub fn kill(&self) -> bool {
        let mut has_killed = false;
        for script in self.scripts.lock().iter() {
            has_killed |= script.kill();
        }
        has_killed
    }

    /// Works like [`Self::kill`], but stops only the script that has run longest.
    pub fn kill_oldest(&self) -> bool {
        self.scripts.lock().iter().any(RunningScript::kill)
    }

    /// Stops all scripts except those of [`Readers`](crate::Readers).
    pub fn kill_writers(&self) {
        for script in self.scripts.lock().iter().filter(|script| !script.is_read) {
            script.kill();
        }
    }

    /// Returns a clone whose scripts [`Self::kill_writers`] spares.
    pub(crate) fn for_reads(&self) -> Self {
        Self {
            adds_reads: true,
            ..self.clone()
        }
    }

    /// Lists the script of `guard` until the result is dropped.
    pub(super) fn add<'a>(&'a self, guard: &'a Arc<Guard>) -> impl Drop + use<'a> {
        struct Listed<'a> {
            list: &'a RunningScripts,
            guard: &'a Arc<Guard>,
        }

        impl Drop for Listed<'_> {
            fn drop(&mut self) {
                let mut scripts = self.list.scripts.lock();
                scripts.retain(|other| !Arc::ptr_eq(&other.guard, self.guard));
            }
        }

        self.scripts.lock().push(RunningScript {
            guard: Arc::clone(guard),
            is_read: self.adds_reads,
        });
        Listed { list: self, guard }
    }
}

/// Decides whether a script may continue. After the first exceeded limit, every check fails.
#[derive(Debug)]
pub(super) struct Guard {
    clock: Clock,
    deadline_us: AtomicU64,
    /// The time at which the server warns about the script.
    warning_us: AtomicU64,
    max_text_bytes: AtomicUsize,
    max_bytes: AtomicUsize,
    exceeded: OnceLock<Limit>,
    /// True if [`Guard::fail`] has ended the current script. Unlike after an exceeded limit, the
    /// Lua state can run further scripts.
    has_failed: AtomicBool,
    /// Total size of the errors of Rust functions so far. They are outside of Lua's memory, but
    /// only Lua's garbage collector frees them.
    error_bytes: AtomicUsize,
}

impl Guard {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            clock,
            deadline_us: AtomicU64::new(u64::MAX),
            warning_us: AtomicU64::new(u64::MAX),
            max_text_bytes: AtomicUsize::new(usize::MAX),
            max_bytes: AtomicUsize::new(usize::MAX),
            exceeded: OnceLock::new(),
            has_failed: AtomicBool::new(false),
            error_bytes: AtomicUsize::new(0),
        }
    }

    /// Counts an error of a Rust function. Its stack trace contains names that the script has
    /// chosen, so it can be long.
    pub(super) fn count_error(&self, error: &mlua::Error) {
        self.error_bytes
            .fetch_add(error.to_string().len(), Ordering::Relaxed);
    }

    /// Returns the memory of `lua` and of its errors, in bytes.
    pub(super) fn memory_bytes(&self, lua: &mlua::Lua) -> usize {
        lua.used_memory() + self.error_bytes.load(Ordering::Relaxed)
    }

    /// Sets the limits of the next script. `deadline` replaces their time.
    pub(super) fn begin(&self, limits: ScriptLimits, deadline: Duration) {
        self.has_failed.store(false, Ordering::Relaxed);

        let warning = (self.clock)() + WARNING_TIME;
        self.deadline_us.store(micros(deadline), Ordering::Relaxed);
        self.warning_us.store(micros(warning), Ordering::Relaxed);
        self.max_text_bytes
            .store(limits.text_bytes, Ordering::Relaxed);
        self.max_bytes.store(limits.memory_bytes, Ordering::Relaxed);
    }

    /// Returns [`ScriptLimits::memory_bytes`].
    pub(super) fn max_bytes(&self) -> usize {
        self.max_bytes.load(Ordering::Relaxed)
    }

    /// Refuses a text that is too long. Lua's compiler cannot be interrupted, and its time can grow
    /// with the square of the length.
    pub(super) fn check_text(&self, text: &[u8]) -> Result<(), Limit> {
        if text.len() > self.max_text_bytes.load(Ordering::Relaxed) {
            return Err(Limit::Text(text.len()));
        }
        Ok(())
    }

    pub(super) fn exceeded(&self) -> Option<Limit> {
        self.exceeded.get().copied()
    }

    /// Records that the script has exceeded `limit`, and returns the error that ends the script.
    pub(super) fn stop(&self, limit: Limit) -> mlua::Error {
        let _ = self.exceeded.set(limit);
        mlua::Error::runtime("the script was stopped")
    }

    /// Makes all further checks of the current script fail, because one of its commands has failed,
    /// or the server has no memory left for it.
    pub(super) fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Returns an error if the time is over, or if the script was stopped before.
    pub(super) fn check(&self) -> mlua::Result<()> {
        if let Some(limit) = self.exceeded() {
            return Err(self.stop(limit));
        }
        if self.has_failed.load(Ordering::Relaxed) {
            return Err(mlua::Error::runtime("the script was stopped"));
        }

        let now_us = micros((self.clock)());
        if now_us > self.deadline_us.load(Ordering::Relaxed) {
            return Err(self.stop(Limit::Time));
        }

        if now_us > self.warning_us.load(Ordering::Relaxed) {
            self.warning_us.store(u64::MAX, Ordering::Relaxed);
            tracing::warn!(
                "a script has run for {WARNING_TIME:?}, and other clients may wait for it: SCRIPT KILL stops it"
            );
        }
        Ok(())
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
