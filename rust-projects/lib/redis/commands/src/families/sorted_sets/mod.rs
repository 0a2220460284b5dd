//! Commands for sorted sets. The blocking ones only try once: see [`crate::Blocking`].

mod combine;
mod range;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::hashes::{look_up_names, random_names};
use crate::families::replies::{Items, count};
use crate::families::scan;
use crate::keyspace::Kind;
use crate::parse::arguments::{MultiPop, float, pop_count, timeout_seconds};
use crate::parse::options::upper;
use crate::types::{Collection, Cut, Entry, Side, SortedSet, Table, decode_score};
use crate::{Context, Result};

pub(crate) use combine::*;
pub(crate) use range::*;

pub(crate) fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<SortedSet<'a>> {
    Collection::read(context, key, Kind::SortedSet).map(SortedSet::new)
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<SortedSet<'a>> {
    Collection::open(context, key, Kind::SortedSet).map(SortedSet::new)
}

/// Replaces `key` by a sorted set of `entries`, and returns their number.
pub(crate) fn store(
    context: &Context<'_>,
    key: &[u8],
    entries: impl IntoIterator<Item = Result<Entry>>,
    batch: &mut Batch,
    event: &str,
) -> CommandResult {
    let mut all = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        let entry = entry?;
        // The table and the score index both have the member.
        bytes += 2 * (entry.member.len() + Table::FIELD_OVERHEAD_BYTES);
        context.check_written(bytes)?;
        all.push(entry);
    }

    let mut target = SortedSet::new(Collection::replacing(context, key, Kind::SortedSet)?);
    target.insert_all(all.iter().map(|entry| (&entry.member[..], entry.score)))?;
    target.into_collection().save_result(batch, event)
}

/// The treatment of the scores in a reply, which the option WITHSCORES selects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scores {
    Include,
    Omit,
}

fn entries_reply(
    context: &Context<'_>,
    entries: impl IntoIterator<Item = Result<Entry>>,
    reply_scores: Scores,
) -> CommandResult {
    Ok(if reply_scores == Scores::Include {
        let to_pair = |entry: Entry| (Reply::Bulk(entry.member), Reply::Double(entry.score));
        Reply::Pairs(Items::from_elements(context, entries, to_pair)?.into_pairs())
    } else {
        Items::from_elements(context, entries, |entry| Reply::Bulk(entry.member))?.into_reply()
    })
}

fn member_and_score(entry: Entry) -> [Reply; 2] {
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

impl AddOptions {
    /// Parses the options at the start of `args`. Also returns the arguments after them.
    fn parse(args: &[Bytes]) -> (Self, &[Bytes]) {
        let mut options = Self::default();
        let mut rest = args;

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
        (options, rest)
    }

    /// Returns the new score of a member that has the score `old`; `None` if the options skip it.
    fn new_score(&self, old: Option<f64>, given: f64) -> Option<f64> {
        let Some(old) = old else {
            return (!self.only_existing).then_some(given);
        };

        let score = if self.increments { old + given } else { given };
        let is_skipped = self.only_new
            || (self.only_greater && score <= old)
            || (self.only_less && score >= old);
        (!is_skipped).then_some(score)
    }

    /// Refuses options that exclude each other.
    fn check(&self) -> CommandResult<()> {
        if self.only_new && self.only_existing {
            return refuse("ERR XX and NX options at the same time are not compatible");
        }

        let exclusive = [self.only_new, self.only_greater, self.only_less];
        if exclusive.iter().filter(|&&is_set| is_set).count() > 1 {
            return refuse("ERR GT, LT, and/or NX options at the same time are not compatible");
        }
        Ok(())
    }
}

/// `ZADD key [options] score member ...`: sets scores. Returns the number of new members; with CH,
/// of new or changed members; with INCR, the new score.
pub(crate) fn zadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let (options, rest) = AddOptions::parse(&args[2..]);
    let (pairs, remainder) = rest.as_chunks();
    if pairs.is_empty() || !remainder.is_empty() {
        return refuse(SYNTAX);
    }

    options.check()?;
    if options.increments && pairs.len() > 1 {
        return refuse("ERR INCR option supports a single increment-element pair");
    }

    add(&args[1], pairs, &options, context, batch)
}

/// `ZINCRBY key increment member`: adds to the score of a member and returns the sum.
pub(crate) fn zincrby(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let options = AddOptions {
        increments: true,
        ..AddOptions::default()
    };
    let (pairs, _) = args[2..].as_chunks();
    add(&args[1], pairs, &options, context, batch)
}

/// Implements ZADD and ZINCRBY. Each of `pairs` is a score and a member.
fn add(
    key: &[u8],
    pairs: &[[Bytes; 2]],
    options: &AddOptions,
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    // As in Redis, an invalid score is reported before a wrong type.
    let scores = pairs.iter().map(|[score, _]| float(score));
    let scores = scores.collect::<CommandResult<Vec<_>>>()?;

    let mut set = open(context, key)?;
    let members = Vec::from_iter(pairs.iter().map(|[_, member]| &member[..]));
    let mut counted = 0_u64;
    let mut last_score = None;
    set.update(&members, |index, old| {
        last_score = options.new_score(old, scores[index]);
        let new = last_score.filter(|score| !score.is_nan()).or(old);
        counted += u64::from(new != old && (old.is_none() || options.counts_changes));
        new
    })?;

    if options.increments {
        if last_score.is_some_and(f64::is_nan) {
            return refuse("ERR resulting score is not a number (NaN)");
        }
        set.into_collection().save(batch, &["zincr"])?;
        // Adding 0 turns -0 into 0.
        Ok(last_score.map_or(Reply::Null, |score| Reply::Double(score + 0.0)))
    } else {
        set.into_collection().save(batch, &["zadd"])?;
        Ok(count(counted))
    }
}

/// `ZREM key member ...`: removes members and returns how many existed.
pub(crate) fn zrem(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut set = open(context, &args[1])?;
    let before = set.len();
    let members = Vec::from_iter(args[2..].iter().map(AsRef::as_ref));
    set.update(&members, |_, _| None)?;

    let removed = before - set.len();
    set.into_collection().save(batch, &["zrem"])?;
    Ok(count(removed))
}

/// `ZCARD key`: returns the number of members.
pub(crate) fn zcard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.len()))
}

/// `ZSCORE key member`: returns the score of a member, or null.
pub(crate) fn zscore(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let score = read(context, &args[1])?.score(&args[2])?;
    Ok(score.map_or(Reply::Null, Reply::Double))
}

/// `ZMSCORE key member ...`: returns the score of each member, or null for a missing one.
pub(crate) fn zmscore(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    look_up_names(&read(context, &args[1])?.members, &args[2..], |value| {
        value.map_or(Reply::Null, |value| Reply::Double(decode_score(&value)))
    })
}

/// `ZRANK key member [WITHSCORE]`: returns the position of a member from the lowest score, or null.
pub(crate) fn zrank(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    rank(args, context, Direction::Forward)
}

/// `ZREVRANK key member [WITHSCORE]`: works like ZRANK, from the highest score.
pub(crate) fn zrevrank(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    rank(args, context, Direction::Reverse)
}

fn rank(args: &[Bytes], context: &Context<'_>, direction: Direction) -> CommandResult {
    let with_score = match &args[3..] {
        [] => false,
        [option] if option.eq_ignore_ascii_case(b"WITHSCORE") => true,
        _ => return refuse(SYNTAX),
    };

    let set = read(context, &args[1])?;
    let Some(score) = set.score(&args[2])? else {
        return Ok(if with_score {
            Reply::NullArray
        } else {
            Reply::Null
        });
    };

    let lower = set.rank(&Cut::at_member(score, &args[2], Side::Before))?;
    let rank = match direction {
        Direction::Forward => count(lower),
        Direction::Reverse => count(set.len().saturating_sub(lower + 1)),
    };
    Ok(if with_score {
        Reply::Array(vec![rank, Reply::Double(score)])
    } else {
        rank
    })
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`: returns random members.
pub(crate) fn zrandmember(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let score = |value: Bytes| Reply::Double(decode_score(&value));
    random_names(args, context, Kind::SortedSet, Some(("WITHSCORES", score)))
}

/// `ZSCAN key cursor [options]`: returns the next cursor, and some members with their scores.
pub(crate) fn zscan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    scan::scan_collection(args, context, Kind::SortedSet)
}

/// `ZPOPMIN key [count]`: removes and returns the entries with the lowest scores.
pub(crate) fn zpopmin(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    pop(args, context, batch, Direction::Forward)
}

/// `ZPOPMAX key [count]`: removes and returns the entries with the highest scores.
pub(crate) fn zpopmax(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    pop(args, context, batch, Direction::Reverse)
}

fn pop(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    direction: Direction,
) -> CommandResult {
    let wanted = match &args[2..] {
        [] => None,
        [count] => Some(pop_count(count)?),
        _ => return refuse(SYNTAX),
    };

    let popped = pop_first(&args[1..2], context, batch, direction, wanted.unwrap_or(1))?;
    let entries = popped.into_iter().flat_map(|(_, entries)| entries);
    match wanted {
        Some(_) => entries_reply(context, entries.map(Ok), Scores::Include),
        None => Ok(Reply::Array(entries.flat_map(member_and_score).collect())),
    }
}

/// `BZPOPMIN key ... timeout`: executes ZPOPMIN on the first existing key. Returns key and entry.
pub(crate) fn bzpopmin(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    blocking_pop(args, context, batch, Direction::Forward)
}

/// `BZPOPMAX key ... timeout`: executes ZPOPMAX on the first existing key. Returns key and entry.
pub(crate) fn bzpopmax(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    blocking_pop(args, context, batch, Direction::Reverse)
}

fn blocking_pop(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    direction: Direction,
) -> CommandResult {
    let (keys, timeout) = args[1..].split_at(args.len() - 2);
    timeout_seconds(&timeout[0])?;

    let Some((key, entries)) = pop_first(keys, context, batch, direction, 1)? else {
        return Ok(Reply::NullArray);
    };
    let entry = entries.into_iter().flat_map(member_and_score);
    Ok(Reply::Array(
        [Reply::Bulk(key)].into_iter().chain(entry).collect(),
    ))
}

/// `ZMPOP numkeys key ... end [COUNT count]`: pops from the first set. Returns key and entries.
pub(crate) fn zmpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let MultiPop { keys, side, count } =
        MultiPop::parse(&args[1..], |name| match &upper(name)[..] {
            b"MIN" => Ok(Direction::Forward),
            b"MAX" => Ok(Direction::Reverse),
            _ => refuse(SYNTAX),
        })?;

    let Some((key, entries)) = pop_first(keys, context, batch, side, count)? else {
        return Ok(Reply::NullArray);
    };
    let nested = |entry| Reply::Array(member_and_score(entry).into());
    let entries = Items::from_elements(context, entries.into_iter().map(Ok), nested)?;
    Ok(Reply::Array(vec![Reply::Bulk(key), entries.into_reply()]))
}

/// `BZMPOP timeout ...`: checks the timeout and executes ZMPOP.
pub(crate) fn bzmpop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    timeout_seconds(&args[1])?;
    // ZMPOP skips its first argument, so the timeout can stand in for the command's name.
    zmpop(&args[1..], context, batch)
}

/// Takes up to `count` entries from the first of `keys` that exists. Returns the key and them.
fn pop_first(
    keys: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    direction: Direction,
    count: u64,
) -> CommandResult<Option<(Bytes, Vec<Entry>)>> {
    for key in keys {
        let mut set = open(context, key)?;
        if set.len() > 0 {
            let entries = set.pop(count as usize, direction)?;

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
