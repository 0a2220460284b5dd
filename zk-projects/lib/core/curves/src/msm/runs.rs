//! Adds up groups of points in [lanes](crate::lanes).
//!
//! Each lane gets a *run*: a group, or a part of a long one. The runs are sorted by their length,
//! so that those of one [`Batch`] end at about the same step.

use super::groups::{Groups, Span};
use crate::Wiped;
use crate::affine::{Batch, Point, Reference};
use crate::field::Arithmetic;
use crate::lanes::Lanes;

/// The largest number of points in a run.
const MAX_RUN: usize = 32;

/// Adds the points of each group to its sum. No reference is to infinity.
pub(crate) fn add_groups<L: Lanes<Field: Arithmetic>>(
    points: &[Point<L>],
    groups: &Groups,
    sums: &mut [Point<L>],
) {
    // Each step costs an inversion, and each cut costs a little too. This length balances them.
    let limit = (groups.references.len().isqrt() / 10).clamp(2, MAX_RUN) as u32;

    // The first run of a group goes to the group's sum, and each later one to a part.
    let most_parts = groups.references.len() / limit as usize;
    let mut runs = Wiped::with_capacity(groups.spans.len() + most_parts);
    let mut long = Wiped::with_capacity(most_parts);
    let mut parts = 0;
    for &Span { start, len, target } in groups.spans.iter() {
        let first = Span {
            start,
            len: len.min(limit),
            target,
        };
        runs.push(Run::new(first, !sums[target as usize].is_infinity()));
        if len > limit {
            let first_part = parts;
            for from in (start + limit..start + len).step_by(limit as usize) {
                let part = Span {
                    start: from,
                    len: limit.min(start + len - from),
                    target: (sums.len() + parts) as u32,
                };
                runs.push(Run::new(part, false));
                parts += 1;
            }
            long.push((target as usize, first_part, parts));
        }
    }

    let mut parts = Wiped(vec![Point::INFINITY; parts]);
    let runs = sorted(&runs);
    let batches = runs.len().div_ceil(Batch::<L>::CAPACITY).max(1);
    let width = runs.len().div_ceil(batches).next_multiple_of(L::LANES);
    let mut batch = Batch::with_capacity(width);
    for runs in runs.chunks(width.max(1)) {
        let sums = [&mut *sums, &mut parts[..]];
        add_runs(&mut batch, points, &groups.references, runs, sums);
    }

    if !long.is_empty() {
        let mut rest = Groups::with_capacity(long.len(), parts.len());
        for &(target, first, end) in long.iter() {
            let finite = (first..end).filter(|part| !parts[*part].is_infinity());
            rest.push(target, finite.map(|part| Reference::new(part, false)));
        }
        add_groups(&parts, &rest, sums);
    }
}

/// The work of one lane.
#[derive(Clone, Copy, Default)]
struct Run {
    /// The points that are added to the first one.
    rest: Span,
    /// True if the run starts from the target's earlier sum, false if from the point before
    /// `rest`.
    continues: bool,
}

impl Run {
    #[inline]
    fn new(mut span: Span, continues: bool) -> Self {
        span.start += u32::from(!continues);
        span.len -= u32::from(!continues);
        Self {
            rest: span,
            continues,
        }
    }

    #[inline]
    fn steps(&self) -> usize {
        self.rest.len as usize
    }
}

/// Returns the runs with the longest one first, by a counting sort.
fn sorted(runs: &[Run]) -> Wiped<Run> {
    let mut next = [0; MAX_RUN + 1];
    for run in runs {
        next[run.steps()] += 1;
    }
    let mut longer = 0;
    for place in next.iter_mut().rev() {
        longer += std::mem::replace(place, longer);
    }

    let mut sorted = Wiped(vec![Run::default(); runs.len()]);
    for run in runs {
        sorted[next[run.steps()]] = *run;
        next[run.steps()] += 1;
    }
    sorted
}

/// Adds up sorted runs in one batch. Targets beyond `sums` are in `parts`.
fn add_runs<L: Lanes<Field: Arithmetic>>(
    batch: &mut Batch<L>,
    points: &[Point<L>],
    references: &[Reference],
    runs: &[Run],
    [sums, parts]: [&mut [Point<L>]; 2],
) {
    batch.start(runs.len(), |at| {
        let Run { rest, continues } = runs[at];
        if continues {
            return (&sums[rest.target as usize], false);
        }
        let first = references[rest.start as usize - 1];
        (&points[first.index()], first.is_negative())
    });

    // A row of references for each step. A lane whose run has ended adds any point, in vain.
    let width = batch.len();
    let mut rows = Wiped(vec![Reference::default(); width * runs[0].steps()]);
    for (at, run) in runs.iter().enumerate() {
        for (step, reference) in references[run.rest.range()].iter().enumerate() {
            rows[step * width + at] = *reference;
        }
    }

    let mut active = runs.len();
    for step in 0.. {
        let ended = runs[..active].partition_point(|run| run.steps() > step)..active;
        active = ended.start;
        batch.read(ended, |at, sum| {
            let target = runs[at].rest.target as usize;
            match target.checked_sub(sums.len()) {
                None => sums[target] = sum,
                Some(part) => parts[part] = sum,
            }
        });
        if active == 0 {
            return;
        }
        let row = &rows[step * width..];
        batch.add(points, &row[..active.next_multiple_of(L::LANES)]);
    }
}
