//! Executes the commands of one request in order. Each command sees the effects of the commands
//! before it.
//!
//! Every server executes each request in the log. So a request that takes too long or needs too
//! much memory would stop all servers, and would stop them again after each restart. These rules
//! prevent that:
//!
//! - The amount of data that the writing commands of a request read and change is limited. A
//!   command that exceeds a limit gets an error reply. The limits are the same on all servers,
//!   because a refusal changes the state.
//! - Commands that only read do not change the state. Only the server that answers the client
//!   executes them, and it does not repeat them after a restart.
//! - The module `backlog` limits the work of all requests that wait in the log together.

use std::ops::Bound;
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::keyspace::{self, chunked_len_in, expiry_in};
use commands::{Command, Context, Database, LocalState, Overlay};
use resp::Reply;
use storage::{Batch, Direction, EngineKind, Entries, Error, KeyRange, Keys, Limits, Op, Reader};

use crate::backlog::work_for_items;
use crate::record::Request;
use crate::state_machine::StateMachineError;

/// Maximum size of a reply in bytes. It limits the memory, and must be equal on all servers: if a
/// reply is too large, the command is refused, which affects the state.
const MAX_REPLY_BYTES: usize = 256 << 20;
/// A read request ends early, without executing its last commands, when its replies reach this many
/// bytes, or half of [`Bounds::read_replies`].
const MAX_REPLIES_BYTES: usize = 64 << 20;
/// Number of bytes that are added to the size of each record when the limits on reads are checked,
/// because reading even a small record takes time.
const RECORD_BYTES: usize = 256;
/// Length up to which a pattern of KEYS or SCAN does not count towards the limit on reads. Each
/// further byte counts like a record.
const FREE_PATTERN_BYTES: usize = 64;
/// Number of scanning commands that use up the limit on reads, even if they find nothing. The
/// engine may skip many deleted keys for each of them.
const MAX_SCANS: usize = 2048;

/// The limits on one request, in bytes. A command that exceeds a limit is refused. The limits on
/// writing commands must be equal on all servers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Limit on the total size of the request's changes, and a separate limit of the same size on
    /// the replies of its writing commands. The changes and the replies are kept in memory
    /// until the whole request is executed.
    pub(crate) written: usize,
    /// Once the request's changes have reached this size, further writing commands are refused
    /// without being executed.
    pub(crate) written_before_command: usize,
    /// Limit on the data that the writing commands read, in bytes.
    pub(crate) read_by_writes: usize,
    /// Limit on the data that the reading commands read, in bytes. The server cannot do anything
    /// else while they run.
    pub(crate) read_by_reads: usize,
    /// Limit on the size of the values that one command reads, in bytes. Applies to requests that
    /// are not in the log.
    pub(crate) read_by_one_read: usize,
    /// Limit on the reply to one reading command, in bytes. In a request that writes, the limit
    /// applies to all such replies together. It may differ between servers.
    pub(crate) read_replies: usize,
    /// If true, a value with chunks counts as read as soon as a command finds it, so that the
    /// command cannot build a long reply first.
    pub(crate) counts_whole_values: bool,
    /// If true, blind writes always read the old value, and this counts as read. A request that
    /// may be discarded needs this limit: the old values stay, so any number of requests could
    /// read them again.
    pub(crate) counts_blind_writes: bool,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            // 512 MiB for the longest possible value, and 64 MiB for the rest of the request.
            written: (512 + 64) << 20,
            written_before_command: 96 << 20,
            // This limit is larger than `written`, because DEL reads the values that it deletes,
            // unless they have chunks.
            read_by_writes: 3 << 30,
            read_by_reads: 256 << 20,
            // GET must be able to read the longest possible value.
            read_by_one_read: (512 + 64) << 20,
            read_replies: usize::MAX,
            counts_whole_values: false,
            counts_blind_writes: false,
        }
    }
}

/// The current time and the server's local state, which commands need besides
/// the data.
#[derive(Clone, Copy)]
pub(crate) struct ExecutionContext<'a> {
    pub(crate) now: StoreTime,
    pub(crate) is_full: bool,
    pub(crate) local: &'a LocalState,
    /// Present only when the leader executes a request before it is in the log.
    pub(crate) scripts: Option<&'a dyn commands::Scripts>,
    /// Present together with `scripts`. The leader drops its reference when it no longer needs the
    /// result.
    pub(crate) cancellation_token: Option<&'a Weak<()>>,
}

impl<'a> ExecutionContext<'a> {
    /// Fails if the leader has abandoned the request. No client sees this error.
    fn check_cancellation(self) -> storage::Result<()> {
        match self.cancellation_token.map(Weak::strong_count) {
            Some(0) => Err(Error::TooSlow),
            _ => Ok(()),
        }
    }

    pub(crate) fn context(self, reader: &'a dyn Reader, database: Database) -> Context<'a> {
        Context {
            reader,
            database,
            now: self.now,
            // Use fixed limits, because those of the engines may differ between servers.
            limits: Limits::default(),
            scripts: self.scripts,
            max_reply_bytes: MAX_REPLY_BYTES,
            is_full: self.is_full,
            local: self.local,
        }
    }
}

/// The replies to the commands of a request, and the number of bytes that the commands read.
#[derive(Debug)]
pub(crate) struct Effects {
    pub(crate) replies: Vec<Reply>,
    pub(crate) read_bytes: usize,
    /// For a request in the log: the number of bytes that every server reads and writes for it. It
    /// is equal on all servers.
    pub(crate) work: usize,
    /// For a read that is not in the log: the steady time at which the last of the expired keys
    /// that it found has expired. 0 if it found none.
    pub(crate) expired_from_ms: u64,
}

/// Executes a request that only reads and is not in the log. Stops early when the commands have
/// read `bounds.read_by_reads` bytes, or when the replies are [large](MAX_REPLIES_BYTES). Then
/// there are fewer replies than commands, but always at least one.
///
/// # Errors
/// Errors of the engine.
pub(crate) fn read(
    request: &Request,
    reader: &dyn Reader,
    execution: ExecutionContext<'_>,
    bounds: Bounds,
) -> Result<Effects, StateMachineError> {
    let budget = Budget {
        counts_whole_values: bounds.counts_whole_values,
        ..Budget::new(bounds.read_by_one_read)
    };
    let scanned = AtomicUsize::new(0);
    let expired_from_ms = AtomicU64::new(0);
    let metered = Metered {
        reader,
        budget: &budget,
        scanned: Some(&scanned),
        expired: Some((execution.now, &expired_from_ms)),
    };
    let read_bytes = || budget.read_bytes() + scanned.load(Ordering::Relaxed);
    let mut context = execution.context(&metered, Database::default());
    let max_bytes = MAX_REPLIES_BYTES.min(bounds.read_replies / 2);
    let (mut replies, mut bytes) = (Vec::with_capacity(request.len()), 0);
    for arguments in request {
        let reply = match Command::parse(arguments) {
            Ok(command) => {
                let read_before = budget.read_bytes();
                context.database = command.database_after(&context);
                context.max_reply_bytes = match command.name() {
                    "GET" => bounds.read_replies,
                    _ => bounds.read_replies.min(MAX_REPLY_BYTES),
                };
                budget.charge_scan(&command, arguments, 0);
                let executed = commands::execute(&command, &context, &mut Batch::new());
                if let Ok(reply) = &executed {
                    budget.charge_reply(&command, reply, read_before);
                }
                match budget.is_exceeded() {
                    // Alone, the command may stay within the limit.
                    true if read_before > 0 => break,
                    true => too_large("read", budget.max_bytes),
                    false => executed?,
                }
            }
            Err(refusal) => refusal,
        };
        bytes += reply.memory_bytes();
        replies.push(reply);
        if bytes >= max_bytes || read_bytes() >= bounds.read_by_reads {
            break;
        }
    }
    Ok(Effects {
        replies,
        read_bytes: read_bytes(),
        work: 0,
        expired_from_ms: expired_from_ms.load(Ordering::Relaxed),
    })
}

/// Returns the size of all values in a reply, in bytes.
fn reply_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Bulk(value) => value.len(),
        Reply::Array(items) => items.iter().map(reply_bytes).sum(),
        _ => 0,
    }
}

/// Returns the size of a reply in bytes, as it counts towards [`Bounds::written`].
fn write_reply_bytes(
    command: &Command<'_>,
    reply: &Reply,
    execution: ExecutionContext<'_>,
) -> usize {
    match command.is_write() {
        // A script can return large replies of every type.
        true if execution.scripts.is_some() => reply.memory_bytes(),
        true => reply_bytes(reply),
        false => 0,
    }
}

/// Executes a request from the log, and appends its changes to `batch`. If `is_answered` is true,
/// returns a reply for each command. Otherwise no client waits for the replies, and commands that
/// only read are skipped.
///
/// # Errors
/// Errors of the engine.
pub(crate) fn apply(
    request: &Request,
    reader: &dyn Reader,
    execution: ExecutionContext<'_>,
    bounds: Bounds,
    is_answered: bool,
    batch: &mut Batch,
) -> Result<Effects, StateMachineError> {
    let (mut overlay, earlier_changes) = (Overlay::new(reader), batch.len());
    let by_writes = Budget::for_writes(bounds);
    let by_reads = Budget::new(bounds.read_by_reads);
    let (mut database, mut refuses_blind) = (Database::default(), false);
    let (mut written, mut replied, mut replies) = (0, 0, Vec::new());
    let mut read_headroom = MAX_REPLY_BYTES.min(bounds.read_replies);
    for arguments in request {
        execution.check_cancellation()?;
        let command = match Command::parse(arguments) {
            Ok(command) => command,
            Err(refusal) => {
                replies.push(refusal);
                continue;
            }
        };
        database = command.selected().unwrap_or(database);
        let budget = match command.is_write() {
            true => &by_writes,
            false if is_answered => &by_reads,
            false => continue,
        };
        if command.is_write() && written >= bounds.written_before_command {
            replies.push(too_large("write", bounds.written_before_command));
            continue;
        }
        // After one blind write (plain SET or MSET) was too large, refuse later ones without
        // executing them. Their reads have no limit, so they could read the same old value
        // again and again.
        if refuses_blind && command.is_blind() {
            replies.push(too_large("write", bounds.written));
            continue;
        }
        budget.charge_scan(&command, arguments, batch.len());
        let mut changes = Batch::new();
        let mut context = execution.context(&overlay, database);
        if !command.is_write() {
            context.max_reply_bytes = read_headroom;
        }
        let executed = execute_metered(&command, context, budget, &mut changes);
        if budget.is_exceeded() {
            replies.push(too_large("read", budget.max_bytes));
            continue;
        }
        let reply = if command.is_write() {
            executed?
        } else {
            take_headroom(executed?, &mut read_headroom)
        };
        let written_with_this =
            written + changes.ops().iter().map(keyspace::op_bytes).sum::<usize>();
        let replied_with_this = replied + write_reply_bytes(&command, &reply, execution);
        if written_with_this.max(replied_with_this) > bounds.written {
            refuses_blind |= command.is_blind();
            replies.push(too_large("write", bounds.written));
            continue;
        }
        (written, replied) = (written_with_this, replied_with_this);
        if request.len() > 1 {
            overlay.apply(changes.ops());
        }
        batch.extend(changes);
        replies.push(reply);
    }
    Ok(Effects {
        replies,
        read_bytes: by_writes.read_bytes() + by_reads.read_bytes(),
        work: by_writes.read_bytes() + written + work_for_items(batch.len() - earlier_changes),
        expired_from_ms: 0,
    })
}

/// Subtracts the size of `reply` from `headroom`, the memory for further replies in bytes. Returns
/// an error instead if no room was left.
fn take_headroom(reply: Reply, headroom: &mut usize) -> Reply {
    // SELECT has taken effect, so its reply must remain.
    if *headroom == 0 && reply != Reply::OK {
        return Reply::error("ERR the replies are too large: send fewer commands at a time");
    }
    *headroom = headroom.saturating_sub(reply.memory_bytes());
    reply
}

/// Executes a command of a log entry, and counts what it reads in `budget`.
fn execute_metered(
    command: &Command<'_>,
    context: Context<'_>,
    budget: &Budget,
    changes: &mut Batch,
) -> commands::Result<Reply> {
    budget.check()?;
    // Servers differ in the old values that a blind write reads, but they must refuse the same
    // commands. So these reads either do not count, or all servers make all of them.
    let local = match command.is_blind() {
        true if budget.counts_blind_writes => &LocalState::default(),
        true => return commands::execute(command, &context, changes),
        false => context.local,
    };
    let before = budget.read_bytes();
    let reader = &Metered {
        reader: context.reader,
        budget,
        scanned: None,
        expired: None,
    };
    let context = Context {
        reader,
        local,
        ..context
    };
    let reply = commands::execute(command, &context, changes)?;
    budget.charge_reply(command, &reply, before);
    Ok(reply)
}

/// Executes a request from the log if it is WATCH, possibly after SELECT. `add` gets the keys, and
/// returns the reply.
///
/// # Errors
/// Errors of the engine. They must not become a reply, because [`Effects::work`] would then differ
/// between the servers.
pub(crate) fn watch(
    request: &Request,
    reader: &dyn Reader,
    execution: ExecutionContext<'_>,
    bounds: Bounds,
    add: impl FnOnce(&[Bytes], &Context<'_>) -> commands::Result<Reply>,
) -> Option<Result<Effects, StateMachineError>> {
    let (last, before) = request.split_last()?;
    let (name, keys) = last.split_first()?;
    if !name.eq_ignore_ascii_case(b"WATCH") {
        return None;
    }
    let database = match before {
        [] => Database::default(),
        [select] => Command::parse(select).ok()?.selected()?,
        _ => return None,
    };
    let budget = &Budget::new(bounds.read_by_one_read);
    let metered = Metered {
        reader,
        budget,
        scanned: None,
        expired: None,
    };
    let mut replies = vec![Reply::OK; before.len()];
    replies.push(match add(keys, &execution.context(&metered, database)) {
        Ok(reply) => reply,
        Err(error) if budget.is_exceeded() => error.to_reply(),
        Err(error) => return Some(Err(error.into())),
    });
    Some(Ok(Effects {
        replies,
        read_bytes: budget.read_bytes(),
        work: budget.read_bytes(),
        expired_from_ms: 0,
    }))
}

fn too_large(verb: &str, max_bytes: usize) -> Reply {
    Reply::error(format!(
        "ERR the commands would {verb} more than {max_bytes} bytes: send fewer commands or keys at a time"
    ))
}

/// Returns the size of a change, as it counts towards the engine's limit on a batch, in bytes.
pub(crate) fn op_bytes(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
        Op::DeleteRange { range } => {
            let len = |bound: &Bound<Bytes>| match bound {
                Bound::Included(key) | Bound::Excluded(key) => key.len(),
                Bound::Unbounded => 0,
            };
            len(&range.start) + len(&range.end)
        }
    }
}

/// A limit on the bytes that commands may read, and the number of bytes that they have read so far.
struct Budget {
    max_bytes: usize,
    read_bytes: AtomicUsize,
    /// See [`Bounds::counts_whole_values`].
    counts_whole_values: bool,
    /// See [`Bounds::counts_blind_writes`].
    counts_blind_writes: bool,
}

impl Budget {
    fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            read_bytes: AtomicUsize::new(0),
            counts_whole_values: false,
            counts_blind_writes: false,
        }
    }

    fn for_writes(bounds: Bounds) -> Self {
        Self {
            counts_whole_values: bounds.counts_whole_values,
            counts_blind_writes: bounds.counts_blind_writes,
            ..Self::new(bounds.read_by_writes)
        }
    }

    fn read_bytes(&self) -> usize {
        self.read_bytes.load(Ordering::Relaxed)
    }

    fn is_exceeded(&self) -> bool {
        self.read_bytes() > self.max_bytes
    }

    /// Returns an error if the commands have read more bytes than the limit allows.
    fn check(&self) -> storage::Result<()> {
        match self.is_exceeded() {
            // This error ends the command, but the client does not see it: `too_large` creates the
            // error reply for the client.
            true => Err(Error::Backend {
                engine: EngineKind::Kvs,
                message: "the commands of one request read too much data".into(),
            }),
            false => Ok(()),
        }
    }

    /// Counts the work of a command that scans all keys while `unwritten` changes are in memory.
    /// The scan may have to skip each of these changes, and [`Metered`] sees only the keys that
    /// it returns. Also counts the work for a long pattern, which grows with its length.
    fn charge_scan(&self, command: &Command<'_>, arguments: &[Bytes], unwritten: usize) {
        let bytes_per_change = match command.name() {
            "DBSIZE" | "KEYS" | "SCAN" => RECORD_BYTES / 4,
            // This command scans several times.
            "RANDOMKEY" => RECORD_BYTES * 4,
            _ => return,
        };
        let longest = arguments.iter().map(Bytes::len).max().unwrap_or(0);
        let for_pattern = RECORD_BYTES * longest.saturating_sub(FREE_PATTERN_BYTES);
        self.read_bytes.fetch_add(
            self.max_bytes / MAX_SCANS + bytes_per_change * unwritten + for_pattern,
            Ordering::Relaxed,
        );
    }

    /// Raises the count of read bytes to at least `before` plus the size of `reply`. `before` is
    /// the count before the command. The reply counts because gaps in a large value need memory
    /// and time, although they are not read from the engine. A failed MGET counts as a reply of the
    /// maximum size, because MGET builds its reply before it fails.
    fn charge_reply(&self, command: &Command<'_>, reply: &Reply, before: usize) {
        let built = match reply {
            Reply::Error(_) if command.name() == "MGET" => MAX_REPLY_BYTES,
            _ => reply_bytes(reply),
        };
        self.read_bytes.fetch_max(before + built, Ordering::Relaxed);
    }

    /// Counts a record of this size as read. Returns an error if the limit is then exceeded.
    fn take(&self, bytes: usize) -> storage::Result<()> {
        let bytes = RECORD_BYTES + bytes;
        self.read_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.check()
    }
}

/// A reader that counts the bytes that it reads, and returns errors once the limit is exceeded.
struct Metered<'a> {
    reader: &'a dyn Reader,
    budget: &'a Budget,
    /// If present, scans of keys are added to this counter instead of `budget`. They then have no
    /// limit, so that KEYS works with many keys.
    scanned: Option<&'a AtomicUsize>,
    /// If present: the time of the read, and the value for [`Effects::expired_from_ms`].
    expired: Option<(StoreTime, &'a AtomicU64)>,
}

impl Reader for Metered<'_> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        self.budget.check()?;
        let value = self.reader.get(key)?;
        self.budget.take(value.as_ref().map_or(0, Bytes::len))?;
        if self.budget.counts_whole_values
            && let Some(len) = value.as_ref().and_then(|value| chunked_len_in(key, value))
        {
            self.budget.take(len)?;
        }
        if let (Some((now, from_ms)), Some(value)) = (self.expired, &value)
            && let Some(expiry) = expiry_in(key, value).filter(|&at| now.has_passed(at))
        {
            let steady_ms = now
                .steady_ms
                .saturating_add_signed(now.remaining_ms(expiry) + 1);
            from_ms.fetch_max(steady_ms, Ordering::Relaxed);
        }
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let entries = self.reader.scan(range, direction);
        Box::new(entries.map(|entry| {
            let (key, value) = entry?;
            self.budget.take(key.len() + value.len())?;
            Ok((key, value))
        }))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let keys = self.reader.scan_keys(range, direction);
        let (budget, scanned) = (self.budget, self.scanned);
        Box::new(keys.map(move |key| {
            let key = key?;
            match scanned {
                Some(scanned) => {
                    scanned.fetch_add(RECORD_BYTES + key.len(), Ordering::Relaxed);
                }
                None => budget.take(key.len())?,
            }
            Ok(key)
        }))
    }

    fn approximate_size(&self, range: &KeyRange) -> storage::Result<u64> {
        self.reader.approximate_size(range)
    }

    fn usage(&self, column: u8) -> storage::Result<storage::Usage> {
        self.budget.take(0)?;
        self.reader.usage(column)
    }
}
