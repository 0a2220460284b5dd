//! Commands that set and read the expiry of keys.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::context::TimeBase::{self, Epoch, Now};
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::CommandResult;
use crate::parse::arguments::integer;
use crate::parse::options::TimeUnit::{self, Milliseconds, Seconds};
use crate::parse::options::{ExpireOptions, invalid_expire_time};

/// The reply of TTL and its variants for a missing key.
const NO_KEY: i64 = -2;
/// The reply of TTL and its variants for a key that does not expire.
const NO_EXPIRY: i64 = -1;

/// `EXPIRE key seconds [NX | XX | GT | LT]`: sets the expiry, counted from now.
pub(crate) fn expire(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    change_expiry(args, context, batch, Seconds, Now, "expire")
}

/// `PEXPIRE key milliseconds [NX | XX | GT | LT]`: sets the expiry, counted from now.
pub(crate) fn pexpire(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    change_expiry(args, context, batch, Milliseconds, Now, "pexpire")
}

/// `EXPIREAT key seconds-since-1970 [NX | XX | GT | LT]`: sets the expiry.
pub(crate) fn expireat(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    change_expiry(args, context, batch, Seconds, Epoch, "expireat")
}

/// `PEXPIREAT key milliseconds-since-1970 [NX | XX | GT | LT]`: sets the expiry.
pub(crate) fn pexpireat(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    change_expiry(args, context, batch, Milliseconds, Epoch, "pexpireat")
}

/// `PERSIST key`: removes the expiry. Returns 1 if the key had an expiry, otherwise 0.
pub(crate) fn persist(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let entry = KeyEntry::read(context, &args[1])?;
    if entry.expires_at_ms().is_none() {
        return Ok(Reply::Integer(0));
    }

    entry.set_expiry(batch, None)?;
    context.notify(batch, Class::Generic, "persist", &args[1]);
    Ok(Reply::Integer(1))
}

/// `TTL key`: returns the remaining lifetime in seconds.
pub(crate) fn ttl(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    expiry_reply(&args[1], context, Seconds, Now)
}

/// `PTTL key`: returns the remaining lifetime in milliseconds.
pub(crate) fn pttl(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    expiry_reply(&args[1], context, Milliseconds, Now)
}

/// `EXPIRETIME key`: returns the expiry time in seconds since 1970.
pub(crate) fn expiretime(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    expiry_reply(&args[1], context, Seconds, Epoch)
}

/// `PEXPIRETIME key`: returns the expiry time in milliseconds since 1970.
pub(crate) fn pexpiretime(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    expiry_reply(&args[1], context, Milliseconds, Epoch)
}

/// Changes the expiry of a key. Returns 1 if the expiry was changed, otherwise 0. If the new expiry
/// time is not in the future, the key is removed.
fn change_expiry(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    unit: TimeUnit,
    base: TimeBase,
    command: &str,
) -> CommandResult {
    let key = &args[1];
    let options = ExpireOptions::parse(&args[3..])?;
    let number = integer(&args[2])?;
    let Some(at) = unit.in_ms(number).and_then(|ms| context.expiry(ms, base)) else {
        return invalid_expire_time(command);
    };

    let entry = KeyEntry::read(context, key)?;
    let Some(old) = entry.metadata() else {
        return Ok(Reply::Integer(0));
    };
    let remaining_ms = |at| context.now.remaining_ms(at);
    if !options.allow(old.expires_at_ms.map(remaining_ms), remaining_ms(at)) {
        return Ok(Reply::Integer(0));
    }

    if remaining_ms(at) > 0 {
        entry.set_expiry(batch, Some(at))?;
        context.notify(batch, Class::Generic, "expire", key);
    } else {
        entry.remove(batch)?;
        context.notify(batch, Class::Generic, "del", key);
    }
    Ok(Reply::Integer(1))
}

/// Returns the remaining lifetime of a key if `base` is `Now`, or its expiry time if `base` is
/// `Epoch`. Seconds are rounded to the nearest whole number.
fn expiry_reply(
    key: &[u8],
    context: &Context<'_>,
    unit: TimeUnit,
    base: TimeBase,
) -> CommandResult {
    let Some(value) = context.look_up(key)? else {
        return Ok(Reply::Integer(NO_KEY));
    };
    let Some(at) = value.expires_at_ms else {
        return Ok(Reply::Integer(NO_EXPIRY));
    };

    let milliseconds = match base {
        Now => context.now.remaining_ms(at).unsigned_abs(),
        Epoch => context.now.expiry_unix_ms(at),
    };
    let number = match unit {
        Seconds => milliseconds.saturating_add(500) / 1000,
        Milliseconds => milliseconds,
    };
    Ok(Reply::Integer(i64::try_from(number).unwrap_or(i64::MAX)))
}
