//! Lets the tasks that arrive during a transaction wait, and executes them together in the next
//! one.
//!
//! A task goes to a queue that depends on its first key. So the writes of one key do not conflict
//! within a server, and the keys of a transaction usually lie in one region, where it commits in
//! one phase.
//!
//! A task whose key other transactions keep writing or locking would make all tasks of its
//! transaction fail. So it moves to a queue for such tasks. New tasks with this key follow it.

use std::collections::{HashMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use resp_server::overload::MAX_WAIT;
use resp_server::{Client, Memory};
use tokio::sync::oneshot;

use super::Server;
use super::memory::Permit;
use super::threads::{Thread, Threads};
use super::transaction::{Conflict, Done, Task, execute};

/// Number of queues for the reads of one region, and also for its writes.
const QUEUES_PER_REGION: u64 = 2;
/// Number of tasks at which a transaction takes no further job from its queue.
const FULL_TASKS: usize = 512;
/// Time since the arrival of a transaction's first job after which a conflict moves the jobs that
/// have caused it to another queue.
const MAX_CONFLICT_WAIT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    Reads,
    Writes,
    /// Writes that have caused conflicts. There is one queue for tasks that can be slow, which may
    /// never succeed, and one for the others.
    Conflicts,
    /// Reads that wait for an old lock. There is one queue for tasks that can be slow, and one for
    /// the others.
    LockedReads,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct QueueId {
    kind: Kind,
    /// `None` for tasks without keys, for writes of several keys, and for keys whose region is not
    /// known yet.
    region: Option<u64>,
    number: u64,
}

/// Consecutive tasks of one client.
struct Job {
    /// The connection owns the tasks. If the server closes it, their memory is freed, and they are
    /// not executed.
    tasks: Vec<Weak<Task>>,
    client: Weak<Client>,
    queued_at: Instant,
    /// For a job in a queue for conflicts: keeps its key in [`Queues::contended`].
    contended: Option<Arc<QueueId>>,
    results: oneshot::Sender<Vec<Done>>,
}

impl Job {
    fn finish(self, results: Vec<Done>) {
        // Count the replies at once: the queue may compute replies for many clients before their
        // connections take them.
        if let Some(client) = self.client.upgrade() {
            let bytes = results.iter().map(|done| done.reply.memory_bytes()).sum();
            client.set_memory(Memory::Replies, bytes);
        }
        // Sending fails if the client has gone.
        drop(self.results.send(results));
    }
}

type Contended = HashMap<(QueueId, Bytes), Weak<QueueId>>;

pub(super) struct Queues {
    /// The queues that have a thread or wait for one, with their waiting jobs.
    jobs: Mutex<HashMap<QueueId, VecDeque<Job>>>,
    /// Maps a queue and a key to the queue for conflicts to which the jobs with this key have
    /// moved.
    contended: Mutex<Contended>,
    pub(super) threads: Arc<Threads>,
}

impl Queues {
    pub(super) fn new(threads: Arc<Threads>) -> Self {
        Self {
            jobs: Mutex::default(),
            contended: Mutex::default(),
            threads,
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<QueueId, VecDeque<Job>>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn contended(&self) -> MutexGuard<'_, Contended> {
        self.contended
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the queue for conflicts to which jobs have moved from the queue `from`, for one of
    /// the keys of `tasks`.
    fn contended_queue(&self, from: QueueId, tasks: &[Arc<Task>]) -> Option<Arc<QueueId>> {
        let mut contended = self.contended();
        contended.retain(|_, queue| queue.strong_count() > 0);
        if contended.is_empty() {
            return None;
        }
        let mut keys = tasks
            .iter()
            .flat_map(|task| task.metadata_keys())
            .take(FULL_TASKS);
        keys.find_map(|key| contended.get(&(from, key))?.upgrade())
    }

    /// Returns the queue for the jobs of the queue `from` that conflict in `key`. If they have none
    /// yet, `is_slow` chooses it.
    fn contend(&self, from: QueueId, key: &[u8], is_slow: bool) -> Arc<QueueId> {
        let mut contended = self.contended();
        // Copy the key, because it may be a part of a large reply of the cluster.
        let entry = contended
            .entry((from, Bytes::copy_from_slice(key)))
            .or_default();
        let known = entry.upgrade();
        let queue = known.unwrap_or(Arc::new(QueueId {
            kind: match from.kind {
                Kind::Reads => Kind::LockedReads,
                _ => Kind::Conflicts,
            },
            region: None,
            number: is_slow.into(),
        }));
        *entry = Arc::downgrade(&queue);
        queue
    }

    /// Takes the jobs for the next transaction.
    fn take(&self, id: QueueId) -> Vec<Job> {
        let (mut queues, mut jobs, mut tasks) = (self.lock(), Vec::new(), 0);
        while tasks < FULL_TASKS
            && let Some(job) = queues.get_mut(&id).and_then(VecDeque::pop_front)
        {
            tasks += job.tasks.len();
            jobs.push(job);
        }
        jobs
    }

    /// Puts `jobs` back to the front of their queue. Removes the queue and returns false if it is
    /// empty.
    fn put_back(&self, id: QueueId, jobs: Vec<Job>) -> bool {
        let mut queues = self.lock();
        let queue = queues.entry(id).or_default();
        jobs.into_iter().rev().for_each(|job| queue.push_front(job));
        let has_jobs = !queue.is_empty();
        if !has_jobs {
            queues.remove(&id);
        }
        has_jobs
    }
}

fn queue_of(server: &Server, client: u64, task: &Task) -> QueueId {
    let (writes, mut keys) = (task.writes(), task.metadata_keys());
    let (region, number) = match (keys.next(), keys.next()) {
        // These tasks may be slow, so they share no queue with keys whose region is unknown.
        (None, _) => (None, QUEUES_PER_REGION + 1 + client % QUEUES_PER_REGION),
        // Writes of several keys would conflict with each other in different queues.
        (Some(first), Some(second)) if writes && first != second => (None, QUEUES_PER_REGION),
        (Some(key), _) => (
            server.engine.known_region(&key),
            u64::from(crc32fast::hash(&key)) % QUEUES_PER_REGION,
        ),
    };
    QueueId {
        kind: if writes { Kind::Writes } else { Kind::Reads },
        region,
        number,
    }
}

/// Appends `job` to a queue. If the queue is new, asks for a thread.
fn enqueue(server: &Arc<Server>, id: QueueId, job: Job) {
    let mut queues = server.queues.lock();
    let queue = queues.entry(id).or_insert_with(|| {
        let own = Arc::clone(server);
        let step = move |thread| own.queues.put_back(id, serve(&own, id, thread));
        server.queues.threads.repeat(step);
        VecDeque::new()
    });
    queue.push_back(job);
}

/// Executes the first of `tasks`, which must exist, and possibly further ones. Returns their
/// results; `None` if the transaction has panicked.
pub(super) async fn submit(
    server: &Arc<Server>,
    client: &Arc<Client>,
    tasks: &[Arc<Task>],
) -> Option<Vec<Done>> {
    let usual = queue_of(server, client.id(), &tasks[0]);
    let contended = server.queues.contended_queue(usual, tasks);
    let id = contended.as_deref().copied().unwrap_or(usual);
    let (results, receiver) = oneshot::channel();
    let job = Job {
        tasks: tasks.iter().map(Arc::downgrade).collect(),
        client: Arc::downgrade(client),
        queued_at: Instant::now(),
        contended,
        results,
    };
    enqueue(server, id, job);
    let results = receiver.await.ok()?;
    let entries = results.iter().map(|done| done.added_entries).sum();
    server.backpressure.wait(entries).await;
    Some(results)
}

/// Removes the jobs of closed connections. Returns the tasks of the others, each with the time for
/// which it has waited.
fn tasks_of(jobs: &mut Vec<Job>) -> Vec<(Arc<Task>, Duration)> {
    let mut tasks = Vec::new();
    jobs.retain(|job| {
        let waited = job.queued_at.elapsed();
        let own = job.tasks.iter().map(|task| Some((task.upgrade()?, waited)));
        own.collect::<Option<Vec<_>>>()
            .map(|own| tasks.extend(own))
            .is_some()
    });
    tasks
}

/// Executes the first jobs of a queue. Returns the jobs that it has taken but not executed.
fn serve(server: &Arc<Server>, id: QueueId, thread: Thread) -> Vec<Job> {
    server.large_reads.wait_for_memory();
    let (mut jobs, mut postponed) = (server.queues.take(id), Vec::new());
    let mut remaining = loop {
        let mut tasks = tasks_of(&mut jobs);
        if thread == Thread::Spare {
            // Treat the tasks as late, so that only the cheap ones are executed.
            for (_, waited) in &mut tasks {
                *waited = (*waited).max(MAX_WAIT + Duration::from_millis(1));
            }
        }
        let Some(first) = jobs.first() else {
            break jobs;
        };
        let retry_deadline = matches!(id.kind, Kind::Reads | Kind::Writes)
            .then(|| first.queued_at + MAX_CONFLICT_WAIT);
        let permit = Permit::new();
        let transaction = || execute(server, &tasks, thread, &permit, retry_deadline);
        let conflict = match catch_unwind(AssertUnwindSafe(transaction)) {
            Ok(Ok(results)) => break finish(jobs, results),
            Ok(Err(conflict)) => conflict,
            // A panic must not block the queue for ever. It closes the connections of this
            // transaction.
            Err(_) => break Vec::new(),
        };
        let is_slow = conflict.tasks.iter().any(|&at| tasks[at].0.can_be_slow());
        let queue = server.queues.contend(id, &conflict.key, is_slow);
        let divided = Divided::new(jobs, &conflict);
        for mut job in divided.conflicting {
            job.contended = Some(Arc::clone(&queue));
            enqueue(server, *queue, job);
        }
        postponed.splice(..0, divided.not_executed);
        // Add no jobs to the next attempt. Otherwise a new one could conflict in each attempt, and
        // these would never finish.
        jobs = divided.repeated;
    };
    remaining.append(&mut postponed);
    remaining
}

/// Passes `results` to the first jobs. Returns the other jobs.
fn finish(jobs: Vec<Job>, results: Vec<Done>) -> Vec<Job> {
    let (mut results, mut postponed) = (results.into_iter(), Vec::new());
    for job in jobs {
        match results.len() {
            0 => postponed.push(job),
            _ => {
                let own = results.by_ref().take(job.tasks.len()).collect();
                job.finish(own);
            }
        }
    }
    postponed
}

/// The jobs of a transaction that a conflict has ended.
#[derive(Default)]
struct Divided {
    conflicting: Vec<Job>,
    /// The other jobs that were executed.
    repeated: Vec<Job>,
    not_executed: Vec<Job>,
}

impl Divided {
    fn new(jobs: Vec<Job>, conflict: &Conflict) -> Self {
        let (mut own_tasks, mut divided) = (0..0, Self::default());
        for job in jobs {
            own_tasks = own_tasks.end..own_tasks.end + job.tasks.len();
            match conflict.tasks.range(own_tasks.clone()).next() {
                Some(_) => divided.conflicting.push(job),
                None if own_tasks.start < conflict.executed => divided.repeated.push(job),
                None => divided.not_executed.push(job),
            }
        }
        divided
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(tasks: Vec<Weak<Task>>) -> Job {
        Job {
            tasks,
            client: Weak::new(),
            queued_at: Instant::now(),
            contended: None,
            results: oneshot::channel().0,
        }
    }

    #[test]
    fn job_of_a_closed_connection_is_dropped() {
        let task = |key: &'static str| {
            Arc::new(Task::single(
                commands::Database::default(),
                vec!["INCR".into(), key.into()],
            ))
        };
        let job = |task| job(vec![Arc::downgrade(task)]);
        let (closed, open) = (task("closed"), task("open"));
        let mut jobs = vec![job(&closed), job(&open)];
        drop(closed);
        let tasks = tasks_of(&mut jobs);
        assert_eq!((jobs.len(), tasks.len()), (1, 1));
        assert!(Arc::ptr_eq(&tasks[0].0, &open));
    }

    #[test]
    fn only_executed_jobs_without_the_conflict_are_repeated() {
        let jobs = (1..=4).map(|tasks| job((0..tasks).map(|_| Weak::new()).collect()));
        let conflict = Conflict {
            key: Bytes::new(),
            tasks: [2].into(),
            executed: 4,
        };
        let divided = Divided::new(jobs.collect(), &conflict);
        let sizes = |jobs: &[Job]| Vec::from_iter(jobs.iter().map(|job| job.tasks.len()));
        assert_eq!(sizes(&divided.conflicting), [2]);
        assert_eq!(sizes(&divided.repeated), [1, 3]);
        assert_eq!(sizes(&divided.not_executed), [4]);
    }
}
