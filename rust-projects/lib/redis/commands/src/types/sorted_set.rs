//! Sorted sets: a [`Table`] from members to scores, and an index in the order of the scores.
//!
//! A key of the index is the score and the member. A [long member](super::long_members) is cut off,
//! and the record's value has all of it. A packed table is itself in this order, and has no index.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::{Bound, Range};

use bytes::{Buf, Bytes};
use storage::{Direction, KeyRange};

use super::collection::{MIN_ABANDONED_RECORDS, RecordChange, try_nth};
use super::long_members::{self, LONG_MEMBER_BYTES, group_in};
use super::ranks::{self, Change, INDEX, INDEX_END};
use super::table::{FieldId, digest, same_id};
use super::{Collection, Stored, Table, sort_by_bytes};
use crate::Result;
use crate::keyspace::{Fault, Packed, PackedField};

/// Offset at which the score ends and the member begins, in a key of the index.
const SCORE_END: usize = INDEX.len() + size_of::<f64>();
const SIGN_BIT: u64 = 1 << 63;
/// A set is built again if a command removes this many times as many members as it keeps.
const REBUILD_RATIO: u64 = 16;
/// Number of members from which a full store may lack the memory for a list of their keys.
const LARGE_SET_LEN: u64 = 1 << 15;

/// A member and its score, which is never NaN.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Entry {
    pub(crate) member: Bytes,
    pub(crate) score: f64,
}

/// The side of a score or a member on which a [`Cut`] lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Before,
    After,
}

impl Side {
    pub(crate) fn opposite(self) -> Self {
        match self {
            Self::Before => Self::After,
            Self::After => Self::Before,
        }
    }
}

/// A point in the order of a sorted set: directly before the entry with this score and member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cut {
    /// A result of [`sortable_bits`].
    score: u64,
    member: Bytes,
}

impl Cut {
    pub(crate) const FIRST: Self = Self::at(0);
    pub(crate) const LAST: Self = Self::at(u64::MAX);

    const fn at(score: u64) -> Self {
        let member = Bytes::new();
        Self { score, member }
    }

    /// Returns the point before all members with this score, or after them.
    pub(crate) fn at_score(score: f64, side: Side) -> Self {
        match side {
            Side::Before => Self::at(sortable_bits(score)),
            Side::After => Self::at(sortable_bits(score) + 1),
        }
    }

    /// Returns the point before a member with this score, or after it.
    pub(crate) fn at_member(score: f64, member: &Bytes, side: Side) -> Self {
        Self {
            score: sortable_bits(score),
            member: match side {
                Side::Before => member.clone(),
                Side::After => storage::successor(member).into(),
            },
        }
    }

    fn before(entry: &Entry) -> Self {
        Self::at_member(entry.score, &entry.member, Side::Before)
    }

    /// Returns true if this point lies after `field`.
    fn follows(&self, field: &PackedField<'_>) -> bool {
        let score = sortable_bits(decode_score(field.value));
        (score, field.name) < (self.score, &self.member[..])
    }

    fn is_long(&self) -> bool {
        self.member.len() >= LONG_MEMBER_BYTES
    }

    /// Returns the key in the index of `set`; for a long member, its group.
    fn prefix(&self, set: &Collection<'_>) -> Result<Bytes> {
        let start = key_start(self.score, &self.member);
        if self.is_long() {
            long_members::group_of(set, &start, &self.member)
        } else {
            Ok(start)
        }
    }
}

/// A member whose score changes. `None` means that it is not in the set.
struct Move<'a> {
    member: &'a [u8],
    id: FieldId,
    old: Option<f64>,
    new: Option<f64>,
}

/// The arrangement of a selection of keys within the score index.
#[derive(Clone, Copy)]
enum Layout {
    /// No other key lies between them.
    Consecutive,
    /// Other keys may lie between them.
    Scattered,
}

/// A sorted set. Change its table only through the methods of this type.
pub(crate) struct SortedSet<'a> {
    pub(crate) members: Table<'a>,
}

impl<'a> SortedSet<'a> {
    pub(crate) fn new(collection: Collection<'a>) -> Self {
        let members = Table::new(collection);
        Self { members }
    }

    pub(crate) fn into_collection(self) -> Collection<'a> {
        self.members.collection
    }

    fn records(&self) -> &Collection<'a> {
        &self.members.collection
    }

    pub(crate) fn len(&self) -> u64 {
        self.members.len()
    }

    pub(crate) fn score(&self, member: &[u8]) -> Result<Option<f64>> {
        Ok(self.members.get(member)?.as_deref().map(decode_score))
    }

    /// Sets the score of each member.
    pub(crate) fn insert_all<'b>(
        &mut self,
        entries: impl Iterator<Item = (&'b [u8], f64)>,
    ) -> Result<()> {
        let (members, scores): (Vec<_>, Vec<_>) = entries.unzip();
        self.update(&members, |index, _| Some(scores[index]))
    }

    /// Adds, changes or removes `members`. `decide` gets the index of each one and its score so
    /// far, and returns its new score, where `None` means absence. Only the calls for equal
    /// members are in order. Stores -0 as 0.
    pub(crate) fn update(
        &mut self,
        members: &[&[u8]],
        mut decide: impl FnMut(usize, Option<f64>) -> Option<f64>,
    ) -> Result<()> {
        let mut decide = |index, old| decide(index, old).map(|score| score + 0.0);

        let mut done = 0;
        while let Some(packed) = self.records().packed()
            && let Some(member) = members.get(done)
        {
            let old = packed.find(member).map(|field| decode_score(field.value));
            let new = decide(done, old);
            if old != new {
                self.move_packed(member, old, new)?;
            }
            done += 1;
        }

        let rest = &members[done..];
        let mut moves = Vec::with_capacity(rest.len());
        for equal in self
            .members
            .sorted_ids(rest.iter().copied())
            .chunk_by(same_id)
        {
            let (id, index) = equal[0];
            let member = rest[index];
            let old = match self.members.look_up(member, || id) {
                Err(error) if error.damaged_value().is_some() => Some(self.score_in_index(member)?),
                value => value?.as_deref().map(decode_score),
            };

            let new = equal
                .iter()
                .fold(old, |score, (_, index)| decide(done + index, score));
            if old != new {
                moves.push(Move {
                    member,
                    id,
                    old,
                    new,
                });
            }
        }
        self.move_records(&moves)
    }

    /// Changes a member of a packed set. If it does not fit, all members get records.
    fn move_packed(&mut self, member: &[u8], old: Option<f64>, new: Option<f64>) -> Result<()> {
        if old.is_some() {
            self.members.remove_packed(member);
        }
        let Some(score) = new else {
            return Ok(());
        };

        let collection = &mut self.members.collection;
        let len = collection.len;
        let packed = collection.take_packed();
        let next = packed
            .fields()
            .find(|field| (decode_score(field.value), field.name) > (score, member));
        let span = next.map_or(packed.end(), |next| next.span.start..next.span.start);
        if let Some(changed) = packed.with(span, member, &score.to_be_bytes()) {
            collection.set_packed(changed, len + 1);
            return Ok(());
        }

        let entries = packed
            .fields()
            .map(|field| (field.name, decode_score(field.value)));
        let moves = entries
            .chain([(member, score)])
            .map(|(member, score)| Move {
                member,
                id: FieldId::of(member),
                old: None,
                new: Some(score),
            });
        self.move_records(&Vec::from_iter(moves))
    }

    /// Changes different members in the table, then in the index, and then in the tree of ranks.
    fn move_records(&mut self, moves: &[Move<'_>]) -> Result<()> {
        if moves.is_empty() {
            return Ok(());
        }
        self.members.apply(moves.iter().map(|step| {
            let score = step.new.map(f64::to_be_bytes);
            let old_len = step.old.map(|_| size_of::<f64>());
            step.id
                .change(step.member, old_len, score.as_ref().map(|score| &score[..]))
        }));

        let set = &mut self.members.collection;
        let mut old_records = Vec::new();
        for step in moves {
            if let Some(score) = step.old {
                let key = index_key(set, score, step.member, || step.id)?;
                old_records.push((key, index_value(step.member).len()));
            }
        }
        sort_by_bytes(&mut old_records, |(key, _)| key);
        set.delete_all(old_records.iter().cloned());
        let removed = Vec::from_iter(old_records.into_iter().map(|(key, _)| key));
        long_members::release_references(set, &removed)?;

        let added = add_to_index(set, moves)?;
        ranks::record(
            set,
            Change {
                removed: &removed,
                added: &added,
            },
        )
    }

    /// Removes the first `count` entries in `direction`, and returns them.
    pub(crate) fn pop(&mut self, count: usize, direction: Direction) -> Result<Vec<Entry>> {
        if self.records().packed().is_some() {
            let entries = self.between(Cut::FIRST..Cut::LAST, direction).take(count);
            let entries: Vec<_> = entries.collect::<Result<_>>()?;
            self.remove_run(&entries)?;
            return Ok(entries);
        }

        let mut entries = Vec::new();
        let mut records = Vec::new();
        for key in self
            .keys_by_member(&KeyRange::half_open(INDEX, INDEX_END), direction)
            .take(count)
        {
            let key = key?;
            let entry = self.decode(key.clone())?;
            records.push((key, index_value(&entry.member).len()));
            entries.push(entry);
        }
        self.remove_records_of_run(records)?;
        Ok(entries)
    }

    /// Removes `entries`, which are consecutive entries of this set, in either direction.
    pub(crate) fn remove_run(&mut self, entries: &[Entry]) -> Result<()> {
        if self.records().packed().is_some() {
            entries
                .iter()
                .for_each(|entry| self.members.remove_packed(&entry.member));
            return Ok(());
        }

        let mut records = Vec::with_capacity(entries.len());
        for Entry { member, score } in entries {
            let key = index_key(self.records(), *score, member, || FieldId::of(member))?;
            records.push((key, index_value(member).len()));
        }
        self.remove_records_of_run(records)
    }

    /// Works like [`SortedSet::remove_records`] for the `records` of consecutive entries, in any
    /// order.
    fn remove_records_of_run(&mut self, mut records: Vec<(Bytes, usize)>) -> Result<()> {
        records.sort_unstable();

        // The keys of a group are not in the order of its members.
        if records.iter().any(|(key, _)| group_in(key).is_some()) {
            self.remove_records(records, Layout::Scattered)
        } else {
            self.remove_records(records, Layout::Consecutive)
        }
    }

    /// Removes the entries between two points, and returns their number. Reads no long member,
    /// unless one of the points lies within its group.
    pub(crate) fn remove_between(&mut self, cuts: &Range<Cut>) -> Result<u64> {
        if let Some(packed) = self.records().packed() {
            let removed = Vec::from_iter(packed_between(packed, cuts.clone()));
            let count = removed.len() as u64;
            if let Some((first, last)) = removed.first().zip(removed.last()) {
                let rest = packed.without(first.span.start..last.span.end);
                let len = self.len().saturating_sub(count);
                self.members.collection.set_packed(rest, len);
            }
            return Ok(count);
        }

        let keys = index_range(self.records(), cuts)?;
        let is_large_range = || {
            let mut inside = self.records().scan_keys(&keys, Direction::Forward);
            inside.nth(MIN_ABANDONED_RECORDS as usize - 1).is_some()
        };
        let divides_group = cuts.start.is_long() || cuts.end.is_long();
        if self.len() >= LARGE_SET_LEN && !divides_group && is_large_range() {
            let count = self
                .rank(&cuts.end)?
                .saturating_sub(self.rank(&cuts.start)?);
            if self.rebuild_without(&keys, count)? {
                return Ok(count);
            }
        }

        let mut records = self.index_records(&keys)?;
        let mut outside = Vec::new();
        for cut in [&cuts.start, &cuts.end]
            .into_iter()
            .filter(|cut| cut.is_long())
        {
            // A long member can divide its group, whose other part stays.
            let group = cut.prefix(self.records())?;
            let start = records.partition_point(|(key, _)| *key < group);
            let len = records[start..].partition_point(|(key, _)| key.starts_with(&group));

            let mut inside = Vec::new();
            for (key, value_len) in records.drain(start..start + len) {
                if cuts.contains(&Cut::before(&self.decode(key.clone())?)) {
                    inside.push((key, value_len));
                } else {
                    outside.push(key);
                }
            }
            records.splice(start..start, inside);
        }

        let layout = match &records[..] {
            [(first, _), .., (last, _)] if outside.iter().any(|key| first < key && key < last) => {
                Layout::Scattered
            }
            _ => Layout::Consecutive,
        };
        let count = records.len() as u64;
        self.remove_records(records, layout)?;
        Ok(count)
    }

    /// Returns each key of the index in `keys` with the length of its value, in order.
    fn index_records(&self, keys: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        // Only long members have a value. A remote store must fetch values to know their lengths,
        // whereas it may already have the keys.
        let mut records = Vec::new();
        for key in self.records().scan_keys(keys, Direction::Forward) {
            let key = key?;
            if group_in(&key).is_some() {
                return self.records().value_lens(keys);
            }
            records.push((key, 0));
        }
        Ok(records)
    }

    /// Removes the entries with these `records` in the index. Each is a key and the length of its
    /// value, and they are in order.
    fn remove_records(&mut self, records: Vec<(Bytes, usize)>, layout: Layout) -> Result<()> {
        if !records.is_empty() && records.len() as u64 == self.len() {
            self.members.collection.clear();
            return Ok(());
        }

        if let ([(first, _), .., (last, _)], Layout::Consecutive) = (&records[..], layout) {
            let keys = KeyRange {
                start: Bound::Included(first.clone()),
                end: Bound::Included(last.clone()),
            };
            if self.rebuild_without(&keys, records.len() as u64)? {
                return Ok(());
            }
        }

        let mut members = Vec::with_capacity(records.len());
        for (key, value_len) in &records {
            // The key of a long member ends with its digest, and the value is the member.
            let member = match group_in(key) {
                Some(_) => FieldId::at_end_of(key).map(|id| (id, *value_len)),
                None => key
                    .get(SCORE_END..)
                    .map(|member| (FieldId::of(member), member.len())),
            };
            members.push(member.ok_or_else(|| self.records().damaged())?);
        }
        members.sort_unstable_by_key(|&(id, _)| id);
        self.members.apply(
            members
                .into_iter()
                .map(|(id, len)| id.deletion(len, size_of::<f64>())),
        );

        let set = &mut self.members.collection;
        match layout {
            Layout::Consecutive => set.delete_run(&records),
            Layout::Scattered => set.delete_all(records.iter().cloned()),
        }

        let removed = &Vec::from_iter(records.into_iter().map(|(key, _)| key));
        long_members::release_references(set, removed)?;
        ranks::record(
            set,
            Change {
                removed,
                added: &[],
            },
        )
    }

    /// Removes the `count` entries whose index keys are in `keys` by adding the others to a new
    /// set, if those are so few and so short that this is cheaper. Returns false otherwise.
    fn rebuild_without(&mut self, keys: &KeyRange, count: u64) -> Result<bool> {
        if count < MIN_ABANDONED_RECORDS.max(REBUILD_RATIO * self.len().saturating_sub(count)) {
            return Ok(false);
        }

        let before = KeyRange {
            end: beside(&keys.start),
            ..KeyRange::prefix(INDEX)
        };
        let after = KeyRange {
            start: beside(&keys.end),
            ..KeyRange::prefix(INDEX)
        };
        let mut kept = Vec::new();
        for range in [before, after] {
            for key in self.records().scan_keys(&range, Direction::Forward) {
                let key = key?;
                if group_in(&key).is_some() {
                    return Ok(false);
                }
                kept.push(self.decode(key)?);
            }
        }

        self.members.collection.clear();
        self.insert_all(kept.iter().map(|entry| (&entry.member[..], entry.score)))?;
        Ok(true)
    }

    /// Searches the whole index for the score of `member`, whose record in the table is damaged.
    fn score_in_index(&self, member: &[u8]) -> Result<f64> {
        let digest = digest(member);
        let is_other = |key: &Bytes| match group_in(key) {
            Some(_) => !key.ends_with(&digest),
            None => key.get(SCORE_END..) != Some(member),
        };

        let mut keys = self
            .records()
            .scan_keys(&KeyRange::prefix(INDEX), Direction::Forward);
        let key = keys.find(|key| !key.as_ref().is_ok_and(is_other));
        self.score_in(&key.ok_or_else(|| self.records().damaged())??)
    }

    /// Returns the number of entries before `cut`.
    pub(crate) fn rank(&self, cut: &Cut) -> Result<u64> {
        if let Some(packed) = self.records().packed() {
            return Ok(packed_between(packed, Cut::FIRST..cut.clone()).count() as u64);
        }

        let prefix = cut.prefix(self.records())?;
        let mut rank = ranks::count_before(self.records(), &prefix)?;
        if cut.is_long() {
            for entry in self.entries(&KeyRange::prefix(&prefix), Direction::Forward) {
                rank += u64::from(entry?.member < cut.member);
            }
        }
        Ok(rank)
    }

    /// Returns the entries between two points.
    pub(crate) fn between(&self, cuts: Range<Cut>, direction: Direction) -> Stored<'_, Entry> {
        if let Some(packed) = self.records().packed() {
            let fields = packed_between(packed, cuts);
            let entry = |field| Ok(packed_entry(packed, &field));
            return match direction {
                Direction::Forward => Box::new(fields.map(entry)),
                Direction::Reverse => Box::new(Vec::from_iter(fields).into_iter().rev().map(entry)),
            };
        }

        let keys = match index_range(self.records(), &cuts) {
            Ok(keys) => keys,
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };

        // Only a long member can divide a group, whose other part is then outside.
        if !cuts.start.is_long() && !cuts.end.is_long() {
            return self.entries(&keys, direction);
        }
        let is_inside = move |entry: &Result<Entry>| match entry {
            Ok(entry) => cuts.contains(&Cut::before(entry)),
            Err(_) => true,
        };
        Box::new(self.entries(&keys, direction).filter(is_inside))
    }

    /// Returns the entries with these ranks, which must lie within the set. Ranks count from the
    /// lowest score in both directions.
    pub(crate) fn at_ranks(
        &self,
        ranks: Range<u64>,
        direction: Direction,
    ) -> Result<Stored<'_, Entry>> {
        if ranks.is_empty() {
            return Ok(Box::new(std::iter::empty()));
        }

        if ranks.end - ranks.start == 1 && ranks.start > 0 && ranks.end < self.len() {
            return Ok(Box::new(std::iter::once(self.entry_at(ranks.start))));
        }

        let cuts = match direction {
            Direction::Forward => self.cut_at(ranks.start)?..Cut::LAST,
            Direction::Reverse => Cut::FIRST..self.cut_at(ranks.end)?,
        };
        let count = (ranks.end - ranks.start) as usize;
        Ok(Box::new(self.between(cuts, direction).take(count)))
    }

    /// Corrects the first of these that is wrong: the members and the index, the length, the
    /// tree of ranks. The table and the index each have all entries, so one restores the other.
    pub(crate) fn repair(&mut self) -> Result<Option<Fault>> {
        if self.records().packed().is_some() {
            return self.members.repair();
        }

        if !self.has_exact_index()? {
            self.restore_index()?;
            return Ok(Some(Fault::ScoreIndex));
        }
        if let Some(wrong_length) = self.members.repair()? {
            return Ok(Some(wrong_length));
        }
        Ok(ranks::repair(&mut self.members.collection)?.then_some(Fault::Ranks))
    }

    /// Returns true if the index has an entry for each member, and no others. Takes constant
    /// memory.
    fn has_exact_index(&self) -> Result<bool> {
        let mut members = 0;
        for record in self.expected_index()? {
            let (key, value) = record?;
            if self.records().get(&key)? != Some(value) {
                return Ok(false);
            }
            members += 1;
        }

        // More members than entries would be duplicates, which no change of the index can fix.
        Ok(self.records().count(&KeyRange::prefix(INDEX))? <= members)
    }

    /// Returns the records of the index that follow from the table.
    fn expected_index(&self) -> Result<Stored<'_, (Bytes, Bytes)>> {
        Ok(Box::new(self.members.fields()?.map(|field| {
            let (member, score) = field?;
            let key = index_key(self.records(), decode_score(&score), &member, || {
                FieldId::of(&member)
            })?;
            Ok((key, member.slice_ref(index_value(&member))))
        })))
    }

    /// Adds the members that only the index has to the table, and then rebuilds the index.
    fn restore_index(&mut self) -> Result<()> {
        let mut only_indexed = Vec::new();
        for key in self
            .records()
            .scan_keys(&KeyRange::prefix(INDEX), Direction::Forward)
        {
            let entry = self.decode(key?)?;
            if !self.members.contains(&entry.member)? {
                only_indexed.push(entry);
            }
        }
        for entry in &only_indexed {
            self.members
                .insert(&entry.member, &entry.score.to_be_bytes())?;
        }
        self.members.repair()?;

        let index: BTreeMap<_, _> = self.expected_index()?.collect::<Result<_>>()?;
        let collection = &mut self.members.collection;
        collection
            .make_equal(&KeyRange::prefix(INDEX), index)
            .map(drop)
    }

    /// Returns a point with `rank` entries before it.
    pub(crate) fn cut_at(&self, rank: u64) -> Result<Cut> {
        if rank == 0 {
            return Ok(Cut::FIRST);
        }
        if rank == self.len() {
            return Ok(Cut::LAST);
        }

        let Entry { member, score } = self.entry_at(rank)?;
        let score = sortable_bits(score);
        Ok(Cut { score, member })
    }

    /// Returns the entry with `rank` entries before it. `rank` must be below the length.
    pub(crate) fn entry_at(&self, rank: u64) -> Result<Entry> {
        if let Some(packed) = self.records().packed() {
            let field = packed.fields().nth(rank as usize);
            let field = field.ok_or_else(|| self.records().damaged())?;
            return Ok(packed_entry(packed, &field));
        }

        let key = ranks::key_at(self.records(), rank)?;
        let Some(group) = group_in(&key) else {
            return self.decode(key);
        };

        // The keys of a group are not in the order of its members, but most groups have only one.
        if self.records().count(&KeyRange::prefix(group))? == 1 {
            return self.decode(key);
        }
        let earlier_keys = KeyRange::half_open(key.slice_ref(group), key.clone());
        let offset = self.records().count(&earlier_keys)?;
        let entries = self.entries(&KeyRange::prefix(group), Direction::Forward);
        try_nth(entries, offset as usize)?.ok_or_else(|| self.records().damaged())
    }

    /// Returns the entries of the index in `keys`, which must not divide a group.
    fn entries(&self, keys: &KeyRange, direction: Direction) -> Stored<'_, Entry> {
        Box::new(
            self.keys_by_member(keys, direction)
                .map(|key| self.decode(key?)),
        )
    }

    /// Returns the keys of [`SortedSet::entries`], in the same order.
    fn keys_by_member<'b>(
        &'b self,
        keys: &KeyRange,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Bytes>> + use<'a, 'b> {
        let mut keys = self.records().scan_keys(keys, direction).peekable();
        let mut group = Vec::new();
        std::iter::from_fn(move || {
            if group.is_empty() {
                let first = match keys.next()? {
                    Ok(key) if group_in(&key).is_some() => key,
                    other => return Some(other),
                };
                match self.take_group(first, &mut keys, direction) {
                    Ok(sorted) => group = sorted,
                    Err(error) => return Some(Err(error)),
                }
            }
            group.pop().map(Ok)
        })
    }

    /// Returns `first` and the following keys of its group, sorted by member against `direction`.
    fn take_group(
        &self,
        first: Bytes,
        keys: &mut Peekable<Stored<'_, Bytes>>,
        direction: Direction,
    ) -> Result<Vec<Bytes>> {
        let mut group = vec![first];
        while let Some(key) =
            keys.next_if(|key| matches!(key, Ok(key) if group_in(key) == group_in(&group[0])))
        {
            group.push(key?);
        }
        if group.len() == 1 {
            return Ok(group);
        }

        let mut by_member = BTreeMap::new();
        for key in group {
            by_member.insert(self.decode(key.clone())?.member, key);
        }
        Ok(match direction {
            Direction::Forward => by_member.into_values().rev().collect(),
            Direction::Reverse => by_member.into_values().collect(),
        })
    }

    fn score_in(&self, key: &[u8]) -> Result<f64> {
        let mut score = key
            .get(INDEX.len()..SCORE_END)
            .ok_or_else(|| self.records().damaged())?;
        Ok(from_sortable_bits(score.get_u64()))
    }

    fn decode(&self, mut key: Bytes) -> Result<Entry> {
        let damaged = || self.records().damaged();
        let score = self.score_in(&key)?;
        let member = if group_in(&key).is_some() {
            self.records().get(&key)?.ok_or_else(damaged)?
        } else {
            key.advance(SCORE_END);
            key
        };
        Ok(Entry { member, score })
    }
}

/// Returns the bound of the keys that lie outside of a range with this `bound`.
fn beside(bound: &Bound<Bytes>) -> Bound<Bytes> {
    match bound.clone() {
        Bound::Included(key) => Bound::Excluded(key),
        Bound::Excluded(key) => Bound::Included(key),
        Bound::Unbounded => unreachable!("a range of the score index has two bounds"),
    }
}

/// Returns the keys of the index between two points, and the rest of the groups at both ends.
fn index_range(set: &Collection<'_>, cuts: &Range<Cut>) -> Result<KeyRange> {
    let end = cuts.end.prefix(set)?;
    Ok(KeyRange {
        start: Bound::Included(cuts.start.prefix(set)?),
        end: if cuts.end.is_long() {
            KeyRange::prefix(&end).end
        } else {
            Bound::Excluded(end)
        },
    })
}

/// Returns the key of `member` in the index; for a long one, only its start. `score` is a result of
/// [`sortable_bits`].
fn key_start(score: u64, member: &[u8]) -> Bytes {
    let start = &member[..member.len().min(LONG_MEMBER_BYTES)];
    [INDEX, &score.to_be_bytes(), start].concat().into()
}

/// Returns the key that `member` has in the index of `set`. Calls `id` only if it is long.
fn index_key(
    set: &Collection<'_>,
    score: f64,
    member: &[u8],
    id: impl FnOnce() -> FieldId,
) -> Result<Bytes> {
    let start = key_start(sortable_bits(score), member);
    if member.len() < LONG_MEMBER_BYTES {
        return Ok(start);
    }
    Ok(id().after(&long_members::group_of(set, &start, member)?))
}

/// Returns the value that `member` has in the index.
fn index_value(member: &[u8]) -> &[u8] {
    if member.len() < LONG_MEMBER_BYTES {
        &[]
    } else {
        member
    }
}

/// Adds a record to the index of `set` for each new score. Returns their keys in order.
fn add_to_index(set: &mut Collection<'_>, moves: &[Move<'_>]) -> Result<Vec<Bytes>> {
    let mut keys = Vec::new();
    let mut long_keys = Vec::new();
    for &Move {
        member, id, new, ..
    } in moves
    {
        let Some(score) = new else { continue };
        let start = key_start(sortable_bits(score), member);
        if member.len() < LONG_MEMBER_BYTES {
            keys.push(start);
        } else {
            // The key of a long member depends on those that were added before it.
            let key = id.after(&long_members::new_group(set, &start, member)?);
            set.insert(key.clone(), Bytes::copy_from_slice(member));
            long_keys.push(key);
        }
    }

    sort_by_bytes(&mut keys, |key| key);
    set.apply(keys.iter().map(|key| RecordChange {
        key: key.clone(),
        old_len: None,
        value: Some(Bytes::new()),
    }));

    if !long_keys.is_empty() {
        keys.append(&mut long_keys);
        keys.sort_unstable();
    }
    Ok(keys)
}

/// Returns the fields of a packed set that lie between two points.
fn packed_between(packed: &Packed, cuts: Range<Cut>) -> impl Iterator<Item = PackedField<'_>> {
    let Range { start, end } = cuts;
    let from_start = packed
        .fields()
        .skip_while(move |field| start.follows(field));
    from_start.take_while(move |field| end.follows(field))
}

fn packed_entry(packed: &Packed, field: &PackedField<'_>) -> Entry {
    Entry {
        member: packed.share(field.name),
        score: decode_score(field.value),
    }
}

/// Returns the score in a value of a [`Table`]. The members of a plain set have the score 1.
pub(crate) fn decode_score(value: &[u8]) -> f64 {
    value.try_into().map_or(1.0, f64::from_be_bytes)
}

/// Maps scores to integers with the same order. Both zeros give the same result.
fn sortable_bits(score: f64) -> u64 {
    // The bits of a float sort by magnitude. Setting the sign bit puts the positive scores last,
    // and inverting a negative score puts the larger magnitudes first. Adding 0 turns -0 into 0.
    let bits = (score + 0.0).to_bits();
    if bits & SIGN_BIT == 0 {
        bits ^ SIGN_BIT
    } else {
        !bits
    }
}

/// Undoes [`sortable_bits`].
fn from_sortable_bits(number: u64) -> f64 {
    let bits = if number & SIGN_BIT != 0 {
        number ^ SIGN_BIT
    } else {
        !number
    };
    f64::from_bits(bits)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use storage::{Batch, Engine, MemoryEngine};

    use super::*;
    use crate::keyspace::Kind;
    use crate::types::visits::Visited;
    use crate::{Context, LocalState};

    /// Returns one of many members. Most are long, and differ at one or two distant places.
    fn member(number: u16) -> Bytes {
        let padding = |len: u16| "x".repeat(len.into());
        match number % 4 {
            0 => number.to_string(),
            1 => format!("{}{number}", padding(300)),
            2 => format!("{}{}{}{number}", padding(300), number % 3, padding(40)),
            _ => padding(250 + 5 * number),
        }
        .into()
    }

    fn check_ranks(set: &SortedSet<'_>, model: &BTreeMap<Bytes, i8>) {
        let mut sorted = Vec::from_iter(model.iter().map(|(member, &score)| (score, member)));
        sorted.sort();
        assert_eq!(set.len(), sorted.len() as u64);
        for (rank, (score, member)) in (0..).zip(sorted).step_by(7) {
            let entry = Entry {
                member: member.clone(),
                score: score.into(),
            };
            assert_eq!(set.rank(&Cut::before(&entry)).unwrap(), rank);
            for direction in [Direction::Forward, Direction::Reverse] {
                let mut found = set.at_ranks(rank..rank + 1, direction).unwrap();
                assert_eq!(found.next().unwrap().unwrap(), entry);
            }
        }
    }

    #[test]
    fn set_without_a_tree_has_ranks_and_gets_a_tree_at_its_next_change() {
        let engine = MemoryEngine::new();
        let local = LocalState::default();
        let context = Context::unlimited(&engine, &local);
        let collection = Collection::open(&context, b"z", Kind::SortedSet);
        let mut set = SortedSet::new(collection.ok().unwrap());

        let mut model = BTreeMap::from_iter((0..100).map(|number| (member(number), 1)));
        set.insert_all(model.keys().map(|member| (&member[..], 1.0)))
            .unwrap();

        // An earlier version had other records for ranks, and their levels in the header.
        let old_records = BTreeMap::from([("r\x01s".into(), "d".into())]);
        let collection = &mut set.members.collection;
        collection
            .make_equal(&KeyRange::prefix(b"r"), old_records)
            .unwrap();
        collection.header.next_rank_node = 1;
        assert_eq!(set.repair().unwrap(), None);
        check_ranks(&set, &model);

        model.insert(member(100), 0);
        set.update(&[&member(100)], |_, _| Some(0.0)).unwrap();
        assert!(set.records().header.next_rank_node > 1);
        assert_eq!(set.repair().unwrap(), None);
        check_ranks(&set, &model);
    }

    #[test]
    fn first_change_with_fast_counts_removes_the_tree() {
        let mut engine = Visited::new(false);
        let local = LocalState::default();
        let mut model = BTreeMap::new();

        for (round, counts_fast) in (0..).zip([false, true, true, false]) {
            engine.counts_fast = counts_fast;
            let context = Context::unlimited(&engine, &local);
            let collection = Collection::open(&context, b"z", Kind::SortedSet);
            let mut set = SortedSet::new(collection.ok().unwrap());
            check_ranks(&set, &model);

            let added = Vec::from_iter((0..100).map(|number| member(100 * round + number)));
            model.extend(added.iter().map(|member| (member.clone(), 1)));
            set.insert_all(added.iter().map(|member| (&member[..], 1.0)))
                .unwrap();

            let has_tree = set.records().has_record_in(&KeyRange::prefix(b"r"));
            assert_eq!(has_tree.unwrap(), !counts_fast);
            assert_eq!(set.repair().unwrap(), None);

            let mut batch = Batch::new();
            assert!(set.into_collection().save(&mut batch, &[]).is_ok());
            engine.data.write(&batch).unwrap();
            assert_eq!(crate::integrity::check(&engine).unwrap(), []);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        /// Buckets are small in this test, so the set gets four levels. In some rounds, the engine
        /// counts fast instead.
        #[test]
        fn ranks_stay_right_while_the_set_grows_and_shrinks(
            steps in prop::collection::vec((0..700_u16, -2..2_i8, 0..10_usize), 3200),
            bulk_lens in prop::collection::vec(prop::sample::select(&[1, 2, 30, 200][..]), 16),
            counts_fast in prop::collection::vec(prop::bool::weighted(0.25), 16),
        ) {
            let mut engine = Visited::new(false);
            let local = LocalState::default();
            let mut model = BTreeMap::new();
            for (round, steps) in steps.chunks(200).enumerate() {
                engine.counts_fast = counts_fast[round];
                let context = Context::unlimited(&engine, &local);
                let collection = Collection::open(&context, b"z", Kind::SortedSet);
                let mut set = SortedSet::new(collection.ok().unwrap());
                for steps in steps.chunks(bulk_lens[round]) {
                    let members = Vec::from_iter(steps.iter().map(|&(number, ..)| member(number)));
                    let decide = |index: usize, old| {
                        let (_, score, chance) = steps[index];
                        let new = (chance < [9, 0, 0, 5][round / 4]).then_some(score);
                        assert_eq!(old, model.remove(&members[index]).map(f64::from));
                        model.extend(new.map(|score| (members[index].clone(), score)));
                        new.map(f64::from)
                    };
                    set.update(&Vec::from_iter(members.iter().map(AsRef::as_ref)), decide).unwrap();
                }
                if round % 3 == 2 {
                    let ranks = set.len() / 4..set.len() / 2;
                    for entry in set.at_ranks(ranks.clone(), Direction::Forward).unwrap() {
                        model.remove(&entry.unwrap().member);
                    }
                    let cuts = set.cut_at(ranks.start).unwrap()..set.cut_at(ranks.end).unwrap();
                    assert_eq!(set.remove_between(&cuts).unwrap(), ranks.end - ranks.start);
                }
                assert_eq!(set.repair().unwrap(), None);
                // Sometimes go on with a tree that a repair has built.
                if round % 5 == 3 && set.records().header.next_rank_node > 0 {
                    set.members.collection.header.next_rank_node = 0;
                    assert_eq!(set.repair().unwrap(), Some(Fault::Ranks));
                }
                check_ranks(&set, &model);
                let mut batch = Batch::new();
                assert!(set.into_collection().save(&mut batch, &[]).is_ok());
                engine.data.write(&batch).unwrap();
            }
        }
    }
}
