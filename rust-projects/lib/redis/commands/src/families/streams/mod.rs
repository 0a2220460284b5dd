//! Commands for streams. This module has those that do not concern consumer groups.

mod groups;
mod info;
mod pending;
mod read;

use std::ops::RangeInclusive;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

pub(crate) use groups::xgroup;
pub(crate) use info::xinfo;
pub(crate) use pending::{xack, xautoclaim, xclaim, xpending};
pub(crate) use read::{Read, xread};

use crate::Context;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::families::replies::{Items, count};
use crate::keyspace::Kind;
use crate::parse::arguments::{integer, wrong_arity};
use crate::parse::options::upper;
use crate::types::{Collection, Id, Stream, Threshold};

const INVALID_ID: &str = "ERR Invalid stream ID specified as stream command argument";
const NO_SUCH_KEY: &str = "ERR no such key";
/// Maximum number of entries that an approximate trim without LIMIT removes, as in Redis.
const DEFAULT_TRIM_LIMIT: u64 = 10_000;

fn read<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Stream<'a>> {
    Collection::read(context, key, Kind::Stream).map(Stream::new)
}

fn open<'a>(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Stream<'a>> {
    Collection::open(context, key, Kind::Stream).map(Stream::new)
}

fn error(message: String) -> Stop {
    Stop::Refuse(Reply::error(message))
}

/// Parses `ms-seq`, or `ms` alone, which gets the sequence number `default_seq`.
fn parse_id_or(text: &[u8], default_seq: u64) -> CommandResult<Id> {
    let id = std::str::from_utf8(text).ok().and_then(|text| {
        Some(match text.split_once('-') {
            Some((ms, seq)) => Id::new(ms.parse().ok()?, seq.parse().ok()?),
            None => Id::new(text.parse().ok()?, default_seq),
        })
    });
    id.map_or_else(|| refuse(INVALID_ID), Ok)
}

fn parse_id(text: &[u8]) -> CommandResult<Id> {
    parse_id_or(text, 0)
}

fn parse_ids(texts: &[Bytes]) -> CommandResult<Vec<Id>> {
    texts.iter().map(|text| parse_id(text)).collect()
}

/// Like [`parse_id_or`], but also accepts `-` and `+` for the smallest and the greatest id.
fn parse_bound(text: &[u8], default_seq: u64) -> CommandResult<Id> {
    match text {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        _ => parse_id_or(text, default_seq),
    }
}

/// Parses the ends of a range. `(` excludes an end.
fn parse_range(start: &[u8], end: &[u8]) -> CommandResult<RangeInclusive<Id>> {
    let start = match start.strip_prefix(b"(") {
        Some(id) => parse_id(id)?.next(),
        None => Some(parse_bound(start, 0)?),
    };
    let Some(start) = start else {
        return refuse("ERR invalid start ID for the interval");
    };

    let end = match end.strip_prefix(b"(") {
        Some(id) => parse_id_or(id, u64::MAX)?.previous(),
        None => Some(parse_bound(end, u64::MAX)?),
    };
    let Some(end) = end else {
        return refuse("ERR invalid end ID for the interval");
    };
    Ok(start..=end)
}

/// Parses a number of entries. A negative one counts as 0.
fn parse_count(text: &[u8]) -> CommandResult<usize> {
    Ok(integer(text)?.max(0) as usize)
}

fn not_negative(text: &[u8], error: &'static str) -> CommandResult<u64> {
    u64::try_from(integer(text)?).or_else(|_| refuse(error))
}

fn id_reply(id: Id) -> Reply {
    // A reply can have thousands of ids, and `to_string` takes several times as long.
    let [mut ms, mut seq] = [itoa::Buffer::new(); 2];
    Reply::bulk([ms.format(id.ms()), "-", seq.format(id.seq())].concat())
}

fn entry_reply((id, contents): (Id, Vec<Bytes>)) -> Reply {
    let contents = contents.into_iter().map(Reply::Bulk).collect();
    Reply::Array(vec![id_reply(id), Reply::Array(contents)])
}

/// Returns the first `max` entries of `ids`.
fn entries_reply(
    stream: &Stream<'_>,
    ids: RangeInclusive<Id>,
    direction: Direction,
    max: usize,
) -> CommandResult {
    let entries = stream.entries(ids, direction).take(max);
    let context = stream.collection.context;
    let items = Items::from_elements(context, entries, entry_reply)?;
    Ok(items.into_reply())
}

/// The commands that can trim a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TrimCommand {
    Xadd,
    Xtrim,
}

/// The options of XADD and XTRIM.
#[derive(Default)]
struct Options {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<u64>,
    must_exist: bool,
}

impl Options {
    /// Takes the options from the start of `args`.
    fn parse(args: &mut &[Bytes], command: TrimCommand) -> CommandResult<Self> {
        let mut options = Self::default();

        while let [name, rest @ ..] = *args {
            *args = match (&upper(name)[..], rest) {
                (b"NOMKSTREAM", _) if command == TrimCommand::Xadd => {
                    options.must_exist = true;
                    rest
                }
                (b"MAXLEN" | b"MINID", [_, ..]) if options.threshold.is_some() => {
                    return refuse(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not \
                         compatible",
                    );
                }
                (name @ (b"MAXLEN" | b"MINID"), [sign, after @ ..]) => {
                    let has_sign = matches!(&sign[..], b"~" | b"=") && !after.is_empty();
                    let rest = if has_sign { after } else { rest };
                    options.is_approximate = has_sign && sign == "~";
                    options.threshold = Some(if name == b"MINID" {
                        Threshold::MinId(parse_id(&rest[0])?)
                    } else {
                        let error = "ERR The MAXLEN argument must be >= 0.";
                        Threshold::MaxLen(not_negative(&rest[0], error)?)
                    });
                    &rest[1..]
                }
                (b"LIMIT", [limit, rest @ ..]) => {
                    let error = "ERR The LIMIT argument must be >= 0.";
                    options.limit = Some(not_negative(limit, error)?);
                    rest
                }
                _ => break,
            };
        }
        Ok(options)
    }

    fn check(&self, command: TrimCommand) -> CommandResult<()> {
        match (self.threshold, self.limit) {
            (None, Some(1..)) => refuse(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            ),
            (None, _) if command == TrimCommand::Xtrim => {
                refuse("ERR syntax error, XTRIM must be called with a trimming strategy")
            }
            (_, Some(_)) if !self.is_approximate => {
                refuse("ERR syntax error, LIMIT cannot be used without the special ~ option")
            }
            _ => Ok(()),
        }
    }

    /// Trims `stream`, and returns the number of removed entries.
    fn trim(&self, stream: &mut Stream<'_>) -> crate::Result<u64> {
        match (self.threshold, self.limit) {
            (None, _) => Ok(0),
            (Some(threshold), _) if !self.is_approximate => stream.trim(threshold),
            (Some(threshold), Some(0)) => stream.trim_roughly(threshold, u64::MAX),
            (Some(threshold), limit) => {
                stream.trim_roughly(threshold, limit.unwrap_or(DEFAULT_TRIM_LIMIT))
            }
        }
    }
}

/// The id in XADD.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewId {
    /// `*`
    Now,
    /// `ms-*`
    At(u64),
    Exact(Id),
}

impl NewId {
    fn parse(text: &[u8]) -> CommandResult<Self> {
        Ok(match text.strip_suffix(b"-*") {
            _ if text == b"*" => Self::Now,
            Some(ms) if !ms.contains(&b'-') => Self::At(parse_id(ms)?.ms()),
            _ => Self::Exact(parse_id(text)?),
        })
    }

    /// Chooses the id for a stream whose smallest free id is `next`.
    fn choose(self, next: Id, now_ms: u64) -> Id {
        match self {
            Self::Now => next.max(Id::new(now_ms, 0)),
            Self::At(ms) if ms == next.ms() => next,
            Self::At(ms) => Id::new(ms, 0),
            Self::Exact(id) => id,
        }
    }
}

/// `XADD key [options] id field value ...`: appends an entry and returns its id.
pub(crate) fn xadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut rest = &args[2..];
    let options = Options::parse(&mut rest, TrimCommand::Xadd)?;
    let id = rest.first().map(|id| NewId::parse(id)).transpose()?;
    options.check(TrimCommand::Xadd)?;

    // At least one field with its value must follow the id.
    let Some(id) = id.filter(|_| rest.len() >= 3 && rest.len() % 2 == 1) else {
        return Err(Stop::Refuse(wrong_arity("xadd")));
    };
    if id == NewId::Exact(Id::MIN) {
        return refuse("ERR The ID specified in XADD must be greater than 0-0");
    }

    let mut stream = open(context, &args[1])?;
    if options.must_exist && !stream.collection.exists() {
        return Ok(Reply::Null);
    }

    let Some(next) = stream.last_id().next() else {
        return refuse(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        );
    };
    let id = id.choose(next, context.now.unix_ms());
    if !stream.add(id, &rest[1..])? {
        return refuse(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item",
        );
    }

    let events: &[_] = match options.trim(&mut stream)? {
        0 => &["xadd"],
        _ => &["xadd", "xtrim"],
    };
    stream.collection.save(batch, events)?;
    Ok(id_reply(id))
}

/// `XTRIM key MAXLEN | MINID ...`: removes the oldest entries and returns their number.
pub(crate) fn xtrim(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut rest = &args[2..];
    let options = Options::parse(&mut rest, TrimCommand::Xtrim)?;
    if !rest.is_empty() {
        return refuse(SYNTAX);
    }
    options.check(TrimCommand::Xtrim)?;

    let mut stream = open(context, &args[1])?;
    let removed = options.trim(&mut stream)?;
    stream.collection.save(batch, &["xtrim"])?;
    Ok(count(removed))
}

/// `XDEL key id ...`: removes entries and returns how many existed.
pub(crate) fn xdel(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut stream = open(context, &args[1])?;
    if !stream.collection.exists() {
        return Ok(count(0));
    }
    let removed = stream.remove(&parse_ids(&args[2..])?)?;
    stream.collection.save(batch, &["xdel"])?;
    Ok(count(removed))
}

/// `XLEN key`: returns the number of entries.
pub(crate) fn xlen(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(count(read(context, &args[1])?.len()))
}

/// `XRANGE key start end [COUNT count]`: returns the entries in a range of ids, the oldest first.
pub(crate) fn xrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let ids = parse_range(&args[2], &args[3])?;
    range(args, context, ids, Direction::Forward)
}

/// `XREVRANGE key end start [COUNT count]`: works like XRANGE, but returns the newest entry first.
pub(crate) fn xrevrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let ids = parse_range(&args[3], &args[2])?;
    range(args, context, ids, Direction::Reverse)
}

fn range(
    args: &[Bytes],
    context: &Context<'_>,
    ids: RangeInclusive<Id>,
    direction: Direction,
) -> CommandResult {
    let mut max = usize::MAX;
    for option in args[4..].chunks(2) {
        match option {
            [name, count] if name.eq_ignore_ascii_case(b"COUNT") => max = parse_count(count)?,
            _ => return refuse(SYNTAX),
        }
    }

    let stream = read(context, &args[1])?;
    if max == 0 && stream.collection.exists() {
        return Ok(Reply::NullArray);
    }
    entries_reply(&stream, ids, direction, max)
}

/// `XSETID key id [options]`: sets the last id and the counters of a stream, and returns OK.
pub(crate) fn xsetid(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let last_id = parse_id(&args[2])?;
    let mut added = None;
    let mut max_deleted = Id::MIN;

    for option in args[3..].chunks(2) {
        match (&upper(&option[0])[..], option.get(1)) {
            (b"ENTRIESADDED", Some(count)) => {
                added = Some(not_negative(count, "ERR entries_added must be positive")?);
            }
            (b"MAXDELETEDID", Some(id)) => max_deleted = parse_id(id)?,
            _ => return refuse(SYNTAX),
        }
        if last_id < max_deleted {
            return refuse(
                "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
            );
        }
    }

    let mut stream = open(context, &args[1])?;
    if !stream.collection.exists() {
        return refuse(NO_SUCH_KEY);
    }

    // A group may have passed the deleted entry, and would skip a new one with a smaller id.
    if last_id < stream.max_deleted_id()? {
        return refuse(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        );
    }
    let later = stream.entries(last_id.above(), Direction::Forward).next();
    if later.transpose()?.is_some() {
        return refuse("ERR The ID specified in XSETID is smaller than the target stream top item");
    }
    if added.is_some_and(|added| added < stream.len()) {
        return refuse(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        );
    }

    stream.set_last_id(last_id);
    stream.set_entries_added(added.unwrap_or(stream.entries_added()));
    if max_deleted != Id::MIN {
        stream.set_max_deleted_id(max_deleted)?;
    }
    stream.collection.save(batch, &["xsetid"])?;
    Ok(Reply::OK)
}
