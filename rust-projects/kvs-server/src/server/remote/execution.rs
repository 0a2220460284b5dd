//! Executes the requests of one transaction at one timestamp, speculatively.
//!
//! A read that waited for the cluster would delay all later requests. So a *pass* runs all requests
//! on the [reader's guesses](super::reader), and one batch read then verifies them. The requests
//! before the first wrong guess are final. The others run again in the next pass, now with the
//! values that they have asked for. Calvin calls such a pass a *reconnaissance query* (Thomson et
//! al., SIGMOD 2012, section 3.2.1).
//!
//! ```text
//!   pass 1   A  B  C  D      a guess of B is wrong: A is final
//!   pass 2      B  C  D      a guess of D is wrong: B and C are final
//!   pass 3            D
//! ```
//!
//! A request sees nothing of this. It gets the same random numbers in each pass, and the reader
//! interrupts a pass in which a wrong guess may have led a script into an endless loop.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{Database, Overlay, RandomNumbers, remote};
use executor::Error::{ScriptKilled, Storage, Timeout};
use executor::{Budget, Effects, Interpreter, Request, Result, Version, Watch, Watcher};
use resp::Reply;
use storage::{Batch, Error, Op, Reader};
use storage_tikv::{CachedView, Changes, MAX_BATCH_KEYS, Timestamp, ValueHash, View};

use super::reader::{Guessing, TransactionReader};
use super::transaction::{
    Attempt, FULL_BYTES, FULL_KEYS, JobOutcome, Pipeline, blocks, error_reply, is_obstacle,
};
use super::{GC_AGE, Store, relay};

/// Once scripts and other slow requests have run this long, a transaction takes no further request.
/// The others mostly wait for the cluster, and smaller transactions would make it even slower.
const FULL_TIME: Duration = Duration::from_millis(300);
/// On a slow cluster, [`FULL_TIME`] is extended to this many round trips. Otherwise each script
/// would need a commit of its own just when commits are most expensive.
const FULL_ROUND_TRIPS: u32 = 128;
/// Number of passes that may guess. Each goes one step further in a chain of keys that name each
/// other. A last pass fetches each key when it is read.
const GUESSING_PASSES: usize = 4;
/// Number of interrupted passes that do not count as [`GUESSING_PASSES`].
const INTERRUPTED_PASSES: usize = 8;
/// Time for which a script may run on guesses. A wrong one can lead it into an endless loop that
/// reads nothing, which the reader cannot interrupt.
const GUESSING_TIME: Duration = Duration::from_secs(1);
/// The same in a transaction that reads thousands of keys, and would need a round trip for each.
const LONG_GUESSING_TIME: Duration = Duration::from_secs(10);

thread_local! {
    static SCRIPTS: OnceCell<Interpreter> = const { OnceCell::new() };
}

/// The place of a request in a transaction.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    job: usize,
    request: usize,
}

/// Executes as many of `jobs` as fit into one transaction on `view`. Commits nothing. `killed` has
/// the requests that SCRIPT KILL has stopped, which must not run again.
pub(super) fn execute(
    store: &Store,
    view: &View,
    jobs: &[Pipeline<'_>],
    killed: &mut BTreeSet<Position>,
) -> Result<Attempt> {
    store.metrics.attempts.inc();
    let settings = store.clients.settings().data();
    let budget = settings.apply(&store.local, store.budget);

    let requests = jobs.iter().flat_map(|job| job.requests);
    let declared = requests.flat_map(|request| request.script_keys().chain(request.keys()));
    let reader = &TransactionReader::new(store, view, declared);
    let mut transaction = Transaction {
        store,
        view,
        budget,
        jobs,
        killed,
        reader,
        steps: Vec::new(),
        overlay: Overlay::new(reader),
        totals: Totals::default(),
    };

    match transaction.run_passes() {
        Ok(()) => {
            transaction.relocate_one_collection();
            Ok(transaction.into_attempt())
        }
        Err(Failure { job, error }) if is_obstacle(&error) => {
            Ok(transaction.into_attempt().blocked_by(&error, jobs, job))
        }
        Err(Failure { error, .. }) => Err(error.into()),
    }
}

/// An error that ends the whole attempt, and the job that has met it.
struct Failure {
    job: usize,
    error: Error,
}

/// The run of one request.
struct Step {
    position: Position,
    outcome: Outcome,
    /// In a final step, has no changes and no messages unless the request has succeeded.
    effects: Effects,
    changes: Changes,
    slow_time: Duration,
}

enum Outcome {
    Reply(Reply),
    /// See [`JobOutcome::Flush`]. The job's later requests must wait for it.
    Flush(Vec<Database>),
    /// The cluster is unreachable, or has blocked a key.
    Failed(Error),
    /// The reader needs its guesses verified before the request can go on.
    Interrupted,
    /// A script has used up [`GUESSING_TIME`].
    TooSlowToGuess,
}

/// The sum of all steps.
#[derive(Default)]
struct Totals {
    changes: Changes,
    /// Size of the changes and locks.
    written_bytes: usize,
    /// Size of the records that were read, and of the replies.
    read_bytes: usize,
    slow_time: Duration,
}

struct Transaction<'a, 'view> {
    store: &'a Store,
    view: &'a View,
    budget: Budget,
    jobs: &'a [Pipeline<'a>],
    killed: &'a mut BTreeSet<Position>,
    reader: &'a TransactionReader<'view>,
    /// The final steps, and then those of the running pass.
    steps: Vec<Step>,
    /// The data with the changes of all steps.
    overlay: Overlay<'a>,
    totals: Totals,
}

impl Transaction<'_, '_> {
    /// Runs requests until the transaction is full. Afterwards, no step depends on a guess.
    fn run_passes(&mut self) -> std::result::Result<(), Failure> {
        let mut passes = 0;
        let mut interruptions = 0;

        while passes < GUESSING_PASSES + interruptions.min(INTERRUPTED_PASSES) {
            passes += 1;
            self.run_pass(true);
            let guesses = self.reader.take_guesses();
            let mut final_steps = self.steps_before_wrong_guess(&guesses)?;

            let last = self.steps.last().map(|step| &step.outcome);
            let is_interrupted = matches!(last, Some(Outcome::Interrupted));
            let is_too_slow = matches!(last, Some(Outcome::TooSlowToGuess));
            if is_interrupted || is_too_slow {
                final_steps = final_steps.min(self.steps.len() - 1);
            }
            if final_steps == self.steps.len() {
                return self.check_last_step();
            }

            self.rewind(final_steps);
            interruptions += usize::from(is_interrupted);
            if is_too_slow {
                break;
            }
        }

        self.run_pass(false);
        self.check_last_step()
    }

    fn run_pass(&mut self, may_guess: bool) {
        while let Some(position) = self.next_position() {
            let step = self.run_step(position, may_guess);
            self.push(step);
        }
    }

    /// Returns the next request, unless the pass must end.
    fn next_position(&self) -> Option<Position> {
        let Some(Step {
            position, outcome, ..
        }) = self.steps.last()
        else {
            return Some(Position::default());
        };

        let request = position.request + 1;
        let next = match outcome {
            Outcome::Failed(_) | Outcome::Interrupted | Outcome::TooSlowToGuess => return None,
            Outcome::Reply(_) if request < self.jobs[position.job].requests.len() => Position {
                request,
                ..*position
            },
            _ => Position {
                job: position.job + 1,
                request: 0,
            },
        };
        (next.job < self.jobs.len() && !self.is_full()).then_some(next)
    }

    fn is_full(&self) -> bool {
        // Other servers wait for our locks, and need their turn well within the timeout.
        let extended_time =
            (FULL_ROUND_TRIPS * self.reader.round_trip()).min(self.store.timeout / 16);

        let totals = &self.totals;
        let Changes { writes, locks } = &totals.changes;
        totals.written_bytes >= FULL_BYTES
            || totals.read_bytes >= 2 * CachedView::MAX_BYTES
            || totals.slow_time >= FULL_TIME.max(extended_time)
            || writes.len() + locks.len() >= FULL_KEYS
    }

    /// Fetches the guessed keys. Returns the number of steps before the first one that has taken an
    /// existing key for absent.
    fn steps_before_wrong_guess(
        &self,
        guesses: &BTreeMap<Bytes, usize>,
    ) -> std::result::Result<usize, Failure> {
        let mut count = self.steps.len();
        for (key, &step) in guesses {
            match self.reader.fetch(key) {
                Ok(None) => {}
                Ok(Some(_)) => count = count.min(step),
                Err(error) => {
                    // The request to the cluster had many keys.
                    let blocked = guesses.iter().find(|(key, _)| blocks(&error, key));
                    let step = blocked.map_or(step, |(_, step)| *step);
                    let job = self.steps[step].position.job;
                    return Err(Failure { job, error });
                }
            }
        }
        Ok(count)
    }

    fn check_last_step(&self) -> std::result::Result<(), Failure> {
        match self.steps.last() {
            Some(Step {
                position,
                outcome: Outcome::Failed(error),
                ..
            }) => Err(Failure {
                job: position.job,
                error: error.clone(),
            }),
            _ => Ok(()),
        }
    }

    fn push(&mut self, step: Step) {
        let Step {
            effects, changes, ..
        } = &step;
        self.overlay.apply(effects.batch.ops());

        let totals = &mut self.totals;
        let writes = changes.writes.iter();
        totals
            .changes
            .writes
            .extend(writes.map(|(key, value)| (key.clone(), value.clone())));
        totals.changes.locks.extend(changes.locks.iter().cloned());

        let lock_bytes: usize = changes.locks.iter().map(Bytes::len).sum();
        totals.written_bytes += effects.written_bytes + lock_bytes;
        totals.read_bytes += effects.read_bytes;
        totals.slow_time += step.slow_time;
        self.steps.push(step);
    }

    /// Undoes all steps but the first `count`.
    fn rewind(&mut self, count: usize) {
        self.overlay = Overlay::new(self.reader);
        self.totals = Totals::default();
        for step in std::mem::take(&mut self.steps).into_iter().take(count) {
            self.push(step);
        }
    }

    fn run_step(&mut self, position: Position, may_guess: bool) -> Step {
        let job = self.jobs[position.job];
        let request = &job.requests[position.request];
        let seed = job.first_seed.wrapping_add(position.request as u64);
        let guessing = match (may_guess, request.has_script()) {
            (false, _) => Guessing::Nothing,
            (true, false) => Guessing::Members,
            (true, true) => Guessing::MembersAndKeys,
        };
        self.reader.guess_for(self.steps.len(), guessing);

        let mut effects = Effects::default();
        let mut slow_time = Duration::ZERO;
        let reply = if self.killed.contains(&position) {
            Err(ScriptKilled)
        } else {
            self.run_request(request, seed, guessing, &mut effects, &mut slow_time)
        };
        let locks = self.reader.take_metadata_keys();

        let result = reply.and_then(|reply| {
            effects.read_bytes += reply.memory_bytes();
            Ok((reply, self.changes_of(request, &effects, locks)?))
        });
        if matches!(result, Err(ScriptKilled)) {
            self.killed.insert(position);
        }

        let (outcome, changes) = match result {
            _ if self.reader.has_interrupted() => (Outcome::Interrupted, Changes::default()),
            Ok((reply, changes)) => (Outcome::Reply(reply), changes),
            Err(error) => {
                let outcome = outcome_of_error(error, request, guessing, &effects.batch);
                effects = Effects {
                    read_bytes: effects.read_bytes,
                    ..Effects::default()
                };
                (outcome, Changes::default())
            }
        };
        Step {
            position,
            outcome,
            effects,
            changes,
            slow_time,
        }
    }

    fn run_request(
        &self,
        request: &Request,
        seed: u64,
        guessing: Guessing,
        effects: &mut Effects,
        slow_time: &mut Duration,
    ) -> Result<Reply> {
        if !request.is_single_command() {
            // Wait for the keys now, because the time limits of scripts and EXEC also count
            // waiting.
            for key in request.keys().take(FULL_KEYS) {
                self.reader.fetch(&key)?;
            }
        }

        let store = self.store;
        let mut budget = self.budget;
        if guessing == Guessing::MembersAndKeys {
            let guessing_time = if self.reader.has_guessed_many() {
                LONG_GUESSING_TIME
            } else {
                GUESSING_TIME
            };
            budget.scripts.time = budget.scripts.time.min(guessing_time);
        }

        let began = Instant::now();
        let reply = SCRIPTS.with(|scripts| {
            let scripts = scripts.get_or_init(|| {
                Interpreter::new(budget.clock).listed_in(store.running_scripts.clone())
            });
            let view = executor::View {
                scripts: Some(scripts),
                watcher: Some(self),
                random_numbers: Some(&RandomNumbers::new(seed)),
                ..executor::View::new(&self.overlay, store.time_of(self.view), &store.local)
            };
            executor::execute(request, &view, &budget, effects)
        });

        if request.can_be_slow() {
            *slow_time = began.elapsed();
        }
        reply
    }

    /// Returns the writes of a request, with `locks` on the keys that it has read.
    fn changes_of(
        &self,
        request: &Request,
        effects: &Effects,
        locks: BTreeSet<Bytes>,
    ) -> Result<Changes> {
        if !request.writes() {
            return Ok(Changes::default());
        }

        // A flush of more keys is done in parts, which conflict less often.
        let max_found = if request.is_single_command() {
            self.budget.limits.batch_keys
        } else {
            MAX_BATCH_KEYS
        };
        let changes = Changes {
            locks,
            ..Changes::of_at_most(&effects.batch, &self.overlay, max_found)?
        };
        changes.check()?;
        if effects.messages.len() > relay::MAX_REQUEST_BYTES {
            return Err(executor::Error::OverBudget(format!(
                "the request would publish more than {} bytes; nothing was done",
                relay::MAX_REQUEST_BYTES
            )));
        }
        Ok(changes)
    }

    /// Moves a small collection away from its tombstones, if the transaction changes it anyway.
    fn relocate_one_collection(&mut self) {
        let writes = &mut self.totals.changes.writes;
        let mut records = writes
            .iter()
            .filter_map(|(key, record)| Some((key, record.as_ref()?)));
        let Some((key, record)) =
            records.find(|(key, record)| remote::needs_relocation(key, record))
        else {
            return;
        };

        // After an error, the collection's next change tries again.
        let batch = remote::relocate(&self.overlay, &self.store.local, key, record);
        if let Ok(changes) = batch.and_then(|batch| Changes::of(&batch, &self.overlay)) {
            writes.extend(changes.writes);
        }
    }

    fn into_attempt(self) -> Attempt {
        let mut attempt = Attempt {
            changes: self.totals.changes,
            ..Attempt::default()
        };

        for step in self.steps {
            let job = step.position.job;
            let Changes { writes, locks } = step.changes;
            attempt
                .used_keys
                .push((job, writes.into_keys().chain(locks).collect()));
            attempt.expired_keys += step.effects.expired_keys;
            if !step.effects.messages.is_empty() {
                let messages = attempt.messages.entry(job).or_default();
                messages.extend(step.effects.messages);
            }

            let outcome = attempt.outcomes.entry(job);
            match (
                outcome.or_insert(JobOutcome::Replies(Vec::new())),
                step.outcome,
            ) {
                (JobOutcome::Replies(replies), Outcome::Reply(reply)) => replies.push(reply),
                (outcome, Outcome::Flush(databases)) if step.position.request == 0 => {
                    *outcome = JobOutcome::Flush(databases);
                }
                // The client's connection submits the request again.
                _ => {}
            }
        }
        attempt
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
                || self.totals.changes.writes.contains_key(key)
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

/// Classifies the error of a request, which would have written `batch`.
fn outcome_of_error(
    error: executor::Error,
    request: &Request,
    guessing: Guessing,
    batch: &Batch,
) -> Outcome {
    match error {
        Storage(error) if is_obstacle(&error) || matches!(error, Error::Unreachable { .. }) => {
            Outcome::Failed(error)
        }
        Storage(Error::TooManyKeys { .. } | Error::BatchTooLarge { .. })
            if request.is_single_command() && !emptied_databases(batch).is_empty() =>
        {
            Outcome::Flush(emptied_databases(batch))
        }
        Timeout(_) if guessing == Guessing::MembersAndKeys => Outcome::TooSlowToGuess,
        error => Outcome::Reply(error_reply(&error)),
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
