//! Commands that estimate the number of different elements with a [`Sketch`] in a string.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, refuse};
use crate::families::replies::count;
use crate::keyspace::Metadata;
use crate::types::Sketch;

/// Returns the sketch in a string; an empty one for a missing key.
fn load(context: &Context<'_>, key: &[u8], metadata: Option<&Metadata>) -> CommandResult<Sketch> {
    let Some(metadata) = metadata else {
        return Ok(Sketch::default());
    };
    // One more byte is enough to refuse a longer value.
    let len = metadata.len().min(Sketch::MAX_BYTES + 1);
    Sketch::decode(&metadata.part(context.reader, key, 0..len)?).or_else(refuse)
}

/// Adds the sketches of `keys` to `sketch`.
fn merge(context: &Context<'_>, mut sketch: Sketch, keys: &[Bytes]) -> CommandResult<Sketch> {
    for key in keys {
        sketch.merge(&load(context, key, context.use_string(key)?.as_ref())?);
    }
    Ok(sketch)
}

/// Replaces the sketch in `key` by the result of `change`, unless it is the same. Returns whether
/// it has written the key.
fn update(
    context: &Context<'_>,
    key: &[u8],
    batch: &mut Batch,
    change: impl FnOnce(Sketch) -> CommandResult<Sketch>,
) -> CommandResult<bool> {
    let entry = KeyEntry::read_string(context, key)?;
    let old = load(context, key, entry.metadata())?;
    let new = change(old.clone())?;

    let writes = new != old || entry.metadata().is_none();
    if writes {
        let payload = new.encode();
        context.check(key, &payload)?;
        entry.set(batch, &payload.into(), entry.expires_at_ms())?;
        context.notify(batch, Class::String, "pfadd", key);
    }
    Ok(writes)
}

/// `PFADD key element ...`: adds elements. Returns 1 if the sketch has changed, otherwise 0.
pub(crate) fn pfadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let has_changed = update(context, &args[1], batch, |mut sketch| {
        for element in &args[2..] {
            sketch.add(element);
        }
        Ok(sketch)
    })?;
    Ok(Reply::Integer(has_changed.into()))
}

/// `PFCOUNT key ...`: returns the estimated number of different elements in all keys.
pub(crate) fn pfcount(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let union = merge(context, Sketch::default(), &args[1..])?;
    Ok(count(union.estimate()))
}

/// `PFMERGE target key ...`: adds the sketches of the keys to the target, and returns OK.
pub(crate) fn pfmerge(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    update(context, &args[1], batch, |sketch| {
        merge(context, sketch, &args[2..])
    })?;
    Ok(Reply::OK)
}
