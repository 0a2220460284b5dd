//! Whole values of any type: DUMP and RESTORE.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::context::TimeBase;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::export::{rdb_type, write_value};
use crate::keyspace::Kind;
use crate::parse::arguments::integer;
use crate::parse::options::upper;
use crate::rdb::output::seal_payload;
use crate::rdb::{self, Value};
use crate::types::{Collection, End, Group, Id, List, PendingEntry, SortedSet, Stream, Table};
use crate::{Context, Error, Result};

/// `DUMP key`: returns the value in the format of Redis.
pub(crate) fn dump(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let Some(metadata) = context.use_key(&args[1])? else {
        return Ok(Reply::Null);
    };

    let large = metadata
        .collection()
        .and_then(|descriptor| descriptor.large());
    let max = context.max_reply_bytes;
    if large.map_or(metadata.len() as u64, |large| large.usage.bytes) > max as u64 {
        return Err(Stop::Fail(Error::OverBudget(format!(
            "the value takes more than {max} bytes: read it in parts, or use `kvs-admin copy`"
        ))));
    }

    let mut body = vec![rdb_type(&metadata)];
    write_value(context, &args[1], metadata, &mut body)?;
    Ok(Reply::bulk(seal_payload(body)))
}

/// `RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds | FREQ count]`: stores a result of
/// DUMP.
pub(crate) fn restore(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[1];
    let options = RestoreOptions::parse(&args[4..])?;
    let entry = KeyEntry::read(context, key)?;
    if entry.metadata().is_some() && !options.replaces {
        return refuse("BUSYKEY Target key name already exists.");
    }

    let expires_at_ms = match integer(&args[2])? {
        ..0 => return refuse("ERR Invalid TTL value, must be >= 0"),
        0 => None,
        ms => match context.expiry(ms, options.time_base) {
            None => return refuse("ERR invalid expire time in 'restore' command"),
            at => at,
        },
    };
    let value = decode(&args[3], context.limits.batch_bytes)?;

    if !expires_at_ms.is_some_and(|at| context.now.has_passed(at)) {
        store(context, key, &value, expires_at_ms, batch)?;
        context.notify(batch, Class::Generic, "restore", key);
    } else if entry.remove(batch)? {
        context.notify(batch, Class::Generic, "del", key);
    }
    Ok(Reply::OK)
}

#[derive(Default)]
struct RestoreOptions {
    replaces: bool,
    time_base: TimeBase,
}

impl RestoreOptions {
    /// Only checks IDLETIME and FREQ, because the server does not store how a key is used.
    fn parse(args: &[Bytes]) -> CommandResult<Self> {
        let mut options = Self::default();
        let mut args = args.iter();
        let mut has_idle_time = false;
        let mut has_frequency = false;

        while let Some(option) = args.next() {
            let mut number = || args.next().map_or(refuse(SYNTAX), |text| integer(text));
            match &upper(option)[..] {
                b"REPLACE" => options.replaces = true,
                b"ABSTTL" => options.time_base = TimeBase::Epoch,
                b"IDLETIME" if !has_frequency => match number()? {
                    0.. => has_idle_time = true,
                    _ => return refuse("ERR Invalid IDLETIME value, must be >= 0"),
                },
                b"FREQ" if !has_idle_time => match number()? {
                    0..=255 => has_frequency = true,
                    _ => return refuse("ERR Invalid FREQ value, must be >= 0 and <= 255"),
                },
                _ => return refuse(SYNTAX),
            }
        }
        Ok(options)
    }
}

fn decode(payload: &[u8], max_bytes: usize) -> CommandResult<Value> {
    Value::from_payload(payload, max_bytes).or_else(|error| match error {
        rdb::Error::Checksum => refuse("ERR DUMP payload version or checksum are wrong"),
        rdb::Error::Damaged(_) => refuse("ERR Bad data format"),
        rdb::Error::TooLarge => Err(Stop::Fail(Error::OverBudget(format!(
            "the value would take more than {max_bytes} bytes: write it in parts, or use `kvs-admin copy`"
        )))),
        other => Err(Stop::Refuse(Reply::error(format!("ERR {other}")))),
    })
}

/// Replaces the value and the expiry of `key`.
fn store(
    context: &Context<'_>,
    key: &[u8],
    value: &Value,
    expires_at_ms: Option<u64>,
    batch: &mut Batch,
) -> CommandResult<()> {
    let empty = |kind| Collection::replacing(context, key, kind);
    let mut collection = match value {
        Value::String(string) => {
            context.check(key, string)?;
            return Ok(KeyEntry::read(context, key)?.set(batch, string, expires_at_ms)?);
        }
        Value::List(elements) => {
            let mut list = List::new(empty(Kind::List)?);
            list.push(End::Right, elements)?;
            list.collection
        }
        Value::Set(members) => {
            let mut table = Table::new(empty(Kind::Set)?);
            table.add_members(members)?;
            table.collection
        }
        Value::Hash(fields) => {
            let mut table = Table::new(empty(Kind::Hash)?);
            let fields = fields.iter().map(|(field, value)| (&field[..], &value[..]));
            table.insert_all(&Vec::from_iter(fields))?;
            table.collection
        }
        Value::SortedSet(scores) => {
            let mut set = SortedSet::new(empty(Kind::SortedSet)?);
            set.insert_all(scores.iter().map(|(member, &score)| (&member[..], score)))?;
            set.into_collection()
        }
        Value::Stream(content) => {
            let mut stream = Stream::new(empty(Kind::Stream)?);
            fill_stream(&mut stream, content)?;
            stream.collection
        }
    };

    collection.expire_at(expires_at_ms);
    collection.save(batch, &[])
}

fn fill_stream(stream: &mut Stream<'_>, content: &rdb::Stream) -> Result<()> {
    let convert = |id: rdb::StreamId| Id::new(id.ms, id.seq);
    for (&id, fields) in &content.entries {
        stream.add(convert(id), fields)?;
    }

    stream.set_last_id(convert(content.last_id));
    stream.set_entries_added(content.entries_added);
    stream.set_max_deleted_id(convert(content.max_deleted_id))?;

    for (name, source) in &content.groups {
        let mut group = Group::new(name.clone(), convert(source.last_id), source.entries_read);
        for (name, &seen_ms) in &source.consumers {
            stream.touch_consumer(&mut group, name, seen_ms)?;
        }
        for (&id, pending) in &source.pending {
            let pending = PendingEntry {
                id: convert(id),
                consumer: pending.consumer.clone(),
                delivered_ms: pending.delivered_ms,
                deliveries: pending.deliveries,
            };
            stream.put_pending(&mut group, &pending)?;
        }
        stream.put_group(group)?;
    }
    Ok(())
}
