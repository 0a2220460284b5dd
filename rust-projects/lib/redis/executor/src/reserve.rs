//! The writes that the workers of a queue may still make at the memory limit.
//!
//! Workers must write in order to drain a queue, and they use the same commands as producers. So
//! above the limit, a request first runs as if there were room. Unless its outcome is a worker's,
//! it is discarded, and runs again under the rules of Redis.
//!
//! | outcome | needed by |
//! |---|---|
//! | takes an element out of a collection | BullMQ and RQ, to start and to finish a job |
//! | writes a key with a TTL | the locks of BullMQ; the heartbeats of RQ and Sidekiq |
//! | only overwrites the fields of a hash | RQ, for the status of a job |
//! | writes only hashes, sets and sorted sets | Celery's unacknowledged jobs; Sidekiq's retries |
//!
//! These writes use a [`Reserve`] above the limit. Taking an element works even beyond the ceiling.

use commands::eviction::{Growth, Reserve};
use commands::keyspace;
use resp::Reply;
use storage::{Batch, Op};

use crate::Request;

/// Memory in bytes that taking one element may add: a lock, an entry in a list of active or of
/// finished jobs, and a new page at the end of a list.
const JOB_MEMORY_BYTES: u64 = 4 << 10;
/// The commands that only take elements out of a list. They can add a record, by splitting a page.
const LIST_POPS: [&str; 10] = [
    "BLMOVE",
    "BLMPOP",
    "BLPOP",
    "BRPOP",
    "BRPOPLPUSH",
    "LMOVE",
    "LMPOP",
    "LPOP",
    "RPOP",
    "RPOPLPUSH",
];

/// Returns true if `request` may use the reserve. It has returned `reply`, and has added the
/// changes from the index `start` on to `batch`.
pub(crate) fn may_use_reserve(
    request: &Request,
    reply: &Reply,
    batch: &Batch,
    start: usize,
    reserve: Reserve,
) -> bool {
    let changes = &batch.ops()[start..];
    let takes_element = batch.frees_space();
    takes_element || changes.is_empty() || is_bookkeeping(request, reply, changes, reserve)
}

/// Returns true if `request`, whose changes are in `batch`, may cause this `growth` beyond the
/// ceiling. Once the index has exhausted its memory, only plain pops may.
pub(crate) fn may_pass_ceiling(
    request: &Request,
    batch: &Batch,
    growth: Growth,
    is_exhausted: bool,
) -> bool {
    let takes_element = batch.frees_space() && growth.memory_bytes <= JOB_MEMORY_BYTES;
    let only_pops = || {
        request
            .calls()
            .iter()
            .all(|call| LIST_POPS.contains(&call.id.name()))
    };
    takes_element && (!is_exhausted || (only_pops() && !growth.adds_key))
}

/// Returns true if a request looks like a worker's record of its own state, or of a job's.
fn is_bookkeeping(request: &Request, reply: &Reply, changes: &[Op], reserve: Reserve) -> bool {
    let names = || request.calls().iter().map(|call| call.id.name());
    if names().any(|name| matches!(name, "LPUSH" | "RPUSH")) {
        return false;
    }

    let puts = || {
        changes.iter().filter_map(|op| match op {
            Op::Put { key, value } => Some((key, value)),
            Op::Delete { .. } | Op::DeleteRange { .. } => None,
        })
    };

    // Locks and heartbeats expire.
    let has_ttl = puts().any(|(key, value)| keyspace::expiry_in(key, value).is_some());

    // A job's status is overwritten. HSET replies with the number of new fields.
    let overwrites_fields = names().eq(["HSET"]) && *reply == Reply::Integer(0);

    // A popped job is lost unless the worker can register it as unacknowledged, or for a retry.
    // Producers schedule jobs in the same way, so such writes get only half of the reserve.
    let mut are_tables = puts()
        .filter_map(|(key, value)| keyspace::describes_table(key, value))
        .peekable();
    let registers = are_tables.peek().is_some() && are_tables.all(|is_table| is_table);

    has_ttl || overwrites_fields || (registers && reserve == Reserve::Ample)
}
