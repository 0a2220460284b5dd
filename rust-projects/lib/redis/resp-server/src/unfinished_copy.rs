//! Keeps clients away from the part of the data that an unfinished `kvs-admin copy` has written.
//!
//! The copy marks its target with a key. While the key says that the whole store is being copied,
//! commands on the data get the error `LOADING`. The server keeps running, so that the copy can
//! resume: a connection that names the key belongs to the copy, and passes.
//!
//! A copy into a data directory also creates a file, with which the server does not even start.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use commands::keyspace::Value;
use commands::{Command, CommandKind, Database};
use serde::{Deserialize, Serialize};
use storage::{Op, Reader};

/// The key in database 0 that marks an unfinished copy. Its value is a [`Marker`] in JSON.
pub const MARKER_KEY: &str = "keyproof:copy";
/// The file that marks an unfinished copy into a data directory.
pub const FILE_NAME: &str = "UNFINISHED-COPY";

/// The reason why clients get no data.
pub(crate) const REASON: &str = "a copy into this store is unfinished: wait for `kvs-admin copy`, or repeat its command; to give it up, send FLUSHALL, or DEL keyproof:copy to keep the keys";

/// The description of an unfinished copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct Marker {
    /// The source.
    pub from: String,
    /// The timestamp at which a source in TiKV is read.
    pub at: Option<u64>,
    /// False if the copy takes only some keys, so that clients may use the others.
    #[serde(default)]
    pub is_whole: bool,
    /// The value of `--match`. A marker with neither this nor `is_whole` is from release 0.5.
    pub pattern: Option<String>,
}

impl Marker {
    /// Decodes the value of [`MARKER_KEY`]; `None` if it is something else.
    pub fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }
}

/// Knows whether this server's data is only the first part of a copy.
#[derive(Debug)]
pub struct CopyGate {
    engine_key: Bytes,
    is_closed: AtomicBool,
}

impl Default for CopyGate {
    fn default() -> Self {
        Self {
            engine_key: Database::default().value_key(MARKER_KEY.as_bytes()),
            is_closed: AtomicBool::new(false),
        }
    }
}

impl CopyGate {
    /// Looks for the marker in a state that the server has opened, received or shares.
    pub fn load(&self, reader: &dyn Reader) {
        // If the data cannot be read, clients get that error.
        if let Ok(record) = reader.get(&self.engine_key) {
            self.update(record.as_ref());
        }
    }

    /// Returns true while the copy is unfinished.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Returns the answer of `/healthz`.
    ///
    /// # Errors
    /// The copy is unfinished.
    pub fn health(&self) -> Result<(), String> {
        if self.is_closed() {
            return Err(REASON.to_owned());
        }
        Ok(())
    }

    /// Notices the `changes` of the marker.
    #[inline]
    pub(crate) fn follow(&self, changes: &[Op]) {
        for change in changes {
            match change {
                Op::Put { key, value } if *key == self.engine_key => self.update(Some(value)),
                Op::Delete { key } if *key == self.engine_key => self.update(None),
                Op::DeleteRange { range } if range.contains(&self.engine_key) => self.update(None),
                _ => {}
            }
        }
    }

    /// Returns true if the request `args` must wait for the end of the copy.
    #[inline]
    pub(crate) fn stops(&self, args: &[Bytes]) -> bool {
        self.is_closed() && Command::parse(args).is_ok_and(|it| needs_all_keys(&it))
    }

    fn update(&self, record: Option<&Bytes>) {
        let value = record.and_then(|it| Value::decode(MARKER_KEY.as_bytes(), it).ok());
        let is_closed = value.is_some_and(|it| marks_whole_store(&it.payload));
        if is_closed && !self.is_closed() {
            tracing::warn!("clients get the error LOADING, because {REASON}");
        }
        self.is_closed.store(is_closed, Relaxed);
    }
}

/// Returns true if `value` is the marker of a copy that takes all keys.
pub(crate) fn marks_whole_store(value: &[u8]) -> bool {
    Marker::decode(value).is_some_and(|marker| marker.is_whole)
}

/// Returns false for the commands with which an operator connects, watches the copy, or gives up.
fn needs_all_keys(command: &Command<'_>) -> bool {
    match command.name() {
        "ACL" | "DBSIZE" | "FLUSHALL" => false,
        "BGSAVE" | "SAVE" => true,
        _ => command.kind() != CommandKind::Connection && command.needs_data(),
    }
}
