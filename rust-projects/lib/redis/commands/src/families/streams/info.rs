//! XINFO, which describes a stream, its groups and their consumers.

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use super::groups::{invalid_options, no_group};
use super::{NO_SUCH_KEY, entries_reply, entry_reply, id_reply, read};
use crate::Context;
use crate::error::{CommandResult, Stop, refuse};
use crate::families::replies::{Items, count};
use crate::parse::arguments::integer;
use crate::parse::subcommand;
use crate::types::{Group, Id, Stream};

/// Default length of the lists of entries and of pending entries in XINFO STREAM FULL.
const FULL_COUNT: usize = 10;

type Field = (&'static str, Reply);

/// `XINFO STREAM | GROUPS | CONSUMERS key ...`: returns a description as fields and values.
pub(crate) fn xinfo(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let name = subcommand::check("XINFO", args).map_err(Stop::Refuse)?.name;
    if name == "HELP" {
        return Ok(subcommand::help("XINFO"));
    }

    let stream = &read(context, &args[2])?;
    if !stream.collection.exists() {
        return refuse(NO_SUCH_KEY);
    }

    let is = |arg: &Bytes, word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
    match (name, &args[3..]) {
        ("CONSUMERS", [group]) => consumers(stream, group),
        ("GROUPS", _) => list(stream, stream.groups()?, |group| {
            let head = [
                ("name", Reply::Bulk(group.name.clone())),
                ("consumers", count(group.consumers)),
                ("pending", count(group.pending)),
            ];
            Ok(Reply::map(
                head.into_iter().chain(progress(stream, &group)?),
            ))
        }),
        (_, []) => overview(stream),
        (_, [word]) if is(word, "FULL") => full(stream, FULL_COUNT),
        (_, [word, option, max]) if is(word, "FULL") && is(option, "COUNT") => {
            match integer(max)? {
                0 => full(stream, usize::MAX),
                max => full(stream, max.try_into().unwrap_or(FULL_COUNT)),
            }
        }
        _ => Err(invalid_options("XINFO", args)),
    }
}

/// Returns an array with a description of each of `elements`.
fn list<T>(
    stream: &Stream<'_>,
    elements: Vec<T>,
    describe: impl Fn(T) -> CommandResult,
) -> CommandResult {
    let mut items = Items::new(
        stream.collection.context,
        "the reply",
        "ask for fewer details",
    );
    for element in elements {
        items.push(describe(element)?)?;
    }
    Ok(items.into_reply())
}

fn consumers(stream: &Stream<'_>, name: &[u8]) -> CommandResult {
    let group = stream.group(name)?.ok_or_else(|| no_group(stream, name))?;
    let now_ms = stream.collection.context.now.unix_ms();
    list(stream, stream.consumers(&group)?, |consumer| {
        // Only the time of a consumer's last successful read or claim is stored.
        let inactive_ms = now_ms.saturating_sub(consumer.seen_ms);
        Ok(Reply::map([
            ("name", Reply::Bulk(consumer.name)),
            ("pending", count(consumer.pending)),
            ("idle", count(inactive_ms)),
            ("inactive", count(inactive_ms)),
        ]))
    })
}

fn progress(stream: &Stream<'_>, group: &Group) -> CommandResult<[Field; 3]> {
    let lag = stream.lag(group)?;
    Ok([
        ("last-delivered-id", id_reply(group.last_id)),
        (
            "entries-read",
            group.entries_read.map_or(Reply::Null, count),
        ),
        ("lag", lag.map_or(Reply::Null, Reply::Integer)),
    ])
}

/// Returns the fields with which both forms of XINFO STREAM begin, and `more`.
fn describe_stream<const N: usize>(stream: &Stream<'_>, more: [Field; N]) -> CommandResult {
    let head = [
        ("length", count(stream.len())),
        // There is no such tree, but clients expect these fields.
        ("radix-tree-keys", count(0)),
        ("radix-tree-nodes", count(0)),
        ("last-generated-id", id_reply(stream.last_id())),
        ("max-deleted-entry-id", id_reply(stream.max_deleted_id()?)),
        ("entries-added", count(stream.entries_added())),
        ("recorded-first-entry-id", id_reply(stream.first_id())),
    ];
    Ok(Reply::map(head.into_iter().chain(more)))
}

fn overview(stream: &Stream<'_>) -> CommandResult {
    let end = |direction| -> CommandResult {
        let entry = stream.entries(Id::ALL, direction).next().transpose()?;
        Ok(entry.map_or(Reply::Null, entry_reply))
    };
    let fields = [
        ("groups", count(stream.groups()?.len())),
        ("first-entry", end(Direction::Forward)?),
        ("last-entry", end(Direction::Reverse)?),
    ];
    describe_stream(stream, fields)
}

fn full(stream: &Stream<'_>, max: usize) -> CommandResult {
    let entries = entries_reply(stream, Id::ALL, Direction::Forward, max)?;
    let groups = list(stream, stream.groups()?, |group| {
        full_group(stream, &group, max)
    })?;
    describe_stream(stream, [("entries", entries), ("groups", groups)])
}

fn full_group(stream: &Stream<'_>, group: &Group, max: usize) -> CommandResult {
    let pending_of = |consumer: Option<&[u8]>| -> CommandResult {
        let pending = stream.pending(group, consumer, Id::ALL).take(max);
        let items = Items::from_elements(stream.collection.context, pending, |pending| {
            let mut parts = vec![id_reply(pending.id)];
            if consumer.is_none() {
                parts.push(Reply::Bulk(pending.consumer));
            }
            parts.extend([pending.delivered_ms, pending.deliveries].map(count));
            Reply::Array(parts)
        });
        Ok(items?.into_reply())
    };

    let consumers = list(stream, stream.consumers(group)?, |consumer| {
        Ok(Reply::map([
            ("name", Reply::Bulk(consumer.name.clone())),
            ("seen-time", count(consumer.seen_ms)),
            ("active-time", count(consumer.seen_ms)),
            ("pel-count", count(consumer.pending)),
            ("pending", pending_of(Some(&consumer.name))?),
        ]))
    })?;

    let mut fields = vec![("name", Reply::Bulk(group.name.clone()))];
    fields.extend(progress(stream, group)?);
    fields.extend([
        ("pel-count", count(group.pending)),
        ("pending", pending_of(None)?),
        ("consumers", consumers),
    ]);
    Ok(Reply::map(fields))
}
