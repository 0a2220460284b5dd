//! Iteration over keys: KEYS, SCAN and its cursors.
//!
//! SCAN returns keys in order. Its position is a key, but clients expect a number, so a table of limited size maps numbers to positions. Every key
//! that exists during the whole scan is returned exactly once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use storage::{Batch, Direction, KeyRange};
use wire::Reply;

use crate::error::{Outcome, SYNTAX, refuse};
use crate::glob::{self, Case, Pattern};
use crate::items::Items;
use crate::options::upper;
use crate::strings::integer;
use crate::{Context, Result, keyspace};

/// Default number of keys that a SCAN call examines.
const DEFAULT_COUNT: usize = 10;
/// Maximum number of steps that one command can take to match a slow pattern, in addition to the free steps for each key. They take about two
/// milliseconds. The limit is low because clients can pipeline many commands.
const MAX_EXTRA_STEPS: usize = 1 << 20;

/// `KEYS pattern`: returns all keys that match the pattern.
pub(crate) fn keys(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let range = keyspace::data_range(&glob::literal_prefix(&args[1]));
    let mut pattern = Pattern::new(&args[1], Case::Sensitive);
    let mut extra_steps = 0;
    let expired = keyspace::expired_keys(context.reader, context.now_ms)?;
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

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`: returns the next cursor and a part of the keys.
pub(crate) fn scan(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> Outcome {
    let Some(cursor) = parse_cursor(&args[1]) else {
        return refuse(INVALID_CURSOR);
    };
    let options = ScanOptions::parse(&args[2..])?;
    let position = match cursor {
        0 => None,
        id => match context.cursors.position(id) {
            Some(position) => Some(position),
            None => return refuse(INVALID_CURSOR),
        },
    };
    let page = read_page(context, &options, position.as_ref())?;
    let next = match page.position {
        Some(position) => context.cursors.open(&position, cursor),
        None => {
            context.cursors.finish(cursor);
            0
        }
    };
    Ok(Reply::Array(vec![
        Reply::bulk(next.to_string()),
        Reply::Array(page.keys.into_iter().map(Reply::Bulk).collect()),
    ]))
}

const INVALID_CURSOR: &str = "ERR invalid cursor";
const PATTERN_TOO_SLOW: &str = "ERR the pattern takes too long to match: use SCAN";

struct ScanOptions<'a> {
    pattern: Option<&'a Bytes>,
    count: usize,
    /// True to return strings, the only type in this store. False if the client requested another type.
    wants_strings: bool,
}

impl<'a> ScanOptions<'a> {
    fn parse(args: &'a [Bytes]) -> Outcome<Self> {
        let mut options = Self {
            pattern: None,
            count: DEFAULT_COUNT,
            wants_strings: true,
        };
        let (pairs, rest) = args.as_chunks();
        for [name, value] in pairs {
            match &upper(name)[..] {
                b"MATCH" => options.pattern = Some(value),
                b"TYPE" => options.wants_strings = value.eq_ignore_ascii_case(b"string"),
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

struct Page {
    keys: Vec<Bytes>,
    /// The last key examined; `None` if there are no more keys.
    position: Option<Bytes>,
}

/// Examines up to `count` keys after `position`. Reads only the values of matching keys, to check their expiry.
fn read_page(
    context: &Context<'_>,
    options: &ScanOptions<'_>,
    position: Option<&Bytes>,
) -> Result<Page> {
    let prefix = options
        .pattern
        .map_or_else(Vec::new, |pattern| glob::literal_prefix(pattern));
    let range = after(keyspace::data_range(&prefix), position);
    let mut pattern = options
        .pattern
        .map(|pattern| Pattern::new(pattern, Case::Sensitive));
    let mut engine_keys = context.reader.scan_keys(&range, Direction::Forward);
    let (mut examined, mut bytes, mut last, mut keys) = (0, 0, None, Vec::new());
    let mut extra_steps = 0;
    // COUNT is a hint: a page ends early if the reply would be too large or matching would take too long.
    while examined < options.count
        && bytes < context.max_reply_bytes
        && extra_steps < MAX_EXTRA_STEPS
    {
        let Some(engine_key) = engine_keys.next() else {
            last = None;
            break;
        };
        let key = engine_key?.slice(1..);
        examined += 1;
        let is_match = pattern.as_mut().is_none_or(|pattern| {
            extra_steps += pattern.extra_steps(key.len());
            pattern.matches(&key)
        });
        if is_match && options.wants_strings && context.has(&key)? {
            bytes += size_of::<Reply>() + key.len();
            keys.push(key.clone());
        }
        last = Some(key);
    }
    let has_more = last.is_some() && engine_keys.next().transpose()?.is_some();
    Ok(Page {
        keys,
        position: last.filter(|_| has_more),
    })
}

/// Returns the part of `range` after the user key `position`.
fn after(mut range: KeyRange, position: Option<&Bytes>) -> KeyRange {
    if let Some(position) = position {
        let position = keyspace::data_key(position);
        if let Bound::Included(start) = &range.start
            && *start <= position
        {
            range.start = Bound::Excluded(position);
        }
    }
    range
}

fn parse_cursor(text: &[u8]) -> Option<u64> {
    if text.is_empty() || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Number of cursors kept; the oldest ones are dropped first.
const MAX_CURSORS: usize = 1024;

/// The positions of running SCANs. At most 1024 are kept, and each SCAN uses two.
///
/// The positions are not part of the data: a client that connects to another server must start its SCAN again.
#[derive(Debug, Default)]
pub struct ScanCursors {
    // Only SCAN takes this lock, so other commands are not slowed down.
    table: Mutex<Cursors>,
}

#[derive(Debug, Default)]
struct Cursors {
    next_id: u64,
    /// The cursors by id. Newer cursors have higher ids.
    positions: BTreeMap<u64, Cursor>,
}

#[derive(Debug)]
struct Cursor {
    position: Bytes,
    /// The previous cursor of the same SCAN; 0 if there is none.
    previous: u64,
}

impl ScanCursors {
    /// Creates an empty table whose first cursor is `first_id`. After a restart, the server must pass a number that it has not used before, such as
    /// the time: otherwise a cursor from before the restart could be mistaken for a new one.
    pub fn new(first_id: u64) -> Self {
        Self {
            table: Mutex::new(Cursors {
                next_id: first_id,
                positions: BTreeMap::new(),
            }),
        }
    }

    fn with<T>(&self, work: impl FnOnce(&mut Cursors) -> T) -> T {
        // The table is valid after each step, so poisoning can be ignored.
        work(&mut self.table.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn position(&self, id: u64) -> Option<Bytes> {
        self.with(|table| Some(table.positions.get(&id)?.position.clone()))
    }

    /// Returns a new cursor for `position` that follows `previous`. Keeps `previous`, in case the client repeats its request, and drops older cursors
    /// of the same SCAN.
    fn open(&self, position: &[u8], previous: u64) -> u64 {
        self.with(|table| {
            table.forget_before(previous);
            // Cursor 0 marks the beginning and the end of a SCAN.
            let id = table.next_id.max(1);
            table.next_id = id.wrapping_add(1);
            let cursor = Cursor {
                // Copy the key, because it may share a large buffer.
                position: Bytes::copy_from_slice(position),
                previous,
            };
            table.positions.insert(id, cursor);
            while table.positions.len() > MAX_CURSORS {
                table.positions.pop_first();
            }
            id
        })
    }

    fn finish(&self, id: u64) {
        self.with(|table| table.forget_before(id));
    }
}

impl Cursors {
    fn forget_before(&mut self, id: u64) {
        if let Some(cursor) = self.positions.get(&id) {
            let before = cursor.previous;
            self.positions.remove(&before);
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::{Engine, MemoryEngine};

    use super::*;
    use crate::Command;

    /// A pattern of 60,000 items and keys of 60,000 bytes: a step handles 64 items, so matching one key takes 56 million steps.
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
        let cursors = ScanCursors::new(1);
        let execute = |words: Vec<Bytes>| {
            let context = Context {
                reader: &engine,
                now_ms: 0,
                limits: engine.limits(),
                max_reply_bytes: usize::MAX,
                cursors: &cursors,
            };
            let command = Command::parse(&words).unwrap();
            crate::execute(&command, &context, &mut Batch::new()).unwrap()
        };
        let pattern = Bytes::from([&b"*"[..], &[b'a'; 59_990], b"b"].concat());
        let refused = execute(vec!["KEYS".into(), pattern.clone()]);
        assert_eq!(refused, Reply::error(PATTERN_TOO_SLOW));
        let scan = ["SCAN", "0", "COUNT", "10", "MATCH"].map(Bytes::from);
        let page = execute([&scan[..], &[pattern]].concat());
        let empty = Reply::Array(Vec::new());
        assert_eq!(
            page,
            Reply::Array(vec![Reply::bulk("1"), empty]),
            "it goes on at cursor 1"
        );
    }

    #[test]
    fn only_the_newest_scan_cursors_are_kept() {
        let cursors = ScanCursors::new(7);
        let ids: Vec<u64> = (0..=MAX_CURSORS).map(|_| cursors.open(b"k", 0)).collect();
        assert_eq!(ids[0], 7);
        assert_eq!(cursors.position(ids[0]), None);
        assert!(cursors.position(ids[1]).is_some());
        assert_eq!(cursors.with(|table| table.positions.len()), MAX_CURSORS);
    }

    #[test]
    fn last_two_cursors_of_a_scan_stay_valid() {
        let cursors = ScanCursors::default();
        let mut id = 0;
        for _ in 0..10 {
            id = cursors.open(b"k", id);
        }
        assert_eq!(cursors.with(|table| table.positions.len()), 2);
        assert!(cursors.position(id - 1).is_some(), "asked again");
    }
}
