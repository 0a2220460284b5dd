//! Points in affine coordinates, in [lanes](crate::lanes).

mod batch;

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::{Affine, SWCurveConfig};

use crate::backend::{Backend, Job};
use crate::group::{LaneGroup, LanesOf};
use crate::lanes::simd::{MAX_LANES, Simd};
use crate::lanes::{Engine, Lanes};
use crate::parallel;

pub(crate) use batch::{Batch, Reference};

/// Number of points that one thread converts or checks at a time.
pub(crate) const POINTS_PER_TASK: usize = 1 << 10;

/// A point in memory, in whole cache lines. Its coordinates are `(2.5 p, load 1)`.
#[derive(Clone, Copy)]
#[repr(align(64))]
pub(crate) struct Point<L: Lanes> {
    x: L::Packed,
    y: L::Packed,
}

impl<L: Lanes> Point<L> {
    /// Infinity is (0, 0), as in arkworks. No point of the curve has y = 0, because its order would
    /// be 2.
    pub(crate) const INFINITY: Self = Self {
        x: L::PACKED_ZERO,
        y: L::PACKED_ZERO,
    };

    #[inline(always)]
    pub(crate) fn is_infinity(&self) -> bool {
        self.y == L::PACKED_ZERO
    }

    /// Sets each of the points to `affine(index)`.
    pub(crate) fn import<'a, P: SWCurveConfig<BaseField = L::Field>>(
        points: &mut [Self],
        affine: impl Fn(usize) -> &'a Affine<P>,
    ) {
        L::Vector::run(
            #[inline(always)]
            || {
                for (block, points) in points.chunks_mut(L::LANES).enumerate() {
                    let mut lanes = [affine(block * L::LANES); MAX_LANES];
                    for (lane, point) in lanes[..points.len()].iter_mut().enumerate() {
                        *point = affine(block * L::LANES + lane);
                    }
                    let x = L::import(|lane| &lanes[lane].x);
                    let y = L::import(|lane| &lanes[lane].y);
                    Self::pack(&x, &y, |lane, point| {
                        if let Some(place) = points.get_mut(lane) {
                            *place = point;
                        }
                    });
                }
            },
        );
    }

    /// Converts points to those of arkworks.
    pub(crate) fn export<P: SWCurveConfig<BaseField = L::Field>>(
        points: &[Self],
    ) -> Vec<Affine<P>> {
        let mut all = Vec::with_capacity(points.len() + L::LANES);
        L::Vector::run(
            #[inline(always)]
            || {
                for points in points.chunks(L::LANES) {
                    let point = |lane: usize| points.get(lane).unwrap_or(&points[0]);
                    let first = all.len();
                    all.resize(first + L::LANES, Affine::identity());
                    L::unpack(|lane| &point(lane).x).export(|lane, x| all[first + lane].x = x);
                    L::unpack(|lane| &point(lane).y).export(|lane, y| all[first + lane].y = y);
                }
            },
        );
        all.truncate(points.len());
        all
    }

    /// Multiplies x of each point by `factor`.
    pub(crate) fn scale_x(points: &mut [Self], factor: &L::Field) {
        L::Vector::run(
            #[inline(always)]
            || {
                let factor = L::splat(factor);
                for points in points.chunks_mut(L::LANES) {
                    let x = L::unpack(|lane| &points.get(lane).unwrap_or(&points[0]).x);
                    x.times(&factor).pack(|lane, x| {
                        if let Some(point) = points.get_mut(lane) {
                            point.x = x;
                        }
                    });
                }
            },
        );
    }

    /// Calls `write` with each lane and its point.
    #[inline(always)]
    fn pack(x: &L, y: &L, mut write: impl FnMut(usize, Self)) {
        let mut xs = [L::PACKED_ZERO; MAX_LANES];
        x.pack(|lane, x| xs[lane] = x);
        y.pack(
            #[inline(always)]
            |lane, y| write(lane, Self { x: xs[lane], y }),
        );
    }
}

/// Returns whether each point is infinity, or satisfies `y^2 = x^3 + b`.
pub(crate) fn are_on_curve<P: LaneGroup>(backend: Backend, points: &[Affine<P>]) -> bool {
    let tasks = points.chunks(POINTS_PER_TASK);
    !parallel::map(tasks, |points| backend.run(CurveCheck(points))).contains(&false)
}

struct CurveCheck<'a, P: LaneGroup>(&'a [Affine<P>]);

impl<P: LaneGroup> Job for CurveCheck<'_, P> {
    type Output = bool;

    fn run<E: Engine>(self) -> bool {
        let mut finite = Vec::with_capacity(self.0.len());
        finite.extend(self.0.iter().filter(|point| !point.is_zero()));
        satisfy_equation::<P, LanesOf<P, E>>(&finite)
    }
}

fn satisfy_equation<P: LaneGroup, L: Lanes<Field = P::BaseField>>(points: &[&Affine<P>]) -> bool {
    L::Vector::run(
        #[inline(always)]
        || {
            let b = L::splat(&P::COEFF_B);
            let mut square = L::zero();
            let mut cube = L::zero();
            let mut valid = L::Vector::splat(u64::MAX);
            for points in points.chunks(L::LANES) {
                let point = |lane: usize| *points.get(lane).unwrap_or(&points[0]);
                let x = L::import(|lane| &point(lane).x);
                let y = L::import(|lane| &point(lane).y);
                square.set_square(&x, None);
                cube.set_product(&square, &x, None);
                square.set_square(&y, None);
                // The difference is (4.5 p, load 4).
                valid = valid.and(cube.add(&b).sub::<2, 1>(&square).zero_lanes());
            }
            !valid.xor(L::Vector::splat(u64::MAX)).any()
        },
    )
}
