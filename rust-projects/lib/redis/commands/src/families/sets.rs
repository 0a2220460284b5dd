//! Commands for sets.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::hashes::{look_up_names, random_names, remove_names};
use crate::families::replies::{Items, count};
use crate::families::scan;
use crate::keyspace::Kind;
use crate::parse::arguments::{at_least, pop_count};
use crate::types::{Collection, Operation, Table};

fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Table<'a>> {
    Collection::read(context, key, Kind::Set).map(Table::new)
}

fn read_all<'a>(context: &'a Context<'a>, keys: &'a [Bytes]) -> CommandResult<Vec<Table<'a>>> {
    keys.iter().map(|key| read(context, key)).collect()
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Table<'a>> {
    Collection::open(context, key, Kind::Set).map(Table::new)
}

/// `SADD key member ...`: adds members and returns the number of new ones.
pub(crate) fn sadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut set = open(context, &args[1])?;
    let before = set.len();
    set.add_members(&args[2..])?;

    let added = set.len() - before;
    set.collection.save(batch, &["sadd"])?;
    Ok(count(added))
}

/// `SREM key member ...`: removes members and returns how many existed.
pub(crate) fn srem(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    remove_names(open(context, &args[1])?, &args[2..], batch, "srem")
}

/// `SMOVE source target member`: moves a member. Returns 1 if the source had it, otherwise 0.
pub(crate) fn smove(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut source = open(context, &args[1])?;
    if !source.collection.exists() {
        return Ok(count(0));
    }

    let mut target = open(context, &args[2])?;
    let is_member = source.remove_all(&args[3..])? > 0;
    if is_member && args[1] != args[2] {
        target.insert(&args[3], b"")?;
        source.collection.save(batch, &["srem"])?;
        target.collection.save(batch, &["sadd"])?;
    }
    Ok(count(is_member))
}

/// `SPOP key [count]`: removes and returns random members.
pub(crate) fn spop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let wanted = match &args[2..] {
        [] => None,
        [count] => Some(pop_count(count)?),
        _ => return refuse(SYNTAX),
    };

    let mut set = open(context, &args[1])?;
    let fields = set.sample(wanted.unwrap_or(1))?;
    let mut members = Vec::from_iter(fields.into_iter().map(|(member, _)| member));
    set.remove_all(&members)?;
    set.collection.save(batch, &["spop"])?;

    Ok(match wanted {
        None => members.pop().map_or(Reply::Null, Reply::Bulk),
        Some(_) => Items::from_strings(context, members.into_iter().map(Ok))?.into_set(),
    })
}

/// `SRANDMEMBER key [count]`: returns random members.
pub(crate) fn srandmember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    random_names(args, context, Kind::Set, None)
}

/// `SCARD key`: returns the number of members.
pub(crate) fn scard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.len()))
}

/// `SISMEMBER key member`: returns 1 if the set has the member, otherwise 0.
pub(crate) fn sismember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.contains(&args[2])?))
}

/// `SMISMEMBER key member ...`: returns the result of SISMEMBER for each member.
pub(crate) fn smismember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let set = read(context, &args[1])?;
    look_up_names(&set, &args[2..], |value| count(value.is_some()))
}

/// `SSCAN key cursor [options]`: returns the next cursor and some members.
pub(crate) fn sscan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    scan::scan_collection(args, context, Kind::Set)
}

/// `SMEMBERS key`: returns all members, as the intersection of a single set.
pub(crate) fn smembers(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    combine(args, context, Operation::Intersection)
}

/// `SINTER key ...`: returns the members that are in all sets.
pub(crate) fn sinter(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    combine(args, context, Operation::Intersection)
}

/// `SUNION key ...`: returns the members that are in any of the sets.
pub(crate) fn sunion(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    combine(args, context, Operation::Union)
}

/// `SDIFF key ...`: returns the members that are only in the first set.
pub(crate) fn sdiff(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    combine(args, context, Operation::Difference)
}

/// `SINTERSTORE target key ...`: stores the intersection and returns its length.
pub(crate) fn sinterstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    store(args, context, batch, Operation::Intersection, "sinterstore")
}

/// `SUNIONSTORE target key ...`: stores the union and returns its length.
pub(crate) fn sunionstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    store(args, context, batch, Operation::Union, "sunionstore")
}

/// `SDIFFSTORE target key ...`: stores the difference and returns its length.
pub(crate) fn sdiffstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    store(args, context, batch, Operation::Difference, "sdiffstore")
}

/// `SINTERCARD numkeys key ... [LIMIT limit]`: returns the length of the intersection.
pub(crate) fn sintercard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let keys = at_least(1, &args[1], "ERR numkeys should be greater than 0")?;
    let Some((keys, options)) = args[2..].split_at_checked(keys as usize) else {
        return refuse("ERR Number of keys can't be greater than number of args");
    };
    let limit = intersection_limit(options)?;
    count_intersection(&read_all(context, keys)?, limit)
}

/// Parses `[LIMIT limit]`. A limit of 0 means none.
pub(crate) fn intersection_limit(options: &[Bytes]) -> CommandResult<usize> {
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
pub(crate) fn count_intersection(tables: &[Table<'_>], limit: usize) -> CommandResult {
    let mut total = 0;
    for name in Table::combine(tables, Operation::Intersection, |_, _, _| ())?.take(limit) {
        name?;
        total += 1;
    }
    Ok(count(total))
}

fn combine(args: &[Bytes], context: &Context<'_>, operation: Operation) -> CommandResult {
    let sets = read_all(context, &args[1..])?;
    let members = Table::combine(&sets, operation, |_, _, _| ())?;
    Ok(Items::from_elements(context, members, |(member, ())| Reply::Bulk(member))?.into_set())
}

fn store(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    operation: Operation,
    event: &str,
) -> CommandResult {
    let sets = read_all(context, &args[2..])?;
    let mut target = Table::new(Collection::replacing(context, &args[1], Kind::Set)?);
    let mut members = Vec::new();
    let mut bytes = 0;
    for combined in Table::combine(&sets, operation, |_, _, _| ())? {
        let (member, ()) = combined?;
        bytes += member.len() + Table::FIELD_OVERHEAD_BYTES;
        context.check_written(bytes)?;
        members.push(member);
    }

    target.add_members(&members)?;
    target.collection.save_result(batch, event)
}
