//! XREAD and XREADGROUP. They only try once: see [`crate::Blocking`].

use std::collections::btree_map::{BTreeMap, Entry};
use std::ops::Range;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use super::groups::{no_key_or_group, see_consumer};
use super::{entries_reply, entry_reply, id_reply, open, parse_count, parse_id, read};
use crate::error::{Outcome, SYNTAX, refuse};
use crate::families::replies::Items;
use crate::number::parse_i64;
use crate::parse::options::upper;
use crate::types::{Group, Id, Pending, Stream};
use crate::{Blocking, Context};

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
    pub(crate) fn parse(args: &'a [Bytes]) -> Outcome<Self> {
        let has_group = args[0].eq_ignore_ascii_case(b"XREADGROUP");
        let (mut read, mut rest) = (Self::default(), &args[1..]);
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
            return refuse(
                "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be \
                 specified.",
            );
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

fn parse_timeout(text: &[u8]) -> Outcome<Blocking> {
    let timeout_ms = match parse_i64(text) {
        None => return refuse("ERR timeout is not an integer or out of range"),
        Some(..0) => return refuse("ERR timeout is negative"),
        Some(ms) => (ms > 0).then_some(ms.cast_unsigned()),
    };
    Ok(Blocking { timeout_ms })
}

/// Executes XREAD or XREADGROUP.
pub(crate) fn xread(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let request = Read::parse(args)?;
    let mut found = Items::new(context, "the reply", "ask for fewer entries with COUNT");
    // A key can occur twice, but must be opened and saved only once.
    let mut streams = BTreeMap::new();
    for (key, id) in request.streams(args) {
        let entries = if let Some(member) = request.member {
            let (stream, events) = match streams.entry(key) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert((open(context, key)?, Vec::new())),
            };
            read_in_group(stream, id, member, &request, events)?
        } else {
            read_after(&read(context, key)?, id, &request)?
        };
        if let Some(entries) = entries {
            found.push(Reply::Bulk(key.clone()))?;
            found.push(entries)?;
        }
    }
    for (stream, events) in streams.into_values() {
        stream.0.save(batch, &events)?;
    }
    Ok(match found.into_pairs() {
        found if found.is_empty() => Reply::NullArray,
        found => Reply::NestedMap(found),
    })
}

/// Returns the entries after `id`, if there are any.
fn read_after(stream: &Stream<'_>, id: &[u8], request: &Read<'_>) -> Outcome<Option<Reply>> {
    let ids = match id {
        b"$" => return Ok(None),
        b">" => {
            return refuse(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                 <group> <consumer> option.",
            );
        }
        _ => parse_id(id)?.above(),
    };
    let entries = entries_reply(stream, ids, Direction::Forward, request.max_entries())?;
    Ok((entries != Reply::Array(Vec::new())).then_some(entries))
}

/// Delivers the new entries if `id` is `>`, and otherwise the consumer's pending entries after
/// `id`. Without new entries, it changes nothing: a change would wake the other waiting consumers.
fn read_in_group(
    stream: &mut Stream<'_>,
    id: &[u8],
    (group, consumer): (&Bytes, &Bytes),
    request: &Read<'_>,
    events: &mut Vec<&str>,
) -> Outcome<Option<Reply>> {
    let missing = || no_key_or_group(stream, group, " in XREADGROUP with GROUP option");
    let mut group = stream.group(group)?.ok_or_else(missing)?;
    let (deliveries, entries) = match id {
        b"$" => return refuse("ERR The $ ID is meaningless in the context of XREADGROUP: use >"),
        b">" => match deliver_new(stream, &mut group, consumer, request)? {
            Some(delivered) => delivered,
            None => return Ok(None),
        },
        _ => deliver_again(stream, &group, consumer, parse_id(id)?, request)?,
    };
    events.extend(see_consumer(stream, &mut group, consumer)?);
    for pending in &deliveries {
        stream.put_pending(&mut group, pending)?;
    }
    stream.put_group(group)?;
    Ok(Some(entries.into_reply()))
}

/// Moves `group` past its next entries. Returns the pending entries to store, and the reply.
fn deliver_new(
    stream: &Stream<'_>,
    group: &mut Group,
    consumer: &Bytes,
    request: &Read<'_>,
) -> Outcome<Option<(Vec<Pending>, Items)>> {
    let (context, mut ids) = (stream.0.context, Vec::new());
    let entries = stream.entries(group.last_id.above(), Direction::Forward);
    let entries = entries.take(request.max_entries());
    let entries = entries.inspect(|entry| ids.extend(entry.iter().map(|(id, _)| *id)));
    let entries = Items::of(context, entries, |entry| [entry_reply(entry)])?;
    if ids.is_empty() {
        return Ok(None);
    }
    stream.advance(group, &ids)?;
    if request.no_ack {
        ids.clear();
    }
    stream.prefetch_pending(group, &ids);
    let delivery = |id| Pending {
        id,
        consumer: consumer.clone(),
        delivered_ms: context.now.unix_ms(),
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
) -> Outcome<(Vec<Pending>, Items)> {
    let (context, mut deliveries) = (stream.0.context, Vec::new());
    let owned = stream.pending(group, Some(consumer), id.above());
    let entries = owned.take(request.max_entries()).map(|pending| {
        let pending = pending?;
        let id = pending.id;
        let Some(contents) = stream.get(id)? else {
            return Ok(Reply::Array(vec![id_reply(id), Reply::NullArray]));
        };
        deliveries.push(Pending {
            delivered_ms: context.now.unix_ms(),
            deliveries: pending.deliveries.saturating_add(1),
            ..pending
        });
        Ok(entry_reply((id, contents)))
    });
    let entries = Items::of(context, entries, |entry| [entry])?;
    Ok((deliveries, entries))
}
