//! Commands that add to a number in a string.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, NOT_A_FLOAT, NOT_AN_INTEGER, refuse};
use crate::keyspace::Metadata;
use crate::number::{Decimal, NotDecimal, parse_i64};
use crate::parse::arguments::integer;

pub(crate) const OVERFLOW: &str = "ERR increment or decrement would overflow";
pub(crate) const INFINITE: &str = "ERR increment would produce NaN or Infinity";

/// `INCR key`: adds 1 to the number in the string, and returns the result.
pub(crate) fn incr(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    add(&args[1], 1, context, batch)
}

/// `DECR key`: subtracts 1 from the number in the string, and returns the result.
pub(crate) fn decr(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    add(&args[1], -1, context, batch)
}

/// `INCRBY key increment`: adds an integer to the number in the string, and returns the result.
pub(crate) fn incrby(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    add(&args[1], integer(&args[2])?, context, batch)
}

/// `DECRBY key decrement`: subtracts an integer, and returns the result.
pub(crate) fn decrby(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    match integer(&args[2])?.checked_neg() {
        Some(increment) => add(&args[1], increment, context, batch),
        None => refuse("ERR decrement would overflow"),
    }
}

/// `INCRBYFLOAT key increment`: adds a decimal fraction, and returns the result.
pub(crate) fn incrbyfloat(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    let key = &args[1];
    context.check_key(key)?;
    let entry = KeyEntry::read_string(context, key)?;

    let number = match entry.metadata().map(Metadata::inline) {
        Some(Some(text)) => decimal(text)?,
        Some(None) => return refuse(NOT_A_FLOAT),
        None => decimal(b"0")?,
    };
    let Some(sum) = number.checked_add(decimal(&args[2])?) else {
        return refuse(INFINITE);
    };

    let text = sum.to_string();
    entry.set_inline(batch, text.as_bytes())?;
    context.notify(batch, Class::String, "incrbyfloat", key);
    Ok(Reply::bulk(text))
}

fn add(key: &[u8], increment: i64, context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    context.check_key(key)?;
    let entry = KeyEntry::read_string(context, key)?;

    let number = match entry.metadata().map(Metadata::inline) {
        Some(text) => text.and_then(|text| parse_i64(text)),
        None => Some(0),
    };
    let Some(number) = number else {
        return refuse(NOT_AN_INTEGER);
    };
    let Some(sum) = number.checked_add(increment) else {
        return refuse(OVERFLOW);
    };

    let text = sum.to_string();
    entry.set_inline(batch, text.as_bytes())?;
    context.notify(batch, Class::String, "incrby", key);
    Ok(Reply::Integer(sum))
}

pub(crate) fn decimal(text: &[u8]) -> CommandResult<Decimal> {
    match Decimal::parse(text) {
        Ok(decimal) => Ok(decimal),
        Err(NotDecimal::Malformed) => refuse(NOT_A_FLOAT),
        Err(NotDecimal::Infinite) => refuse(INFINITE),
    }
}
