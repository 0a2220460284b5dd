//! A Bitcask-style store: values stay in the log, and memory holds only their offsets.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::record::{BATCH_HEADER, Record, decode_batch_len, encode_batch};

const LOG: &str = "log";
const NEW_LOG: &str = "log.new";
/// Fewer bytes of garbage are never worth a compaction.
const MIN_GARBAGE: u64 = 1_000_000;

/// Keys and their new values. `None` means that the key is removed.
pub type Changes = BTreeMap<String, Option<String>>;

/// The byte range of a record in the log.
#[derive(Clone, Copy)]
struct Location {
    offset: u64,
    len: usize,
}

impl Location {
    /// Returns the record's size after a compaction, which gives it a batch of its own.
    fn compacted_len(self) -> u64 {
        (BATCH_HEADER + self.len) as u64
    }
}

pub struct Store {
    path: PathBuf,
    directory: File,
    log: File,
    log_len: u64,
    /// The location of each live key's newest record.
    keydir: HashMap<String, Location>,
    /// The length that the log would have after a compaction.
    live_len: u64,
    /// True after a failed write, which may have left a partial batch at the end of the log.
    is_poisoned: bool,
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
            log_len: 0,
            keydir: HashMap::new(),
            live_len: 0,
            is_poisoned: false,
        };

        // The name of a new file is part of the directory.
        store.directory.sync_all()?;
        store.recover()?;
        Ok(store)
    }

    /// Rebuilds the keydir, with only one batch in memory at a time.
    fn recover(&mut self) -> Result<()> {
        let file_len = self.log.metadata()?.len();

        while self.log_len + BATCH_HEADER as u64 <= file_len {
            let offset = self.log_len;
            let header = self.read(offset, BATCH_HEADER)?;
            let len = BATCH_HEADER + decode_batch_len(&header).ok_or(Error::Corrupt { offset })?;
            if offset + len as u64 > file_len {
                break;
            }
            self.index(&self.read(offset, len)?)?;
        }

        // An incomplete batch is a torn write, which was never acknowledged.
        if self.log_len < file_len {
            self.log.set_len(self.log_len)?;
        }
        Ok(())
    }

    /// Adds the batch that begins at `log_len` to the keydir.
    fn index(&mut self, batch: &[u8]) -> Result<()> {
        let mut start = BATCH_HEADER;
        while start < batch.len() {
            let offset = self.log_len + start as u64;
            let record = Record::decode(&batch[start..]).ok_or(Error::Corrupt { offset })?;
            let len = record.encoded_len();

            if let Some(old) = self.keydir.remove(record.key) {
                self.live_len -= old.compacted_len();
            }
            if record.value.is_some() {
                let location = Location { offset, len };
                self.keydir.insert(record.key.to_owned(), location);
                self.live_len += location.compacted_len();
            }
            start += len;
        }

        self.log_len += batch.len() as u64;
        Ok(())
    }

    /// Reads a value from the log, and verifies its checksum.
    pub fn get(&self, key: &str) -> Result<Option<String>> {
        let Some(&Location { offset, len }) = self.keydir.get(key) else {
            return Ok(None);
        };

        let bytes = self.read(offset, len)?;
        let record = Record::decode(&bytes).ok_or(Error::Corrupt { offset })?;
        Ok(record.value.map(String::from))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.keydir.keys()
    }

    pub fn set(&mut self, key: &str, value: &str) -> Result<()> {
        self.write(Changes::from([(key.into(), Some(value.into()))]))
    }

    /// Removes the key. Returns whether it existed.
    pub fn remove(&mut self, key: &str) -> Result<bool> {
        let exists = self.keydir.contains_key(key);
        if exists {
            self.write(Changes::from([(key.into(), None)]))?;
        }
        Ok(exists)
    }

    /// Appends the changes as one atomic batch. Returns when they are durable.
    pub fn write(&mut self, changes: Changes) -> Result<()> {
        if self.is_poisoned {
            return Err(Error::Poisoned);
        }

        let records = changes.iter().map(|(key, value)| Record {
            key,
            value: value.as_deref(),
        });
        let batch = encode_batch(&Vec::from_iter(records))?;
        self.append(&batch).inspect_err(|_| self.is_poisoned = true)
    }

    fn append(&mut self, batch: &[u8]) -> Result<()> {
        self.log.write_all(batch)?;
        self.log.sync_data()?;
        self.index(batch)?;

        // Each byte that a compaction copies must free another one. This bounds write amplification.
        let garbage = self.log_len.saturating_sub(self.live_len);
        if garbage > self.live_len.max(MIN_GARBAGE) {
            self.compact()?;
        }
        Ok(())
    }

    /// Streams the live records to a new file, which then replaces the log atomically.
    fn compact(&mut self) -> Result<()> {
        let new_path = self.path.join(NEW_LOG);
        let mut output = BufWriter::new(File::create(&new_path)?);
        let mut new_keydir = self.keydir.clone();
        let mut new_len = 0;

        for (key, location) in &mut new_keydir {
            let value = self.get(key)?;
            let value = value.as_deref();
            output.write_all(&encode_batch(&[Record { key, value }])?)?;

            location.offset = new_len + BATCH_HEADER as u64;
            new_len += location.compacted_len();
        }

        output.flush()?;
        output.get_ref().sync_data()?;
        fs::rename(new_path, self.path.join(LOG))?;
        self.directory.sync_all()?;

        // Offsets are valid only in their own file, so the handle and the keydir change together.
        self.log = open_log(&self.path)?;
        self.log_len = new_len;
        self.keydir = new_keydir;
        Ok(())
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.log.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

fn open_log(directory: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(directory.join(LOG))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_keeps_only_the_live_records() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let mut store = Store::open(&directory)?;
        store.set("removed", "1")?;
        store.set("kept", "2")?;
        store.remove("removed")?;

        store.compact()?;

        assert_eq!(store.log.metadata()?.len(), store.live_len);
        assert_eq!(store.get("kept")?.as_deref(), Some("2"));
        assert_eq!(store.get("removed")?, None);
        Ok(())
    }
}
