//! Commands for hashes.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::families::counters::{INFINITE, OVERFLOW, decimal};
use crate::families::replies::{Items, SizeLimit, count};
use crate::families::scan;
use crate::keyspace::Kind;
use crate::number::{Decimal, parse_i64};
use crate::parse::arguments::{integer, wrong_arity};
use crate::types::{Collection, Table};

fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Table<'a>> {
    Collection::read(context, key, Kind::Hash).map(Table::new)
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Table<'a>> {
    Collection::open(context, key, Kind::Hash).map(Table::new)
}

/// `HSET key field value ...`: sets fields and returns the number of new ones.
pub(crate) fn hset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let (pairs, []) = args[2..].as_chunks() else {
        let name = String::from_utf8_lossy(&args[0]).to_ascii_lowercase();
        return Err(Stop::Refuse(wrong_arity(&name)));
    };

    let mut hash = open(context, &args[1])?;
    let before = hash.len();
    let fields = pairs.iter().map(|[field, value]| (&field[..], &value[..]));
    hash.insert_all(&Vec::from_iter(fields))?;

    let added = hash.len() - before;
    hash.collection.save(batch, &["hset"])?;
    Ok(count(added))
}

/// `HMSET key field value ...`: works like HSET, but returns OK.
pub(crate) fn hmset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    hset(args, context, batch).map(|_| Reply::OK)
}

/// `HSETNX key field value`: sets a field unless it exists. Returns 1 if it was set, otherwise 0.
pub(crate) fn hsetnx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut hash = open(context, &args[1])?;
    let is_new = !hash.contains(&args[2])?;
    if is_new {
        hash.insert(&args[2], &args[3])?;
        hash.collection.save(batch, &["hset"])?;
    }
    Ok(count(is_new))
}

/// `HDEL key field ...`: removes fields and returns how many existed.
pub(crate) fn hdel(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    remove_names(open(context, &args[1])?, &args[2..], batch, "hdel")
}

/// Removes `names` from a hash or a set, and returns how many existed.
pub(crate) fn remove_names(
    mut table: Table<'_>,
    names: &[Bytes],
    batch: &mut Batch,
    event: &str,
) -> CommandResult {
    let removed = table.remove_all(names)?;
    table.collection.save(batch, &[event])?;
    Ok(count(removed))
}

/// `HINCRBY key field increment`: adds an integer to a field and returns the sum.
pub(crate) fn hincrby(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let increment = integer(&args[3])?;
    let mut hash = open(context, &args[1])?;
    let Some(number) = hash.get(&args[2])?.map_or(Some(0), |text| parse_i64(&text)) else {
        return refuse("ERR hash value is not an integer");
    };
    let Some(sum) = number.checked_add(increment) else {
        return refuse(OVERFLOW);
    };

    hash.insert(&args[2], sum.to_string().as_bytes())?;
    hash.collection.save(batch, &["hincrby"])?;
    Ok(Reply::Integer(sum))
}

/// `HINCRBYFLOAT key field increment`: adds a decimal fraction to a field and returns the sum.
pub(crate) fn hincrbyfloat(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    let increment = decimal(&args[3])?;
    let mut hash = open(context, &args[1])?;
    let Ok(number) = Decimal::parse(&hash.get(&args[2])?.unwrap_or_else(|| "0".into())) else {
        return refuse("ERR hash value is not a float");
    };
    let Some(sum) = number.checked_add(increment).map(|sum| sum.to_string()) else {
        return refuse(INFINITE);
    };

    hash.insert(&args[2], sum.as_bytes())?;
    hash.collection.save(batch, &["hincrbyfloat"])?;
    Ok(Reply::bulk(sum))
}

/// `HGET key field`: returns the value of a field, or null.
pub(crate) fn hget(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let value = read(context, &args[1])?.get(&args[2])?;
    Ok(value.map_or(Reply::Null, Reply::Bulk))
}

/// `HMGET key field ...`: returns the value of each field, or null for a missing one.
pub(crate) fn hmget(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let to_reply = |value: Option<Bytes>| value.map_or(Reply::Null, Reply::Bulk);
    look_up_names(&read(context, &args[1])?, &args[2..], to_reply)
}

/// Returns an array with an item for the value of each of `names`.
pub(crate) fn look_up_names(
    table: &Table<'_>,
    names: &[Bytes],
    to_reply: impl Fn(Option<Bytes>) -> Reply,
) -> CommandResult {
    let values = table.get_all(names);
    let items = Items::from_elements(table.collection.context, values, to_reply)?;
    Ok(items.into_reply())
}

/// `HEXISTS key field`: returns 1 if the field exists, otherwise 0.
pub(crate) fn hexists(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.contains(&args[2])?))
}

/// `HSTRLEN key field`: returns the length of a field's value in bytes.
pub(crate) fn hstrlen(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let len = read(context, &args[1])?.value_len(&args[2])?;
    Ok(count(len.unwrap_or(0)))
}

/// `HLEN key`: returns the number of fields.
pub(crate) fn hlen(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.len()))
}

/// `HGETALL key`: returns all fields with their values.
pub(crate) fn hgetall(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let hash = read(context, &args[1])?;
    let to_pair = |(field, value)| (Reply::Bulk(field), Reply::Bulk(value));
    let items = Items::from_elements(context, hash.fields()?, to_pair)?;
    Ok(Reply::Map(items.into_pairs()))
}

/// `HKEYS key`: returns the names of all fields.
pub(crate) fn hkeys(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let hash = read(context, &args[1])?;
    let items = Items::from_elements(context, hash.fields()?, |(field, _)| Reply::Bulk(field))?;
    Ok(items.into_reply())
}

/// `HVALS key`: returns the values of all fields.
pub(crate) fn hvals(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let hash = read(context, &args[1])?;
    let items = Items::from_elements(context, hash.fields()?, |(_, value)| Reply::Bulk(value))?;
    Ok(items.into_reply())
}

/// `HSCAN key cursor [options]`: returns the next cursor, and some fields with their values.
pub(crate) fn hscan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    scan::scan_collection(args, context, Kind::Hash)
}

/// `HRANDFIELD key [count [WITHVALUES]]`: returns random fields.
pub(crate) fn hrandfield(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    random_names(args, context, Kind::Hash, Some(("WITHVALUES", Reply::Bulk)))
}

/// The option that asks for values, and the function that turns a value into a reply.
type WithValues = (&'static str, fn(Bytes) -> Reply);

/// Executes HRANDFIELD, SRANDMEMBER or ZRANDMEMBER: `key [count [option]]`.
pub(crate) fn random_names(
    args: &[Bytes],
    context: &Context<'_>,
    kind: Kind,
    with_values: Option<WithValues>,
) -> CommandResult {
    let Some(wanted) = args.get(2).map(|count| integer(count)).transpose()? else {
        let table = Table::new(Collection::read(context, &args[1], kind)?);
        let field = table.sample(1)?.pop();
        return Ok(field.map_or(Reply::Null, |(name, _)| Reply::Bulk(name)));
    };

    let to_reply = match (&args[3..], with_values) {
        ([], _) => None,
        ([given], Some((option, to_reply))) if given.eq_ignore_ascii_case(option.as_bytes()) => {
            Some(to_reply)
        }
        _ => return refuse(SYNTAX),
    };
    let items_per_name = if to_reply.is_some() { 2 } else { 1 };
    if wanted.unsigned_abs() > i64::MAX.cast_unsigned() / items_per_name {
        return refuse("ERR value is out of range");
    }

    // A negative count allows repetitions, so the table's length does not limit the reply.
    let table = Table::new(Collection::read(context, &args[1], kind)?);
    let fields = if wanted >= 0 {
        Box::new(table.sample(wanted.unsigned_abs())?.into_iter().map(Ok))
    } else {
        if table.len() > 0 {
            let bytes = (wanted.unsigned_abs() as usize).saturating_mul(size_of::<Reply>());
            SizeLimit::new(context, "the reply", "use a smaller count").check_fits(bytes)?;
        }
        table.draw(wanted.unsigned_abs())?
    };

    Ok(match to_reply {
        Some(to_reply) => {
            let to_pair = |(name, value)| (Reply::Bulk(name), to_reply(value));
            Reply::Pairs(Items::from_elements(context, fields, to_pair)?.into_pairs())
        }
        None => Items::from_elements(context, fields, |(name, _)| Reply::Bulk(name))?.into_reply(),
    })
}
