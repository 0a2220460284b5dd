//! XREAD and XREADGROUP. They only try once: see [`crate::Blocking`].

use std::collections::btree_map::{BTreeMap, Entry};
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use super::groups::{no_key_or_group, touch_consumer};
use super::{entry_reply, id_reply, open, parse_count, parse_id, read};
use crate::RequestMemory;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::Items;
use crate::number::parse_i64;
use crate::parse::options::upper;
use crate::types::{Group, Id, PendingEntry, Stream};
use crate::{Blocking, Context, Error};

/// A reply is never shortened below this size, in bytes. A caller that sets a lower limit expects
/// an error, and then executes the command again in a place for long requests.
const MIN_SHORTENED_BYTES: usize = 8 << 20;

/// Estimated size of the records of a pending entry without the consumer's name, in bytes.
const PENDING_ENTRY_BYTES: usize = 128;
/// Memory that a request needs to deliver a small entry, in bytes: for its reply and two changes.
const DELIVERY_MEMORY_BYTES: usize = 2 << 10;

/// The arguments of XREAD or XREADGROUP.
#[derive(Default)]
pub(crate) struct Read<'a> {
    /// Positions of the keys among the arguments. An id for each key follows them.
    pub(crate) keys: Range<usize>,
    pub(crate) blocking: Option<Blocking>,
    /// Maximum number of entries from each stream; 0 for all.
    count: usize,
    /// The names of the group and of the consumer.
    pub(crate) member: Option<(&'a Bytes, &'a Bytes)>,
    /// True if new entries do not become pending.
    no_ack: bool,
}

impl<'a> Read<'a> {
    pub(crate) fn parse(args: &'a [Bytes]) -> CommandResult<Self> {
        let has_group = args[0].eq_ignore_ascii_case(b"XREADGROUP");
        let mut read = Self::default();
        let mut rest = &args[1..];

        let streams = loop {
            let Some((name, after)) = rest.split_first() else {
                return refuse(SYNTAX);
            };
            rest = match (&upper(name)[..], after) {
                (b"STREAMS", [_, ..]) => break after,
                (b"BLOCK", [timeout, rest @ ..]) => {
                    read.blocking = Some(parse_timeout(timeout)?);
                    rest
                }
                (b"COUNT", [count, rest @ ..]) => {
                    read.count = parse_count(count)?;
                    rest
                }
                (b"GROUP", [group, consumer, rest @ ..]) if has_group => {
                    read.member = Some((group, consumer));
                    rest
                }
                (b"NOACK", _) if has_group => {
                    read.no_ack = true;
                    after
                }
                (name @ b"GROUP", [_, _, ..]) | (name @ b"NOACK", _) => {
                    return Err(super::error(format!(
                        "ERR The {} option is only supported by XREADGROUP. You called XREAD \
                         instead.",
                        name.escape_ascii()
                    )));
                }
                _ => return refuse(SYNTAX),
            };
        };

        if streams.len() % 2 == 1 {
            let (command, newest) = if has_group {
                ("xreadgroup", '>')
            } else {
                ("xread", '$')
            };
            return Err(super::error(format!(
                "ERR Unbalanced '{command}' list of streams: for each stream key an ID or \
                 '{newest}' must be specified."
            )));
        }
        if has_group && read.member.is_none() {
            return refuse("ERR Missing GROUP option for XREADGROUP");
        }

        read.keys = args.len() - streams.len()..args.len() - streams.len() / 2;
        Ok(read)
    }

    /// Returns each key with its id.
    fn streams(&self, args: &'a [Bytes]) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
        args[self.keys.clone()].iter().zip(&args[self.keys.end..])
    }

    fn max_entries(&self) -> usize {
        match self.count {
            0 => usize::MAX,
            count => count,
        }
    }
}

/// The room that is left in a request. A consumer with a large backlog gets the entries that fit,
/// and the others with its next calls.
struct ReadBudget {
    reply_bytes: usize,
    /// Number of entries that can still become pending.
    deliveries: usize,
}

impl ReadBudget {
    /// Takes half of each limit, so that a script or a transaction can go on.
    fn new(context: &Context<'_>, request: &Read<'_>) -> Self {
        // A pending entry has two records, and one of them has the consumer's name.
        let deliveries = request.member.map_or(usize::MAX, |(_, consumer)| {
            let by_size = context.limits.batch_bytes / (PENDING_ENTRY_BYTES + consumer.len());
            let free_bytes = context
                .memory
                .map_or(usize::MAX, RequestMemory::available_bytes);
            let by_memory = free_bytes / (DELIVERY_MEMORY_BYTES + 8 * consumer.len());
            by_size.min(by_memory).min(context.limits.batch_keys / 2) / 2
        });

        Self {
            reply_bytes: MIN_SHORTENED_BYTES.max(context.max_reply_bytes / 2),
            deliveries,
        }
    }

    /// Returns the first of `entries` that fit. Each stream gets at least one. An entry is a
    /// receipt, from which the caller can record the delivery, and a reply.
    fn fill<T>(
        &mut self,
        entries: impl Iterator<Item = crate::Result<(T, Reply)>>,
    ) -> CommandResult<(Vec<T>, Vec<Reply>)> {
        let mut receipts = Vec::new();
        let mut replies = Vec::new();

        for entry in entries {
            let (receipt, reply) = match entry {
                // The entries before a damaged one are delivered first.
                Err(Error::DamagedEntry { .. }) if !replies.is_empty() => break,
                entry => entry?,
            };

            let bytes = reply.memory_bytes();
            if !replies.is_empty() && (bytes > self.reply_bytes || self.deliveries == 0) {
                break;
            }
            self.reply_bytes = self.reply_bytes.saturating_sub(bytes);
            self.deliveries = self.deliveries.saturating_sub(1);
            receipts.push(receipt);
            replies.push(reply);
        }
        Ok((receipts, replies))
    }
}

fn parse_timeout(text: &[u8]) -> CommandResult<Blocking> {
    let timeout_ms = match parse_i64(text) {
        None => return refuse("ERR timeout is not an integer or out of range"),
        Some(..0) => return refuse("ERR timeout is negative"),
        Some(ms) => (ms > 0).then_some(ms.cast_unsigned()),
    };
    Ok(Blocking { timeout_ms })
}

/// `XREAD` or `XREADGROUP ... STREAMS key ... id ...`: returns the entries after each id, or null.
pub(crate) fn xread(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let request = Read::parse(args)?;

    // A small delivery would pass the ceiling like a pop, but only XACK frees its records.
    let adds_pending = || request.streams(args).any(|(_, id)| id == ">");
    if request.member.is_some()
        && !request.no_ack
        && context.local.is_beyond_ceiling()
        && adds_pending()
    {
        return refuse(crate::OUT_OF_MEMORY);
    }

    let mut found = Items::new(context, "the reply", "ask for fewer entries with COUNT");
    let mut budget = ReadBudget::new(context, &request);

    // A key can occur twice, but must be opened and saved only once.
    let mut streams = BTreeMap::new();
    for (key, id) in request.streams(args) {
        let entries = if let Some(member) = request.member {
            let (stream, events) = match streams.entry(key) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert((open(context, key)?, Vec::new())),
            };
            read_in_group(stream, id, member, &request, &mut budget, events)?
        } else {
            read_after(&read(context, key)?, id, &request, &mut budget)?
        };
        if let Some(entries) = entries {
            found.push((Reply::Bulk(key.clone()), entries))?;
        }
    }

    for (stream, events) in streams.into_values() {
        stream.collection.save(batch, &events)?;
    }
    Ok(match found.into_pairs() {
        found if found.is_empty() => Reply::NullArray,
        found => Reply::NestedMap(found),
    })
}

/// Returns the entries after `id`, if there are any.
fn read_after(
    stream: &Stream<'_>,
    id: &[u8],
    request: &Read<'_>,
    budget: &mut ReadBudget,
) -> CommandResult<Option<Reply>> {
    let ids = match id {
        // `$` stands for the last id, which no entry follows.
        b"$" => return Ok(None),
        b">" => {
            return refuse(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                 <group> <consumer> option.",
            );
        }
        _ => parse_id(id)?.above(),
    };

    let (_, entries) = budget.fill(entries_in(stream, ids, request))?;
    Ok((!entries.is_empty()).then_some(Reply::Array(entries)))
}

/// Returns the requested number of entries in `ids`, each as its id and its reply.
fn entries_in<'a>(
    stream: &'a Stream<'_>,
    ids: RangeInclusive<Id>,
    request: &Read<'_>,
) -> impl Iterator<Item = crate::Result<(Id, Reply)>> + use<'a> {
    let entries = stream
        .entries(ids, Direction::Forward)
        .take(request.max_entries());
    entries.map(|entry| entry.map(|(id, contents)| (id, entry_reply((id, contents)))))
}

/// Delivers the new entries if `id` is `>`, and otherwise the consumer's pending entries after
/// `id`. Without new entries, it only creates a missing consumer: a change by each attempt would
/// wake the other waiting consumers.
fn read_in_group(
    stream: &mut Stream<'_>,
    id: &[u8],
    (group, consumer): (&Bytes, &Bytes),
    request: &Read<'_>,
    budget: &mut ReadBudget,
    events: &mut Vec<&str>,
) -> CommandResult<Option<Reply>> {
    let missing = || no_key_or_group(stream, group, " in XREADGROUP with GROUP option");
    let mut group = stream.group(group)?.ok_or_else(missing)?;
    let (deliveries, entries) = match id {
        b"$" => return refuse("ERR The $ ID is meaningless in the context of XREADGROUP: use >"),
        b">" => match deliver_new(stream, &mut group, consumer, request, budget)? {
            Some(delivered) => delivered,
            None => {
                if stream.consumer(&group, consumer)?.is_none() {
                    events.extend(touch_consumer(stream, &mut group, consumer)?);
                    stream.put_group(group)?;
                }
                return Ok(None);
            }
        },
        _ => deliver_again(stream, &group, consumer, parse_id(id)?, request, budget)?,
    };

    events.extend(touch_consumer(stream, &mut group, consumer)?);
    for pending in &deliveries {
        stream.put_pending(&mut group, pending)?;
    }
    stream.put_group(group)?;
    Ok(Some(Reply::Array(entries)))
}

/// Moves `group` past its next entries. Returns the pending entries to store, and the reply.
fn deliver_new(
    stream: &Stream<'_>,
    group: &mut Group,
    consumer: &Bytes,
    request: &Read<'_>,
    budget: &mut ReadBudget,
) -> CommandResult<Option<(Vec<PendingEntry>, Vec<Reply>)>> {
    let (mut ids, entries) = budget.fill(entries_in(stream, group.last_id.above(), request))?;
    if ids.is_empty() {
        return Ok(None);
    }

    stream.advance(group, &ids)?;
    if request.no_ack {
        ids.clear();
    }
    stream.prefetch_pending(group, &ids);

    let delivery = |id| PendingEntry {
        id,
        consumer: consumer.clone(),
        delivered_ms: stream.collection.context.now.unix_ms(),
        deliveries: 1,
    };
    Ok(Some((ids.into_iter().map(delivery).collect(), entries)))
}

/// Returns the next delivery of the consumer's pending entries after `id`, and the reply.
fn deliver_again(
    stream: &Stream<'_>,
    group: &Group,
    consumer: &[u8],
    id: Id,
    request: &Read<'_>,
    budget: &mut ReadBudget,
) -> CommandResult<(Vec<PendingEntry>, Vec<Reply>)> {
    let owned = stream.pending(group, Some(consumer), id.above());
    let entries = owned.take(request.max_entries()).map(|pending| {
        let pending = pending?;
        let id = pending.id;
        let Some(contents) = stream.get(id)? else {
            return Ok((None, Reply::Array(vec![id_reply(id), Reply::NullArray])));
        };

        let delivery = PendingEntry {
            delivered_ms: stream.collection.context.now.unix_ms(),
            deliveries: pending.deliveries.saturating_add(1),
            ..pending
        };
        Ok((Some(delivery), entry_reply((id, contents))))
    });

    let (deliveries, entries) = budget.fill(entries)?;
    Ok((deliveries.into_iter().flatten().collect(), entries))
}
