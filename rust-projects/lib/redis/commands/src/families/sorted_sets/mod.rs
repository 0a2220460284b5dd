//! Commands for sorted sets. The blocking ones only try once: see [`crate::Blocking`].

mod combine;
mod range;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use crate::error::{Outcome, SYNTAX, refuse};
use crate::families::hashes::{look_up_names, random_names};
use crate::families::replies::{Items, count};
use crate::families::scan;
use crate::keyspace::Kind;
use crate::parse::arguments::{MultiPop, float, pop_count, timeout_seconds};
use crate::parse::options::upper;
use crate::types::{Collection, Cut, Entry, SortedSet, decode_score};
use crate::{Context, Result};

pub(crate) use combine::*;
pub(crate) use range::*;

pub(crate) fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> Outcome<SortedSet<'a>> {
    Collection::read(context, key, Kind::SortedSet).map(SortedSet::new)
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> Outcome<SortedSet<'a>> {
    Collection::open(context, key, Kind::SortedSet).map(SortedSet::new)
}

/// Replaces `key` by a sorted set of `entries`, and returns their number.
pub(crate) fn store(
    context: &Context<'_>,
    key: &[u8],
    entries: impl IntoIterator<Item = Result<Entry>>,
    batch: &mut Batch,
    event: &str,
) -> Outcome {
    let mut target = SortedSet::new(Collection::replacing(context, key, Kind::SortedSet)?);
    for entry in entries {
        let Entry { member, score } = entry?;
        target.insert(&member, score)?;
        target.members.collection.check_size()?;
    }
    target.into_collection().save_result(batch, event)
}

fn entries_reply(
    context: &Context<'_>,
    entries: impl IntoIterator<Item = Result<Entry>>,
    with_scores: bool,
) -> Outcome {
    Ok(if with_scores {
        Reply::Pairs(Items::of(context, entries, both)?.into_pairs())
    } else {
        Items::of(context, entries, |entry| [Reply::Bulk(entry.member)])?.into_reply()
    })
}

fn both(entry: Entry) -> [Reply; 2] {
    [Reply::Bulk(entry.member), Reply::Double(entry.score)]
}

/// The options of ZADD.
#[derive(Default)]
struct AddOptions {
    only_new: bool,
    only_existing: bool,
    only_greater: bool,
    only_less: bool,
    counts_changes: bool,
    increments: bool,
}

pub(crate) fn zadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let (mut options, mut rest) = (AddOptions::default(), &args[2..]);
    while let [name, after @ ..] = rest {
        match &upper(name)[..] {
            b"NX" => options.only_new = true,
            b"XX" => options.only_existing = true,
            b"GT" => options.only_greater = true,
            b"LT" => options.only_less = true,
            b"CH" => options.counts_changes = true,
            b"INCR" => options.increments = true,
            _ => break,
        }
        rest = after;
    }
    let (pairs @ [_, ..], []) = rest.as_chunks() else {
        return refuse(SYNTAX);
    };
    let exclusive = [options.only_new, options.only_greater, options.only_less];
    if options.only_new && options.only_existing {
        refuse("ERR XX and NX options at the same time are not compatible")
    } else if exclusive.iter().filter(|&&is_set| is_set).count() > 1 {
        refuse("ERR GT, LT, and/or NX options at the same time are not compatible")
    } else if options.increments && pairs.len() > 1 {
        refuse("ERR INCR option supports a single increment-element pair")
    } else {
        add(&args[1], pairs, &options, context, batch)
    }
}

pub(crate) fn zincrby(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let options = AddOptions {
        increments: true,
        ..AddOptions::default()
    };
    add(&args[1], args[2..].as_chunks().0, &options, context, batch)
}

fn add(
    key: &[u8],
    pairs: &[[Bytes; 2]],
    options: &AddOptions,
    context: &Context<'_>,
    batch: &mut Batch,
) -> Outcome {
    let scores = pairs.iter().map(|[score, _]| float(score));
    let scores = scores.collect::<Outcome<Vec<_>>>()?;
    let mut set = open(context, key)?;
    set.prefetch_changes(pairs.iter().map(|[_, member]| member))?;
    let (mut counted, mut last_score) = (0, Reply::Null);
    for ([_, member], mut score) in pairs.iter().zip(scores) {
        let old = set.score(member)?;
        if (old.is_some() && options.only_new) || (old.is_none() && options.only_existing) {
            continue;
        }
        if let Some(old) = old {
            score += if options.increments { old } else { 0.0 };
            if score.is_nan() {
                return refuse("ERR resulting score is not a number (NaN)");
            } else if (options.only_greater && score <= old) || (options.only_less && score >= old)
            {
                continue;
            }
        }
        set.replace(member, old, score)?;
        counted += u64::from(old.is_none() || (options.counts_changes && old != Some(score)));
        last_score = Reply::Double(score + 0.0);
    }
    let (event, reply) = match options.increments {
        true => ("zincr", last_score),
        false => ("zadd", count(counted)),
    };
    set.into_collection().save(batch, &[event])?;
    Ok(reply)
}

pub(crate) fn zrem(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let mut set = open(context, &args[1])?;
    set.prefetch_changes(args[2..].iter())?;
    let mut removed = 0;
    for member in &args[2..] {
        removed += u64::from(set.remove(member)?);
    }
    set.into_collection().save(batch, &["zrem"])?;
    Ok(count(removed))
}

pub(crate) fn zcard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    Ok(count(read(context, &args[1])?.len()))
}

pub(crate) fn zscore(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let score = read(context, &args[1])?.score(&args[2])?;
    Ok(score.map_or(Reply::Null, Reply::Double))
}

pub(crate) fn zmscore(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    look_up_names(&read(context, &args[1])?.members, &args[2..], |value| {
        value.map_or(Reply::Null, |value| Reply::Double(decode_score(&value)))
    })
}

pub(crate) fn zrank(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    rank(args, context, |rank, _| rank)
}

pub(crate) fn zrevrank(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    rank(args, context, |rank, len| len.saturating_sub(rank + 1))
}

fn rank(args: &[Bytes], context: &Context<'_>, convert: fn(u64, u64) -> u64) -> Outcome {
    let set = read(context, &args[1])?;
    let Some(score) = set.score(&args[2])? else {
        return Ok(Reply::Null);
    };
    let rank = set.rank(&Cut::at_member(score, &args[2], false))?;
    Ok(count(convert(rank, set.len())))
}

pub(crate) fn zrandmember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let score = |value: Bytes| Reply::Double(decode_score(&value));
    random_names(args, context, Kind::SortedSet, Some(("WITHSCORES", score)))
}

pub(crate) fn zscan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    scan::scan_collection(args, context, Kind::SortedSet)
}

pub(crate) fn zpopmin(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    pop(args, context, batch, Direction::Forward)
}

pub(crate) fn zpopmax(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    pop(args, context, batch, Direction::Reverse)
}

fn pop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch, direction: Direction) -> Outcome {
    let wanted = match &args[2..] {
        [] => None,
        [count] => Some(pop_count(count)?),
        _ => return refuse(SYNTAX),
    };
    let popped = pop_first(&args[1..2], context, batch, direction, wanted.unwrap_or(1))?;
    let entries = popped.into_iter().flat_map(|(_, entries)| entries);
    match wanted {
        Some(_) => entries_reply(context, entries.map(Ok), true),
        None => Ok(Reply::Array(entries.flat_map(both).collect())),
    }
}

pub(crate) fn bzpopmin(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    blocking_pop(args, context, batch, Direction::Forward)
}

pub(crate) fn bzpopmax(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    blocking_pop(args, context, batch, Direction::Reverse)
}

fn blocking_pop(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    direction: Direction,
) -> Outcome {
    let (keys, timeout) = args[1..].split_at(args.len() - 2);
    timeout_seconds(&timeout[0])?;
    let Some((key, entries)) = pop_first(keys, context, batch, direction, 1)? else {
        return Ok(Reply::NullArray);
    };
    let entry = entries.into_iter().flat_map(both);
    Ok(Reply::Array(
        [Reply::Bulk(key)].into_iter().chain(entry).collect(),
    ))
}

pub(crate) fn zmpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    let MultiPop { keys, side, count } =
        MultiPop::parse(&args[1..], |name| match &upper(name)[..] {
            b"MIN" => Ok(Direction::Forward),
            b"MAX" => Ok(Direction::Reverse),
            _ => refuse(SYNTAX),
        })?;
    let Some((key, entries)) = pop_first(keys, context, batch, side, count)? else {
        return Ok(Reply::NullArray);
    };
    let nested = |entry| [Reply::Array(both(entry).into())];
    let entries = Items::of(context, entries.into_iter().map(Ok), nested)?;
    Ok(Reply::Array(vec![Reply::Bulk(key), entries.into_reply()]))
}

pub(crate) fn bzmpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    timeout_seconds(&args[1])?;
    zmpop(&args[1..], context, batch)
}

/// Takes up to `count` entries from the first of `keys` that exists. Returns the key and them.
fn pop_first(
    keys: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    direction: Direction,
    count: u64,
) -> Outcome<Option<(Bytes, Vec<Entry>)>> {
    for key in keys {
        let mut set = open(context, key)?;
        if set.len() > 0 {
            let entries = set.between(Cut::FIRST..Cut::LAST, direction);
            let entries = entries.take(count as usize).collect::<Result<Vec<_>>>()?;
            set.remove_all(&entries)?;
            let event = match direction {
                Direction::Forward => "zpopmin",
                Direction::Reverse => "zpopmax",
            };
            set.into_collection().save(batch, &[event])?;
            return Ok(Some((key.clone(), entries)));
        }
    }
    Ok(None)
}
