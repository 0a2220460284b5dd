//! Passes the jobs and the reads of a replica to the executor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use commands::{Host, LocalState};
use executor::{
    Budget, DataSettings, Executor, FollowUp, MAX_WAIT, Readers, Request, RunningScripts, View,
};
use raft::{Refused, Time};
use replica::{
    Actions, Client, Event, Job, JobResult, Now, PeerMessage, Replica, StateMachineError,
};
use resp::Reply;
use storage::pool::MemoryPool;

use crate::reads::{Read, ReadOutcome, ReadQueue, SHORT_BYTES, Tier, WaitingReads};
use crate::snapshot::{applied_snapshot, error_reply};
use crate::writes::{
    LongRequests, Removed, Writer, can_be_slow, decode_replies, encode, write_budget,
};

/// Number of bytes that the reads between two calls of [`RedisReplica::take_work`], or those of one
/// [`Task`], may read and return together.
const ROUND_BYTES: usize = 16 * SHORT_BYTES;
/// Time between two reports of a follower about the keys that its clients have read.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Number of bits below the term in an executor's epoch.
const EPOCH_COUNTER_BITS: u32 = 32;

/// An answer with decoded replies. There can be fewer replies than requests, but at least one: the
/// other requests were not executed.
pub type Answer = replica::Answer<Vec<Reply>>;

type Result<T> = std::result::Result<T, StateMachineError>;

/// Something that the caller must do for a [`RedisReplica`].
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all values are events")]
pub enum Work {
    /// Pass this event to [`RedisReplica::step`].
    Step(Event),
    /// Run this task on another thread. At most [`RedisReplica::max_tasks`] exist at a time.
    Run(Task),
}

/// Scripts, or other requests that take long.
pub struct Task(Box<dyn FnOnce() -> Done + Send>);

/// The result of a [`Task`], for [`RedisReplica::finish`].
pub struct Finished(Box<Done>);

enum Done {
    /// A job's result, with the executor and its epoch.
    Job(JobResult, Box<Writer>, u64),
    /// The executed reads, and those that must wait for the next task.
    Reads(
        Tier,
        Vec<(Read, storage::Result<ReadOutcome>)>,
        WaitingReads,
    ),
}

impl Task {
    /// Executes the requests on a snapshot.
    #[must_use]
    pub fn run(self) -> Finished {
        Finished(Box::new(self.0()))
    }
}

impl std::fmt::Debug for Task {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Task")
    }
}

/// A replica that executes Redis requests. After each call that changes it, the caller takes the
/// [answers](Self::take_answers). Before it waits for an event, it takes the
/// [work](Self::take_work).
pub struct RedisReplica {
    replica: Replica,
    settings: DataSettings,
    pauses_long_reads: bool,
    /// The earliest time at which a waiting read is refused. A pause does not count as waiting.
    first_refusal: Time,
    budget: Budget,
    running_scripts: RunningScripts,
    readers: Arc<Readers>,
    local: Arc<LocalState>,
    /// The leader's executor, unless a task has it.
    executor: Option<Executor>,
    /// Identifies the latest executor: the term in the upper half, a counter in the lower half.
    epoch: u64,
    has_job_task: bool,
    /// True if the next job begins with a request that has turned out to be long.
    is_next_job_long: bool,
    /// The reads that wait for [`replica::Answer::Readable`].
    reads: BTreeMap<Client, Read>,
    batched_reads: ReadQueue,
    long_reads: ReadQueue,
    /// The replies to reads that wait for the answer to their follow-up.
    held_replies: BTreeMap<Client, (Vec<Reply>, FollowUp)>,
    round_bytes: usize,
    answers: Vec<(Client, Answer)>,
    work: Vec<Work>,
    removed: Removed,
    now: Time,
    next_report: Time,
}

impl std::fmt::Debug for RedisReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.replica.fmt(f)
    }
}

impl std::ops::Deref for RedisReplica {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.replica
    }
}

impl RedisReplica {
    /// Wraps a replica that was just opened. `budget` limits each request. Up to `read_threads`
    /// long reads run at a time. All scripts are listed in `running_scripts`. Requests take their
    /// memory from the pool `memory`.
    ///
    /// # Errors
    /// The engine cannot be read.
    pub fn new(
        replica: Replica,
        budget: Budget,
        read_threads: usize,
        running_scripts: RunningScripts,
        memory: &Arc<MemoryPool>,
    ) -> Result<Self> {
        Ok(Self {
            local: load_local_state(&replica, memory)?,
            replica,
            settings: DataSettings {
                scripts: budget.scripts,
                ..DataSettings::default()
            },
            readers: Arc::new(Readers::new(read_threads, &running_scripts)),
            running_scripts,
            pauses_long_reads: false,
            first_refusal: Time::ZERO,
            budget,
            executor: None,
            epoch: 0,
            has_job_task: false,
            is_next_job_long: false,
            reads: BTreeMap::new(),
            batched_reads: ReadQueue::new(1),
            long_reads: ReadQueue::new(read_threads),
            held_replies: BTreeMap::new(),
            round_bytes: 0,
            answers: Vec::new(),
            work: Vec::new(),
            removed: Removed::default(),
            now: Time::ZERO,
            next_report: Time::ZERO,
        })
    }

    /// Returns the maximum number of concurrent [`Task`]s: the reads, and one job.
    #[must_use]
    pub fn max_tasks(&self) -> usize {
        self.batched_reads.max_tasks + self.long_reads.max_tasks + 1
    }

    /// Changes the settings for the following requests. The leader's memory limit and keyspace
    /// notifications apply to the whole cluster.
    pub fn configure(&mut self, settings: DataSettings) {
        self.settings = settings;
    }

    /// While `is_paused` is true, only reads with [small replies](Budget::SMALL_REPLY_BYTES) are
    /// executed, for example because earlier replies fill the memory.
    pub fn pause_long_reads(&mut self, is_paused: bool) {
        self.pauses_long_reads = is_paused;
    }

    /// Calls [`LocalState::set_host`]. A snapshot replaces the state, so repeat it before requests
    /// are executed.
    pub fn set_host(&self, host: &Arc<impl Host + 'static>) {
        self.local.set_host(host);
    }

    /// Works like [`Replica::step`], but keeps the answers for [`Self::take_answers`].
    ///
    /// # Errors
    /// After a [`StateMachineError`], this server must stop.
    pub fn step(&mut self, now: Now, event: Event) -> Result<Actions> {
        self.now = now.time;
        if let Event::Peer(_, PeerMessage::UsedKeys(keys)) = &event
            && let Err(error) = self.local.record_reads(self.view().reader, keys)
        {
            error_reply(error)?;
        }

        let was_leader = self.is_leader();
        let mut actions = self.replica.step(now, event)?;

        if let Some(write) = &actions.write
            && write.snapshot.is_some()
        {
            self.local = load_local_state(&self.replica, self.local.memory())?;
        }
        self.local.limit_memory(self.settings.memory_limit);
        self.local
            .record(std::mem::take(&mut actions.learned).ops());
        // A leader has recorded its own changes when it computed them.
        if !was_leader || !self.is_leader() {
            self.local.record(actions.applied.ops());
        }

        if !self.is_leader() {
            self.executor = None;
            // The result of a former leader's script would be dropped.
            if self.has_job_task {
                self.running_scripts.kill_writers();
            }
            actions.messages.extend(self.report_used_keys());
        }

        for (client, answer) in actions.answers.drain(..) {
            match (self.reads.remove(&client), answer) {
                (Some(read), replica::Answer::Readable(time)) => self.read(Read {
                    steady_ms: time.steady_ms,
                    ..read
                })?,
                // The fate of a read's barrier does not matter to the client.
                (Some(_), replica::Answer::Unknown) => {
                    self.answers.push((client, Answer::NoLeader));
                }
                (_, answer) => self.finish_write(client, answer.and_then(decode)),
            }
        }
        Ok(actions)
    }

    /// See [`Replica::observe`].
    pub fn observe(&mut self, peer: raft::NodeId, at: Time, hint: raft::Liveness) {
        self.replica.observe(peer, at, hint);
    }

    /// Returns the time at which the caller must pass [`Event::Tick`], and take the work.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let has_work = !self.work.is_empty() || self.can_start_reads();
        if has_work {
            Some(self.now)
        } else {
            self.replica.deadline()
        }
    }

    /// Returns the new answers to clients.
    pub fn take_answers(&mut self) -> Vec<(Client, Answer)> {
        std::mem::take(&mut self.answers)
    }

    /// Returns the numbers of keys that this server has removed since its start.
    #[must_use]
    pub fn removed(&self) -> Removed {
        self.removed
    }

    /// Keeps the requests for a linearizable read. The caller then passes `client` in an
    /// [`Event::Read`].
    pub fn prepare_read(&mut self, client: Client, requests: Vec<Request>) {
        self.reads.insert(
            client,
            Read {
                client,
                requests,
                checks_expiry: true,
                steady_ms: 0,
            },
        );
    }

    /// Reads without asking the leader. The replies show the state that this server has applied,
    /// which may be outdated by any amount of time, but includes the writes that it has answered.
    /// Keys expire by this server's clock, even if the leader has extended their TTL.
    ///
    /// # Errors
    /// As [`Self::step`].
    pub fn read_stale(&mut self, client: Client, requests: Vec<Request>) -> Result<()> {
        let steady_ms = self.time().map_or(0, |time| time.steady_ms);
        self.read(Read {
            client,
            requests,
            checks_expiry: false,
            steady_ms,
        })
    }

    /// Executes the leader's next job unless it can be slow, and returns what the caller must do.
    ///
    /// # Errors
    /// As [`Self::step`].
    pub fn take_work(&mut self) -> Result<Vec<Work>> {
        self.round_bytes = 0;
        if self.pauses_long_reads {
            self.first_refusal = self.now + MAX_WAIT;
        }
        for queue in [&mut self.batched_reads, &mut self.long_reads] {
            while self.now >= self.first_refusal
                && let Some(read) = queue.pop_overdue(self.now)
            {
                self.answers
                    .push((read.client, Answer::Refused(Refused::Busy)));
            }
        }

        while self.can_start_reads() {
            self.start_reads()?;
        }
        if let Some(job) = self.replica.take_job()? {
            self.start_job(job)?;
        }
        Ok(std::mem::take(&mut self.work))
    }

    /// Takes the result of one of this replica's tasks.
    ///
    /// # Errors
    /// As [`Self::step`].
    pub fn finish(&mut self, finished: Finished) -> Result<()> {
        match *finished.0 {
            Done::Job(result, writer, epoch) => {
                self.has_job_task = false;
                self.finish_job(result, *writer, epoch);
            }
            Done::Reads(tier, executed, rest) => {
                match tier {
                    Tier::Long => self.long_reads.finish_task(rest),
                    Tier::Inline | Tier::Batch => self.batched_reads.finish_task(rest),
                }
                for (read, outcome) in executed {
                    self.finish_read(read, outcome?);
                }
            }
        }
        Ok(())
    }

    fn view(&self) -> View<'_> {
        let machine = self.machine();
        View::new(machine.engine().latest(), machine.time(), &self.local)
    }

    fn start_job(&mut self, job: Job) -> Result<()> {
        // An executor is useless once it has missed writes: its watched keys may have changed.
        let current = self
            .executor
            .take()
            .filter(|_| self.epoch >> EPOCH_COUNTER_BITS == job.term());
        let executor = current.unwrap_or_else(|| {
            self.epoch = (self.epoch + 1).max(job.term() << EPOCH_COUNTER_BITS);
            Executor::new(Arc::clone(&self.local), self.epoch, self.budget.clock)
                .listed_in(self.running_scripts.clone())
        });
        let budget = self.settings.apply(&self.local, write_budget(self.budget));

        let is_long = std::mem::take(&mut self.is_next_job_long) || job.requests().any(can_be_slow);
        let long_requests = if self.has_job_task {
            LongRequests::Refuse
        } else if is_long {
            LongRequests::Execute
        } else {
            LongRequests::Postpone
        };
        let mut writer = Writer {
            executor,
            local: Arc::clone(&self.local),
            budget,
            long_requests,
            has_postponed: false,
            began: (self.budget.clock)(),
            work_bytes: 0,
            removed: Removed::default(),
        };

        let engine = self.machine().engine();
        let epoch = self.epoch;
        if long_requests != LongRequests::Execute {
            let result = job.run(engine.latest(), &mut writer);
            self.finish_job(result, writer, epoch);
            return Ok(());
        }

        let snapshot = applied_snapshot(&**engine)?;
        let run = move || Done::Job(job.run(&*snapshot, &mut writer), Box::new(writer), epoch);
        self.has_job_task = true;
        self.work.push(Work::Run(Task(Box::new(run))));
        Ok(())
    }

    fn finish_job(&mut self, result: JobResult, writer: Writer, epoch: u64) {
        // A newer executor may have replaced this one while its job ran on another thread.
        if epoch == self.epoch {
            self.executor = Some(writer.executor);
            self.is_next_job_long = writer.has_postponed;
            self.removed.expired += writer.removed.expired;
            self.removed.evicted += writer.removed.evicted;
        }
        self.work.push(Work::Step(Event::Executed(result)));
    }

    /// Passes `answer` to `client`. For a follow-up, passes the replies to its read instead.
    fn finish_write(&mut self, client: Client, answer: Answer) {
        let Some((mut replies, follow_up)) = self.held_replies.remove(&client) else {
            return self.answers.push((client, answer));
        };

        let outcome = match &answer {
            Answer::Replies(outcomes) => outcomes.first(),
            _ => None,
        };
        let reply = replies.last_mut().expect("a follow-up belongs to a reply");
        follow_up.finish(outcome, reply);
        self.answers.push((client, Answer::Replies(replies)));
    }

    fn read(&mut self, read: Read) -> Result<()> {
        let mut bytes = self.round_bytes;
        if let Some(first) = read.requests.first()
            && (first.has_script() || bytes >= ROUND_BYTES)
        {
            self.batched_reads.push(self.now, read);
            return Ok(());
        }

        let mut budget = self.read_budget();
        if self.pauses_long_reads {
            budget.reply_bytes = budget.reply_bytes.min(Budget::SMALL_REPLY_BYTES);
        }
        let outcome = read.run(
            self.view(),
            &self.readers,
            &budget,
            Tier::Inline,
            &mut bytes,
        )?;
        self.round_bytes = bytes;
        self.finish_read(read, outcome);
        Ok(())
    }

    fn read_budget(&self) -> Budget {
        Budget {
            scripts: self.settings.scripts,
            ..self.budget
        }
    }

    fn can_start_reads(&self) -> bool {
        !self.pauses_long_reads && (self.batched_reads.is_ready() || self.long_reads.is_ready())
    }

    /// Starts a task for all batched reads, or else for one long read.
    fn start_reads(&mut self) -> Result<()> {
        let snapshot = applied_snapshot(&**self.machine().engine())?;
        let time = self.machine().time();
        let local = Arc::clone(&self.local);
        let readers = Arc::clone(&self.readers);
        let budget = self.read_budget();
        let (tier, mut reads) = if self.batched_reads.is_ready() {
            (Tier::Batch, self.batched_reads.start_task(usize::MAX))
        } else {
            (Tier::Long, self.long_reads.start_task(1))
        };

        let run = move || {
            let mut executed = Vec::new();
            let mut bytes = 0;
            while let Some((_, read)) = reads.pop_front_if(|_| bytes < ROUND_BYTES) {
                let view = View::new(&*snapshot, time, &local);
                let outcome = read.run(view, &readers, &budget, tier, &mut bytes);
                executed.push((read, outcome));
            }
            Done::Reads(tier, executed, reads)
        };
        self.work.push(Work::Run(Task(Box::new(run))));
        Ok(())
    }

    fn finish_read(&mut self, mut read: Read, outcome: ReadOutcome) {
        match outcome {
            ReadOutcome::Replies(replies, None) => {
                self.answers.push((read.client, Answer::Replies(replies)));
            }
            // A stale read must not wait for a leader only to cache its script.
            ReadOutcome::Replies(replies, Some(follow_up))
                if follow_up.request.watched().is_empty() && self.core().leader().is_none() =>
            {
                self.answers.push((read.client, Answer::Replies(replies)));
            }
            ReadOutcome::Replies(replies, Some(follow_up)) => {
                let write = encode(std::slice::from_ref(&follow_up.request));
                self.work
                    .push(Work::Step(Event::Write(vec![(read.client, write)])));
                self.held_replies.insert(read.client, (replies, follow_up));
            }
            ReadOutcome::TooLong => self.long_reads.push(self.now, read),
            ReadOutcome::NeedsBarrier => {
                let barrier = vec![(read.client, replica::Request::Barrier)];
                self.work.push(Work::Step(Event::Write(barrier)));
                // The read is repeated at a time that is in the log, so one barrier is enough.
                read.checks_expiry = false;
                self.reads.insert(read.client, read);
            }
        }
    }

    /// Returns the message that tells the leader which keys it should not evict.
    fn report_used_keys(&mut self) -> Option<(raft::NodeId, PeerMessage)> {
        let leader = self.core().leader()?;
        if self.now < self.next_report {
            return None;
        }

        let keys = self.local.take_reads();
        if keys.is_empty() {
            return None;
        }

        self.next_report = self.now + REPORT_INTERVAL;
        Some((leader, PeerMessage::UsedKeys(keys)))
    }
}

fn load_local_state(replica: &Replica, memory: &Arc<MemoryPool>) -> Result<Arc<LocalState>> {
    let loaded = LocalState::load(replica.machine().engine().latest());
    // The default state is slower, but right for any data.
    let state = loaded.or_else(|error| error_reply(error).map(|_| LocalState::default()));
    Ok(Arc::new(state?.within(memory)))
}

fn decode(replies: Vec<u8>) -> Answer {
    match decode_replies(replies) {
        // The entry only removes keys, because the disk alarm has refused the request after that.
        Some(replies) if replies.is_empty() => Answer::Refused(Refused::DiskFull),
        Some(replies) => Answer::Replies(replies),
        None => Answer::Unknown,
    }
}
