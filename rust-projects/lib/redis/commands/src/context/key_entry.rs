//! Changes of one key. They keep its metadata and its extra records consistent.

use bytes::Bytes;
use storage::Batch;

use crate::error::{CommandResult, WRONG_TYPE, refuse};
use crate::keyspace::{CHUNK_BYTES, Chunks, Content, Kind, Large, Metadata, Records, encode};
use crate::{Context, Overlay, Result};

/// Maximum length, in bytes, of a value that is rewritten completely when its name or its
/// expiry changes. A longer value is moved to chunks at the first such change.
const MAX_REWRITTEN_BYTES: usize = 16 << 10;
/// The same for a change of a part of the value, which clients tend to repeat.
const MAX_PATCHED_BYTES: usize = 4 << 10;

/// A key that a command is about to change, and the metadata that is stored for it.
pub(crate) struct KeyEntry<'a> {
    context: &'a Context<'a>,
    key: &'a [u8],
    /// The stored metadata, even if it has expired.
    stored: Option<Metadata>,
}

impl<'a> KeyEntry<'a> {
    /// Reads the metadata of `key`.
    pub(crate) fn read(context: &'a Context<'a>, key: &'a [u8]) -> Result<Self> {
        let stored = Metadata::read(context.reader, context.database, key)?;
        Ok(Self {
            context,
            key,
            stored,
        })
    }

    /// Works like [`KeyEntry::read`], but refuses the command if the value is not a string.
    pub(crate) fn read_string(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Self> {
        let entry = Self::read(context, key)?;
        match entry.metadata().and_then(Metadata::collection) {
            Some(_) => refuse(WRONG_TYPE),
            None => Ok(entry),
        }
    }

    /// Prepares to replace the value of `key`. Reads the metadata only if the key may have extra
    /// records, so [`KeyEntry::metadata`] can return `None` although the key exists.
    pub(crate) fn for_overwrite(context: &'a Context<'a>, key: &'a [u8]) -> Result<Self> {
        if context.local.may_have_extra_records(key) {
            return Self::read(context, key);
        }
        Ok(Self {
            context,
            key,
            stored: None,
        })
    }

    /// Returns the metadata if the key exists and has not expired.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.stored
            .as_ref()
            .filter(|metadata| !metadata.is_expired(self.context.now))
    }

    /// Returns whether metadata was read, even if it has expired.
    pub(crate) fn was_found(&self) -> bool {
        self.stored.is_some()
    }

    /// Returns the length of the value in bytes; 0 if the key does not exist.
    pub(crate) fn len(&self) -> usize {
        self.metadata().map_or(0, Metadata::len)
    }

    pub(crate) fn expires_at_ms(&self) -> Option<u64> {
        self.metadata()?.expires_at_ms
    }

    /// Replaces the value and the expiry. If the expiry time has passed, removes the key.
    pub(crate) fn set(
        &self,
        batch: &mut Batch,
        payload: &Bytes,
        expires_at_ms: Option<u64>,
    ) -> Result<()> {
        self.remove_extra_records(batch)?;

        if expires_at_ms.is_some_and(|at| self.context.now.has_passed(at)) {
            batch.delete(self.value_key());
        } else if payload.len() > CHUNK_BYTES {
            let content = Content::Chunks(self.create_chunks(batch, payload)?);
            self.insert(batch, content, expires_at_ms);
        } else {
            batch.put(self.value_key(), encode(payload, expires_at_ms));
            self.list_expiry(batch, expires_at_ms);
        }
        Ok(())
    }

    /// Replaces a value that does not have chunks, and keeps the expiry.
    pub(crate) fn set_inline(&self, batch: &mut Batch, payload: &[u8]) -> Result<()> {
        self.update(batch, encode(payload, self.expires_at_ms()))
    }

    /// Writes `patch` at `offset` into the value, and keeps the expiry. A gap before `offset`
    /// consists of zero bytes. Returns the new length.
    pub(crate) fn write_at(&self, batch: &mut Batch, offset: usize, patch: &[u8]) -> Result<usize> {
        let len = self.len().max(offset + patch.len());
        let empty = Content::Inline(Bytes::new());
        let mut reader = Overlay::new(self.context.reader);
        let content = self.metadata().map_or(&empty, |metadata| &metadata.content);

        let mut chunks = match content {
            Content::Collection(_) => unreachable!("the entry comes from `read_string`"),
            Content::Chunks(chunks) => *chunks,
            Content::Inline(old) if len > MAX_PATCHED_BYTES => {
                // The write below reads the new chunks, which so far exist only in the batch.
                let before = batch.len();
                let chunks = self.create_chunks(batch, old)?;
                reader.apply(&batch.ops()[before..]);
                chunks
            }
            Content::Inline(old) => {
                let mut payload = vec![0; len];
                payload[..old.len()].copy_from_slice(old);
                payload[offset..][..patch.len()].copy_from_slice(patch);
                self.set_inline(batch, &payload)?;
                return Ok(len);
            }
        };

        chunks.write(&reader, offset, patch, batch)?;
        let metadata = Metadata {
            expires_at_ms: self.expires_at_ms(),
            content: Content::Chunks(chunks),
        };
        self.update(batch, metadata.encode())?;
        if matches!(content, Content::Inline(_)) {
            self.list_large(batch, &metadata);
        }
        Ok(len)
    }

    /// Changes the expiry if the key exists. With `None`, the key no longer expires.
    pub(crate) fn set_expiry(&self, batch: &mut Batch, expires_at_ms: Option<u64>) -> Result<()> {
        let Some(metadata) = self.metadata() else {
            return Ok(());
        };

        metadata.unlist(self.context.database, self.key, batch);
        let content = self.reusable_content(batch, metadata)?;
        self.insert(batch, content, expires_at_ms);
        Ok(())
    }

    /// Removes the key. Returns whether it existed.
    pub(crate) fn remove(&self, batch: &mut Batch) -> Result<bool> {
        // Also remove an expired key, because it would exist again if the clock is set back.
        if let Some(metadata) = &self.stored {
            metadata.remove(self.context.reader, self.context.database, self.key, batch)?;
        }
        Ok(self.metadata().is_some())
    }

    /// Replaces the value and the expiry by those of `source`, another key in the same database.
    /// Removes `source`.
    pub(crate) fn take_from(&self, batch: &mut Batch, source: &KeyEntry<'_>) -> Result<()> {
        let Some(metadata) = source.metadata() else {
            return Ok(());
        };

        batch.delete(source.value_key());
        metadata.unlist(self.context.database, source.key, batch);

        self.remove_extra_records(batch)?;
        let content = self.reusable_content(batch, metadata)?;
        self.insert(batch, content, metadata.expires_at_ms);
        Ok(())
    }

    /// Replaces the value and the expiry by those of `source`, the metadata of another key in any
    /// database.
    pub(crate) fn copy_from(&self, batch: &mut Batch, source: &Metadata) -> Result<()> {
        match &source.content {
            Content::Inline(payload) => self.set(batch, payload, source.expires_at_ms),
            Content::Chunks(chunks) => {
                let copy = chunks.copy(self.context.reader, self.context.database, batch)?;
                self.replace(batch, Content::Chunks(copy), source.expires_at_ms)
            }
            Content::Collection(descriptor) => {
                let mut copy = descriptor.clone();
                if let Records::Large(large) = &mut copy.records {
                    let Context { reader, limits, .. } = *self.context;
                    let target = self.allocate(descriptor.kind)?;
                    *large = large.copy(reader, target, limits.batch_bytes, batch)?;
                }
                self.replace(batch, Content::Collection(copy), source.expires_at_ms)
            }
        }
    }

    /// Removes the old value, and stores `content` with this expiry.
    pub(crate) fn replace(
        &self,
        batch: &mut Batch,
        content: Content,
        expires_at_ms: Option<u64>,
    ) -> Result<()> {
        self.remove_extra_records(batch)?;
        self.insert(batch, content, expires_at_ms);
        Ok(())
    }

    /// Stores the new content of an existing key, which keeps its chunks or records and its expiry.
    pub(crate) fn update_content(&self, batch: &mut Batch, content: Content) {
        let metadata = Metadata {
            expires_at_ms: self.expires_at_ms(),
            content,
        };
        batch.put(self.value_key(), metadata.encode());

        let was_large = self.metadata().is_some_and(Metadata::is_large);
        if metadata.is_large() && !was_large {
            self.list_large(batch, &metadata);
        } else if was_large && !metadata.is_large() {
            batch.delete(self.context.database.large_key(self.key));
        }
    }

    /// Returns an unused place for the records of a large collection.
    pub(crate) fn allocate(&self, kind: Kind) -> Result<Large> {
        let context = self.context;
        Large::allocate(
            context.reader,
            context.database,
            self.key,
            kind,
            context.random(),
        )
    }

    fn value_key(&self) -> Bytes {
        self.context.database.value_key(self.key)
    }

    fn create_chunks(&self, batch: &mut Batch, payload: &Bytes) -> Result<Chunks> {
        Chunks::create(self.context.reader, self.context.database, payload, batch)
    }

    /// Returns the content of `metadata` for new metadata. Moves a long value to chunks, so that it
    /// is never copied again.
    fn reusable_content(&self, batch: &mut Batch, metadata: &Metadata) -> Result<Content> {
        match metadata.inline() {
            Some(payload) if payload.len() > MAX_REWRITTEN_BYTES => {
                self.create_chunks(batch, payload).map(Content::Chunks)
            }
            _ => Ok(metadata.content.clone()),
        }
    }

    fn remove_extra_records(&self, batch: &mut Batch) -> Result<()> {
        let Context {
            reader, database, ..
        } = *self.context;
        match &self.stored {
            Some(metadata) => metadata.remove_extra_records(reader, database, self.key, batch),
            None => Ok(()),
        }
    }

    /// Writes a metadata record that has the current expiry. If the old value has expired, removes
    /// its extra records.
    fn update(&self, batch: &mut Batch, encoded_metadata: Bytes) -> Result<()> {
        if self.metadata().is_none() {
            self.remove_extra_records(batch)?;
        }
        batch.put(self.value_key(), encoded_metadata);
        Ok(())
    }

    /// Writes a metadata record, and adds the key to the columns `expiry` and `large` as needed.
    fn insert(&self, batch: &mut Batch, content: Content, expires_at_ms: Option<u64>) {
        let metadata = Metadata {
            expires_at_ms,
            content,
        };
        batch.put(self.value_key(), metadata.encode());
        self.list_expiry(batch, expires_at_ms);
        self.list_large(batch, &metadata);
    }

    /// Adds the key to the column `expiry` if it expires.
    fn list_expiry(&self, batch: &mut Batch, expires_at_ms: Option<u64>) {
        if let Some(at) = expires_at_ms {
            batch.put(self.context.database.expiry_key(at, self.key), "");
            self.context.local.note_extra_record(self.key);
        }
    }

    /// Adds the key to the column `large` if its value has records of its own.
    fn list_large(&self, batch: &mut Batch, metadata: &Metadata) {
        if let Some(id) = metadata.listing() {
            batch.put(self.context.database.large_key(self.key), id.to_vec());
            self.context.local.note_extra_record(self.key);
        }
    }
}
