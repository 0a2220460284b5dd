//! Storage format of strings and their expiry.
//!
//! # What it is
//!
//! An engine key is a column byte followed by the user's key. Column `r` holds the values, column `e` their expiry times in order:
//!
//! ```text
//!   r key                  ->  flags [expires_at_ms: u64 big-endian, if flags & 1] payload
//!   e expires_at_ms key    ->  (empty)
//! ```
//!
//! # What it guarantees
//!
//! Each value with an expiry has an entry in column `e` with exactly its time. [`get`] returns no expired value, so the time at which [`expire_due`]
//! removes it does not matter to a reader.
//!
//! # Limits
//!
//! Column `e` can have outdated entries. A SET without expiry does not read the old value, so the old entry stays until its time has come. A command
//! that sets an expiry reads the old value and removes its entry, so a key whose expiry is renewed often has only one entry.
//!
//! # How it works
//!
//! As in Redis, a value still exists during the millisecond of its expiry. It is expired when `now_ms > expires_at_ms`.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use storage::{Batch, Direction, KeyRange, Op, Reader};

use crate::{Error, Result};

/// First byte of the engine keys under which the values are stored.
pub const DATA_COLUMN: u8 = b'r';
/// First byte of the engine keys that list the expiry times in order.
pub const EXPIRY_COLUMN: u8 = b'e';
/// Maximum difference in length between an engine key and the user's key, in bytes.
pub const KEY_OVERHEAD_BYTES: usize = 1 + TIME_BYTES;
/// Maximum difference in length between an engine value and the user's value, in bytes.
pub const VALUE_OVERHEAD_BYTES: usize = 1 + TIME_BYTES;

const TIME_BYTES: usize = 8;
const FLAG_EXPIRES: u8 = 1;
const KNOWN_FLAGS: u8 = FLAG_EXPIRES;
/// Maximum length, in bytes, of a key that is looked up without an allocation.
const STACK_KEY_BYTES: usize = 256;

/// A stored value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Value {
    /// Expiry time in milliseconds since 1970; `None` if the value does not expire.
    pub expires_at_ms: Option<u64>,
    /// The user's value.
    pub payload: Bytes,
}

impl Value {
    /// Returns whether the value has expired at `now_ms`.
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|at| is_due(at, now_ms))
    }

    /// Decodes `envelope`, the bytes that are stored for `key`. Only error messages use `key`.
    ///
    /// # Errors
    /// [`Error::UnknownFlags`] and [`Error::TruncatedValue`].
    pub fn decode(key: &[u8], envelope: &Bytes) -> Result<Self> {
        let truncated = || Error::TruncatedValue {
            key: String::from_utf8_lossy(key).into_owned(),
            len: envelope.len(),
        };
        let flags = *envelope.first().ok_or_else(truncated)?;
        if flags & !KNOWN_FLAGS != 0 {
            return Err(Error::UnknownFlags {
                key: String::from_utf8_lossy(key).into_owned(),
                flags,
            });
        }
        if flags & FLAG_EXPIRES == 0 {
            return Ok(Self {
                expires_at_ms: None,
                payload: envelope.slice(1..),
            });
        }
        let time = envelope
            .get(1..)
            .and_then(|rest| rest.first_chunk::<TIME_BYTES>())
            .ok_or_else(truncated)?;
        Ok(Self {
            expires_at_ms: Some(u64::from_be_bytes(*time)),
            payload: envelope.slice(1 + TIME_BYTES..),
        })
    }
}

/// Encodes a payload and its expiry for storage.
pub fn encode(payload: &[u8], expires_at_ms: Option<u64>) -> Bytes {
    encode_parts(&[payload], expires_at_ms)
}

/// Encodes a payload and its expiry for storage. `parts` together are the payload. Copies each part once.
pub(crate) fn encode_parts(parts: &[&[u8]], expires_at_ms: Option<u64>) -> Bytes {
    let payload_len: usize = parts.iter().map(|part| part.len()).sum();
    let header_len = 1 + expires_at_ms.map_or(0, |_| TIME_BYTES);
    // Reserve the exact size: freezing a larger buffer would allocate again.
    let mut envelope = BytesMut::with_capacity(header_len + payload_len);
    match expires_at_ms {
        None => envelope.put_u8(0),
        Some(at) => {
            envelope.put_u8(FLAG_EXPIRES);
            envelope.put_u64(at);
        }
    }
    for part in parts {
        envelope.put_slice(part);
    }
    envelope.freeze()
}

/// Returns the engine key under which the value of `key` is stored.
pub fn data_key(key: &[u8]) -> Bytes {
    let mut engine_key = BytesMut::with_capacity(1 + key.len());
    engine_key.put_u8(DATA_COLUMN);
    engine_key.put_slice(key);
    engine_key.freeze()
}

/// Returns the engine key of the expiry entry for `key`, which expires at `expires_at_ms`.
pub fn expiry_key(expires_at_ms: u64, key: &[u8]) -> Bytes {
    let mut engine_key = BytesMut::with_capacity(KEY_OVERHEAD_BYTES + key.len());
    engine_key.put_u8(EXPIRY_COLUMN);
    engine_key.put_u64(expires_at_ms);
    engine_key.put_slice(key);
    engine_key.freeze()
}

/// Returns the range of engine keys of all values whose user key begins with `prefix`.
pub fn data_range(prefix: &[u8]) -> KeyRange {
    KeyRange::prefix(&data_key(prefix))
}

/// Returns the value of `key`, even if it has expired.
///
/// # Errors
/// Reading failed, or the value has an unknown format.
pub fn get_any(reader: &dyn Reader, key: &[u8]) -> Result<Option<Value>> {
    let envelope = if key.len() < STACK_KEY_BYTES {
        let mut engine_key = [0; STACK_KEY_BYTES];
        engine_key[0] = DATA_COLUMN;
        engine_key[1..=key.len()].copy_from_slice(key);
        reader.get(&engine_key[..=key.len()])?
    } else {
        reader.get(&data_key(key))?
    };
    envelope
        .map(|envelope| Value::decode(key, &envelope))
        .transpose()
}

/// Returns the value of `key` unless it has expired at `now_ms`.
///
/// # Errors
/// Reading failed, or the value has an unknown format.
pub fn get(reader: &dyn Reader, key: &[u8], now_ms: u64) -> Result<Option<Value>> {
    Ok(get_any(reader, key)?.filter(|value| !value.is_expired(now_ms)))
}

/// Sets `key` to `payload` without reading the old value. If the old value had an expiry, its entry in the expiry column stays until that time.
pub fn set(batch: &mut Batch, key: &[u8], payload: &[u8], expires_at_ms: Option<u64>) {
    batch.put(data_key(key), encode(payload, expires_at_ms));
    if let Some(at) = expires_at_ms {
        batch.put(expiry_key(at, key), Bytes::new());
    }
}

/// Sets `key` to the payload that consists of `parts`, and keeps the expiry. `old` is the current value, or [`Value::default`] if `key` does not
/// exist.
pub(crate) fn replace(batch: &mut Batch, key: &[u8], old: &Value, parts: &[&[u8]]) {
    batch.put(data_key(key), encode_parts(parts, old.expires_at_ms));
}

/// Changes the expiry of `key`, whose current value is `old`. With `None`, the key no longer expires.
pub(crate) fn change_expiry(
    batch: &mut Batch,
    key: &[u8],
    old: &Value,
    expires_at_ms: Option<u64>,
) {
    forget_expiry(batch, key, old);
    set(batch, key, &old.payload, expires_at_ms);
}

/// Removes `key` without reading the old value. If the value had an expiry, its entry in the expiry column stays until that time.
pub fn remove(batch: &mut Batch, key: &[u8]) {
    batch.delete(data_key(key));
}

/// Removes `key`, whose current value is `value`, and its expiry entry.
pub(crate) fn remove_known(batch: &mut Batch, key: &[u8], value: &Value) {
    remove(batch, key);
    forget_expiry(batch, key, value);
}

/// Removes the expiry entry of a value that is about to be replaced.
pub(crate) fn forget_expiry(batch: &mut Batch, key: &[u8], value: &Value) {
    if let Some(at) = value.expires_at_ms {
        batch.delete(expiry_key(at, key));
    }
}

/// Removes all keys.
pub fn clear(batch: &mut Batch) {
    batch.delete_range(KeyRange::prefix(&[DATA_COLUMN]));
    batch.delete_range(KeyRange::prefix(&[EXPIRY_COLUMN]));
}

/// Returns the number of bytes by which a change counts towards the engine's limit on batches.
pub fn op_bytes(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
        Op::DeleteRange { .. } => 2 * KEY_OVERHEAD_BYTES,
    }
}

/// Numbers of entries and keys that [`expire_due`] removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Swept {
    /// Number of expiry entries removed, including outdated ones. If it is below the `limit` of [`expire_due`], no further entries are due.
    pub entries: usize,
    /// Number of keys removed.
    pub keys: usize,
}

/// Removes up to `limit` due expiry entries, and the values that expire at those times. Write the batch to the engine before the next command and
/// before the next call of this function.
///
/// # Errors
/// Reading failed, or a value or an expiry entry has an unknown format.
pub fn expire_due(
    reader: &dyn Reader,
    now_ms: u64,
    limit: usize,
    batch: &mut Batch,
) -> Result<Swept> {
    let mut swept = Swept::default();
    let mut removals = Batch::new();
    for due in due_entries(reader, now_ms).take(limit) {
        let Due {
            entry,
            key,
            is_current,
        } = due?;
        if is_current {
            removals.delete(data_key(&key));
            swept.keys += 1;
        }
        removals.delete(entry);
        swept.entries += 1;
    }
    batch.extend(removals);
    Ok(swept)
}

/// Returns the number of keys at `now_ms`. Reads only the values whose expiry time has passed.
///
/// # Errors
/// Reading failed, or a value or an expiry entry has an unknown format.
pub fn count(reader: &dyn Reader, now_ms: u64) -> Result<u64> {
    let (mut stored, mut expired) = (0_u64, 0);
    for key in reader.scan_keys(&data_range(b""), Direction::Forward) {
        key?;
        stored += 1;
    }
    for due in due_entries(reader, now_ms) {
        expired += u64::from(due?.is_current);
    }
    // The stored keys and the expired keys must be counted in the same state, so the server must prevent writes during this call.
    Ok(stored.saturating_sub(expired))
}

/// Returns the keys that are still stored although they have expired.
pub(crate) fn expired_keys(reader: &dyn Reader, now_ms: u64) -> Result<BTreeSet<Bytes>> {
    due_entries(reader, now_ms)
        .filter_map(|due| match due {
            Ok(due) => due.is_current.then_some(Ok(due.key)),
            Err(error) => Some(Err(error)),
        })
        .collect()
}

/// An expiry entry whose time has passed.
struct Due {
    entry: Bytes,
    key: Bytes,
    /// True if the value still expires at this time; false if the entry is outdated.
    is_current: bool,
}

fn due_entries(reader: &dyn Reader, now_ms: u64) -> impl Iterator<Item = Result<Due>> {
    let range = KeyRange::half_open(vec![EXPIRY_COLUMN], expiry_key(now_ms, b""));
    reader
        .scan_keys(&range, Direction::Forward)
        .map(|entry| due_entry(reader, entry?))
}

fn due_entry(reader: &dyn Reader, entry: Bytes) -> Result<Due> {
    let time = entry
        .get(1..)
        .and_then(|rest| rest.first_chunk::<TIME_BYTES>())
        .ok_or(Error::TruncatedExpiry { len: entry.len() })?;
    let at = u64::from_be_bytes(*time);
    let key = entry.slice(KEY_OVERHEAD_BYTES..);
    let is_current = get_any(reader, &key)?.is_some_and(|value| value.expires_at_ms == Some(at));
    Ok(Due {
        entry,
        key,
        is_current,
    })
}

/// Returns whether a value with this expiry time has expired at `now_ms`.
pub(crate) fn is_due(expires_at_ms: u64, now_ms: u64) -> bool {
    now_ms > expires_at_ms
}
