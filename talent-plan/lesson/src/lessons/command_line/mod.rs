//! Milestones 1 and 2: a program with the commands `set`, `get` and `rm`.

use crate::Lesson;

pub(super) const LESSONS: &[Lesson] = &[];
