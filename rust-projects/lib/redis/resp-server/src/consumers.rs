//! XGROUP DELCONSUMER for a consumer with more pending entries than one request can delete.
//!
//! A group's pending entries are stored in the order of their ids. If they belong to several
//! consumers, each one needs its own deletion, and a full store lacks the memory for all of them.
//! Unlike other removals, the command has no count or range with which the client could split it.
//! So the connection acknowledges the entries in batches, and then repeats the command.

use std::time::Duration;

use bytes::Bytes;
use commands::{Database, TooLarge};
use executor::{Body, Request};
use resp::Reply;

use crate::Backend;
use crate::backend::submit_one;

/// Number of entries that one request acknowledges.
const BATCH_ENTRIES: i64 = 1000;
/// Interval at which a batch is repeated while a snapshot leaves it no memory.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Acknowledges the oldest entries of a consumer, and returns their number. This must be atomic,
/// or it could acknowledge an entry that another consumer has just claimed.
const ACKNOWLEDGE: &str = "
    local stream, group, consumer, count = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
    local ids = {}
    for i, entry in ipairs(redis.call('XPENDING', stream, group, '-', '+', count, consumer)) do
        ids[i] = entry[1]
    end
    return #ids > 0 and redis.call('XACK', stream, group, unpack(ids)) or 0";

/// Returns the key, the group and the consumer if `request` is XGROUP DELCONSUMER.
#[inline]
pub(crate) fn deleted_by(request: &Request) -> Option<&[Bytes; 3]> {
    let Body::Command(call) = request.body() else {
        return None;
    };
    let ([_, subcommand], names) = call.args.split_first_chunk()?;
    let names = names.try_into().ok()?;
    (call.id.name() == "XGROUP" && subcommand.eq_ignore_ascii_case(b"DELCONSUMER")).then_some(names)
}

/// Deletes the consumer in batches if `reply` says that `request` was too large, and replaces the
/// reply.
pub(crate) async fn finish_deletion(
    request: &Request,
    database: Database,
    reply: &mut Reply,
    backend: &mut impl Backend,
) {
    let lacks_memory = TooLarge::of(reply).is_some() || is_pinned(reply);
    let Some(names) = deleted_by(request).filter(|_| lacks_memory) else {
        return;
    };

    let mut args = Vec::from(["EVAL", ACKNOWLEDGE, "1"].map(Bytes::from));
    args.extend_from_slice(names);
    args.push(BATCH_ENTRIES.to_string().into());
    let batch = Request::command(database, args).expect("internal commands are valid");

    let mut removed = 0;
    let last_reply = loop {
        match submit_patiently(backend, &batch).await {
            Reply::Integer(BATCH_ENTRIES) => removed += BATCH_ENTRIES,
            Reply::Integer(count) => {
                removed += count;
                break submit_patiently(backend, request).await;
            }
            error => break error,
        }
    };

    *reply = match last_reply {
        Reply::Integer(rest) => Reply::Integer(removed + rest),
        Reply::Error(cause) if removed > 0 => Reply::error(format!(
            "ERR deleted only {removed} pending entries of the consumer: repeat the command (the last step failed with: {cause})"
        )),
        error => error,
    };
}

/// Executes `request` as soon as no snapshot keeps the deleted entries in a full memory.
async fn submit_patiently(backend: &mut impl Backend, request: &Request) -> Reply {
    loop {
        let reply = submit_one(backend, request.clone()).await;
        if !is_pinned(&reply) {
            return reply;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn is_pinned(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text == commands::PINNED_MEMORY)
}
