//! Commands with which tools examine the server and its keys: TIME, RANDOMKEY, OBJECT and MEMORY.

use std::ops::Bound;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction, KeyRange};

use crate::context::cursors::starting_at;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::keyspace::{Column, Kind, Metadata};
use crate::number::parse_i64;
use crate::parse::arguments::integer;
use crate::parse::options::upper;
use crate::parse::subcommand;
use crate::{Context, Result};

/// Maximum length of a string that Redis reports as `embstr`, in bytes.
const MAX_EMBSTR_BYTES: usize = 44;
/// Maximum number of random bytes that RANDOMKEY chooses.
const MAX_CHOICES: usize = 32;

/// `TIME`: returns the time since 1970, as seconds and microseconds.
pub(crate) fn time(_: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let unix_ms = context.now.unix_ms();
    let parts = [unix_ms / 1000, unix_ms % 1000 * 1000];
    Ok(Reply::Array(
        parts.map(|part| Reply::bulk(part.to_string())).into(),
    ))
}

/// `RANDOMKEY`: returns any key, or null if the database is empty. The keys are not equally likely.
pub(crate) fn randomkey(_: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let all = context.database.range(Column::Metadata);
    let Some(start) = random_position(context, all.clone())? else {
        return Ok(Reply::Null);
    };

    // If the key has expired, take the next one. After the last key, continue with the first.
    for range in [starting_at(&all, &start), all] {
        for engine_key in context.reader.scan_keys(&range, Direction::Forward) {
            let key = engine_key?.slice(1..);
            if context.has(&key)? {
                return Ok(Reply::Bulk(key));
            }
        }
    }
    Ok(Reply::Null)
}

/// Returns a random engine key in `range`, without a walk over the keys. Each step chooses the
/// first byte in which the remaining keys differ.
fn random_position(context: &Context<'_>, mut range: KeyRange) -> Result<Option<Bytes>> {
    let first_in = |range: &KeyRange, direction| {
        context
            .reader
            .scan_keys(range, direction)
            .next()
            .transpose()
    };
    let random_below = |end: u64| context.random() % end;

    let ends = first_in(&range, Direction::Forward)?.zip(first_in(&range, Direction::Reverse)?);
    let Some((mut first, mut last)) = ends else {
        return Ok(None);
    };

    for _ in 0..MAX_CHOICES {
        if first >= last {
            break;
        }
        // Keep the range tight, so that no later step skips the same deleted keys again.
        range.end = Bound::Included(last.clone());

        let common = first.iter().zip(&last).take_while(|(a, b)| a == b).count();
        let Some(&lowest) = first.get(common) else {
            // The first key is a prefix of all other keys, like `key:1` and `key:10`. Choose it or
            // exclude it.
            if random_below(10) == 0 {
                break;
            }
            range.start = Bound::Excluded(first);
            first = first_in(&range, Direction::Forward)?.unwrap_or_else(|| last.clone());
            continue;
        };

        // If no key has the chosen byte, take the next byte that occurs. Then narrow the range
        // to the keys that have it.
        let byte = lowest + random_below(u64::from(last[common] - lowest) + 1) as u8;
        if byte > lowest {
            range.start = Bound::Included([&first[..common], &[byte]].concat().into());
            first = first_in(&range, Direction::Forward)?.unwrap_or_else(|| last.clone());
        }
        if first[common] < last[common] {
            let chosen = starting_at(&KeyRange::prefix(&first[..=common]), &first);
            last = first_in(&chosen, Direction::Reverse)?.unwrap_or_else(|| first.clone());
        }
    }
    Ok(Some(first))
}

/// `OBJECT ENCODING | REFCOUNT | IDLETIME | FREQ key`: describes a value.
pub(crate) fn object(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let Some(key) = key_of_subcommand("OBJECT", args)? else {
        return Ok(subcommand::help("OBJECT"));
    };
    let Some(metadata) = context.get(key)? else {
        return Ok(Reply::Null);
    };

    match &upper(&args[1])[..] {
        b"ENCODING" => Ok(Reply::bulk(encoding(&metadata))),
        // Keys never share a value.
        b"REFCOUNT" => Ok(Reply::Integer(1)),
        // Key browsers fail without a number. With 0, no cleanup job takes a key for unused.
        b"IDLETIME" => Ok(Reply::Integer(0)),
        _ => refuse("ERR this server does not record how often a key is used"),
    }
}

/// Returns the name of the most similar encoding of Redis.
fn encoding(metadata: &Metadata) -> &'static str {
    let Some(descriptor) = metadata.collection() else {
        return match metadata.inline() {
            Some(text) if parse_i64(text).is_some() => "int",
            Some(text) if text.len() <= MAX_EMBSTR_BYTES => "embstr",
            _ => "raw",
        };
    };
    match (descriptor.kind, metadata.is_large()) {
        (Kind::Hash | Kind::SortedSet, false) => "listpack",
        (Kind::Hash | Kind::Set, _) => "hashtable",
        (Kind::SortedSet, true) => "skiplist",
        (Kind::List, _) => "quicklist",
        (Kind::Stream, _) => "stream",
    }
}

/// `MEMORY USAGE key [SAMPLES count]`: returns the bytes that a key counts towards the limit on the
/// size of the data. Without that limit, returns its share of the memory budget.
pub(crate) fn memory(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let Some(key) = key_of_subcommand("MEMORY", args)? else {
        return Ok(subcommand::help("MEMORY"));
    };
    for option in args[3..].chunks(2) {
        match option {
            [name, count] if name.eq_ignore_ascii_case(b"SAMPLES") && integer(count)? >= 0 => {}
            _ => return refuse(SYNTAX),
        }
    }

    let Some(metadata) = context.get(key)? else {
        return Ok(Reply::Null);
    };
    let footprint = metadata.footprint(context.reader, key)?;
    let bytes = match context.local.limit() {
        Some(limit) if limit.max.data == u64::MAX => {
            limit.share_of_budget(&footprint.calibrated(context.reader, context.database)?)
        }
        _ => footprint.data_bytes(),
    };
    Ok(Reply::Integer(bytes.cast_signed()))
}

/// Checks the subcommand and returns its key, or `None` for HELP.
fn key_of_subcommand<'a>(command: &str, args: &'a [Bytes]) -> CommandResult<Option<&'a Bytes>> {
    subcommand::check(command, args).map_err(Stop::Refuse)?;
    Ok(args.get(2))
}
