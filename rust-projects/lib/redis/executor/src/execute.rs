//! The function that turns a request into a reply and effects.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use commands::clock::StoreTime;
use commands::eviction::{LimitKind, Reserve};
use commands::keyspace::{self, EXPIRY_STEP_BYTES, Swept};
use commands::messages::Message;
use commands::{
    CommandKind, Context, Error, LocalState, OUT_OF_MEMORY, PINNED_MEMORY, RandomNumbers,
    RequestMemory, Result, Scripts, StagedChanges,
};
use resp::Reply;
use storage::{Batch, Op, Reader};

use crate::budget::Metered;
use crate::request::{Body, Call};
use crate::{Budget, Request, Watcher, reserve, watch};

/// Maximum number of keys that one [`Request::expire`] removes.
pub(crate) const EXPIRY_STEP_KEYS: usize = 128;

/// Below the memory limit, a write of at most this many changes and bytes cannot reach the ceiling.
const SMALL_WRITE_CHANGES: usize = 4096;
const SMALL_WRITE_BYTES: usize = 1 << 20;
/// Maximum number of changes of a request that counts as the removal of ranges and collections.
const BULK_REMOVAL_CHANGES: usize = 512;

/// If set, replaces [`View::now`] in the whole process, so that scenarios with TTLs get the same
/// replies from every backend. Release builds do not have it.
#[cfg(debug_assertions)]
pub static TEST_CLOCK: std::sync::OnceLock<fn() -> StoreTime> = std::sync::OnceLock::new();

/// If set, a command panics when it reads this engine key. Release builds do not have it.
#[cfg(debug_assertions)]
pub static TEST_PANIC_KEY: std::sync::OnceLock<&[u8]> = std::sync::OnceLock::new();

/// The state on which a request is executed.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The data, with the effects of all earlier requests. It must not change during the request.
    pub reader: &'a dyn Reader,
    /// The current time. Its steady time must not decrease from one request to the next.
    pub now: StoreTime,
    /// The state that this server keeps in memory for the data.
    pub local: &'a LocalState,
    /// The interpreter. Without it, scripts get an error reply.
    pub scripts: Option<&'a dyn Scripts>,
    /// The record of writes. Without it, every watched key counts as changed.
    pub watcher: Option<&'a dyn Watcher>,
    /// The random numbers of a request that may run again. Without them, it gets new ones.
    pub random_numbers: Option<&'a RandomNumbers>,
}

impl<'a> View<'a> {
    /// Creates a view without scripts and WATCH.
    pub fn new(reader: &'a dyn Reader, now: StoreTime, local: &'a LocalState) -> Self {
        Self {
            reader,
            now,
            local,
            scripts: None,
            watcher: None,
            random_numbers: None,
        }
    }
}

/// The changes and messages that a backend must commit before it replies, for one request or for
/// several.
#[derive(Debug, Default)]
pub struct Effects {
    /// The changes of the data.
    pub batch: Batch,
    /// The encoded [messages](commands::messages), for the subscribers of all servers.
    pub messages: Vec<u8>,
    /// False if `batch` may be committed on a full disk: each request only deletes, or takes an
    /// element out of a collection. A worker of a queue also writes a lock or an event then.
    pub needs_space: bool,
    /// Size of the keys and values in `batch`, and of the messages, in bytes.
    pub written_bytes: usize,
    /// Number of bytes read, as [`Budget::read_bytes`] counts them. Includes failed requests.
    pub read_bytes: usize,
    /// The steady time from which all expired keys that were read count as expired; 0 if there
    /// were none. The replies are only right if no later request runs at an earlier time.
    pub expired_from_ms: u64,
    /// Number of keys that expiry has removed.
    pub expired_keys: u64,
    /// Number of keys that eviction has removed.
    pub evicted_keys: u64,
    /// The limit that has caused the last step of eviction.
    pub eviction_cause: LimitKind,
    /// True if the last step of expiry or eviction has left work for another one.
    pub has_more: bool,
}

impl Effects {
    /// Removes all effects, and keeps the allocated memory.
    #[inline]
    pub fn clear(&mut self) {
        let Self {
            batch,
            needs_space,
            written_bytes,
            read_bytes,
            expired_from_ms,
            expired_keys,
            evicted_keys,
            eviction_cause: _,
            has_more,
            messages,
        } = self;
        batch.clear();
        messages.clear();
        *needs_space = false;
        *written_bytes = 0;
        *read_bytes = 0;
        *expired_from_ms = 0;
        *expired_keys = 0;
        *evicted_keys = 0;
        *has_more = false;
    }

    /// Accounts for the changes that `request` has added to the batch from the index `start` on,
    /// which have `written_bytes`, and moves its messages out of the batch.
    #[inline]
    fn finish_request(&mut self, request: &Request, start: usize, written_bytes: usize) {
        self.written_bytes += written_bytes;

        let takes_element = self.batch.frees_space();
        commands::messages::extract(&mut self.batch, start, &mut self.messages);
        let changes = &self.batch.ops()[start..];
        let grows = |op: &Op| matches!(op, Op::Put { key, .. } if !keyspace::is_garbage(key));
        self.needs_space |= changes.iter().any(grows) && !takes_element;

        if let Some(id) = request.noloop_id
            && !changes.is_empty()
        {
            let message = Message::own_changes(id, changes);
            self.messages.extend(message.encode());
        }
    }

    fn count_expired(&mut self, swept: Swept) -> Reply {
        self.expired_keys += swept.keys as u64;
        self.has_more = swept.has_more;
        Reply::OK
    }
}

/// Executes `request`: returns its reply, and adds its changes to `effects`. A client's mistake,
/// such as a wrong syntax, is a reply.
///
/// # Errors
/// The request exceeds `budget`, reading failed, the stored data has an unknown format, or a
/// command has panicked. No change is added. Send [`commands::Error::to_reply`], or execute the
/// request again.
#[inline]
pub fn execute(
    request: &Request,
    view: &View<'_>,
    budget: &Budget,
    effects: &mut Effects,
) -> Result<Reply> {
    #[cfg(debug_assertions)]
    let view = &View {
        now: TEST_CLOCK.get().map_or(view.now, |clock| clock()),
        ..*view
    };

    let memory = RequestMemory::new(view.local.memory());
    let reader = Metered::new(view.reader, view.now, budget, &memory);
    let user = match &request.user {
        None => None,
        Some(user) => match user.current(view.reader)? {
            None => return Ok(commands::acl::revoked()),
            current => current,
        },
    };
    let context = Context {
        reader: &reader,
        now: view.now,
        limits: budget.limits,
        scripts: view.scripts,
        max_reply_bytes: budget.reply_bytes,
        memory: Some(&memory),
        is_full: request.writes() && view.local.is_full(),
        touches_keys: request.touches_keys,
        database: request.database,
        user: user.as_deref(),
        local: view.local,
        random_numbers: view.random_numbers,
    };
    if let Some(scripts) = view.scripts {
        scripts.begin_request(budget.scripts);
    }

    let start = effects.batch.len();
    let earlier_messages = effects.messages.len();
    let result = catch_panic(|| {
        let reply = if context.is_full && view.local.reserve() != Reserve::Spent {
            run_on_reserve(request, &context, view.watcher, budget, effects)?
        } else {
            run(&request.body, &context, view.watcher, budget, effects)?
        };

        if effects.batch.len() > start {
            let written_bytes = size(&effects.batch.ops()[start..]);
            // A single command checks the size of its reply itself, before it builds the reply.
            budget.check_size(0, written_bytes)?;
            memory.check_with(budget.write_copies * written_bytes)?;

            if view.local.memory().is_pinned()
                && keeps_versions(request, &effects.batch.ops()[start..])
            {
                effects.batch.truncate(start);
                return Ok(Reply::error(PINNED_MEMORY));
            }
            if exceeds_ceiling(request, view, &effects.batch, start, written_bytes)? {
                effects.batch.truncate(start);
                return Ok(Reply::error(OUT_OF_MEMORY));
            }
            effects.finish_request(request, start, written_bytes);
        }
        Ok(reply)
    });

    // The mark is about this request, and the batch can hold several.
    effects.batch.set_frees_space(false);
    effects.read_bytes += reader.meter.read_bytes();
    let expired_from_ms = reader.expired_from_ms.load(Relaxed);
    effects.expired_from_ms = effects.expired_from_ms.max(expired_from_ms);

    result.map_err(|error| {
        effects.batch.truncate(start);
        effects.messages.truncate(earlier_messages);
        reader.meter.explain(error, request)
    })
}

/// Turns a panic of `commands` into an error. Otherwise a client that retries its request would
/// stop one node after another.
///
/// This is safe because commands only collect their changes in a batch, and a script's interpreter
/// is dropped during the unwinding.
#[inline(always)]
fn catch_panic(commands: impl FnOnce() -> Result<Reply>) -> Result<Reply> {
    catch_unwind(AssertUnwindSafe(commands)).unwrap_or_else(|_| Err(Error::Panicked))
}

/// Returns true if a client's write changes keys one by one, so that an open snapshot would keep a
/// version of each. The removal of a range or of a large collection needs next to no memory.
#[cold]
fn keeps_versions(request: &Request, changes: &[Op]) -> bool {
    let is_bulk = |op: &Op| match op {
        Op::Put { key, .. } => keyspace::is_garbage(key),
        Op::Delete { .. } => false,
        Op::DeleteRange { .. } => true,
    };
    let is_removal = changes.len() <= BULK_REMOVAL_CHANGES && changes.iter().any(is_bulk);
    request.writes() && !request.calls().is_empty() && !is_removal
}

/// Returns true if a client's request must be rejected, because it takes the data beyond the
/// ceiling that even exempt commands have. Its changes have `written_bytes`, and begin at the index
/// `start` of `batch`.
#[inline]
fn exceeds_ceiling(
    request: &Request,
    view: &View<'_>,
    batch: &Batch,
    start: usize,
    written_bytes: usize,
) -> Result<bool> {
    let changes = &batch.ops()[start..];
    let is_small = changes.len() <= SMALL_WRITE_CHANGES && written_bytes <= SMALL_WRITE_BYTES;
    if (is_small && !view.local.is_full()) || request.calls().is_empty() {
        return Ok(false);
    }

    let growth = view.local.growth_beyond_ceiling(view.reader, changes)?;
    let is_exhausted = view.local.is_exhausted();
    Ok(growth
        .is_some_and(|growth| !reserve::may_pass_ceiling(request, batch, growth, is_exhausted)))
}

/// Executes the first of `requests` and some of the following ones, and discards the results. The
/// data that they need is then in the caches, up to 16 MiB. The data may change meanwhile, so a
/// backend can wait for its disk here without holding a lock.
pub fn warm_up(requests: &[Request], view: &View<'_>, budget: &Budget) {
    const MAX_BYTES: usize = 16 << 20;
    const MAX_SCRIPT_TIME: Duration = Duration::from_secs(1);

    let scripts = crate::Interpreter::new(budget.clock);
    let view = View {
        scripts: Some(&scripts),
        watcher: Some(&watch::Unchanged),
        ..*view
    };
    let mut budget = Budget {
        reply_bytes: MAX_BYTES,
        read_bytes: MAX_BYTES,
        ..*budget
    };
    budget.scripts.time = budget.scripts.time.min(MAX_SCRIPT_TIME);
    budget.scripts.memory_bytes = budget.scripts.memory_bytes.min(MAX_BYTES);

    commands::lookups::uncounted(|| {
        for request in requests {
            let mut effects = Effects::default();
            if execute(request, &view, &budget, &mut effects).is_err() {
                break;
            }
            budget.read_bytes = budget.read_bytes.saturating_sub(effects.read_bytes);
        }
    });
}

/// Runs a request slightly above the memory limit, where only workers may add data, from their
/// [`reserve`].
#[cold]
fn run_on_reserve(
    request: &Request,
    context: &Context<'_>,
    watcher: Option<&dyn Watcher>,
    budget: &Budget,
    effects: &mut Effects,
) -> Result<Reply> {
    let body = &request.body;
    if matches!(body, Body::Command(_) | Body::Transaction(..)) {
        let unlimited = Context {
            is_full: false,
            ..*context
        };
        let start = effects.batch.len();
        let reply = run(body, &unlimited, watcher, budget, effects)?;

        if reserve::may_use_reserve(
            request,
            &reply,
            &effects.batch,
            start,
            context.local.reserve(),
        ) {
            return Ok(reply);
        }
        effects.batch.truncate(start);
    }

    run(body, context, watcher, budget, effects)
}

#[inline(always)]
fn run(
    body: &Body,
    context: &Context<'_>,
    watcher: Option<&dyn Watcher>,
    budget: &Budget,
    effects: &mut Effects,
) -> Result<Reply> {
    let Context { reader, now, .. } = *context;
    let batch = &mut effects.batch;
    let start = batch.len();

    match body {
        Body::Command(call) => {
            let reply = commands::execute(&call.command(), context, batch)?;
            if call.command().kind() == CommandKind::Script {
                budget.check_size(reply.memory_bytes(), 0)?;
            }
            Ok(reply)
        }
        Body::Transaction(_, watches) if watch::any_changed(watches, context, watcher)? => {
            Ok(Reply::NullArray)
        }
        Body::Transaction(calls, _) => run_transaction(calls, context, budget, batch),
        Body::Blocking(call, stage) => stage.run(call, context, batch),
        Body::Watch(keys) => watch::start(keys, context, watcher),
        // Expired keys are invisible, so their removal can wait.
        Body::Expire if context.local.memory().is_pinned() => {
            effects.has_more = keyspace::reclaim(reader, batch)?;
            Ok(Reply::OK)
        }
        Body::Expire => {
            let mut swept =
                keyspace::expire_due(reader, now, EXPIRY_STEP_KEYS, EXPIRY_STEP_BYTES, batch)?;
            context.notify_expired(batch, start);
            swept.has_more |= keyspace::reclaim(reader, batch)?;
            Ok(effects.count_expired(swept))
        }
        Body::ExpireEntries(entries) => {
            let swept = keyspace::expire_entries(reader, now, entries.iter(), batch)?;
            context.notify_expired(batch, start);
            Ok(effects.count_expired(swept))
        }
        Body::Reclaim => keyspace::reclaim(reader, batch).map(Reply::Boolean),
        Body::Evict => {
            let eviction = context.local.plan_eviction(reader, now)?;
            effects.evicted_keys += eviction.apply(reader, batch)?;
            effects.eviction_cause = eviction.cause;
            context.notify_evicted(batch, start);
            effects.has_more = eviction.is_full && !eviction.victims.is_empty();
            Ok(Reply::OK)
        }
    }
}

/// Executes `calls` in order; each one sees the changes of the earlier ones.
fn run_transaction(
    calls: &[Call],
    context: &Context<'_>,
    budget: &Budget,
    batch: &mut Batch,
) -> Result<Reply> {
    if context.is_full && calls.iter().any(|call| call.command().adds_data()) {
        return Ok(Reply::error(format!(
            "EXECABORT Transaction discarded because of: {OUT_OF_MEMORY}"
        )));
    }

    // The permissions may have changed since the commands were queued.
    if let Some(user) = context.user
        && let Err(Reply::Error(reason)) = calls
            .iter()
            .try_for_each(|call| user.check(&call.command()))
    {
        return Ok(Reply::error(format!(
            "EXECABORT Transaction discarded because of: {reason}"
        )));
    }

    let mut changes = StagedChanges::new(context.reader);
    let mut command_batch = Batch::new();
    let mut database = context.database;
    let mut replies = Vec::with_capacity(calls.len());
    let mut reply_bytes = 0;
    let began = (budget.clock)();

    for command in calls.iter().map(Call::command) {
        budget.check_transaction_time(began)?;
        let context = Context {
            reader: changes.reader(),
            database,
            ..*context
        };
        let reply = match command.kind() {
            // The client's connection executes these after the commit, and replaces the reply.
            CommandKind::Connection => Reply::OK,
            _ => commands::execute(&command, &context, &mut command_batch)?,
        };
        database = command.database_after(&reply, &context);
        context.check_memory()?;

        changes.take(&mut command_batch);
        reply_bytes += reply.memory_bytes();
        budget.check_size(reply_bytes, changes.bytes())?;
        replies.push(reply);
    }

    changes.append_to(batch);
    Ok(Reply::Array(replies))
}

#[inline]
fn size(changes: &[Op]) -> usize {
    changes.iter().map(keyspace::op_bytes).sum()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use commands::Database;
    use storage::pool::{Ceilings, Part};
    use storage::{Engine, MemoryEngine};

    use super::*;

    #[test]
    fn pinned_index_admits_only_bulk_removals() {
        let (engine, local) = (MemoryEngine::new(), LocalState::default());
        let submit = |request: &Request| {
            let view = View::new(&engine, StoreTime::at(1), &local);
            let mut effects = Effects::default();
            let reply = execute(request, &view, &Budget::default(), &mut effects).unwrap();
            engine.write(&effects.batch).unwrap();
            reply
        };
        let run = |line: &str| {
            let args = line.split(' ').map(|word| Bytes::from(word.to_owned()));
            submit(&Request::command(Database::default(), args.collect()).unwrap())
        };

        let members = Vec::from_iter((0..1000).map(|number| format!("member-{number}")));
        run(&format!("SADD large {}", members.join(" ")));
        run("SET small 1");

        let memory = local.memory();
        memory.set_ceilings(Ceilings {
            total: 200 << 20,
            resident: 160 << 20,
        });
        let index = memory.reserve(Part::Index);
        index.resize(195 << 20);
        assert_eq!(run("SREM large member-0"), Reply::Integer(1));

        memory.set_old_snapshot(true);
        for refused in ["SREM large member-1", "DEL small", "SET small 2"] {
            assert_eq!(run(refused), Reply::error(PINNED_MEMORY), "{refused}");
        }
        assert_eq!(run("SCARD large"), Reply::Integer(999));
        assert_eq!(run("GET small"), Reply::bulk("1"));
        assert_eq!(run("DEL large"), Reply::Integer(1));
        assert_eq!(run("FLUSHALL"), Reply::OK);
    }
}
