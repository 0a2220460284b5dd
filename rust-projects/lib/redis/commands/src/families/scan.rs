//! Iteration over keys, in sorted order, and over the elements of collections.

use bytes::{Buf, Bytes};
use resp::Reply;
use storage::{Batch, Direction, KeyRange};

use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::Items;
use crate::glob::{self, Case, Pattern};
use crate::keyspace::{self, Kind, Metadata};
use crate::parse::arguments::integer;
use crate::parse::options::upper;
use crate::types::{Collection, Table, decode_score};
use crate::{Context, Result};

/// Default number of keys that a SCAN call examines.
const DEFAULT_COUNT: usize = 10;
/// Size of the keys and values, in bytes, after which a SCAN call stops reading.
const MAX_PAGE_BYTES: usize = 8 << 20;
/// Maximum number of steps that one command can take to match a slow pattern, in addition to the
/// free steps for each key. They take about two milliseconds. The limit is low because clients can
/// pipeline many commands.
const MAX_EXTRA_STEPS: usize = 1 << 20;

/// `KEYS pattern`: returns all keys that match the pattern.
pub(crate) fn keys(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let range = context
        .database
        .value_range(&glob::literal_prefix(&args[1]));
    let pattern = Pattern::new(&args[1], Case::Sensitive);

    let mut extra_steps = 0;
    let expired = keyspace::expired_keys(context.reader, context.database, context.now)?;
    let mut keys = Items::new(context, "the reply", "use SCAN");
    for engine_key in context.reader.scan_keys(&range, Direction::Forward) {
        let key = engine_key?.slice(1..);
        extra_steps += pattern.extra_steps(key.len());
        if extra_steps > MAX_EXTRA_STEPS {
            return refuse(PATTERN_TOO_SLOW);
        }
        if pattern.matches(&key) && !expired.contains(&key) {
            keys.push(Reply::Bulk(key))?;
        }
    }
    Ok(keys.into_reply())
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`: returns the next cursor and a part of
/// the keys.
pub(crate) fn scan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let Some(cursor) = parse_cursor(&args[1]) else {
        return refuse(INVALID_CURSOR);
    };
    let options = ScanOptions::parse(&args[2..])?;

    let prefix = options.pattern.map(|pattern| glob::literal_prefix(pattern));
    let range = context.database.value_range(&prefix.unwrap_or_default());
    let rest = context
        .local
        .cursors
        .lock()
        .resume(context.reader, &range, cursor)?;
    let (next, keys) = match rest {
        Some(rest) => read_page(context, &options, cursor, &rest)?,
        // The search for the cursor's key has paused. It continues with the client's next call.
        None => (cursor, Vec::new()),
    };
    Ok(Reply::Array(vec![
        Reply::bulk(next.to_string()),
        Reply::Array(keys),
    ]))
}

/// `HSCAN`, `SSCAN` or `ZSCAN key cursor [MATCH pattern] [COUNT count]`: returns the next cursor
/// and a part of the elements.
pub(crate) fn scan_collection(args: &[Bytes], context: &Context<'_>, kind: Kind) -> CommandResult {
    let Some(cursor) = parse_cursor(&args[2]) else {
        return refuse(INVALID_CURSOR);
    };
    let table = Table::new(Collection::read(context, &args[1], kind)?);

    // As in Redis, the options for a missing key are not checked.
    let option_args = if table.collection.exists() {
        &args[3..]
    } else {
        &[]
    };
    let options = ScanOptions::parse(option_args)?;
    if options.type_name.is_some() {
        return refuse(SYNTAX);
    }
    let pattern = options
        .pattern
        .map(|text| Pattern::new(text, Case::Sensitive));

    let mut count = 0;
    let mut bytes = 0;
    let mut extra_steps = 0;
    let (next, fields) = table.page(cursor, |(name, value)| {
        count += 1;
        bytes += 2 * size_of::<Reply>() + name.len() + value.len();
        extra_steps += pattern
            .as_ref()
            .map_or(0, |pattern| pattern.extra_steps(name.len()));
        count >= options.count || bytes >= MAX_PAGE_BYTES || extra_steps >= MAX_EXTRA_STEPS
    })?;

    let mut items = Items::new(context, "the reply", "use a smaller COUNT");
    for (name, value) in fields {
        if pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(&name))
        {
            items.push(Reply::Bulk(name))?;
            match kind {
                Kind::Hash => items.push(Reply::Bulk(value))?,
                Kind::SortedSet => {
                    items.push(Reply::bulk(resp::format_double(decode_score(&value))))?;
                }
                _ => {}
            }
        }
    }

    Ok(Reply::Array(vec![
        Reply::bulk(next.to_string()),
        items.into_reply(),
    ]))
}

const INVALID_CURSOR: &str = "ERR invalid cursor";
const PATTERN_TOO_SLOW: &str = "ERR the pattern takes too long to match: use SCAN";

struct ScanOptions<'a> {
    pattern: Option<&'a Bytes>,
    count: usize,
    type_name: Option<&'a Bytes>,
}

impl<'a> ScanOptions<'a> {
    fn parse(args: &'a [Bytes]) -> CommandResult<Self> {
        let mut options = Self {
            pattern: None,
            count: DEFAULT_COUNT,
            type_name: None,
        };

        let (pairs, rest) = args.as_chunks();
        for [name, value] in pairs {
            match &upper(name)[..] {
                b"MATCH" => options.pattern = Some(value),
                b"TYPE" => options.type_name = Some(value),
                b"COUNT" => match usize::try_from(integer(value)?) {
                    Ok(count) if count > 0 => options.count = count,
                    _ => return refuse(SYNTAX),
                },
                _ => return refuse(SYNTAX),
            }
        }

        if !rest.is_empty() {
            return refuse(SYNTAX);
        }
        Ok(options)
    }
}

/// Examines the page at `cursor`, which is the start of `range`. Returns the next cursor and the
/// matching keys. Reads the metadata of matching keys only if their type matters, or if they may
/// have expired.
fn read_page(
    context: &Context<'_>,
    options: &ScanOptions<'_>,
    cursor: u64,
    range: &KeyRange,
) -> Result<(u64, Vec<Reply>)> {
    let pattern = options
        .pattern
        .map(|pattern| Pattern::new(pattern, Case::Sensitive));
    let extra_keys = context.local.cursors.lock().extra_keys(cursor);
    let max_keys = options.count.saturating_add(extra_keys);
    let max_bytes = context.max_reply_bytes.min(MAX_PAGE_BYTES);
    // In a shared store, reading the metadata also locks the key against other servers.
    let needs_metadata = options.type_name.is_some()
        || !context.local.owns_data()
        || keyspace::has_due_entries(context.reader, context.database, context.now)?;

    let mut bytes = 0;
    let mut extra_steps = 0;
    let mut keys = Vec::new();
    let needs_all = needs_metadata && pattern.is_none() && context.local.owns_data();
    for (examined, record) in main_records(context, range, needs_all).enumerate() {
        let (engine_key, envelope) = record?;
        // COUNT is a hint: a page ends early if it has read too much, or if matching would take too
        // long.
        if examined == max_keys || bytes >= max_bytes || extra_steps >= MAX_EXTRA_STEPS {
            return Ok((context.local.cursors.lock().open(cursor, &engine_key), keys));
        }

        let mut key = engine_key;
        key.advance(1);
        bytes += size_of::<Reply>() + key.len();
        let is_match = pattern.as_ref().is_none_or(|pattern| {
            extra_steps += pattern.extra_steps(key.len());
            pattern.matches(&key)
        });
        if is_match && !needs_metadata {
            keys.push(Reply::Bulk(key));
        } else if is_match && let Some(metadata) = live_metadata(context, &key, envelope)? {
            bytes += metadata.inline().map_or(0, Bytes::len);
            let type_name = metadata.type_name().as_bytes();
            if options
                .type_name
                .is_none_or(|name| name.eq_ignore_ascii_case(type_name))
            {
                keys.push(Reply::Bulk(key));
            }
        }
    }
    Ok((0, keys))
}

/// Returns the engine keys in `range`. Reading them `with_values` saves a lookup for each.
fn main_records<'a>(
    context: &'a Context<'_>,
    range: &KeyRange,
    with_values: bool,
) -> Box<dyn Iterator<Item = Result<(Bytes, Option<Bytes>)>> + 'a> {
    if with_values {
        let records = context.reader.scan(range, Direction::Forward);
        Box::new(records.map(|it| Ok(it.map(|(key, value)| (key, Some(value)))?)))
    } else {
        let keys = context.reader.scan_keys(range, Direction::Forward);
        Box::new(keys.map(|key| Ok((key?, None))))
    }
}

/// Works like [`Context::get`], but uses the key's `envelope` if that has been read.
fn live_metadata(
    context: &Context<'_>,
    key: &[u8],
    envelope: Option<Bytes>,
) -> Result<Option<Metadata>> {
    let Some(envelope) = envelope else {
        return context.get(key);
    };
    let metadata = Metadata::decode(context.database, key, envelope)?;
    Ok(Some(metadata).filter(|metadata| !metadata.is_expired(context.now)))
}

fn parse_cursor(text: &[u8]) -> Option<u64> {
    if text.is_empty() || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use storage::{Engine, MemoryEngine};

    use super::*;
    use crate::{Command, Database, LocalState};

    /// A pattern of 60,000 items and keys of 60,000 bytes: a step handles 64 items, so matching one
    /// key takes 56 million steps.
    #[test]
    fn pattern_matching_of_one_command_has_a_work_limit() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        for first in 0..10 {
            keyspace::set(
                &mut batch,
                &[&[first][..], &[b'a'; 60_000]].concat(),
                b"",
                None,
            );
        }
        engine.write(&batch).unwrap();
        let local = LocalState::default();
        let execute = |words: Vec<Bytes>| {
            let context = Context::unlimited(&engine, &local);
            let command = Command::parse(&words).unwrap();
            crate::execute(&command, &context, &mut Batch::new()).unwrap()
        };
        let pattern = Bytes::from([&b"*"[..], &[b'a'; 59_990], b"b"].concat());
        let refused = execute(vec!["KEYS".into(), pattern.clone()]);
        assert_eq!(refused, Reply::error(PATTERN_TOO_SLOW));
        let scan = ["SCAN", "0", "COUNT", "10", "MATCH"].map(Bytes::from);
        let page = execute([&scan[..], &[pattern]].concat());
        let second = Database::default().value_key(&[&[1][..], &[b'a'; 60_000]].concat());
        let cursor = Reply::bulk(local.cursors.lock().open(0, &second).to_string());
        assert_eq!(page, Reply::Array(vec![cursor, Reply::Array(Vec::new())]));
    }
}
