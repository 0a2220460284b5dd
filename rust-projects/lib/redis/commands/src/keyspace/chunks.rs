//! Large values, stored in several records so that a command can read or change a part of them.
//!
//! Chunks do not overlap, and each begins at a multiple of the page size. Only the last one can end
//! within a page. Bytes that no chunk covers are zero. A change writes the pages that it touches as
//! new chunks, and keeps the rest of each old chunk as a chunk of its own. The next change of the
//! same page then writes only this page.
//!
//! ```text
//!   before   [ 0 ................................ 64 KiB ]
//!   change                      x
//!   after    [ 0 ... 24 KiB ][ page ][ 25 KiB ... 64 KiB ]
//! ```

use std::ops::Range;

use bytes::{Buf, Bytes};
use storage::{Batch, Direction, Entries, KeyRange, Reader, Usage};

use super::{Column, Database};
use crate::{Error, Result};

/// The engine key of the next unused id for chunks.
pub(super) const NEXT_ID_KEY: &[u8] = &[0xc0];
/// Maximum length of a chunk, in bytes.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// The unit in which chunks are changed, in bytes.
pub(crate) const PAGE_BYTES: usize = 1 << 10;

/// The location and size of a large value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Chunks {
    database: Database,
    pub(super) id: u64,
    /// Length of the value in bytes.
    pub(super) len: usize,
    /// Total length of the chunks in bytes. It is less than `len` if the value has gaps.
    stored: usize,
    /// Set by PFADD, and dropped by any other change. While it is set, each page is a chunk.
    pub(crate) tally: Option<Tally>,
}

/// The sums over the registers of a HyperLogLog from which its estimate follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Number of registers with the value 0.
    pub(crate) zeros: u64,
    /// Σ 2^(39 - value) over the other registers.
    pub(crate) weight: u64,
}

impl Chunks {
    /// Stores `payload` under a new id. Before the next call, `reader` must show the changes of
    /// this call.
    pub(crate) fn create(
        reader: &dyn Reader,
        database: Database,
        payload: &Bytes,
        batch: &mut Batch,
    ) -> Result<Self> {
        let id = next_id(reader)?;
        batch.put(NEXT_ID_KEY, (id + 1).to_be_bytes().to_vec());

        let mut chunks = Self {
            database,
            id,
            len: payload.len(),
            stored: 0,
            tally: None,
        };
        chunks.put(0, payload, batch);
        Ok(chunks)
    }

    /// Describes the stored chunks with this `id`, if there are any.
    pub(super) fn measure(
        reader: &dyn Reader,
        database: Database,
        id: u64,
    ) -> Result<Option<Self>> {
        let mut chunks = Self {
            database,
            id,
            len: 0,
            stored: 0,
            tally: None,
        };

        for chunk_key in reader.scan_keys(&chunks.keys(0..usize::MAX), Direction::Forward) {
            let chunk_key = chunk_key?;
            let len = reader.value_len(&chunk_key)?.unwrap_or(0);
            chunks.len = offset_of(&chunk_key) + len;
            chunks.stored += len;
        }
        Ok((chunks.stored > 0).then_some(chunks))
    }

    /// Returns the first rule of the layout that the stored chunks violate. Reads only their keys
    /// and lengths.
    pub(crate) fn violation(&self, reader: &dyn Reader) -> Result<Option<&'static str>> {
        let mut end = 0;
        let mut stored = 0;
        for chunk_key in reader.scan_keys(&self.keys(0..usize::MAX), Direction::Forward) {
            let chunk_key = chunk_key?;
            let offset = offset_of(&chunk_key);
            let len = reader.value_len(&chunk_key)?.unwrap_or(0);

            if offset < end {
                return Ok(Some("its chunks overlap"));
            }
            let is_aligned = offset.is_multiple_of(PAGE_BYTES) && end.is_multiple_of(PAGE_BYTES);
            if !is_aligned || !(1..=CHUNK_BYTES).contains(&len) {
                return Ok(Some("a chunk has an invalid offset or length"));
            }

            end = offset.saturating_add(len);
            stored += len;
        }

        let is_complete = end == self.len && stored == self.stored;
        Ok((!is_complete).then_some("its chunks do not add up to its stored length"))
    }

    pub(super) fn decode(database: Database, mut bytes: &[u8]) -> Option<Self> {
        Some(Self {
            database,
            id: bytes.try_get_u64().ok()?,
            len: bytes.try_get_u64().ok()?.try_into().ok()?,
            stored: bytes.try_get_u64().ok()?.try_into().ok()?,
            tally: match bytes {
                [] => None,
                _ => Some(Tally {
                    zeros: bytes.try_get_u64().ok()?,
                    weight: bytes.try_get_u64().ok()?,
                }),
            },
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut encoded = [self.id, self.len as u64, self.stored as u64]
            .map(u64::to_be_bytes)
            .concat();
        if let Some(Tally { zeros, weight }) = self.tally {
            encoded.extend([zeros, weight].map(u64::to_be_bytes).as_flattened());
        }
        encoded
    }

    /// Appends `payload` with a chunk for each page. The value must end at the end of a page.
    pub(crate) fn append_pages(&mut self, payload: &Bytes, batch: &mut Batch) {
        for page in payload.chunks(PAGE_BYTES) {
            self.put(self.len, &payload.slice_ref(page), batch);
            self.len += page.len();
        }
    }

    /// Returns the page with this `number`, which must be a chunk. Only error messages use `key`.
    pub(crate) fn page(&self, reader: &dyn Reader, key: &[u8], number: usize) -> Result<Bytes> {
        let offset = number * PAGE_BYTES;
        let len = PAGE_BYTES.min(self.len.saturating_sub(offset));
        let page = reader
            .get(&self.key(offset))?
            .filter(|page| page.len() == len);
        page.ok_or_else(|| Error::MissingChunk {
            key: String::from_utf8_lossy(key).into_owned(),
        })
    }

    /// Announces calls of [`Chunks::page`], so that a remote store fetches the pages together.
    pub(crate) fn prefetch_pages(&self, reader: &dyn Reader, numbers: impl Iterator<Item = usize>) {
        let keys = Vec::from_iter(numbers.map(|number| self.key(number * PAGE_BYTES)));
        reader.prefetch(&Vec::from_iter(keys.iter().map(AsRef::as_ref)));
    }

    /// Replaces a result of [`Chunks::page`] by as many other bytes.
    pub(crate) fn replace_page(&self, number: usize, page: Vec<u8>, batch: &mut Batch) {
        batch.put(self.key(number * PAGE_BYTES), page);
    }

    /// Returns the bytes in `range`. Only error messages use `key`.
    pub(super) fn read(
        &self,
        reader: &dyn Reader,
        key: &[u8],
        range: Range<usize>,
    ) -> Result<Bytes> {
        let mut bytes = vec![0; range.len()];
        let mut found = 0;
        for entry in self.covering(reader, &range)? {
            let (chunk_key, chunk) = entry?;
            found += copy_overlap(&chunk, offset_of(&chunk_key), &mut bytes, range.start);
        }

        // A lost chunk looks like a gap, but the total length of the real gaps is known: the
        // missing bytes, `range.len() - found`, must not exceed `self.len - self.stored`.
        if found + self.len < range.len() + self.stored {
            let key = String::from_utf8_lossy(key).into_owned();
            return Err(Error::MissingChunk { key });
        }
        Ok(bytes.into())
    }

    /// Writes `patch` at `offset`, and extends the value if necessary.
    pub(crate) fn write(
        &mut self,
        reader: &dyn Reader,
        offset: usize,
        patch: &[u8],
        batch: &mut Batch,
    ) -> Result<()> {
        if patch.is_empty() {
            return Ok(());
        }
        self.tally = None;

        // Decide this before the last page is padded. An append may rewrite earlier pages, which it
        // gets from `reader`, and `reader` does not show the padding in `batch`.
        let end = offset + patch.len();
        let is_appending = end > self.len && self.stored == self.len && offset <= self.len;

        let last_page_end = self.len.next_multiple_of(PAGE_BYTES);
        if offset >= last_page_end {
            // Fill the last page. Limits count bytes, so tiny chunks would let a command such as
            // COPY write millions of records.
            self.write(reader, self.len, &vec![0; last_page_end - self.len], batch)?;
        }
        self.len = self.len.max(end);

        // Once appended pages fill a chunk, they are joined. Otherwise a long value would have so
        // many records that its deletion would make other clients wait.
        let fills_chunk = is_appending && offset / CHUNK_BYTES < end / CHUNK_BYTES;
        let unit = if fills_chunk { CHUNK_BYTES } else { PAGE_BYTES };
        let pages = offset - offset % unit..end.next_multiple_of(PAGE_BYTES).min(self.len);
        let mut bytes = vec![0; pages.len()];
        for entry in self.covering(reader, &pages)? {
            let (chunk_key, chunk) = entry?;
            let at = offset_of(&chunk_key);
            if copy_overlap(&chunk, at, &mut bytes, pages.start) == 0 {
                continue;
            }

            // Keep the parts of the old chunk that lie outside of the rewritten pages.
            self.stored -= chunk.len();
            if at < pages.start {
                self.put(at, &chunk.slice(..pages.start - at), batch);
            } else if at > pages.start {
                // A chunk that begins at `pages.start` needs no deletion: it is overwritten below.
                batch.delete(chunk_key);
            }
            if at + chunk.len() > pages.end {
                self.put(pages.end, &chunk.slice(pages.end - at..), batch);
            }
        }

        copy_overlap(patch, offset, &mut bytes, pages.start);
        self.put(pages.start, &bytes.into(), batch);
        Ok(())
    }

    /// Stores a copy of the value in `database`.
    pub(crate) fn copy(
        &self,
        reader: &dyn Reader,
        database: Database,
        batch: &mut Batch,
    ) -> Result<Self> {
        let id = Self::create(reader, database, &Bytes::new(), batch)?.id;
        let copy = Self {
            database,
            id,
            ..*self
        };

        for entry in reader.scan(&self.keys(0..self.len), Direction::Forward) {
            let (chunk_key, chunk) = entry?;
            batch.put(copy.key(offset_of(&chunk_key)), chunk);
        }
        Ok(copy)
    }

    pub(super) fn remove(&self, reader: &dyn Reader, batch: &mut Batch) -> Result<()> {
        for chunk_key in reader.scan_keys(&self.keys(0..self.len), Direction::Forward) {
            batch.delete(chunk_key?);
        }
        Ok(())
    }

    pub(super) fn usage(&self, reader: &dyn Reader) -> Result<Usage> {
        let mut usage = Usage {
            keys: 0,
            bytes: self.stored as u64,
            ..Usage::default()
        };
        for chunk_key in reader.scan_keys(&self.keys(0..self.len), Direction::Forward) {
            usage.change(&chunk_key?, None, Some(0));
        }
        Ok(usage)
    }

    fn put(&mut self, offset: usize, bytes: &Bytes, batch: &mut Batch) {
        for (index, chunk) in bytes.chunks(CHUNK_BYTES).enumerate() {
            batch.put(
                self.key(offset + index * CHUNK_BYTES),
                bytes.slice_ref(chunk),
            );
        }
        self.stored += bytes.len();
    }

    /// Returns the engine keys and the contents of the chunks that can contain bytes of `range`.
    fn covering<'a>(&self, reader: &'a dyn Reader, range: &Range<usize>) -> Result<Entries<'a>> {
        // A chunk begins at each page that was changed before. It is then found without a search.
        let page_start = range.start - range.start % PAGE_BYTES;
        if range.end <= page_start + PAGE_BYTES {
            let key = self.key(page_start);
            if let Some(chunk) = reader.get(&key)? {
                return Ok(Box::new(std::iter::once(Ok((key, chunk)))));
            }
        }

        // The chunk with the first byte can begin up to `CHUNK_BYTES - 1` bytes before it.
        let before = self.keys(range.start.saturating_sub(CHUNK_BYTES - 1)..range.start + 1);
        let first = reader.scan_keys(&before, Direction::Reverse).next();
        let start = first
            .transpose()?
            .map_or(range.start, |key| offset_of(&key));
        Ok(reader.scan(&self.keys(start..range.end), Direction::Forward))
    }

    /// Returns the engine keys of the chunks that begin in `offsets`.
    fn keys(&self, offsets: Range<usize>) -> KeyRange {
        KeyRange::half_open(self.key(offsets.start), self.key(offsets.end))
    }

    fn key(&self, offset: usize) -> Bytes {
        let [id, offset] = [self.id, offset as u64].map(u64::to_be_bytes);
        self.database.engine_key(Column::Chunks, &id, &offset)
    }
}

pub(super) fn next_id(reader: &dyn Reader) -> Result<u64> {
    Ok(reader.get(NEXT_ID_KEY)?.map_or(0, |id| last_number(&id)))
}

fn offset_of(chunk_key: &[u8]) -> usize {
    last_number(chunk_key) as usize
}

/// Returns the last eight bytes as a big-endian number.
fn last_number(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |number, &byte| number << 8 | u64::from(byte))
}

/// Copies the bytes that two parts of a value have in common, and returns their number. The parts
/// begin at the offsets `source_at` and `target_at`.
fn copy_overlap(source: &[u8], source_at: usize, target: &mut [u8], target_at: usize) -> usize {
    let start = source_at.max(target_at);
    let end = (source_at + source.len()).min(target_at + target.len());
    if start >= end {
        return 0;
    }
    target[start - target_at..end - target_at]
        .copy_from_slice(&source[start - source_at..end - source_at]);
    end - start
}
