//! Computes the sums of a multi-scalar multiplication for a few windows of digits: sorts points
//! into buckets by their digits, adds up each bucket, and weights the sums.

use std::ops::Range;

use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};
use ark_ec::{AdditiveGroup, AffineRepr};
use rayon::prelude::*;

use super::backend::{Pair, PointRepr};
use super::{MsmTerm, SignedDigits};

/// The points of one list in the representation of the backend, without points at infinity.
pub(super) struct PreparedPoints<'a, F> {
    /// Each point and its negative.
    points: Vec<[F; 2]>,
    /// Index of each point in the original list.
    places: Vec<u32>,
    digits: &'a SignedDigits,
}

impl<'a, F: PointRepr> PreparedPoints<'a, F> {
    pub(super) fn new(part: &MsmTerm<'a, F::Curve>) -> Self {
        let finite = |point: &&Affine<F::Curve>| !point.is_zero();
        let points: Vec<_> = part.points.iter().filter(finite).collect();
        let places = (0..).zip(part.points).filter(|(_, point)| finite(point));
        let points = points.into_par_iter().map(F::from_affine);
        Self {
            points: points.map(|point| [point, point.negated()]).collect(),
            places: places.map(|(place, _)| place).collect(),
            digits: part.digits,
        }
    }

    /// Returns the number of points.
    pub(super) fn len(&self) -> usize {
        self.points.len()
    }

    /// Returns each point with its digit in the window with the number `index`.
    fn with_digits(&self, index: usize) -> impl Iterator<Item = (i16, &[F; 2])> {
        let digits = self.digits.row(index);
        let digit = |place: &u32| digits[*place as usize];
        self.places.iter().map(digit).zip(&self.points)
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

/// Returns the sum of `digit * point` over all points, for each window in `windows`.
pub(super) fn window_sums<F: PointRepr>(
    processor: F::Processor,
    parts: &[PreparedPoints<'_, F>],
    windows: Range<usize>,
    window: usize,
) -> Vec<WindowSum<F::Curve>> {
    let bits = window - 1;
    let count = windows.len();
    let points: usize = parts.iter().map(PreparedPoints::len).sum();
    let mut groups = Groups {
        points: Vec::with_capacity(count * points),
        sizes: Vec::with_capacity(count << bits),
    };
    for index in windows {
        groups.sort_in(parts, index, 1 << bits);
    }
    weigh(processor, groups.into_sums(processor), count, bits)
}

/// Groups of points. The points of each group are added up.
pub(super) struct Groups<F> {
    /// The points of all groups, one group after the other.
    pub(super) points: Vec<F>,
    pub(super) sizes: Vec<u32>,
}

pub(super) fn bucket(digit: i16) -> usize {
    usize::from(digit.unsigned_abs()) - 1
}

impl<F: PointRepr> Groups<F> {
    /// Adds the buckets of one window as groups. A point's bucket is the absolute value of its
    /// digit. Points with the digit 0 are left out.
    fn sort_in(&mut self, parts: &[PreparedPoints<'_, F>], index: usize, buckets: usize) {
        let first = self.sizes.len();
        self.sizes.resize(first + buckets, 0);
        let sizes = &mut self.sizes[first..];
        let all = || parts.iter().flat_map(|part| part.with_digits(index));
        let nonzero = || all().filter(|(digit, _)| *digit != 0);
        nonzero().for_each(|(digit, _)| sizes[bucket(digit)] += 1);
        let mut next = Vec::with_capacity(buckets);
        let mut total = self.points.len();
        for size in sizes {
            next.push(total);
            total += *size as usize;
        }
        self.points.resize(total, F::infinity());
        let points = &mut self.points;
        nonzero().for_each(|(digit, signed)| {
            let at = &mut next[bucket(digit)];
            points[*at] = signed[usize::from(digit < 0)];
            *at += 1;
        });
    }

    /// Returns the sum of each group. The sum of an empty group is infinity.
    pub(super) fn into_sums(mut self, processor: F::Processor) -> Vec<F> {
        let mut spare = Spare::default();
        while self.sizes.iter().any(|size| *size > 1) {
            self.halve(processor, &mut spare);
        }
        let mut points = self.points.into_iter();
        let sum = |size: &u32| match size {
            0 => F::infinity(),
            _ => points
                .next()
                .expect("one point for each group that is not empty"),
        };
        self.sizes.iter().map(sum).collect()
    }

    /// Adds neighbours in all groups at once, which halves the number of points in each group.
    fn halve(&mut self, processor: F::Processor, spare: &mut Spare<F>) {
        let Spare { pairs, points } = spare;
        pairs.clear();
        let sums = self.sizes.iter().map(|size| size.div_ceil(2) as usize);
        points.resize(sums.sum(), F::infinity());
        let (mut from, mut to) = (0, 0);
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
struct Spare<F> {
    pairs: Vec<Pair>,
    points: Vec<F>,
}

impl<F> Default for Spare<F> {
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
    let mut spare = Spare::default();
    for bit in 0..bits {
        let half = 1 << (bits - bit - 1);
        for place in (1..2 * half * count).step_by(2) {
            groups.points.push(groups.points[place]);
        }
        let size = u32::try_from(half).expect("at most 2^14 buckets");
        groups.sizes.extend(vec![size; count]);
        groups.halve(processor, &mut spare);
    }
    let sums: Vec<_> = groups.points.into_iter().map(F::to_affine).collect();
    let weighed = |at: usize| WindowSum {
        total: sums[at],
        bits: (1..=bits).map(|bit| sums[bit * count + at]).collect(),
    };
    (0..count).map(weighed).collect()
}
