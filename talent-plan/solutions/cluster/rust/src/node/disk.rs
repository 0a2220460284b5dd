//! Raft's disk is an engine, whose values are JSON.

use std::io;

use kvs::{Changes, Engine};
use my_raft::protocol::{Disk, Writes};

/// Returns all that Raft has saved.
pub fn load(engine: &mut impl Engine) -> io::Result<Disk> {
    let mut disk = Disk::new();
    for key in engine.keys() {
        if let Some(text) = engine.get(&key)? {
            disk.insert(key, serde_json::from_str(&text)?);
        }
    }
    Ok(disk)
}

/// Saves the writes of one answer in one batch, so that a crash leaves all of them or none.
pub fn save(engine: &mut impl Engine, writes: Writes) -> io::Result<()> {
    // A heartbeat must not cost a sync.
    if writes.is_empty() {
        return Ok(());
    }

    let mut changes = Changes::new();
    for (key, data) in writes {
        let text = data.as_ref().map(serde_json::to_string).transpose()?;
        changes.insert(key, text);
    }
    engine.write(changes)
}
