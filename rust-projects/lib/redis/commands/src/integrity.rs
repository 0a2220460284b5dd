//! Checks that the records of all keys agree with each other, and makes them agree again after the
//! engine has lost some.
//!
//! Both do the same work: each [`Finding`] comes with the changes that remove it, and only
//! [`repair`] writes them. It keeps each element that still exists, and recomputes what is derived
//! from the elements.

use bytes::Bytes;
use storage::{Engine, Reader};

use crate::error::{CommandResult, Stop};
use crate::keyspace::{Audit, Kind};
pub use crate::keyspace::{Fault, Finding};
use crate::types::{Collection, List, SortedSet, Stream, Table};
use crate::{Context, Database, LocalState, Result};

/// Returns the contradictions in the data, which must not change meanwhile. Reads all of it except
/// for the chunks of large strings. One fault of a key can hide others.
///
/// # Errors
/// Reading failed, or a record of a collection has an unknown format.
pub fn check(reader: &dyn Reader) -> Result<Vec<Finding>> {
    examine(Audit::new(reader, None), &[])
}

/// Removes all contradictions, and returns them. Nothing else may write to `engine` meanwhile.
/// `damaged` are the engine keys whose last changes the engine has lost, as far as they are known.
///
/// # Errors
/// Like [`check`], or writing failed. The repair can then be repeated.
pub fn repair(engine: &dyn Engine, damaged: &[Bytes]) -> Result<Vec<Finding>> {
    examine(Audit::new(engine, Some(engine)), damaged)
}

fn examine(mut audit: Audit<'_>, damaged: &[Bytes]) -> Result<Vec<Finding>> {
    audit.examine_keys(damaged)?;

    let local = LocalState::default();
    for (database, key, kind) in std::mem::take(&mut audit.collections) {
        // A refusal would mean that the stored data exceeds a limit. Such a key stays as it is.
        let result = examine_collection(&mut audit, &local, database, &key, kind);
        if let Err(Stop::Fail(error)) = result {
            return Err(error);
        }
    }
    Ok(audit.findings)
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
