//! Milestone 2: a log-structured store.
//!
//! Each line of the log is one record: a checksum and the changes of one write, separated by tabs.
//! A change is `key=value`, or only `key` for a removal. Values stay in the log, and memory holds
//! only their locations.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const LOG: &str = "log";
const NEW_LOG: &str = "log.new";
/// The bytes of garbage above which the log is compacted.
const GARBAGE_LIMIT: usize = 1_000_000;
/// The length of a record's checksum, with the tab after it.
const CHECKSUM_LENGTH: usize = 9;

/// Keys and their new values. `None` means that the key is removed.
pub type Changes = BTreeMap<String, Option<String>>;

/// The error for a record that is complete, but wrong. Callers can tell it from other I/O errors
/// with `io::Error::downcast`.
#[derive(Debug)]
pub struct Corrupt {
    pub offset: u64,
}

impl fmt::Display for Corrupt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the log is damaged at offset {}", self.offset)
    }
}

impl std::error::Error for Corrupt {}

impl From<Corrupt> for io::Error {
    fn from(error: Corrupt) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// The bytes of the log that contain one change.
struct Location {
    offset: u64,
    length: usize,
}

pub struct Store {
    path: PathBuf,
    directory: File,
    log: File,
    /// The location of each key's newest value.
    keydir: HashMap<String, Location>,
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
            keydir: HashMap::new(),
            garbage: 0,
        };

        // The name of a new file is part of the directory.
        store.directory.sync_all()?;
        store.recover()?;
        Ok(store)
    }

    /// Builds the keydir from the log, one record at a time. Removes an incomplete last record: its
    /// write was interrupted, and was never confirmed.
    fn recover(&mut self) -> io::Result<()> {
        self.keydir.clear();
        self.garbage = 0;

        let mut reader = BufReader::new(File::open(self.path.join(LOG))?);
        let mut record = Vec::new();
        let mut offset = 0;
        while reader.read_until(b'\n', &mut record)? > 0 {
            if !record.ends_with(b"\n") {
                return self.log.set_len(offset);
            }
            self.apply(&record, offset)?;
            offset += record.len() as u64;
            record.clear();
        }
        Ok(())
    }

    /// Updates the keydir with a record that begins at `offset` in the log.
    fn apply(&mut self, record: &[u8], offset: u64) -> io::Result<()> {
        let changes = decode(record).ok_or(Corrupt { offset })?;
        let mut offset = offset + CHECKSUM_LENGTH as u64;
        for change in changes.split_inclusive('\t') {
            let length = change.len();
            let (key, value) = split_change(change);
            let key = unescape(key);

            let old = match value {
                Some(_) => self.keydir.insert(key, Location { offset, length }),
                None => self.keydir.remove(&key),
            };
            self.garbage += old.map_or(0, |old| CHECKSUM_LENGTH + old.length);
            offset += length as u64;
        }
        Ok(())
    }

    pub fn get(&self, key: &str) -> io::Result<Option<String>> {
        let Some(&Location { offset, length }) = self.keydir.get(key) else {
            return Ok(None);
        };

        let mut bytes = vec![0; length];
        self.log.read_exact_at(&mut bytes, offset)?;
        let (_, value) = split_change(str::from_utf8(&bytes).map_err(|_| Corrupt { offset })?);
        Ok(value.map(unescape))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.keydir.keys()
    }

    pub fn set(&mut self, key: &str, value: &str) -> io::Result<()> {
        self.write(Changes::from([(key.into(), Some(value.into()))]))
    }

    /// Removes the key. Returns whether it existed.
    pub fn remove(&mut self, key: &str) -> io::Result<bool> {
        let exists = self.keydir.contains_key(key);
        if exists {
            self.write(Changes::from([(key.into(), None)]))?;
        }
        Ok(exists)
    }

    /// Stores the changes in one record, so that a crash leaves all of them or none. Returns when
    /// they are on the disk.
    pub fn write(&mut self, changes: Changes) -> io::Result<()> {
        let record = encode(&changes);
        let offset = self.log.metadata()?.len();
        append(&mut self.log, &record)?;
        self.apply(record.as_bytes(), offset)?;

        if self.garbage > GARBAGE_LIMIT {
            self.compact()?;
        }
        Ok(())
    }

    /// Writes the current values to a new file, which then replaces the log in one step.
    fn compact(&mut self) -> io::Result<()> {
        let mut new_log = File::create(self.path.join(NEW_LOG))?;
        for key in self.keys() {
            let record = encode(&Changes::from([(key.clone(), self.get(key)?)]));
            new_log.write_all(record.as_bytes())?;
        }
        new_log.sync_data()?;

        fs::rename(self.path.join(NEW_LOG), self.path.join(LOG))?;
        self.directory.sync_all()?;

        // Every value has moved, so the file and the keydir change together.
        self.log = open_log(&self.path)?;
        self.recover()
    }
}

fn open_log(directory: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(directory.join(LOG))
}

/// Appends a record to a file, and waits until it is on the disk.
fn append(file: &mut File, record: &str) -> io::Result<()> {
    file.write_all(record.as_bytes())?;
    file.sync_data()
}

fn encode(changes: &Changes) -> String {
    let mut text = String::new();
    for (key, value) in changes {
        text += &match value {
            Some(value) => format!("{}={}\t", escape(key), escape(value)),
            None => format!("{}\t", escape(key)),
        };
    }
    format!("{:08x}\t{text}\n", checksum(&text))
}

/// Returns the changes of a record, each with a tab at its end. Returns `None` if it is damaged.
fn decode(record: &[u8]) -> Option<&str> {
    let line = str::from_utf8(record).ok()?.strip_suffix('\n')?;
    let (stored, text) = line.split_once('\t')?;
    (stored == format!("{:08x}", checksum(text))).then_some(text)
}

/// Returns the key and the value of a change, which are still escaped.
fn split_change(change: &str) -> (&str, Option<&str>) {
    let change = change.trim_end_matches('\t');
    match change.split_once('=') {
        Some((key, value)) => (key, Some(value)),
        None => (change, None),
    }
}

fn escape(text: &str) -> String {
    text.replace('%', "%p")
        .replace('=', "%e")
        .replace('\t', "%t")
        .replace('\n', "%n")
}

fn unescape(text: &str) -> String {
    text.replace("%n", "\n")
        .replace("%t", "\t")
        .replace("%e", "=")
        .replace("%p", "%")
}

/// Returns the FNV-1a hash. It changes whenever one byte changes.
fn checksum(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}
