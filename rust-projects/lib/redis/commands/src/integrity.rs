//! Checks that the records of all keys agree with each other, and makes them agree again after the
//! engine has lost some.
//!
//! Both do the same work: each [`Finding`] comes with the changes that remove it, and only
//! [`repair`] writes them. It keeps each element that still exists, and recomputes what is derived
//! from the elements.
//!
//! Keys are examined one at a time. Besides the findings, memory holds the metadata of one
//! database's large keys, and the page ids and pending entries of the current key.

use bytes::Bytes;
use storage::{Direction, Engine, Reader};

use crate::error::{CommandResult, Stop};
use crate::keyspace::{Audit, Chunks, Column, Content, Kind, Metadata};
pub use crate::keyspace::{Fault, Finding};
use crate::types::{Collection, List, SortedSet, Stream, Table, invariants};
use crate::{Context, Database, Error, LocalState, Result};

const UNDECODABLE: Fault = Fault::Damaged("one of its records cannot be decoded");

/// Returns the contradictions in the data, which must not change meanwhile. Reads all of it except
/// for the chunks of large strings. One fault of a key can hide others.
///
/// # Errors
/// Reading failed, or the data has the format of another version.
pub fn check(reader: &dyn Reader) -> Result<Vec<Finding>> {
    examine(Audit::new(reader, None), &[])
}

/// Returns all contradictions, and removes those other than [`Fault::Damaged`]. Nothing else may
/// write to `engine` meanwhile. `damaged` are the engine keys whose last changes the engine has
/// lost, as far as they are known.
///
/// # Errors
/// Like [`check`], or writing failed. The repair can then be repeated.
pub fn repair(engine: &dyn Engine, damaged: &[Bytes]) -> Result<Vec<Finding>> {
    examine(Audit::new(engine, Some(engine)), damaged)
}

fn examine(mut audit: Audit<'_>, damaged: &[Bytes]) -> Result<Vec<Finding>> {
    audit.examine_keys(damaged)?;

    let local = LocalState::default();
    let reader = audit.reader;
    for database in Database::all() {
        for record in reader.scan(&database.range(Column::Metadata), Direction::Forward) {
            let (engine_key, envelope) = record?;
            examine_value(
                &mut audit,
                &local,
                database,
                &engine_key.slice(1..),
                envelope,
            )?;
        }
    }
    Ok(audit.findings)
}

/// Checks the invariants of the type of `key`. `envelope` is its encoded metadata.
fn examine_value(
    audit: &mut Audit<'_>,
    local: &LocalState,
    database: Database,
    key: &Bytes,
    envelope: Bytes,
) -> Result<()> {
    let Ok(metadata) = Metadata::decode(database, key, envelope) else {
        audit.report(database, Some(key), UNDECODABLE);
        return Ok(());
    };

    match metadata.content {
        Content::Inline(_) => {}
        Content::Chunks(chunks) => examine_string(audit, database, key, metadata, chunks)?,
        Content::Collection(descriptor) => {
            match examine_collection(audit, local, database, key, descriptor.kind) {
                Err(Stop::Fail(Error::MissingChunk { .. })) => {
                    audit.report(database, Some(key), UNDECODABLE);
                }
                Err(Stop::Fail(error)) => return Err(error),
                // A refusal would mean that the stored data exceeds a limit. Such a key stays as
                // it is.
                _ => {}
            }
        }
    }
    Ok(())
}

fn examine_string(
    audit: &mut Audit<'_>,
    database: Database,
    key: &Bytes,
    mut metadata: Metadata,
    mut chunks: Chunks,
) -> Result<()> {
    if let Some(violation) = chunks.violation(audit.reader)? {
        audit.report(database, Some(key), Fault::Damaged(violation));
    } else if chunks.tally.is_some()
        && chunks.tally != invariants::tally(audit.reader, key, &chunks, metadata.len())?
    {
        audit.report(database, Some(key), Fault::Tally);
        chunks.tally = None;
        metadata.content = Content::Chunks(chunks);
        audit.fixes.put(database.value_key(key), metadata.encode());
        audit.flush()?;
    }
    Ok(())
}

fn examine_collection(
    audit: &mut Audit<'_>,
    local: &LocalState,
    database: Database,
    key: &Bytes,
    kind: Kind,
) -> CommandResult<()> {
    // At time 0, no key has expired.
    let context = Context::unlimited(audit.reader, local).in_database(database);
    // One fault can hide the next, so a repair goes on until none is left. A check writes nothing
    // and would find the same fault again, so it stops after the first.
    loop {
        let (fault, mut collection) = repair_records(Collection::open(&context, key, kind)?)?;
        let Some(fault) = fault else {
            if let Some(violation) = invariants::violation(collection)? {
                audit.report(database, Some(key), Fault::Damaged(violation));
            }
            return Ok(());
        };

        audit.report(database, Some(key), fault);
        collection.touch();
        collection.save(&mut audit.fixes, &[])?;
        if !audit.flush()? {
            return Ok(());
        }
    }
}

/// Returns the first fault of `collection`, and the collection with unsaved changes that fix it.
fn repair_records(collection: Collection<'_>) -> Result<(Option<Fault>, Collection<'_>)> {
    Ok(match collection.kind {
        Kind::Hash | Kind::Set => {
            let mut table = Table::new(collection);
            (table.repair()?, table.collection)
        }
        Kind::List => {
            let mut list = List::new(collection);
            (list.repair()?, list.collection)
        }
        Kind::SortedSet => {
            let mut set = SortedSet::new(collection);
            (set.repair()?, set.into_collection())
        }
        Kind::Stream => {
            let mut stream = Stream::new(collection);
            (stream.repair()?, stream.collection)
        }
    })
}
