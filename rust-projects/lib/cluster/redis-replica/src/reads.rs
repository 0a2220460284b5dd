//! Requests that only read. Every server executes them on its applied data.

use std::collections::VecDeque;

use bytes::Bytes;
use commands::{Database, LocalState};
use executor::{Budget, Effects, FollowUp, MAX_WAIT, Readers, Request, View, execute};
use raft::Time;
use replica::{Client, MAX_ATTESTED_BYTES};
use resp::Reply;
use storage::Reader;
use storage::clock::StoreTime;

use crate::snapshot::error_reply;

/// A client's further requests wait once the earlier ones have read and returned this many bytes.
pub(crate) const SHORT_BYTES: usize = Budget::SHORT_BYTES;

/// The consecutive reads of one client.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) client: Client,
    pub(crate) requests: Vec<Request>,
    /// False if the replies may depend on a time that is not in the log yet.
    pub(crate) checks_expiry: bool,
    pub(crate) steady_ms: u64,
}

/// The place where a read runs. A read that is too much for one tier moves on to the next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    /// The thread that runs Raft executes short reads, but no scripts: their time limit is not
    /// exact.
    Inline,
    /// One task at a time executes the short reads of many clients.
    Batch,
    /// Each read has a task of its own, and its whole budget.
    Long,
}

pub(crate) enum ReadOutcome {
    /// The replies to the first requests, and the follow-up of the last of them.
    Replies(Vec<Reply>, Option<FollowUp>),
    /// A key has expired after the last applied entry: see [`replica::Answer::Readable`].
    NeedsBarrier,
    /// The first request is not short.
    TooLong,
}

impl Read {
    /// Executes the first requests on `applied`, and adds the bytes of their reads and replies to
    /// `work_bytes`.
    pub(crate) fn run(
        &self,
        applied: View<'_>,
        readers: &Readers,
        budget: &Budget,
        tier: Tier,
        work_bytes: &mut usize,
    ) -> storage::Result<ReadOutcome> {
        let mut view = applied;
        view.now.steady_ms = view.now.steady_ms.max(self.steady_ms);

        let mut effects = Effects::default();
        let mut reply_bytes = 0;
        let mut follow_up = None;
        let mut replies = Vec::with_capacity(self.requests.len());
        for request in &self.requests {
            let result = match tier {
                Tier::Inline if request.has_script() => break,
                Tier::Inline | Tier::Batch => {
                    readers.execute(request, &view, &budget.shortened(request), &mut effects)
                }
                Tier::Long => readers.execute_long(request, &view, budget, &mut effects),
            };
            let reply = match result {
                Err(error) if error.exceeds_budget() && tier != Tier::Long => break,
                result => result.or_else(error_reply)?,
            };

            reply_bytes += reply.memory_bytes();
            // The work of a scan depends on its pattern and on deleted keys, which are not counted.
            if request.can_be_slow() {
                reply_bytes += SHORT_BYTES / 8;
            }
            replies.push(reply);

            follow_up = FollowUp::of(request, &effects);
            if follow_up.is_some()
                || reply_bytes + effects.read_bytes >= SHORT_BYTES
                || reply_bytes >= budget.reply_bytes
            {
                break;
            }
        }

        *work_bytes += reply_bytes + effects.read_bytes;
        Ok(if replies.is_empty() && !self.requests.is_empty() {
            *work_bytes += SHORT_BYTES;
            ReadOutcome::TooLong
        } else if self.checks_expiry && effects.expired_from_ms > applied.now.steady_ms {
            ReadOutcome::NeedsBarrier
        } else {
            ReadOutcome::Replies(replies, follow_up)
        })
    }
}

/// Reads in the order of their arrival, each with the time at which it is refused.
pub(crate) type WaitingReads = VecDeque<(Time, Read)>;

/// The reads that wait for a task of one [`Tier`].
pub(crate) struct ReadQueue {
    waiting: WaitingReads,
    tasks: usize,
    pub(crate) max_tasks: usize,
}

impl ReadQueue {
    pub(crate) fn new(max_tasks: usize) -> Self {
        Self {
            waiting: WaitingReads::new(),
            tasks: 0,
            max_tasks,
        }
    }

    pub(crate) fn push(&mut self, now: Time, read: Read) {
        self.waiting.push_back((now + MAX_WAIT, read));
    }

    /// Removes a read that has waited for [`MAX_WAIT`].
    pub(crate) fn pop_overdue(&mut self, now: Time) -> Option<Read> {
        let (_, read) = self
            .waiting
            .pop_front_if(|(deadline, _)| *deadline <= now)?;
        Some(read)
    }

    /// Returns true if a read waits, and another task may start.
    pub(crate) fn is_ready(&self) -> bool {
        !self.waiting.is_empty() && self.tasks < self.max_tasks
    }

    /// Takes the reads for a new task.
    pub(crate) fn start_task(&mut self, max_reads: usize) -> WaitingReads {
        self.tasks += 1;
        let count = max_reads.min(self.waiting.len());
        self.waiting.drain(..count).collect()
    }

    /// Ends a task. The reads that it has not reached stay ahead of those that came later.
    pub(crate) fn finish_task(&mut self, rest: WaitingReads) {
        self.tasks -= 1;
        for read in rest.into_iter().rev() {
            self.waiting.push_front(read);
        }
    }
}

/// The [`replica::ValueReader`] for the Redis keys of database 0.
///
/// # Errors
/// The engine cannot be read.
pub fn attested_value(
    reader: &dyn Reader,
    now: StoreTime,
    key: &Bytes,
) -> storage::Result<Result<Option<Bytes>, String>> {
    let local = LocalState::default();
    let view = View::new(reader, now, &local);
    let read = |name: &'static str| {
        let request = match Request::command(Database::default(), vec![name.into(), key.clone()]) {
            Ok(request) => request,
            Err(refusal) => return Ok(refusal),
        };
        execute(&request, &view, &Budget::default(), &mut Effects::default()).or_else(error_reply)
    };

    // Check the length first, so that GET never returns a value that is too long.
    if matches!(read("STRLEN")?, Reply::Integer(len) if len > MAX_ATTESTED_BYTES as i64) {
        return Ok(Err(format!(
            "ERR only values of up to {MAX_ATTESTED_BYTES} bytes can be attested: store the hash of a longer value"
        )));
    }

    Ok(match read("GET")? {
        Reply::Bulk(value) => Ok(Some(value)),
        Reply::Null => Ok(None),
        Reply::Error(text) => Err(text.to_string()),
        _ => Err("ERR only strings can be attested".to_owned()),
    })
}
