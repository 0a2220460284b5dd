//! Small hashes, sets and sorted sets: all names and values in one byte string.
//!
//! ```text
//!   length, name, length, value, length, name, length, value ...
//! ```
//!
//! Commands search these bytes and splice them, without decoding the other fields. The fields of a
//! sorted set are in the order of their scores, and all others in the order of their names.

use std::ops::Range;

use bytes::Bytes;

use super::{put_bytes, split_bytes};

/// Maximum size of packed fields, in bytes. Each change writes and replicates all of them. In
/// return, they need no memory in the engine's index, and are created and deleted as a whole.
const MAX_BYTES: usize = 2 << 10;

/// The encoded fields of a small collection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Packed {
    pub(super) encoded: Bytes,
}

/// One field of a [`Packed`].
#[derive(Debug, Clone)]
pub(crate) struct PackedField<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) value: &'a [u8],
    /// The offsets of the whole field in the encoding.
    pub(crate) span: Range<usize>,
}

impl Packed {
    /// Maximum number of fields: each has two lengths.
    pub(crate) const MAX_FIELDS: usize = MAX_BYTES / 2;

    /// Encodes names with their values. Returns `None` if they are too large.
    pub(crate) fn new(fields: &[(&[u8], &[u8])]) -> Option<Self> {
        let mut encoded = Vec::with_capacity(MAX_BYTES);
        for (name, value) in fields {
            if encoded.len() + max_field_bytes(name, value) > MAX_BYTES {
                return None;
            }
            put_bytes(name, &mut encoded);
            put_bytes(value, &mut encoded);
        }

        let encoded = encoded.into();
        Some(Self { encoded })
    }

    /// Returns the fields in their order.
    #[inline]
    pub(crate) fn fields(&self) -> impl Iterator<Item = PackedField<'_>> {
        let mut rest = &self.encoded[..];
        std::iter::from_fn(move || {
            let start = self.encoded.len() - rest.len();
            let (name, after_name) = split_bytes(rest)?;
            let (value, after_value) = split_bytes(after_name)?;
            rest = after_value;

            let span = start..self.encoded.len() - rest.len();
            Some(PackedField { name, value, span })
        })
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<PackedField<'_>> {
        // Similar names mostly differ at their ends, which saves the call of `memcmp`.
        self.fields()
            .find(|field| field.name.last() == name.last() && field.name == name)
    }

    /// Returns `part`, a name or a value of these fields, without copying it.
    pub(crate) fn share(&self, part: &[u8]) -> Bytes {
        self.encoded.slice_ref(part)
    }

    /// Returns the empty span after the last field.
    pub(crate) fn end(&self) -> Range<usize> {
        self.encoded.len()..self.encoded.len()
    }

    /// Returns these fields with a new one in the place of `span`, which may be empty. Returns
    /// `None` if the result would be too large.
    pub(crate) fn with(&self, span: Range<usize>, name: &[u8], value: &[u8]) -> Option<Self> {
        let max_len = self.encoded.len() - span.len() + max_field_bytes(name, value);
        if max_len > MAX_BYTES {
            return None;
        }

        let mut encoded = Vec::with_capacity(max_len);
        encoded.extend_from_slice(&self.encoded[..span.start]);
        put_bytes(name, &mut encoded);
        put_bytes(value, &mut encoded);
        encoded.extend_from_slice(&self.encoded[span.end..]);

        let encoded = encoded.into();
        Some(Self { encoded })
    }

    /// Returns these fields without those in `span`.
    pub(crate) fn without(&self, span: Range<usize>) -> Self {
        let kept = [&self.encoded[..span.start], &self.encoded[span.end..]];
        let encoded = kept.concat().into();
        Self { encoded }
    }
}

fn max_field_bytes(name: &[u8], value: &[u8]) -> usize {
    // Each of the two lengths takes at most two bytes.
    name.len() + value.len() + 4
}
