//! Executes the commands of several clients in one transaction.
//!
//! A transaction that writes also locks the keys that it has only read. Under snapshot isolation
//! alone, two transactions could each miss the write of the other one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{Command, CommandKind, Context, Database, Overlay, Scripts, keyspace};
use resp::Reply;
use resp_server::overload::MAX_WAIT;
use scripting::Interpreter;
use storage::{Batch, Error, Reader};
use storage_tikv::{Changes, Timestamp, ValueHash, View};

use super::memory::Permit;
use super::reader::{CHEAP_REQUESTS, Prefetch, TransactionReader};
use super::threads::Thread;
use super::{FULL_BYTES, GC_AGE, MAX_LOCK_AGE, Server, expiry};

/// Number of keys at which a transaction takes no further task.
const FULL_KEYS: usize = 1024;
/// Once scripts and other slow tasks have run this long, a transaction takes no further task. Other
/// tasks do not count: they mostly wait for the cluster, and smaller transactions would make a slow
/// cluster even slower.
const FULL_TIME: Duration = Duration::from_millis(50);
/// Time in the queue after which even a cheap task is refused. Thousands of cheap tasks together
/// take long too.
const MAX_CHEAP_WAIT: Duration = Duration::from_secs(8);

thread_local! {
    static SCRIPTS: Interpreter = Interpreter::new(scripting::system_clock);
}

/// The keys that a client watches, as the engine keys of their metadata, each with the time of its
/// WATCH.
pub(super) type Watched = BTreeMap<Bytes, (Timestamp, StoreTime)>;

/// Work that takes effect as a whole: one command, or the commands of EXEC.
pub(super) struct Task {
    pub(super) database: Database,
    pub(super) requests: Vec<Vec<Bytes>>,
    /// The watched keys for EXEC; `None` for a single command.
    pub(super) watched: Option<Watched>,
}

impl Task {
    pub(super) fn single(database: Database, args: Vec<Bytes>) -> Self {
        Self {
            database,
            requests: vec![args],
            watched: None,
        }
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = Command<'_>> {
        self.requests.iter().flat_map(|args| Command::parse(args))
    }

    pub(super) fn writes(&self) -> bool {
        self.commands().any(|command| command.is_write())
    }

    pub(super) fn can_be_slow(&self) -> bool {
        self.commands()
            .any(|command| commands::can_be_slow(&command))
    }

    /// Returns true if the task has waited too long, and would delay the following tasks further.
    fn is_refused(&self, waited: Duration) -> bool {
        let is_expensive =
            || self.can_be_slow() || self.metadata_keys().nth(CHEAP_REQUESTS).is_some();
        waited > MAX_CHEAP_WAIT || (waited > MAX_WAIT && is_expensive())
    }

    /// Returns the engine keys of the metadata that the task will probably read.
    pub(super) fn metadata_keys(&self) -> impl Iterator<Item = Bytes> {
        let of_scripts = self
            .requests
            .iter()
            .filter(|args| is_eval(args))
            .flat_map(|args| {
                let count = str::from_utf8(&args[2])
                    .ok()
                    .and_then(|text| text.parse().ok());
                args[3..].iter().take(count.unwrap_or(0))
            });
        let keys = self
            .commands()
            .flat_map(|command| command.keys())
            .chain(of_scripts);
        let watched = self
            .watched
            .iter()
            .flat_map(|watched| watched.keys().cloned());
        watched.chain(keys.map(|key| self.database.value_key(key)))
    }
}

fn is_eval(args: &[Bytes]) -> bool {
    Command::parse(args).is_ok_and(|command| command.name().starts_with("EVAL"))
}

/// The result of a task.
pub(super) struct Done {
    pub(super) reply: Reply,
    /// The time at which the task has read; `None` if it has failed.
    pub(super) at: Option<(Timestamp, StoreTime)>,
    /// True if the task has changed nothing, because it is too large for one transaction.
    pub(super) is_too_large: bool,
    /// See [`expiry::added_entries`].
    pub(super) added_entries: usize,
}

impl Done {
    fn failed(error: &commands::Error) -> Self {
        let commands::Error::Storage(cause) = error else {
            return Self {
                reply: error.to_reply(),
                at: None,
                added_entries: 0,
                is_too_large: false,
            };
        };
        let reply = match cause {
            Error::Unreachable { cause, .. } => Reply::error(format!(
                "CLUSTERDOWN the store does not answer ({cause}); nothing was changed"
            )),
            Error::Contended { .. } => Reply::error(
                "BUSY other clients keep writing the same keys; nothing was changed, try again",
            ),
            Error::Undetermined { cause, .. } => Reply::error(format!(
                "UNKNOWN outcome: the store stopped answering during the commit ({cause}); read the keys before you try again"
            )),
            Error::TooSlow => Reply::error(format!(
                "ERR the command reads from the store for more than {MAX_WAIT:?}; nothing was changed, ask for less at a time"
            )),
            _ => error.to_reply(),
        };
        Self {
            reply,
            at: None,
            added_entries: 0,
            is_too_large: matches!(
                cause,
                Error::TooManyKeys { .. } | Error::BatchTooLarge { .. } | Error::TooSlow
            ),
        }
    }
}

/// The reason why a transaction was given up: other transactions keep writing or locking one of its
/// keys. No task has taken effect.
pub(super) struct Conflict {
    pub(super) key: Bytes,
    /// The indexes of the tasks that use the key.
    pub(super) tasks: BTreeSet<usize>,
    /// Number of tasks that fitted into the transaction.
    pub(super) executed: usize,
}

impl Conflict {
    /// Returns the conflict for a locked `key` that was found while the task with the index
    /// `current` ran.
    fn of_lock(key: Bytes, tasks: &[(Arc<Task>, Duration)], current: usize) -> Self {
        let uses_key = |at: &usize| tasks[*at].0.metadata_keys().any(|metadata| metadata == key);
        let mut users: BTreeSet<_> = (current..tasks.len()).filter(uses_key).collect();
        // A script can read keys that it has not declared.
        if users.is_empty() {
            users.insert(current);
        }
        Self {
            key,
            tasks: users,
            executed: tasks.len(),
        }
    }
}

/// The effect of the tasks that fit into one transaction.
struct Attempt {
    results: Vec<Done>,
    changes: Changes,
    /// The keys that each task writes or locks.
    used_keys: Vec<Vec<Bytes>>,
}

/// Executes the first of `tasks`, and as many of the following ones as fit into one transaction.
/// Returns their results. Each task comes with the time for which it has waited. From the time
/// `retry_deadline` on, returns a conflict instead of repeating the transaction. With
/// `retry_deadline`, a lock that is older than [`MAX_LOCK_AGE`] is a conflict too.
pub(super) fn execute<'a>(
    server: &'a Server,
    tasks: &[(Arc<Task>, Duration)],
    thread: Thread,
    permit: &Permit<'a>,
    retry_deadline: Option<Instant>,
) -> Result<Vec<Done>, Conflict> {
    let prefetch = match thread {
        Thread::Spare => Prefetch::Few,
        Thread::Regular if tasks.iter().any(|(_, waited)| *waited > FULL_TIME) => {
            Prefetch::FewAtFirst
        }
        Thread::Regular => Prefetch::Many,
    };
    let admit_large = |deadline| server.large_reads.admit(permit, deadline);
    let mut used_keys: Vec<Vec<Bytes>> = Vec::new();
    let result = server.engine.transact(|view, conflict| {
        if let Some(key) = conflict
            && retry_deadline.is_some_and(|at| Instant::now() >= at)
        {
            let users = (0..used_keys.len()).filter(|&at| used_keys[at].contains(&key));
            let tasks: BTreeSet<_> = users.collect();
            if !tasks.is_empty() {
                let executed = used_keys.len();
                return Ok((
                    Err(Conflict {
                        key,
                        tasks,
                        executed,
                    }),
                    Changes::default(),
                ));
            }
        }
        let accepted = tasks
            .iter()
            .filter(|(task, waited)| !task.is_refused(*waited));
        let expected = accepted.flat_map(|(task, _)| task.metadata_keys());
        let view = &view.with_max_lock_age(retry_deadline.map_or(Duration::MAX, |_| MAX_LOCK_AGE));
        let reader = TransactionReader::new(view, expected, prefetch, &admit_large);
        Ok(match attempt(server, view, &reader, tasks)? {
            Ok(attempt) => {
                used_keys = attempt.used_keys;
                (Ok(attempt.results), attempt.changes)
            }
            Err(conflict) => (Err(conflict), Changes::default()),
        })
    });
    server.transactions.inc();
    result.unwrap_or_else(|error| {
        let is_unknown = matches!(error, commands::Error::Storage(Error::Undetermined { .. }));
        server.unknown_outcomes.inc_by(is_unknown.into());
        let count = match used_keys.len() {
            0 => tasks.len(),
            executed => executed,
        };
        Ok((0..count).map(|_| Done::failed(&error)).collect())
    })
}

/// Executes as many of `tasks` on `view` as fit into one transaction.
fn attempt(
    server: &Server,
    view: &View,
    reader: &TransactionReader<'_>,
    tasks: &[(Arc<Task>, Duration)],
) -> commands::Result<Result<Attempt, Conflict>> {
    server.attempts.inc();
    let mut transaction = Transaction {
        server,
        view,
        reader,
        overlay: Overlay::new(reader),
        changes: Changes::default(),
        bytes: 0,
        added_entries: 0,
        slow_time: Duration::ZERO,
    };
    let (mut results, mut used_keys) = (Vec::new(), Vec::new());
    for (task, waited) in tasks {
        let mut keys = Vec::new();
        let result = transaction.add(task, *waited, &mut keys);
        let has_timed_out = matches!(
            result,
            Err(commands::Error::Storage(
                Error::Unreachable { .. } | Error::Contended { .. }
            ))
        );
        results.push(match result {
            Ok(reply) => Done {
                reply,
                at: Some((view.timestamp(), transaction.now())),
                added_entries: std::mem::take(&mut transaction.added_entries),
                is_too_large: false,
            },
            Err(commands::Error::Storage(Error::KeyLocked { key })) => {
                return Ok(Err(Conflict::of_lock(key, tasks, used_keys.len())));
            }
            // The failed request also had the keys of the other tasks. Each of them would repeat
            // it, and time out too.
            Err(error) if has_timed_out && reader.has_prefetch_failed() => return Err(error),
            Err(error) => Done::failed(&error),
        });
        used_keys.push(keys);
        if has_timed_out || transaction.is_full() {
            break;
        }
    }
    Ok(Ok(Attempt {
        results,
        changes: transaction.changes,
        used_keys,
    }))
}

/// Returns the context for commands that read from `reader`.
pub(super) fn context<'a>(
    server: &'a Server,
    reader: &'a dyn Reader,
    now: StoreTime,
) -> Context<'a> {
    Context {
        reader,
        now,
        limits: server.limits,
        scripts: None,
        max_reply_bytes: server.max_reply_bytes,
        is_full: false,
        database: Database::default(),
        local: &server.local,
    }
}

struct Transaction<'a, 'view> {
    server: &'a Server,
    view: &'a View,
    reader: &'a TransactionReader<'view>,
    /// The data with the changes of the tasks so far.
    overlay: Overlay<'a>,
    changes: Changes,
    /// Size of the changes, locks and replies so far.
    bytes: usize,
    /// Time that the tasks that can be slow have taken so far.
    slow_time: Duration,
    /// The value of [`Done::added_entries`] for the last task.
    added_entries: usize,
}

impl Transaction<'_, '_> {
    fn now(&self) -> StoreTime {
        self.server.time_of(self.view)
    }

    fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES
            || self.slow_time >= FULL_TIME
            || self.reader.is_full()
            || self.changes.writes.len() + self.changes.locks.len() >= FULL_KEYS
    }

    /// Executes a task, and adds its changes. Appends the keys that it writes or locks to `keys`.
    /// After an error, the transaction is unchanged.
    fn add(
        &mut self,
        task: &Task,
        waited: Duration,
        keys: &mut Vec<Bytes>,
    ) -> commands::Result<Reply> {
        if task.is_refused(waited) {
            return Ok(commands::overload_refusal());
        }
        self.reader.start_task(MAX_WAIT.saturating_sub(waited));
        let result = SCRIPTS.with(|scripts| {
            let result = self.run(task, scripts);
            scripts.end_request();
            result
        });
        let locks = self.reader.take_metadata_keys();
        self.slow_time += self.reader.task_waited();
        let (reply, batch) = match result {
            // The task has spent most of its time waiting for others, so it may succeed later.
            Err(commands::Error::Storage(Error::TooSlow))
                if waited + self.reader.task_waited() > MAX_WAIT / 2 =>
            {
                return Ok(commands::overload_refusal());
            }
            result => result?,
        };
        // For FLUSHDB, this reads all keys.
        let began = Instant::now();
        let changes = Changes::of(&batch, &self.overlay);
        self.slow_time += began.elapsed();
        let changes = Changes { locks, ..changes? };
        if task.writes() {
            changes.check()?;
        }
        self.bytes +=
            batch.ops().iter().map(keyspace::op_bytes).sum::<usize>() + reply.memory_bytes();
        self.bytes += changes.locks.iter().map(Bytes::len).sum::<usize>();
        self.added_entries = expiry::added_entries(&batch);
        self.overlay.apply(batch.ops());
        keys.extend(changes.writes.keys().chain(&changes.locks).cloned());
        self.changes.writes.extend(changes.writes);
        self.changes.locks.extend(changes.locks);
        Ok(reply)
    }

    fn run(&mut self, task: &Task, scripts: &Interpreter) -> commands::Result<(Reply, Batch)> {
        if let Some(watched) = &task.watched
            && !self.are_unchanged(watched)?
        {
            return Ok((Reply::NullArray, Batch::new()));
        }
        if task.requests.iter().any(|args| is_eval(args)) {
            // Wait for the keys now, because the time limit of a script also counts waiting.
            task.metadata_keys()
                .take(FULL_KEYS)
                .try_for_each(|key| self.overlay.get(&key).map(drop))?;
        }
        let began = Instant::now();
        let result = self.run_commands(task, scripts, began);
        if task.can_be_slow() || self.reader.is_long_task() {
            self.slow_time += began.elapsed();
        }
        result
    }

    fn run_commands(
        &self,
        task: &Task,
        scripts: &Interpreter,
        began: Instant,
    ) -> commands::Result<(Reply, Batch)> {
        let (mut overlay, mut batch, mut database) =
            (Overlay::new(&self.overlay), Batch::new(), task.database);
        let (mut replies, mut size) = (Vec::new(), self.server.exec_size());
        for command in task.commands() {
            if let Err(refusal) = commands::check_exec_time(began.elapsed()) {
                return Ok((refusal, Batch::new()));
            }
            let context = Context {
                scripts: Some(scripts),
                database,
                ..context(self.server, &overlay, self.now())
            };
            let before = batch.len();
            let reply = match command.flow() {
                // The handler executes these commands after the commit.
                CommandKind::Connection => Reply::OK,
                _ => commands::execute(&command, &context, &mut batch)?,
            };
            database = command.database_after(&context);
            if task.watched.is_none() {
                return Ok((reply, batch));
            } else if let Err(refusal) = size.add(&reply, &batch.ops()[before..]) {
                return Ok((refusal, Batch::new()));
            }
            overlay.apply(&batch.ops()[before..]);
            replies.push(reply);
        }
        Ok((Reply::Array(replies), batch))
    }

    /// Returns true if none of the keys was written, or has expired, since its WATCH.
    fn are_unchanged(&self, watched: &Watched) -> commands::Result<bool> {
        let mut by_time = BTreeMap::<_, Vec<_>>::new();
        for (key, &(since, watched_at)) in watched {
            // This read also waits for the commits below the timestamp of this transaction, and
            // adds the key to its locks.
            let metadata = self.overlay.get(key)?;
            let expiry = metadata
                .as_ref()
                .and_then(|metadata| keyspace::expiry_in(key, metadata));
            let has_expired = |at| self.now().has_passed(at) && !watched_at.has_passed(at);
            // Garbage collection may have removed the record of an older deletion.
            let is_too_old = self
                .view
                .timestamp()
                .physical_ms()
                .saturating_sub(since.physical_ms())
                > GC_AGE.as_millis() as u64;
            if is_too_old
                || self.changes.writes.contains_key(key)
                || expiry.is_some_and(has_expired)
            {
                return Ok(false);
            }
            by_time
                .entry((metadata.is_none(), since))
                .or_default()
                .push((&key[..], ValueHash::of(metadata.as_ref())));
        }
        for ((are_absent, since), seen) in by_time {
            if self.reader.request()?.change_after(&seen, since)?.is_some() {
                for (key, _) in seen {
                    if !are_absent || !self.has_stayed_absent(key, watched[key])? {
                        return Ok(false);
                    }
                }
            }
        }
        Ok(true)
    }

    /// Returns true if an absent key was not written after `since`, except for the removal of a
    /// value that had already expired at that time.
    fn has_stayed_absent(
        &self,
        key: &[u8],
        (since, watched_at): (Timestamp, StoreTime),
    ) -> commands::Result<bool> {
        let absent = [(key, ValueHash::of(None))];
        let Some(changed) = self.reader.request()?.change_after(&absent, since)? else {
            return Ok(true);
        };
        let Some(before) = changed
            .previous()
            .filter(|_| changed <= self.view.timestamp())
        else {
            return Ok(false);
        };
        let metadata_at = |at| {
            self.reader.request()?;
            self.server.engine.view_at(at).get(key)
        };
        let metadata = metadata_at(since)?;
        let expiry = metadata
            .as_ref()
            .and_then(|metadata| keyspace::expiry_in(key, metadata));
        Ok(expiry.is_some_and(|at| watched_at.has_passed(at))
            && metadata_at(before)? == metadata
            && self
                .reader
                .request()?
                .change_after(&absent, changed)?
                .is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_with_many_keys_is_refused_earlier_than_a_cheap_task() {
        let exists = |keys| {
            let keys = std::iter::repeat_n("key".into(), keys);
            let args = ["EXISTS".into()].into_iter().chain(keys);
            Task::single(Database::default(), args.collect())
        };
        assert!(!exists(900).is_refused(MAX_WAIT));
        assert!(exists(900).is_refused(MAX_CHEAP_WAIT));
        assert!(!exists(2).is_refused(MAX_CHEAP_WAIT));
        assert!(exists(2).is_refused(2 * MAX_WAIT));
    }
}
