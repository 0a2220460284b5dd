//! Commands for lists. The blocking ones only try once: see [`crate::Blocking`].

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use crate::Context;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::families::replies::{Items, count};
use crate::keyspace::Kind;
use crate::parse::arguments::{
    MultiPop, at_least, indexes, integer, pop_count, timeout_seconds, wrong_arity,
};
use crate::parse::options::upper;
use crate::types::{Collection, End, List};

/// The action for a missing list: LPUSH creates it, and LPUSHX skips the push.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    Skip,
}

fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<List<'a>> {
    Collection::read(context, key, Kind::List).map(List::new)
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<List<'a>> {
    Collection::open(context, key, Kind::List).map(List::new)
}

fn parse_end(name: &[u8]) -> CommandResult<End> {
    match &upper(name)[..] {
        b"LEFT" => Ok(End::Left),
        b"RIGHT" => Ok(End::Right),
        _ => refuse(SYNTAX),
    }
}

fn push_event(end: End) -> &'static str {
    if end == End::Left { "lpush" } else { "rpush" }
}

fn pop_event(end: End) -> &'static str {
    if end == End::Left { "lpop" } else { "rpop" }
}

/// `LPUSH key element ...`: prepends elements and returns the new length.
pub(crate) fn lpush(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    push(args, context, batch, End::Left, IfMissing::Create)
}

/// `RPUSH key element ...`: appends elements and returns the new length.
pub(crate) fn rpush(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    push(args, context, batch, End::Right, IfMissing::Create)
}

/// `LPUSHX key element ...`: prepends elements to an existing list. Returns its length, or 0.
pub(crate) fn lpushx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    push(args, context, batch, End::Left, IfMissing::Skip)
}

/// `RPUSHX key element ...`: appends elements to an existing list. Returns its length, or 0.
pub(crate) fn rpushx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    push(args, context, batch, End::Right, IfMissing::Skip)
}

fn push(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    end: End,
    if_missing: IfMissing,
) -> CommandResult {
    let mut list = open(context, &args[1])?;
    if if_missing == IfMissing::Create || list.collection.exists() {
        list.push(end, &args[2..])?;
    }

    let len = list.len();
    list.collection.save(batch, &[push_event(end)])?;
    Ok(count(len))
}

/// `LPOP key [count]`: removes and returns the first elements.
pub(crate) fn lpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    pop(args, context, batch, End::Left)
}

/// `RPOP key [count]`: removes and returns the last elements.
pub(crate) fn rpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    pop(args, context, batch, End::Right)
}

fn pop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch, end: End) -> CommandResult {
    let wanted = match &args[2..] {
        [] => None,
        [count] => Some(pop_count(count)?),
        _ => return Err(Stop::Refuse(wrong_arity(pop_event(end)))),
    };

    let popped = pop_first(&args[1..2], context, batch, end, wanted.unwrap_or(1))?;
    Ok(match (popped, wanted) {
        (None, None) => Reply::Null,
        (None, Some(_)) => Reply::NullArray,
        (Some((_, mut elements)), None) => Reply::Bulk(elements.remove(0)),
        (Some((_, elements)), Some(_)) => array(context, elements)?,
    })
}

/// `BLPOP key ... timeout`: executes LPOP on the first existing key. Returns key and element.
pub(crate) fn blpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    blocking_pop(args, context, batch, End::Left)
}

/// `BRPOP key ... timeout`: executes RPOP on the first existing key. Returns key and element.
pub(crate) fn brpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    blocking_pop(args, context, batch, End::Right)
}

fn blocking_pop(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    end: End,
) -> CommandResult {
    let (keys, timeout) = args[1..].split_at(args.len() - 2);
    timeout_seconds(&timeout[0])?;
    match pop_first(keys, context, batch, end, 1)? {
        Some((key, elements)) => array(context, [key].into_iter().chain(elements)),
        None => Ok(Reply::NullArray),
    }
}

/// `LMPOP numkeys key ... end [COUNT count]`: pops from the first list. Returns key and elements.
pub(crate) fn lmpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let MultiPop { keys, side, count } = MultiPop::parse(&args[1..], parse_end)?;
    Ok(match pop_first(keys, context, batch, side, count)? {
        Some((key, elements)) => Reply::Array(vec![Reply::Bulk(key), array(context, elements)?]),
        None => Reply::NullArray,
    })
}

/// `BLMPOP timeout ...`: checks the timeout and executes LMPOP.
pub(crate) fn blmpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    timeout_seconds(&args[1])?;
    // LMPOP skips its first argument, so the timeout can stand in for the command's name.
    lmpop(&args[1..], context, batch)
}

/// Takes up to `count` elements from the first of `keys` that exists. Returns the key and them.
fn pop_first(
    keys: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    end: End,
    count: u64,
) -> CommandResult<Option<(Bytes, Vec<Bytes>)>> {
    for key in keys {
        let mut list = open(context, key)?;
        if list.len() > 0 {
            let elements = list.pop(end, count)?;
            list.collection.save(batch, &[pop_event(end)])?;
            return Ok(Some((key.clone(), elements)));
        }
    }
    Ok(None)
}

fn array(context: &Context<'_>, elements: impl IntoIterator<Item = Bytes>) -> CommandResult {
    Ok(Items::from_strings(context, elements.into_iter().map(Ok))?.into_reply())
}

/// `LMOVE source target from to`: moves an element between the ends of lists, and returns it.
pub(crate) fn lmove(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let from = parse_end(&args[3])?;
    let to = parse_end(&args[4])?;
    move_element(args, context, batch, from, to)
}

/// `BLMOVE source target from to timeout`: checks the timeout and executes LMOVE.
pub(crate) fn blmove(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    timeout_seconds(&args[5])?;
    lmove(args, context, batch)
}

/// `RPOPLPUSH source target`: works like LMOVE from the right to the left.
pub(crate) fn rpoplpush(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    move_element(args, context, batch, End::Right, End::Left)
}

/// `BRPOPLPUSH source target timeout`: checks the timeout and executes RPOPLPUSH.
pub(crate) fn brpoplpush(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    timeout_seconds(&args[3])?;
    rpoplpush(args, context, batch)
}

fn move_element(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    from: End,
    to: End,
) -> CommandResult {
    let mut source = open(context, &args[1])?;
    let Some(element) = source.pop(from, 1)?.pop() else {
        return Ok(Reply::Null);
    };

    // A command must not open the same key twice.
    if args[1] == args[2] {
        source.push(to, std::slice::from_ref(&element))?;
        source
            .collection
            .save(batch, &[push_event(to), pop_event(from)])?;
    } else {
        let mut target = open(context, &args[2])?;
        target.push(to, std::slice::from_ref(&element))?;
        target.collection.save(batch, &[push_event(to)])?;
        source.collection.save(batch, &[pop_event(from)])?;
    }
    Ok(Reply::Bulk(element))
}

/// `LLEN key`: returns the number of elements.
pub(crate) fn llen(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.len()))
}

/// `LINDEX key index`: returns the element at an index, or null.
pub(crate) fn lindex(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let list = read(context, &args[1])?;
    if !list.collection.exists() {
        return Ok(Reply::Null);
    }
    Ok(match parse_index(&args[2], &list)? {
        Some(index) => Reply::Bulk(list.get(index)?),
        None => Reply::Null,
    })
}

/// `LSET key index element`: replaces the element at an index, and returns OK.
pub(crate) fn lset(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut list = open(context, &args[1])?;
    if !list.collection.exists() {
        return refuse("ERR no such key");
    }
    let Some(index) = parse_index(&args[2], &list)? else {
        return refuse("ERR index out of range");
    };

    list.set(index, &args[3])?;
    list.collection.save(batch, &["lset"])?;
    Ok(Reply::OK)
}

/// Returns the index counted from the start, or `None` if the list has no such element.
fn parse_index(text: &[u8], list: &List<'_>) -> CommandResult<Option<u64>> {
    let index = integer(text)?;
    Ok(indexes(index, index, list.len()).next())
}

/// `LRANGE key first last`: returns the elements in an inclusive range of indexes.
pub(crate) fn lrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let first = integer(&args[2])?;
    let last = integer(&args[3])?;

    let list = read(context, &args[1])?;
    let elements = list.range(indexes(first, last, list.len()), Direction::Forward);
    Ok(Items::from_strings(context, elements)?.into_reply())
}

/// `LTRIM key first last`: keeps only an inclusive range of indexes, and returns OK.
pub(crate) fn ltrim(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let first = integer(&args[2])?;
    let last = integer(&args[3])?;

    let mut list = open(context, &args[1])?;
    list.trim(indexes(first, last, list.len()))?;
    // As in Redis, this counts as a change even if no element is removed.
    list.collection.touch();
    list.collection.save(batch, &["ltrim"])?;
    Ok(Reply::OK)
}

/// `LINSERT key BEFORE | AFTER pivot element`: inserts. Returns the length; -1 without the pivot.
pub(crate) fn linsert(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let offset = match &upper(&args[2])[..] {
        b"BEFORE" => 0,
        b"AFTER" => 1,
        _ => return refuse(SYNTAX),
    };

    let mut list = open(context, &args[1])?;
    let first_match = list.find(&args[3], End::Left, u64::MAX)?.next();
    let Some(pivot) = first_match.transpose()? else {
        let code = if list.collection.exists() { -1 } else { 0 };
        return Ok(Reply::Integer(code));
    };

    list.insert(pivot + offset, &args[4])?;
    let len = list.len();
    list.collection.save(batch, &["linsert"])?;
    Ok(count(len))
}

/// `LREM key count element`: removes occurrences of an element and returns their number.
pub(crate) fn lrem(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let (end, limit) = match integer(&args[2])? {
        0 => (End::Left, usize::MAX),
        limit @ 1.. => (End::Left, limit as usize),
        limit => (End::Right, limit.unsigned_abs() as usize),
    };

    let mut list = open(context, &args[1])?;
    let removed = list.remove(&args[3], end, limit)?;
    list.collection.save(batch, &["lrem"])?;
    Ok(count(removed))
}

/// `LPOS key element [RANK rank] [COUNT count] [MAXLEN len]`: returns indexes of an element.
pub(crate) fn lpos(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let mut rank = 1;
    let mut wanted = None;
    let mut max_len = 0;

    for option in args[3..].chunks(2) {
        match (&upper(&option[0])[..], option.get(1)) {
            (b"RANK", Some(value)) => rank = integer(value)?,
            (b"COUNT", Some(value)) => {
                wanted = Some(at_least(0, value, "ERR COUNT can't be negative")?);
            }
            (b"MAXLEN", Some(value)) => {
                max_len = at_least(0, value, "ERR MAXLEN can't be negative")?;
            }
            _ => return refuse(SYNTAX),
        }
        if rank == 0 {
            return refuse("ERR RANK can't be zero: use 1 for the first match, or -1 for the last");
        }
    }

    let list = read(context, &args[1])?;
    let end = if rank < 0 { End::Right } else { End::Left };
    let or_all = |limit| if limit == 0 { u64::MAX } else { limit };
    let mut found = list.find(&args[2], end, or_all(max_len))?;
    for skipped in found.by_ref().take(rank.unsigned_abs() as usize - 1) {
        skipped?;
    }

    let Some(wanted) = wanted else {
        return Ok(found.next().transpose()?.map_or(Reply::Null, count));
    };
    let found = found.take(or_all(wanted) as usize);
    Ok(Items::from_elements(context, found, count)?.into_reply())
}
