//! A page: consecutive elements of a list or a stream, stored as one record.
//!
//! ```text
//!   page              element element ...
//!   element           length + 1 as LEB128, content, CRC-32 of both
//!   damaged element   0, CRC-32 of this byte
//! ```
//!
//! The engine checks each record as a whole, so ordinary reads ignore these checksums. They are for
//! [`Page::salvage`]: one damaged element must not take its neighbours with it.

use bytes::Bytes;
use memchr::memmem;

use super::End;
use crate::keyspace::{put_number, split_number};

/// Maximum size of a page with more than one element, in bytes. A change rewrites its whole page.
pub(super) const PAGE_BYTES: usize = 2 << 10;
const CHECKSUM_BYTES: usize = size_of::<u32>();

/// The content of an element; `None` if it is damaged.
pub(super) type Element<'a> = Option<&'a [u8]>;

/// A sequence of encoded elements.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) encoded: Bytes,
    /// Number of elements.
    pub(super) len: u64,
}

impl Page {
    /// Encodes `elements`.
    pub(super) fn new<'a>(elements: impl IntoIterator<Item = Element<'a>>) -> Self {
        let mut encoded = Vec::new();
        let mut len = 0;

        for element in elements {
            let start = encoded.len();
            let content = element.unwrap_or_default();
            encoded.reserve(content.len() + 2 * CHECKSUM_BYTES);
            let length_code = element.map_or(0, |bytes| bytes.len() as u64 + 1);
            put_number(length_code, &mut encoded);
            encoded.extend_from_slice(content);

            let checksum = crc32fast::hash(&encoded[start..]);
            encoded.extend(checksum.to_le_bytes());
            len += 1;
        }

        let encoded = encoded.into();
        Self { encoded, len }
    }

    /// Encodes one element.
    pub(super) fn single(content: &[u8]) -> Self {
        Self::new([Some(content)])
    }

    /// Returns the page in an intact record whose number of elements is not known.
    pub(super) fn count(encoded: Bytes) -> Self {
        let len = encodings(&encoded).count() as u64;
        Self { encoded, len }
    }

    /// Returns the `len` elements of a damaged record. Keeps the intact elements at its start and
    /// at its end, and marks those between them as damaged.
    pub(super) fn salvage(record: &[u8], len: u64) -> Self {
        let len = len as usize;
        if len == 1 {
            // A single element can be large, so skip the search below. It can still be intact, if
            // the damage is in the engine's checksum.
            return Self::new([intact_elements(record).next().and_then(content)]);
        }

        let first: Vec<_> = intact_elements(record).take(len).collect();
        let rest = &record[first.iter().map(|element| element.len()).sum()..];

        // A damaged length hides where the next element begins, so try each offset.
        let fills_the_rest = |offset: usize| {
            let last: Vec<_> = intact_elements(&rest[offset..]).collect();
            let bytes: usize = last.iter().map(|element| element.len()).sum();
            (offset + bytes == rest.len() && first.len() + last.len() < len).then_some(last)
        };
        let last = (0..rest.len()).find_map(fills_the_rest).unwrap_or_default();

        let damaged = std::iter::repeat_n(None, len - first.len() - last.len());
        let first = first.into_iter().map(content);
        let last = last.into_iter().map(content);
        Self::new(first.chain(damaged).chain(last))
    }

    /// Returns the elements of all `parts`, in this order.
    pub(super) fn join(parts: &[&Self]) -> Self {
        let encoded = Vec::from_iter(parts.iter().map(|part| &part.encoded[..]));
        Self {
            encoded: encoded.concat().into(),
            len: parts.iter().map(|part| part.len).sum(),
        }
    }

    /// Returns this page with `outer` added at `end`.
    pub(super) fn extended(&self, end: End, outer: &Self) -> Self {
        match end {
            _ if self.len == 0 => outer.clone(),
            End::Left => Self::join(&[outer, self]),
            End::Right => Self::join(&[self, outer]),
        }
    }

    /// Returns the size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Returns the elements from left to right.
    pub(super) fn elements(&self) -> impl Iterator<Item = Element<'_>> {
        encodings(&self.encoded).map(content)
    }

    /// Returns the indexes of the elements whose encoding equals the needle of `finder`.
    pub(super) fn find(&self, finder: &memmem::Finder<'_>) -> Vec<u64> {
        let mut indexes = Vec::new();
        let mut elements = (0..).zip(encodings(&self.encoded));
        let mut offset = 0;

        // A search for the bytes is much faster than a comparison of each element. A match counts
        // only if an element begins there.
        while let Some(distance) = finder.find(&self.encoded[offset..]) {
            let start = offset + distance;
            while offset <= start {
                let Some((index, element)) = elements.next() else {
                    return indexes;
                };
                if offset == start {
                    indexes.push(index);
                }
                offset += element.len();
            }
        }
        indexes
    }

    /// Returns this page without the elements at `indexes`, which must be in order.
    pub(super) fn without(&self, indexes: &[u64]) -> Self {
        let mut encoded = Vec::with_capacity(self.bytes());
        let mut rest = &self.encoded[..];
        let mut passed = 0;
        for &index in indexes {
            let (kept, from_removed) = rest.split_at(bytes_of_first(rest, index - passed));
            encoded.extend_from_slice(kept);
            rest = &from_removed[bytes_of_first(from_removed, 1)..];
            passed = index + 1;
        }
        encoded.extend_from_slice(rest);

        Self {
            encoded: encoded.into(),
            len: self.len - indexes.len() as u64,
        }
    }

    /// Returns the first `count` elements, and the others.
    pub(super) fn split_at(&self, count: u64) -> (Self, Self) {
        let offset = if count == self.len {
            self.bytes()
        } else {
            bytes_of_first(&self.encoded, count)
        };

        let left = Self {
            encoded: self.encoded.slice(..offset),
            len: count,
        };
        let right = Self {
            encoded: self.encoded.slice(offset..),
            len: self.len - count,
        };
        (left, right)
    }

    /// Removes `count` elements at `end`, and returns them.
    pub(super) fn take(&mut self, end: End, count: u64) -> Self {
        let taken;
        match end {
            End::Left => (taken, *self) = self.split_at(count),
            End::Right => (*self, taken) = self.split_at(self.len - count),
        }
        taken
    }

    /// Returns how many elements at `end` fit into `max_bytes`.
    pub(super) fn count_fitting(&self, end: End, max_bytes: usize) -> u64 {
        if self.bytes() <= max_bytes {
            return self.len;
        }

        // Elements can only be decoded from the left. So for the right end, an element fits if the
        // bytes from its start to the end of the page do.
        let mut count = 0;
        let mut offset = 0;

        for element in encodings(&self.encoded) {
            let fits = match end {
                End::Left => offset + element.len() <= max_bytes,
                End::Right => self.bytes() - offset <= max_bytes,
            };
            if !fits && end == End::Left {
                break;
            }
            count += u64::from(fits);
            offset += element.len();
        }
        count
    }

    /// Divides the elements into pages of at most [`PAGE_BYTES`], or with a single element.
    pub(super) fn into_chunks(mut self) -> Vec<Self> {
        let mut chunks = Vec::new();
        while self.len > 0 {
            let count = self.count_fitting(End::Left, PAGE_BYTES).max(1);
            chunks.push(self.take(End::Left, count));
        }
        chunks
    }
}

/// Returns the elements at the start of `bytes`, each with its length and its checksum.
#[inline]
fn encodings(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (number, rest) = split_number(bytes)?;
        let content_bytes = u32::try_from(number.saturating_sub(1)).ok()? as usize;
        let length_bytes = bytes.len() - rest.len();
        bytes.split_off(..length_bytes + content_bytes + CHECKSUM_BYTES)
    })
}

/// Returns the size of the first `count` elements in `bytes`.
fn bytes_of_first(bytes: &[u8], count: u64) -> usize {
    encodings(bytes).take(count as usize).map(<[u8]>::len).sum()
}

/// Works like [`encodings`], but stops at the first wrong checksum.
fn intact_elements(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    encodings(bytes).take_while(|element| {
        let (checked, checksum) = element.split_at(element.len() - CHECKSUM_BYTES);
        checksum == crc32fast::hash(checked).to_le_bytes()
    })
}

#[inline]
fn content(element: &[u8]) -> Element<'_> {
    let (number, rest) = split_number(element)?;
    (number > 0).then(|| &rest[..rest.len() - CHECKSUM_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_ignores_an_encoding_inside_an_element() {
        let wanted = Page::single(b"a").encoded;
        let page = Page::new([&wanted[..], b"a", b"a", &wanted].map(Some));
        assert_eq!(page.find(&memmem::Finder::new(&wanted)), [1, 2]);
    }

    #[test]
    fn one_flipped_bit_damages_only_its_element() {
        let long = [7; 200];
        let elements = [
            Some(&b"first"[..]),
            Some(b""),
            None,
            Some(&long),
            Some(b"last"),
        ];
        let page = Page::new(elements);
        let owners = encodings(&page.encoded).enumerate();
        let owners = owners.flat_map(|(index, element)| vec![index; element.len()]);

        for (offset, owner) in owners.enumerate() {
            for bit in 0..8 {
                let mut record = page.encoded.to_vec();
                record[offset] ^= 1 << bit;

                let mut expected = elements;
                expected[owner] = None;
                assert_eq!(Page::salvage(&record, page.len), Page::new(expected));
            }
        }
    }

    #[test]
    fn zeroed_record_has_only_damaged_elements() {
        assert_eq!(Page::salvage(&[0; 100], 3), Page::new([None; 3]));
    }
}
