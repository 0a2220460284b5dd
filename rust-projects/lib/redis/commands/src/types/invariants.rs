//! Checks the elements themselves. The `repair` function of each type trusts them, and checks only
//! the counts and indexes that are derived from them.

use std::collections::BTreeSet;

use storage::Reader;

use super::{Collection, End, Id, Sketch, Table, decode_score, pages};
use crate::keyspace::{Chunks, Kind, PAGE_BYTES, Packed, PagePlace, Tally};
use crate::{Error, Result};

/// The description of a violated invariant, if there is one.
type Violation = Option<&'static str>;

/// Returns the first invariant that the elements of `collection` violate.
pub(crate) fn violation(collection: Collection<'_>) -> Result<Violation> {
    match (collection.kind, collection.packed()) {
        (Kind::List | Kind::Stream, _) => in_pages(&collection),
        (kind, Some(packed)) => Ok(in_packed(kind, packed)),
        (_, None) => in_table(&Table::new(collection)),
    }
}

/// Computes the tally of a string of `len` bytes. Returns `None` unless it is a dense sketch with a
/// chunk for each page.
pub(crate) fn tally(
    reader: &dyn Reader,
    key: &[u8],
    chunks: &Chunks,
    len: usize,
) -> Result<Option<Tally>> {
    let mut value = Vec::new();
    for number in 0..len.min(Sketch::MAX_BYTES).div_ceil(PAGE_BYTES) {
        match chunks.page(reader, key, number) {
            Err(Error::MissingChunk { .. }) => return Ok(None),
            page => value.extend_from_slice(&page?),
        }
    }

    let sketch = Sketch::decode(&value.into()).ok();
    let paged = sketch.and_then(|sketch| sketch.encode_for_pages());
    Ok(paged.map(|(_, tally)| tally))
}

fn in_packed(kind: Kind, packed: &Packed) -> Violation {
    let mut names = BTreeSet::new();
    if !packed.fields().all(|field| names.insert(field.name)) {
        return Some("an element is stored twice");
    }

    let is_sorted = packed.fields().is_sorted_by_key(|field| {
        let score = (kind == Kind::SortedSet).then(|| decode_score(field.value));
        (score, field.name)
    });
    (!is_sorted).then_some("its elements are out of order")
}

fn in_table(table: &Table<'_>) -> Result<Violation> {
    for field in table.fields()? {
        let (name, _) = field?;
        if !table.contains(&name)? {
            return Ok(Some("an element is stored under the wrong digest"));
        }
    }
    Ok(None)
}

fn in_pages(collection: &Collection<'_>) -> Result<Violation> {
    for page_id in pages::all(collection, End::Left) {
        let page_id = page_id?;
        let page = pages::read(collection, page_id)?;
        if page.elements().count() as u64 != page_id.len {
            return Ok(Some("a page has the wrong number of elements"));
        }

        if collection.kind == Kind::Stream {
            // A search for an id skips the pages whose positions are below it.
            let bound = match page_id.place {
                PagePlace::Inner(position) => Id(position),
                PagePlace::Head | PagePlace::Tail => Id::MAX,
            };
            let entries = page.elements().flatten().filter_map(pages::split_entry);
            let ids = Vec::from_iter(entries.map(|(id, _)| id));
            if !ids.is_sorted_by(Id::lt) || ids.last() > Some(&bound) {
                return Ok(Some("its entries are out of order"));
            }
        }
    }
    Ok(None)
}
