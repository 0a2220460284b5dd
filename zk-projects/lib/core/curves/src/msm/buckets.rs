//! The buckets of a multi-scalar multiplication: sorts points into them by their digits, and
//! weights their sums.

use ark_ec::AdditiveGroup;
use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};

use super::add_groups;
use super::groups::{Groups, Span};
use super::windows::Window;
use crate::affine::{POINTS_PER_TASK, Point, Reference};
use crate::field::Arithmetic;
use crate::lanes::Lanes;
use crate::{Wiped, parallel};

/// Number of buckets that fill several batches of additions. Narrower windows share a task.
const BUCKETS_PER_TASK: usize = 1 << 12;

/// Some finite points of a piece, and their digits.
pub(super) struct Digits {
    /// The index of each point.
    pub(super) indices: Wiped<u32>,
    /// The points' digits in the lowest window, then those in the next one. Missing rows are zero.
    pub(super) rows: Wiped<i16>,
}

impl Digits {
    fn row(&self, window: usize) -> &[i16] {
        let len = self.indices.len();
        self.rows
            .get(window * len..(window + 1) * len)
            .unwrap_or(&[])
    }
}

/// The buckets of all windows, for any backend.
pub(super) trait Buckets<P: SWCurveConfig>: Send {
    /// Adds each point to the bucket of its digit, in each window. Each of the `digits` but the
    /// last has [`POINTS_PER_TASK`] points.
    fn add(&mut self, points: &[Affine<P>], digits: &[Digits]);
    /// Returns the sum of `digit * point` over all added points, for each window.
    fn weigh(&self) -> Vec<WindowSum<P>>;
    /// Returns the sum of each bucket.
    fn sums(&self) -> Vec<Affine<P>>;
}

/// The result of one window, in parts that still must be added: `total + 1 bits[0] + 2 bits[1] + 4
/// bits[2] + ...`
pub(super) struct WindowSum<P: SWCurveConfig> {
    total: Affine<P>,
    bits: Wiped<Affine<P>>,
}

impl<P: SWCurveConfig> WindowSum<P> {
    /// Doubles `sum` once for each bit of the window, and adds the sum of this window.
    pub(super) fn add_to_double(&self, mut sum: Projective<P>) -> Projective<P> {
        sum.double_in_place();
        for bit in self.bits.iter().rev() {
            sum.double_in_place();
            sum += bit;
        }
        sum + self.total
    }
}

pub(super) struct BucketsOf<L: Lanes> {
    tasks: Vec<Task<L>>,
    /// The points of the last piece, whose memory the next piece reuses. They are a secret: if the
    /// scalars are bits, these are the points of the ones.
    points: Wiped<Point<L>>,
}

/// Neighbouring windows, which one thread processes together.
struct Task<L: Lanes> {
    /// The number of the first window.
    first: usize,
    windows: Vec<Window>,
    /// The sum of each bucket, one window after the other. Empty until a point is added.
    sums: Wiped<Point<L>>,
}

impl<L: Lanes> BucketsOf<L> {
    pub(super) fn new(windows: &[Window]) -> Self {
        let per_thread = count_buckets(windows).div_ceil(rayon::current_num_threads());
        let mut tasks: Vec<Task<L>> = Vec::new();
        for (first, &window) in windows.iter().enumerate() {
            match tasks.last_mut() {
                Some(last) if count_buckets(&last.windows) < BUCKETS_PER_TASK.min(per_thread) => {
                    last.windows.push(window);
                }
                _ => tasks.push(Task {
                    first,
                    windows: vec![window],
                    sums: Wiped(Vec::new()),
                }),
            }
        }
        let points = Wiped(Vec::new());
        Self { tasks, points }
    }
}

fn count_buckets(windows: &[Window]) -> usize {
    windows.iter().map(|window| window.buckets()).sum()
}

impl<P: SWCurveConfig<BaseField = L::Field>, L: Lanes<Field: Arithmetic>> Buckets<P>
    for BucketsOf<L>
{
    fn add(&mut self, points: &[Affine<P>], digits: &[Digits]) {
        let count = digits.iter().map(|digits| digits.indices.len()).sum();
        if self.points.len() < count {
            self.points = Wiped(vec![Point::INFINITY; count]);
        }
        let chunks = self.points[..count].chunks_mut(POINTS_PER_TASK);
        parallel::map(chunks.zip(digits), |(chunk, Digits { indices, .. })| {
            Point::import(chunk, |at| &points[indices[at] as usize]);
        });

        parallel::map(&mut self.tasks, |task| {
            let groups = task.sort(digits);
            task.sums
                .resize(count_buckets(&task.windows), Point::INFINITY);
            add_groups(&self.points, &groups, &mut task.sums);
        });
    }

    fn weigh(&self) -> Vec<WindowSum<P>> {
        let sums = parallel::map(&self.tasks, Task::weigh);
        sums.into_iter().flatten().collect()
    }

    fn sums(&self) -> Vec<Affine<P>> {
        let tasks = self.tasks.iter();
        tasks.flat_map(|task| Point::export(&task.sums)).collect()
    }
}

impl<L: Lanes<Field: Arithmetic>> Task<L> {
    /// Returns a group for each bucket. Bucket i gets the points with the digit i + 1, and the
    /// negatives of those with the digit -(i + 1).
    fn sort(&self, digits: &[Digits]) -> Groups {
        let rows = |window: usize| digits.iter().map(move |digits| digits.row(window));
        let numbers = self.first..self.first + self.windows.len();
        let total = numbers.clone().flat_map(rows).map(<[i16]>::len).sum();
        let mut references = Wiped(vec![Reference::default(); total]);
        let mut spans = Wiped::with_capacity(count_buckets(&self.windows).min(total));

        let (mut start, mut first_bucket) = (0, 0);
        for (number, window) in numbers.zip(&self.windows) {
            // A counting sort: count the points of each bucket, find where each group starts, and
            // put each point into the next free place of its group. The digit 0 gets no group.
            let mut next = Wiped(vec![0_u32; window.buckets() + 1]);
            let next = &mut next[..];
            rows(number)
                .flatten()
                .for_each(|digit| next[usize::from(digit.unsigned_abs())] += 1);
            for (magnitude, place) in (0..).zip(&mut *next) {
                let len = std::mem::replace(place, start);
                if len > 0 && magnitude > 0 {
                    let target = first_bucket + magnitude - 1;
                    spans.push(Span { start, len, target });
                }
                start += len;
            }
            for (chunk, row) in rows(number).enumerate() {
                for (index, digit) in (chunk * POINTS_PER_TASK..).zip(row) {
                    let place = &mut next[usize::from(digit.unsigned_abs())];
                    references[*place as usize] = Reference::new(index, *digit < 0);
                    *place += 1;
                }
            }
            first_bucket += window.buckets() as u32;
        }
        Groups { references, spans }
    }

    /// Computes `1 sums[0] + 2 sums[1] + ...` for each window.
    ///
    /// This is the total of all sums, plus `2^b` times the total of those with bit b in their
    /// index, for each b. Write the sums as a square matrix: the lower bits of an index are its
    /// column, and the others its row. So it suffices to add up each column and each row, and then
    /// the few columns or rows with each bit.
    fn weigh<P: SWCurveConfig<BaseField = L::Field>>(&self) -> Vec<WindowSum<P>> {
        let most_lines = self.windows.iter().map(|window| 2 << (window.width / 2));
        let mut lines = Lists::new(&self.sums, most_lines.sum(), 2 * self.sums.len());
        let mut bits = Vec::new();
        let mut first = 0;
        for window in &self.windows {
            let columns = 1 << (window.width / 2);
            let end = first + window.buckets();
            let first_column = lines.count;
            for column in 0..columns {
                lines.push((first + column..end).step_by(columns));
            }
            let first_row = lines.count;
            for row in (first..end).step_by(columns) {
                lines.push(row..row + columns);
            }
            first = end;

            // The total, and then the bits. Each is a range of lines, and a mask for their numbers.
            bits.push((first_column..first_row, 0));
            for range in [first_column..first_row, first_row..lines.count] {
                bits.extend((0..range.len().ilog2()).map(|bit| (range.clone(), 1 << bit)));
            }
        }

        let lines = lines.sums();
        let total = bits.iter().map(|(range, _)| range.len()).sum();
        let mut totals = Lists::new(&lines, bits.len(), total);
        for (range, mask) in bits {
            let first = range.start;
            totals.push(range.filter(|line| (line - first) & mask == mask));
        }

        let totals = Wiped(Point::export(&totals.sums()));
        let mut totals = totals.iter().copied();
        let weighed = |window: &Window| WindowSum {
            total: totals.next().expect("a total for each window"),
            bits: Wiped(totals.by_ref().take(window.width - 1).collect()),
        };
        self.windows.iter().map(weighed).collect()
    }
}

/// Lists of points to add up. A point may be infinity, or missing.
struct Lists<'a, L: Lanes> {
    points: &'a [Point<L>],
    is_finite: Wiped<bool>,
    groups: Groups,
    count: usize,
}

impl<'a, L: Lanes<Field: Arithmetic>> Lists<'a, L> {
    /// Creates room for `lists` lists with `total` points in all.
    fn new(points: &'a [Point<L>], lists: usize, total: usize) -> Self {
        Self {
            points,
            is_finite: Wiped(points.iter().map(|point| !point.is_infinity()).collect()),
            groups: Groups::with_capacity(lists, total),
            count: 0,
        }
    }

    fn push(&mut self, indices: impl Iterator<Item = usize>) {
        let finite = indices.filter(|index| self.is_finite.get(*index) == Some(&true));
        let references = finite.map(|index| Reference::new(index, false));
        self.groups.push(self.count, references);
        self.count += 1;
    }

    fn sums(self) -> Wiped<Point<L>> {
        let mut sums = Wiped(vec![Point::INFINITY; self.count]);
        add_groups(self.points, &self.groups, &mut sums);
        sums
    }
}
