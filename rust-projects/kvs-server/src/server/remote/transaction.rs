//! Executes the requests of several clients in one transaction.
//!
//! A transaction that writes also locks the keys that it has only read. Under snapshot isolation
//! alone, two transactions could each miss the write of the other one.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{CommandKind, Database, Overlay};
use executor::Error::Storage;
use executor::{Body, Budget, Effects, Interpreter, Request, Result, Version, Watch, Watcher};
use resp::Reply;
use resp_server::Refusal;
use storage::{Batch, Error, Op, Reader};
use storage_tikv::{CachedView, Changes, Timestamp, ValueHash, View, WaitLimits};

use super::reader::TransactionReader;
use super::{GC_AGE, SHORT_WAITS, Store, relay};

/// Number of keys at which a transaction takes no further request.
pub(super) const FULL_KEYS: usize = 1024;
/// Size of the changes and locks, in bytes, at which a transaction takes no further request.
pub(super) const FULL_BYTES: usize = 1 << 20;
/// Once scripts and other slow requests have run this long, a transaction takes no further request.
/// The others mostly wait for the cluster, and smaller transactions would make it even slower.
const FULL_TIME: Duration = Duration::from_millis(300);
/// On a slow cluster, [`FULL_TIME`] is extended to this many round trips. Otherwise each script
/// would need a commit of its own just when commits are most expensive.
const FULL_ROUND_TRIPS: u32 = 128;
/// Time for which the jobs of [`Lane::Contended`] wait for a lock. Under contention, they make more
/// progress together than in many small transactions.
const CONTENDED_WAIT: Duration = Duration::from_secs(2);
/// Number of times that a script may run on guesses, and the time of each run. Each run can go one
/// step further in a chain of keys that name each other.
const GUESSING_RUNS: usize = 4;
const GUESSING_TIME: Duration = Duration::from_secs(1);

thread_local! {
    static SCRIPTS: OnceCell<Interpreter> = const { OnceCell::new() };
}

/// Keeps the jobs that have met an obstacle apart, so that they do not delay the others.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Lane {
    #[default]
    Normal,
    /// Another transaction has kept one of the job's keys locked.
    Contended,
    /// A region that the job needs has failed.
    Stalled,
}

impl Lane {
    fn wait_limits(self) -> WaitLimits {
        match self {
            Self::Normal => SHORT_WAITS,
            Self::Contended => WaitLimits {
                lock: CONTENDED_WAIT,
                ..SHORT_WAITS
            },
            // Unless the region is known to be down, it may just be slow.
            Self::Stalled => WaitLimits {
                region: Duration::MAX,
                ..SHORT_WAITS
            },
        }
    }
}

/// The result of a job, which is a list of requests.
pub(super) enum JobOutcome {
    /// The replies to the first requests; at least one.
    Replies(Vec<Reply>),
    /// Such replies, which must wait until the messages of their requests are delivered.
    Published(Vec<Reply>, relay::Delivery),
    /// The job had no effect, because a key is locked ([`Error::KeyLocked`]) or a region is down
    /// ([`Error::RangeUnavailable`]). The caller retries it in another [`Lane`].
    Blocked(Error),
    /// Nothing was done: the first request empties these databases, which have too many keys for
    /// one transaction.
    Flush(Vec<Database>),
}

/// Runs one transaction for as many of `jobs` as fit. Returns the outcomes by the indexes of their
/// jobs; at least one. The other jobs had no effect.
pub(super) fn run(store: &Store, jobs: &[&[Request]], lane: Lane) -> BTreeMap<usize, JobOutcome> {
    let requests = jobs.iter().copied().flatten();
    let writing = requests.filter(|request| request.writes());
    let expected = Vec::from_iter(writing.flat_map(Request::keys).take(FULL_KEYS));

    let mut last_attempt = Attempt::default();
    let engine = store.engine.with_wait_limits(lane.wait_limits());
    let result = engine.transact(&expected, |view| {
        // Free the replies of the previous attempt first.
        last_attempt = Attempt::default();
        last_attempt = attempt(store, view, jobs)?;
        let written = Vec::from_iter(last_attempt.changes.writes.keys().cloned());
        Ok((written, std::mem::take(&mut last_attempt.changes)))
    });

    store.transactions.inc();
    let error = match result {
        Ok(written) => {
            store.expired_keys.inc_by(last_attempt.expired_keys);
            store.clients.waiters().wake_keys(&written);
            return last_attempt.publish(&store.relay);
        }
        Err(Storage(obstacle)) if is_obstacle(&obstacle) => {
            return last_attempt.blocked_by(&obstacle, jobs, 0).outcomes;
        }
        Err(error) => error,
    };

    let is_unknown = matches!(error, Storage(Error::Undetermined { .. }));
    store.unknown_outcomes.inc_by(is_unknown.into());
    let reply = error_reply(&error);
    if !is_unknown {
        let fail = |job: &&[Request]| JobOutcome::Replies(vec![reply.clone(); job.len()]);
        return jobs.iter().map(fail).enumerate().collect();
    }

    // Only the requests that were part of the commit have an unknown outcome.
    for outcome in last_attempt.outcomes.values_mut() {
        if let JobOutcome::Replies(replies) = outcome {
            replies.fill(reply.clone());
        }
    }
    last_attempt.outcomes
}

/// Returns true for an error that concerns only some keys, and may soon go away.
pub(super) fn is_obstacle(error: &Error) -> bool {
    matches!(
        error,
        Error::KeyLocked { .. } | Error::RangeUnavailable { .. }
    )
}

/// Returns true if `obstacle` concerns `key`.
pub(super) fn blocks(obstacle: &Error, key: &[u8]) -> bool {
    match obstacle {
        Error::KeyLocked { key: locked } => locked == key,
        Error::RangeUnavailable { range, .. } => range.contains(key),
        _ => false,
    }
}

pub(super) fn error_reply(error: &executor::Error) -> Reply {
    match error {
        Storage(Error::Unreachable { cause, .. } | Error::RangeUnavailable { cause, .. }) => {
            Refusal::Unavailable(format!("the store does not answer ({cause})")).to_reply()
        }
        Storage(Error::Undetermined { cause, .. }) => {
            Refusal::Unknown(format!("the store failed during the commit ({cause})")).to_reply()
        }
        Storage(Error::Contended { .. } | Error::KeyLocked { .. }) => Reply::error(
            "BUSY other clients keep writing the same keys; nothing was done, try again later",
        ),
        _ => error.to_reply(),
    }
}

/// The effects of the jobs at one timestamp.
#[derive(Default)]
struct Attempt {
    outcomes: BTreeMap<usize, JobOutcome>,
    changes: Changes,
    /// For each request: its job, and the keys that it writes or locks.
    used_keys: Vec<(usize, Vec<Bytes>)>,
    expired_keys: u64,
    /// The encoded messages of each job that publishes some.
    messages: BTreeMap<usize, Vec<u8>>,
}

impl Attempt {
    /// Returns an attempt that changes nothing, and gives up the jobs whose keys `obstacle` blocks.
    /// If none is known, gives up the job `suspect`: scans and scripts read undeclared keys.
    fn blocked_by(&self, obstacle: &Error, jobs: &[&[Request]], suspect: usize) -> Self {
        let mut blocked = BTreeSet::new();
        for (job, requests) in jobs.iter().enumerate() {
            let mut declared = requests.iter().flat_map(Request::keys);
            if declared.any(|key| blocks(obstacle, &key)) {
                blocked.insert(job);
            }
        }
        for (job, keys) in &self.used_keys {
            if keys.iter().any(|key| blocks(obstacle, key)) {
                blocked.insert(*job);
            }
        }
        if blocked.is_empty() {
            blocked.insert(suspect);
        }

        let give_up = |job| (job, JobOutcome::Blocked(obstacle.clone()));
        Self {
            outcomes: blocked.into_iter().map(give_up).collect(),
            ..Self::default()
        }
    }

    /// Passes on the messages of a committed attempt, and returns its outcomes.
    fn publish(mut self, relay: &relay::Relay) -> BTreeMap<usize, JobOutcome> {
        for (job, messages) in self.messages {
            let delivery = relay.send(messages);
            if let Some(JobOutcome::Replies(replies)) = self.outcomes.get_mut(&job) {
                let published = JobOutcome::Published(std::mem::take(replies), delivery);
                self.outcomes.insert(job, published);
            }
        }
        self.outcomes
    }
}

/// Executes as many of `jobs` as fit into one transaction on `view`. Commits nothing.
fn attempt(store: &Store, view: &View, jobs: &[&[Request]]) -> Result<Attempt> {
    store.attempts.inc();
    let events = store.clients.settings().keyspace_events();
    store.local.set_keyspace_events(events);

    let keys_of = |job: usize| jobs[job].iter().flat_map(Request::keys);
    let declared = (0..jobs.len()).flat_map(keys_of);
    let reader = &TransactionReader::new(view, declared, store.timeout, &store.reads);
    let mut transaction = Transaction {
        store,
        view,
        reader,
        overlay: Overlay::new(reader),
        attempt: Attempt::default(),
        written_bytes: 0,
        read_bytes: 0,
        slow_time: Duration::ZERO,
    };

    for (job, requests) in jobs.iter().enumerate() {
        match transaction.add_job(job, requests) {
            Err(Storage(obstacle)) if is_obstacle(&obstacle) => {
                return Ok(transaction.attempt.blocked_by(&obstacle, jobs, job));
            }
            outcome => transaction.attempt.outcomes.insert(job, outcome?),
        };
        if transaction.is_full() {
            break;
        }
    }
    Ok(transaction.attempt)
}

struct Transaction<'a, 'view> {
    store: &'a Store,
    view: &'a View,
    reader: &'a TransactionReader<'view>,
    /// The data with the changes of the requests so far.
    overlay: Overlay<'a>,
    attempt: Attempt,
    /// Size of the changes and locks.
    written_bytes: usize,
    /// Size of the records that were read, and of the replies.
    read_bytes: usize,
    slow_time: Duration,
}

impl Transaction<'_, '_> {
    fn is_full(&self) -> bool {
        // Other servers wait for our locks, and need their turn well within the timeout.
        let extended_time =
            (FULL_ROUND_TRIPS * self.reader.round_trip()).min(self.store.timeout / 16);

        let Changes { writes, locks } = &self.attempt.changes;
        self.written_bytes >= FULL_BYTES
            || self.read_bytes >= 2 * CachedView::MAX_BYTES
            || self.slow_time >= FULL_TIME.max(extended_time)
            || writes.len() + locks.len() >= FULL_KEYS
    }

    fn add_job(&mut self, job: usize, requests: &[Request]) -> Result<JobOutcome> {
        let mut replies = Vec::new();
        for request in requests {
            let mut effects = Effects::default();
            match self.add(job, request, &mut effects) {
                Ok(reply) => replies.push(reply),
                Err(Storage(error))
                    if is_obstacle(&error) || matches!(error, Error::Unreachable { .. }) =>
                {
                    return Err(Storage(error));
                }
                Err(Storage(Error::TooManyKeys { .. } | Error::BatchTooLarge { .. }))
                    if request.is_single_command()
                        && !emptied_databases(&effects.batch).is_empty() =>
                {
                    if replies.is_empty() {
                        return Ok(JobOutcome::Flush(emptied_databases(&effects.batch)));
                    }
                    break;
                }
                Err(error) => replies.push(error_reply(&error)),
            }
            if self.is_full() {
                break;
            }
        }
        Ok(JobOutcome::Replies(replies))
    }

    /// Executes a request, and adds its `effects`. After an error, nothing is added.
    fn add(&mut self, job: usize, request: &Request, effects: &mut Effects) -> Result<Reply> {
        let reply = self.execute(request, effects);
        let locks = self.reader.take_metadata_keys();
        self.read_bytes += effects.read_bytes + reply.as_ref().map_or(0, Reply::memory_bytes);
        if reply.is_err() || !request.writes() {
            return reply;
        }

        let changes = Changes {
            locks,
            ..Changes::of(&effects.batch, &self.overlay)?
        };
        changes.check()?;
        if effects.messages.len() > relay::MAX_REQUEST_BYTES {
            return Err(executor::Error::OverBudget(format!(
                "the request would publish more than {} bytes; nothing was done",
                relay::MAX_REQUEST_BYTES
            )));
        }

        if !effects.messages.is_empty() {
            let messages = self.attempt.messages.entry(job).or_default();
            messages.append(&mut effects.messages);
        }
        self.written_bytes +=
            effects.written_bytes + changes.locks.iter().map(Bytes::len).sum::<usize>();
        self.overlay.apply(effects.batch.ops());
        let keys = changes.writes.keys().chain(&changes.locks);
        self.attempt.used_keys.push((job, keys.cloned().collect()));
        self.attempt.changes.writes.extend(changes.writes);
        self.attempt.changes.locks.extend(changes.locks);
        self.attempt.expired_keys += effects.expired_keys;
        reply
    }

    fn execute(&mut self, request: &Request, effects: &mut Effects) -> Result<Reply> {
        if !request.is_single_command() {
            // Wait for the keys now, because the time limits of scripts and EXEC also count
            // waiting.
            for key in request.keys().take(FULL_KEYS) {
                self.reader.fetch(&key)?;
            }
        }

        let began = Instant::now();
        let budget = Budget {
            scripts: self.store.clients.settings().script_limits(),
            ..self.store.budget
        };
        let reply = match request.body() {
            Body::Command(call) if call.command().kind() == CommandKind::Script => {
                self.execute_script(request, &budget, effects)
            }
            _ => self.execute_once(request, &budget, effects),
        };

        if request.can_be_slow() {
            self.slow_time += began.elapsed();
        }
        reply
    }

    /// Runs a script on the guess that its undeclared keys do not exist. If one of them does, runs
    /// it again, now with all keys that it has asked for. The last run does not guess.
    fn execute_script(
        &mut self,
        request: &Request,
        budget: &Budget,
        effects: &mut Effects,
    ) -> Result<Reply> {
        // A wrong guess can lead a script into an endless loop.
        let mut short_budget = *budget;
        short_budget.scripts.time = budget.scripts.time.min(GUESSING_TIME);

        for _ in 0..GUESSING_RUNS {
            let run = || self.execute_once(request, &short_budget, effects);
            let (reply, were_right) = self.reader.guessing(run);
            let has_timed_out = matches!(reply, Err(executor::Error::Timeout(_)));
            if matches!(were_right, Ok(true)) && !has_timed_out {
                return reply;
            }

            // The overlay may have counted keys that were only guessed.
            let overlay = std::mem::replace(&mut self.overlay, Overlay::new(self.reader));
            self.overlay = Overlay::with_changes(self.reader, overlay.into_changes());
            self.reader.take_metadata_keys();
            effects.clear();

            if matches!(reply, Err(executor::Error::ScriptKilled)) {
                return reply;
            }
            were_right?;
            if has_timed_out {
                break;
            }
        }
        self.execute_once(request, budget, effects)
    }

    fn execute_once(
        &self,
        request: &Request,
        budget: &Budget,
        effects: &mut Effects,
    ) -> Result<Reply> {
        let store = self.store;
        SCRIPTS.with(|scripts| {
            let scripts = scripts.get_or_init(|| {
                Interpreter::new(budget.clock).listed_in(store.running_scripts.clone())
            });
            let view = executor::View {
                scripts: Some(scripts),
                watcher: Some(self),
                ..executor::View::new(&self.overlay, store.time_of(self.view), &store.local)
            };
            executor::execute(request, &view, budget, effects)
        })
    }

    /// Returns true if a key that has no record was not written after `since`, except for the
    /// deletion of the record that it had then.
    fn was_at_most_deleted(&self, key: &[u8], since: Timestamp) -> Result<bool> {
        let absent = [(key, ValueHash::of(None))];
        let Some(changed) = self.view.change_after(&absent, since)? else {
            return Ok(true);
        };
        let Some(before) = changed
            .previous()
            .filter(|_| changed <= self.view.timestamp())
        else {
            return Ok(false);
        };

        let record_at = |at| self.store.engine.view_at(at).get(key);
        let record = record_at(since)?;
        Ok(record.is_some()
            && record_at(before)? == record
            && self.view.change_after(&absent, changed)?.is_none())
    }
}

/// The cluster's versions are the record of writes, so the writes of other servers count too.
impl Watcher for Transaction<'_, '_> {
    fn watch(&self, _keys: &[Bytes]) -> Version {
        Version {
            epoch: 0,
            position: self.view.timestamp().0,
        }
    }

    fn any_written(&self, watches: &[Watch]) -> Result<bool> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for Watch { key, since, .. } in watches {
            let since = Timestamp(since.position);
            let age_ms = self
                .view
                .timestamp()
                .physical_ms()
                .saturating_sub(since.physical_ms());
            // After `GC_AGE`, the record of a deletion may be gone.
            if Duration::from_millis(age_ms) > GC_AGE
                || self.attempt.changes.writes.contains_key(key)
            {
                return Ok(true);
            }

            let record = self.overlay.get(key)?;
            let group = groups.entry((record.is_none(), since)).or_default();
            group.push((&key[..], ValueHash::of(record.as_ref())));
        }

        for ((are_absent, since), seen) in groups {
            if self.view.change_after(&seen, since)?.is_some() {
                for (key, _) in seen {
                    if !are_absent || !self.was_at_most_deleted(key, since)? {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }
}

/// Returns the databases whose keys `batch` deletes with a range.
fn emptied_databases(batch: &Batch) -> Vec<Database> {
    let is_emptied = |database: &Database| {
        let first = database.value_key(b"");
        batch
            .ops()
            .iter()
            .any(|op| matches!(op, Op::DeleteRange { range } if range.contains(&first)))
    };
    Database::all().filter(is_emptied).collect()
}
