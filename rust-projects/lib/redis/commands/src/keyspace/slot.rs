//! Changes of one key. They keep its head and its extra records consistent.

use bytes::Bytes;
use storage::Batch;

use super::chunks::{CHUNK_BYTES, Chunks};
use super::{Content, Head, encode};
use crate::{Context, Overlay, Result, Version};

/// Maximum length, in bytes, of a value that is rewritten completely when a part of it or its
/// expiry changes. A longer value is moved to chunks at the first such change.
const MAX_REWRITTEN_BYTES: usize = 16 << 10;

/// A key that a command is about to change, and the head that is stored for it.
pub(crate) struct Slot<'a> {
    context: &'a Context<'a>,
    key: &'a [u8],
    /// The stored head, even if it has expired.
    stored: Option<Head>,
}

impl<'a> Slot<'a> {
    /// Reads the head of `key`.
    pub(crate) fn read(context: &'a Context<'a>, key: &'a [u8]) -> Result<Self> {
        let stored = match context.version {
            Version::V0_1 => context.get(key)?,
            _ => Head::read(context.reader, context.database, key)?,
        };
        Ok(Self {
            context,
            key,
            stored,
        })
    }

    /// Prepares to replace the value of `key`. Reads the head only if the key may have extra
    /// records, so [`Slot::head`] can return `None` although the key exists.
    pub(crate) fn blind(context: &'a Context<'a>, key: &'a [u8]) -> Result<Self> {
        if context.version > Version::V0_1 && context.local.may_have_extra_records(key) {
            return Self::read(context, key);
        }
        Ok(Self {
            context,
            key,
            stored: None,
        })
    }

    /// Returns the head if the key exists and has not expired.
    pub(crate) fn head(&self) -> Option<&Head> {
        self.stored
            .as_ref()
            .filter(|head| !head.is_expired(self.context.now))
    }

    /// Returns whether a head was read, even an expired one.
    pub(crate) fn was_found(&self) -> bool {
        self.stored.is_some()
    }

    /// Returns the length of the value in bytes; 0 if the key does not exist.
    pub(crate) fn len(&self) -> usize {
        self.head().map_or(0, Head::len)
    }

    pub(crate) fn expires_at_ms(&self) -> Option<u64> {
        self.head()?.expires_at_ms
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
        } else if self.needs_chunks(payload.len(), CHUNK_BYTES) {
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
        let content = self.head().map_or(&empty, |head| &head.content);
        let mut chunks = match content {
            Content::Chunks(chunks) => *chunks,
            Content::Inline(old) if self.needs_chunks(len, MAX_REWRITTEN_BYTES) => {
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
        let head = Head {
            expires_at_ms: self.expires_at_ms(),
            content: Content::Chunks(chunks),
        };
        self.update(batch, head.encode())?;
        if matches!(content, Content::Inline(_)) {
            self.list_large(batch);
        }
        Ok(len)
    }

    /// Changes the expiry if the key exists. With `None`, the key no longer expires.
    pub(crate) fn set_expiry(&self, batch: &mut Batch, expires_at_ms: Option<u64>) -> Result<()> {
        let Some(head) = self.head() else {
            return Ok(());
        };
        head.unlist(self.context.database, self.key, batch);
        let content = self.reusable_content(batch, head)?;
        self.insert(batch, content, expires_at_ms);
        Ok(())
    }

    /// Removes the key. Returns whether it existed.
    pub(crate) fn remove(&self, batch: &mut Batch) -> Result<bool> {
        // Also remove an expired key, because it would exist again if the clock is set back.
        let removed = match self.context.version {
            Version::V0_1 => self.head(),
            _ => self.stored.as_ref(),
        };
        if let Some(head) = removed {
            head.remove(self.context.reader, self.context.database, self.key, batch)?;
        }
        Ok(self.head().is_some())
    }

    /// Replaces the value and the expiry by those of `source`, another key in the same database.
    /// Removes `source`.
    pub(crate) fn take_from(&self, batch: &mut Batch, source: &Slot<'_>) -> Result<()> {
        let Some(head) = source.head() else {
            return Ok(());
        };
        batch.delete(source.value_key());
        head.unlist(self.context.database, source.key, batch);
        self.remove_extra_records(batch)?;
        let content = self.reusable_content(batch, head)?;
        self.insert(batch, content, head.expires_at_ms);
        Ok(())
    }

    /// Replaces the value and the expiry by those of `source`, the head of another key in any
    /// database.
    pub(crate) fn copy_from(&self, batch: &mut Batch, source: &Head) -> Result<()> {
        match &source.content {
            Content::Inline(payload) => self.set(batch, payload, source.expires_at_ms),
            Content::Chunks(chunks) => {
                self.remove_extra_records(batch)?;
                let copy = chunks.copy(self.context.reader, self.context.database, batch)?;
                self.insert(batch, Content::Chunks(copy), source.expires_at_ms);
                Ok(())
            }
        }
    }

    fn value_key(&self) -> Bytes {
        self.context.database.value_key(self.key)
    }

    fn needs_chunks(&self, len: usize, max_inline_bytes: usize) -> bool {
        len > max_inline_bytes && self.context.version > Version::V0_1
    }

    fn create_chunks(&self, batch: &mut Batch, payload: &Bytes) -> Result<Chunks> {
        Chunks::create(self.context.reader, self.context.database, payload, batch)
    }

    /// Returns the content of `head` for a new head. Moves a long value to chunks, so that it is
    /// never copied again.
    fn reusable_content(&self, batch: &mut Batch, head: &Head) -> Result<Content> {
        match head.inline() {
            Some(payload) if self.needs_chunks(payload.len(), MAX_REWRITTEN_BYTES) => {
                self.create_chunks(batch, payload).map(Content::Chunks)
            }
            _ => Ok(head.content.clone()),
        }
    }

    fn remove_extra_records(&self, batch: &mut Batch) -> Result<()> {
        let Context {
            reader, database, ..
        } = *self.context;
        match &self.stored {
            Some(head) => head.remove_extra_records(reader, database, self.key, batch),
            None => Ok(()),
        }
    }

    /// Writes a head that has the current expiry. If the old value has expired, removes its extra
    /// records.
    fn update(&self, batch: &mut Batch, encoded_head: Bytes) -> Result<()> {
        if self.head().is_none() {
            self.remove_extra_records(batch)?;
        }
        batch.put(self.value_key(), encoded_head);
        Ok(())
    }

    /// Writes a head, and adds the key to the columns `expiry` and `large` as needed.
    fn insert(&self, batch: &mut Batch, content: Content, expires_at_ms: Option<u64>) {
        let head = Head {
            expires_at_ms,
            content,
        };
        batch.put(self.value_key(), head.encode());
        self.list_expiry(batch, expires_at_ms);
        if head.inline().is_none() {
            self.list_large(batch);
        }
    }

    fn list_expiry(&self, batch: &mut Batch, expires_at_ms: Option<u64>) {
        if let Some(at) = expires_at_ms {
            batch.put(self.context.database.expiry_key(at, self.key), "");
            self.context.local.note_extra_record(self.key);
        }
    }

    fn list_large(&self, batch: &mut Batch) {
        batch.put(self.context.database.large_key(self.key), "");
        self.context.local.note_extra_record(self.key);
    }
}
