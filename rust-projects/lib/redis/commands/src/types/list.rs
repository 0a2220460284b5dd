//! Lists. The elements have consecutive positions, so an index leads directly to its record.

use std::ops::Range;

use bytes::{Buf, Bytes};
use storage::{Direction, KeyRange};

use super::Collection;
use crate::Result;
use crate::keyspace::Fault;

/// Size of the elements after which [`List::mend`] stops moving more, in bytes.
const MEND_STEP_BYTES: usize = 64 << 20;

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Left,
    Right,
}

impl End {
    /// Returns the direction of a scan that begins at this end.
    pub(crate) fn inwards(self) -> Direction {
        match self {
            Self::Left => Direction::Forward,
            Self::Right => Direction::Reverse,
        }
    }
}

/// A list. The first number of its collection is the position of the first element, as an `i64`.
pub(crate) struct List<'a>(pub(crate) Collection<'a>);

impl List<'_> {
    pub(crate) fn len(&self) -> u64 {
        self.0.len
    }

    /// Returns the element at `index`, which must be below the length.
    pub(crate) fn get(&self, index: u64) -> Result<Bytes> {
        let element = self.0.get(&self.key(index))?;
        element.ok_or_else(|| self.0.damaged())
    }

    /// Replaces the element at `index`, which must be below the length.
    pub(crate) fn set(&mut self, index: u64, element: Bytes) -> Result<()> {
        self.0.put(self.key(index), element).map(drop)
    }

    /// Returns the elements at `indexes`, which must lie within the list.
    pub(crate) fn range(
        &self,
        indexes: Range<u64>,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Bytes>> {
        let keys = KeyRange::half_open(self.key(indexes.start), self.key(indexes.end));
        let mut records = self.0.scan(&keys, direction);
        indexes.map(move |_| Ok(records.next().ok_or_else(|| self.0.damaged())??.1))
    }

    /// Returns the indexes at which `wanted` occurs among the `max_len` elements at one end.
    pub(crate) fn find(
        &self,
        wanted: &Bytes,
        end: End,
        max_len: u64,
    ) -> impl Iterator<Item = Result<u64>> {
        let elements = self.range(0..self.len(), end.inwards());
        (0..max_len)
            .zip(elements)
            .filter_map(move |(distance, element)| {
                let index = match end {
                    End::Left => distance,
                    End::Right => self.len() - 1 - distance,
                };
                element
                    .map(|it| (it == *wanted).then_some(index))
                    .transpose()
            })
    }

    pub(crate) fn push(&mut self, end: End, element: Bytes) {
        let index = match end {
            End::Left => {
                self.0.numbers[0] = self.0.numbers[0].wrapping_sub(1);
                0
            }
            End::Right => self.len(),
        };
        self.0.insert(self.key(index), element);
        self.0.len += 1;
    }

    /// Removes up to `count` elements. Returns them, the outermost first.
    pub(crate) fn pop(&mut self, end: End, count: u64) -> Result<Vec<Bytes>> {
        let count = count.min(self.len());
        let first = if end == End::Left {
            0
        } else {
            self.len() - count
        };
        let elements = match count {
            1 => vec![self.get(first)?],
            _ => Result::from_iter(self.range(first..first + count, end.inwards()))?,
        };
        for element in &elements {
            self.0.len -= 1;
            if end == End::Left {
                self.0.delete(self.key(0), element);
                self.0.numbers[0] = self.0.numbers[0].wrapping_add(1);
            } else {
                self.0.delete(self.key(self.len()), element);
            }
        }
        Ok(elements)
    }

    /// Replaces the elements at `indexes` by `new`. Moves the elements on the shorter side.
    pub(crate) fn splice(&mut self, indexes: Range<u64>, mut new: Vec<Bytes>) -> Result<()> {
        let after = self.len() - indexes.end;
        let end = if indexes.start < after {
            End::Left
        } else {
            End::Right
        };
        let moved = self.pop(end, indexes.start.min(after))?;
        self.pop(end, indexes.end - indexes.start)?;
        if end == End::Left {
            new.reverse();
        }
        for element in new.into_iter().chain(moved.into_iter().rev()) {
            self.push(end, element);
        }
        Ok(())
    }

    /// Removes all elements outside of `indexes`. If these are the majority, builds a new list, so
    /// that they are deleted in the background.
    pub(crate) fn trim(&mut self, indexes: Range<u64>) -> Result<()> {
        if 2 * (indexes.end - indexes.start) < self.len() {
            let kept: Vec<_> = Result::from_iter(self.range(indexes, Direction::Forward))?;
            self.0.clear();
            for element in kept {
                self.push(End::Right, element);
            }
        } else {
            self.pop(End::Right, self.len() - indexes.end)?;
            self.pop(End::Left, indexes.start)?;
        }
        Ok(())
    }

    /// Makes the list consist of all its records, if it does not. To close the gaps in a long list,
    /// save it and call this again.
    pub(crate) fn mend(&mut self) -> Result<Option<Fault>> {
        let keys: Vec<_> =
            Result::from_iter(self.0.scan_keys(&KeyRange::all(), Direction::Forward))?;
        let expected = (0..self.len()).map(|index| self.key(index));
        if expected.eq(keys.iter().cloned()) {
            return Ok(None);
        }
        self.0.len = keys.len() as u64;
        if let Some(mut first) = keys.first().cloned() {
            self.0.numbers[0] = first.try_get_u64().map_err(|_| self.0.damaged())? ^ 1 << 63;
        }
        let mut moved_bytes = 0;
        for (index, key) in (0..).zip(keys) {
            if key != self.key(index) && moved_bytes < MEND_STEP_BYTES {
                let element = self.0.remove(key)?.ok_or_else(|| self.0.damaged())?;
                moved_bytes += size_of::<Bytes>() + element.len();
                self.0.insert(self.key(index), element);
            }
        }
        Ok(Some(Fault::Positions))
    }

    /// Returns the key of an element. With the sign bit flipped, negative positions come first.
    fn key(&self, index: u64) -> Bytes {
        let position = self.0.numbers[0].wrapping_add(index);
        Bytes::copy_from_slice(&(position ^ 1 << 63).to_be_bytes())
    }
}
