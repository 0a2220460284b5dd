//! A store in memory that executes commands without a session.

use std::sync::Mutex;

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{Command, Context, Database, LocalState, execute, keyspace};
use resp::Reply;
use storage::{
    Batch, Direction, Engine, Entries, KeyRange, Keys, Limits, MemoryEngine, Reader, Usage,
};

pub(crate) struct Store {
    pub(crate) data: MemoryEngine,
    pub(crate) now_ms: u64,
    pub(crate) local: LocalState,
    pub(crate) is_full: bool,
    pub(crate) limits: Limits,
    pub(crate) max_reply_bytes: usize,
    database: Database,
}

fn args(words: &[impl AsRef<[u8]>]) -> Vec<Bytes> {
    words
        .iter()
        .map(|word| Bytes::copy_from_slice(word.as_ref()))
        .collect()
}

impl Store {
    pub(crate) fn new() -> Self {
        let data = MemoryEngine::new();
        Self {
            local: LocalState::load(&data).unwrap(),
            data,
            now_ms: 1_000_000,
            is_full: false,
            limits: Limits::default(),
            max_reply_bytes: usize::MAX,
            database: Database::default(),
        }
    }

    /// Drops the state that a server keeps only in memory.
    pub(crate) fn restart(&mut self) {
        self.local = LocalState::load(&self.data).unwrap();
    }

    /// Executes a command on `reader`. Returns the reply and the changes, but does not write them.
    pub(crate) fn dry_run(
        &self,
        reader: &dyn Reader,
        words: &[impl AsRef<[u8]>],
    ) -> (Reply, Batch) {
        let context = Context {
            reader,
            now: StoreTime::at(self.now_ms),
            user: None,
            scripts: None,
            limits: self.limits,
            max_reply_bytes: self.max_reply_bytes,
            database: self.database,
            memory: None,
            is_full: self.is_full,
            touches_keys: true,
            local: &self.local,
            random_numbers: None,
        };
        let mut batch = Batch::new();
        let reply = execute(&Command::parse(&args(words)).unwrap(), &context, &mut batch);
        (reply.unwrap_or_else(|error| error.to_reply()), batch)
    }

    /// Executes a command and writes its changes. Returns the reply and the changes.
    pub(crate) fn run(&mut self, words: &[impl AsRef<[u8]>]) -> (Reply, Batch) {
        let (reply, batch) = self.dry_run(&self.data, words);
        self.data.write(&batch).unwrap();
        let selected = Command::parse(&args(words)).unwrap().selected();
        self.database = selected.unwrap_or(self.database);
        (reply, batch)
    }

    /// Executes a command whose words are separated by spaces.
    pub(crate) fn call(&mut self, line: &str) -> Reply {
        self.run(&super::words(line)).0
    }

    /// Removes up to `limit` expired keys, and returns the changes.
    pub(crate) fn sweep(&self, limit: usize) -> Batch {
        let mut batch = Batch::new();
        keyspace::expire_due(
            &self.data,
            StoreTime::at(self.now_ms),
            limit,
            usize::MAX,
            &mut batch,
        )
        .unwrap();
        self.data.write(&batch).unwrap();
        batch
    }
}

/// A reader that counts the records and the bytes of the values that it returns. A missing key
/// counts as a record.
pub(crate) struct MeteredReader<'a> {
    data: &'a MemoryEngine,
    read: Mutex<Usage>,
}

impl<'a> MeteredReader<'a> {
    pub(crate) fn new(data: &'a MemoryEngine) -> Self {
        Self {
            data,
            read: Mutex::default(),
        }
    }

    pub(crate) fn read(&self) -> Usage {
        *self.read.lock().unwrap()
    }

    fn count(&self, bytes: usize) {
        self.read.lock().unwrap().change(b"", None, Some(bytes));
    }
}

impl Reader for MeteredReader<'_> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        self.data
            .get(key)
            .inspect(|value| self.count(value.as_ref().map_or(0, Bytes::len)))
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn value_len(&self, key: &[u8]) -> storage::Result<Option<usize>> {
        self.count(0);
        self.data.value_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        Box::new(
            self.data
                .scan(range, direction)
                .inspect(|entry| self.count(entry.as_ref().unwrap().1.len())),
        )
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        Box::new(
            self.data
                .scan_keys(range, direction)
                .inspect(|_| self.count(0)),
        )
    }

    fn value_lens(&self, range: &KeyRange) -> storage::Result<Vec<(Bytes, usize)>> {
        let lens = self.data.value_lens(range)?;
        lens.iter().for_each(|_| self.count(0));
        Ok(lens)
    }

    fn usage(&self, column: u8) -> storage::Result<Usage> {
        self.data.usage(column)
    }
}
