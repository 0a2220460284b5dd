//! Makes the records of all keys consistent again after the engine has lost some of them.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Batch, Direction, Engine};

use super::{Column, Content, Database, Metadata, NEXT_ID_KEY, chunks};
use crate::Result;

/// Number of changes after which a batch is written.
const BATCH_CHANGES: usize = 1000;

/// The changes that [`repair`] has made.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Repair {
    /// Number of lost records that were written again: entries of the columns `expiry` and
    /// `large`, and the next id for chunks.
    pub restored_records: u64,
    /// The keys that were removed because their metadata records point to the same chunks. The
    /// records do not show which key owns them. The third element is the new key that has the
    /// value now.
    pub removed_keys: Vec<(Database, Bytes, Bytes)>,
}

/// Ensures that a command on one key cannot read or change the value of another key, and that
/// expired keys are removed. Reads all metadata records, and ignores those with an unknown format.
/// Nothing else may write to `engine` meanwhile.
///
/// # Errors
/// Reading or writing failed. The repair can then be repeated.
pub fn repair(engine: &dyn Engine) -> Result<Repair> {
    let mut repair = Repair::default();
    let mut next_id = 0;
    for database in Database::all() {
        for (id, owners) in list_metadata(engine, database, &mut repair)? {
            next_id = next_id.max(id.saturating_add(1));
            if owners.len() > 1 {
                let saved_as = move_to_new_key(engine, database, id, &owners)?;
                let removed = owners
                    .into_iter()
                    .map(|(key, _)| (database, key, saved_as.clone()));
                repair.removed_keys.extend(removed);
            }
        }
        // Chunks whose metadata is lost would show up in the gaps of a new value with the same id.
        let last = chunks::last_id(engine, database)?;
        next_id = next_id.max(last.map_or(0, |id| id.saturating_add(1)));
    }
    if chunks::next_id(engine)? < next_id {
        engine.put(NEXT_ID_KEY, &next_id.to_be_bytes())?;
        repair.restored_records += 1;
    }
    Ok(repair)
}

/// Replaces the keys `owners`, which all point to the chunks with this `id`, by one new key without
/// an expiry. Returns the new key.
fn move_to_new_key(
    engine: &dyn Engine,
    database: Database,
    id: u64,
    owners: &[(Bytes, Metadata)],
) -> Result<Bytes> {
    let mut new_key = format!("kvs-admin-recovered:{id}").into_bytes();
    while engine.contains(&database.value_key(&new_key))? {
        new_key.push(b'+');
    }
    let mut batch = Batch::new();
    for (key, metadata) in owners {
        batch.delete(database.value_key(key));
        metadata.unlist(database, key, &mut batch);
    }
    // The longest value includes the chunks of the others.
    if let Some((_, longest)) = owners.iter().max_by_key(|(_, metadata)| metadata.len()) {
        let metadata = Metadata {
            expires_at_ms: None,
            ..longest.clone()
        };
        batch.put(database.value_key(&new_key), metadata.encode());
        batch.put(database.large_key(&new_key), "");
    }
    engine.write(&batch)?;
    Ok(new_key.into())
}

/// Adds the missing entries to the columns `expiry` and `large`. Returns the keys and metadata of
/// the large values, by the id of their chunks.
fn list_metadata(
    engine: &dyn Engine,
    database: Database,
    repair: &mut Repair,
) -> Result<BTreeMap<u64, Vec<(Bytes, Metadata)>>> {
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    let mut batch = Batch::new();
    for record in engine.scan(&database.range(Column::Metadata), Direction::Forward) {
        let (engine_key, envelope) = record?;
        let key = engine_key.slice(1..);
        let Ok(metadata) = Metadata::decode(database, &key, envelope) else {
            continue;
        };
        let expiry = metadata
            .expires_at_ms
            .map(|at| database.expiry_key(at, &key));
        let large = metadata.is_large().then(|| database.large_key(&key));
        for entry in expiry.into_iter().chain(large) {
            if !engine.contains(&entry)? {
                batch.put(entry, "");
                repair.restored_records += 1;
            }
        }
        if batch.len() >= BATCH_CHANGES {
            engine.write(&std::mem::take(&mut batch))?;
        }
        if let Content::Chunks(chunks) = metadata.content {
            owners.entry(chunks.id).or_default().push((key, metadata));
        }
    }
    if !batch.is_empty() {
        engine.write(&batch)?;
    }
    Ok(owners)
}
