//! Sorted sets: a [`Table`] from members to scores, and an index in the order of the scores.
//!
//! A key of the index is the score and the member. Members can be whole jobs, so a long one is cut
//! off and followed by its digest, and the record's value has all of it. Members with equal scores
//! and equal first 256 bytes are therefore stored out of order, and are sorted when they are read.

use std::iter::Peekable;
use std::ops::{Bound, Range};

use bytes::{Buf, Bytes};
use storage::{Direction, KeyRange};

use super::ranks::{self, INDEX};
use super::table::digest;
use super::{Collection, Stored, Table};
use crate::Result;
use crate::keyspace::Fault;

/// Length from which a member counts as long, in bytes.
const LONG_MEMBER_BYTES: usize = 256;
const SCORE_END: usize = INDEX.len() + size_of::<f64>();
/// Length of the part of a key that the long members of one group share.
const GROUP_BYTES: usize = SCORE_END + LONG_MEMBER_BYTES;

/// A member and its score, which is never NaN.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Entry {
    pub(crate) member: Bytes,
    pub(crate) score: f64,
}

/// A point in the order of a sorted set: directly before the entry with this score and member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cut {
    /// A result of [`ordered`].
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
    pub(crate) fn at_score(score: f64, is_after: bool) -> Self {
        Self::at(ordered(score) + u64::from(is_after))
    }

    /// Returns the point before a member with this score, or after it.
    pub(crate) fn at_member(score: f64, member: &Bytes, is_after: bool) -> Self {
        Self {
            score: ordered(score),
            member: match is_after {
                true => storage::successor(member).into(),
                false => member.clone(),
            },
        }
    }

    fn before(entry: &Entry) -> Self {
        Self::at_member(entry.score, &entry.member, false)
    }

    fn is_long(&self) -> bool {
        self.member.len() >= LONG_MEMBER_BYTES
    }

    /// Returns the key in the index; for a long member, the common start of the keys of its group.
    fn prefix(&self) -> Bytes {
        let start = &self.member[..self.member.len().min(LONG_MEMBER_BYTES)];
        [INDEX, &self.score.to_be_bytes(), start].concat().into()
    }

    /// Returns the key and the value of the record in the index.
    fn record(&self) -> (Bytes, Bytes) {
        if self.is_long() {
            let key = [&self.prefix()[..], &digest(&self.member)].concat();
            (key.into(), self.member.clone())
        } else {
            (self.prefix(), Bytes::new())
        }
    }
}

/// A sorted set. Change its table only through the methods of this type.
pub(crate) struct SortedSet<'a>(pub(crate) Table<'a>);

impl<'a> SortedSet<'a> {
    pub(crate) fn new(collection: Collection<'a>) -> Self {
        Self(Table(collection))
    }

    pub(crate) fn into_collection(self) -> Collection<'a> {
        self.0.0
    }

    fn records(&self) -> &Collection<'a> {
        &self.0.0
    }

    pub(crate) fn len(&self) -> u64 {
        self.0.len()
    }

    pub(crate) fn score(&self, member: &[u8]) -> Result<Option<f64>> {
        Ok(self.0.get(member)?.as_deref().map(decode_score))
    }

    /// Announces changes of `members`, so that a remote store gets few requests.
    pub(crate) fn prefetch_changes<'b>(
        &mut self,
        members: impl ExactSizeIterator<Item = &'b Bytes>,
    ) -> Result<()> {
        ranks::prefetch(&mut self.0.0, members.len())?;
        self.0.prefetch(members);
        Ok(())
    }

    /// Sets the score of `member`, and returns the old one. Stores -0 as 0.
    pub(crate) fn insert(&mut self, member: &Bytes, score: f64) -> Result<Option<f64>> {
        let score = score + 0.0;
        let old = self.0.insert(member, &score.to_be_bytes())?;
        let old = old.as_deref().map(decode_score);
        if old != Some(score) {
            if let Some(old) = old {
                self.remove_from_index(member, old)?;
            }
            let (key, value) = Cut::at_member(score, member, false).record();
            self.0.0.insert(key.clone(), value);
            ranks::add(&mut self.0.0, &key)?;
        }
        Ok(old)
    }

    /// Removes `member`. Returns whether it existed.
    pub(crate) fn remove(&mut self, member: &Bytes) -> Result<bool> {
        let Some(score) = self.0.remove(member)? else {
            return Ok(false);
        };
        self.remove_from_index(member, decode_score(&score))?;
        Ok(true)
    }

    /// Removes `entries`, which are different entries of this set.
    pub(crate) fn remove_all(&mut self, entries: &[Entry]) -> Result<()> {
        if !entries.is_empty() && entries.len() as u64 == self.len() {
            self.0.0.clear();
            return Ok(());
        }
        let mut members = entries.iter().map(|entry| &entry.member);
        self.prefetch_changes(members.clone())?;
        members.try_for_each(|member| self.remove(member).map(drop))
    }

    fn remove_from_index(&mut self, member: &Bytes, score: f64) -> Result<()> {
        let (key, value) = Cut::at_member(score, member, false).record();
        self.0.0.delete(key.clone(), &value);
        ranks::remove(&mut self.0.0, &key)
    }

    /// Returns the number of entries before `cut`.
    pub(crate) fn rank(&self, cut: &Cut) -> Result<u64> {
        let mut rank = ranks::count_before(self.records(), &cut.prefix())?;
        if cut.is_long() {
            for entry in self.entries(&KeyRange::prefix(&cut.prefix()), Direction::Forward) {
                rank += u64::from(entry?.member < cut.member);
            }
        }
        Ok(rank)
    }

    /// Returns the entries between two points.
    pub(crate) fn between(&self, cuts: Range<Cut>, direction: Direction) -> Stored<'_, Entry> {
        let keys = KeyRange {
            start: Bound::Included(cuts.start.prefix()),
            end: match cuts.end.is_long() {
                true => KeyRange::prefix(&cuts.end.prefix()).end,
                false => Bound::Excluded(cuts.end.prefix()),
            },
        };
        let is_inside = move |entry: &Result<Entry>| !matches!(entry, Ok(entry) if !cuts.contains(&Cut::before(entry)));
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
        let cuts = match direction {
            Direction::Forward => self.cut_at(ranks.start)?..Cut::LAST,
            Direction::Reverse => Cut::FIRST..self.cut_at(ranks.end)?,
        };
        let count = (ranks.end - ranks.start) as usize;
        Ok(Box::new(self.between(cuts, direction).take(count)))
    }

    /// Corrects the first of these that is wrong: the length, the index, the buckets for ranks.
    pub(crate) fn mend(&mut self) -> Result<Option<Fault>> {
        if let Some(fault) = self.0.mend()? {
            return Ok(Some(fault));
        }
        let (mut missing, mut outdated) = (Vec::new(), Vec::new());
        for field in self.0.fields()? {
            let (member, score) = field?;
            let (key, value) = Cut::at_member(decode_score(&score), &member, false).record();
            if self.records().get(&key)?.is_none() {
                missing.push((key, value));
            }
        }
        for key in self
            .records()
            .scan_keys(&KeyRange::prefix(INDEX), Direction::Forward)
        {
            let key = key?;
            let entry = self.decode(&key)?;
            if self.score(&entry.member)? != Some(entry.score) {
                outdated.push(key);
            }
        }
        if missing.is_empty() && outdated.is_empty() {
            return Ok(ranks::mend(&mut self.0.0)?.then_some(Fault::Ranks));
        }
        for key in outdated {
            self.0.0.remove(key)?;
        }
        for (key, value) in missing {
            self.0.0.insert(key, value);
        }
        Ok(Some(Fault::ScoreIndex))
    }

    /// Returns a point with `rank` entries before it.
    fn cut_at(&self, rank: u64) -> Result<Cut> {
        if rank == 0 {
            return Ok(Cut::FIRST);
        } else if rank == self.len() {
            return Ok(Cut::LAST);
        }
        let key = ranks::key_at(self.records(), rank)?;
        let Some(group) = key.get(..GROUP_BYTES) else {
            return Ok(Cut::before(&self.decode(&key)?));
        };
        let before = ranks::count_before(self.records(), group)?;
        let mut entries = self.entries(&KeyRange::prefix(group), Direction::Forward);
        let entry = entries.nth(rank.saturating_sub(before) as usize);
        Ok(Cut::before(
            &entry.ok_or_else(|| self.records().damaged())??,
        ))
    }

    /// Returns the entries of the index in `keys`, which must not divide a group.
    fn entries(&self, keys: &KeyRange, direction: Direction) -> Stored<'_, Entry> {
        let mut keys = self.records().scan_keys(keys, direction).peekable();
        let mut group = Vec::new();
        Box::new(std::iter::from_fn(move || {
            if group.is_empty() {
                match keys.next()? {
                    Ok(key) if key.len() < GROUP_BYTES => return Some(self.decode(&key)),
                    Ok(key) => group = self.read_group(&key, &mut keys, direction),
                    Err(error) => return Some(Err(error)),
                }
            }
            group.pop()
        }))
    }

    /// Returns the entries of `first` and of the following keys of its group, the last one first.
    fn read_group(
        &self,
        first: &Bytes,
        keys: &mut Peekable<Stored<'_, Bytes>>,
        direction: Direction,
    ) -> Vec<Result<Entry>> {
        let is_alike =
            |key: &Result<Bytes>| matches!(key, Ok(key) if key.starts_with(&first[..GROUP_BYTES]));
        let mut group = vec![self.decode(first)];
        while let Some(key) = keys.next_if(is_alike) {
            group.push(key.and_then(|key| self.decode(&key)));
        }
        group.sort_by_key(|entry| entry.as_ref().ok().map(|entry| entry.member.clone()));
        if direction == Direction::Forward {
            group.reverse();
        }
        group
    }

    fn decode(&self, key: &Bytes) -> Result<Entry> {
        let member = match key.len() {
            ..SCORE_END => None,
            SCORE_END..GROUP_BYTES => Some(key.slice(SCORE_END..)),
            _ => self.records().get(key)?,
        };
        let member = member.ok_or_else(|| self.records().damaged())?;
        let bits = (&key[INDEX.len()..]).get_u64();
        let score = f64::from_bits(if bits >> 63 == 1 {
            bits ^ 1 << 63
        } else {
            !bits
        });
        Ok(Entry { member, score })
    }
}

/// Returns the score in a value of a [`Table`]. The members of a plain set have the score 1.
pub(crate) fn decode_score(value: &[u8]) -> f64 {
    value.try_into().map_or(1.0, f64::from_be_bytes)
}

/// Maps scores to integers with the same order. Both zeros give the same result.
fn ordered(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits ^ 1 << 63
    } else {
        !bits
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use storage::{Batch, Engine, MemoryEngine};

    use super::*;
    use crate::keyspace::Kind;
    use crate::{Context, LocalState};

    /// Returns one of many members; a third of them are long and share their start.
    fn member(number: u16) -> Bytes {
        let padding = if number.is_multiple_of(3) { 300 } else { 0 };
        format!("{}{number}", "x".repeat(padding)).into()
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

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        /// Buckets are small in this test, so the set gets four levels.
        #[test]
        fn ranks_stay_right_while_the_set_grows_and_shrinks(
            steps in prop::collection::vec((0..700_u16, -9..9_i8, 0..10_usize), 3200)
        ) {
            let (engine, local) = (MemoryEngine::new(), LocalState::default());
            let context = Context::unlimited(&engine, &local);
            let mut model = BTreeMap::new();
            for (round, steps) in steps.chunks(200).enumerate() {
                let collection = Collection::open(&context, b"z", Kind::SortedSet);
                let mut set = SortedSet::new(collection.ok().unwrap());
                for &(number, score, chance) in steps {
                    let member = member(number);
                    if chance < [9, 0, 0, 5][round / 4] {
                        let old = model.insert(member.clone(), score).map(f64::from);
                        assert_eq!(set.insert(&member, score.into()).unwrap(), old);
                    } else {
                        assert_eq!(set.remove(&member).unwrap(), model.remove(&member).is_some());
                    }
                }
                assert_eq!(set.mend().unwrap(), None);
                // Sometimes go on with buckets that a repair has built.
                if round % 5 == 3 {
                    set.0.0.numbers[0] += 1;
                    assert_eq!(set.mend().unwrap(), Some(Fault::Ranks));
                }
                check_ranks(&set, &model);
                let mut batch = Batch::new();
                assert!(set.into_collection().save(&mut batch, &[]).is_ok());
                engine.write(&batch).unwrap();
            }
        }
    }
}
