//! The stored form of a collection: a hash, a list, a set, a sorted set or a stream.
//!
//! A collection is an ordered map of *records*. Only its type knows what they mean, so copying,
//! removing and measuring work in the same way for all types. A small hash, set or sorted set needs
//! no records: its fields are [packed](super::packed).
//!
//! ```text
//!   kind: u8, length, header, 0, (record key, record value) ...        small
//!   kind: u8, length, header, 1, id, records, bytes, revision          large
//!   kind: u8, length, header, 2, (name, value) ...                     packed
//! ```
//!
//! Numbers are unsigned LEB128, and a byte string begins with its length.

use bytes::{Buf, Bytes};
use sha2::{Digest, Sha256};
use storage::{Batch, Direction, KeyRange, Reader, Usage};

use super::{Column, Database, Header, Packed};
use crate::Result;

/// Number of bytes of an engine key before the key of a record: the column and the id.
pub(crate) const RECORD_PREFIX_BYTES: usize = 1 + size_of::<u64>();

/// The tags after the header, one for each variant of [`Records`].
const PACKED: u64 = 2;
const INLINE: u64 = 3;
const LARGE: u64 = 4;

/// Maximum length of a `u64` in LEB128, which has seven bits in each byte.
const MAX_NUMBER_BYTES: usize = 10;

/// The type of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Hash = 1,
    List,
    Set,
    SortedSet,
    Stream,
}

impl Kind {
    const ALL: [Self; 5] = [
        Self::Hash,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Stream,
    ];

    fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|&kind| kind as u8 == number)
    }

    /// Returns true if a small collection of this type is [`Packed`].
    pub(crate) fn can_be_packed(self) -> bool {
        matches!(self, Self::Hash | Self::Set | Self::SortedSet)
    }

    /// Returns the name that TYPE reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
        }
    }
}

/// The part of a collection that is stored in its metadata.
#[derive(Debug, Clone)]
pub(crate) struct Descriptor {
    pub(crate) kind: Kind,
    /// Number of elements. An element can have several records.
    pub(crate) len: u64,
    pub(crate) header: Header,
    pub(crate) records: Records,
}

/// The records of a collection, or their location.
#[derive(Debug, Clone)]
pub(crate) enum Records {
    Inline(InlineRecords),
    Large(Large),
    Packed(Packed),
}

/// The keys and values of a small collection, in the order of the keys. They stay encoded, because
/// commands such as DEL and EXPIRE never look at them.
#[derive(Debug, Clone, Default)]
pub(crate) struct InlineRecords {
    encoded: Bytes,
}

/// The location and size of the records of a large collection. There is at least one record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Large {
    pub(super) database: Database,
    pub(super) id: u64,
    /// Number and size of the records, with their whole engine keys.
    pub(crate) usage: Usage,
    /// Counts the changes, so that each one gives the metadata a new value.
    pub(crate) revision: u64,
}

impl Descriptor {
    /// Describes the stored records with this `id`, if there are any. The length and the header are
    /// not filled in.
    pub(super) fn measure(
        reader: &dyn Reader,
        database: Database,
        id: u64,
    ) -> Result<Option<Self>> {
        let mut large = Large {
            database,
            id,
            usage: Usage::default(),
            revision: 0,
        };
        for key in reader.scan_keys(&large.range(), Direction::Forward) {
            let key = key?;
            large.usage.change(&key, None, reader.value_len(&key)?);
        }

        // `Large::allocate` puts the kind into the last byte of the id.
        let kind = Kind::from_number(id as u8).filter(|_| large.usage.keys > 0);
        Ok(kind.map(|kind| Self {
            kind,
            len: 0,
            header: Header::default(),
            records: Records::Large(large),
        }))
    }

    /// Returns `None` if `bytes` are malformed, and an error if an earlier version has written
    /// them.
    pub(super) fn decode(database: Database, mut bytes: Bytes) -> Option<Result<Self>> {
        let input = &mut bytes;
        let kind = Kind::from_number(input.try_get_u8().ok()?)?;
        let len = take_number(input)?;
        let header = Header::decode(kind, input)?;

        let records = match take_number(input)? {
            INLINE => Records::Inline(InlineRecords::decode(bytes)?),
            PACKED => Records::Packed(Packed { encoded: bytes }),
            LARGE => Records::Large(Large {
                database,
                id: take_number(input)?,
                usage: Usage {
                    keys: take_number(input)?,
                    bytes: take_number(input)?,
                    ..Usage::default()
                },
                revision: take_number(input)?,
            }),
            // These tags belong to an earlier format, whose records have other keys.
            ..PACKED => return Some(Err(crate::Error::UnknownFormat)),
            _ => return None,
        };
        Some(Ok(Self {
            kind,
            len,
            header,
            records,
        }))
    }

    /// Returns the encoding after the bytes `start`.
    pub(super) fn encode_after(&self, start: &[u8]) -> Vec<u8> {
        const USUAL_FIELD_BYTES: usize = 128;
        let content_len = match &self.records {
            Records::Inline(InlineRecords { encoded }) | Records::Packed(Packed { encoded }) => {
                encoded.len()
            }
            Records::Large(_) => 0,
        };

        let mut out = Vec::with_capacity(USUAL_FIELD_BYTES + content_len);
        out.extend_from_slice(start);
        out.push(self.kind as u8);
        put_number(self.len, &mut out);
        self.header.encode(self.kind, &mut out);

        match &self.records {
            Records::Inline(records) => {
                put_number(INLINE, &mut out);
                out.extend_from_slice(&records.encoded);
            }
            Records::Packed(packed) => {
                put_number(PACKED, &mut out);
                out.extend_from_slice(&packed.encoded);
            }
            Records::Large(large) => {
                let Usage { keys, bytes, .. } = large.usage;
                for number in [LARGE, large.id, keys, bytes, large.revision] {
                    put_number(number, &mut out);
                }
            }
        }
        out
    }

    pub(crate) fn large(&self) -> Option<&Large> {
        match &self.records {
            Records::Inline(_) | Records::Packed(_) => None,
            Records::Large(large) => Some(large),
        }
    }
}

impl InlineRecords {
    /// Encodes `records`, which must be in the order of their keys.
    pub(crate) fn new<'a>(records: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Self {
        let mut encoded = Vec::with_capacity(1 << 10);
        for (key, value) in records {
            put_bytes(key, &mut encoded);
            put_bytes(value, &mut encoded);
        }

        let encoded = encoded.into();
        Self { encoded }
    }

    /// Returns the keys and values.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let mut rest = self.encoded.clone();
        std::iter::from_fn(move || Some((take_bytes(&mut rest)?, take_bytes(&mut rest)?)))
    }

    /// Returns `None` unless `encoded` consists of whole records.
    fn decode(encoded: Bytes) -> Option<Self> {
        let mut rest = &encoded[..];
        while !rest.is_empty() {
            let (_, after_key) = split_bytes(rest)?;
            (_, rest) = split_bytes(after_key)?;
        }
        Some(Self { encoded })
    }
}

impl Large {
    /// Chooses an unused id for the collection `key`. Ids are derived from the key and from `salt`,
    /// because a shared counter would make the transactions of all servers on TiKV conflict.
    /// The last byte is `kind`, so that a repair can use the records without their metadata.
    pub(crate) fn allocate(
        reader: &dyn Reader,
        database: Database,
        key: &[u8],
        kind: Kind,
        salt: u64,
    ) -> Result<Self> {
        let mut large = Self {
            database,
            id: salt,
            usage: Usage::default(),
            revision: 0,
        };
        loop {
            let digest = Sha256::new()
                .chain_update(large.id.to_be_bytes())
                .chain_update(key);
            large.id = (&digest.finalize()[..]).get_u64() << 8 | kind as u64;

            let mut records = reader.scan_keys(&large.range(), Direction::Forward);
            if records.next().transpose()?.is_none() {
                return Ok(large);
            }
        }
    }

    /// Returns the engine key of the record `key`.
    pub(crate) fn engine_key(&self, key: &[u8]) -> Bytes {
        let mut engine_key = Vec::with_capacity(RECORD_PREFIX_BYTES + key.len());
        engine_key.extend_from_slice(&self.prefix());
        engine_key.extend_from_slice(key);
        engine_key.into()
    }

    /// Passes the engine key of the record `key` to `read`. A short one needs no allocation.
    #[inline]
    pub(crate) fn with_engine_key<T>(&self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> T {
        let mut buffer = [0; 64];
        let Some(engine_key) = buffer.get_mut(..RECORD_PREFIX_BYTES + key.len()) else {
            return read(&self.engine_key(key));
        };

        engine_key[..RECORD_PREFIX_BYTES].copy_from_slice(&self.prefix());
        engine_key[RECORD_PREFIX_BYTES..].copy_from_slice(key);
        read(engine_key)
    }

    /// Returns the common start of the engine keys of all records.
    #[inline]
    pub(crate) fn prefix(&self) -> [u8; RECORD_PREFIX_BYTES] {
        let mut prefix = [self.database.column(Column::Records); RECORD_PREFIX_BYTES];
        prefix[1..].copy_from_slice(&self.id.to_be_bytes());
        prefix
    }

    /// Returns the engine keys of all records.
    pub(crate) fn range(&self) -> KeyRange {
        KeyRange::prefix(&self.prefix())
    }

    /// Copies all records to `target`, which has none. Fails if they take more than `max_bytes`.
    pub(crate) fn copy(
        &self,
        reader: &dyn Reader,
        target: Self,
        max_bytes: usize,
        batch: &mut Batch,
    ) -> Result<Self> {
        if self.usage.bytes > max_bytes as u64 {
            return Err(crate::Error::OverBudget(format!(
                "the copy would write more than {max_bytes} bytes; nothing was done"
            )));
        }

        batch.reserve(self.usage.keys as usize);
        for record in reader.scan(&self.range(), Direction::Forward) {
            let (key, value) = record?;
            batch.put(target.engine_key(&key[RECORD_PREFIX_BYTES..]), value);
        }
        Ok(Self {
            usage: self.usage,
            ..target
        })
    }
}

/// Appends `number` as unsigned LEB128.
#[inline]
pub(crate) fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Takes a result of [`put_number`] from the start of `input`.
#[inline]
pub(crate) fn take_number(input: &mut Bytes) -> Option<u64> {
    let (number, rest) = split_number(input)?;
    input.advance(input.len() - rest.len());
    Some(number)
}

/// Returns the result of [`put_number`] at the start of `input`, and the rest.
#[inline]
pub(crate) fn split_number(input: &[u8]) -> Option<(u64, &[u8])> {
    // Most numbers are the lengths of short strings, or small counts.
    match input {
        [number @ ..0x80, rest @ ..] => return Some((u64::from(*number), rest)),
        [low, high @ ..0x80, rest @ ..] => {
            return Some((u64::from(low & 0x7f) | u64::from(*high) << 7, rest));
        }
        _ => {}
    }

    let mut number = 0;
    for (index, &byte) in input.iter().take(MAX_NUMBER_BYTES).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Some((number, &input[index + 1..]));
        }
    }
    None
}

/// Appends the length of `bytes`, and `bytes`.
#[inline]
pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Takes a result of [`put_bytes`] from the start of `input`.
fn take_bytes(input: &mut Bytes) -> Option<Bytes> {
    let len = usize::try_from(take_number(input)?).ok()?;
    (len <= input.len()).then(|| input.split_to(len))
}

/// Returns the result of [`put_bytes`] at the start of `input`, and the rest.
#[inline]
pub(crate) fn split_bytes(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = split_number(input)?;
    rest.split_at_checked(usize::try_from(len).ok()?)
}
