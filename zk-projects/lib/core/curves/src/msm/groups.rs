//! Sums of groups of points. Filling the buckets, weighting them, and looking up multiples in a
//! table are all this one task.

use std::ops::Range;

use ark_ec::short_weierstrass::{Affine, SWCurveConfig};

use super::runs::InLanes;
use crate::Wiped;
use crate::affine::Reference;
use crate::backend::{Backend, Job};
use crate::group::LaneGroup;
use crate::lanes::{Coordinate, Engine};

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

/// The code that adds the points of a curve, in a format of its own.
pub(crate) trait Adder: Copy + Send + Sync + 'static {
    type Curve: SWCurveConfig;
    type Point: Copy + Send + Sync;

    const INFINITY: Self::Point;

    fn is_infinity(point: &Self::Point) -> bool;
    /// Sets each of the points to `affine(index)`.
    fn import<'a>(points: &mut [Self::Point], affine: impl Fn(usize) -> &'a Affine<Self::Curve>);
    /// Converts points to those of arkworks.
    fn export(points: &[Self::Point]) -> Vec<Affine<Self::Curve>>;
    /// Adds the points of each group to its sum. No reference is to infinity.
    fn add_groups(self, points: &[Self::Point], groups: &Groups, sums: &mut [Self::Point]);
}

/// A computation for any [`Adder`] of the curve `P`.
pub(crate) trait AdderJob<P> {
    type Output;

    fn run<A: Adder<Curve = P>>(self, adder: A) -> Self::Output;
}

/// Runs a job with the adder of `backend`.
pub(crate) fn with_adder<P: LaneGroup, J: AdderJob<P>>(backend: Backend, job: J) -> J::Output {
    struct WithLanes<P, J>(J, Option<P>);

    impl<P: LaneGroup, J: AdderJob<P>> Job for WithLanes<P, J> {
        type Output = J::Output;

        fn run<E: Engine>(self) -> J::Output {
            let adder = InLanes::<P, <P::BaseField as Coordinate>::Lanes<E>>::default();
            self.0.run(adder)
        }
    }

    #[cfg(target_arch = "x86_64")]
    let job = match backend {
        Backend::Ifma(_, ifma) => match P::run(ifma, job) {
            Ok(output) => return output,
            Err(job) => job,
        },
        _ => job,
    };
    backend.run(WithLanes(job, None))
}
