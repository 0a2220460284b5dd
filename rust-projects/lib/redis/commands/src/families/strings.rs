//! Commands that read and write strings.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, Stop, refuse};
use crate::families::replies::Items;
use crate::keyspace::{CHUNK_BYTES, Metadata};
use crate::parse::arguments::{integer, wrong_arity};
use crate::parse::options::{Condition, Expiry, GetexOptions, SetOptions, TimeUnit};
use crate::{Context, Overlay, Result};

/// `GET key`: returns the value.
pub(crate) fn get(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    value_reply(context, &args[1], context.use_string(&args[1])?)
}

/// `SET key value [NX | XX | IFEQ old | IFNE old] [GET] [EX s | PX ms | EXAT s | PXAT ms |
/// KEEPTTL]`: sets the value and the expiry. Returns OK, or null if the condition does not hold;
/// with GET, the old value.
pub(crate) fn set(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let options = SetOptions::parse(&args[3..])?;
    store(context, batch, &args[1], &args[2], &options, "set")
}

/// `SETNX key value`: sets the value if the key does not exist. Returns 1 if it was set, otherwise
/// 0.
pub(crate) fn setnx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let options = SetOptions {
        condition: Some(Condition::Absent),
        ..SetOptions::default()
    };
    let reply = store(context, batch, &args[1], &args[2], &options, "setnx")?;
    Ok(Reply::Integer(i64::from(reply == Reply::OK)))
}

/// `SETEX key seconds value`: sets the value with an expiry.
pub(crate) fn setex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    set_with_expiry(args, context, batch, TimeUnit::Seconds, "setex")
}

/// `PSETEX key milliseconds value`: sets the value with an expiry.
pub(crate) fn psetex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    set_with_expiry(args, context, batch, TimeUnit::Milliseconds, "psetex")
}

/// `GETSET key value`: sets the value and returns the old one.
pub(crate) fn getset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let options = SetOptions {
        returns_old: true,
        ..SetOptions::default()
    };
    store(context, batch, &args[1], &args[2], &options, "getset")
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`: returns the value and changes the
/// expiry.
pub(crate) fn getex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[1];
    let options = GetexOptions::parse(&args[2..])?;
    let entry = KeyEntry::read_string(context, key)?;
    let Some(old) = entry.metadata() else {
        return Ok(Reply::Null);
    };
    context.note_read(key, old);

    match options {
        GetexOptions::Leave => {}
        // The key has no expiry. Write nothing, because EXEC would treat a write as a change of the
        // key.
        GetexOptions::Persist if old.expires_at_ms.is_none() => {}
        GetexOptions::Persist => {
            entry.set_expiry(batch, None)?;
            context.notify(batch, Class::Generic, "persist", key);
        }
        GetexOptions::Expire(expiry) => {
            let at = expiry.deadline_ms(context, "getex")?;
            if expiry.is_absolute() && context.now.remaining_ms(at) <= 0 {
                entry.remove(batch)?;
                context.notify(batch, Class::Generic, "del", key);
            } else {
                entry.set_expiry(batch, Some(at))?;
                context.notify(batch, Class::Generic, "expire", key);
            }
        }
    }

    value_reply(context, key, Some(old.clone()))
}

/// `GETDEL key`: returns the value and removes the key.
pub(crate) fn getdel(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let entry = KeyEntry::read_string(context, &args[1])?;
    if entry.remove(batch)? {
        context.notify(batch, Class::Generic, "del", &args[1]);
    }
    value_reply(context, &args[1], entry.metadata().cloned())
}

/// `DELEX key [IFEQ value | IFNE value]` of Redis 8.4: removes the key if the condition holds.
/// Returns 1 if it was removed, otherwise 0.
pub(crate) fn delex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let condition = match &args[2..] {
        [] => None,
        [name, value] => match Condition::comparison(name, value) {
            None => return refuse("ERR Invalid condition. Use IFEQ or IFNE"),
            condition => condition,
        },
        _ => return Err(Stop::Refuse(wrong_arity("delex"))),
    };
    remove_if(condition, context, &args[1], batch)
}

/// `DELIFEQ key value` of Valkey 9: the same as DELEX with IFEQ.
pub(crate) fn delifeq(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    remove_if(Some(Condition::Equal(&args[2])), context, &args[1], batch)
}

fn remove_if(
    condition: Option<Condition<'_>>,
    context: &Context<'_>,
    key: &[u8],
    batch: &mut Batch,
) -> CommandResult {
    let entry = match condition {
        Some(_) => KeyEntry::read_string(context, key)?,
        None => KeyEntry::read(context, key)?,
    };

    let removes =
        entry.metadata().is_some() && condition_holds(condition, context, key, entry.metadata())?;
    if removes {
        entry.remove(batch)?;
        context.notify(batch, Class::Generic, "del", key);
    }
    Ok(Reply::Integer(removes.into()))
}

/// `MGET key ...`: returns the values of several keys.
pub(crate) fn mget(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let mut items = Items::new(context, "the reply", "ask for fewer keys at a time");
    // An expired value does not count towards the limit on the reply, so read it only once.
    let mut missing = BTreeSet::new();
    for key in &args[1..] {
        let metadata = if missing.contains(key) {
            None
        } else {
            context
                .use_key(key)?
                .filter(|metadata| metadata.collection().is_none())
        };

        match &metadata {
            Some(metadata) => items.check_fits(metadata.len())?,
            None => {
                missing.insert(key);
            }
        }
        items.push(value_reply(context, key, metadata)?)?;
    }
    Ok(items.into_reply())
}

/// `MSET key value ...`: sets the values of several keys.
pub(crate) fn mset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let pairs = pairs(&args[1..], context, "mset")?;
    set_all(pairs, context, batch)?;
    Ok(Reply::OK)
}

/// `MSETNX key value ...`: sets all keys and returns 1, or returns 0 if one of them exists.
pub(crate) fn msetnx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let pairs = pairs(&args[1..], context, "msetnx")?;
    for key in pairs.iter().map(|[key, _]| key).collect::<BTreeSet<_>>() {
        if context.has(key)? {
            return Ok(Reply::Integer(0));
        }
    }

    set_all(pairs, context, batch)?;
    Ok(Reply::Integer(1))
}

/// `STRLEN key`: returns the length of the value in bytes.
pub(crate) fn strlen(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let value = context.use_string(&args[1])?;
    Ok(length(value.map_or(0, |value| value.len())))
}

/// `APPEND key value`: appends to the value and returns the new length.
pub(crate) fn append(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[1];
    let suffix = &args[2];
    context.check_key(key)?;
    let entry = KeyEntry::read_string(context, key)?;
    context.check_len((entry.len() + suffix.len()) as u64)?;

    context.notify(batch, Class::String, "append", key);
    Ok(length(entry.write_at(batch, entry.len(), suffix)?))
}

/// `GETRANGE key start end`: returns a part of the value. Both ends are inclusive, and negative
/// ones count from the end.
pub(crate) fn getrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let start = integer(&args[2])?;
    let end = integer(&args[3])?;

    if let Some(metadata) = context.use_string(&args[1])?
        && let Some(range) = range_within(metadata.len(), start, end)
    {
        check_reply(context, &metadata, range.len())?;
        let part = metadata.part(context.reader, &args[1], range)?;
        return Ok(Reply::Bulk(part));
    }
    Ok(Reply::Bulk(Bytes::new()))
}

/// Returns the positions from `start` to `end` that are below `len`, or `None` if there are none.
/// Both ends are inclusive, and negative ones count from `len`.
pub(crate) fn range_within(len: usize, start: i64, end: i64) -> Option<Range<usize>> {
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    if start < 0 && end < 0 && start > end {
        return None;
    }

    let from_end = |at: i64| if at < 0 { (len + at).max(0) } else { at };
    let start = from_end(start);
    let end = from_end(end).min(len - 1);
    (start <= end).then(|| start as usize..end as usize + 1)
}

/// `SETRANGE key offset value`: overwrites a part of the value and returns the new length. Fills a
/// gap with zero bytes.
pub(crate) fn setrange(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[1];
    let patch = &args[3];
    let Ok(offset) = u64::try_from(integer(&args[2])?) else {
        return refuse("ERR offset is out of range");
    };

    context.check_key(key)?;
    let entry = KeyEntry::read_string(context, key)?;
    if patch.is_empty() {
        return Ok(length(entry.len()));
    }

    context.check_len(offset.saturating_add(patch.len() as u64))?;
    context.notify(batch, Class::String, "setrange", key);
    // The offset is below the limit on the length of values, which is a usize.
    Ok(length(entry.write_at(batch, offset as usize, patch)?))
}

/// Implements SET and related commands. Reads the old value only if an option needs it.
fn store(
    context: &Context<'_>,
    batch: &mut Batch,
    key: &Bytes,
    payload: &Bytes,
    options: &SetOptions<'_>,
    command: &str,
) -> CommandResult {
    let deadline_ms = match &options.expiry {
        Some(expiry) => Some(expiry.deadline_ms(context, command)?),
        None => None,
    };
    context.check(key, payload)?;

    let compares = matches!(
        options.condition,
        Some(Condition::Equal(_) | Condition::Different(_))
    );
    let entry = if options.returns_old || compares {
        KeyEntry::read_string(context, key)?
    } else if options.needs_old() {
        KeyEntry::read(context, key)?
    } else {
        KeyEntry::for_overwrite(context, key)?
    };

    let old = entry.metadata();
    let is_allowed = condition_holds(options.condition, context, key, old)?;
    if is_allowed {
        let kept_expiry = entry.expires_at_ms().filter(|_| options.keeps_expiry);
        entry.set(batch, payload, deadline_ms.or(kept_expiry))?;
        context.notify(batch, Class::String, "set", key);
        if deadline_ms.is_some() {
            context.notify(batch, Class::Generic, "expire", key);
        }
    }

    if options.returns_old {
        value_reply(context, key, old.cloned())
    } else if is_allowed {
        Ok(Reply::OK)
    } else {
        Ok(Reply::Null)
    }
}

/// Returns whether `key`, whose current value is `old`, meets the condition.
fn condition_holds(
    condition: Option<Condition<'_>>,
    context: &Context<'_>,
    key: &[u8],
    old: Option<&Metadata>,
) -> CommandResult<bool> {
    let equals = |value: &[u8]| match old {
        Some(metadata) if metadata.len() == value.len() => metadata
            .clone()
            .into_payload(context.reader, key)
            .map(|payload| payload == value),
        _ => Ok(false),
    };

    Ok(match condition {
        None => true,
        Some(Condition::Absent) => old.is_none(),
        Some(Condition::Present) => old.is_some(),
        Some(Condition::Equal(value)) => equals(value)?,
        Some(Condition::Different(value)) => !equals(value)?,
    })
}

fn set_with_expiry(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    unit: TimeUnit,
    command: &str,
) -> CommandResult {
    let options = SetOptions {
        expiry: Some(Expiry::after(unit, &args[2])),
        ..SetOptions::default()
    };
    store(context, batch, &args[1], &args[3], &options, command)
}

/// Returns the arguments as key-value pairs. Refuses the command if a value is missing or the pairs
/// are too long for the engine.
fn pairs<'a>(
    args: &'a [Bytes],
    context: &Context<'_>,
    command: &str,
) -> CommandResult<&'a [[Bytes; 2]]> {
    let (pairs, []) = args.as_chunks() else {
        return Err(Stop::Refuse(wrong_arity(command)));
    };

    let mut batch_bytes = 0_usize;
    for [key, payload] in pairs {
        context.check(key, payload)?;
        // Each record also has one byte for its column and one for its flags.
        batch_bytes += 2 + key.len() + payload.len();
    }

    let max = context.limits.batch_bytes;
    if batch_bytes > max {
        return Err(Stop::Fail(crate::Error::OverBudget(format!(
            "the pairs take more than {max} bytes"
        ))));
    }
    Ok(pairs)
}

fn set_all(pairs: &[[Bytes; 2]], context: &Context<'_>, batch: &mut Batch) -> Result<()> {
    let mut overlay = Overlay::new(context.reader);
    for [key, payload] in pairs {
        let before = batch.len();
        let context = Context {
            reader: &overlay,
            ..*context
        };
        let entry = KeyEntry::for_overwrite(&context, key)?;
        entry.set(batch, payload, None)?;
        context.notify(batch, Class::String, "set", key);

        // Later pairs must see the new chunks, and a repeated key must not read the old value
        // again.
        if payload.len() > CHUNK_BYTES || entry.was_found() {
            overlay.apply(&batch.ops()[before..]);
        }
    }
    Ok(())
}

/// Returns the value of `key` as a reply, or null if `metadata` is `None`.
#[inline]
fn value_reply(context: &Context<'_>, key: &[u8], metadata: Option<Metadata>) -> CommandResult {
    let Some(metadata) = metadata else {
        return Ok(Reply::Null);
    };
    check_reply(context, &metadata, metadata.len())?;
    Ok(Reply::Bulk(metadata.into_payload(context.reader, key)?))
}

/// Refuses the command if `len` bytes of a value are too many for a reply. A value without chunks
/// is in memory already, so it has no limit.
#[inline]
fn check_reply(context: &Context<'_>, metadata: &Metadata, len: usize) -> CommandResult<()> {
    let max = context.max_reply_bytes;
    if len > max && metadata.inline().is_none() {
        return Err(Stop::Fail(crate::Error::OverBudget(format!(
            "the reply would take more than {max} bytes: read the value in parts with GETRANGE"
        ))));
    }
    Ok(())
}

fn length(len: usize) -> Reply {
    Reply::Integer(i64::try_from(len).unwrap_or(i64::MAX))
}
