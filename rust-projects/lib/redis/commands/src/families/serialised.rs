//! Whole values of any type: DUMP, RESTORE, and the export of all keys.

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction, KeyRange, Op, Overlay, Reader};

use crate::clock::StoreTime;
use crate::context::TimeBase;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::keyspace::{Kind, Metadata};
use crate::parse::arguments::integer;
use crate::parse::options::upper;
use crate::rdb::{self, Value};
use crate::types::{
    Collection, Cut, End, Group, Id, List, PendingEntry, SortedSet, Stream, Table, decode_score,
};
use crate::{Context, Database, Error, LocalState, Result};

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

    // A `Value` would sort the members by their names, which a payload does not need.
    let open = |kind| Collection::open(context, &args[1], kind);
    Ok(Reply::bulk(
        match metadata.collection().map(|descriptor| descriptor.kind) {
            Some(Kind::Hash) => {
                let fields: Vec<_> = load_table(open(Kind::Hash)?, |field| field)?;
                Value::hash_payload(fields.iter().map(|(name, value)| (name, value)))
            }
            Some(Kind::Set) => {
                let members: Vec<_> = load_table(open(Kind::Set)?, |(member, _)| member)?;
                Value::set_payload(members.iter())
            }
            Some(Kind::SortedSet) => {
                let set = SortedSet::new(open(Kind::SortedSet)?);
                let entries: Vec<_> =
                    Result::from_iter(set.between(Cut::FIRST..Cut::LAST, Direction::Forward))?;
                if entries.len() as u64 != set.len() {
                    return Err(set.into_collection().damaged().into());
                }
                Value::sorted_set_payload(entries.iter().map(|entry| (&entry.member, &entry.score)))
            }
            _ => load(context, &args[1], metadata)?.to_payload(),
        },
    ))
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

/// A key, its value and its expiry.
#[derive(Debug, Clone, PartialEq)]
pub struct Pair {
    /// The database of the key.
    pub database: Database,
    /// The name of the key.
    pub key: Bytes,
    /// The whole value.
    pub value: Value,
    /// Expiry time in milliseconds since 1970; `None` if the key does not expire.
    pub expires_at_ms: Option<u64>,
}

/// Returns the keys of all databases that have not expired at `now`, in sorted order.
pub fn stored_pairs(reader: &dyn Reader, now: StoreTime) -> impl Iterator<Item = Result<Pair>> {
    let local = LocalState::default();
    let read = move |database, (engine_key, value): (Bytes, Bytes)| {
        // With the metadata in the overlay, a small value needs no further read.
        let mut overlay = Overlay::new(reader);
        let key = engine_key.slice(1..);
        overlay.apply(&[Op::Put {
            key: engine_key,
            value,
        }]);

        let context = Context {
            now,
            database,
            ..Context::unlimited(&overlay, &local)
        };

        let Some(metadata) = context.get(&key)? else {
            return Ok(None);
        };
        Ok(Some(Pair {
            database,
            expires_at_ms: metadata.expires_at_ms.map(|at| now.expiry_unix_ms(at)),
            value: load(&context, &key, metadata)?,
            key,
        }))
    };

    let records = Database::all().flat_map(move |database| {
        let range = KeyRange::prefix(&database.value_key(b""));
        std::iter::repeat(database).zip(reader.scan(&range, Direction::Forward))
    });
    let pairs = records.map(move |(database, record)| read(database, record?));
    pairs.filter_map(Result::transpose)
}

/// Reads the whole value of `key`, which has this metadata.
fn load(context: &Context<'_>, key: &[u8], metadata: Metadata) -> Result<Value> {
    let Some(kind) = metadata.collection().map(|descriptor| descriptor.kind) else {
        return metadata
            .into_payload(context.reader, key)
            .map(Value::String);
    };

    let collection = Collection::open(context, key, kind).map_err(|stop| match stop {
        Stop::Fail(error) => error,
        Stop::Refuse(_) => unreachable!("the metadata has this kind"),
    })?;

    Ok(match kind {
        Kind::List => {
            let list = List::new(collection);
            Value::List(Result::from_iter(
                list.range(0..list.len(), Direction::Forward),
            )?)
        }
        Kind::Hash => Value::Hash(load_table(collection, |field| field)?),
        Kind::Set => Value::Set(load_table(collection, |(member, _)| member)?),
        Kind::SortedSet => Value::SortedSet(load_table(collection, |(member, score)| {
            (member, decode_score(&score))
        })?),
        Kind::Stream => Value::Stream(Box::new(load_stream(&Stream::new(collection))?)),
    })
}

fn load_table<T, All: FromIterator<T>>(
    collection: Collection<'_>,
    convert: impl Fn((Bytes, Bytes)) -> T,
) -> Result<All> {
    let table = Table::new(collection);
    let elements: Vec<_> = table.fields()?.collect::<Result<_>>()?;
    if elements.len() as u64 != table.len() {
        return Err(table.collection.damaged());
    }
    Ok(elements.into_iter().map(convert).collect())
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

fn load_stream(stream: &Stream<'_>) -> Result<rdb::Stream> {
    let convert = |id: Id| rdb::StreamId {
        ms: id.ms(),
        seq: id.seq(),
    };
    let mut content = rdb::Stream {
        last_id: convert(stream.last_id()),
        max_deleted_id: convert(stream.max_deleted_id()?),
        entries_added: stream.entries_added(),
        ..rdb::Stream::default()
    };

    for entry in stream.entries(Id::ALL, Direction::Forward) {
        let (id, fields) = entry?;
        content.entries.insert(convert(id), fields);
    }
    if content.entries.len() as u64 != stream.len() {
        return Err(stream.collection.damaged());
    }

    for group in stream.groups()? {
        let copy = content.groups.entry(group.name.clone()).or_default();
        copy.last_id = convert(group.last_id);
        copy.entries_read = group.entries_read;
        for consumer in stream.consumers(&group)? {
            copy.consumers.insert(consumer.name, consumer.seen_ms);
        }
        for pending in stream.pending(&group, None, Id::ALL) {
            let pending = pending?;
            let delivery = rdb::PendingEntry {
                consumer: pending.consumer,
                delivered_ms: pending.delivered_ms,
                deliveries: pending.deliveries,
            };
            copy.pending.insert(convert(pending.id), delivery);
        }
    }
    Ok(content)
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
