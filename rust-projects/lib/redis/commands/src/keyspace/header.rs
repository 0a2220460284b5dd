//! The fields that the types of collections keep in the metadata of their key.

use std::fmt;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::{Kind, put_number, take_number};

/// The fields of a collection besides its length. Only those of its type are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Header {
    /// The next free id for a node in a sorted set's tree of ranks; 0 if it has no tree.
    pub(crate) next_rank_node: u64,
    /// The outermost pages of a list or a stream.
    pub(crate) pages: OuterPages,
    /// The id of a stream's first entry, or `0-0` if there is none.
    pub(crate) first_id: Id,
    /// The id that a stream's next entry must exceed.
    pub(crate) last_id: Id,
    /// The number of entries that were ever added to a stream.
    pub(crate) entries_added: u64,
}

/// The pages that a command can reach without a scan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct OuterPages {
    pub(crate) head: Option<PageId>,
    pub(crate) first_inner: Option<PageId>,
    pub(crate) last_inner: Option<PageId>,
    pub(crate) tail: Option<PageId>,
}

/// The place and the size of a page of a list or a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PageId {
    pub(crate) place: PagePlace,
    /// Number of elements; at least 1.
    pub(crate) len: u64,
    /// Length of the page's record in bytes.
    pub(crate) bytes: usize,
}

/// The place of a page among the others. Places compare in the order of their elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PagePlace {
    Head,
    /// An inner page, and its position.
    Inner(u128),
    Tail,
}

impl Header {
    pub(super) fn encode(&self, kind: Kind, out: &mut Vec<u8>) {
        match kind {
            Kind::Hash | Kind::Set => {}
            Kind::SortedSet => put_number(self.next_rank_node, out),
            Kind::List => self.pages.encode(out),
            Kind::Stream => {
                self.pages.encode(out);
                put_wide_number(self.first_id.0, out);
                put_wide_number(self.last_id.0, out);
                put_number(self.entries_added, out);
            }
        }
    }

    /// Takes a result of [`Header::encode`] from the start of `input`.
    pub(super) fn decode(kind: Kind, input: &mut Bytes) -> Option<Self> {
        let mut header = Self::default();
        match kind {
            Kind::Hash | Kind::Set => {}
            Kind::SortedSet => header.next_rank_node = take_number(input)?,
            Kind::List => header.pages = OuterPages::decode(input)?,
            Kind::Stream => {
                header.pages = OuterPages::decode(input)?;
                header.first_id = Id(take_wide_number(input)?);
                header.last_id = Id(take_wide_number(input)?);
                header.entries_added = take_number(input)?;
            }
        }
        Some(header)
    }
}

impl OuterPages {
    /// Appends for each page its number of elements, its size, and its position if it has one. A
    /// missing page is a single 0.
    fn encode(&self, out: &mut Vec<u8>) {
        for page in [self.head, self.first_inner, self.last_inner, self.tail] {
            let Some(page) = page else {
                out.push(0);
                continue;
            };

            put_number(page.len, out);
            put_number(page.bytes as u64, out);
            if let PagePlace::Inner(position) = page.place {
                put_wide_number(position, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Option<Self> {
        // Without a `place`, the page's position follows its size.
        let mut take_page = |place: Option<PagePlace>| {
            let len = take_number(input)?;
            if len == 0 {
                return Some(None);
            }

            let bytes = take_number(input)?.try_into().ok()?;
            let place = place.or_else(|| take_wide_number(input).map(PagePlace::Inner))?;
            Some(Some(PageId { place, len, bytes }))
        };

        Some(Self {
            head: take_page(Some(PagePlace::Head))?,
            first_inner: take_page(None)?,
            last_inner: take_page(None)?,
            tail: take_page(Some(PagePlace::Tail))?,
        })
    }
}

fn put_wide_number(number: u128, out: &mut Vec<u8>) {
    put_number((number >> 64) as u64, out);
    put_number(number as u64, out);
}

fn take_wide_number(input: &mut Bytes) -> Option<u128> {
    let high = take_number(input)?;
    let low = take_number(input)?;
    Some(u128::from(high) << 64 | u128::from(low))
}

/// The id of an entry of a stream: a Unix time in milliseconds, and a sequence number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub(crate) u128);

impl Id {
    /// `0-0`, which no entry has.
    pub(crate) const MIN: Self = Self(0);
    pub(crate) const MAX: Self = Self(u128::MAX);
    pub(crate) const ALL: RangeInclusive<Self> = Self::MIN..=Self::MAX;
    pub(crate) const NONE: RangeInclusive<Self> = Self::MAX..=Self::MIN;

    pub(crate) fn new(ms: u64, seq: u64) -> Self {
        Self(u128::from(ms) << 64 | u128::from(seq))
    }

    pub(crate) fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub(crate) fn seq(self) -> u64 {
        self.0 as u64
    }

    pub(crate) fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    pub(crate) fn previous(self) -> Option<Self> {
        self.0.checked_sub(1).map(Self)
    }

    /// Returns all greater ids.
    pub(crate) fn above(self) -> RangeInclusive<Self> {
        self.next().map_or(Self::NONE, |next| next..=Self::MAX)
    }

    /// Returns `prefix` followed by this id.
    pub(crate) fn key(self, prefix: &[u8]) -> Bytes {
        [prefix, &self.0.to_be_bytes()].concat().into()
    }
}

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms(), self.seq())
    }
}
