//! Encodes a stored value in the format [`rdb`](crate::rdb), element by element.

use std::io::Write;

use storage::Direction::Forward;

use super::{open, stream_id};
use crate::keyspace::{Kind, Metadata};
use crate::rdb::output::Output;
use crate::rdb::stream_output::StreamOutput;
use crate::rdb::value::{HASH, LIST, SET, SORTED_SET, STREAM_2, STRING};
use crate::types::{Cut, Id, List, SortedSet, Stored, Stream, Table};
use crate::{Context, Error, Result};

/// Length of the pieces in which a long string is read, in bytes.
const PIECE_BYTES: usize = 1 << 20;

/// Returns the type of the encoding that [`write_value`] uses.
pub(crate) fn rdb_type(metadata: &Metadata) -> u8 {
    match metadata.collection().map(|descriptor| descriptor.kind) {
        None => STRING,
        Some(Kind::List) => LIST,
        Some(Kind::Set) => SET,
        Some(Kind::Hash) => HASH,
        Some(Kind::SortedSet) => SORTED_SET,
        Some(Kind::Stream) => STREAM_2,
    }
}

/// Writes the value of `key`, which has this metadata.
pub(crate) fn write_value<W: Write>(
    context: &Context<'_>,
    key: &[u8],
    metadata: Metadata,
    out: &mut W,
) -> Result<()> {
    let Some(kind) = metadata.collection().map(|descriptor| descriptor.kind) else {
        return write_string(context, key, metadata, out);
    };

    let collection = open(context, key, kind)?;
    let len = collection.len;
    match kind {
        Kind::List => {
            let list = List::new(collection);
            let write = |out: &mut W, element: bytes::Bytes| Ok(out.string(&element)?);
            counted(key, len, list.range(0..len, Forward), out, write)
        }
        Kind::Set => counted(
            key,
            len,
            Table::new(collection).fields()?,
            out,
            |out, (member, _)| Ok(out.string(&member)?),
        ),
        Kind::Hash => counted(
            key,
            len,
            Table::new(collection).fields()?,
            out,
            |out, (name, value)| Ok(out.field(&name, &value)?),
        ),
        Kind::SortedSet => {
            let set = SortedSet::new(collection);
            let entries = set.between(Cut::FIRST..Cut::LAST, Forward);
            counted(key, len, entries, out, |out, entry| {
                Ok(out.scored_member(&entry.member, entry.score)?)
            })
        }
        Kind::Stream => write_stream(key, &Stream::new(collection), out),
    }
}

fn write_string(
    context: &Context<'_>,
    key: &[u8],
    metadata: Metadata,
    out: &mut impl Write,
) -> Result<()> {
    let len = metadata.len();
    out.length(len as u64)?;
    if len <= PIECE_BYTES {
        return Ok(out.write_all(&metadata.into_payload(context.reader, key)?)?);
    }

    // A piece alone cannot tell a lost chunk from a gap.
    if !metadata.has_all_chunks(context.reader)? {
        return Err(incomplete(key));
    }
    for start in (0..len).step_by(PIECE_BYTES) {
        let range = start..len.min(start + PIECE_BYTES);
        out.write_all(&metadata.part(context.reader, key, range)?)?;
    }
    Ok(())
}

fn write_stream<W: Write>(key: &[u8], stream: &Stream<'_>, out: &mut W) -> Result<()> {
    let convert = |entry: Result<_>| entry.map(|(id, fields)| (stream_id(id), fields));
    let (len, first_id) = out.entries(|| stream.entries(Id::ALL, Forward).map(convert))?;
    if len != stream.len() {
        return Err(incomplete(key));
    }

    let groups = stream.groups()?;
    let [last_id, max_deleted_id] = [stream.last_id(), stream.max_deleted_id()?].map(stream_id);
    let ids = [last_id, first_id, max_deleted_id];
    let added = stream.entries_added();
    out.counters(ids, added, groups.len())?;

    for group in &groups {
        out.group(
            &group.name,
            stream_id(group.last_id),
            group.entries_read,
            added,
        )?;

        let pending = stream.pending(group, None, Id::ALL);
        counted(key, group.pending, pending, out, |out, entry| {
            Ok(out.pending(stream_id(entry.id), entry.delivered_ms, entry.deliveries)?)
        })?;

        let consumers = stream.unsorted_consumers(group);
        counted(key, group.consumers, consumers, out, |out, consumer| {
            out.consumer(&consumer.name, consumer.seen_ms)?;
            let ids = stream.pending_ids(group, &consumer.name, Id::ALL);
            counted(key, consumer.pending, ids, out, |out, id| {
                Ok(out.pending_id(stream_id(id))?)
            })
        })?;
    }
    Ok(())
}

/// Writes `len`, and then `elements`. Fails if `key` has another number of them.
fn counted<W: Write, T>(
    key: &[u8],
    len: u64,
    elements: Stored<'_, T>,
    out: &mut W,
    write: impl Fn(&mut W, T) -> Result<()>,
) -> Result<()> {
    out.length(len)?;
    let mut written = 0;
    for element in elements {
        write(out, element?)?;
        written += 1;
    }

    if written != len {
        return Err(incomplete(key));
    }
    Ok(())
}

fn incomplete(key: &[u8]) -> Error {
    let key = String::from_utf8_lossy(key).into_owned();
    Error::MissingChunk { key }
}
