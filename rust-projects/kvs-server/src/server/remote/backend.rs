//! Passes the requests of one connection to the scheduler, and runs the transactions.

use std::hash::{BuildHasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{Command, Database};
use executor::{Budget, Request};
use resp::Reply;
use resp_server::{Backend, Executed, Refusal, ServerInfo, Session};
use tokio::time::{Instant, sleep};

use super::Store;
use super::scheduler::{Group, Job};
use super::transaction::{self, JobOutcome, Lane, error_reply};

/// Maximum number of requests in one job.
const MAX_REQUESTS: usize = 256;
/// Pause before a request with a contended key is executed again. It waits without a thread.
const CONTENDED_PAUSE: Duration = Duration::from_millis(20);
/// The same for a request that needs an unavailable region.
const STALLED_PAUSE: Duration = Duration::from_millis(200);

/// One connection's access to the cluster.
pub(in crate::server) struct RemoteBackend {
    store: Arc<Store>,
    /// The seed for the random numbers of the first request that has no reply yet.
    next_seed: u64,
}

/// A clone gets its own random numbers.
impl Clone for RemoteBackend {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.store))
    }
}

impl Backend for RemoteBackend {
    fn server(&self) -> &dyn ServerInfo {
        &*self.store
    }

    fn budget(&self) -> &Budget {
        &self.store.budget
    }

    async fn submit(&mut self, requests: &[Request], executed: &mut Executed) {
        let replies = &mut executed.replies;
        let earlier_replies = replies.len();

        match self.run(requests).await {
            JobOutcome::Replies(job_replies) => replies.extend(job_replies),
            JobOutcome::Published(job_replies, delivery) => {
                drop(delivery.await);
                replies.extend(job_replies);
            }
            JobOutcome::Blocked(obstacle) => replies.push(error_reply(&obstacle.into())),
            JobOutcome::Flush(databases) => {
                replies.push(match self.flush_in_parts(databases).await {
                    Ok(()) => Reply::OK,
                    Err(Reply::Error(reason)) => Reply::error(format!(
                        "ERR only some keys were deleted, try again: {reason}"
                    )),
                    Err(other) => other,
                });
            }
        }

        // The other requests are submitted again, and keep their seeds.
        let answered = replies.len() - earlier_replies;
        self.next_seed = self.next_seed.wrapping_add(answered as u64);
    }

    async fn kill_script(&mut self) -> Result<bool, Reply> {
        Ok(self.store.running_scripts.kill())
    }

    async fn prepare(&mut self, command: &Command<'_>, _: &Session) -> Option<Reply> {
        match command.name() {
            "PSUBSCRIBE" | "SSUBSCRIBE" | "SUBSCRIBE" => self.other_servers().await.err(),
            _ => None,
        }
    }

    async fn other_servers(&mut self) -> Result<usize, Reply> {
        let listening = self.store.relay.listen().await;
        listening.map_err(|error| error_reply(&error.into()))
    }
}

impl RemoteBackend {
    pub(super) fn new(store: Arc<Store>) -> Self {
        Self {
            store,
            next_seed: RandomState::new().hash_one(()),
        }
    }

    /// Executes the first of `requests`, and possibly following ones of the same kind.
    async fn run(&self, requests: &[Request]) -> JobOutcome {
        let store = &self.store;
        let first = &requests[0];
        let deadline = Instant::now() + store.timeout;
        let mut group = Group {
            writes: first.writes(),
            can_be_slow: first.can_be_slow(),
            region: first
                .keys()
                .next()
                .and_then(|key| store.engine.known_region(&key)),
            lane: Lane::Normal,
        };

        let is_alike = |next: &&Request| {
            next.writes() == group.writes && next.can_be_slow() == group.can_be_slow
        };
        let mut count = requests
            .iter()
            .take(MAX_REQUESTS)
            .take_while(is_alike)
            .count();

        loop {
            let (job, outcome) = Job::new(&requests[..count], self.next_seed, group, deadline);
            if store.scheduler.lock().push(job) {
                start_transactions(store);
            }
            let obstacle = match outcome.await {
                Ok(JobOutcome::Blocked(obstacle)) => obstacle,
                Ok(outcome) => return outcome,
                Err(_) => {
                    let refusal = Refusal::Unknown("the transaction has panicked".into());
                    return JobOutcome::Replies(vec![refusal.to_reply(); count]);
                }
            };

            let (lane, pause) = match obstacle {
                storage::Error::KeyLocked { .. } => (Lane::Contended, CONTENDED_PAUSE),
                _ => (Lane::Stalled, STALLED_PAUSE),
            };
            if Instant::now() + 2 * pause >= deadline {
                store.metrics.failures.inc();
                return JobOutcome::Blocked(obstacle);
            }

            group.lane = lane;
            group.region = None;

            // Keep together only the requests that would each have to wait anyway.
            let is_blocked = |request: &&Request| {
                request
                    .keys()
                    .any(|key| transaction::blocks(&obstacle, &key))
            };
            count = requests[..count]
                .iter()
                .take_while(is_blocked)
                .count()
                .max(1);
            sleep(pause).await;
        }
    }

    /// Executes one command. An error reply is an `Err`.
    async fn call(&self, database: Database, args: Vec<Bytes>) -> Result<Reply, Reply> {
        let mut replies = match self.run(&[Request::command(database, args)?]).await {
            JobOutcome::Replies(replies) => replies,
            JobOutcome::Published(replies, delivery) => {
                drop(delivery.await);
                replies
            }
            JobOutcome::Blocked(obstacle) => return Err(error_reply(&obstacle.into())),
            JobOutcome::Flush(_) => unreachable!("only FLUSHDB and FLUSHALL empty a database"),
        };
        match replies.remove(0) {
            error @ Reply::Error(_) => Err(error),
            reply => Ok(reply),
        }
    }

    /// Deletes all keys of `databases` as a client would, in many transactions.
    async fn flush_in_parts(&self, databases: Vec<Database>) -> Result<(), Reply> {
        for database in databases {
            let mut cursor = Some(Bytes::from("0"));
            while let Some(at) = cursor {
                let scan = vec!["SCAN".into(), at, "COUNT".into(), "100".into()];
                let mut keys = strings_in(self.call(database, scan).await?);
                cursor = Some(keys.remove(0)).filter(|next| next != "0");

                let mut parts = vec![&keys[..]];
                while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
                    match self.call(database, [&["DEL".into()], part].concat()).await {
                        // Long values have many records, so the transaction may be too large.
                        Err(Reply::Error(reason))
                            if reason.starts_with("ERR") && part.len() > 1 =>
                        {
                            parts.extend(part.chunks(part.len().div_ceil(2)));
                        }
                        result => drop(result?),
                    }
                }
            }
        }
        Ok(())
    }
}

fn strings_in(reply: Reply) -> Vec<Bytes> {
    match reply {
        Reply::Array(items) => items.into_iter().flat_map(strings_in).collect(),
        Reply::Bulk(string) => vec![string],
        _ => Vec::new(),
    }
}

/// Starts all transactions that can run now, each on a thread that may block.
fn start_transactions(store: &Arc<Store>) {
    for (jobs, permit) in std::iter::from_fn(|| store.scheduler.lock().start()) {
        let store = Arc::clone(store);
        tokio::task::spawn_blocking(move || {
            // A panic must not keep the keys for ever.
            let left_over = catch_unwind(AssertUnwindSafe(|| serve(&store, jobs, permit.group)));
            store
                .scheduler
                .lock()
                .finish(permit, left_over.unwrap_or_default());
            start_transactions(&store);
        });
    }
}

/// Answers some of `jobs`, and returns those that did not fit into the transaction.
fn serve(store: &Store, mut jobs: Vec<Job>, group: Group) -> Vec<Job> {
    let now = Instant::now();
    for late in jobs.extract_if(.., |job| job.deadline < now) {
        let replies = vec![Refusal::Busy.to_reply(); late.requests.len()];
        // Sending fails if the client has gone.
        drop(late.outcome.send(JobOutcome::Replies(replies)));
    }

    // After a conflict, add no new jobs. One of them could conflict each time, and the old ones
    // would never finish.
    let mut has_conflict = true;
    while has_conflict && !jobs.is_empty() {
        let pipelines = Vec::from_iter(jobs.iter().map(Job::pipeline));
        let mut outcomes = transaction::run(store, &pipelines, group.lane);
        has_conflict = outcomes
            .values()
            .any(|outcome| matches!(outcome, JobOutcome::Blocked(_)));

        for (index, job) in std::mem::take(&mut jobs).into_iter().enumerate() {
            match outcomes.remove(&index) {
                Some(outcome) => drop(job.outcome.send(outcome)),
                None => jobs.push(job),
            }
        }
    }
    jobs
}
