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

/// Passes the sketch in `key` to `change`, which returns true if it has changed the sketch. Returns
/// whether it has written the key.
fn update(
    context: &Context<'_>,
    key: &[u8],
    batch: &mut Batch,
    change: impl FnOnce(&mut Sketch) -> CommandResult<bool>,
) -> CommandResult<bool> {
    let entry = KeyEntry::read_string(context, key)?;
    let mut sketch = load(context, key, entry.metadata())?;

    let writes = change(&mut sketch)? || entry.metadata().is_none();
    if writes {
        let payload = sketch.encode();
        context.check(key, &payload)?;
        entry.set(batch, &payload.into(), entry.expires_at_ms())?;
        context.notify(batch, Class::String, "pfadd", key);
    }
    Ok(writes)
}

/// `PFADD key element ...`: adds elements. Returns 1 if the sketch has changed, otherwise 0.
pub(crate) fn pfadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let has_changed = update(
        context,
        &args[1],
        batch,
        |sketch| Ok(sketch.add(&args[2..])),
    )?;
    Ok(Reply::Integer(has_changed.into()))
}

/// `PFCOUNT key ...`: returns the estimated number of different elements in all keys.
pub(crate) fn pfcount(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let mut union = read(context, &args[1])?;
    merge(context, &mut union, &args[2..])?;
    Ok(count(union.estimate()))
}

/// `PFMERGE target key ...`: adds the sketches of the keys to the target, and returns OK.
pub(crate) fn pfmerge(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    update(context, &args[1], batch, |sketch| {
        merge(context, sketch, &args[2..])
    })?;
    Ok(Reply::OK)
}
