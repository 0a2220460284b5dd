//! Unions, intersections and differences. Their inputs can also be plain sets.

use bytes::Bytes;
use storage::Batch;

use super::{Scores, entries_reply, store};
use crate::Context;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::SizeLimit;
use crate::families::sets::{count_intersection, intersection_limit};
use crate::keyspace::Kind;
use crate::parse::arguments::{float, integer};
use crate::parse::options::upper;
use crate::types::{Collection, Entry, Operation, Table, decode_score};

/// Parses `numkeys key ...`. Returns the sets, and the arguments after their keys.
fn read_inputs<'a>(
    args: &'a [Bytes],
    context: &'a Context<'a>,
) -> CommandResult<(Vec<Table<'a>>, &'a [Bytes])> {
    let Ok(count @ 1..) = usize::try_from(integer(&args[0])?) else {
        return refuse("ERR at least 1 input key is needed");
    };
    let Some((keys, options)) = args[1..].split_at_checked(count) else {
        return refuse(SYNTAX);
    };

    let read = |key: &'a Bytes| Collection::read_any(context, key, &[Kind::SortedSet, Kind::Set]);
    let tables = keys.iter().map(|key| read(key).map(Table::new));
    Ok((tables.collect::<CommandResult<_>>()?, options))
}

/// Combines the sets of `numkeys key ... [options]`. Returns the entries in the order of their
/// scores, and whether WITHSCORES was given.
fn combine(
    args: &[Bytes],
    context: &Context<'_>,
    operation: Operation,
) -> CommandResult<(Vec<Entry>, Scores)> {
    let (tables, mut rest) = read_inputs(args, context)?;

    let sum: fn(f64, f64) -> f64 = |one, other| zero_if_nan(one + other);
    let mut weights = vec![1.0; tables.len()];
    let mut aggregate = sum;
    let mut reply_scores = Scores::Omit;
    while let Some(name) = rest.split_off_first() {
        match &upper(name)[..] {
            b"WITHSCORES" => reply_scores = Scores::Include,
            _ if operation == Operation::Difference => return refuse(SYNTAX),
            b"WEIGHTS" if rest.len() >= tables.len() => {
                for (weight, text) in weights.iter_mut().zip(rest) {
                    *weight = float(text).or_else(|_| refuse("ERR weight value is not a float"))?;
                }
                rest = &rest[tables.len()..];
            }
            b"AGGREGATE" => {
                aggregate = match rest.split_off_first().map(|name| upper(name)).as_deref() {
                    Some(b"SUM") => sum,
                    Some(b"MIN") => f64::min,
                    Some(b"MAX") => f64::max,
                    _ => return refuse(SYNTAX),
                };
            }
            _ => return refuse(SYNTAX),
        }
    }

    let add_score = |so_far: Option<f64>, table: usize, value: &[u8]| {
        let score = weights[table] * decode_score(value);
        match so_far {
            None => zero_if_nan(score),
            // An intersection of Redis replaces only the first NaN before it aggregates.
            Some(so_far) if operation == Operation::Intersection => aggregate(so_far, score),
            Some(so_far) => aggregate(so_far, zero_if_nan(score)),
        }
    };

    let limit = SizeLimit::new(context, "the result", "combine smaller sets");
    let mut entries = Vec::new();
    let mut bytes = 0;
    for combined in Table::combine(&tables, operation, add_score)? {
        let (member, score) = combined?;
        bytes += size_of::<Entry>() + member.len();
        limit.check_fits(bytes)?;

        // Adding 0 turns -0 into 0.
        let score = score + 0.0;
        entries.push(Entry { member, score });
    }

    entries.sort_unstable_by(|a, b| {
        a.score
            .total_cmp(&b.score)
            .then_with(|| a.member.cmp(&b.member))
    });
    Ok((entries, reply_scores))
}

/// Replaces the result of adding both infinities, or of multiplying one by 0.
fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn reply(args: &[Bytes], context: &Context<'_>, operation: Operation) -> CommandResult {
    let (entries, reply_scores) = combine(&args[1..], context, operation)?;
    entries_reply(context, entries.into_iter().map(Ok), reply_scores)
}

fn save(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    operation: Operation,
    event: &str,
) -> CommandResult {
    match combine(&args[2..], context, operation)? {
        (entries, Scores::Omit) => {
            store(context, &args[1], entries.into_iter().map(Ok), batch, event)
        }
        (_, Scores::Include) => refuse(SYNTAX),
    }
}

/// `ZUNION numkeys key ... [options]`: returns the members that are in any of the sets.
pub(crate) fn zunion(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    reply(args, context, Operation::Union)
}

/// `ZINTER numkeys key ... [options]`: returns the members that are in all sets.
pub(crate) fn zinter(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    reply(args, context, Operation::Intersection)
}

/// `ZDIFF numkeys key ... [WITHSCORES]`: returns the members that are only in the first set.
pub(crate) fn zdiff(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    reply(args, context, Operation::Difference)
}

/// `ZUNIONSTORE target numkeys key ... [options]`: stores the union and returns its length.
pub(crate) fn zunionstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    save(args, context, batch, Operation::Union, "zunionstore")
}

/// `ZINTERSTORE target numkeys key ... [options]`: stores the intersection and returns its length.
pub(crate) fn zinterstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    save(args, context, batch, Operation::Intersection, "zinterstore")
}

/// `ZDIFFSTORE target numkeys key ...`: stores the difference and returns its length.
pub(crate) fn zdiffstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    save(args, context, batch, Operation::Difference, "zdiffstore")
}

/// `ZINTERCARD numkeys key ... [LIMIT limit]`: returns the length of the intersection.
pub(crate) fn zintercard(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let (tables, options) = read_inputs(&args[1..], context)?;
    count_intersection(&tables, intersection_limit(options)?)
}
