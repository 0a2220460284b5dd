//! Hashes, sets, and the members of sorted sets: names with values.
//!
//! A small table is [`Packed`]. Once it outgrows that form, each field is a record, whose key is
//! the digest of its name. The engine keeps all keys in memory, and a digest keeps them short. It
//! also serves as a cursor that is valid on every server, and lets a command seek to a random
//! member.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Buf, Bytes};
use storage::{Direction, KeyRange};

use super::collection::RecordChange;
use super::{Collection, Stored, sort_by_bytes};
use crate::keyspace::{
    Fault, Kind, Packed, PackedField, RECORD_PREFIX_BYTES, put_bytes, split_bytes,
};
use crate::{Error, Result};

/// The first byte of the key of each field's record.
pub(crate) const TAG: u8 = b'm';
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

/// The digest of a name. It sorts like the key of the name's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FieldId(u128);

impl FieldId {
    pub(super) fn of(name: &[u8]) -> Self {
        Self(u128::from_be_bytes(digest(name)))
    }

    /// Returns the digest with which `key` ends.
    pub(super) fn at_end_of(key: &[u8]) -> Option<Self> {
        Some(Self(u128::from_be_bytes(*key.last_chunk()?)))
    }

    /// Returns `prefix` followed by this digest.
    pub(super) fn after(self, prefix: &[u8]) -> Bytes {
        [prefix, &self.0.to_be_bytes()].concat().into()
    }

    /// Returns the change that gives the field `name` a new `value`, or deletes it. `old_len` is
    /// the length of its value so far.
    pub(super) fn change(
        self,
        name: &[u8],
        old_len: Option<usize>,
        value: Option<&[u8]>,
    ) -> RecordChange {
        RecordChange {
            key: Bytes::copy_from_slice(&self.key()),
            old_len: old_len.map(|len| encoded_len(name.len()) + len),
            value: value.map(|value| encode(name, value)),
        }
    }

    /// Returns the change that deletes a field whose name and value have these lengths.
    pub(super) fn deletion(self, name_len: usize, value_len: usize) -> RecordChange {
        RecordChange {
            key: Bytes::copy_from_slice(&self.key()),
            old_len: Some(encoded_len(name_len) + value_len),
            value: None,
        }
    }

    fn key(self) -> [u8; 1 + DIGEST_BYTES] {
        let mut key = [TAG; 1 + DIGEST_BYTES];
        key[1..].copy_from_slice(&self.0.to_be_bytes());
        key
    }
}

impl<'a> Table<'a> {
    /// Minimum size of the record of a field without its name and value, in bytes.
    pub(crate) const FIELD_OVERHEAD_BYTES: usize = RECORD_PREFIX_BYTES + 1 + DIGEST_BYTES + 1;

    pub(crate) fn new(collection: Collection<'a>) -> Self {
        Self { collection }
    }

    pub(crate) fn len(&self) -> u64 {
        self.collection.len
    }

    pub(crate) fn get(&self, name: &[u8]) -> Result<Option<Bytes>> {
        self.look_up(name, || FieldId::of(name))
    }

    /// Returns the value of each of `names`.
    pub(crate) fn get_all(&self, names: &[Bytes]) -> impl Iterator<Item = Result<Option<Bytes>>> {
        let mut ids = Vec::new();
        if self.collection.packed().is_none() {
            ids.extend(names.iter().map(|name| FieldId::of(name)));
            self.prefetch(ids.iter().copied());
        }
        names
            .iter()
            .enumerate()
            .map(move |(index, name)| self.look_up(name, || ids[index]))
    }

    /// Returns the value of `name`. Hashing is slow, so this calls `id` only if it needs a record.
    pub(super) fn look_up(
        &self,
        name: &[u8],
        id: impl FnOnce() -> FieldId,
    ) -> Result<Option<Bytes>> {
        if let Some(packed) = self.collection.packed() {
            return Ok(packed.find(name).map(|field| packed.share(field.value)));
        }
        if self.collection.kind == Kind::Set {
            return Ok(self.stored_len(name, id())?.map(|_| Bytes::new()));
        }

        let Some(mut record) = self.collection.get(&id().key())? else {
            return Ok(None);
        };
        let (_, value) = split_bytes(&record).ok_or_else(|| self.collection.damaged())?;
        record.advance(record.len() - value.len());
        Ok(Some(record))
    }

    /// Returns the length of the value of `name` in bytes, without reading it.
    pub(crate) fn value_len(&self, name: &[u8]) -> Result<Option<usize>> {
        match self.collection.packed() {
            Some(packed) => Ok(packed.find(name).map(|field| field.value.len())),
            None => self.stored_len(name, FieldId::of(name)),
        }
    }

    pub(crate) fn contains(&self, name: &[u8]) -> Result<bool> {
        Ok(self.value_len(name)?.is_some())
    }

    /// Sets the value of `name`, without reading the old one.
    pub(crate) fn insert(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        self.insert_all(&[(name, value)])
    }

    /// Adds `members` to a set.
    pub(crate) fn add_members<'b>(
        &mut self,
        members: impl IntoIterator<Item = &'b Bytes>,
    ) -> Result<()> {
        let fields = members.into_iter().map(|member| (&member[..], &[][..]));
        self.insert_all(&Vec::from_iter(fields))
    }

    /// Sets names to values, without reading the old ones. Of two values for a name, the later one
    /// counts. An existing member of a set is not a change.
    pub(crate) fn insert_all(&mut self, fields: &[(&[u8], &[u8])]) -> Result<()> {
        let is_set = self.collection.kind == Kind::Set;
        if let Some(packed) = self.collection.packed() {
            if let Some((packed, added)) = pack_with(packed, fields) {
                if added > 0 || !is_set {
                    self.collection.set_packed(packed, self.len() + added);
                }
                return Ok(());
            }

            let packed = self.collection.take_packed();
            let old = packed.fields().map(|field| (field.name, field.value));
            return self.insert_all(&Vec::from_iter(old.chain(fields.iter().copied())));
        }

        let mut changes = Vec::with_capacity(fields.len());
        for equal in self
            .sorted_ids(fields.iter().map(|&(name, _)| name))
            .chunk_by(same_id)
        {
            let (id, index) = equal[equal.len() - 1];
            let (name, value) = fields[index];
            let old_len = self.stored_len(name, id)?;
            if old_len.is_none() || !is_set {
                changes.push(id.change(name, old_len, Some(value)));
            }
        }
        self.apply(changes.into_iter());
        Ok(())
    }

    /// Removes `names`, without reading their values. Returns how many existed.
    pub(crate) fn remove_all(&mut self, names: &[Bytes]) -> Result<u64> {
        let before = self.len();
        if self.collection.packed().is_some() {
            names.iter().for_each(|name| self.remove_packed(name));
            return Ok(before - self.len());
        }

        let mut changes = Vec::with_capacity(names.len());
        for equal in self
            .sorted_ids(names.iter().map(AsRef::as_ref))
            .chunk_by(same_id)
        {
            let (id, index) = equal[0];
            let name = &names[index];
            changes.extend(
                self.stored_len(name, id)?
                    .map(|len| id.deletion(name.len(), len)),
            );
        }
        self.apply(changes.into_iter());
        Ok(before - self.len())
    }

    /// Removes `name` from the packed fields, if they have it.
    pub(super) fn remove_packed(&mut self, name: &[u8]) {
        if let Some(packed) = self.collection.packed()
            && let Some(field) = packed.find(name)
        {
            let rest = packed.without(field.span);
            self.collection
                .set_packed(rest, self.len().saturating_sub(1));
        }
    }

    /// Returns the id and the index of each of `names`, in order, and announces their reads. The
    /// engine finds and changes neighbouring records faster than scattered ones.
    pub(super) fn sorted_ids<'b>(
        &self,
        names: impl Iterator<Item = &'b [u8]>,
    ) -> Vec<(FieldId, usize)> {
        let mut ids = Vec::from_iter(names.map(FieldId::of).zip(0..));
        ids.sort_unstable();
        self.prefetch(ids.iter().map(|&(id, _)| id));
        ids
    }

    /// Changes the records of different fields, and updates the length.
    pub(super) fn apply(&mut self, changes: impl ExactSizeIterator<Item = RecordChange>) {
        let mut len = self.len();
        self.collection.apply(changes.inspect(|change| {
            len += u64::from(change.value.is_some());
            len = len.saturating_sub(change.old_len.is_some().into());
        }));
        self.collection.len = len;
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
        sort_by_bytes(&mut fields, |(name, _)| name);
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

    /// Returns the names that result from `operation`, each with a summary of its values. `fold`
    /// gets the summary so far, the index of a table, and the value there. Only a union is
    /// built in memory; it fails above the limit on replies.
    pub(crate) fn combine<'b, T: 'b>(
        tables: &'b [Self],
        operation: Operation,
        fold: impl Fn(Option<T>, usize, &[u8]) -> T + 'b,
    ) -> Result<Stored<'b, (Bytes, T)>> {
        // The order of the values decides how a sum of scores is rounded. This is Redis' order.
        let mut order = Vec::from_iter(0..tables.len());
        if operation != Operation::Difference {
            order.sort_by_key(|&index| tables[index].len());
        }
        if operation == Operation::Union {
            return Self::union(tables, order, fold);
        }

        // Only names of the first table can be in the result. For an intersection, that is the
        // smallest table.
        let fields = tables[order[0]].fields_with_ids()?;
        let look_up = move |field: Result<(Field, Option<FieldId>)>| {
            let ((name, value), mut known_id) = field?;
            let mut summary = fold(None, order[0], &value);
            for &index in &order[1..] {
                let id = || *known_id.get_or_insert_with(|| FieldId::of(&name));
                match (tables[index].look_up(&name, id)?, operation) {
                    (Some(value), Operation::Intersection) => {
                        summary = fold(Some(summary), index, &value);
                    }
                    (None, Operation::Difference) => {}
                    _ => return Ok(None),
                }
            }
            Ok(Some((name, summary)))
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

    fn union<'b, T: 'b>(
        tables: &[Self],
        order: Vec<usize>,
        fold: impl Fn(Option<T>, usize, &[u8]) -> T + 'b,
    ) -> Result<Stored<'b, (Bytes, T)>> {
        let mut fields = Vec::new();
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
                fields.push((name, index, value));
            }
        }

        // The sort is stable, so the values of a name stay in the order of their tables.
        sort_by_bytes(&mut fields, |(name, ..)| name);
        let mut fields = fields.into_iter().peekable();
        Ok(Box::new(std::iter::from_fn(move || {
            let (name, index, value) = fields.next()?;
            let mut summary = fold(None, index, &value);
            while let Some((_, index, value)) = fields.next_if(|(other, ..)| *other == name) {
                summary = fold(Some(summary), index, &value);
            }
            Some(Ok((name, summary)))
        })))
    }

    /// Works like [`Table::fields`]. A long table also returns the ids, which are in its keys.
    fn fields_with_ids(&self) -> Result<Stored<'_, (Field, Option<FieldId>)>> {
        if self.collection.packed().is_some() || self.len() <= SMALL_LEN {
            return Ok(Box::new(self.fields()?.map(|field| Ok((field?, None)))));
        }

        Ok(Box::new(self.records_from(0).map(|record| {
            let (key, value) = record?;
            Ok((self.decode(value)?, FieldId::at_end_of(&key)))
        })))
    }

    /// Returns the length of the value in the record of `name`, which has this `id`.
    fn stored_len(&self, name: &[u8], id: FieldId) -> Result<Option<usize>> {
        let record_len = self.collection.value_len(&id.key())?;
        Ok(record_len.map(|len| len.saturating_sub(encoded_len(name.len()))))
    }

    fn prefetch(&self, ids: impl ExactSizeIterator<Item = FieldId>) {
        if ids.len() > 1 {
            self.collection.prefetch(ids.map(FieldId::key));
        }
    }

    fn is_cheaper_to_read_all(&self, random_fields: u64) -> bool {
        if self.collection.packed().is_some() && random_fields == 1 {
            return self.len() == 0;
        }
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
        let from_start = range_from(self.collection.context.random());
        let mut chosen = self
            .collection
            .nth_key(&from_start, Direction::Forward, skipped)?;
        if chosen.is_none() {
            // After the last digest, continue with the first.
            let passed = self.collection.count(&from_start)? as usize;
            let keys = self
                .collection
                .scan_keys(&range_from(0), Direction::Forward);
            for key in keys.take(skipped.saturating_sub(passed) + 1) {
                chosen = Some(key?);
            }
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

/// Returns true if two results of [`Table::sorted_ids`] belong to the same name.
pub(super) fn same_id((one, _): &(FieldId, usize), (other, _): &(FieldId, usize)) -> bool {
    one == other
}

/// Returns `packed` with `fields`, and the number of new names; `None` if they do not fit.
fn pack_with(packed: &Packed, fields: &[(&[u8], &[u8])]) -> Option<(Packed, u64)> {
    if let &[(name, value)] = fields {
        let (span, added) = match packed.fields().find(|field| field.name >= name) {
            Some(old) if old.name == name && old.value == value => {
                return Some((packed.clone(), 0));
            }
            Some(old) if old.name == name => (old.span, 0),
            Some(next) => (next.span.start..next.span.start, 1),
            None => (packed.end(), 1),
        };
        return Some((packed.with(span, name, value)?, added));
    }

    if fields.len() > Packed::MAX_FIELDS && packed.fields().next().is_none() {
        // Unless most names repeat, they cannot fit, and sorting them would be wasted.
        return None;
    }

    // The newest value of each name comes first, and the stable sort keeps it there.
    let mut all = Vec::from_iter(fields.iter().rev().copied());
    all.extend(packed.fields().map(|field| (field.name, field.value)));
    let old_len = all.len() - fields.len();
    sort_by_bytes(&mut all, |(name, _)| name);
    all.dedup_by_key(|(name, _)| *name);
    Some((Packed::new(&all)?, (all.len() - old_len) as u64))
}

/// Returns a `field` of `packed`, without copying it.
fn share(packed: &Packed, field: &PackedField<'_>) -> Field {
    (packed.share(field.name), packed.share(field.value))
}

/// Returns the record of a field.
fn encode(name: &[u8], value: &[u8]) -> Bytes {
    let mut record = Vec::with_capacity(encoded_len(name.len()) + value.len());
    put_bytes(name, &mut record);
    record.extend_from_slice(value);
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

/// Returns the first 128 bits of BLAKE3. Names with equal digests would share a record, so the hash
/// must be collision-resistant.
pub(super) fn digest(name: &[u8]) -> [u8; DIGEST_BYTES] {
    let full = blake3::hash(name);
    std::array::from_fn(|index| full.as_bytes()[index])
}
