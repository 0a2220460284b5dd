//! Executes scripts and watched transactions on a snapshot of the leader's state. The module
//! `scripts` decides when they run.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use commands::{LocalState, Overlay, Scripts};
use raft::{Index, LogId};
use resp::{Protocol, Reply};
use storage::{Batch, Reader};

use crate::executor::{self, Bounds, ExecutionContext, op_bytes};
use crate::record::{Request, RequestId};
use crate::state_machine::{ApplyState, StateMachine, StateMachineError};
use crate::watches::{self, KnownWatches};

/// Maximum size of the changes and replies of one request. They are one log entry, which must fit
/// into one message between servers.
const MAX_ENTRY_BYTES: usize = 32 << 20;
/// Maximum size of a change in a log entry, without its key and value.
const OP_OVERHEAD_BYTES: usize = 11;
/// When a job has run scripts for this long, it leaves its remaining requests to the next job, so
/// that the waiting writes can continue.
const JOB_TIME: Duration = Duration::from_millis(20);
/// When a job has read and written this many bytes, it leaves its remaining requests to the next
/// job.
const JOB_BYTES: usize = 8 << 20;

/// The result of a request that the leader has executed, as it is stored in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Executed {
    pub(crate) batch: Batch,
    /// An array with the reply to each command, in RESP3. If the request was not executed, one
    /// reply that is valid for all its commands.
    pub(crate) replies: Bytes,
    /// The log indexes of the WATCH commands that this request ends.
    pub(crate) watches: Vec<Index>,
}

/// Requests that the leader must execute, and the state that they need.
pub struct Job {
    /// The state machine's own values at the time of the job.
    apply_state: ApplyState,
    view: Box<dyn Reader + Send + Sync>,
    local: Arc<LocalState>,
    watches: KnownWatches,
    /// See [`Bounds::read_replies`].
    read_replies: usize,
    /// `None` for a request that was sent again after it was executed.
    requests: Vec<Option<Request>>,
    /// See [`ExecutionContext::cancellation_token`].
    cancellation_token: Weak<()>,
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job")
            .field("base", &self.apply_state.applied)
            .finish_non_exhaustive()
    }
}

/// The results of a [`Job`], for [`crate::Event::Executed`].
#[derive(Debug)]
pub struct JobResult {
    /// The last log entry in the state on which the requests were executed.
    pub(crate) base: LogId,
    /// The time at which the requests were executed. Their log entries must have this time:
    /// otherwise a key could expire between two requests.
    pub(crate) stamp_ms: u64,
    /// The results of the first requests of the job, at least one.
    pub(crate) executed: Vec<Option<Executed>>,
}

impl Job {
    pub(crate) fn new<'a>(
        machine: &StateMachine,
        stamp_ms: u64,
        requests: impl Iterator<Item = (RequestId, &'a Request)>,
        cancellation_token: Weak<()>,
    ) -> Result<Self, StateMachineError> {
        // Skip exactly the requests that the state machine would skip, because later requests see
        // the changes of earlier ones.
        let mut apply_state = machine.apply_state.clone();
        let requests: Vec<_> = requests
            .map(|(origin, request)| apply_state.sessions.admit(&origin).then(|| request.clone()))
            .collect();
        apply_state.pass(stamp_ms);
        let ids = requests.iter().flatten().filter_map(watches::ids).flatten();
        Ok(Self {
            view: machine.engine.snapshot()?,
            local: Arc::clone(&machine.local),
            watches: machine
                .watches
                .copy(ids, apply_state.execution_context(&machine.local).now),
            read_replies: machine.bounds.read_replies,
            apply_state,
            requests,
            cancellation_token,
        })
    }

    /// Executes the requests in order. Changes nothing but the interpreter.
    #[must_use]
    pub fn run(mut self, scripts: &dyn Scripts) -> JobResult {
        let execution = ExecutionContext {
            scripts: Some(scripts),
            cancellation_token: Some(&self.cancellation_token),
            ..self.apply_state.execution_context(&self.local)
        };
        let mut overlay = Overlay::new(&*self.view);
        let (mut time, mut bytes, mut executed) = (Duration::ZERO, 0, Vec::new());
        for request in &self.requests {
            executed.push(request.as_ref().map(|request| {
                let watches = watches::ids(request).unwrap_or_default();
                let result = match watches
                    .iter()
                    .all(|&id| self.watches.unchanged(id, execution.now).is_some())
                {
                    true => execute(request, &overlay, execution, self.read_replies, &mut bytes),
                    false => Err(Reply::Null),
                };
                let (batch, replies) =
                    result.unwrap_or_else(|reply| (Batch::new(), encode(&reply)));
                overlay.apply(batch.ops());
                self.watches.touch(batch.ops());
                Executed {
                    batch,
                    replies,
                    watches,
                }
            }));
            time += scripts.end_request();
            if time >= JOB_TIME || bytes >= JOB_BYTES {
                break;
            }
        }
        JobResult {
            base: self.apply_state.applied,
            stamp_ms: execution.now.steady_ms,
            executed,
        }
    }
}

/// Returns the changes and the encoded replies of a request, or an error reply for the whole
/// request. Adds the bytes read and written to `work`.
fn execute(
    request: &Request,
    reader: &dyn Reader,
    execution: ExecutionContext<'_>,
    read_replies: usize,
    work: &mut usize,
) -> Result<(Batch, Bytes), Reply> {
    let mut batch = Batch::new();
    // This only limits the memory. The check below refuses the request as a whole.
    let bounds = Bounds {
        written: 2 * MAX_ENTRY_BYTES,
        read_replies,
        ..Bounds::default()
    };
    let run = || executor::apply(request, reader, execution, bounds, true, &mut batch);
    // The leader waits for the job's result, so even a panic in the interpreter must give one.
    let mut effects = catch_unwind(AssertUnwindSafe(run))
        .map_err(|_| {
            Reply::error("ERR internal error; nothing was done, see the leader's log output")
        })?
        .map_err(|error| Reply::error(format!("ERR {error}; nothing was done")))?;
    if let (Some(_), Some(last)) = (watches::ids(request), effects.replies.last_mut()) {
        *last = Reply::OK;
    }
    let replies = Reply::Array(effects.replies);
    let written: usize = batch
        .ops()
        .iter()
        .map(|op| OP_OVERHEAD_BYTES + op_bytes(op))
        .sum();
    *work += effects.read_bytes + written;
    let fits = |bytes: usize| written + bytes <= MAX_ENTRY_BYTES;
    match fits(replies.memory_bytes()).then(|| encode(&replies)) {
        Some(encoded) if fits(encoded.len()) => {
            *work += encoded.len();
            Ok((batch, encoded))
        }
        _ => Err(Reply::error(format!(
            "ERR the commands would write and return more than {MAX_ENTRY_BYTES} bytes; nothing was done, send fewer commands at a time"
        ))),
    }
}

fn encode(reply: &Reply) -> Bytes {
    let mut bytes = Vec::new();
    reply.encode(Protocol::Resp3, &mut bytes);
    bytes.into()
}
