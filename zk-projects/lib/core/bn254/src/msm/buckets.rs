//! The buckets of a multi-scalar multiplication: sorts points into them by their digits, adds up
//! each bucket, and weights the sums.

use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};
use ark_ec::{AdditiveGroup, AffineRepr};
use rayon::prelude::*;

use super::SignedDigits;
use super::backend::{Pair, PointRepr};

/// Number of points that one thread sorts together. A point counts once for each window that is
/// sorted at the same time.
const POINTS_PER_TASK: usize = 1 << 15;
/// Number of sorted points that are added up together. More points at once are faster, because they
/// share inversions, as long as they fit into the processor's cache.
const POINTS_PER_RUN: usize = 1 << 13;

/// The buckets of all windows, for any backend.
pub(super) trait Buckets<P: SWCurveConfig>: Send {
    /// Adds each point to the bucket of its digit, in each window.
    fn add(&mut self, points: &[Affine<P>], digits: &SignedDigits);
    /// Returns the sum of `digit * point` over all added points, for each window.
    fn weigh(&self) -> Vec<WindowSum<P>>;
}

/// The buckets of a backend whose points have the type `F`.
pub(super) struct BucketsOf<F: PointRepr> {
    processor: F::Processor,
    /// A window has `2^bits` buckets.
    bits: usize,
    /// The sum of each bucket, one window after the other.
    sums: Vec<F>,
}

impl<F: PointRepr> BucketsOf<F> {
    /// Creates empty buckets for `windows` windows of `window` bits.
    pub(super) fn new(processor: F::Processor, window: usize, windows: usize) -> Self {
        // A digit and its negative share a bucket, which halves the number of buckets.
        let bits = window - 1;
        Self {
            processor,
            bits,
            sums: vec![F::infinity(); windows << bits],
        }
    }
}

/// Returns how many of `windows` windows of `points` points each a thread processes together.
fn windows_per_task(windows: usize, points: usize) -> usize {
    let for_each_thread = windows.div_ceil(rayon::current_num_threads());
    let limit = (POINTS_PER_TASK / points.max(1)).clamp(1, for_each_thread);
    // Use the fewest tasks that the limit allows, and spread the windows evenly over them.
    windows.div_ceil(windows.div_ceil(limit))
}

impl<F: PointRepr> Buckets<F::Curve> for BucketsOf<F> {
    fn add(&mut self, points: &[Affine<F::Curve>], digits: &SignedDigits) {
        let points = PreparedPoints::new(points, digits);
        let count = points.indices.len();
        if count == 0 {
            return;
        }

        let processor = self.processor;
        let bits = self.bits;
        let windows = digits.windows();
        let sums = &mut self.sums[..windows << bits];
        let task_windows = windows_per_task(windows, count);

        let tasks = sums.par_chunks_mut(task_windows << bits).enumerate();
        tasks.for_each(|(task, sums)| {
            // Sort references and copy the points afterwards: far more references fit into the
            // cache.
            let mut groups = Groups {
                points: Vec::with_capacity(task_windows * count),
                sizes: Vec::with_capacity(sums.len()),
            };
            for window in (task * task_windows..).take(sums.len() >> bits) {
                groups.sort_in(&points, window, 1 << bits);
            }
            groups.add_to(processor, sums);
        });
    }

    fn weigh(&self) -> Vec<WindowSum<F::Curve>> {
        let processor = self.processor;
        let bits = self.bits;
        let task_windows = windows_per_task(self.sums.len() >> bits, 1 << bits);
        let tasks = self.sums.par_chunks(task_windows << bits);
        let weighed = tasks.map(|sums| weigh(processor, sums.to_vec(), sums.len() >> bits, bits));
        weighed.collect::<Vec<_>>().into_iter().flatten().collect()
    }
}

/// Points in the representation of the backend, without points at infinity.
struct PreparedPoints<'a, F> {
    /// Each point and its negative.
    points: Vec<[F; 2]>,
    /// Index of each point in the original list.
    indices: Vec<u32>,
    digits: &'a SignedDigits,
}

impl<'a, F: PointRepr> PreparedPoints<'a, F> {
    fn new(points: &[Affine<F::Curve>], digits: &'a SignedDigits) -> Self {
        let finite = (0..).zip(points).filter(|(_, point)| !point.is_zero());
        let indices: Vec<u32> = finite.map(|(index, _)| index).collect();
        let signed = |index: &u32| {
            let point = F::from_affine(&points[*index as usize]);
            [point, point.negated()]
        };
        Self {
            points: indices.par_iter().map(signed).collect(),
            indices,
            digits,
        }
    }

    /// Returns each point with its digit in the window with the number `window`.
    fn with_digits(&self, window: usize) -> impl Iterator<Item = (i16, &[F; 2])> {
        let digits = self.digits.row(window);
        let digit = |index: &u32| digits[*index as usize];
        self.indices.iter().map(digit).zip(&self.points)
    }
}

/// The result of one window, in parts that still must be added: `total + 1 bits[0] + 2 bits[1] + 4
/// bits[2] + ...`
pub(super) struct WindowSum<P: SWCurveConfig> {
    total: Affine<P>,
    bits: Vec<Affine<P>>,
}

impl<P: SWCurveConfig> WindowSum<P> {
    /// Doubles `sum` once for each bit of the window, and adds the sum of this window.
    pub(super) fn add_to_double(&self, sum: &mut Projective<P>) {
        sum.double_in_place();
        for bit in self.bits.iter().rev() {
            sum.double_in_place();
            *sum += bit;
        }
        *sum += self.total;
    }
}

/// Groups of points. The points of each group are added up.
pub(super) struct Groups<F> {
    /// The points of all groups, one group after the other.
    pub(super) points: Vec<F>,
    pub(super) sizes: Vec<u32>,
}

/// Returns the index of the bucket for a non-zero digit: 0 for 1 and -1, 1 for 2 and -2, and so on.
pub(super) fn bucket(digit: i16) -> usize {
    usize::from(digit.unsigned_abs()) - 1
}

impl<'a, F: PointRepr> Groups<&'a F> {
    /// Appends a group for each of the `buckets` of one window. A point's bucket is the absolute
    /// value of its digit. Points with the digit 0 are left out. `points` must not be empty.
    fn sort_in(&mut self, points: &'a PreparedPoints<'_, F>, window: usize, buckets: usize) {
        // A counting sort: count the points of each bucket, find where each group starts, and then
        // put each point into the next free slot of its group.
        let first = self.sizes.len();
        self.sizes.resize(first + buckets, 0);
        let sizes = &mut self.sizes[first..];
        let nonzero = || points.with_digits(window).filter(|(digit, _)| *digit != 0);
        nonzero().for_each(|(digit, _)| sizes[bucket(digit)] += 1);

        let mut next = Vec::with_capacity(buckets);
        let mut total = self.points.len();
        for size in sizes {
            next.push(total);
            total += *size as usize;
        }

        let [placeholder, _] = &points.points[0];
        self.points.resize(total, placeholder);
        nonzero().for_each(|(digit, signed)| {
            let at = &mut next[bucket(digit)];
            self.points[*at] = &signed[usize::from(digit < 0)];
            *at += 1;
        });
    }

    /// Adds the points of each group to its entry of `sums`, in runs of neighbouring groups.
    fn add_to(&self, processor: F::Processor, sums: &mut [F]) {
        let mut run = Groups {
            points: Vec::new(),
            sizes: Vec::new(),
        };
        let mut scratch = Scratch::default();
        let mut rest = &self.points[..];

        for (index, &size) in self.sizes.iter().enumerate() {
            let (group, later) = rest.split_at(size as usize);
            rest = later;

            let has_earlier_sum = size > 0 && sums[index] != F::infinity();
            if has_earlier_sum {
                run.points.push(sums[index]);
            }
            run.points.extend(group.iter().copied());
            run.sizes.push(size + u32::from(has_earlier_sum));

            let end = index + 1;
            if run.points.len() >= POINTS_PER_RUN || end == sums.len() {
                let start = end - run.sizes.len();
                run.drain_sums(processor, &mut scratch, &mut sums[start..end]);
            }
        }
    }
}

impl<F: PointRepr> Groups<F> {
    /// Removes all groups, and writes the sum of each to `sums`. Does not change the entries of
    /// empty groups.
    pub(super) fn drain_sums(
        &mut self,
        processor: F::Processor,
        scratch: &mut Scratch<F>,
        sums: &mut [F],
    ) {
        while self.sizes.iter().any(|size| *size > 1) {
            self.halve(processor, scratch);
        }

        let filled = sums
            .iter_mut()
            .zip(self.sizes.drain(..))
            .filter(|(_, size)| *size > 0);
        for ((sum, _), point) in filled.zip(self.points.drain(..)) {
            *sum = point;
        }
    }

    /// Adds neighbours in all groups at once, which halves the number of points in each group.
    fn halve(&mut self, processor: F::Processor, scratch: &mut Scratch<F>) {
        let Scratch { pairs, points } = scratch;
        pairs.clear();
        let sums = self.sizes.iter().map(|size| size.div_ceil(2) as usize);
        points.resize(sums.sum(), F::infinity());

        let mut from = 0;
        let mut to = 0;
        for size in &mut self.sizes {
            let half = *size / 2;
            pairs.extend((0..half).map(|at| Pair {
                from: from + 2 * at,
                to: to + at,
            }));
            if *size % 2 == 1 {
                // If a group has an odd number of points, its last point has no partner and is
                // copied.
                points[(to + half) as usize] = self.points[(from + *size - 1) as usize];
            }
            from += *size;
            *size = size.div_ceil(2);
            to += *size;
        }

        F::add_pairs(processor, &self.points, pairs, points);
        std::mem::swap(&mut self.points, points);
    }
}

/// Buffers that [`Groups::halve`] uses again in each call.
pub(super) struct Scratch<F> {
    pairs: Vec<Pair>,
    points: Vec<F>,
}

impl<F> Default for Scratch<F> {
    fn default() -> Self {
        Self {
            pairs: Vec::new(),
            points: Vec::new(),
        }
    }
}

/// Computes `1 sums[0] + 2 sums[1] + ...` for each of `count` windows. A window has `2^bits` sums.
///
/// The result is the total of all sums, plus `2^b` times the total of the sums with bit `b` set in
/// their index, for each `b`. For bit 0, these are the sums at odd indexes. Adding neighbours
/// halves the list and moves the next bit to bit 0. The sums at odd indexes are copied
/// in each round, and the copies are added up together with the list.
fn weigh<F: PointRepr>(
    processor: F::Processor,
    sums: Vec<F>,
    count: usize,
    bits: usize,
) -> Vec<WindowSum<F::Curve>> {
    let mut groups = Groups {
        points: sums,
        sizes: vec![1 << bits; count],
    };
    let mut scratch = Scratch::default();

    for bit in 0..bits {
        let half = 1 << (bits - bit - 1);
        for index in (1..2 * half * count).step_by(2) {
            groups.points.push(groups.points[index]);
        }
        let size = u32::try_from(half).expect("at most 2^14 buckets");
        groups.sizes.extend(vec![size; count]);
        groups.halve(processor, &mut scratch);
    }

    // Each group is now one point: the totals of all windows, then their sums for bit 0, then those
    // for bit 1, and so on.
    let sums: Vec<_> = groups.points.into_iter().map(F::to_affine).collect();
    let weighed = |at: usize| WindowSum {
        total: sums[at],
        bits: (1..=bits).map(|bit| sums[bit * count + at]).collect(),
    };
    (0..count).map(weighed).collect()
}
