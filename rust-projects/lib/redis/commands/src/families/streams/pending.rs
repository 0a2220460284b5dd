//! Commands that acknowledge, list and take over pending entries.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use super::groups::{no_key_or_group, touch_consumer};
use super::{
    entry_reply, error, id_reply, open, parse_count, parse_id, parse_ids, parse_range, read,
};
use crate::Context;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::{Items, count};
use crate::number::parse_i64;
use crate::parse::arguments::{at_least, one_line};
use crate::parse::options::upper;
use crate::types::{Group, Id, PendingEntry, Stream};

/// XAUTOCLAIM examines at most this many pending entries for each one that it may claim.
const EXAMINED_PER_CLAIM: usize = 10;
/// Number of entries that XAUTOCLAIM claims without the option COUNT.
const DEFAULT_CLAIM_COUNT: usize = 100;

fn find_group(stream: &Stream<'_>, name: &[u8]) -> CommandResult<Group> {
    let group = stream.group(name)?;
    group.ok_or_else(|| no_key_or_group(stream, name, ""))
}

/// Returns the time since the last delivery, in milliseconds.
fn idle_ms(pending: &PendingEntry, context: &Context<'_>) -> u64 {
    context.now.unix_ms().saturating_sub(pending.delivered_ms)
}

/// `XACK key group id ...`: acknowledges entries and returns how many were pending.
pub(crate) fn xack(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut stream = open(context, &args[1])?;
    let Some(mut group) = stream.group(&args[2])? else {
        return Ok(count(0));
    };

    let removed = stream.remove_pending(&mut group, parse_ids(&args[3..])?)?;
    stream.put_group(group)?;
    stream.collection.save(batch, &[])?;
    Ok(count(removed))
}

/// `XPENDING key group [range]`: returns the pending entries in the range, or else a summary.
pub(crate) fn xpending(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let (min_idle_ms, rest) = match &args[3..] {
        [] => return summary(&read(context, &args[1])?, &args[2]),
        // The longest form is `IDLE ms start end count consumer`.
        rest if rest.len() > 6 => return refuse(SYNTAX),
        [name, ms, rest @ ..] if name.eq_ignore_ascii_case(b"IDLE") && !rest.is_empty() => {
            (parse_count(ms)? as u64, rest)
        }
        rest => (0, rest),
    };
    let [start, end, max, consumer @ ..] = rest else {
        return refuse(SYNTAX);
    };
    let max = parse_count(max)?;
    let ids = parse_range(start, end)?;

    let stream = read(context, &args[1])?;
    let group = find_group(&stream, &args[2])?;
    let pending = stream.pending(&group, consumer.first().map(AsRef::as_ref), ids);
    let idle = pending
        .filter(|entry| !matches!(entry, Ok(entry) if idle_ms(entry, context) < min_idle_ms));

    let items = Items::from_elements(context, idle.take(max), |pending| {
        let idle = count(idle_ms(&pending, context));
        let id = id_reply(pending.id);
        let consumer = Reply::Bulk(pending.consumer);
        Reply::Array(vec![id, consumer, idle, count(pending.deliveries)])
    });
    Ok(items?.into_reply())
}

/// Returns the number of pending entries, their smallest and greatest id, and their consumers.
fn summary(stream: &Stream<'_>, group: &[u8]) -> CommandResult {
    let group = find_group(stream, group)?;
    let Some(ends) = stream.pending_ends(&group)? else {
        let none = vec![count(0), Reply::Null, Reply::Null, Reply::NullArray];
        return Ok(Reply::Array(none));
    };

    let consumers = stream.consumers(&group)?.into_iter();
    let owners = consumers.filter(|consumer| consumer.pending > 0).map(Ok);
    let owners = Items::from_elements(stream.collection.context, owners, |owner| {
        let pending = Reply::bulk(owner.pending.to_string());
        Reply::Array(vec![Reply::Bulk(owner.name), pending])
    })?;

    let [first, last] = ends.map(id_reply);
    let len = count(group.pending);
    Ok(Reply::Array(vec![len, first, last, owners.into_reply()]))
}

/// The state of XCLAIM or XAUTOCLAIM, which give pending entries to another consumer.
struct Claim<'a> {
    stream: Stream<'a>,
    group: Group,
    consumer: &'a Bytes,
    options: ClaimOptions,
    claimed: Items,
    /// Pending ids whose entries no longer exist.
    deleted: Vec<Reply>,
    events: Vec<&'static str>,
}

#[derive(Default)]
struct ClaimOptions {
    min_idle_ms: u64,
    /// The time of delivery to store instead of the current time.
    delivered_ms: Option<u64>,
    /// The number of deliveries to store.
    deliveries: Option<u64>,
    /// True if an entry that is not pending is claimed too.
    force: bool,
    /// True if the reply has only ids. This does not count as a delivery.
    just_id: bool,
}

impl<'a> Claim<'a> {
    fn new(stream: Stream<'a>, group: Group, consumer: &'a Bytes, options: ClaimOptions) -> Self {
        Self {
            claimed: Items::new(
                stream.collection.context,
                "the reply",
                "claim fewer entries",
            ),
            stream,
            group,
            consumer,
            options,
            deleted: Vec::new(),
            events: Vec::new(),
        }
    }

    /// Claims `id` if the options allow it. If its entry is deleted, `id` stops being pending.
    /// Returns false if nothing has changed.
    fn take(&mut self, id: Id, old: Option<&PendingEntry>) -> CommandResult<bool> {
        let stream = &mut self.stream;
        let group = &mut self.group;
        let options = &self.options;
        let context = stream.collection.context;
        // An entry can be large, so it is read only for the reply.
        if !stream.contains(id)? {
            self.deleted.push(id_reply(id));
            return Ok(stream.remove_pending(group, vec![id])? > 0);
        }

        let earlier_deliveries = match old {
            Some(old) if idle_ms(old, context) >= options.min_idle_ms => old.deliveries,
            None if options.force => 1,
            _ => return Ok(false),
        };
        let deliveries = earlier_deliveries.saturating_add((!options.just_id).into());
        let pending = PendingEntry {
            id,
            consumer: self.consumer.clone(),
            delivered_ms: options.delivered_ms.unwrap_or(context.now.unix_ms()),
            deliveries: options.deliveries.unwrap_or(deliveries),
        };

        let event = touch_consumer(stream, group, self.consumer)?;
        self.events.extend(event);
        stream.put_pending(group, &pending)?;
        self.claimed.push(if options.just_id {
            id_reply(id)
        } else {
            entry_reply((id, stream.get(id)?.unwrap_or_default()))
        })?;
        Ok(true)
    }

    /// Saves the stream. Returns the claimed entries and the deleted ids.
    fn finish(mut self, batch: &mut Batch) -> CommandResult<[Reply; 2]> {
        if self.stream.consumer(&self.group, self.consumer)?.is_none() {
            let event = touch_consumer(&mut self.stream, &mut self.group, self.consumer)?;
            self.events.extend(event);
        }

        self.stream.put_group(self.group)?;
        self.stream.collection.save(batch, &self.events)?;
        Ok([self.claimed.into_reply(), Reply::Array(self.deleted)])
    }
}

/// Parses the integer `subject` of `command`.
fn claim_number(text: &[u8], subject: &str, command: &str) -> CommandResult<i64> {
    parse_i64(text).ok_or_else(|| error(format!("ERR Invalid {subject} argument for {command}")))
}

impl ClaimOptions {
    fn new(min_idle: &[u8], command: &str) -> CommandResult<Self> {
        let min_idle_ms = claim_number(min_idle, "min-idle-time", command)?;
        Ok(Self {
            min_idle_ms: min_idle_ms.max(0).cast_unsigned(),
            ..Self::default()
        })
    }
}

/// `XCLAIM key group consumer min-idle-time id ...`: takes over pending entries and returns them.
pub(crate) fn xclaim(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let stream = open(context, &args[1])?;
    let mut group = find_group(&stream, &args[2])?;
    let mut options = ClaimOptions::new(&args[4], "XCLAIM")?;
    let ids = Vec::from_iter(args[5..].iter().map_while(|id| parse_id(id).ok()));

    let now_ms = context.now.unix_ms();
    let past = |ms: i64| u64::try_from(ms).ok().filter(|&ms| ms <= now_ms);
    let mut rest = args[5 + ids.len()..].iter();
    while let Some(name) = rest.next() {
        let unknown = || {
            error(format!(
                "ERR Unrecognized XCLAIM option '{}'",
                one_line(name)
            ))
        };
        let mut value = || rest.next().ok_or_else(unknown);
        let mut number = |subject| claim_number(value()?, subject, "XCLAIM");
        match &upper(name)[..] {
            b"FORCE" => options.force = true,
            b"JUSTID" => options.just_id = true,
            b"IDLE" => options.delivered_ms = past(number("IDLE option")?).map(|ms| now_ms - ms),
            b"TIME" => options.delivered_ms = past(number("TIME option")?),
            b"RETRYCOUNT" => options.deliveries = number("RETRYCOUNT option")?.try_into().ok(),
            b"LASTID" => group.last_id = group.last_id.max(parse_id(value()?)?),
            _ => return Err(unknown()),
        }
    }

    stream.prefetch_pending(&group, &ids);
    let mut claim = Claim::new(stream, group, &args[3], options);
    for id in ids {
        let old = claim.stream.get_pending(&claim.group, id)?;
        claim.take(id, old.as_ref())?;
    }

    let [claimed, _] = claim.finish(batch)?;
    Ok(claimed)
}

/// `XAUTOCLAIM key group consumer min-idle-time start ...`: takes over idle pending entries.
/// Returns the next cursor, these entries, and the ids of deleted ones.
pub(crate) fn xautoclaim(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    let mut options = ClaimOptions::new(&args[4], "XAUTOCLAIM")?;
    let ids = parse_range(&args[5], b"+")?;
    let mut wanted = DEFAULT_CLAIM_COUNT;

    let mut rest = args[6..].iter();
    while let Some(name) = rest.next() {
        match (&upper(name)[..], rest.as_slice()) {
            (b"JUSTID", _) => options.just_id = true,
            (b"COUNT", [count, ..]) => {
                rest.next();
                wanted = at_least(1, count, "ERR COUNT must be > 0")? as usize;
            }
            _ => return refuse(SYNTAX),
        }
    }

    let stream = open(context, &args[1])?;
    let group = find_group(&stream, &args[2])?;
    let max_examined = wanted.saturating_mul(EXAMINED_PER_CLAIM);
    // One more than is examined, as the cursor for the next call.
    let candidates = stream.pending(&group, None, ids);
    let candidates: Vec<_> =
        crate::Result::from_iter(candidates.take(max_examined.saturating_add(1)))?;
    let candidate_ids = Vec::from_iter(candidates.iter().map(|entry| entry.id));
    stream.prefetch_pending(&group, &candidate_ids);

    let mut claim = Claim::new(stream, group, &args[3], options);
    let mut candidates = candidates.iter();
    for pending in candidates.by_ref().take(max_examined) {
        if claim.take(pending.id, Some(pending))? {
            wanted -= 1;
        }
        if wanted == 0 {
            break;
        }
    }

    let cursor = id_reply(candidates.next().map_or(Id::MIN, |next| next.id));
    let [claimed, deleted] = claim.finish(batch)?;
    Ok(Reply::Array(vec![cursor, claimed, deleted]))
}
