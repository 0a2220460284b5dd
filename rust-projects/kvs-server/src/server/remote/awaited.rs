//! Wakes the clients that wait for keys which other servers change. TiKV announces no changes, so
//! a thread reads all awaited keys together, again and again.

use std::collections::HashMap;

use bytes::Bytes;
use commands::waiting::Queue;
use storage::{Reader, Result};
use storage_tikv::ValueHash;

use super::transaction::blocks;
use super::{SHORT_WAITS, Store};

/// Maximum number of keys that are read with one request.
const POLL_KEYS: usize = 256;

/// Reads the awaited keys, and wakes their clients if needed. `seen` has the result of the last
/// call.
pub(super) fn poll(store: &Store, seen: &mut HashMap<Bytes, ValueHash>) -> Result<()> {
    let waiters = store.clients.waiters();
    let engine = store.engine.with_wait_limits(SHORT_WAITS);
    let previous = std::mem::take(seen);

    for part in waiters.keys().chunks(POLL_KEYS) {
        // Leave locked and unavailable keys to a later poll.
        let mut part = Vec::from_iter(part);
        let records = loop {
            let keys = Vec::from_iter(part.iter().map(|&(key, _)| &key[..]));
            match engine.multi_get(&keys) {
                Err(error) if keys.iter().any(|key| blocks(&error, key)) => {
                    part.retain(|(key, _)| !blocks(&error, key));
                }
                result => break result?,
            }
        };

        let mut ready = Vec::new();
        for ((key, queue), record) in part.into_iter().zip(records) {
            let hash = ValueHash::of(record.as_ref());
            // A list can lose an element and get the same one again between two polls. The record
            // of a stream never returns to an earlier value.
            let is_ready = match queue {
                Queue::List | Queue::SortedSet if record.is_some() => true,
                _ => previous.get(key) != Some(&hash),
            };
            if is_ready {
                ready.push(key.clone());
            }
            seen.insert(key.clone(), hash);
        }
        waiters.wake_keys(&ready);
    }
    Ok(())
}
