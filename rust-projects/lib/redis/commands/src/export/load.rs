//! Loads a stored value into memory.

use bytes::Bytes;
use storage::Direction;

use super::{open, stream_id};
use crate::keyspace::{Kind, Metadata};
use crate::rdb::{self, Value};
use crate::types::{Collection, Id, List, Stream, Table, decode_score};
use crate::{Context, Result};

/// Reads the whole value of `key`, which has this metadata.
pub(super) fn load(context: &Context<'_>, key: &[u8], metadata: Metadata) -> Result<Value> {
    let Some(kind) = metadata.collection().map(|descriptor| descriptor.kind) else {
        return metadata
            .into_payload(context.reader, key)
            .map(Value::String);
    };

    let collection = open(context, key, kind)?;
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

fn load_stream(stream: &Stream<'_>) -> Result<rdb::Stream> {
    let mut content = rdb::Stream {
        last_id: stream_id(stream.last_id()),
        max_deleted_id: stream_id(stream.max_deleted_id()?),
        entries_added: stream.entries_added(),
        ..rdb::Stream::default()
    };

    for entry in stream.entries(Id::ALL, Direction::Forward) {
        let (id, fields) = entry?;
        content.entries.insert(stream_id(id), fields);
    }
    if content.entries.len() as u64 != stream.len() {
        return Err(stream.collection.damaged());
    }

    for group in stream.groups()? {
        let copy = content.groups.entry(group.name.clone()).or_default();
        copy.last_id = stream_id(group.last_id);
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
            copy.pending.insert(stream_id(pending.id), delivery);
        }
    }
    Ok(content)
}
