//! Executes requests over the pending state, and turns their effects into log entries.

use bytes::Bytes;
use raft::{Refused, Term};
use storage::clock::StoreTime;
use storage::{Overlay, Reader};

use super::alarm::DiskAlarm;
use super::pending::PendingState;
use crate::client::Client;
use crate::format::record::{Body, Effects, Record, Source};
use crate::format::request::{Request, RequestId};
use crate::state::sessions::WINDOW;

/// The code that gives requests their meaning. Only the leader runs it, so it need not be
/// deterministic. Its effects may be dropped, and the request may then be executed again.
pub trait Application {
    /// Executes a [`Request::Execute`].
    ///
    /// # Errors
    /// See [`Failure`].
    fn execute(
        &mut self,
        request: &Bytes,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), Failure>;

    /// Does a bounded part of the regular work, such as the removal of expired keys. Returns true
    /// if more is due.
    ///
    /// # Errors
    /// See [`Failure`].
    fn maintain(&mut self, transaction: &mut Transaction<'_>) -> Result<bool, Failure>;

    /// Returns true if the job should leave its remaining requests to the next job, so that the
    /// effects so far are committed first.
    fn should_yield(&self) -> bool;
}

/// The reason why an [`Application`] did not complete its work.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The client gets this refusal, unless the application has already written effects.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The request must begin the next job, for example to run on another thread. The effects that
    /// the application has written count as maintenance, so they must not include replies.
    #[error("the request needs another job")]
    Postponed,
    /// The engine cannot be read. The whole job has no effect, and the server stops.
    #[error(transparent)]
    Engine(#[from] storage::Error),
}

/// An application's access to the pending state. All that it writes for one request becomes one
/// log entry.
pub struct Transaction<'a> {
    /// The time of the execution.
    pub now: StoreTime,
    /// The steady time of the last entry that an application has written, or of a later entry.
    pub logged_ms: u64,
    /// The application sets this if its replies are only right from this steady time on.
    pub needed_ms: u64,
    /// The application sets this if it has executed the whole request, so that a
    /// [`Successor`](crate::Successor) may follow.
    pub is_complete: bool,
    overlay: Overlay<'a>,
    alarm: DiskAlarm,
    written: Option<Effects>,
}

impl Transaction<'_> {
    /// Returns the data after all earlier writes, committed or not.
    #[must_use]
    pub fn reader(&self) -> &dyn Reader {
        &self.overlay
    }

    /// Appends changes and replies to the log entry.
    ///
    /// # Errors
    /// The disk alarm refuses the effects. Earlier effects remain.
    pub fn write(&mut self, mut effects: Effects) -> Result<(), Refused> {
        self.alarm.admit_over(&self.overlay, &mut effects)?;
        self.overlay.apply(effects.batch.ops());

        match &mut self.written {
            None => self.written = Some(effects),
            Some(all) => {
                all.frees_space &= effects.frees_space;
                all.batch.extend(effects.batch);
                all.replies.extend(effects.replies);
                all.broadcast.extend(effects.broadcast);
            }
        }
        Ok(())
    }
}

/// A request in a [`Job`].
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) origin: RequestId,
    pub(crate) request: Request,
    /// The headroom of the server that answers the client. It must store the effects first.
    pub(crate) headroom: u64,
    /// `None` for the request of another server.
    pub(crate) own: Option<OwnRequest>,
}

/// A request from a client that is connected to the leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnRequest {
    pub(crate) client: Client,
    /// See [`crate::Successor::after`].
    pub(crate) after: Option<Client>,
    /// True if no other attempt of the request exists.
    pub(crate) is_first_attempt: bool,
}

/// The result of a [`Task`].
#[derive(Debug)]
pub(crate) enum Outcome {
    Logged,
    /// The leader's own client gets these replies without a log entry, because nothing has changed.
    Unchanged(Client, Vec<u8>),
    Refused(Refused),
}

/// The identity of a [`Job`]. The leader drops the result of any job except its latest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobId {
    pub(crate) term: Term,
    pub(crate) number: u64,
}

/// Requests that the leader must execute, with the pending state before them.
#[derive(Debug)]
pub struct Job {
    pub(crate) id: JobId,
    pub(crate) pending: PendingState,
    pub(crate) steady_ms: u64,
    pub(crate) alarm: DiskAlarm,
    /// True if the job begins with [`Application::maintain`].
    pub(crate) maintains: bool,
    /// A new offset of the Unix time, which takes effect after the maintenance.
    pub(crate) offset_ms: Option<i64>,
    pub(crate) tasks: Vec<Task>,
}

/// The result of a [`Job`], for [`crate::Event::Executed`].
#[derive(Debug)]
pub struct JobResult {
    pub(crate) id: JobId,
    pub(crate) executed: storage::Result<Box<Executed>>,
}

#[derive(Debug)]
pub(crate) struct Executed {
    /// The encoded records. Encoding and freeing millions of changes takes seconds, so the job's
    /// thread does it.
    pub(crate) entries: Vec<Bytes>,
    /// The size in bytes of the effects in each entry, for the disk alarm.
    pub(crate) written: Vec<u64>,
    /// The pending state after `entries`.
    pub(crate) pending: PendingState,
    /// One for each of the job's first tasks.
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) needs_maintenance: bool,
}

impl Job {
    /// Returns the leader's term. Within a term, the application sees every write.
    #[must_use]
    pub fn term(&self) -> Term {
        self.id.term
    }

    /// Returns the requests for the application, so that the caller can choose a thread.
    pub fn requests(&self) -> impl Iterator<Item = &Bytes> {
        self.tasks.iter().filter_map(|task| match &task.request {
            Request::Execute(bytes) => Some(bytes),
            Request::Barrier | Request::Attest(_) => None,
        })
    }

    /// Executes the requests in order. `applied` is the state machine's data at the time of
    /// [`crate::Replica::take_job`]: the engine itself before the next step, or else a snapshot.
    pub fn run(self, applied: &dyn Reader, application: &mut dyn Application) -> JobResult {
        JobResult {
            id: self.id,
            executed: self.execute(applied, application).map(Box::new),
        }
    }

    fn execute(
        mut self,
        applied: &dyn Reader,
        application: &mut dyn Application,
    ) -> storage::Result<Executed> {
        let logged = self.pending.state.time;
        let mut transaction = Transaction {
            now: StoreTime {
                steady_ms: self.steady_ms,
                ..logged
            },
            logged_ms: logged.steady_ms,
            needed_ms: 0,
            is_complete: false,
            overlay: Overlay::with_changes(applied, std::mem::take(&mut self.pending.changes)),
            alarm: self.alarm,
            written: None,
        };
        let mut executed = Executed {
            entries: Vec::new(),
            written: Vec::new(),
            pending: self.pending,
            outcomes: Vec::new(),
            needs_maintenance: false,
        };

        if self.maintains {
            executed.maintain(self.offset_ms, &mut transaction, application)?;
        }

        for task in self.tasks {
            transaction.alarm.headroom = self.alarm.headroom.min(task.headroom);
            let outcome = executed.request(task, &mut transaction, application);
            if matches!(outcome, Err(Failure::Postponed)) {
                executed.push_maintenance(&mut transaction);
                break;
            }

            let outcome = separate_refusal(outcome)?.unwrap_or_else(Outcome::Refused);
            executed.outcomes.push(outcome);
            if application.should_yield() {
                break;
            }
        }

        executed.pending.changes = transaction.overlay.into_changes();
        Ok(executed)
    }
}

impl Executed {
    fn maintain(
        &mut self,
        offset_ms: Option<i64>,
        transaction: &mut Transaction<'_>,
        application: &mut dyn Application,
    ) -> storage::Result<()> {
        let has_more = separate_refusal(application.maintain(transaction))?;
        self.needs_maintenance = has_more == Ok(true);
        self.push_maintenance(transaction);

        // If the time goes back, expired keys that are still stored would exist again.
        if let Some(ms) = offset_ms
            && (ms > transaction.now.offset_ms || has_more == Ok(false))
        {
            transaction.now.offset_ms = ms;
            self.push(Body::ClockOffset(ms), transaction.now);
        }
        Ok(())
    }

    fn request(
        &mut self,
        task: Task,
        transaction: &mut Transaction<'_>,
        application: &mut dyn Application,
    ) -> Result<Outcome, Failure> {
        // The entry of an earlier attempt answers a retry.
        if self.pending.state.sessions.contains(&task.origin) {
            return Ok(Outcome::Logged);
        }
        if let Some(after) = task.own.and_then(|own| own.after)
            && !self.pending.completed.iter().rev().any(|&it| it == after)
        {
            return Err(Refused::Busy.into());
        }

        (transaction.needed_ms, transaction.is_complete) = (0, false);
        let source = Source::Request(task.origin);
        let body = match task.request {
            Request::Execute(request) => {
                let outcome = match application.execute(&request, transaction) {
                    Err(Failure::Postponed) => return Err(Failure::Postponed),
                    outcome => separate_refusal(outcome)?,
                };
                // Effects from before a refusal are already in the pending state, so they must get
                // into the log.
                let effects = match (transaction.written.take(), outcome) {
                    (None, Err(why)) => return Err(why.into()),
                    (written, _) => written.unwrap_or_default(),
                };

                // A successor keeps its entry, so that further ones can follow it.
                if let Some(own) = task
                    .own
                    .filter(|it| it.is_first_attempt && it.after.is_none())
                    && effects.batch.is_empty()
                    && effects.broadcast.is_empty()
                    && transaction.needed_ms <= transaction.logged_ms
                {
                    return Ok(Outcome::Unchanged(own.client, effects.replies));
                }
                Body::Write(source, effects)
            }
            // Reads wait for this entry, so it passes the disk alarm.
            Request::Barrier => Body::Write(source, Effects::default()),
            Request::Attest(request) => {
                transaction.alarm.admit(&Effects::default())?;
                Body::AttestRequest(task.origin, request)
            }
        };

        self.push(body, transaction.now);
        if let Some(own) = task.own.filter(|_| transaction.is_complete) {
            let completed = &mut self.pending.completed;
            if completed.len() as u64 >= WINDOW {
                completed.pop_front();
            }
            completed.push_back(own.client);
        }
        Ok(Outcome::Logged)
    }

    fn push_maintenance(&mut self, transaction: &mut Transaction<'_>) {
        if let Some(effects) = transaction.written.take() {
            self.push(Body::Write(Source::Maintenance, effects), transaction.now);
        }
    }

    fn push(&mut self, body: Body, now: StoreTime) {
        let logged = &self.pending.state;
        assert!(
            now.steady_ms >= logged.time.steady_ms,
            "the time in the log never goes back"
        );
        assert!(
            !body
                .origin()
                .is_some_and(|id| logged.sessions.contains(&id)),
            "a request is executed at most once"
        );

        let record = Record {
            stamp_ms: now.steady_ms,
            body,
        };
        self.pending.state.advance(&record);

        if let Body::Write(_, effects) = &record.body {
            self.written.push(effects.size() as u64);
        }
        self.entries.push(record.encode());
    }
}

/// Separates the failures that end the job from refusals.
fn separate_refusal<T>(result: Result<T, Failure>) -> storage::Result<Result<T, Refused>> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Failure::Refused(why)) => Ok(Err(why)),
        Err(Failure::Postponed) => Ok(Err(Refused::Busy)),
        Err(Failure::Engine(error)) => Err(error),
    }
}
