//! The input for the execution of a command: the data, the user, and the server's own state.

pub(crate) mod cursors;
pub(crate) mod events;
pub mod eviction;
pub(crate) mod key_entry;
pub(crate) mod local;
pub mod lookups;
pub mod messages;
pub(crate) mod random;
mod recency;
pub(crate) mod request_memory;
pub mod restrictions;
pub(crate) mod staged;
pub(crate) mod user;

use std::time::Duration;

use bytes::Bytes;
use resp::Reply;
use storage::pool::MemoryPool;
use storage::{Batch, Limits, Reader};

use crate::clock::{ABSOLUTE, StoreTime};
use crate::error::{CommandResult, STRING_TOO_LONG, Stop, WRONG_TYPE, refuse};
use crate::keyspace::{self, Database, Metadata};
use crate::{LocalState, RandomNumbers, RequestMemory, Result};

/// The input for the execution of a command: the data, the time, and the limits.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The stored data, including the effects of all earlier commands.
    pub reader: &'a dyn Reader,
    /// The current time. Its steady time must not decrease from one command to the next.
    pub now: StoreTime,
    /// Limits of the engine to which the changes are written. A command with a longer key or value
    /// gets an error reply.
    pub limits: Limits,
    /// The interpreter for scripts. Without one, scripts get an error reply.
    pub scripts: Option<&'a dyn Scripts>,
    /// Maximum memory of a reply, in bytes. A command with a larger reply fails with
    /// [`crate::Error::OverBudget`].
    pub max_reply_bytes: usize,
    /// The memory of the request; `None` for no limit.
    pub memory: Option<&'a RequestMemory<'a>>,
    /// True if the data exceeds the memory limit, and no key can be evicted. Commands that add
    /// data are then refused.
    pub is_full: bool,
    /// False if reads must not mark their keys as recently used, as after CLIENT NO-TOUCH.
    pub touches_keys: bool,
    /// The user whose permissions apply; `None` allows everything.
    pub user: Option<&'a user::User>,
    /// The selected database.
    pub database: Database,
    /// The state that the server keeps in memory for this data.
    pub local: &'a LocalState,
    /// The request's own random numbers; `None` takes them from [`Context::local`].
    pub random_numbers: Option<&'a RandomNumbers>,
}

impl Context<'_> {
    /// Checks the memory that the request holds. Reading a record does this too.
    ///
    /// # Errors
    /// [`crate::Error::TooLittleMemory`].
    #[inline]
    pub fn check_memory(&self) -> Result<()> {
        self.memory.map_or(Ok(()), RequestMemory::check)
    }

    /// Returns the metadata of `key` if the key exists and has not expired.
    #[inline]
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Metadata>> {
        let metadata = Metadata::read(self.reader, self.database, key)?;
        Ok(metadata.filter(|metadata| !metadata.is_expired(self.now)))
    }

    /// Returns the same as [`Context::get`], and marks the key as recently used.
    #[inline]
    pub(crate) fn use_key(&self, key: &[u8]) -> Result<Option<Metadata>> {
        Ok(self
            .look_up(key)?
            .inspect(|metadata| self.note_read(key, metadata)))
    }

    /// Marks `key` as recently used, unless the client has turned that off.
    #[inline]
    pub(crate) fn note_read(&self, key: &[u8], metadata: &Metadata) {
        if self.touches_keys {
            self.local.note_read(self.database, key, metadata);
        }
    }

    /// Works like [`Context::use_key`], but refuses the command if the value is not a string.
    #[inline]
    pub(crate) fn use_string(&self, key: &[u8]) -> CommandResult<Option<Metadata>> {
        match self.use_key(key)? {
            Some(metadata) if metadata.collection().is_some() => refuse(WRONG_TYPE),
            metadata => Ok(metadata),
        }
    }

    /// Returns a pseudo-random number.
    pub fn random(&self) -> u64 {
        match self.random_numbers {
            Some(numbers) => numbers.next(),
            None => self.local.random(self.now.steady_ms),
        }
    }

    /// Returns true if `key` exists and has not expired.
    pub(crate) fn has(&self, key: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }

    /// Works like [`Context::get`], and counts a hit or a miss. As in Redis, only reading
    /// commands count.
    #[inline]
    pub(crate) fn look_up(&self, key: &[u8]) -> Result<Option<Metadata>> {
        let metadata = self.get(key)?;
        lookups::count(metadata.is_some());
        Ok(metadata)
    }

    /// Returns the expiry time to store for `ms` milliseconds after `base`. Returns `None` if the
    /// time does not fit into an `i64`.
    pub(crate) fn expiry(&self, ms: i64, base: TimeBase) -> Option<u64> {
        let (base_ms, flag) = match base {
            TimeBase::Epoch => (0, ABSOLUTE),
            TimeBase::Now => (self.now.steady_ms, 0),
        };
        let at = ms.checked_add_unsigned(base_ms)?;
        Some(at.max(0).cast_unsigned() | flag)
    }

    pub(crate) fn in_database(self, database: Database) -> Self {
        Self { database, ..self }
    }

    /// Refuses the command if `key` is too long for the engine.
    pub(crate) fn check_key(&self, key: &[u8]) -> CommandResult<()> {
        let max = self
            .limits
            .key_bytes
            .saturating_sub(keyspace::KEY_OVERHEAD_BYTES);
        if key.len() > max {
            return Err(Stop::Refuse(Reply::error(format!(
                "ERR the key is {} bytes long, the limit is {max}",
                key.len()
            ))));
        }
        Ok(())
    }

    /// Refuses the command if a value of `len` bytes is too long for the engine.
    pub(crate) fn check_len(&self, len: u64) -> CommandResult<()> {
        let max = self
            .limits
            .value_bytes
            .saturating_sub(keyspace::VALUE_OVERHEAD_BYTES);
        if len > max as u64 {
            return refuse(STRING_TOO_LONG);
        }
        Ok(())
    }

    /// Fails if changes of `bytes` bytes are too large for one request.
    pub(crate) fn check_written(&self, bytes: usize) -> Result<()> {
        let max = self.limits.batch_bytes;
        if bytes > max {
            return Err(crate::Error::OverBudget(format!(
                "the result would take more than {max} bytes; nothing was done"
            )));
        }
        Ok(())
    }

    /// Refuses the command if `key` or `value` is too long for the engine.
    pub(crate) fn check(&self, key: &[u8], value: &[u8]) -> CommandResult<()> {
        self.check_key(key)?;
        self.check_len(value.len() as u64)
    }
}

impl<'a> Context<'a> {
    /// Creates a context for database 0 at time 0, without limits on replies.
    pub(crate) fn unlimited(reader: &'a dyn Reader, local: &'a LocalState) -> Self {
        Self {
            reader,
            now: StoreTime::default(),
            limits: Limits::default(),
            user: None,
            scripts: None,
            max_reply_bytes: usize::MAX,
            memory: None,
            database: Database::default(),
            is_full: false,
            touches_keys: true,
            local,
            random_numbers: None,
        }
    }
}

/// The point from which a time is counted: now, or the start of 1970.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TimeBase {
    #[default]
    Now,
    Epoch,
}

/// An interpreter for the commands of kind [`crate::CommandKind::Script`]. Unlike all other
/// commands, these may give different results on the same data.
pub trait Scripts {
    /// Executes one command like [`crate::execute`]. `args` begin with the command's name, and
    /// their number is already checked.
    ///
    /// # Errors
    /// Reading failed, or the stored data has an unknown format. The batch is then unchanged.
    fn execute(&self, args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Result<Reply>;

    /// Sets the limits for the scripts of the next request. They share its time.
    fn begin_request(&self, limits: ScriptLimits);
}

/// The limits on a script. A script that exceeds one of them changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScriptLimits {
    /// Maximum length of the script's text, in bytes.
    pub text_bytes: usize,
    /// Maximum memory in bytes. It applies separately to the interpreter with its garbage, to the
    /// changes, to the reply, and to each command that the script calls. A script gets less if the
    /// server has less free memory.
    pub memory_bytes: usize,
    /// Maximum time for all scripts of one request, and for a transaction.
    pub time: Duration,
}

impl ScriptLimits {
    /// Returns these limits with at most a third of the memory that is free in `pool`: one for
    /// the writer's script, one for the scripts of all long reads, and one for the largest of
    /// those.
    #[must_use]
    pub fn within(self, pool: &MemoryPool) -> Self {
        let share = (pool.free() / 3).max(request_memory::GUARANTEED_BYTES / 2);
        Self {
            memory_bytes: self
                .memory_bytes
                .min(share.try_into().unwrap_or(usize::MAX)),
            ..self
        }
    }
}

impl Default for ScriptLimits {
    /// Returns limits within which the scripts of job queues can remove a million jobs.
    fn default() -> Self {
        Self {
            text_bytes: 1 << 20,
            memory_bytes: 1 << 30,
            time: Duration::from_secs(300),
        }
    }
}
