//! Streams: entries in [pages](super::pages), in the order of their ids. [`super::groups`] adds the
//! consumer groups.
//!
//! An entry is its id as 16 bytes, and then its fields and values, each after its length.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use storage::Direction;

use super::page::Page;
use super::{Collection, End, Stored, pages};
use crate::keyspace::{Fault, Id, PageId, PagePlace, put_bytes, split_bytes};
use crate::{Error, Result};

/// Key of the record with the greatest id that XDEL has deleted.
const MAX_DELETED: &[u8] = b"x";
/// An approximate trim waits until it can remove this many entries, so most calls read nothing.
const TRIM_STEP: u64 = 100;

/// The rule that says which entries a trim removes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Threshold {
    MaxLen(u64),
    MinId(Id),
}

/// A stream. The contents of an entry are its fields, each followed by its value.
pub(crate) struct Stream<'a> {
    pub(crate) collection: Collection<'a>,
}

/// An entry of a page.
struct Slot {
    /// The entry's id. For a damaged entry, all ids that its neighbours allow.
    ids: RangeInclusive<Id>,
    /// The offsets of the encoded contents in the page; `None` if the entry is damaged.
    contents: Option<Range<usize>>,
}

impl<'a> Stream<'a> {
    pub(crate) fn new(collection: Collection<'a>) -> Self {
        Self { collection }
    }

    pub(crate) fn len(&self) -> u64 {
        self.collection.len
    }

    /// Returns the id of the first entry, or `0-0` if there is none.
    pub(crate) fn first_id(&self) -> Id {
        self.collection.header.first_id
    }

    /// Returns the id that the next entry must exceed. Its own entry may be deleted.
    pub(crate) fn last_id(&self) -> Id {
        self.collection.header.last_id
    }

    /// Sets the last id. No entry may have a greater one.
    pub(crate) fn set_last_id(&mut self, id: Id) {
        self.collection.header.last_id = id;
        self.collection.touch();
    }

    /// Returns how many entries were ever added.
    pub(crate) fn entries_added(&self) -> u64 {
        self.collection.header.entries_added
    }

    pub(crate) fn set_entries_added(&mut self, count: u64) {
        self.collection.header.entries_added = count;
        self.collection.touch();
    }

    /// Returns the greatest id that [`Stream::remove`] has removed, or `0-0`. Trims do not count.
    pub(crate) fn max_deleted_id(&self) -> Result<Id> {
        let record = self.collection.get(MAX_DELETED)?;
        record.map_or(Ok(Id::MIN), |record| self.id_in(&record))
    }

    pub(crate) fn set_max_deleted_id(&mut self, id: Id) -> Result<()> {
        self.collection.put(MAX_DELETED.into(), id.key(b""))?;
        Ok(())
    }

    /// Returns the contents of the entry `id`.
    pub(crate) fn get(&self, id: Id) -> Result<Option<Vec<Bytes>>> {
        let Some(page) = self.page_for(id)? else {
            return Ok(None);
        };
        if let Some(only_id) = only_id(page)
            && only_id != id
        {
            return Ok(None);
        }

        let stored = pages::read(&self.collection, page)?;
        let slots = self.slots(page, &stored)?;
        let Some(slot) = slots.into_iter().find(|slot| slot.ids.contains(&id)) else {
            return Ok(None);
        };
        let (_, contents) = self.decode(&stored, slot)?;
        Ok(Some(contents))
    }

    /// Returns true if the entry `id` exists. Does not read a large entry.
    pub(crate) fn contains(&self, id: Id) -> Result<bool> {
        match self.page_for(id)? {
            Some(page) => Ok(self.offset_of(id, page)?.is_some()),
            None => Ok(false),
        }
    }

    /// Returns the ids and contents of the entries in `ids`.
    pub(crate) fn entries(
        &self,
        ids: RangeInclusive<Id>,
        direction: Direction,
    ) -> Stored<'_, (Id, Vec<Bytes>)> {
        let end = End::start_of(direction);
        let pages = match self.pages_of(ids.clone(), end) {
            Ok(pages) => pages.map(|page| page.map(|page| (page, page))),
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };

        let pages = pages::read_all(&self.collection, pages);
        let (first, last) = ids.into_inner();
        let entries_in = move |(page, id): (Page, PageId)| -> Result<Stored<'_, _>> {
            let mut slots = self.slots(id, &page)?;
            slots.retain(|slot| *slot.ids.start() <= last && first <= *slot.ids.end());
            Ok(Box::new(
                end.order(slots)
                    .into_iter()
                    .map(move |slot| self.decode(&page, slot)),
            ))
        };
        Box::new(pages.flat_map(move |page| {
            page.and_then(entries_in)
                .unwrap_or_else(|error| Box::new(std::iter::once(Err(error))))
        }))
    }

    /// Appends an entry. Returns false and changes nothing unless `id` exceeds the last id.
    pub(crate) fn add(&mut self, id: Id, contents: &[Bytes]) -> Result<bool> {
        if id <= self.last_id() {
            return Ok(false);
        }

        let contents_bytes: usize = contents.iter().map(|part| part.len() + 2).sum();
        let mut entry = Vec::with_capacity(size_of::<Id>() + contents_bytes);
        entry.extend(id.0.to_be_bytes());
        for part in contents {
            put_bytes(part, &mut entry);
        }

        if self.len() == 0 {
            self.collection.header.first_id = id;
        }
        pages::push(&mut self.collection, End::Right, &Page::single(&entry))?;
        self.set_last_id(id);
        self.set_entries_added(self.entries_added().saturating_add(1));
        Ok(true)
    }

    /// Removes the entries `ids`, and returns how many existed.
    pub(crate) fn remove(&mut self, ids: &[Id]) -> Result<usize> {
        let mut removed = Vec::new();
        for &id in ids {
            if self.remove_one(id)? {
                removed.push(id);
            }
        }

        if let Some(&greatest) = removed.iter().max() {
            self.set_max_deleted_id(greatest.max(self.max_deleted_id()?))?;
        }
        Ok(removed.len())
    }

    /// Removes all entries beyond `threshold`, and returns their number.
    pub(crate) fn trim(&mut self, threshold: Threshold) -> Result<u64> {
        self.remove_first(self.excess(threshold, u64::MAX)?)
    }

    /// Removes at most `limit` entries beyond `threshold`, and returns their number. Leaves the
    /// entries that do not fill a step, unless no other entry would stay.
    pub(crate) fn trim_roughly(&mut self, threshold: Threshold, limit: u64) -> Result<u64> {
        let excess = self.excess(threshold, limit.max(TRIM_STEP))?;
        if excess == self.len() && excess <= limit {
            return self.remove_first(excess);
        }
        self.remove_first(limit.min(excess - excess % TRIM_STEP))
    }

    /// Corrects the first of these that is wrong: the order of the pages, the length and the ids in
    /// the header, the groups.
    pub(crate) fn repair(&mut self) -> Result<Option<Fault>> {
        let before = self.collection.header;

        // A page is misplaced if it overlaps an earlier one: one of them is an old version.
        let mut misplaced = Vec::new();
        let mut greatest = Id::MIN;
        for id in pages::stored(&self.collection)? {
            let page = pages::read(&self.collection, id)?;
            let entries = page.elements().flatten().filter_map(pages::split_entry);
            let ids = Vec::from_iter(entries.map(|(id, _)| id));

            if ids.first().is_some_and(|&first| first <= greatest) {
                misplaced.push(pages::take_out(&mut self.collection, id)?);
            } else if let Some(&last) = ids.last() {
                greatest = last;
            }
        }
        let has_wrong_length = pages::recount(&mut self.collection)?;

        // New entries must get ids that no client has seen.
        let delivered = self.groups()?.into_iter().map(|group| group.last_id);
        if self.last_id() == Id::MIN && self.len() > 0 {
            greatest = delivered.fold(greatest.max(self.max_deleted_id()?), Id::max);
        }
        self.collection.header.last_id = self.last_id().max(greatest);

        for entry in misplaced.iter().flat_map(Page::elements).flatten() {
            self.put_back(entry)?;
        }
        self.find_first_id()?;
        self.collection.header.entries_added = self.entries_added().max(self.len());

        Ok(if !misplaced.is_empty() {
            Some(Fault::Pages)
        } else if has_wrong_length || self.collection.header != before {
            Some(Fault::Length)
        } else {
            self.repair_groups()?
        })
    }

    /// Returns the id at the end of `key`.
    pub(super) fn id_in(&self, key: &[u8]) -> Result<Id> {
        let bytes = key.last_chunk().ok_or_else(|| self.collection.damaged())?;
        Ok(Id(u128::from_be_bytes(*bytes)))
    }

    /// Inserts an encoded entry of a misplaced page, unless the stream has it.
    fn put_back(&mut self, entry: &[u8]) -> Result<()> {
        let (id, _) = pages::split_entry(entry).ok_or_else(|| self.collection.damaged())?;
        self.collection.header.last_id = self.last_id().max(id);

        let new = Page::single(entry);
        let Some(old) = self.page_for(id)? else {
            return pages::push(&mut self.collection, End::Right, &new);
        };

        let page = pages::read(&self.collection, old)?;
        let slots = self.slots(old, &page)?;
        if slots.iter().any(|slot| slot.ids.contains(&id)) {
            return Ok(());
        }

        let offset = slots.partition_point(|slot| *slot.ids.end() < id);
        let (before, after) = page.split_at(offset as u64);
        pages::rewrite(
            &mut self.collection,
            old,
            Page::join(&[&before, &new, &after]),
        )
    }

    fn remove_one(&mut self, id: Id) -> Result<bool> {
        // Queues often delete their first entry, which is cheaper in this way.
        if id == self.first_id() && self.len() > 0 {
            return Ok(self.remove_first(1)? == 1);
        }

        let Some(old) = self.page_for(id)? else {
            return Ok(false);
        };
        let Some(offset) = self.offset_of(id, old)? else {
            return Ok(false);
        };

        let mut rest = Page::default();
        if old.len > 1 {
            rest = pages::read(&self.collection, old)?.without(&[offset]);
        }
        pages::rewrite(&mut self.collection, old, rest)?;

        // Only a damaged entry can have an id below the first one.
        if id < self.first_id() {
            self.find_first_id()?;
        }
        Ok(true)
    }

    fn remove_first(&mut self, count: u64) -> Result<u64> {
        if count > 0 {
            pages::discard(&mut self.collection, End::Left, count)?;
            self.find_first_id()?;
        }
        Ok(count)
    }

    /// Returns the number of entries beyond `threshold`, but at most `max`.
    fn excess(&self, threshold: Threshold, max: u64) -> Result<u64> {
        let min_id = match threshold {
            Threshold::MaxLen(len) => return Ok(self.len().saturating_sub(len).min(max)),
            Threshold::MinId(id) if id <= self.first_id() => return Ok(0),
            Threshold::MinId(id) => id,
        };

        let mut count = 0;
        for page in pages::all(&self.collection, End::Left) {
            let page = page?;
            // The position of an inner page is its last id, so most pages need not be read.
            let older = match page.place {
                PagePlace::Inner(last) if Id(last) < min_id => page.len,
                PagePlace::Inner(_) if page.len == 1 => 0,
                _ => {
                    let slots = self.read_slots(page)?;
                    slots.partition_point(|slot| *slot.ids.end() < min_id) as u64
                }
            };

            count += older;
            if older < page.len || count >= max {
                break;
            }
        }
        Ok(count.min(max))
    }

    fn find_first_id(&mut self) -> Result<()> {
        let first_page = pages::all(&self.collection, End::Left).next().transpose()?;
        self.collection.header.first_id = match first_page {
            None => Id::MIN,
            Some(page) => self.first_id_in(page)?,
        };
        Ok(())
    }

    /// Returns the id of the first entry of a page. Does not read a large entry.
    fn first_id_in(&self, id: PageId) -> Result<Id> {
        if let Some(only_id) = only_id(id) {
            return Ok(only_id);
        }

        let page = pages::read(&self.collection, id)?;
        let first = page.elements().next().flatten();
        if let Some((first_id, _)) = first.and_then(pages::split_entry) {
            return Ok(first_id);
        }

        // The neighbours of a damaged entry limit its id.
        let slots = self.slots(id, &page)?;
        Ok(slots.first().map_or(Id::MIN, |slot| *slot.ids.end()))
    }

    /// Returns the only page that can have the entry `id`: the first one that does not end before.
    fn page_for(&self, id: Id) -> Result<Option<PageId>> {
        let outer = self.collection.header.pages;
        let is_near_start = outer
            .first_inner
            .is_none_or(|page| PagePlace::Inner(id.0) <= page.place);
        if !is_near_start {
            let positions = id.0..=u128::MAX;
            let mut inner = pages::inner_pages(&self.collection, positions, Direction::Forward);
            return Ok(inner.next().transpose()?.or(outer.tail));
        }

        // The head has no position, so only its entries show where it ends.
        if let Some(head) = outer.head
            && let Some(last) = self.read_slots(head)?.pop()
            && id <= *last.ids.end()
        {
            return Ok(Some(head));
        }
        Ok(outer.first_inner.or(outer.tail))
    }

    /// Returns the pages that can have entries in `ids`, beginning at `end`.
    fn pages_of(&self, ids: RangeInclusive<Id>, end: End) -> Result<Stored<'_, PageId>> {
        let (first, last) = ids.into_inner();
        if first > last || first > self.last_id() {
            return Ok(Box::new(std::iter::empty()));
        }

        let start = self.page_for(if end == End::Left { first } else { last })?;
        let mut pages = match (start, end) {
            (Some(start), _) => {
                let others = pages::beyond(&self.collection, start.place, end);
                Box::new(std::iter::once(Ok(start)).chain(others))
            }
            (None, End::Left) => return Ok(Box::new(std::iter::empty())),
            (None, End::Right) => pages::all(&self.collection, End::Right),
        };

        // The position of a page is the id of its last entry.
        let mut is_finished = false;
        let pages = std::iter::from_fn(move || {
            if is_finished {
                return None;
            }

            let page = pages.next()?;
            match (page.as_ref().map(|page| page.place), end) {
                (Ok(PagePlace::Inner(position)), End::Left) => is_finished = Id(position) >= last,
                (Ok(PagePlace::Inner(position)), End::Right) if Id(position) < first => {
                    return None;
                }
                _ => {}
            }
            Some(page)
        });
        let may_be_wanted = move |page: &Result<PageId>| match page {
            Ok(page) => only_id(*page).is_none_or(|id| (first..=last).contains(&id)),
            Err(_) => true,
        };
        Ok(Box::new(pages.fuse().filter(may_be_wanted)))
    }

    /// Returns the index of the entry `id` within `page`. Does not read a large entry.
    fn offset_of(&self, id: Id, page: PageId) -> Result<Option<u64>> {
        if let Some(only_id) = only_id(page) {
            return Ok((only_id == id).then_some(0));
        }

        let slots = self.read_slots(page)?;
        let offset = slots.iter().position(|slot| slot.ids.contains(&id));
        Ok(offset.map(|offset| offset as u64))
    }

    fn read_slots(&self, id: PageId) -> Result<Vec<Slot>> {
        self.slots(id, &pages::read(&self.collection, id)?)
    }

    /// Returns the entries of `page`, which has this `id`.
    fn slots(&self, id: PageId, page: &Page) -> Result<Vec<Slot>> {
        let mut slots = Vec::with_capacity(page.len as usize);
        let mut lowest = Id::MIN;
        for entry in page.elements() {
            slots.push(match entry.and_then(pages::split_entry) {
                Some((id, contents)) => {
                    lowest = id.next().unwrap_or(Id::MAX);
                    let start = contents.as_ptr().addr() - page.encoded.as_ptr().addr();
                    Slot {
                        ids: id..=id,
                        contents: Some(start..start + contents.len()),
                    }
                }
                None => Slot {
                    ids: lowest..=Id::MAX,
                    contents: None,
                },
            });
        }

        if slots.iter().all(|slot| slot.contents.is_some()) {
            return Ok(slots);
        }

        // A damaged entry ends before the next intact one, or where its page ends.
        let mut highest = match id.place {
            PagePlace::Head => self.end_of_head()?.max(lowest),
            PagePlace::Inner(position) => Id(position),
            PagePlace::Tail => self.last_id(),
        };
        for slot in slots.iter_mut().rev() {
            match slot.contents {
                Some(_) => highest = slot.ids.start().previous().unwrap_or(Id::MIN),
                None => slot.ids = *slot.ids.start()..=highest,
            }
        }
        Ok(slots)
    }

    /// Returns the greatest id that an entry of the head can have.
    fn end_of_head(&self) -> Result<Id> {
        let Some(next) = pages::beyond(&self.collection, PagePlace::Head, End::Left).next() else {
            return Ok(self.last_id());
        };

        let slots = self.read_slots(next?)?;
        let before = slots.first().and_then(|first| first.ids.start().previous());
        Ok(before.unwrap_or(Id::MIN))
    }

    fn decode(&self, page: &Page, slot: Slot) -> Result<(Id, Vec<Bytes>)> {
        let id = *slot.ids.end();
        let span = slot.contents.ok_or_else(|| Error::DamagedEntry {
            key: self.collection.key_text(),
            id: id.to_string(),
        })?;

        let mut contents = Vec::new();
        let mut encoded = &page.encoded[span];
        while !encoded.is_empty() {
            let (part, rest) = split_bytes(encoded).ok_or_else(|| self.collection.damaged())?;
            contents.push(page.encoded.slice_ref(part));
            encoded = rest;
        }
        Ok((id, contents))
    }
}

/// Returns the id of the entry in an inner page that has only one.
fn only_id(page: PageId) -> Option<Id> {
    match page.place {
        PagePlace::Inner(position) if page.len == 1 => Some(Id(position)),
        _ => None,
    }
}
