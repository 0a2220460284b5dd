//! Commands that read and write strings.

use bytes::Bytes;
use storage::Batch;
use wire::Reply;

use crate::command::wrong_arity;
use crate::error::{NOT_AN_INTEGER, Outcome, Stop, refuse};
use crate::items::Items;
use crate::keyspace::{self, Value};
use crate::number::parse_i64;
use crate::options::{Condition, Expiry, GetexOptions, SetOptions, TimeUnit};
use crate::{Context, Result};

/// `GET key`: returns the value.
pub(crate) fn get(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    Ok(payload_or_null(context.get(&args[1])?))
}

/// `SET key value [NX | XX] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`: sets the value and the expiry.
pub(crate) fn set(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let options = SetOptions::parse(&args[3..])?;
    store(context, batch, &args[1], &args[2], &options, "set")
}

/// `SETNX key value`: sets the value if the key does not exist. Returns 1 if it was set, otherwise 0.
pub(crate) fn setnx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let options = SetOptions {
        condition: Some(Condition::Absent),
        ..SetOptions::default()
    };
    let reply = store(context, batch, &args[1], &args[2], &options, "setnx")?;
    Ok(Reply::Integer(i64::from(reply == Reply::OK)))
}

/// `SETEX key seconds value`: sets the value with an expiry.
pub(crate) fn setex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    set_with_expiry(args, context, batch, TimeUnit::Seconds, "setex")
}

/// `PSETEX key milliseconds value`: sets the value with an expiry.
pub(crate) fn psetex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    set_with_expiry(args, context, batch, TimeUnit::Milliseconds, "psetex")
}

/// `GETSET key value`: sets the value and returns the old one.
pub(crate) fn getset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let options = SetOptions {
        returns_old: true,
        ..SetOptions::default()
    };
    store(context, batch, &args[1], &args[2], &options, "getset")
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`: returns the value and changes the expiry.
pub(crate) fn getex(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let key = &args[1];
    let options = GetexOptions::parse(&args[2..])?;
    let Some(old) = context.get(key)? else {
        return Ok(Reply::Null);
    };
    match options {
        GetexOptions::Leave => {}
        // The key has no expiry. Write nothing, because EXEC would treat a write as a change of the key.
        GetexOptions::Persist if old.expires_at_ms.is_none() => {}
        GetexOptions::Persist => keyspace::change_expiry(batch, key, &old, None),
        GetexOptions::Expire(expiry) => {
            let at = expiry.deadline_ms(context.now_ms, "getex")?;
            if expiry.is_absolute() && at <= context.now_ms {
                keyspace::remove_known(batch, key, &old);
            } else {
                keyspace::change_expiry(batch, key, &old, Some(at));
            }
        }
    }
    Ok(Reply::Bulk(old.payload))
}

/// `GETDEL key`: returns the value and removes the key.
pub(crate) fn getdel(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let value = context.get(&args[1])?;
    if let Some(value) = &value {
        keyspace::remove_known(batch, &args[1], value);
    }
    Ok(payload_or_null(value))
}

/// `MGET key ...`: returns the values of several keys.
pub(crate) fn mget(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let mut items = Items::new(context, "the reply", "ask for fewer keys at a time");
    for key in &args[1..] {
        items.push(payload_or_null(context.get(key)?))?;
    }
    Ok(items.into_reply())
}

/// `MSET key value ...`: sets the values of several keys.
pub(crate) fn mset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let pairs = pairs(&args[1..], context, "mset")?;
    set_all(pairs, batch);
    Ok(Reply::OK)
}

/// `MSETNX key value ...`: sets all keys, or none if one of them exists.
pub(crate) fn msetnx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let pairs = pairs(&args[1..], context, "msetnx")?;
    for [key, _] in pairs {
        if context.has(key)? {
            return Ok(Reply::Integer(0));
        }
    }
    set_all(pairs, batch);
    Ok(Reply::Integer(1))
}

/// `STRLEN key`: returns the length of the value in bytes.
pub(crate) fn strlen(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let value = context.get(&args[1])?;
    Ok(length(value.map_or(0, |value| value.payload.len())))
}

/// `APPEND key value`: appends to the value and returns the new length.
pub(crate) fn append(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let (key, suffix) = (&args[1], &args[2]);
    context.check_key(key)?;
    let old = context.get(key)?.unwrap_or_default();
    let len = old.payload.len() + suffix.len();
    context.check_len(len as u64)?;
    keyspace::replace(batch, key, &old, &[&old.payload, suffix]);
    Ok(length(len))
}

/// `GETRANGE key start end`: returns a part of the value. Both ends are inclusive, and negative ones count from the end.
pub(crate) fn getrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let (start, end) = (integer(&args[2])?, integer(&args[3])?);
    let payload = context.get(&args[1])?.unwrap_or_default().payload;
    let len = i64::try_from(payload.len()).unwrap_or(i64::MAX);
    if start < 0 && end < 0 && start > end {
        return Ok(Reply::Bulk(Bytes::new()));
    }
    let from_end = |at: i64| if at < 0 { (len + at).max(0) } else { at };
    let (start, end) = (from_end(start), from_end(end).min(len - 1));
    if start > end {
        return Ok(Reply::Bulk(Bytes::new()));
    }
    // `start` and `end` lie within the payload, so the conversions are lossless.
    let part = &payload[start as usize..=end as usize];
    // Copy the part: a slice would keep the whole value in memory, which the limits on replies do not count.
    Ok(Reply::bulk(part.to_vec()))
}

/// `SETRANGE key offset value`: overwrites a part of the value and returns the new length. Fills a gap with zero bytes.
pub(crate) fn setrange(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let (key, patch) = (&args[1], &args[3]);
    let Ok(offset) = u64::try_from(integer(&args[2])?) else {
        return refuse("ERR offset is out of range");
    };
    context.check_key(key)?;
    let old = context.get(key)?.unwrap_or_default();
    if patch.is_empty() {
        return Ok(length(old.payload.len()));
    }
    context.check_len(offset.saturating_add(patch.len() as u64))?;
    // The offset is below the limit on the length of values, which is a usize.
    let offset = offset as usize;
    let end = offset + patch.len();
    let head = &old.payload[..old.payload.len().min(offset)];
    let gap = vec![0; offset - head.len()];
    let tail = old.payload.get(end..).unwrap_or_default();
    keyspace::replace(batch, key, &old, &[head, &gap, patch, tail]);
    Ok(length(end + tail.len()))
}

/// Implements SET and related commands. Reads the old value only if an option needs it.
fn store(
    context: &Context<'_>,
    batch: &mut Batch,
    key: &Bytes,
    payload: &Bytes,
    options: &SetOptions<'_>,
    command: &str,
) -> Outcome {
    let deadline_ms = match &options.expiry {
        Some(expiry) => Some(expiry.deadline_ms(context.now_ms, command)?),
        None => None,
    };
    context.check(key, payload)?;
    let old = if options.needs_old() {
        context.get(key)?
    } else {
        None
    };
    let holds = match options.condition {
        None => true,
        Some(Condition::Absent) => old.is_none(),
        Some(Condition::Present) => old.is_some(),
    };
    if holds {
        if let Some(old) = &old {
            keyspace::forget_expiry(batch, key, old);
        }
        let kept = old.as_ref().and_then(|old| old.expires_at_ms);
        let expires_at_ms = deadline_ms.or(kept.filter(|_| options.keeps_expiry));
        if expires_at_ms.is_some_and(|at| keyspace::is_due(at, context.now_ms)) {
            keyspace::remove(batch, key);
        } else {
            keyspace::set(batch, key, payload, expires_at_ms);
        }
    }
    Ok(if options.returns_old {
        payload_or_null(old)
    } else if holds {
        Reply::OK
    } else {
        Reply::Null
    })
}

fn set_with_expiry(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    unit: TimeUnit,
    command: &str,
) -> Outcome {
    let options = SetOptions {
        expiry: Some(Expiry::after(unit, &args[2])),
        ..SetOptions::default()
    };
    store(context, batch, &args[1], &args[3], &options, command)
}

/// Returns the arguments as key-value pairs. Refuses the command if a value is missing or the pairs are too long for the engine.
fn pairs<'a>(args: &'a [Bytes], context: &Context<'_>, command: &str) -> Outcome<&'a [[Bytes; 2]]> {
    let (pairs, []) = args.as_chunks() else {
        return Err(Stop::Refuse(wrong_arity(command)));
    };
    let mut batch_bytes = 0_usize;
    for [key, payload] in pairs {
        context.check(key, payload)?;
        batch_bytes += 2 + key.len() + payload.len();
    }
    let max = context.limits.batch_bytes;
    if batch_bytes > max {
        return Err(Stop::Refuse(Reply::error(format!(
            "ERR the pairs take more than {max} bytes"
        ))));
    }
    Ok(pairs)
}

fn set_all(pairs: &[[Bytes; 2]], batch: &mut Batch) {
    for [key, payload] in pairs {
        keyspace::set(batch, key, payload, None);
    }
}

fn payload_or_null(value: Option<Value>) -> Reply {
    value.map_or(Reply::Null, |value| Reply::Bulk(value.payload))
}

fn length(len: usize) -> Reply {
    Reply::Integer(i64::try_from(len).unwrap_or(i64::MAX))
}

pub(crate) fn integer(text: &[u8]) -> Outcome<i64> {
    parse_i64(text).map_or_else(|| refuse(NOT_AN_INTEGER), Ok)
}

impl Context<'_> {
    /// Returns the current value of `key`.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        keyspace::get(self.reader, key, self.now_ms)
    }

    /// Returns true if `key` exists and has not expired. Must read the value, because the expiry is stored in it.
    pub(crate) fn has(&self, key: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }
}
