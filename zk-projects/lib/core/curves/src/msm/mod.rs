//! Multi-scalar multiplication (MSM): the sum of `scalar * point` over many points. A prover spends
//! most of its time here.
//!
//! The algorithm is Pippenger's bucket method with signed digits: each scalar is split into windows
//! of a few bits. For each window the points are sorted into buckets by their digit, every bucket
//! is added up, and the sums are weighted by their digits. [Bernstein, Doumen, Lange, Oosterwijk:
//! Faster batch forgery identification][bdlo], section 4, describes the method.
//!
//! Guarantees: the sum is exact for any scalars and any points, also for infinity and repeated
//! points.
//!
//! Limits: its time depends on the scalars, for example on how many are zero. An attacker who can
//! measure a prover's time to microseconds may learn this number, as with every Groth16 prover in
//! use.
//!
//! Each lane of a vector adds up one bucket (`runs`), and a thousand buckets share each inversion.
//! The buckets' sums are weighted by the same code (`buckets`). The buckets keep their sums, so the
//! points can come in pieces ([`Sum`]). Only one piece is sorted at a time, which bounds the
//! memory.
//!
//! ```text
//!   scalars  --windows-->  3 -1 0 2 ...      one row of digits for each window
//!   points   --sort----->  |b1: P7 -P2 P9| |b2: P1| |b3: P0 P4|     -P goes where P goes
//!            --add------>  |b1: P7-P2, P9| |b2: P1| |b3: P0+P4|     until each holds one
//!            --weigh---->  1 b1 + 2 b2 + 3 b3
//! ```
//!
//! [bdlo]: https://eprint.iacr.org/2012/549

mod buckets;
mod fixed_base;
mod groups;
mod runs;
#[cfg(test)]
mod tests;
mod windows;
#[cfg(test)]
mod wiping;

use std::marker::PhantomData;

use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AdditiveGroup, AffineRepr, CurveGroup};
use ark_std::rand::RngCore;
use rayon::prelude::*;

use crate::affine::POINTS_PER_TASK;
use crate::backend::{Backend, Job};
use crate::group::{LaneGroup, LanesOf};
use crate::lanes::Engine;
use crate::scalar::Scalar;
use crate::{Group, Wiped, parallel};
use buckets::{Buckets, BucketsOf, Digits};

pub(crate) use fixed_base::multiples;
pub(crate) use groups::Groups;
pub(crate) use runs::add_groups;
pub use windows::Windows;

/// Number of points that are sorted into the buckets at a time. A sum is slower if its points come
/// in smaller pieces.
pub const PIECE: usize = 1 << 17;

/// A sum of `scalar * point`, to which points are added piece by piece. [`Group::sum`] creates it.
pub struct Sum<P: Group> {
    windows: Windows,
    buckets: Box<dyn Buckets<P>>,
}

struct EmptySum<P>(Windows, PhantomData<P>);

impl<P: LaneGroup> Job for EmptySum<P> {
    type Output = Sum<P>;

    fn run<E: Engine>(self) -> Sum<P> {
        Sum {
            buckets: Box::new(BucketsOf::<LanesOf<P, E>>::new(&self.0.all)),
            windows: self.0,
        }
    }
}

impl<P: Group> Sum<P> {
    pub(crate) fn with_backend(backend: Backend, windows: Windows) -> Self
    where
        P: LaneGroup,
    {
        backend.run(EmptySum(windows, PhantomData))
    }

    /// Adds the product of each point and its scalar, on all cores.
    ///
    /// # Panics
    ///
    /// If there are not as many scalars as points, or a scalar is too long for the sum's windows.
    #[inline(never)]
    pub fn add(&mut self, points: &[Affine<P>], scalars: &[Scalar]) {
        assert_eq!(scalars.len(), points.len(), "a scalar for each point");
        for (points, scalars) in points.chunks(PIECE).zip(scalars.chunks(PIECE)) {
            let reach = |(point, scalar): (&Affine<P>, &Scalar)| {
                scalar.reach() as u16 * u16::from(!point.is_zero())
            };
            let pairs = points.par_iter().zip(scalars).with_min_len(1 << 13);
            let indices = longest_first(&Wiped(pairs.map(reach).collect()));
            let chunks = indices.chunks(POINTS_PER_TASK);
            let digits = parallel::map(chunks, |indices| digits(&self.windows, scalars, indices));
            self.buckets.add(points, &digits);
        }
    }

    /// Returns the sum of all products.
    #[inline(never)]
    pub fn finish(self) -> Projective<P> {
        // Horner's rule, from the highest window down.
        let windows = self.buckets.weigh().into_iter().rev();
        windows.fold(Projective::ZERO, |sum, window| window.add_to_double(sum))
    }
}

/// Returns the indices of the reaches that are not 0, sorted by a counting sort. In this order,
/// short scalars need no rows of zeros.
fn longest_first(reaches: &[u16]) -> Wiped<u32> {
    let mut next = [0; Scalar::BITS + 1];
    for reach in reaches {
        next[usize::from(*reach)] += 1;
    }
    let mut longer = 0;
    for place in next.iter_mut().rev() {
        longer += std::mem::replace(place, longer);
    }

    let mut indices = Wiped(vec![0; reaches.len()]);
    for (index, reach) in (0..).zip(reaches) {
        let place = &mut next[usize::from(*reach)];
        indices[*place] = index;
        *place += 1;
    }
    indices.truncate(next[1]);
    indices
}

/// Returns the digits of the scalars at `indices`. The first one is the longest.
fn digits(windows: &Windows, scalars: &[Scalar], indices: &[u32]) -> Digits {
    let reach = scalars[indices[0] as usize].reach();
    assert!(reach <= windows.end(), "the scalars fit the windows");
    let reached = &windows.all[..windows.all.partition_point(|window| window.start < reach)];

    let biased = |index: &u32| windows.biased(scalars[*index as usize]);
    let numbers = Wiped(indices.iter().map(biased).collect());
    let mut rows = Wiped::with_capacity(reached.len() * indices.len());
    for &window in reached {
        rows.extend(numbers.iter().map(move |number| window.digit(number)));
    }
    let indices = Wiped(indices.to_vec());
    Digits { indices, rows }
}

/// Returns the sum of `scalar * point` over all points.
///
/// # Panics
///
/// If there are not as many scalars as points.
#[inline(never)]
pub fn msm<P: Group>(points: &[Affine<P>], scalars: &[P::ScalarField]) -> Projective<P> {
    msm_of_integers(points, &Scalar::from_elements(scalars))
}

/// Works like [`msm`] for scalars that are integers already.
#[inline(never)]
pub fn msm_of_integers<P: Group>(points: &[Affine<P>], scalars: &[Scalar]) -> Projective<P> {
    let mut sum = P::sum(Windows::for_scalars(&[scalars]));
    sum.add(points, scalars);
    sum.finish()
}

/// The buckets of `count` windows, into which points were sorted by random digits.
pub(crate) struct RandomBuckets<P: Group>(Box<dyn Buckets<P>>);

impl<P: Group> RandomBuckets<P> {
    /// Draws each digit uniformly from `2^width` consecutive integers. `count * width` is at most
    /// 256.
    pub(crate) fn new(
        points: &[Affine<P>],
        width: usize,
        count: usize,
        random: &mut impl RngCore,
    ) -> Self {
        let mut buckets = P::sum(Windows::new(std::iter::repeat_n(width, count))).buckets;
        for points in points.chunks(PIECE) {
            let finite = (0..).zip(points).filter(|(_, point)| !point.is_zero());
            let indices = Vec::from_iter(finite.map(|(index, _)| index));
            let mut digit = |_| random.next_u32() as i16 >> (16 - width);
            let digits = indices.chunks(POINTS_PER_TASK).map(|indices| Digits {
                indices: Wiped(indices.to_vec()),
                rows: Wiped((0..count * indices.len()).map(&mut digit).collect()),
            });
            buckets.add(points, &Vec::from_iter(digits));
        }
        Self(buckets)
    }

    /// Returns the sum of each bucket.
    pub(crate) fn bucket_sums(&self) -> Vec<Affine<P>> {
        self.0.sums()
    }

    /// Returns the sum of `digit * point` for each window.
    pub(crate) fn window_sums(&self) -> Vec<Affine<P>> {
        let windows = self.0.weigh().into_iter();
        let sums = windows.map(|window| window.add_to_double(Projective::ZERO));
        Projective::normalize_batch(&Vec::from_iter(sums))
    }
}
