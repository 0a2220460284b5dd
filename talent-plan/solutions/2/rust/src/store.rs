//! Milestone 2: a store on disk.
//!
//! Each line of the log is one record: a checksum, the key and the value, separated by tabs. A
//! removal has no value.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};

const LOG: &str = "log";
const NEW_LOG: &str = "log.new";
/// The bytes of garbage above which the log is compacted.
const GARBAGE_LIMIT: usize = 1_000_000;
/// An estimate of the bytes that a record needs besides its key and its value.
const RECORD_OVERHEAD: usize = 20;

/// A key and its new value. `None` means that the key is removed.
pub type Change = (String, Option<String>);

pub struct Store {
    directory: File,
    log: File,
    values: HashMap<String, String>,
    /// An estimate of the bytes of the log that are no longer needed.
    garbage: usize,
}

impl Store {
    /// Opens the store in the current directory. Waits while another process has it open.
    pub fn open() -> io::Result<Self> {
        let directory = File::open(".")?;
        directory.lock()?;

        let mut store = Self {
            log: open_log()?,
            directory,
            values: HashMap::new(),
            garbage: 0,
        };

        // The name of a new file is part of the directory.
        store.directory.sync_all()?;
        store.recover()?;
        Ok(store)
    }

    /// Reads the log. Removes an incomplete last record: its write was interrupted, and was never
    /// confirmed.
    fn recover(&mut self) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.log.read_to_end(&mut bytes)?;

        let mut length = 0;
        for record in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some(line) = record.strip_suffix(b"\n") else {
                return self.log.set_len(length as u64);
            };
            let change = decode(line).ok_or_else(|| io::Error::other("the log is damaged"))?;
            self.apply(change);
            length += record.len();
        }
        Ok(())
    }

    fn apply(&mut self, (key, value): Change) {
        if let Some(old) = self.values.remove(&key) {
            self.garbage += key.len() + old.len() + RECORD_OVERHEAD;
        }
        if let Some(value) = value {
            self.values.insert(key, value);
        }
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn set(&mut self, key: &str, value: &str) -> io::Result<()> {
        self.write(vec![(key.to_owned(), Some(value.to_owned()))])
    }

    /// Removes the key. Returns whether it existed.
    pub fn remove(&mut self, key: &str) -> io::Result<bool> {
        let exists = self.values.contains_key(key);
        if exists {
            self.write(vec![(key.to_owned(), None)])?;
        }
        Ok(exists)
    }

    /// Stores the changes. Returns when they are on the disk.
    pub fn write(&mut self, changes: Vec<Change>) -> io::Result<()> {
        let records = changes
            .iter()
            .map(|(key, value)| encode(key, value.as_deref()));
        append(&mut self.log, records.collect())?;

        for change in changes {
            self.apply(change);
        }

        if self.garbage > GARBAGE_LIMIT {
            self.compact()?;
        }
        Ok(())
    }

    /// Writes the current values to a new file, which then replaces the log in one step.
    fn compact(&mut self) -> io::Result<()> {
        let records = self
            .values
            .iter()
            .map(|(key, value)| encode(key, Some(value)));
        append(&mut File::create(NEW_LOG)?, records.collect())?;

        fs::rename(NEW_LOG, LOG)?;
        self.directory.sync_all()?;

        self.log = open_log()?;
        self.garbage = 0;
        Ok(())
    }
}

fn open_log() -> io::Result<File> {
    File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(LOG)
}

/// Appends records to a file, and waits until they are on the disk.
fn append(file: &mut File, records: String) -> io::Result<()> {
    file.write_all(records.as_bytes())?;
    file.sync_data()
}

fn encode(key: &str, value: Option<&str>) -> String {
    let escape = |text: &str| {
        text.replace('%', "%p")
            .replace('\t', "%t")
            .replace('\n', "%n")
    };

    let text = match value {
        Some(value) => format!("{}\t{}", escape(key), escape(value)),
        None => escape(key),
    };
    format!("{:08x}\t{text}\n", checksum(&text))
}

/// Returns `None` if the line is damaged.
fn decode(line: &[u8]) -> Option<Change> {
    let unescape = |text: &str| {
        text.replace("%n", "\n")
            .replace("%t", "\t")
            .replace("%p", "%")
    };

    let (stored, text) = str::from_utf8(line).ok()?.split_once('\t')?;
    if stored != format!("{:08x}", checksum(text)) {
        return None;
    }

    let mut fields = text.split('\t').map(unescape);
    Some((fields.next()?, fields.next()))
}

/// Returns the FNV-1a hash. It changes whenever one byte changes.
fn checksum(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}
