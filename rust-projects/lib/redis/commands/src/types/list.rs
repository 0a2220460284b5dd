//! Lists: elements in [pages](super::pages), found by their index or by their content.

use std::ops::Range;

use bytes::Bytes;
use memchr::memmem;
use storage::Direction;

use super::page::{PAGE_BYTES, Page};
use super::{Collection, Stored, pages};
use crate::keyspace::{Fault, PageId, PagePlace};
use crate::{Error, Result};

/// An end of a list or a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Left,
    Right,
}

impl End {
    /// Returns the end at which a scan in `direction` begins.
    pub(crate) fn start_of(direction: Direction) -> Self {
        match direction {
            Direction::Forward => Self::Left,
            Direction::Reverse => Self::Right,
        }
    }

    /// Returns the direction of a scan that begins at this end.
    pub(crate) fn inwards(self) -> Direction {
        match self {
            Self::Left => Direction::Forward,
            Self::Right => Direction::Reverse,
        }
    }

    pub(crate) fn opposite(self) -> Self {
        match self {
            Self::Left => Self::Right,
            Self::Right => Self::Left,
        }
    }

    /// Orders `items`, which go from left to right, so that they begin at this end.
    pub(crate) fn order<T>(self, mut items: Vec<T>) -> Vec<T> {
        if self == Self::Right {
            items.reverse();
        }
        items
    }
}

/// A list. A damaged element keeps its index, equals no other element, and cannot be read.
pub(crate) struct List<'a> {
    pub(crate) collection: Collection<'a>,
}

/// A page, and the index of its first element in the list.
type IndexedPage = (PageId, u64);

/// A page that contains a wanted element.
struct Match {
    id: PageId,
    page: Page,
    /// The index of the page's first element in the list.
    start: u64,
    /// The indexes of the wanted element within the page, in the order of the search.
    offsets: Vec<u64>,
}

impl<'a> List<'a> {
    pub(crate) fn new(collection: Collection<'a>) -> Self {
        Self { collection }
    }

    pub(crate) fn len(&self) -> u64 {
        self.collection.len
    }

    /// Returns the element at `index`, which must be below the length.
    pub(crate) fn get(&self, index: u64) -> Result<Bytes> {
        let (id, offset) = pages::locate(&self.collection, index)?;
        let page = pages::read(&self.collection, id)?;

        let element = page.elements().nth(offset as usize).flatten();
        self.element_slice(&page, element, index)
    }

    /// Returns the elements at `indexes`, which must lie within the list.
    pub(crate) fn range(&self, indexes: Range<u64>, direction: Direction) -> Stored<'_, Bytes> {
        let end = End::start_of(direction);
        let pages = match self.pages_of(indexes.clone(), end) {
            Ok(pages) => pages::read_all(&self.collection, pages),
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };

        Box::new(pages.flat_map(move |page| {
            let (page, start) = match page {
                Ok(page) => page,
                Err(error) => return vec![Err(error)],
            };

            let mut wanted = Vec::with_capacity(page.len as usize);
            for (index, element) in (start..indexes.end).zip(page.elements()) {
                if index >= indexes.start {
                    wanted.push(self.element_slice(&page, element, index));
                }
            }
            end.order(wanted)
        }))
    }

    /// Returns the indexes at which `wanted` occurs among the `max_len` elements at one end.
    pub(crate) fn find<'b>(
        &'b self,
        wanted: &'b [u8],
        end: End,
        max_len: u64,
    ) -> Result<Stored<'b, u64>> {
        let count = max_len.min(self.len());
        let matches = self.matches(wanted, self.outermost(end, count), end)?;

        Ok(Box::new(matches.flat_map(|found| match found {
            Ok(Match { start, offsets, .. }) => {
                Vec::from_iter(offsets.into_iter().map(|offset| Ok(start + offset)))
            }
            Err(error) => vec![Err(error)],
        })))
    }

    /// Adds `elements` at `end`, one after another.
    pub(crate) fn push(&mut self, end: End, elements: &[Bytes]) -> Result<()> {
        let elements = elements.iter().map(|element| Some(&element[..]));
        let page = match end {
            End::Left => Page::new(elements.rev()),
            End::Right => Page::new(elements),
        };
        pages::push(&mut self.collection, end, &page)
    }

    /// Removes up to `count` elements. Returns them, the outermost first.
    pub(crate) fn pop(&mut self, end: End, count: u64) -> Result<Vec<Bytes>> {
        let count = count.min(self.len());
        let indexes = self.outermost(end, count);
        let elements = match count {
            1 => vec![self.get(indexes.start)?],
            _ => Result::from_iter(self.range(indexes, end.inwards()))?,
        };

        pages::discard(&mut self.collection, end, count)?;
        Ok(elements)
    }

    /// Replaces the element at `index`, which must be below the length.
    pub(crate) fn set(&mut self, index: u64, element: &[u8]) -> Result<()> {
        let (id, offset) = pages::locate(&self.collection, index)?;
        let mut new = Page::single(element);

        // A single element can be large, so it is not read.
        if id.len > 1 {
            let (before, mut after) = pages::read(&self.collection, id)?.split_at(offset);
            after.take(End::Left, 1);
            new = Page::join(&[&before, &new, &after]);
        }
        pages::rewrite(&mut self.collection, id, new)
    }

    /// Inserts `element` so that it gets `index`, which must not exceed the length.
    pub(crate) fn insert(&mut self, index: u64, element: &[u8]) -> Result<()> {
        let new = Page::single(element);
        if index == 0 {
            return pages::push(&mut self.collection, End::Left, &new);
        }

        let (id, offset) = pages::locate(&self.collection, index - 1)?;
        // If a single element cannot share its page with the new one, do not read it: it can be
        // large.
        if let PagePlace::Inner(position) = id.place
            && id.len == 1
            && id.bytes + new.bytes() > PAGE_BYTES
        {
            return pages::insert_after(&mut self.collection, position, vec![new]);
        }

        let (before, after) = pages::read(&self.collection, id)?.split_at(offset + 1);
        let page = Page::join(&[&before, &new, &after]);
        pages::rewrite(&mut self.collection, id, page)
    }

    /// Removes the first `limit` occurrences of `wanted` from `end` on. Returns their number.
    pub(crate) fn remove(&mut self, wanted: &[u8], end: End, limit: usize) -> Result<usize> {
        let mut removed = 0;
        let mut changed = Vec::new();
        for found in self.matches(wanted, 0..self.len(), end)? {
            let mut found = found?;
            found.offsets.truncate(limit - removed);
            found.offsets.sort_unstable();
            removed += found.offsets.len();

            changed.push((found.id, found.page.without(&found.offsets)));
            if removed == limit {
                break;
            }
        }

        // No page grows, so the ids of the others stay valid.
        for (id, page) in changed {
            pages::rewrite(&mut self.collection, id, page)?;
        }
        Ok(removed)
    }

    /// Removes all elements outside of `indexes`.
    pub(crate) fn trim(&mut self, indexes: Range<u64>) -> Result<()> {
        if indexes.is_empty() {
            self.collection.clear();
            return Ok(());
        }

        let after = self.len() - indexes.end;
        pages::discard(&mut self.collection, End::Right, after)?;
        pages::discard(&mut self.collection, End::Left, indexes.start)
    }

    /// Makes the list consist of all its pages, if it does not.
    pub(crate) fn repair(&mut self) -> Result<Option<Fault>> {
        let stored = pages::stored(&self.collection)?;
        let mut places = stored.chunk_by(|one, other| one.place == other.place);
        let Some(&[one, ref others @ ..]) = places.find(|pages| pages.len() > 1) else {
            return Ok(pages::recount(&mut self.collection)?.then_some(Fault::Length));
        };

        // These are versions of one page. It is unknown which is newest, so keep all elements.
        let mut page = pages::read(&self.collection, one)?;
        for &other in others {
            let other = pages::take_out(&mut self.collection, other)?;
            page = merge_versions(&page, &other);
        }

        pages::recount(&mut self.collection)?;
        pages::rewrite(&mut self.collection, one, page)?;
        Ok(Some(Fault::Pages))
    }

    /// Returns the indexes of the `count` elements at `end`.
    fn outermost(&self, end: End, count: u64) -> Range<u64> {
        match end {
            End::Left => 0..count,
            End::Right => self.len() - count..self.len(),
        }
    }

    /// Returns the pages that have the elements at `indexes`, beginning at `end`.
    fn pages_of(&self, indexes: Range<u64>, end: End) -> Result<Stored<'_, IndexedPage>> {
        let index = match end {
            _ if indexes.is_empty() => return Ok(Box::new(std::iter::empty())),
            End::Left => indexes.start,
            End::Right => indexes.end - 1,
        };
        let (first, offset) = pages::locate(&self.collection, index)?;
        let start = index - offset;

        let mut following = pages::beyond(&self.collection, first.place, end);
        let next = move |previous: &IndexedPage| {
            let (page, start) = *previous;
            let is_last = match end {
                End::Left => start + page.len >= indexes.end,
                End::Right => start <= indexes.start,
            };
            if is_last {
                return None;
            }

            let next = following.next();
            let next = next.unwrap_or_else(|| Err(self.collection.damaged()));
            Some(next.map(|next| match end {
                End::Left => (next, start + page.len),
                End::Right => (next, start.saturating_sub(next.len)),
            }))
        };
        Ok(Box::new(lazy_successors((first, start), next)))
    }

    /// Returns the pages in which `wanted` occurs at one of `indexes`, beginning at `end`.
    fn matches<'b>(
        &'b self,
        wanted: &'b [u8],
        indexes: Range<u64>,
        end: End,
    ) -> Result<Stored<'b, Match>> {
        // The size of a page can show that reading it is useless.
        let encoded = Page::single(wanted).encoded;
        let wanted_bytes = encoded.len();
        let may_match = move |page: &Result<IndexedPage>| match page {
            Ok((id, _)) if id.len == 1 => id.bytes == wanted_bytes,
            Ok((id, _)) => id.bytes > wanted_bytes,
            Err(_) => true,
        };
        let candidates = self.pages_of(indexes.clone(), end)?.filter(may_match);
        let candidates = candidates.map(|page| page.map(|(id, start)| (id, (id, start))));

        let finder = memmem::Finder::new(&encoded).into_owned();
        let search = move |(page, (id, start)): (Page, IndexedPage)| {
            let mut offsets = page.find(&finder);
            offsets.retain(|offset| indexes.contains(&(start + offset)));
            (!offsets.is_empty()).then(|| Match {
                id,
                page,
                start,
                offsets: end.order(offsets),
            })
        };
        let pages = pages::read_all(&self.collection, candidates);
        Ok(Box::new(
            pages.filter_map(move |page| page.map(&search).transpose()),
        ))
    }

    /// Returns the `element` of `page` that has `index` in the list, without copying it.
    fn element_slice(&self, page: &Page, element: Option<&[u8]>, index: u64) -> Result<Bytes> {
        let element = element.ok_or_else(|| Error::DamagedElement {
            key: self.collection.key_text(),
            index,
        })?;
        Ok(page.encoded.slice_ref(element))
    }
}

/// Works like [`std::iter::successors`], but computes an item only when it is needed, and ends
/// after an error.
fn lazy_successors<T: Copy>(
    first: T,
    mut next: impl FnMut(&T) -> Option<Result<T>>,
) -> impl Iterator<Item = Result<T>> {
    let mut previous = Some(first);
    let others = std::iter::from_fn(move || {
        let item = next(&previous.take()?)?;
        previous = item.as_ref().ok().copied();
        Some(item)
    });
    std::iter::once(Ok(first)).chain(others)
}

/// Returns the shortest sequence that contains the elements of both pages, each in their order: the
/// *shortest common supersequence*. If one page has all elements of the other, that is this page.
fn merge_versions(one: &Page, other: &Page) -> Page {
    let one = Vec::from_iter(one.elements());
    let other = Vec::from_iter(other.elements());

    // `common[i][j]` is the length of the longest common subsequence of `one[i..]` and
    // `other[j..]`.
    let mut common = vec![vec![0_u32; other.len() + 1]; one.len() + 1];
    for i in (0..one.len()).rev() {
        for j in (0..other.len()).rev() {
            common[i][j] = if one[i] == other[j] {
                common[i + 1][j + 1] + 1
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }

    let mut merged = Vec::new();
    let mut i = 0;
    let mut j = 0;
    while i < one.len() && j < other.len() {
        if one[i] == other[j] {
            merged.push(one[i]);
            i += 1;
            j += 1;
        } else if common[i + 1][j] >= common[i][j + 1] {
            merged.push(one[i]);
            i += 1;
        } else {
            merged.push(other[j]);
            j += 1;
        }
    }

    merged.extend(&one[i..]);
    merged.extend(&other[j..]);
    Page::new(merged)
}
