//! The requests that an overloaded server refuses: see
//! [`ServerInfo::is_overloaded`](super::ServerInfo::is_overloaded).

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use resp::Reply;
use storage::{Direction, EngineKind, Entries, Error, KeyRange, Keys, Reader, Result, Usage};

use crate::{Command, CommandKind, Context, keyspace};

/// Number of bytes that a request may read and write, in addition to [`SIZE_FACTOR`] times its own
/// size.
const FREE_BYTES: usize = 256 << 10;
const SIZE_FACTOR: usize = 16;
/// Number of bytes added to the size of each record, to account for the time that a read takes.
const RECORD_BYTES: usize = 256;

/// Returns the reply to a request that is refused because it has waited too long.
pub fn refusal() -> Reply {
    Reply::error(
        "BUSY the request has waited too long for slow requests of other clients; nothing was done, try again later",
    )
}

/// Returns true for scripts, for commands with patterns, and for the commands that work on all
/// keys, all connections or all settings.
pub fn can_be_slow(command: &Command<'_>) -> bool {
    match command.name() {
        "CLIENT" => [b"LIST", b"KILL"]
            .iter()
            .any(|name| command.args[1].eq_ignore_ascii_case(*name)),
        "COMMAND" | "CONFIG" | "DBSIZE" | "FLUSHALL" | "FLUSHDB" | "INFO" | "KEYS"
        | "PSUBSCRIBE" | "PUNSUBSCRIBE" | "RANDOMKEY" | "SCAN" | "SLOWLOG" => true,
        _ => command.flow() == CommandKind::Script,
    }
}

/// A limit on the bytes that one request may read and write.
pub(super) struct Allowance {
    max_bytes: usize,
    used_bytes: AtomicUsize,
}

impl Allowance {
    /// Creates the limit for a request with the arguments `args`.
    pub(super) fn new<'a>(args: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let per_argument = |arg: &Bytes| RECORD_BYTES + SIZE_FACTOR * arg.len();
        Self {
            max_bytes: FREE_BYTES + args.into_iter().map(per_argument).sum::<usize>(),
            used_bytes: AtomicUsize::new(0),
        }
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.used_bytes.load(Ordering::Relaxed) > self.max_bytes
    }

    /// Counts `bytes`. Fails if the limit is then exceeded, so that the request changes nothing.
    pub(super) fn take(&self, bytes: usize) -> Result<()> {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        match self.is_exceeded() {
            // The client gets `refusal` instead of this error.
            true => Err(Error::Backend {
                engine: EngineKind::Kvs,
                message: "the request is too expensive for an overloaded server".into(),
            }),
            false => Ok(()),
        }
    }
}

/// Calls `work` with a context whose reads count towards `allowance`, if there is one.
#[inline]
pub(super) fn within<T>(
    allowance: Option<&Allowance>,
    context: &Context<'_>,
    work: impl FnOnce(&Context<'_>) -> T,
) -> T {
    let Some(allowance) = allowance else {
        return work(context);
    };
    let reader = &Limited(context.reader, allowance);
    work(&Context { reader, ..*context })
}

struct Limited<'a>(&'a dyn Reader, &'a Allowance);

impl Reader for Limited<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // The milestones store even the largest value in one record, so refuse a record before
        // reading it.
        if let Some(len) = self.0.known_len(key).filter(|&len| len > self.1.max_bytes) {
            self.1.take(len)?;
        }
        let value = self.0.get(key)?;
        // Count the whole length of a large value, because its gaps take time although they are not
        // read.
        let len = |value: &Bytes| keyspace::chunked_len_in(key, value).unwrap_or(value.len());
        self.1.take(RECORD_BYTES + value.as_ref().map_or(0, len))?;
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    // The commands that are not refused scan only the chunks of values that `get` has counted.
    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.0.scan(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.0.scan_keys(range, direction)
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        self.0.usage(column)
    }
}
