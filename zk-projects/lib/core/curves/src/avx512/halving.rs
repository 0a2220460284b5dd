//! Adds up groups of points by adding neighbours, which halves every group in each round.

use std::marker::PhantomData;

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{AdditiveGroup, Field};

use super::{Ifma, Packed};
use crate::Wiped;
use crate::field::Arithmetic;
use crate::lanes::simd::prefetch;
use crate::msm::groups::{Adder, Groups, Span};

/// Number of points that are added up together. More points at once are faster, because they share
/// inversions, as long as they fit into the processor's cache.
const POINTS_AT_ONCE: usize = 1 << 13;
/// How many references ahead a point is fetched from memory.
const PREFETCH_DISTANCE: usize = 16;

/// Two neighbouring points in a list, and the index for their sum in another list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pair {
    /// Index of the left point; the right one follows it.
    pub(crate) from: u32,
    /// Index of the sum.
    pub(crate) to: u32,
}

/// The code that adds pairs. Tests replace it on processors without IFMA.
pub(crate) trait AddPairs: Copy + Send + Sync + 'static {
    /// Adds the two points of each pair, and writes the sum to the pair's index in `sums`.
    fn add_pairs<K: Packed>(self, points: &[K], pairs: &[Pair], sums: &mut [K]);
}

impl AddPairs for Ifma {
    fn add_pairs<K: Packed>(self, points: &[K], pairs: &[Pair], sums: &mut [K]) {
        // SAFETY: an `Ifma` is only made where the processor has the instructions.
        unsafe { super::add_pairs(points, pairs, sums) };
    }
}

/// The adder for points of the type `K`.
#[derive(Clone, Copy)]
pub(crate) struct Halving<K, A>(A, PhantomData<K>);

impl<K: Packed, A: AddPairs> Halving<K, A> {
    pub(crate) fn new(pairs: A) -> Self {
        Self(pairs, PhantomData)
    }

    /// Adds neighbours until each group is one point. `sizes` are those of the groups in `points`.
    fn halve(self, points: &mut Vec<K>, sizes: &mut [u32], spare: &mut Vec<K>) {
        let mut pairs = Wiped::with_capacity(points.len() / 2);
        while points.len() > sizes.len() {
            pairs.clear();
            let halves = sizes.iter().map(|size| size.div_ceil(2) as usize);
            spare.resize(halves.sum(), K::ZERO);

            let mut from = 0;
            let mut to = 0;
            for size in sizes.iter_mut() {
                let half = *size / 2;
                pairs.extend((0..half).map(|at| Pair {
                    from: from + 2 * at,
                    to: to + at,
                }));
                if *size % 2 == 1 {
                    // The last point has no partner.
                    spare[(to + half) as usize] = points[(from + *size - 1) as usize];
                }
                from += *size;
                *size = size.div_ceil(2);
                to += *size;
            }

            self.0.add_pairs(points, &pairs, spare);
            std::mem::swap(points, spare);
        }
    }
}

impl<K: Packed, A: AddPairs> Adder for Halving<K, A> {
    type Curve = K::Curve;
    type Point = K;

    const INFINITY: K = K::ZERO;

    fn is_infinity(point: &K) -> bool {
        *point == K::ZERO
    }

    fn import<'a>(points: &mut [K], affine: impl Fn(usize) -> &'a Affine<K::Curve>) {
        let sixteen_times = |number| (0..4).fold(number, |sum, _| Arithmetic::plus(&sum, &sum));
        for (index, point) in points.iter_mut().enumerate() {
            let packed = |(x, y)| K::new(sixteen_times(x), sixteen_times(y));
            *point = affine(index).xy().map_or(K::ZERO, packed);
        }
    }

    fn export(points: &[K]) -> Vec<Affine<K::Curve>> {
        let sixteenth = <K::Curve as ark_ec::CurveConfig>::BaseField::from(16_u64).inverse();
        let sixteenth = sixteenth.expect("16 is not zero in a field of odd characteristic");
        let affine = |point: &K| match point.coordinates() {
            _ if *point == K::ZERO => Affine::identity(),
            (x, y) => Affine::new_unchecked(x.times(&sixteenth), y.times(&sixteenth)),
        };
        points.iter().map(affine).collect()
    }

    fn add_groups(self, points: &[K], groups: &Groups, sums: &mut [K]) {
        let references = &groups.references;
        let signed = |at: usize| {
            if let Some(later) = references.get(at + PREFETCH_DISTANCE) {
                prefetch(&points[later.index()]);
            }
            let (x, y) = points[references[at].index()].coordinates();
            let negative = Arithmetic::minus(&AdditiveGroup::ZERO, &y);
            let is_negative = references[at].is_negative();
            K::new(
                x,
                *std::hint::select_unpredictable(is_negative, &negative, &y),
            )
        };

        let longest = groups.spans.iter().map(|span| span.len as usize).max();
        let room =
            (POINTS_AT_ONCE + longest.unwrap_or(0)).min(references.len() + groups.spans.len());
        let [mut copies, mut spare] = [(); 2].map(|()| Wiped::with_capacity(room));
        let mut sizes = Wiped::with_capacity(POINTS_AT_ONCE.min(groups.spans.len()));
        for (at, span) in groups.spans.iter().enumerate() {
            let earlier = sums[span.target as usize];
            if earlier != K::ZERO {
                copies.push(earlier);
            }
            copies.extend(span.range().map(signed));
            sizes.push(span.len + u32::from(earlier != K::ZERO));

            if copies.len() >= POINTS_AT_ONCE || at + 1 == groups.spans.len() {
                self.halve(&mut copies, &mut sizes, &mut spare);
                let spans = &groups.spans[at + 1 - sizes.len()..];
                for (Span { target, .. }, sum) in spans.iter().zip(copies.drain(..)) {
                    sums[*target as usize] = sum;
                }
                sizes.clear();
            }
        }
    }
}

/// Adds pairs with arkworks, so that the code above is tested on every processor.
#[cfg(test)]
#[derive(Clone, Copy)]
pub(crate) struct OneByOne;

#[cfg(test)]
impl AddPairs for OneByOne {
    fn add_pairs<K: Packed>(self, points: &[K], pairs: &[Pair], sums: &mut [K]) {
        let points = Halving::<K, Self>::export(points);
        for &Pair { from, to } in pairs {
            let sum: Affine<_> = (points[from as usize] + points[from as usize + 1]).into();
            Halving::<K, Self>::import(&mut sums[to as usize..][..1], |_| &sum);
        }
    }
}
