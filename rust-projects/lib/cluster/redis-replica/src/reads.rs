//! Requests that only read. Every server executes them on its applied data.

use std::time::Duration;

use bytes::Bytes;
use commands::{Database, LocalState};
use executor::{Budget, Effects, Request, View, execute};
use replica::{Client, MAX_ATTESTED_BYTES};
use resp::Reply;
use storage::Reader;
use storage::clock::StoreTime;

use crate::snapshot::error_reply;

/// A request is short if it reads and returns at most this many bytes. A client's further requests
/// wait once the earlier ones have reached this amount together.
pub(crate) const SHORT_BYTES: usize = 1 << 20;
/// The same for the time of a request that scans keys.
const SHORT_TIME: Duration = Duration::from_millis(5);

/// The consecutive reads of one client.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) client: Client,
    pub(crate) requests: Vec<Request>,
    /// False if the replies may depend on a time that is not in the log yet.
    pub(crate) checks_expiry: bool,
    pub(crate) steady_ms: u64,
}

/// The limit on a read, which depends on the thread that executes it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadLimit {
    /// The thread that runs Raft executes only short requests.
    Short,
    /// On another thread, a request may use its whole budget.
    WholeBudget,
}

pub(crate) enum ReadOutcome {
    /// The replies to the first requests.
    Replies(Vec<Reply>),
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
        mut budget: Budget,
        limit: ReadLimit,
        work_bytes: &mut usize,
    ) -> storage::Result<ReadOutcome> {
        let must_be_short = limit == ReadLimit::Short;
        let mut view = applied;
        view.now.steady_ms = view.now.steady_ms.max(self.steady_ms);

        let mut effects = Effects::default();
        let mut reply_bytes = 0;
        let mut replies = Vec::with_capacity(self.requests.len());
        for request in &self.requests {
            if must_be_short {
                budget.reply_bytes = budget.reply_bytes.min(SHORT_BYTES);
                budget.read_bytes = SHORT_BYTES;
                budget.read_time = request.can_be_slow().then_some(SHORT_TIME);
            }
            let reply = match execute(request, &view, &budget, &mut effects) {
                Err(commands::Error::OverBudget(_)) if must_be_short => break,
                result => result.or_else(error_reply)?,
            };

            reply_bytes += reply.memory_bytes();
            // The work of a scan depends on its pattern and on deleted keys, which are not counted.
            if request.can_be_slow() {
                reply_bytes += SHORT_BYTES / 8;
            }
            replies.push(reply);
            if reply_bytes + effects.read_bytes >= SHORT_BYTES {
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
            ReadOutcome::Replies(replies)
        })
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
