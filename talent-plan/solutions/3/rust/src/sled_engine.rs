//! sled, an embedded B-tree store, as a second durable engine.

use std::io;
use std::path::Path;

use crate::{Changes, Engine};

pub struct SledEngine(sled::Db);

impl SledEngine {
    pub fn open(directory: &Path) -> io::Result<Self> {
        Ok(Self(sled::open(directory)?))
    }
}

impl Engine for SledEngine {
    fn get(&mut self, key: &str) -> io::Result<Option<String>> {
        self.0.get(key)?.map(text).transpose()
    }

    /// Panics on an I/O error: the trait cannot report it, and omitting keys would be worse.
    fn keys(&self) -> Vec<String> {
        let keys: io::Result<_> = self.0.iter().keys().map(|key| text(key?)).collect();
        keys.expect("sled can read its keys")
    }

    fn write(&mut self, changes: Changes) -> io::Result<()> {
        let mut batch = sled::Batch::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.insert(key.as_str(), value.as_str()),
                None => batch.remove(key.as_str()),
            }
        }
        self.0.apply_batch(batch)?;

        // By default, sled keeps a write in its own buffer for up to 500 ms.
        self.0.flush()?;
        Ok(())
    }
}

fn text(bytes: sled::IVec) -> io::Result<String> {
    String::from_utf8(bytes.to_vec()).map_err(io::Error::other)
}
