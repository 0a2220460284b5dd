//! Sums of groups of points. Filling the buckets, weighting them, and looking up multiples in a
//! table are all this one task.

use std::ops::Range;

use crate::Wiped;
use crate::affine::Reference;

/// Groups of references to a list of points. They are wiped, because they reveal digits.
pub(crate) struct Groups {
    pub(crate) references: Wiped<Reference>,
    /// The groups. None is empty, and each has another target.
    pub(crate) spans: Wiped<Span>,
}

/// A range of references, and the index of the sum to which their points are added.
#[derive(Clone, Copy, Default)]
pub(crate) struct Span {
    pub(crate) start: u32,
    pub(crate) len: u32,
    pub(crate) target: u32,
}

impl Span {
    pub(crate) fn range(self) -> Range<usize> {
        self.start as usize..(self.start + self.len) as usize
    }
}

impl Groups {
    /// Creates an empty list with room for this many groups, and this many references in all.
    pub(crate) fn with_capacity(groups: usize, references: usize) -> Self {
        Self {
            references: Wiped::with_capacity(references),
            spans: Wiped::with_capacity(groups),
        }
    }

    /// Appends a group, unless it is empty.
    pub(crate) fn push(&mut self, target: usize, references: impl Iterator<Item = Reference>) {
        let start = self.references.len();
        self.references.extend(references);
        if self.references.len() > start {
            self.spans.push(Span {
                start: start as u32,
                len: (self.references.len() - start) as u32,
                target: target as u32,
            });
        }
    }
}
