//! A map from strings to strings in any engine. Milestones 3 to 5 are built on it.
//!
//! An engine key is the byte `T` and the key's text, and an engine value is the value's text. No
//! key of `kvs-server` begins with this byte, so each program can refuse the other's data.

use crate::{Batch, Direction, Engine, KeyRange, Reader};

/// First byte of all engine keys of this module.
const COLUMN: u8 = b'T';

/// An error of a store of strings.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The key to remove does not exist. Nothing was changed.
    #[error("Key not found")]
    KeyNotFound,
    /// The engine failed.
    #[error(transparent)]
    Store(#[from] crate::Error),
    /// The engine contains keys that this module has not written.
    #[error(
        "this directory contains data in the format of kvs-server: open it with kvs-server, or use another directory"
    )]
    OtherFormat,
    /// Another program has stored a value that is not text.
    #[error("the value of key {key:?} is not UTF-8 text")]
    NotText {
        /// The key whose value is not text.
        key: String,
    },
}

/// Checks that all keys in `reader` belong to this module. Call it before the first write.
///
/// # Errors
/// [`Error::OtherFormat`]; [`Error::Store`] if the keys can't be read.
pub fn check_format(reader: &dyn Reader) -> Result<(), Error> {
    // The keys are sorted, so the first and the last one decide.
    for direction in [Direction::Forward, Direction::Reverse] {
        let outermost = reader.scan_keys(&KeyRange::all(), direction).next();
        if let Some(key) = outermost.transpose()?
            && !key.starts_with(&[COLUMN])
        {
            return Err(Error::OtherFormat);
        }
    }
    Ok(())
}

/// Returns true if `reader` contains a key of this module.
///
/// # Errors
/// The keys can't be read.
pub fn exist_in(reader: &dyn Reader) -> crate::Result<bool> {
    let mut keys = reader.scan_keys(&KeyRange::prefix(&[COLUMN]), Direction::Forward);
    Ok(keys.next().transpose()?.is_some())
}

/// Sets `key` to `value`.
///
/// # Errors
/// [`Error::Store`] if the engine could not write.
pub fn set(engine: &dyn Engine, key: &str, value: &str) -> Result<(), Error> {
    Ok(engine.write(&set_batch(key, value))?)
}

/// Returns the changes of [`set`], without writing them.
pub fn set_batch(key: &str, value: &str) -> Batch {
    let mut batch = Batch::new();
    batch.put(engine_key(key), value.to_owned());
    batch
}

/// Returns the value of `key`.
///
/// # Errors
/// [`Error::Store`] if the value can't be read; [`Error::NotText`] if it is not UTF-8.
pub fn get(reader: &dyn Reader, key: &str) -> Result<Option<String>, Error> {
    let Some(value) = reader.get(&engine_key(key))? else {
        return Ok(None);
    };

    match String::from_utf8(value.into()) {
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(Error::NotText { key: key.into() }),
    }
}

/// Removes `key`. This takes two steps, so two concurrent calls may both find the key.
///
/// # Errors
/// [`Error::KeyNotFound`]; [`Error::Store`] if the engine could not read or write.
pub fn remove(engine: &dyn Engine, key: &str) -> Result<(), Error> {
    let batch = remove_batch(engine, key)?.ok_or(Error::KeyNotFound)?;
    Ok(engine.write(&batch)?)
}

/// Returns the changes of [`remove`], without writing them; `None` if the key does not exist.
///
/// # Errors
/// [`Error::Store`] if the key can't be read.
pub fn remove_batch(reader: &dyn Reader, key: &str) -> Result<Option<Batch>, Error> {
    let key = engine_key(key);
    if !reader.contains(&key)? {
        return Ok(None);
    }

    let mut batch = Batch::new();
    batch.delete(key);
    Ok(Some(batch))
}

fn engine_key(key: &str) -> Vec<u8> {
    [&[COLUMN], key.as_bytes()].concat()
}
