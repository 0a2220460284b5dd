//! Commands that estimate the number of different elements with a [`Sketch`] in a string.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, refuse};
use crate::families::replies::count;
use crate::keyspace::{Chunks, Content, Metadata};
use crate::types::{PagedSketch, Sketch};

/// Returns the sketch in a string; an empty one for a missing key.
fn load(context: &Context<'_>, key: &[u8], metadata: Option<&Metadata>) -> CommandResult<Sketch> {
    let Some(metadata) = metadata else {
        return Ok(Sketch::default());
    };
    let value = match metadata.inline() {
        Some(value) => value.clone(),
        // One more byte is enough to refuse a longer value.
        None => metadata.part(
            context.reader,
            key,
            0..metadata.len().min(Sketch::MAX_BYTES + 1),
        )?,
    };
    Sketch::decode(&value).or_else(refuse)
}

fn read(context: &Context<'_>, key: &[u8]) -> CommandResult<Sketch> {
    load(context, key, context.use_string(key)?.as_ref())
}

/// Adds the sketches of `keys` to `sketch`. Returns true if this has changed it.
fn merge(context: &Context<'_>, sketch: &mut Sketch, keys: &[Bytes]) -> CommandResult<bool> {
    let mut has_changed = false;
    for key in keys {
        has_changed |= sketch.merge(&read(context, key)?);
    }
    Ok(has_changed)
}

fn chunks_of(metadata: Option<&Metadata>) -> Option<Chunks> {
    match metadata?.content {
        Content::Chunks(chunks) => Some(chunks),
        _ => None,
    }
}

/// Replaces the value in `entry` by `sketch`, as one record.
fn store(
    context: &Context<'_>,
    key: &[u8],
    entry: &KeyEntry<'_>,
    sketch: &Sketch,
    batch: &mut Batch,
) -> CommandResult<()> {
    let payload = sketch.encode();
    context.check(key, &payload)?;
    Ok(entry.set(batch, &payload.into(), entry.expires_at_ms())?)
}

/// Adds `elements` to the sketch in `key`. Returns true if it has written the key.
fn add(
    context: &Context<'_>,
    key: &[u8],
    elements: &[Bytes],
    batch: &mut Batch,
) -> CommandResult<bool> {
    let entry = KeyEntry::read_string(context, key)?;
    if let Some(chunks) = chunks_of(entry.metadata())
        && let Some(paged) = PagedSketch::open(context.reader, key, chunks)
        && let Some(paged) = paged.with(elements)?
    {
        let changed = paged.save(batch);
        if let Some(chunks) = changed {
            entry.update_content(batch, Content::Chunks(chunks));
        }
        return Ok(changed.is_some());
    }

    let mut sketch = load(context, key, entry.metadata())?;
    if !sketch.add(elements) && entry.metadata().is_some() {
        return Ok(false);
    }

    if let Some((payload, tally)) = sketch.encode_for_pages() {
        context.check(key, &payload)?;
        let mut chunks = Chunks::create(context.reader, context.database, &Bytes::new(), batch)?;
        chunks.append_pages(&payload, batch);
        chunks.tally = Some(tally);
        entry.replace(batch, Content::Chunks(chunks), entry.expires_at_ms())?;
    } else {
        store(context, key, &entry, &sketch, batch)?;
    }
    Ok(true)
}

/// `PFADD key element ...`: adds elements. Returns 1 if the sketch has changed, otherwise 0.
pub(crate) fn pfadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let has_changed = add(context, &args[1], &args[2..], batch)?;
    if has_changed {
        context.notify(batch, Class::String, "pfadd", &args[1]);
    }
    Ok(count(has_changed))
}

/// `PFCOUNT key ...`: returns the estimated number of different elements in all keys.
pub(crate) fn pfcount(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let first = context.use_string(&args[1])?;
    let other_keys = &args[2..];
    if other_keys.is_empty()
        && let Some(tally) = chunks_of(first.as_ref()).and_then(|chunks| chunks.tally)
    {
        return Ok(count(tally.estimate()));
    }

    let mut union = load(context, &args[1], first.as_ref())?;
    merge(context, &mut union, other_keys)?;
    Ok(count(union.estimate()))
}

/// `PFMERGE target key ...`: adds the sketches of the keys to the target, and returns OK.
pub(crate) fn pfmerge(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[1];
    let entry = KeyEntry::read_string(context, key)?;
    let mut sketch = load(context, key, entry.metadata())?;

    if merge(context, &mut sketch, &args[2..])? || entry.metadata().is_none() {
        store(context, key, &entry, &sketch, batch)?;
        context.notify(batch, Class::String, "pfadd", key);
    }
    Ok(Reply::OK)
}
