//! Commands for sets.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::error::{Outcome, SYNTAX, refuse};
use crate::families::hashes::{look_up_names, random_names, remove_names};
use crate::families::replies::{Items, count};
use crate::families::scan;
use crate::keyspace::Kind;
use crate::parse::arguments::{at_least, pop_count};
use crate::types::{Collection, Operation, Table};

fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> Outcome<Table<'a>> {
    Collection::read(context, key, Kind::Set).map(Table::new)
}

fn read_all<'a>(context: &'a Context<'a>, keys: &'a [Bytes]) -> Outcome<Vec<Table<'a>>> {
    keys.iter().map(|key| read(context, key)).collect()
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> Outcome<Table<'a>> {
    Collection::open(context, key, Kind::Set).map(Table::new)
}

pub(crate) fn sadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let mut set = open(context, &args[1])?;
    let before = set.len();
    set.prefetch(args[2..].iter());
    for member in &args[2..] {
        set.insert_new(member, b"")?;
    }
    let added = set.len() - before;
    set.collection.save(batch, &["sadd"])?;
    Ok(count(added))
}

pub(crate) fn srem(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    remove_names(open(context, &args[1])?, &args[2..], batch, "srem")
}

pub(crate) fn smove(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let mut source = open(context, &args[1])?;
    if !source.collection.exists() {
        return Ok(count(0));
    }
    let mut target = open(context, &args[2])?;
    let is_member = source.remove(&args[3])?;
    if is_member && args[1] != args[2] {
        target.insert_new(&args[3], b"")?;
        source.collection.save(batch, &["srem"])?;
        target.collection.save(batch, &["sadd"])?;
    }
    Ok(count(is_member))
}

pub(crate) fn spop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let wanted = match &args[2..] {
        [] => None,
        [count] => Some(pop_count(count)?),
        _ => return refuse(SYNTAX),
    };
    let mut set = open(context, &args[1])?;
    let mut members = Vec::new();
    for (member, _) in set.sample(wanted.unwrap_or(1))? {
        set.remove(&member)?;
        members.push(member);
    }
    set.collection.save(batch, &["spop"])?;
    Ok(match wanted {
        None => members.pop().map_or(Reply::Null, Reply::Bulk),
        Some(_) => Items::of_strings(context, members.into_iter().map(Ok))?.into_set(),
    })
}

pub(crate) fn srandmember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    random_names(args, context, Kind::Set, None)
}

pub(crate) fn scard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    Ok(count(read(context, &args[1])?.len()))
}

pub(crate) fn sismember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    Ok(count(read(context, &args[1])?.contains(&args[2])?))
}

pub(crate) fn smismember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let set = read(context, &args[1])?;
    look_up_names(&set, &args[2..], |value| count(value.is_some()))
}

pub(crate) fn sscan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    scan::scan_collection(args, context, Kind::Set)
}

pub(crate) fn smembers(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    combine(args, context, Operation::Intersection)
}

pub(crate) fn sinter(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    combine(args, context, Operation::Intersection)
}

pub(crate) fn sunion(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    combine(args, context, Operation::Union)
}

pub(crate) fn sdiff(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    combine(args, context, Operation::Difference)
}

pub(crate) fn sinterstore(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    store(args, context, batch, Operation::Intersection, "sinterstore")
}

pub(crate) fn sunionstore(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    store(args, context, batch, Operation::Union, "sunionstore")
}

pub(crate) fn sdiffstore(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    store(args, context, batch, Operation::Difference, "sdiffstore")
}

pub(crate) fn sintercard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let keys = at_least(1, &args[1], "ERR numkeys should be greater than 0")?;
    let Some((keys, options)) = args[2..].split_at_checked(keys as usize) else {
        return refuse("ERR Number of keys can't be greater than number of args");
    };
    let limit = intersection_limit(options)?;
    count_intersection(&read_all(context, keys)?, limit)
}

/// Parses `[LIMIT limit]`. A limit of 0 means none.
pub(crate) fn intersection_limit(options: &[Bytes]) -> Outcome<usize> {
    let mut limit = 0;
    for option in options.chunks(2) {
        match option {
            [name, value] if name.eq_ignore_ascii_case(b"LIMIT") => {
                limit = at_least(0, value, "ERR LIMIT can't be negative")?;
            }
            _ => return refuse(SYNTAX),
        }
    }
    Ok(if limit == 0 {
        usize::MAX
    } else {
        limit as usize
    })
}

/// Counts the names that are in all `tables`, up to `limit`.
pub(crate) fn count_intersection(tables: &[Table<'_>], limit: usize) -> Outcome {
    let mut common = Table::combine(tables, Operation::Intersection)?.take(limit);
    Ok(count(
        common.try_fold(0, |sum, name| name.map(|_| sum + 1))?,
    ))
}

fn combine(args: &[Bytes], context: &Context<'_>, operation: Operation) -> Outcome {
    let sets = read_all(context, &args[1..])?;
    let members = Table::combine(&sets, operation)?;
    Ok(Items::of(context, members, |(member, _)| [Reply::Bulk(member)])?.into_set())
}

fn store(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    operation: Operation,
    event: &str,
) -> Outcome {
    let sets = read_all(context, &args[2..])?;
    let mut target = Table::new(Collection::replacing(context, &args[1], Kind::Set)?);
    for member in Table::combine(&sets, operation)? {
        target.insert(&member?.0, b"")?;
        target.collection.check_size()?;
    }
    target.collection.save_result(batch, event)
}
