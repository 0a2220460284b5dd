//! Claims: of several processes that share a store, at most one gets a key.

use ark_std::rand::Rng;
use ark_std::rand::rngs::OsRng;
use storage::{Batch, Direction, Engine, KeyRange, Reader};

/// Claims `key`, and returns whether the claim succeeded. Among all processes that share the store,
/// at most one call succeeds for each key. No key may be a prefix of another one.
///
/// The function writes a record whose key is `key` followed by random bytes. It succeeds if it then
/// finds no other record with this prefix. Each claim writes before it reads, so at least one of
/// two claims sees the other's record. The engine therefore needs no conditional write. Two
/// simultaneous claims can both fail; they remove their records, and the key is free again.
///
/// # Errors
///
/// If the engine fails. The key may then be claimed for ever, as after a crash.
pub fn claim(engine: &impl Engine, key: &[u8]) -> storage::Result<bool> {
    if count(engine, key)? > 0 {
        return Ok(false);
    }
    let own = [key, &OsRng.r#gen::<[u8; 16]>()].concat();
    engine.put(&own, &[])?;
    if count(engine, key)? == 1 {
        return Ok(true);
    }
    engine.write(Batch::new().delete(own))?;
    Ok(false)
}

/// Returns the number of records whose keys begin with `key`.
pub(crate) fn count(reader: &impl Reader, key: &[u8]) -> storage::Result<usize> {
    let mut keys = reader.scan_keys(&KeyRange::prefix(key), Direction::Forward);
    keys.try_fold(0, |count, key| key.map(|_| count + 1))
}
