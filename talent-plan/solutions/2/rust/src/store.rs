//! Milestone 2: a log-structured store.
//!
//! Each line of the log is one record: a checksum and the changes of one write, separated by tabs.
//! A change is `key=value`, or only `key` for a removal.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

const LOG: &str = "log";
const NEW_LOG: &str = "log.new";
/// The bytes of garbage above which the log is compacted.
const GARBAGE_LIMIT: usize = 1_000_000;
/// An estimate of the bytes that a record needs besides its key and its value.
const RECORD_OVERHEAD: usize = 20;

/// Keys and their new values. `None` means that the key is removed.
pub type Changes = BTreeMap<String, Option<String>>;

pub struct Store {
    path: PathBuf,
    directory: File,
    log: File,
    values: HashMap<String, String>,
    /// An estimate of the bytes of the log that are no longer needed.
    garbage: usize,
}

impl Store {
    /// Opens the store in an existing directory. Waits while another process has it open.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref().to_owned();
        let directory = File::open(&path)?;
        directory.lock()?;

        let mut store = Self {
            log: open_log(&path)?,
            path,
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
            let changes = decode(line).ok_or_else(|| io::Error::other("the log is damaged"))?;
            self.apply(changes);
            length += record.len();
        }
        Ok(())
    }

    fn apply(&mut self, changes: Changes) {
        for (key, value) in changes {
            if let Some(old) = self.values.remove(&key) {
                self.garbage += key.len() + old.len() + RECORD_OVERHEAD;
            }
            if let Some(value) = value {
                self.values.insert(key, value);
            }
        }
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.values.keys()
    }

    pub fn set(&mut self, key: &str, value: &str) -> io::Result<()> {
        self.write(Changes::from([(key.into(), Some(value.into()))]))
    }

    /// Removes the key. Returns whether it existed.
    pub fn remove(&mut self, key: &str) -> io::Result<bool> {
        let exists = self.values.contains_key(key);
        if exists {
            self.write(Changes::from([(key.into(), None)]))?;
        }
        Ok(exists)
    }

    /// Stores the changes in one record, so that a crash leaves all of them or none. Returns when
    /// they are on the disk.
    pub fn write(&mut self, changes: Changes) -> io::Result<()> {
        append(&mut self.log, &encode(&changes))?;
        self.apply(changes);

        if self.garbage > GARBAGE_LIMIT {
            self.compact()?;
        }
        Ok(())
    }

    /// Writes the current values to a new file, which then replaces the log in one step.
    fn compact(&mut self) -> io::Result<()> {
        let mut records = String::new();
        for (key, value) in &self.values {
            records += &encode(&Changes::from([(key.clone(), Some(value.clone()))]));
        }
        let new_log = self.path.join(NEW_LOG);
        append(&mut File::create(&new_log)?, &records)?;

        fs::rename(new_log, self.path.join(LOG))?;
        self.directory.sync_all()?;

        self.log = open_log(&self.path)?;
        self.garbage = 0;
        Ok(())
    }
}

fn open_log(directory: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(directory.join(LOG))
}

/// Appends records to a file, and waits until they are on the disk.
fn append(file: &mut File, records: &str) -> io::Result<()> {
    file.write_all(records.as_bytes())?;
    file.sync_data()
}

fn encode(changes: &Changes) -> String {
    let escape = |text: &str| {
        text.replace('%', "%p")
            .replace('=', "%e")
            .replace('\t', "%t")
            .replace('\n', "%n")
    };

    let mut text = String::new();
    for (key, value) in changes {
        text += &match value {
            Some(value) => format!("{}={}\t", escape(key), escape(value)),
            None => format!("{}\t", escape(key)),
        };
    }
    format!("{:08x}\t{text}\n", checksum(&text))
}

/// Returns `None` if the line is damaged.
fn decode(line: &[u8]) -> Option<Changes> {
    let unescape = |text: &str| {
        text.replace("%n", "\n")
            .replace("%t", "\t")
            .replace("%e", "=")
            .replace("%p", "%")
    };

    let (stored, text) = str::from_utf8(line).ok()?.split_once('\t')?;
    if stored != format!("{:08x}", checksum(text)) {
        return None;
    }

    let mut changes = Changes::new();
    for change in text.split_terminator('\t') {
        let mut parts = change.split('=').map(unescape);
        changes.insert(parts.next()?, parts.next());
    }
    Some(changes)
}

/// Returns the FNV-1a hash. It changes whenever one byte changes.
fn checksum(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}
