//! The records of libraries and their functions.
//!
//! ```text
//!   F c library   ->  code
//!   F f function  ->  flags: u8, position: u32, name, library, library's hash, [description]
//! ```
//!
//! The name of a function is in lower case in the key, because FCALL ignores case. Texts in a value
//! are [fields](put_field). FCALL reads only the function's record, unless it must compile the
//! code.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use commands::keyspace::FUNCTION_COLUMN;
use commands::messages::{put_field, take_field};
use storage::{Batch, Direction, KeyRange, Reader};

use super::library::{self, Library};
use crate::scripting::script::Flags;
use crate::scripting::{Result, refuse};

/// The record of a function.
#[derive(PartialEq, Eq)]
pub(super) struct StoredFunction {
    pub(super) name: String,
    pub(super) description: Option<Bytes>,
    pub(super) flags: Flags,
    pub(super) library: String,
    /// SHA-1 hash of the library's code.
    pub(super) library_sha: String,
    /// Number of functions that the library registers before this one.
    pub(super) position: u32,
}

impl StoredFunction {
    fn encode(&self) -> Vec<u8> {
        let mut record = vec![self.flags.bits];
        record.put_u32(self.position);
        for text in [&self.name, &self.library, &self.library_sha] {
            put_field(text.as_bytes(), &mut record);
        }
        if let Some(description) = &self.description {
            put_field(description, &mut record);
        }
        record
    }

    fn decode(mut record: Bytes) -> Result<Self> {
        let take_text = |record: &mut Bytes| String::from_utf8(take_field(record)?.into()).ok();
        let mut parse = || {
            Some(Self {
                flags: Flags {
                    bits: record.try_get_u8().ok()?,
                },
                position: record.try_get_u32().ok()?,
                name: take_text(&mut record)?,
                library: take_text(&mut record)?,
                library_sha: take_text(&mut record)?,
                description: take_field(&mut record),
            })
        };
        match parse() {
            Some(function) => Ok(function),
            None => refuse(
                "ERR a stored function has an unknown format: send FUNCTION FLUSH, and load the libraries again",
            ),
        }
    }
}

fn code_key(library: &str) -> Vec<u8> {
    [&[FUNCTION_COLUMN, b'c'], library.as_bytes()].concat()
}

fn function_key(name: &[u8]) -> Vec<u8> {
    [&[FUNCTION_COLUMN, b'f'], &name.to_ascii_lowercase()[..]].concat()
}

/// Returns the function called `name`, ignoring case.
pub(super) fn function(reader: &dyn Reader, name: &[u8]) -> Result<Option<StoredFunction>> {
    if !library::is_valid_name(name) {
        return Ok(None);
    }
    let record = reader.get(&function_key(name))?;
    record.map(StoredFunction::decode).transpose()
}

/// Returns the code of a library that has stored functions.
pub(super) fn code(reader: &dyn Reader, library: &str) -> Result<Bytes> {
    match reader.get(&code_key(library))? {
        Some(code) => Ok(code),
        // A repair has removed the damaged record.
        None => refuse(format!(
            "ERR the code of the library '{library}' is lost: load it again with FUNCTION LOAD REPLACE"
        )),
    }
}

/// Returns the code of each stored library of functions.
///
/// # Errors
/// Reading failed.
pub fn stored_libraries(reader: &dyn Reader) -> storage::Result<Vec<Bytes>> {
    let pairs = reader.scan(&KeyRange::prefix(&code_key("")), Direction::Forward);
    pairs.map(|pair| pair.map(|(_, code)| code)).collect()
}

/// Deletes all libraries.
pub(super) fn clear(batch: &mut Batch) {
    batch.delete_range(KeyRange::prefix(&[FUNCTION_COLUMN]));
}

/// All stored functions, and the changes that were made to them.
#[derive(Default)]
pub(super) struct Catalog {
    libraries: BTreeMap<String, Vec<StoredFunction>>,
    function_keys: BTreeSet<Vec<u8>>,
    changes: Batch,
}

impl Catalog {
    /// Reads the records of all functions, but not the code.
    pub(super) fn read(reader: &dyn Reader) -> Result<Self> {
        let mut catalog = Self::default();
        for pair in reader.scan(&KeyRange::prefix(&function_key(b"")), Direction::Forward) {
            let (key, record) = pair?;
            let function = StoredFunction::decode(record)?;
            catalog.function_keys.insert(key.into());
            let siblings = catalog.libraries.entry(function.library.clone());
            siblings.or_default().push(function);
        }
        Ok(catalog)
    }

    /// Returns an empty catalog whose first change deletes all libraries.
    pub(super) fn cleared() -> Self {
        let mut catalog = Self::default();
        clear(&mut catalog.changes);
        catalog
    }

    /// Returns the functions of each library.
    pub(super) fn libraries(&self) -> &BTreeMap<String, Vec<StoredFunction>> {
        &self.libraries
    }

    /// Returns true if each of `libraries` is completely stored, with the same code.
    pub(super) fn has_all(&self, libraries: &[Library], reader: &dyn Reader) -> Result<bool> {
        for library in libraries {
            let is_equal = self.libraries.get(&library.name) == Some(&library.functions);
            if !is_equal || !reader.contains(&code_key(&library.name))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Deletes a library with its functions.
    pub(super) fn remove(&mut self, library: &str) {
        for function in self.libraries.remove(library).unwrap_or_default() {
            let key = function_key(function.name.as_bytes());
            self.function_keys.remove(&key);
            self.changes.delete(key);
        }
        self.changes.delete(code_key(library));
    }

    /// Adds a library. Fails if its name or that of a function is in use.
    pub(super) fn add(&mut self, library: Library) -> Result<()> {
        if self.libraries.contains_key(&library.name) {
            return refuse(format!("ERR Library '{}' already exists", library.name));
        }

        for function in &library.functions {
            let key = function_key(function.name.as_bytes());
            if !self.function_keys.insert(key.clone()) {
                return refuse(format!("ERR Function {} already exists", function.name));
            }
            self.changes.put(key, function.encode());
        }

        // Copy the code, because it may keep a large read buffer alive.
        self.changes
            .put(code_key(&library.name), library.code.to_vec());
        self.libraries.insert(library.name, library.functions);
        Ok(())
    }

    pub(super) fn into_changes(self) -> Batch {
        self.changes
    }
}
