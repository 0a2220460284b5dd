//! Records of the write column.
//!
//! ```text
//!   kind: u8   flags: u8   [start_ts: 8, if the kind is not a rollback]   [short value: bytes, if flags & 1]
//! ```
//!
//! A record at `commit_ts` says that the transaction of `start_ts` wrote, deleted or only locked
//! the key. A *rollback* record is stored at its transaction's `start_ts` and says that the
//! transaction can't commit the key any more. If another transaction committed at exactly that
//! timestamp, both share one record: the commit with the flag *overlapped rollback* (2).

use bytes::Bytes;

use crate::codec::{Decoder, flag, put_bytes, put_timestamp};
use crate::{Column, Error, Result, Timestamp};

const HAS_SHORT_VALUE: u8 = 1;
const OVERLAPPED_ROLLBACK: u8 = 2;
const PROTECTED: u8 = 4;

/// The kind of a commit or rollback record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// A value was written.
    Put,
    /// The key was deleted.
    Delete,
    /// The key was locked but not changed.
    Lock,
    /// Rollback: the transaction did not and will not commit on this key.
    Rollback,
}

impl WriteKind {
    const fn byte(self) -> u8 {
        match self {
            Self::Put => b'P',
            Self::Delete => b'D',
            Self::Lock => b'L',
            Self::Rollback => b'R',
        }
    }

    fn from_byte(byte: u8) -> Option<Self> {
        let kinds = [Self::Put, Self::Delete, Self::Lock, Self::Rollback];
        kinds.into_iter().find(|kind| kind.byte() == byte)
    }
}

/// A record of the write column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The kind of the record.
    pub kind: WriteKind,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// The value of a put, if it has at most [`crate::SHORT_VALUE_BYTES`] bytes; otherwise `None`.
    pub short_value: Option<Bytes>,
    /// True if another transaction, which started at exactly this record's timestamp, was rolled
    /// back on the key.
    pub overlapped_rollback: bool,
    /// For a rollback record: true if it must stay until garbage collection, because a late
    /// prewrite must find it.
    pub protected: bool,
}

impl Write {
    /// Creates the commit record of a change by the transaction that started at `start_ts`.
    #[must_use]
    pub const fn new(kind: WriteKind, start_ts: Timestamp, short_value: Option<Bytes>) -> Self {
        Self {
            kind,
            start_ts,
            short_value,
            overlapped_rollback: false,
            protected: false,
        }
    }

    /// Creates the rollback record of the transaction that started at `start_ts`. If `protected` is
    /// true, the record stays until garbage collection.
    #[must_use]
    pub fn rollback(start_ts: Timestamp, protected: bool) -> Self {
        Self {
            protected,
            ..Self::new(WriteKind::Rollback, start_ts, None)
        }
    }

    /// Returns true if this is a rollback record, or a commit record that also contains a rollback.
    #[must_use]
    pub fn rolls_back(&self) -> bool {
        self.kind == WriteKind::Rollback || self.overlapped_rollback
    }

    /// Encodes the record for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let value = self.short_value.as_ref();
        let flags = flag(value.is_some(), HAS_SHORT_VALUE)
            | flag(self.overlapped_rollback, OVERLAPPED_ROLLBACK)
            | flag(self.protected, PROTECTED);

        let mut out = Vec::with_capacity(12 + value.map_or(0, Bytes::len));
        out.push(self.kind.byte());
        out.push(flags);
        if self.kind != WriteKind::Rollback {
            put_timestamp(&mut out, self.start_ts);
        }
        if let Some(value) = value {
            put_bytes(&mut out, value);
        }
        out.into()
    }

    /// Decodes the stored commit or rollback record of `key` at `commit_ts`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the bytes are malformed.
    pub fn decode(key: &[u8], commit_ts: Timestamp, bytes: &Bytes) -> Result<Self> {
        Self::decode_fields(commit_ts, Decoder::new(bytes)).ok_or_else(|| Error::Corrupt {
            column: Column::Write,
            key: Bytes::copy_from_slice(key),
            what: "the record has an unknown format",
        })
    }

    fn decode_fields(commit_ts: Timestamp, mut decoder: Decoder<'_>) -> Option<Self> {
        let kind = WriteKind::from_byte(decoder.byte()?)?;
        let flags = decoder.byte()?;
        let allowed = match kind {
            WriteKind::Rollback => PROTECTED,
            WriteKind::Put => HAS_SHORT_VALUE | OVERLAPPED_ROLLBACK,
            WriteKind::Delete | WriteKind::Lock => OVERLAPPED_ROLLBACK,
        };
        if flags & !allowed != 0 {
            return None;
        }

        let write = Self {
            kind,
            start_ts: match kind {
                WriteKind::Rollback => commit_ts,
                _ => decoder.timestamp()?,
            },
            short_value: decoder.optional(flags & HAS_SHORT_VALUE != 0, Decoder::bytes)?,
            overlapped_rollback: flags & OVERLAPPED_ROLLBACK != 0,
            protected: flags & PROTECTED != 0,
        };
        decoder.finish(write)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const AT: Timestamp = Timestamp(70);

    fn writes() -> impl Strategy<Value = Write> {
        let value = || proptest::option::of(vec(any::<u8>(), 0..256).prop_map(Bytes::from));
        let done = (0..3, any::<u64>(), value(), any::<bool>()).prop_map(
            |(kind, start, value, overlapped_rollback)| {
                let kind = [WriteKind::Put, WriteKind::Delete, WriteKind::Lock][kind as usize];
                let value = value.filter(|_| kind == WriteKind::Put);
                Write {
                    overlapped_rollback,
                    ..Write::new(kind, Timestamp(start), value)
                }
            },
        );
        prop_oneof![
            done,
            any::<bool>().prop_map(|protected| Write::rollback(AT, protected))
        ]
    }

    proptest! {
        #[test]
        fn write_records_survive_encoding_and_decoding(write in writes()) {
            prop_assert_eq!(Write::decode(b"k", AT, &write.encode()).unwrap(), write);
        }

        #[test]
        fn a_write_record_with_missing_or_extra_bytes_is_refused(write in writes(), cut in any::<prop::sample::Index>()) {
            let whole = write.encode();
            let part = whole.slice(..cut.index(whole.len()));
            prop_assert!(Write::decode(b"k", AT, &part).is_err());
            let longer = Bytes::from([&whole[..], &[0]].concat());
            prop_assert!(Write::decode(b"k", AT, &longer).is_err());
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..20)) {
            let bytes = Bytes::from(bytes);
            if let Ok(write) = Write::decode(b"k", AT, &bytes) {
                prop_assert_eq!(Write::decode(b"k", AT, &write.encode()).unwrap(), write);
            }
        }
    }

    #[test]
    fn a_rollback_record_takes_two_bytes() {
        let rollback = Write::rollback(AT, true);
        assert_eq!(&rollback.encode()[..], [b'R', PROTECTED]);
        assert!(rollback.rolls_back());
    }
}
