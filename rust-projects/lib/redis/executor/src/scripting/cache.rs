//! The scripts that EVALSHA can execute. They are stored in the engine, so all nodes of a cluster
//! know the same scripts.
//!
//! ```text
//!   x source        ->  total size of the scripts from this source, u64 big-endian
//!   x source hash   ->  text of the script
//! ```
//!
//! When the scripts from one source exceed [`MAX_BYTES`], all of them are removed. Clients then get
//! the error NOSCRIPT and send their scripts again.

use bytes::Bytes;
use commands::keyspace::SCRIPT_COLUMN;
use storage::{Batch, KeyRange, Op, Reader, Result};

use super::script::Script;
use crate::Call;

/// The internal subcommand of SCRIPT that caches a script as EVAL does. It is missing from
/// `syntax.txt`, so clients cannot send it.
pub(super) const SUBCOMMAND: &[u8] = b"CACHE";
const MAX_BYTES: u64 = 8 << 20;
/// Number of bytes added to the size of each script when the cache's size limit is checked. This
/// also limits the number of scripts.
const OVERHEAD_BYTES: u64 = 1024;
const HASH_DIGITS: usize = 40;

/// The command that added a script. Each has its own limit, so that many different scripts from
/// EVAL do not remove those from SCRIPT LOAD.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Load = 0,
    Eval = 1,
}

fn key(source: Source, sha: &[u8]) -> Vec<u8> {
    [
        &[SCRIPT_COLUMN, source as u8],
        &sha.to_ascii_lowercase()[..],
    ]
    .concat()
}

/// Returns the keys that [`get`] may read.
pub(crate) fn keys_of_script(sha: &[u8]) -> impl Iterator<Item = Bytes> {
    let sources = [Source::Load, Source::Eval].into_iter();
    let sources = sources.filter(move |_| sha.len() == HASH_DIGITS);
    sources.map(move |source| key(source, sha).into())
}

/// Returns the text of the script with the hash `sha`.
pub(super) fn get(reader: &dyn Reader, sha: &[u8]) -> Result<Option<Bytes>> {
    if sha.len() != HASH_DIGITS {
        return Ok(None);
    }

    let [loaded, evaluated] = [Source::Load, Source::Eval].map(|source| key(source, sha));
    reader.prefetch(&[&loaded, &evaluated]);
    match reader.get(&loaded)? {
        None => reader.get(&evaluated),
        found => Ok(found),
    }
}

/// Returns true if the script with the hash `sha` is stored. Does not read its text.
pub(super) fn contains(reader: &dyn Reader, sha: &[u8]) -> Result<bool> {
    Ok(sha.len() == HASH_DIGITS
        && (reader.contains(&key(Source::Load, sha))?
            || reader.contains(&key(Source::Eval, sha))?))
}

/// Stores `script`. If the cache of `source` is full, removes its other scripts first.
pub(super) fn add(
    reader: &dyn Reader,
    script: &Script,
    source: Source,
    batch: &mut Batch,
) -> Result<()> {
    let script_key = key(source, script.sha.as_bytes());
    if reader.contains(&script_key)? {
        return Ok(());
    }

    let prefix = key(source, b"");
    let stored = reader.get(&prefix)?.unwrap_or_default();
    let mut total = stored.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let size = script.text.len() as u64 + OVERHEAD_BYTES;
    if total + size > MAX_BYTES {
        batch.delete_range(KeyRange::prefix(&prefix));
        total = 0;
    }

    batch.put(prefix, (total + size).to_be_bytes().to_vec());
    // Copy the text, because it may keep a large read buffer alive.
    batch.put(script_key, script.text.to_vec());
    Ok(())
}

/// Returns the commands that cache the scripts which a read has added to `batch`. The batch itself
/// cannot be committed, because the total size in its snapshot may be outdated.
pub(crate) fn caching_calls(batch: &Batch) -> Vec<Call> {
    let total_key = key(Source::Eval, b"");
    let call = |op: &Op| match op {
        Op::Put { key, value } if key.strip_prefix(&total_key[..])?.len() == HASH_DIGITS => {
            Call::parse(vec!["SCRIPT".into(), SUBCOMMAND.into(), value.clone()]).ok()
        }
        _ => None,
    };
    batch.ops().iter().filter_map(call).collect()
}

pub(super) fn clear(batch: &mut Batch) {
    batch.delete_range(KeyRange::prefix(&[SCRIPT_COLUMN]));
}
