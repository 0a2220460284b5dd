//! The limits on a script.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use crate::Clock;

/// Maximum time for all scripts of one request. Other clients cannot write during this time.
pub(crate) const MAX_TIME: Duration = Duration::from_secs(1);
/// Maximum memory of the Lua interpreter, including garbage.
pub(crate) const MAX_MEMORY_BYTES: usize = 64 << 20;
/// Maximum size of a script's changes, of its reply, and of each command that it calls. These are
/// kept outside of Lua's memory.
pub(crate) const MAX_DATA_BYTES: usize = 16 << 20;
/// Number of bytes added to the size of each change, argument and reply item when the size limit is
/// checked.
pub(crate) const ITEM_BYTES: usize = 64;
/// Maximum nesting depth of the tables in a reply.
pub(crate) const MAX_DEPTH: usize = 30;

/// The reason why a script was stopped.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Limit {
    #[error("the scripts of one request took more than {MAX_TIME:?}; do less work at a time")]
    Time,
    #[error("it needs more than {MAX_MEMORY_BYTES} bytes of memory; process less data at a time")]
    Memory,
    #[error("it writes more than {MAX_DATA_BYTES} bytes; write less at a time")]
    Changes,
    #[error("it calls a command of more than {MAX_DATA_BYTES} bytes; pass less at a time")]
    Command,
    #[error("its reply takes more than {MAX_DATA_BYTES} bytes; return less")]
    Reply,
    #[error("its reply has more than {MAX_DEPTH} levels; check if a table contains itself")]
    Depth,
    #[error("the stored data could not be read")]
    Unreadable,
}

/// Decides whether a script may continue. After the first exceeded limit, every check fails.
pub(crate) struct Guard {
    clock: Clock,
    deadline_us: AtomicU64,
    exceeded: OnceLock<Limit>,
    /// Total size of the errors of Rust functions so far. They are outside of Lua's memory, but
    /// only Lua's garbage collector frees them.
    error_bytes: AtomicUsize,
}

impl Guard {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            clock,
            deadline_us: AtomicU64::new(u64::MAX),
            exceeded: OnceLock::new(),
            error_bytes: AtomicUsize::new(0),
        }
    }

    /// Counts an error of a Rust function. Its stack trace contains names that the script has
    /// chosen, so it can be long.
    pub(crate) fn count_error(&self, error: &mlua::Error) {
        self.error_bytes
            .fetch_add(error.to_string().len(), Ordering::Relaxed);
    }

    /// Returns the memory of `lua` and of its errors, in bytes.
    pub(crate) fn memory_bytes(&self, lua: &mlua::Lua) -> usize {
        lua.used_memory() + self.error_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_deadline(&self, deadline: Duration) {
        let micros = u64::try_from(deadline.as_micros()).unwrap_or(u64::MAX);
        self.deadline_us.store(micros, Ordering::Relaxed);
    }

    pub(crate) fn exceeded(&self) -> Option<Limit> {
        self.exceeded.get().copied()
    }

    /// Records that the script has exceeded `limit`, and returns the error that ends the script.
    pub(crate) fn stop(&self, limit: Limit) -> mlua::Error {
        mlua::Error::runtime(self.exceeded.get_or_init(|| limit))
    }

    /// Returns an error if the time is over, or if the script has exceeded another limit before.
    pub(crate) fn check(&self) -> mlua::Result<()> {
        let deadline = Duration::from_micros(self.deadline_us.load(Ordering::Relaxed));
        match self.exceeded() {
            Some(limit) => Err(self.stop(limit)),
            None if (self.clock)() > deadline => Err(self.stop(Limit::Time)),
            None => Ok(()),
        }
    }

    /// Checks the time, and the size of a string that a library is building. A small table can
    /// contain the same string or table many times.
    pub(crate) fn check_output(&self, output: &[u8]) -> mlua::Result<()> {
        if output.len() > MAX_MEMORY_BYTES {
            return Err(self.stop(Limit::Memory));
        }
        self.check()
    }
}
