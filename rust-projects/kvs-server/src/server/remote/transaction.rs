//! Executes the requests of several clients in one transaction.
//!
//! A transaction that writes also locks the keys that it has only read. Under snapshot isolation
//! alone, two transactions could each miss the write of the other one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use commands::{Database, keyspace};
use executor::Error::Storage;
use executor::Request;
use resp::Reply;
use resp_server::Refusal;
use storage::Error;
use storage_tikv::{Changes, WaitLimits};

use super::execution::execute;
use super::{SHORT_WAITS, Store, relay};

/// Number of keys at which a transaction takes no further request.
pub(super) const FULL_KEYS: usize = 1024;
/// Size of the changes and locks, in bytes, at which a transaction takes no further request.
pub(super) const FULL_BYTES: usize = 1 << 20;
/// Time for which the jobs of [`Lane::Contended`] wait for a lock. Under contention, they make more
/// progress together than in many small transactions.
const CONTENDED_WAIT: Duration = Duration::from_secs(2);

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

/// The requests of a job.
#[derive(Clone, Copy)]
pub(super) struct Pipeline<'a> {
    pub(super) requests: &'a [Request],
    /// The seed for the random numbers of the first request. Each further one gets the next seed.
    pub(super) first_seed: u64,
}

/// The result of a job.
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
///
/// # Panics
/// If some requests write and others do not. Those that only read lock no keys, so they would not
/// be serializable with the others.
pub(super) fn run(store: &Store, jobs: &[Pipeline<'_>], lane: Lane) -> BTreeMap<usize, JobOutcome> {
    let requests = jobs.iter().flat_map(|job| job.requests);
    let writes = requests.clone().any(Request::writes);
    assert!(
        requests.clone().all(|request| request.writes() == writes),
        "the requests of a transaction all write, or all read"
    );

    let writing = requests.filter(|_| writes);
    let expected = Vec::from_iter(writing.flat_map(Request::keys).take(FULL_KEYS));

    let mut last_attempt = Attempt::default();
    let mut killed = BTreeSet::new();
    let engine = store.engine.with_wait_limits(lane.wait_limits());
    let result = engine.transact(&expected, |view| {
        // Free the replies of the previous attempt first.
        last_attempt = Attempt::default();
        last_attempt = execute(store, view, jobs, &mut killed)?;
        let written = Vec::from_iter(last_attempt.changes.writes.keys().cloned());
        Ok((written, std::mem::take(&mut last_attempt.changes)))
    });

    store.metrics.transactions.inc();
    let error = match result {
        Ok(written) => {
            store.metrics.expired_keys.inc_by(last_attempt.expired_keys);
            store
                .garbage
                .add(written.iter().filter(|key| keyspace::is_garbage(key)));
            store.clients.waiters().wake_keys(&written);
            return last_attempt.publish(&store.relay);
        }
        Err(Storage(obstacle)) if is_obstacle(&obstacle) => {
            return last_attempt.blocked_by(&obstacle, jobs, 0).outcomes;
        }
        Err(error) => error,
    };

    let is_unknown = matches!(error, Storage(Error::Undetermined { .. }));
    store.metrics.failures.inc();
    store.metrics.unknown_outcomes.inc_by(is_unknown.into());
    let reply = error_reply(&error);
    if !is_unknown {
        let fail =
            |job: &Pipeline<'_>| JobOutcome::Replies(vec![reply.clone(); job.requests.len()]);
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
pub(super) struct Attempt {
    pub(super) outcomes: BTreeMap<usize, JobOutcome>,
    pub(super) changes: Changes,
    /// For each request: its job, and the keys that it writes or locks.
    pub(super) used_keys: Vec<(usize, Vec<Bytes>)>,
    pub(super) expired_keys: u64,
    /// The encoded messages of each job that publishes some.
    pub(super) messages: BTreeMap<usize, Vec<u8>>,
}

impl Attempt {
    /// Returns an attempt that changes nothing, and gives up the jobs whose keys `obstacle` blocks.
    /// If none is known, gives up the job `suspect`: scans and scripts read undeclared keys.
    pub(super) fn blocked_by(
        &self,
        obstacle: &Error,
        jobs: &[Pipeline<'_>],
        suspect: usize,
    ) -> Self {
        let mut blocked = BTreeSet::new();
        for (job, pipeline) in jobs.iter().enumerate() {
            let mut declared = pipeline.requests.iter().flat_map(Request::keys);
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
