//! Hashes, sets, and the members of sorted sets: names with values.
//!
//! A small table is [`Packed`]. Once it outgrows that form, each field is a record, whose key is
//! the digest of its name. The engine keeps all keys in memory, and a digest keeps them short. It
//! also serves as a cursor that is valid on every server, and lets a command seek to a random
//! member.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Buf, Bytes};
use sha2::{Digest, Sha256};
use storage::{Direction, KeyRange};

use super::{Collection, Stored};
use crate::keyspace::{Fault, Packed, PackedField, put_bytes, split_bytes};
use crate::{Error, Result};

const TAG: u8 = b'm';
pub(super) const DIGEST_BYTES: usize = 16;
/// A cursor is the first 53 bits of a digest, because JavaScript has no longer integers.
const CURSOR_SHIFT: u32 = 64 - 53;
/// Maximum length of a table that is listed in one step and in the order of its names.
const SMALL_LEN: u64 = 128;
/// Maximum size of a table that a scan returns in one step, in bytes.
const SMALL_BYTES: u64 = 1 << 20;
/// Number of neighbours among which a random member is chosen. The gaps between digests differ,
/// so the first member after a random digest alone would be an uneven choice.
const NEIGHBOURS: usize = 16;
/// Limits the attempts to draw different fields. It only matters if records are missing.
const ATTEMPTS_PER_FIELD: u64 = 64;

/// A name and its value. The members of a set have empty values.
pub(crate) type Field = (Bytes, Bytes);

/// A map from names to values.
pub(crate) struct Table<'a> {
    pub(crate) collection: Collection<'a>,
}

/// A way to combine tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    /// The names of the first table that no other table has.
    Difference,
}

/// A name, and its values, each with the index of its table.
pub(crate) type Combined = (Bytes, Vec<(usize, Bytes)>);

impl<'a> Table<'a> {
    pub(crate) fn new(collection: Collection<'a>) -> Self {
        Self { collection }
    }

    pub(crate) fn len(&self) -> u64 {
        self.collection.len
    }

    pub(crate) fn get(&self, name: &[u8]) -> Result<Option<Bytes>> {
        if let Some(packed) = self.collection.packed() {
            return Ok(packed.find(name).map(|field| packed.share(field.value)));
        }

        let Some(mut record) = self.collection.get(&key(name))? else {
            return Ok(None);
        };
        let (_, value) = split_bytes(&record).ok_or_else(|| self.collection.damaged())?;
        record.advance(record.len() - value.len());
        Ok(Some(record))
    }

    /// Returns the length of the value of `name` in bytes, without reading it.
    pub(crate) fn value_len(&self, name: &[u8]) -> Result<Option<usize>> {
        if let Some(packed) = self.collection.packed() {
            return Ok(packed.find(name).map(|field| field.value.len()));
        }

        let record_len = self.collection.value_len(&key(name))?;
        Ok(record_len.map(|len| len.saturating_sub(encoded_len(name.len()))))
    }

    pub(crate) fn contains(&self, name: &[u8]) -> Result<bool> {
        Ok(self.value_len(name)?.is_some())
    }

    /// Announces reads or changes of `names`.
    pub(crate) fn prefetch<'b>(&self, names: impl ExactSizeIterator<Item = &'b Bytes>) {
        if names.len() > 1 {
            self.collection.prefetch(names.map(|name| key(name)));
        }
    }

    /// Sets the value of `name`, without reading the old one. Returns true if `name` is new.
    pub(crate) fn insert(&mut self, name: &[u8], value: &[u8]) -> Result<bool> {
        if let Some(packed) = self.collection.packed() {
            let (span, is_new) = match packed.fields().find(|field| field.name >= name) {
                Some(old) if old.name == name => (old.span, false),
                Some(next) => (next.span.start..next.span.start, true),
                None => (packed.end(), true),
            };
            if let Some(changed) = packed.with(span, name, value) {
                let len = self.len() + u64::from(is_new);
                self.collection.set_packed(changed, len);
                return Ok(is_new);
            }

            for field in self.collection.take_packed().fields() {
                self.add_record(field.name, field.value);
            }
        }

        let is_new = self.collection.put(key(name), encode(name, value))?;
        self.collection.len += u64::from(is_new);
        Ok(is_new)
    }

    /// Works like [`Table::insert`], but changes nothing if `name` exists.
    pub(crate) fn insert_new(&mut self, name: &[u8], value: &[u8]) -> Result<bool> {
        if self.contains(name)? {
            return Ok(false);
        }

        match self.collection.packed() {
            Some(_) => drop(self.insert(name, value)?),
            None => self.add_record(name, value),
        }
        Ok(true)
    }

    /// Removes `name`, without reading its value. Returns true if it existed.
    pub(crate) fn remove(&mut self, name: &[u8]) -> Result<bool> {
        if let Some(packed) = self.collection.packed() {
            let Some(field) = packed.find(name) else {
                return Ok(false);
            };
            let rest = packed.without(field.span);
            let len = self.len().saturating_sub(1);
            self.collection.set_packed(rest, len);
            return Ok(true);
        }

        let existed = self.collection.remove(key(name))?;
        self.collection.len = self.len().saturating_sub(existed.into());
        Ok(existed)
    }

    /// Adds the record of a field. The caller must know that `name` is new.
    pub(super) fn add_record(&mut self, name: &[u8], value: &[u8]) {
        self.collection.insert(key(name), encode(name, value));
        self.collection.len += 1;
    }

    /// Changes the record of a field. The caller must know that it exists, with a value of the same
    /// length.
    pub(super) fn replace_record(&mut self, name: &[u8], value: &[u8]) {
        let record = encode(name, value);
        self.collection.replace(key(name), record.len(), record);
    }

    /// Removes the name with this `digest`. The caller must know that it exists, its length, and
    /// the length of its value.
    pub(super) fn delete(&mut self, digest: &[u8], name_len: usize, value_len: usize) {
        let key = [&[TAG], digest].concat().into();
        self.collection
            .delete(key, encoded_len(name_len) + value_len);
        self.collection.len = self.len().saturating_sub(1);
    }

    /// Returns all fields.
    pub(crate) fn fields(&self) -> Result<Stored<'_, Field>> {
        if let Some(packed) = self.collection.packed() {
            return Ok(Box::new(
                packed.fields().map(|field| Ok(share(packed, &field))),
            ));
        }

        let records = self.records_from(0);
        let fields = records.map(|record| record.and_then(|(_, value)| self.decode(value)));
        if self.len() > SMALL_LEN {
            return Ok(Box::new(fields));
        }

        let mut fields: Vec<_> = fields.collect::<Result<_>>()?;
        fields.sort_unstable();
        Ok(Box::new(fields.into_iter().map(Ok)))
    }

    /// Returns the next cursor and the fields from `cursor` on, until `is_full` returns true for
    /// one. Cursor 0 is the start and the end.
    pub(crate) fn page(
        &self,
        cursor: u64,
        mut is_full: impl FnMut(&Field) -> bool,
    ) -> Result<(u64, Vec<Field>)> {
        let is_small = self.len() <= SMALL_LEN && self.collection.stored_bytes() <= SMALL_BYTES;
        if self.collection.packed().is_some() || (cursor == 0 && is_small) {
            return Ok((0, self.fields()?.collect::<Result<_>>()?));
        }

        // A full page still takes the fields that share the cursor of its last one.
        let mut fields = Vec::new();
        let mut last = None;
        for record in self.records_from(cursor << CURSOR_SHIFT) {
            let (key, value) = record?;
            let cursor = (&key[1..]).get_u64() >> CURSOR_SHIFT;
            if last.is_some_and(|last| cursor > last) {
                return Ok((cursor, fields));
            }

            let field = self.decode(value)?;
            if is_full(&field) && last.is_none() {
                last = Some(cursor);
            }
            fields.push(field);
        }
        Ok((0, fields))
    }

    /// Returns `count` different random fields, or all if there are fewer.
    pub(crate) fn sample(&self, count: u64) -> Result<Vec<Field>> {
        if self.is_cheaper_to_read_all(count) {
            let mut fields: Vec<_> = self.fields()?.collect::<Result<_>>()?;
            let count = fields.len().min(count.try_into().unwrap_or(usize::MAX));
            // These are the first steps of a Fisher-Yates shuffle.
            for index in 0..count {
                let other = index + self.random_below(fields.len() - index);
                fields.swap(index, other);
            }
            fields.truncate(count);
            return Ok(fields);
        }

        let mut fields = BTreeMap::new();
        for _ in 0..count * ATTEMPTS_PER_FIELD {
            let (name, value) = self.random_field()?;
            fields.insert(name, value);
            if fields.len() as u64 == count {
                break;
            }
        }
        Ok(fields.into_iter().collect())
    }

    /// Returns `count` random fields, which may repeat; none if the table is empty.
    pub(crate) fn draw(&self, count: u64) -> Result<Stored<'_, Field>> {
        if !self.is_cheaper_to_read_all(count) {
            return Ok(Box::new((0..count).map(|_| self.random_field())));
        }

        let all: Vec<_> = self.fields()?.collect::<Result<_>>()?;
        let count = if all.is_empty() { 0 } else { count };
        let choose = move |_| Ok(all[self.random_below(all.len())].clone());
        Ok(Box::new((0..count).map(choose)))
    }

    /// Returns the names that result from `operation`. Only a union is built in memory; it fails
    /// above the limit on replies.
    pub(crate) fn combine(tables: &[Self], operation: Operation) -> Result<Stored<'_, Combined>> {
        // The order of the values decides how a sum of scores is rounded. This is Redis' order.
        let mut order = Vec::from_iter(0..tables.len());
        if operation != Operation::Difference {
            order.sort_by_key(|&index| tables[index].len());
        }
        if operation == Operation::Union {
            return Self::union(tables, order);
        }

        // Only names of the first table can be in the result. For an intersection, that is the
        // smallest table.
        let fields = tables[order[0]].fields()?;
        let look_up = move |field: Result<Field>| {
            let (name, value) = field?;
            let mut values = vec![(order[0], value)];
            for &index in &order[1..] {
                match (tables[index].get(&name)?, operation) {
                    (Some(value), Operation::Intersection) => values.push((index, value)),
                    (None, Operation::Difference) => {}
                    _ => return Ok(None),
                }
            }
            Ok(Some((name, values)))
        };
        Ok(Box::new(fields.map(look_up).filter_map(Result::transpose)))
    }

    /// Corrects the length if it is wrong.
    pub(crate) fn repair(&mut self) -> Result<Option<Fault>> {
        let len = match self.collection.packed() {
            Some(packed) => packed.fields().count() as u64,
            None => self.collection.count(&range_from(0))?,
        };
        if len == self.collection.len {
            return Ok(None);
        }

        self.collection.len = len;
        Ok(Some(Fault::Length))
    }

    fn union(tables: &[Self], order: Vec<usize>) -> Result<Stored<'_, Combined>> {
        let mut union = BTreeMap::<_, Vec<_>>::new();
        let mut bytes = 0;
        let max_bytes = tables[0].collection.context.max_reply_bytes;

        for index in order {
            for field in tables[index].fields()? {
                let (name, value) = field?;
                bytes += name.len() + size_of::<Field>();
                if bytes > max_bytes {
                    return Err(Error::OverBudget(format!(
                        "the union would take more than {max_bytes} bytes: combine fewer keys"
                    )));
                }
                union.entry(name).or_default().push((index, value));
            }
        }
        Ok(Box::new(union.into_iter().map(Ok)))
    }

    fn is_cheaper_to_read_all(&self, random_fields: u64) -> bool {
        self.len() <= random_fields.saturating_mul(NEIGHBOURS as u64)
    }

    fn random_field(&self) -> Result<Field> {
        if let Some(packed) = self.collection.packed() {
            let field = packed.fields().nth(self.random_below(self.len() as usize));
            return Ok(share(
                packed,
                &field.ok_or_else(|| self.collection.damaged())?,
            ));
        }

        let skipped = self.random_below(NEIGHBOURS);
        let keys = |start| {
            self.collection
                .scan_keys(&range_from(start), Direction::Forward)
        };

        // After the last digest, continue with the first.
        let around = [self.collection.context.random(), 0]
            .into_iter()
            .flat_map(keys);
        let mut chosen = None;
        for key in around.take(skipped + 1) {
            chosen = Some(key?);
        }

        let record = chosen.map(|key| self.collection.get(&key)).transpose()?;
        self.decode(record.flatten().ok_or_else(|| self.collection.damaged())?)
    }

    fn random_below(&self, end: usize) -> usize {
        (self.collection.context.random() % end as u64) as usize
    }

    fn records_from(&self, digest: u64) -> Stored<'_, (Bytes, Bytes)> {
        self.collection
            .scan(&range_from(digest), Direction::Forward)
    }

    fn decode(&self, mut record: Bytes) -> Result<Field> {
        let (name, value) = split_bytes(&record).ok_or_else(|| self.collection.damaged())?;
        let value_offset = record.len() - value.len();

        // Sharing the record between both parts would cost more than copying the name.
        if value.is_empty() {
            record.advance(value_offset - name.len());
            return Ok((record, Bytes::new()));
        }
        let name = Bytes::copy_from_slice(name);
        record.advance(value_offset);
        Ok((name, record))
    }
}

/// Returns a `field` of `packed`, without copying it.
fn share(packed: &Packed, field: &PackedField<'_>) -> Field {
    (packed.share(field.name), packed.share(field.value))
}

/// Returns the record of a field.
fn encode(name: &[u8], value: &[u8]) -> Bytes {
    let mut record = Vec::with_capacity(encoded_len(name.len()) + value.len());
    put_bytes(name, &mut record);
    record.extend(value);
    record.into()
}

/// Returns the number of bytes that a name of `len` bytes takes in its record.
fn encoded_len(len: usize) -> usize {
    // The length comes first, in LEB128: one byte for each digit in base 128.
    len.max(1).ilog(128) as usize + 1 + len
}

/// Returns the keys of the names whose digests begin with `digest` or a greater number.
fn range_from(digest: u64) -> KeyRange {
    KeyRange {
        start: Bound::Included([&[TAG][..], &digest.to_be_bytes()].concat().into()),
        ..KeyRange::prefix(&[TAG])
    }
}

fn key(name: &[u8]) -> Bytes {
    [&[TAG][..], &digest(name)].concat().into()
}

/// Returns the first 128 bits of SHA-256.
pub(super) fn digest(name: &[u8]) -> [u8; DIGEST_BYTES] {
    let full = Sha256::digest(name);
    std::array::from_fn(|index| full[index])
}
