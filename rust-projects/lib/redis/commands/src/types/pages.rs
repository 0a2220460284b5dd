//! The sequence of [pages](super::page) in which a list or a stream stores its elements.
//!
//! ```text
//!   head      inner pages, in the order of their positions                 tail
//!   [a b]     [c d e f g h]   [a long element]   [i j]   [k l m n o p]     [q]
//! ```
//!
//! Queues change mostly at their ends, so the *head* and the *tail* are small pages that are cheap
//! to rewrite. When one of them is full, its elements move inwards. When it is empty, it takes some
//! from the next inner page. A change in the middle rewrites one page.
//!
//! The key of an inner page has its position, its number of elements and its size. So whole pages
//! can be counted and removed without reading them, even if they are damaged.
//!
//! - In a stream, the position is the id of the page's last entry.
//! - In a list, positions are far apart, so that new pages fit between them. Consecutive positions
//!   form a *bucket*, and a record counts the elements of each. A search for an index skips them.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};

use bytes::{Buf, Bytes};
use storage::{Direction, KeyRange};

use super::collection::MAX_RUN_RECORDS;
use super::page::{PAGE_BYTES, Page};
use super::{Collection, End, Stored};
use crate::Result;
use crate::keyspace::{Id, Kind, OuterPages, PageId, PagePlace, put_number, take_number};

pub(crate) const HEAD: &[u8] = b"e0";
const INNER: &[u8] = b"e1";
pub(crate) const TAIL: &[u8] = b"e2";
const BUCKET: &[u8] = b"c";

/// Maximum size of the head and of the tail, in bytes.
const END_BYTES: usize = 512;
/// Position of the first inner page of a list. There is room for 2^63 pages on each side.
const ORIGIN: u128 = 1 << 95;
/// Distance between the positions of pages that are added at an end of a list.
const GAP: u128 = 1 << 32;
/// Number of positions in a bucket.
const BUCKET_POSITIONS: u128 = 128 * GAP;
/// Limits on the pages that [`read_all`] fetches together from a remote store.
const FETCH_PAGES: usize = 128;
const FETCH_BYTES: usize = 256 << 10;

/// Returns all pages, beginning at `end`.
pub(super) fn all<'a>(collection: &'a Collection<'_>, end: End) -> Stored<'a, PageId> {
    let outer = collection.header.pages;
    let near = end.page(outer).into_iter().chain(end.inner_page(outer));
    let passed = end.inner_page(outer).map_or(end.place(), |page| page.place);
    let far = std::iter::once_with(move || beyond(collection, passed, end));
    Box::new(near.map(Ok).chain(far.flatten()))
}

/// Returns the pages that follow `place` on the way inwards from `end`.
pub(super) fn beyond<'a>(
    collection: &'a Collection<'_>,
    place: PagePlace,
    end: End,
) -> Stored<'a, PageId> {
    let positions = match (place, end) {
        _ if place == end.opposite().place() => return Box::new(std::iter::empty()),
        (PagePlace::Inner(position), End::Left) => {
            position.checked_add(1).map(|next| next..=u128::MAX)
        }
        (PagePlace::Inner(position), End::Right) => position.checked_sub(1).map(|last| 0..=last),
        _ => Some(0..=u128::MAX),
    };

    let inner = positions.into_iter();
    let inner = inner.flat_map(move |positions| inner_pages(collection, positions, end.inwards()));
    let far = end.opposite().page(collection.header.pages);
    Box::new(inner.chain(far.map(Ok)))
}

/// Returns the inner pages with these `positions`.
pub(super) fn inner_pages<'a>(
    collection: &'a Collection<'_>,
    positions: RangeInclusive<u128>,
    direction: Direction,
) -> Stored<'a, PageId> {
    // Engines would pass over the deleted pages outside of the used positions.
    let Some(used) = used_positions(collection) else {
        return Box::new(std::iter::empty());
    };
    let first = *positions.start().max(used.start());
    let last = *positions.end().min(used.end());

    scan_inner(collection, &key_range(INNER, first..=last), direction)
}

/// Returns the page of a list that has the element at `index`, and the element's index within it.
/// `index` must be below the length.
pub(super) fn locate(list: &Collection<'_>, index: u64) -> Result<(PageId, u64)> {
    // Search from the nearer end. `distance` is the number of elements that are still to skip.
    let (end, mut distance) = if index < list.len / 2 {
        (End::Left, index)
    } else {
        (End::Right, list.len - 1 - index)
    };

    // The header has the two outermost pages.
    let outer = list.header.pages;
    let end_len = end.page(outer).map_or(0, |page| page.len);
    let inner_len = end.inner_page(outer).map_or(0, |page| page.len);
    let pages = if distance < end_len + inner_len {
        all(list, end)
    } else {
        // The buckets count only the inner pages.
        distance -= end_len;
        beyond(list, skip_buckets(list, end, &mut distance)?, end)
    };

    for page in pages {
        let page = page?;
        match end {
            _ if distance >= page.len => distance -= page.len,
            End::Left => return Ok((page, distance)),
            End::Right => return Ok((page, page.len - 1 - distance)),
        }
    }
    Err(list.damaged())
}

/// Reads a page. Returns the intact elements of a damaged page if the engine provides its bytes.
pub(super) fn read(collection: &Collection<'_>, id: PageId) -> Result<Page> {
    let len = id.len;
    match collection.get(&key(id)) {
        Ok(Some(encoded)) if encoded.len() == id.bytes => Ok(Page { encoded, len }),
        Ok(_) => Err(collection.damaged()),
        Err(error) => match error.damaged_value() {
            Some(record) => Ok(Page::salvage(record, len)),
            None => Err(error),
        },
    }
}

/// Reads `pages` one after another. Each page keeps the `T` that the caller has attached to it.
///
/// The number of prefetched pages doubles with each group. So a caller that stops early fetches
/// few pages, and a long read needs few requests.
pub(super) fn read_all<'a, T: 'a>(
    collection: &'a Collection<'_>,
    mut pages: impl Iterator<Item = Result<(PageId, T)>> + 'a,
) -> Stored<'a, (Page, T)> {
    let mut max_pages = 1;
    let groups = std::iter::from_fn(move || {
        let mut group = Vec::new();
        let mut bytes = 0;
        while group.len() < max_pages
            && bytes < FETCH_BYTES
            && let Some(page) = pages.next()
        {
            bytes += page.as_ref().map_or(0, |(id, _)| id.bytes);
            group.push(page);
        }

        if group.len() > 1 {
            collection.prefetch(group.iter().flatten().map(|(id, _)| key(*id)));
        }
        max_pages = FETCH_PAGES.min(2 * max_pages);
        (!group.is_empty()).then_some(group)
    });

    Box::new(groups.flatten().map(|page| {
        let (id, attachment) = page?;
        Ok((read(collection, id)?, attachment))
    }))
}

/// Adds `elements` at `end`.
pub(super) fn push(collection: &mut Collection<'_>, end: End, elements: &Page) -> Result<()> {
    let Some(old) = end.page(collection.header.pages) else {
        return write_end(collection, end, elements.clone());
    };

    let page = read(collection, old)?;
    erase(collection, &[old])?;
    if elements.len == 1 && elements.bytes() > END_BYTES {
        // The small elements may still fit into the next page.
        attach(collection, end, page)?;
        return attach(collection, end, elements.clone());
    }
    write_end(collection, end, page.extended(end, elements))
}

/// Removes `count` elements at `end`. Reads only the page that is partly removed, if there is one.
pub(super) fn discard(collection: &mut Collection<'_>, end: End, mut count: u64) -> Result<()> {
    while count > 0 {
        count = discard_run(collection, end, count)?;
    }
    Ok(())
}

/// Works like [`discard`], but stops after [`MAX_RUN_RECORDS`] pages. Returns the number of
/// elements that are still to remove.
fn discard_run(collection: &mut Collection<'_>, end: End, mut count: u64) -> Result<u64> {
    let mut whole = Vec::new();
    let mut partial = None;
    let mut pages = all(collection, end);
    while count > 0 && partial.is_none() && whole.len() < MAX_RUN_RECORDS {
        let page = pages.next().ok_or_else(|| collection.damaged())??;
        if page.len <= count {
            count -= page.len;
            whole.push(page);
        } else {
            partial = Some(page);
        }
    }
    drop(pages);

    if end == End::Right {
        whole.reverse();
    }
    erase(collection, &whole)?;

    if let Some(id) = partial {
        let mut rest = read(collection, id)?;
        rest.take(end, count);

        // Refill the head or the tail, so that the next removals are cheap.
        if let PagePlace::Inner(_) = id.place {
            let outermost = rest.take(end, rest.count_fitting(end, END_BYTES));
            write(collection, end.place(), outermost)?;
        }
        rewrite(collection, id, rest)?;
        count = 0;
    }

    find_inner_ends(collection)?;
    Ok(count)
}

/// Replaces the page `old` by `elements`, which may be none, or too many for one page.
pub(super) fn rewrite(collection: &mut Collection<'_>, old: PageId, elements: Page) -> Result<()> {
    erase(collection, &[old])?;

    match old.place {
        PagePlace::Head => write_end(collection, End::Left, elements),
        PagePlace::Tail => write_end(collection, End::Right, elements),
        PagePlace::Inner(position) if collection.kind == Kind::Stream => {
            for chunk in elements.into_chunks() {
                let position = last_id(&chunk).unwrap_or(position);
                write(collection, PagePlace::Inner(position), chunk)?;
            }
            find_inner_ends(collection)
        }
        PagePlace::Inner(position) => {
            let mut chunks = halve(elements).into_iter();
            write(collection, old.place, chunks.next().unwrap_or_default())?;
            find_inner_ends(collection)?;
            insert_after(collection, position, chunks.collect())
        }
    }
}

/// Adds `new` pages to a list, directly after the inner page at `position`.
///
/// If there is no room, this spreads out the following pages: the first `n` that span more than
/// `n²` positions. On average, a new page then moves a logarithmic number of others (Dietz and
/// Sleator, *Two Algorithms for Maintaining Order in a List*, STOC 1987, section 2).
pub(super) fn insert_after(
    list: &mut Collection<'_>,
    position: u128,
    new: Vec<Page>,
) -> Result<()> {
    if new.is_empty() {
        return Ok(());
    }

    let mut moved = Vec::new();
    let mut step = GAP;
    for next in inner_pages(list, position + 1..=u128::MAX, Direction::Forward) {
        let next = next?;
        let gaps = (new.len() + moved.len() + 1) as u128;
        let span = position_of(next) - position;
        if span > gaps * gaps {
            step = span / gaps;
            break;
        }
        moved.push(next);
    }

    let mut pages = new;
    for &id in &moved {
        pages.push(read(list, id)?);
    }
    erase(list, &moved)?;

    for (number, page) in (1..).zip(pages) {
        write(list, PagePlace::Inner(position + number * step), page)?;
    }
    find_inner_ends(list)
}

/// Computes the length, the outermost pages and the buckets from the pages that exist. Returns true
/// if they were wrong.
pub(super) fn recount(collection: &mut Collection<'_>) -> Result<bool> {
    let pages = stored(collection)?;
    let is_inner = |page: &&PageId| matches!(page.place, PagePlace::Inner(_));
    let at = |place| pages.iter().find(|page| page.place == place).copied();
    let outer = OuterPages {
        head: at(PagePlace::Head),
        first_inner: pages.iter().find(is_inner).copied(),
        last_inner: pages.iter().rfind(is_inner).copied(),
        tail: at(PagePlace::Tail),
    };
    let len = pages.iter().map(|page| page.len).sum();

    let mut buckets = BTreeMap::new();
    if collection.kind == Kind::List {
        for (bucket, len) in bucket_lengths(&pages) {
            buckets.insert(numbered_key(BUCKET, bucket).into(), encode_count(len));
        }
    }

    let has_wrong_buckets = collection.make_equal(&KeyRange::prefix(BUCKET), buckets)?;
    let has_wrong_header = collection.len != len || collection.header.pages != outer;
    collection.len = len;
    collection.header.pages = outer;
    Ok(has_wrong_buckets || has_wrong_header)
}

/// Returns the pages that exist, whatever the header says. After the loss of a deletion, two of
/// them can have the same position.
pub(super) fn stored(collection: &Collection<'_>) -> Result<Vec<PageId>> {
    let end_page = |place, key| -> Result<_> {
        let page = collection.get(key)?.map(Page::count);
        Ok(page.map(|page| id_of(place, &page)))
    };

    let mut pages = Vec::from_iter(end_page(PagePlace::Head, HEAD)?);
    for page in scan_inner(collection, &KeyRange::prefix(INNER), Direction::Forward) {
        pages.push(page?);
    }
    pages.extend(end_page(PagePlace::Tail, TAIL)?);
    Ok(pages)
}

/// Removes a page that is in a wrong place, and returns it. Call [`recount`] afterwards.
pub(super) fn take_out(collection: &mut Collection<'_>, id: PageId) -> Result<Page> {
    let page = read(collection, id)?;
    collection.delete(key(id), id.bytes);
    Ok(page)
}

/// Returns the id at the start of an entry of a stream, and the rest of the entry.
pub(super) fn split_entry(entry: &[u8]) -> Option<(Id, &[u8])> {
    let (id, contents) = entry.split_first_chunk()?;
    Some((Id(u128::from_be_bytes(*id)), contents))
}

/// Returns the position for a page of a stream, unless its last entry is damaged.
fn last_id(page: &Page) -> Option<u128> {
    let (Id(id), _) = split_entry(page.elements().last()??)?;
    Some(id)
}

/// Stores `page` as the head or the tail, which must not exist. Moves it inwards if it is too
/// large.
fn write_end(collection: &mut Collection<'_>, end: End, page: Page) -> Result<()> {
    if page.bytes() <= END_BYTES {
        write(collection, end.place(), page)
    } else {
        attach(collection, end, page)
    }
}

/// Stores `elements` as the outermost inner pages at `end`.
fn attach(collection: &mut Collection<'_>, end: End, elements: Page) -> Result<()> {
    if let Some(neighbour) = end.inner_page(collection.header.pages)
        && neighbour.bytes + elements.bytes() <= PAGE_BYTES
    {
        let merged = read(collection, neighbour)?.extended(end, &elements);
        erase(collection, &[neighbour])?;
        let position = match collection.kind {
            Kind::Stream => last_id(&merged).unwrap_or(collection.header.last_id.0),
            _ => position_of(neighbour),
        };
        write(collection, PagePlace::Inner(position), merged)?;
        return find_inner_ends(collection);
    }

    let mut chunks = elements.into_chunks();
    if end == End::Left {
        chunks.reverse();
    }
    for chunk in chunks {
        let neighbour = end.inner_page(collection.header.pages).map(position_of);
        let position = match (collection.kind, neighbour, end) {
            (Kind::Stream, ..) => last_id(&chunk).unwrap_or(collection.header.last_id.0),
            (_, None, _) => ORIGIN,
            (_, Some(first), End::Left) => first - GAP,
            (_, Some(last), End::Right) => last + GAP,
        };
        write(collection, PagePlace::Inner(position), chunk)?;
    }
    Ok(())
}

/// Divides a page that has grown too large. Both halves then have room for further insertions.
fn halve(mut page: Page) -> Vec<Page> {
    if page.bytes() <= PAGE_BYTES {
        return vec![page];
    }

    let left = page.take(End::Left, page.count_fitting(End::Left, PAGE_BYTES / 2));
    [left.into_chunks(), page.into_chunks()].concat()
}

/// Stores `page` at a free `place`, unless it is empty.
fn write(collection: &mut Collection<'_>, place: PagePlace, page: Page) -> Result<()> {
    if page.len == 0 {
        return Ok(());
    }

    let id = id_of(place, &page);
    collection.insert(key(id), page.encoded);
    collection.len += id.len;

    let outer = &mut collection.header.pages;
    match place {
        PagePlace::Head => outer.head = Some(id),
        PagePlace::Tail => outer.tail = Some(id),
        PagePlace::Inner(position) => {
            if outer.first_inner.is_none_or(|first| place <= first.place) {
                outer.first_inner = Some(id);
            }
            if outer.last_inner.is_none_or(|last| place >= last.place) {
                outer.last_inner = Some(id);
            }
            count_in_bucket(collection, bucket_of(position), id.len.cast_signed())?;
        }
    }
    Ok(())
}

/// Deletes consecutive `pages`, which are ordered from left to right.
///
/// If one of them is an outermost inner page, the header keeps its position as a bound for scans,
/// with a length of 0. The caller must then call [`find_inner_ends`], after its own writes.
fn erase(collection: &mut Collection<'_>, pages: &[PageId]) -> Result<()> {
    for &page in pages {
        collection.len = collection.len.saturating_sub(page.len);

        let outer = &mut collection.header.pages;
        for end in [&mut outer.head, &mut outer.tail] {
            end.take_if(|end| *end == page);
        }
        for inner in [&mut outer.first_inner, &mut outer.last_inner] {
            if *inner == Some(page) {
                *inner = Some(PageId { len: 0, ..page });
            }
        }
    }

    match pages {
        [page] => collection.delete(key(*page), page.bytes),
        _ => collection.delete_run(&Vec::from_iter(
            pages.iter().map(|&page| (key(page), page.bytes)),
        )),
    }
    if collection.kind == Kind::List {
        for (bucket, len) in bucket_lengths(pages) {
            count_in_bucket(collection, bucket, -len.cast_signed())?;
        }
    }
    Ok(())
}

/// Finds the outermost inner pages again if [`erase`] has deleted them.
fn find_inner_ends(collection: &mut Collection<'_>) -> Result<()> {
    let find = |end: End| match end.inner_page(collection.header.pages) {
        Some(PageId { len: 0, .. }) if collection.len == 0 => Ok(None),
        Some(PageId { len: 0, .. }) => {
            let mut pages = inner_pages(collection, 0..=u128::MAX, end.inwards());
            pages.next().transpose()
        }
        known => Ok(known),
    };

    let first = find(End::Left)?;
    let last = find(End::Right)?;
    collection.header.pages.first_inner = first;
    collection.header.pages.last_inner = last;
    Ok(())
}

/// Passes whole buckets on the way inwards from `end`, as long as they have at most `distance`
/// elements, and subtracts these. Returns the place at which it has stopped.
fn skip_buckets(list: &Collection<'_>, end: End, distance: &mut u64) -> Result<PagePlace> {
    let mut place = end.place();
    let Some(used) = used_positions(list) else {
        return Ok(place);
    };

    let buckets = bucket_of(*used.start())..=bucket_of(*used.end());
    for record in list.scan(&key_range(BUCKET, buckets), end.inwards()) {
        let (mut key, mut value) = record?;
        let len = take_number(&mut value).ok_or_else(|| list.damaged())?;
        if len > *distance {
            break;
        }

        key.advance(BUCKET.len());
        let bucket = key.try_get_u128().map_err(|_| list.damaged())?;
        *distance -= len;
        place = PagePlace::Inner(match end {
            End::Left => bucket + BUCKET_POSITIONS - 1,
            End::Right => bucket,
        });
    }
    Ok(place)
}

/// Changes the number of elements in a bucket. Does nothing in a stream.
fn count_in_bucket(collection: &mut Collection<'_>, bucket: u128, change: i64) -> Result<()> {
    if collection.kind != Kind::List {
        return Ok(());
    }

    let key = Bytes::from(numbered_key(BUCKET, bucket));
    let mut len = 0;
    if let Some(mut old) = collection.get(&key)? {
        collection.delete(key.clone(), old.len());
        len = take_number(&mut old).ok_or_else(|| collection.damaged())?;
    }

    let len = len.saturating_add_signed(change);
    if len > 0 {
        collection.insert(key, encode_count(len));
    }
    Ok(())
}

/// Returns for each bucket the number of elements that `pages` have in it.
fn bucket_lengths(pages: &[PageId]) -> BTreeMap<u128, u64> {
    let mut lengths = BTreeMap::new();
    for page in pages {
        if let PagePlace::Inner(position) = page.place {
            *lengths.entry(bucket_of(position)).or_default() += page.len;
        }
    }
    lengths
}

/// Returns the first position of the bucket that contains `position`.
fn bucket_of(position: u128) -> u128 {
    position - position % BUCKET_POSITIONS
}

fn encode_count(count: u64) -> Bytes {
    let mut value = Vec::new();
    put_number(count, &mut value);
    value.into()
}

fn used_positions(collection: &Collection<'_>) -> Option<RangeInclusive<u128>> {
    let outer = collection.header.pages;
    Some(position_of(outer.first_inner?)..=position_of(outer.last_inner?))
}

fn position_of(page: PageId) -> u128 {
    match page.place {
        PagePlace::Head => 0,
        PagePlace::Inner(position) => position,
        PagePlace::Tail => u128::MAX,
    }
}

fn id_of(place: PagePlace, page: &Page) -> PageId {
    PageId {
        place,
        len: page.len,
        bytes: page.bytes(),
    }
}

fn scan_inner<'a>(
    collection: &'a Collection<'_>,
    keys: &KeyRange,
    direction: Direction,
) -> Stored<'a, PageId> {
    let keys = collection.scan_keys(keys, direction);
    Box::new(keys.map(|key| decode_key(key?).ok_or_else(|| collection.damaged())))
}

/// Returns the key of the record of a page.
fn key(id: PageId) -> Bytes {
    match id.place {
        PagePlace::Head => Bytes::from_static(HEAD),
        PagePlace::Tail => Bytes::from_static(TAIL),
        PagePlace::Inner(position) => {
            let mut key = numbered_key(INNER, position);
            put_number(id.len, &mut key);
            put_number(id.bytes as u64, &mut key);
            key.into()
        }
    }
}

fn decode_key(mut key: Bytes) -> Option<PageId> {
    key.advance(INNER.len());
    Some(PageId {
        place: PagePlace::Inner(key.try_get_u128().ok()?),
        len: take_number(&mut key)?,
        bytes: take_number(&mut key)?.try_into().ok()?,
    })
}

fn numbered_key(tag: &[u8], number: u128) -> Vec<u8> {
    [tag, &number.to_be_bytes()].concat()
}

/// Returns the keys that begin with `tag` and one of `numbers`.
fn key_range(tag: &[u8], numbers: RangeInclusive<u128>) -> KeyRange {
    KeyRange {
        start: Bound::Included(numbered_key(tag, *numbers.start()).into()),
        end: KeyRange::prefix(&numbered_key(tag, *numbers.end())).end,
    }
}

impl End {
    /// Returns the place of the head or of the tail.
    fn place(self) -> PagePlace {
        match self {
            Self::Left => PagePlace::Head,
            Self::Right => PagePlace::Tail,
        }
    }

    /// Returns the head or the tail.
    fn page(self, outer: OuterPages) -> Option<PageId> {
        match self {
            Self::Left => outer.head,
            Self::Right => outer.tail,
        }
    }

    /// Returns the first or the last inner page.
    fn inner_page(self, outer: OuterPages) -> Option<PageId> {
        match self {
            Self::Left => outer.first_inner,
            Self::Right => outer.last_inner,
        }
    }
}
