//! The metadata of a key: the record with its expiry, and with its value or the location of its
//! parts.

use std::ops::Range;

use super::Footprint;
use bytes::{Buf, Bytes};
use storage::{Batch, Reader, Usage};

use super::chunks::Chunks;
use super::{Column, Database, Descriptor, Kind, TIME_BYTES};
use crate::clock::StoreTime;
use crate::{Error, Result};

const FLAG_EXPIRES: u8 = 1;
const FLAG_CHUNKS: u8 = 2;
/// The value 4 is reserved: data that has it must be refused.
const FLAG_COLLECTION: u8 = 8;
/// Maximum length, in bytes, of a key that is looked up without an allocation.
const STACK_KEY_BYTES: usize = 256;
/// Maximum number of keys that one call of [`prefetch`] uses.
pub const PREFETCH_KEYS: usize = 18;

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
        self.expires_at_ms.is_some_and(|at| now_ms > at)
    }

    /// Decodes `envelope`, a result of [`encode`]. Only error messages use `key`.
    ///
    /// # Errors
    /// [`Error::UnknownFlags`] and [`Error::TruncatedValue`].
    pub fn decode(key: &[u8], envelope: &Bytes) -> Result<Self> {
        let (_, value) = decode(key, envelope.clone(), FLAG_EXPIRES)?;
        Ok(value)
    }
}

/// Returns the flags of `envelope`, and the rest as a value.
#[inline]
fn decode(key: &[u8], mut envelope: Bytes, known_flags: u8) -> Result<(u8, Value)> {
    let len = envelope.len();
    let flags = envelope.try_get_u8().map_err(|_| truncated(key, len))?;
    if flags & !known_flags != 0 {
        return Err(Error::UnknownFlags {
            key: String::from_utf8_lossy(key).into_owned(),
            flags,
        });
    }

    let time = (flags & FLAG_EXPIRES != 0).then(|| envelope.try_get_u64());
    let value = Value {
        expires_at_ms: time.transpose().map_err(|_| truncated(key, len))?,
        payload: envelope,
    };
    Ok((flags, value))
}

/// Returns the stored expiry time in a record of the engine, or `None` if the record is not the
/// metadata of a key that expires.
pub fn expiry_in(engine_key: &[u8], record: &[u8]) -> Option<u64> {
    let (flags, mut rest) = record.split_first()?;
    let expires = flags & FLAG_EXPIRES != 0 && Database::of_value_key(engine_key).is_some();
    rest.try_get_u64().ok().filter(|_| expires)
}

/// Returns whether a record of the engine is the metadata of a hash, a set or a sorted set; `None`
/// if it is not the metadata of any key.
pub fn describes_table(engine_key: &[u8], record: &Bytes) -> Option<bool> {
    Database::of_value_key(engine_key)?;
    let metadata = Metadata::decode(Database::default(), engine_key, record.clone()).ok()?;
    let kind = metadata.collection().map(|descriptor| descriptor.kind);
    Some(matches!(
        kind,
        Some(Kind::Hash | Kind::Set | Kind::SortedSet)
    ))
}

/// Announces reads of the first of `keys` to `reader`: see [`Reader::prefetch`].
pub fn prefetch<'a>(reader: &dyn Reader, database: Database, keys: impl Iterator<Item = &'a [u8]>) {
    // The engine keys are built on the stack. The buffer is filled with the column's byte, so each
    // part of it already begins with that byte.
    let mut buffer = [database.column(Column::Metadata); 4 * STACK_KEY_BYTES];
    let mut free = &mut buffer[..];
    let mut engine_keys = [&[][..]; PREFETCH_KEYS];
    let mut count = 0;

    for key in keys.take(PREFETCH_KEYS) {
        let Some(engine_key) = free.split_off_mut(..=key.len()) else {
            break;
        };
        engine_key[1..].copy_from_slice(key);
        engine_keys[count] = engine_key;
        count += 1;
    }

    reader.prefetch(&engine_keys[..count]);
}

fn truncated(key: &[u8], len: usize) -> Error {
    let key = String::from_utf8_lossy(key).into_owned();
    Error::TruncatedValue { key, len }
}

fn not_a_string(key: &[u8]) -> Error {
    let key = String::from_utf8_lossy(key).into_owned();
    Error::NotAString { key }
}

/// Encodes a payload and its expiry as one record.
pub fn encode(payload: &[u8], expires_at_ms: Option<u64>) -> Bytes {
    encode_with(0, payload, expires_at_ms)
}

fn encode_with(flags: u8, content: &[u8], expires_at_ms: Option<u64>) -> Bytes {
    Bytes::from(match expires_at_ms {
        None => [&[flags], content].concat(),
        Some(at) => [&[flags | FLAG_EXPIRES][..], &at.to_be_bytes(), content].concat(),
    })
}

/// The main record of a key.
#[derive(Debug, Clone)]
pub(crate) struct Metadata {
    /// Stored expiry time, for [`StoreTime::remaining_ms`]; `None` if the value does not expire.
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) content: Content,
}

/// A value, or its location.
#[derive(Debug, Clone)]
pub(crate) enum Content {
    Inline(Bytes),
    Chunks(Chunks),
    Collection(Box<Descriptor>),
}

impl Content {
    /// Describes the chunks or the records with this `id`, for a key that has lost its metadata.
    pub(super) fn from_parts(
        reader: &dyn Reader,
        database: Database,
        id: u64,
    ) -> Result<Option<Self>> {
        if let Some(descriptor) = Descriptor::measure(reader, database, id)? {
            return Ok(Some(Self::Collection(Box::new(descriptor))));
        }
        Ok(Chunks::measure(reader, database, id)?.map(Self::Chunks))
    }
}

/// Returns a record that stands for the damaged metadata of `key`, so that the key can be removed
/// with all its parts. It has no expiry, and its value must never be sent to a client.
///
/// # Errors
/// Reading failed.
pub fn stand_in(reader: &dyn Reader, database: Database, key: &[u8]) -> Result<Bytes> {
    let listing = reader.get(&database.large_key(key))?;
    let content = match listing.and_then(|mut id| id.try_get_u64().ok()) {
        Some(id) => Content::from_parts(reader, database, id)?,
        None => None,
    };

    let metadata = Metadata {
        expires_at_ms: None,
        content: content.unwrap_or(Content::Inline(Bytes::new())),
    };
    Ok(metadata.encode())
}

impl Metadata {
    /// Returns the metadata of `key`, even if the key has expired.
    #[inline(always)]
    pub(crate) fn read(
        reader: &dyn Reader,
        database: Database,
        key: &[u8],
    ) -> Result<Option<Self>> {
        let envelope = if key.len() < STACK_KEY_BYTES {
            let mut engine_key = [0; STACK_KEY_BYTES];
            engine_key[0] = database.column(Column::Metadata);
            engine_key[1..=key.len()].copy_from_slice(key);
            reader.get(&engine_key[..=key.len()])?
        } else {
            reader.get(&database.value_key(key))?
        };
        envelope
            .map(|envelope| Self::decode(database, key, envelope))
            .transpose()
    }

    /// Decodes the metadata of `key`. Only error messages use `key`.
    #[inline]
    pub(crate) fn decode(database: Database, key: &[u8], envelope: Bytes) -> Result<Self> {
        let len = envelope.len();
        let (flags, value) = decode(key, envelope, FLAG_EXPIRES | FLAG_CHUNKS | FLAG_COLLECTION)?;

        let content = if flags & !FLAG_EXPIRES == 0 {
            Content::Inline(value.payload)
        } else if flags & FLAG_COLLECTION != 0 {
            let descriptor = Descriptor::decode(database, value.payload);
            Content::Collection(Box::new(descriptor.ok_or_else(|| truncated(key, len))??))
        } else {
            let chunks = Chunks::decode(database, &value.payload);
            Content::Chunks(chunks.ok_or_else(|| truncated(key, len))?)
        };
        Ok(Self {
            expires_at_ms: value.expires_at_ms,
            content,
        })
    }

    pub(crate) fn encode(&self) -> Bytes {
        match &self.content {
            Content::Inline(payload) => encode(payload, self.expires_at_ms),
            Content::Chunks(chunks) => {
                encode_with(FLAG_CHUNKS, &chunks.encode(), self.expires_at_ms)
            }
            Content::Collection(descriptor) => {
                let start = encode_with(FLAG_COLLECTION, b"", self.expires_at_ms);
                descriptor.encode_after(&start).into()
            }
        }
    }

    /// Returns the descriptor if the value is not a string.
    #[inline]
    pub(crate) fn collection(&self) -> Option<&Descriptor> {
        match &self.content {
            Content::Collection(descriptor) => Some(descriptor),
            _ => None,
        }
    }

    /// Returns the name of the type, as TYPE reports it.
    pub(crate) fn type_name(&self) -> &'static str {
        self.collection()
            .map_or("string", |descriptor| descriptor.kind.name())
    }

    /// Returns true if the value has records of its own, so that the column `large` lists the key.
    pub(crate) fn is_large(&self) -> bool {
        self.listing().is_some()
    }

    /// Returns the value of the key's entry in the column `large`, if it has one. With it, a repair
    /// can replace lost metadata.
    pub(crate) fn listing(&self) -> Option<[u8; 8]> {
        let id = match &self.content {
            Content::Inline(_) => None,
            Content::Chunks(chunks) => Some(chunks.id),
            Content::Collection(descriptor) => descriptor.large().map(|large| large.id),
        };
        id.map(u64::to_be_bytes)
    }

    pub(crate) fn is_expired(&self, now: StoreTime) -> bool {
        self.expires_at_ms.is_some_and(|at| now.has_passed(at))
    }

    /// Returns the length of a string in bytes; 0 for a collection.
    pub(crate) fn len(&self) -> usize {
        match &self.content {
            Content::Inline(payload) => payload.len(),
            Content::Chunks(chunks) => chunks.len,
            Content::Collection(_) => 0,
        }
    }

    /// Returns the number and the size of all records of `key`.
    pub(crate) fn footprint(&self, reader: &dyn Reader, key: &[u8]) -> Result<Footprint> {
        let mut footprint = Footprint::default();
        let content_len = match &self.content {
            Content::Inline(payload) => payload.len(),
            Content::Chunks(chunks) => {
                footprint.elements = chunks.usage(reader)?;
                chunks.encode().len()
            }
            Content::Collection(descriptor) => {
                if let Some(large) = descriptor.large() {
                    footprint.elements = large.sampled_usage(reader)?;
                }
                descriptor.encode_after(b"").len()
            }
        };

        // The engine keys have the same lengths in every database.
        let database = Database::default();
        let value_key = database.value_key(key);
        let listing_len = self.listing().map(|id| id.len());
        footprint.elements.change(&value_key, None, listing_len);

        // The metadata begins with a byte of flags.
        let time_len = self.expires_at_ms.map_or(0, |_| TIME_BYTES);
        footprint.keys = Usage::of_pair(&value_key, 1 + time_len + content_len);
        if let Some(at) = self.expires_at_ms {
            footprint.expiries = Usage::of_pair(&database.expiry_key(at, key), 0);
        }
        Ok(footprint)
    }

    /// Returns the value if it is a string in the metadata. A number is always stored there.
    pub(crate) fn inline(&self) -> Option<&Bytes> {
        match &self.content {
            Content::Inline(payload) => Some(payload),
            _ => None,
        }
    }

    /// Returns the whole string. Only error messages use `key`.
    #[inline]
    pub(crate) fn into_payload(self, reader: &dyn Reader, key: &[u8]) -> Result<Bytes> {
        match self.content {
            Content::Inline(payload) => Ok(payload),
            Content::Chunks(chunks) => chunks.read(reader, key, 0..chunks.len),
            Content::Collection(_) => Err(not_a_string(key)),
        }
    }

    /// Returns the bytes in `range`, which must lie within the value and not be empty. Only error
    /// messages use `key`.
    pub(crate) fn part(
        &self,
        reader: &dyn Reader,
        key: &[u8],
        range: Range<usize>,
    ) -> Result<Bytes> {
        match &self.content {
            // Copy the part, because a slice would keep the whole value in memory.
            Content::Inline(payload) => Ok(Bytes::copy_from_slice(&payload[range])),
            Content::Chunks(chunks) => chunks.read(reader, key, range),
            Content::Collection(_) => Err(not_a_string(key)),
        }
    }

    /// Returns false if a chunk of the string is lost. Reads only their keys and lengths.
    pub(crate) fn has_all_chunks(&self, reader: &dyn Reader) -> Result<bool> {
        match &self.content {
            Content::Chunks(chunks) => Ok(chunks.violation(reader)?.is_none()),
            _ => Ok(true),
        }
    }

    /// Removes all records of `key`, which has this metadata.
    pub(crate) fn remove(
        &self,
        reader: &dyn Reader,
        database: Database,
        key: &[u8],
        batch: &mut Batch,
    ) -> Result<()> {
        batch.delete(database.value_key(key));
        self.remove_extra_records(reader, database, key, batch)
    }

    pub(crate) fn remove_extra_records(
        &self,
        reader: &dyn Reader,
        database: Database,
        key: &[u8],
        batch: &mut Batch,
    ) -> Result<()> {
        self.unlist(database, key, batch);
        match &self.content {
            Content::Inline(_) => Ok(()),
            Content::Chunks(chunks) => chunks.remove(reader, batch),
            Content::Collection(descriptor) => descriptor
                .large()
                .map_or(Ok(()), |large| large.remove(reader, batch)),
        }
    }

    /// Removes `key` from the columns `expiry` and `large`.
    pub(crate) fn unlist(&self, database: Database, key: &[u8], batch: &mut Batch) {
        if let Some(at) = self.expires_at_ms {
            batch.delete(database.expiry_key(at, key));
        }
        if self.is_large() {
            batch.delete(database.large_key(key));
        }
    }
}
