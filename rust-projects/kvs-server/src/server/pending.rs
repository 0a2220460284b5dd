//! The writes of a pipeline (requests that arrived together) that are executed but not yet
//! submitted to the engine.
//!
//! A command that does not read, such as a plain SET, need not wait until earlier changes are in
//! the engine. Its changes are added to the pending changes, and one batch with one frame in the
//! log contains all of them. A command that reads uses [`View`], which submits the pending changes
//! first. So each command sees all earlier changes.
//!
//! ```text
//!   SET a 1   SET b 2   INCR a           SET c 3   end of the pipeline
//!   `-- pending --'     reads: submit    `-- pending --'  submit
//! ```
//!
//! The replies to these commands wait until the engine has accepted the changes. If the engine
//! refuses a batch, none of it is applied. Each command's changes are then submitted alone, and the
//! commands that are refused get an error as their reply.

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use commands::keyspace::op_bytes;
use commands::{Connections, ServerInfo};
use resp::{Protocol, Reply};
use storage::{Batch, Direction, Durability, Entries, Error, KeyRange, Keys, Reader, Result};

/// Number of pending changes at which they are submitted. Larger batches are not cheaper per
/// command.
const MAX_OPS: usize = 128;
/// Size of the pending changes and replies at which they are submitted, in bytes.
const MAX_BYTES: usize = 64 << 10;

/// Changes of executed commands that are not submitted to the engine yet, and the replies that wait
/// for their submission.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    /// The changes of all waiting commands, in order.
    batch: Batch,
    /// Size of the keys and values in `batch`, and of `replies`, in bytes.
    bytes: usize,
    /// The reply of each waiting command, and the end of its changes in `batch`.
    replies: Vec<(Reply, usize)>,
}

impl Pending {
    /// Discards the changes and replies of earlier requests that a panic left unfinished.
    pub(crate) fn clear(&mut self) {
        self.batch.clear();
        self.bytes = 0;
        self.replies.clear();
    }

    /// Adds the reply and the changes of a command, and empties `changes`.
    pub(crate) fn add(&mut self, reply: Reply, changes: &mut Batch) {
        self.bytes += changes.ops().iter().map(op_bytes).sum::<usize>();
        self.bytes += reply.memory_bytes();
        self.batch.append(changes);
        self.replies.push((reply, self.batch.len()));
    }

    /// Returns true if no changes wait to be submitted, so that all replies are final.
    pub(crate) fn is_submitted(&self) -> bool {
        self.batch.is_empty()
    }

    /// Returns true if there are enough pending changes to submit them.
    pub(crate) fn is_full(&self) -> bool {
        self.batch.len() >= MAX_OPS || self.bytes >= MAX_BYTES
    }

    /// Submits all pending changes to the engine. If the engine refuses a change, its command gets
    /// an error as the reply. `has_failed` is true if an earlier commit failed: then a refused
    /// change certainly had no effect, and the error reply does not say that its outcome is
    /// unknown.
    #[inline]
    pub(crate) fn submit(&mut self, engine: &dyn Durability, has_failed: bool) {
        if self.batch.is_empty() {
            return;
        }
        if let Err(error) = engine.submit(&self.batch) {
            self.submit_singly(engine, has_failed, &error);
        }
        // Free the memory of the values now, not at the next command.
        self.batch.clear();
    }

    /// Submits the changes of each command alone, after the whole batch failed with `error`. So a
    /// change that the engine refuses does not affect other commands. But if `error` means that
    /// the engine itself has failed, each of these commands gets an error as the reply.
    /// `has_failed` is true if an earlier commit failed.
    #[cold]
    fn submit_singly(&mut self, engine: &dyn Durability, has_failed: bool, error: &Error) {
        let mut start = 0;
        for (reply, end) in &mut self.replies {
            let own = &self.batch.ops()[start..*end];
            start = *end;
            if own.is_empty() {
                continue;
            }
            let result = if leaves_engine_as_it_was(error) {
                engine.submit(&own.iter().cloned().collect())
            } else {
                Err(error.clone())
            };
            if let Err(error) = result {
                *reply = refusal(&error, has_failed);
            }
        }
    }

    /// Appends all replies to `output`, or discards them if `protocol` is `None`. Call it only
    /// after all changes were submitted.
    #[inline]
    pub(crate) fn encode(&mut self, protocol: Option<Protocol>, output: &mut Vec<u8>) {
        debug_assert!(self.is_submitted());
        if self.replies.is_empty() {
            return;
        }
        self.bytes = 0;
        for (reply, _) in self.replies.drain(..) {
            if let Some(protocol) = protocol {
                reply.encode(protocol, output);
            }
        }
    }
}

/// The engine as a command sees it. A read submits the pending changes first, so that it sees them.
pub(crate) struct View<'a> {
    pub(crate) engine: &'a dyn Durability,
    /// True after a failed commit: changes that were not acknowledged must not be returned.
    pub(crate) has_failed: bool,
    /// True if the request has waited for too long (see [`resp_server::overload`]).
    pub(crate) is_late: bool,
    pub(crate) pending: &'a RefCell<Pending>,
    pub(crate) host: &'a dyn ServerInfo,
    /// Number of bytes that commands have read from the engine.
    pub(crate) read_bytes: &'a AtomicUsize,
}

/// Number of bytes added to the size of each record, to account for the time that a read takes.
const RECORD_BYTES: usize = 256;

/// Adds a record that was read to the number of bytes read.
fn count(read_bytes: &AtomicUsize, value: Option<&Bytes>) {
    let bytes = RECORD_BYTES + value.map_or(0, Bytes::len);
    // Only the thread that holds the executor's lock changes the counter, so the slower `fetch_add`
    // is not needed.
    read_bytes.store(
        read_bytes.load(Ordering::Relaxed) + bytes,
        Ordering::Relaxed,
    );
}

impl<'a> View<'a> {
    fn reader(&self) -> &'a dyn Reader {
        self.pending
            .borrow_mut()
            .submit(self.engine, self.has_failed);
        if self.has_failed {
            self.engine
        } else {
            self.engine.latest()
        }
    }
}

impl Reader for View<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.reader().get(key)?;
        count(self.read_bytes, value.as_ref());
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let values = self.reader().multi_get(keys)?;
        for value in &values {
            count(self.read_bytes, value.as_ref());
        }
        Ok(values)
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        self.reader().contains(key)
    }

    fn known_len(&self, key: &[u8]) -> Option<usize> {
        self.reader().known_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let read_bytes = self.read_bytes;
        let entries = self.reader().scan(range, direction);
        Box::new(entries.inspect(move |entry| {
            count(read_bytes, entry.as_ref().ok().map(|(_, value)| value));
        }))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let read_bytes = self.read_bytes;
        let keys = self.reader().scan_keys(range, direction);
        Box::new(keys.inspect(move |_| count(read_bytes, None)))
    }

    fn approximate_size(&self, range: &KeyRange) -> Result<u64> {
        self.reader().approximate_size(range)
    }

    fn usage(&self, column: u8) -> Result<storage::Usage> {
        self.reader().usage(column)
    }
}

impl ServerInfo for View<'_> {
    fn connections(&self) -> &dyn Connections {
        self.host.connections()
    }

    // Also refuse writes that would change nothing. DEL would confirm that a key is absent, but a
    // write with an unknown outcome may create it at the restart.
    fn write_refusal(&self) -> Option<Reply> {
        let cause = self.has_failed.then(|| self.engine.poisoned())??;
        Some(refusal(&Error::Poisoned { cause }, true))
    }

    fn is_overloaded(&self) -> bool {
        self.is_late
    }

    fn info(&self, sections: &[String]) -> String {
        // INFO describes the state of the engine, so submit pending changes first.
        self.reader();
        self.host.info(sections)
    }

    fn start_backup(&self) -> Reply {
        // The backup must contain the earlier writes of the pipeline, so submit them first.
        self.reader();
        self.host.start_backup()
    }

    fn last_backup_s(&self) -> u64 {
        self.host.last_backup_s()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.host.config()
    }

    fn version(&self) -> &'static str {
        self.host.version()
    }
}

/// Returns true if a batch that failed with `error` had no effect, and later batches may succeed.
fn leaves_engine_as_it_was(error: &Error) -> bool {
    matches!(
        error,
        Error::KeyTooLarge { .. }
            | Error::ValueTooLarge { .. }
            | Error::BatchTooLarge { .. }
            | Error::DiskFull { .. }
    )
}

/// Returns the reply to a write that failed with `error`. `has_failed` is true if a commit had
/// already failed before: then the write certainly had no effect.
fn refusal(error: &Error, has_failed: bool) -> Reply {
    let code = match error {
        Error::DiskFull { .. } => "ERR disk full: ",
        Error::Poisoned { .. } if has_failed => "ERR ",
        // The engine failed during this write. It is unknown until a restart whether the write
        // exists.
        Error::Poisoned { .. } | Error::Backend { .. } => "UNKNOWN outcome: ",
        _ => "ERR ",
    };
    Reply::error(format!("{code}{error}").replace(['\r', '\n'], " "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::{Limits, MemoryEngine};

    fn set(key: &'static str, value: &'static str) -> Batch {
        let mut batch = Batch::new();
        batch.put(key, value);
        batch
    }

    /// Submits the changes and returns the replies.
    fn finish(pending: &mut Pending, engine: &MemoryEngine) -> String {
        let mut replies = Vec::new();
        pending.submit(engine, false);
        pending.encode(Some(Protocol::Resp2), &mut replies);
        String::from_utf8(replies).unwrap()
    }

    fn engine(batch_bytes: usize) -> MemoryEngine {
        MemoryEngine::with_limits(Limits {
            value_bytes: 4,
            batch_bytes,
            ..Limits::default()
        })
    }

    #[test]
    fn changes_of_pending_commands_are_written_as_one_batch() {
        let (engine, mut pending) = (engine(100), Pending::default());
        for key in ["a", "b", "a"] {
            pending.add(Reply::OK, &mut set(key, key));
        }
        assert_eq!(finish(&mut pending, &engine), "+OK\r\n+OK\r\n+OK\r\n");
        assert_eq!(engine.applied(), 1);
        // A second call does not submit the changes again.
        assert_eq!(finish(&mut pending, &engine), "");
        assert_eq!(engine.applied(), 1);
    }

    #[test]
    fn oversized_batch_is_split_into_one_batch_per_command() {
        let (engine, mut pending) = (engine(5), Pending::default());
        for key in ["a", "b", "c"] {
            pending.add(Reply::OK, &mut set(key, "1234"));
        }
        assert_eq!(finish(&mut pending, &engine), "+OK\r\n+OK\r\n+OK\r\n");
        assert_eq!(engine.applied(), 3);
    }

    #[test]
    fn only_the_refused_commands_of_a_batch_get_an_error_reply() {
        let (engine, mut pending) = (engine(100), Pending::default());
        pending.add(Reply::OK, &mut set("a", "1"));
        pending.add(Reply::OK, &mut set("b", "12345"));
        pending.add(Reply::Integer(7), &mut Batch::new());
        pending.add(Reply::OK, &mut set("c", "3"));
        pending.add(Reply::OK, &mut set("d", "12345"));
        let refused = "-ERR the value is 5 bytes long, the limit is 4\r\n";
        assert_eq!(
            finish(&mut pending, &engine),
            format!("+OK\r\n{refused}:7\r\n+OK\r\n{refused}")
        );
        let values = engine.multi_get(&[b"a", b"b", b"c", b"d"]).unwrap();
        let there: Vec<bool> = values.iter().map(Option::is_some).collect();
        assert_eq!(there, [true, false, true, false]);
    }

    #[test]
    fn write_that_the_engine_has_not_accepted_has_a_known_outcome() {
        let error = Error::Io {
            op: "create",
            path: "2.log".into(),
            source: std::io::Error::other("too many open files").into(),
        };
        let expected = Reply::error("ERR cannot create 2.log: too many open files");
        assert_eq!(refusal(&error, false), expected);
    }

    #[test]
    fn pending_changes_have_a_count_and_size_limit() {
        let mut pending = Pending::default();
        for _ in 0..MAX_OPS {
            assert!(!pending.is_full());
            pending.add(Reply::OK, &mut set("k", "v"));
        }
        assert!(pending.is_full());
        pending.clear();
        pending.add(Reply::bulk(vec![0; MAX_BYTES]), &mut Batch::new());
        assert!(pending.is_full());
    }

    #[test]
    fn discarded_pending_changes_are_never_written() {
        let (engine, mut pending) = (engine(100), Pending::default());
        pending.add(Reply::OK, &mut set("a", "1"));
        pending.clear();
        pending.add(Reply::OK, &mut set("b", "2"));
        assert_eq!(finish(&mut pending, &engine), "+OK\r\n");
        assert_eq!(engine.get(b"a").unwrap(), None);
        assert!(engine.get(b"b").unwrap().is_some());
    }
}
