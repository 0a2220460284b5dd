//! The records that an application keeps in a directory, as a short text for comparison.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use proof::digest::Digest;
use storage::kvs::{LogEngine, Options};
use storage::{Direction, KeyRange, Reader};

/// Describes the records in a directory: the number of records of each kind, and the digest of all
/// keys and values.
///
/// # Panics
///
/// If the directory cannot be read.
#[must_use]
pub fn describe_store(directory: &Path) -> String {
    let engine = LogEngine::open(directory, Options::small()).expect("the directory is opened");

    let mut kinds = BTreeMap::new();
    let mut records = Vec::new();
    for record in engine.scan(&KeyRange::all(), Direction::Forward) {
        let (key, value) = record.expect("the record is read");
        *kinds.entry(kind(&key)).or_insert(0) += 1;
        for part in [key, value] {
            records.extend((part.len() as u64).to_be_bytes());
            records.extend(part);
        }
    }

    let mut text = String::new();
    for (kind, count) in kinds {
        writeln!(text, "{kind} {count}").expect("writing to a string does not fail");
    }
    text + &Digest::of(&records).to_string()
}

/// Returns the part of a key before its numbers: `mixer/deposits/node` for
/// `mixer/deposits/node/LEVEL POSITION`.
fn kind(key: &[u8]) -> String {
    let is_name = |part: &&[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_lowercase);
    let names: Vec<_> = key
        .split(|byte| *byte == b'/')
        .take_while(is_name)
        .collect();
    String::from_utf8_lossy(&names.join(&b'/')).into_owned()
}
