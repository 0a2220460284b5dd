//! Decides which waiting requests share the next transaction.
//!
//! A transaction takes jobs of one [`Group`]. So its keys usually lie in one region, where it
//! commits in one phase. A job that writes waits while a running transaction has one of its keys,
//! so the transactions of one server rarely conflict.

use std::collections::{HashSet, VecDeque};

use executor::Request;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::transaction::{FULL_BYTES, FULL_KEYS, JobOutcome, Lane, Pipeline};

/// Number of transactions that run at the same time for one group. Further jobs wait, and then
/// share a transaction.
const RUNNING_PER_GROUP: usize = 2;

/// The property that the jobs of one transaction have in common.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) writes: bool,
    pub(super) can_be_slow: bool,
    /// The region of the first key, if it is known.
    pub(super) region: Option<u64>,
    pub(super) lane: Lane,
}

/// Consecutive requests of one client.
pub(super) struct Job {
    pub(super) requests: Vec<Request>,
    pub(super) deadline: Instant,
    pub(super) outcome: oneshot::Sender<JobOutcome>,
    first_seed: u64,
    group: Group,
    /// The hashes of the keys, if the job writes.
    latches: Vec<u32>,
}

impl Job {
    pub(super) fn new(
        requests: &[Request],
        first_seed: u64,
        group: Group,
        deadline: Instant,
    ) -> (Self, oneshot::Receiver<JobOutcome>) {
        let keys = requests
            .iter()
            .filter(|request| request.writes())
            .flat_map(Request::keys);
        let (outcome, receiver) = oneshot::channel();
        let job = Self {
            requests: requests.to_vec(),
            deadline,
            outcome,
            first_seed,
            group,
            latches: keys
                .take(FULL_KEYS)
                .map(|key| crc32fast::hash(&key))
                .collect(),
        };
        (job, receiver)
    }

    pub(super) fn pipeline(&self) -> Pipeline<'_> {
        Pipeline {
            requests: &self.requests,
            first_seed: self.first_seed,
        }
    }

    /// Returns true if the job belongs into a transaction of `group` that has these `latches`. With
    /// a common key, it would otherwise have to wait for that transaction.
    fn joins(&self, group: Group, latches: &HashSet<u32>) -> bool {
        let is_harmless = self.group.can_be_slow == group.can_be_slow
            && matches!(
                (self.group.lane, group.lane),
                (Lane::Normal, Lane::Normal | Lane::Contended)
            );
        self.group == group || (is_harmless && !self.avoids(latches))
    }

    fn avoids(&self, latches: &HashSet<u32>) -> bool {
        !self.latches.iter().any(|latch| latches.contains(latch))
    }
}

/// The group and the latches that a running transaction holds. Return it with
/// [`Scheduler::finish`].
pub(super) struct Permit {
    pub(super) group: Group,
    latches: HashSet<u32>,
}

#[derive(Default)]
pub(super) struct Scheduler {
    max_running: usize,
    waiting: VecDeque<Job>,
    running: Vec<Group>,
    latches: HashSet<u32>,
}

impl Scheduler {
    pub(super) fn new(max_running: usize) -> Self {
        Self {
            max_running,
            ..Self::default()
        }
    }

    /// Adds a job. Returns false if it must wait until a transaction finishes.
    pub(super) fn push(&mut self, job: Job) -> bool {
        let may_start = self.may_start(&job);
        self.waiting.push_back(job);
        may_start
    }

    fn may_start(&self, job: &Job) -> bool {
        let same_group = self.running.iter().filter(|group| **group == job.group);
        self.running.len() < self.max_running
            && same_group.count() < RUNNING_PER_GROUP
            && job.avoids(&self.latches)
    }

    /// Returns the jobs for a further transaction, if one can start.
    pub(super) fn start(&mut self) -> Option<(Vec<Job>, Permit)> {
        self.waiting.retain(|job| !job.outcome.is_closed());

        // Older jobs reserve their keys. Otherwise a job with many keys might never get them all.
        let mut reserved = HashSet::new();
        let first = self.waiting.iter().position(|job| {
            let may_start = self.may_start(job) && job.avoids(&reserved);
            if !may_start {
                reserved.extend(&job.latches);
            }
            may_start
        })?;

        let group = self.waiting[first].group;
        let mut jobs = Vec::new();
        let mut latches = HashSet::new();
        let mut count = 0;
        let mut bytes = 0;
        for job in self.waiting.split_off(first) {
            let fits = count < FULL_KEYS / 2 && bytes < FULL_BYTES && job.joins(group, &latches);
            if fits && job.avoids(&self.latches) && job.avoids(&reserved) {
                count += job.requests.len();
                bytes += job
                    .requests
                    .iter()
                    .map(Request::memory_bytes)
                    .sum::<usize>();
                latches.extend(&job.latches);
                jobs.push(job);
            } else {
                self.waiting.push_back(job);
            }
        }

        self.latches.extend(&latches);
        self.running.push(group);
        Some((jobs, Permit { group, latches }))
    }

    /// Ends a transaction. The jobs that did not fit into it are the next ones.
    pub(super) fn finish(&mut self, permit: Permit, left_over: Vec<Job>) {
        if let Some(at) = self.running.iter().position(|group| *group == permit.group) {
            self.running.swap_remove(at);
        }
        for latch in permit.latches {
            self.latches.remove(&latch);
        }
        for job in left_over.into_iter().rev() {
            self.waiting.push_front(job);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(
        scheduler: &mut Scheduler,
        region: u64,
        command: &'static str,
    ) -> oneshot::Receiver<JobOutcome> {
        let args = command.split(' ').map(bytes::Bytes::from).collect();
        let request = Request::command(commands::Database::default(), args).unwrap();
        let group = Group {
            region: Some(region),
            ..Group::default()
        };
        let (job, receiver) = Job::new(&[request], 0, group, Instant::now());
        scheduler.push(job);
        receiver
    }

    #[test]
    fn writes_of_several_keys_wait_only_for_their_own_keys() {
        let scheduler = &mut Scheduler::new(8);
        let first = [(1, "DEL a b"), (2, "DEL c d"), (1, "DEL x"), (5, "DEL a")];
        let _first = first.map(|(region, command)| push(scheduler, region, command));
        let (together, permit) = scheduler.start().unwrap();
        assert_eq!(together.len(), 3);
        let _later = [push(scheduler, 3, "DEL e b"), push(scheduler, 4, "DEL e")];
        assert_eq!(scheduler.start().unwrap().1.group.region, Some(2));
        assert!(scheduler.start().is_none());
        scheduler.finish(permit, Vec::new());
        assert_eq!(scheduler.start().unwrap().1.group.region, Some(3));
    }

    #[test]
    fn job_of_a_closed_connection_is_dropped() {
        let scheduler = &mut Scheduler::new(8);
        drop(push(scheduler, 1, "DEL a"));
        assert!(scheduler.start().is_none());
    }
}
