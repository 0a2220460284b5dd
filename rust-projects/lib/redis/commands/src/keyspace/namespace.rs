//! The format version of a namespace in TiKV. It is a record, because a namespace has no files.

use storage::{Direction, Engine, KeyRange, Reader};

use crate::{Error, Result};

/// Version of the records in a namespace. `docs/internals/testing.md` explains how to change it.
pub const FORMAT: u32 = 1;
/// The engine key of the version, which is stored as decimal text. FLUSHALL keeps it.
pub const FORMAT_KEY: &[u8] = b"V";

/// Checks that a namespace is empty or has the current format.
///
/// # Errors
/// [`Error::UnknownFormat`] for data with another version or none; reading failed.
pub fn check(reader: &dyn Reader) -> Result<()> {
    if has_version(reader)? {
        return Ok(());
    }

    // Another server may claim the namespace meanwhile. It writes the version before any data, so
    // read the version again after finding a key.
    let mut keys = reader.scan_keys(&KeyRange::all(), Direction::Forward);
    if keys.next().transpose()?.is_some() && !has_version(reader)? {
        return Err(Error::UnknownFormat);
    }
    Ok(())
}

/// Works like [`check`], and writes the version to an empty namespace. Call it before any other
/// write.
///
/// # Errors
/// As [`check`]; writing failed.
pub fn claim(engine: &dyn Engine) -> Result<()> {
    if !has_version(engine)? {
        check(engine)?;
        engine.put(FORMAT_KEY, FORMAT.to_string().as_bytes())?;
    }
    Ok(())
}

/// Returns whether the current version is stored, and fails if another one is.
fn has_version(reader: &dyn Reader) -> Result<bool> {
    match reader.get(FORMAT_KEY)? {
        Some(found) if found != FORMAT.to_string() => Err(Error::UnknownFormat),
        found => Ok(found.is_some()),
    }
}
