//! The code that adds points: portable, or for eight points at once if the processor has AVX-512
//! IFMA.

use ark_ec::short_weierstrass::{Affine, SWCurveConfig};

use super::{Sum, batch};
#[cfg(target_arch = "x86_64")]
use crate::avx512::{Ifma, Packed, PackedG1, PackedG2};
use crate::field::Arithmetic;

/// The implementation that adds points.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// Adds one pair of points after the other, on any processor.
    Portable,
    /// Adds eight pairs of points at once, with AVX-512 IFMA.
    #[cfg(target_arch = "x86_64")]
    Ifma(Ifma),
}

impl Backend {
    /// Returns the fastest backend of this processor.
    #[must_use]
    pub fn best() -> Self {
        #[cfg(target_arch = "x86_64")]
        if let Some(ifma) = Ifma::detect() {
            return Self::Ifma(ifma);
        }
        Self::Portable
    }
}

/// A curve whose points can be added by every backend.
pub trait Curve: SWCurveConfig<ScalarField = ark_bn254::Fr, BaseField: Arithmetic> {
    /// The type of the curve's points in the AVX-512 code.
    #[cfg(target_arch = "x86_64")]
    type Wide: Packed<Curve = Self>;

    /// Creates an empty sum with windows of `window` bits. This function is not generic, so the
    /// buckets are compiled once and for speed, even if the caller is optimised for size.
    fn empty_sum(window: usize) -> Sum<Self>;
}

impl Curve for ark_bn254::g1::Config {
    #[cfg(target_arch = "x86_64")]
    type Wide = PackedG1;

    #[inline(never)]
    fn empty_sum(window: usize) -> Sum<Self> {
        Sum::with_backend(Backend::best(), window)
    }
}

impl Curve for ark_bn254::g2::Config {
    #[cfg(target_arch = "x86_64")]
    type Wide = PackedG2;

    #[inline(never)]
    fn empty_sum(window: usize) -> Sum<Self> {
        Sum::with_backend(Backend::best(), window)
    }
}

/// Two neighbouring points in a list, and the index for their sum in another list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pair {
    /// Index of the left point; the right one follows it.
    pub(crate) from: u32,
    /// Index of the sum.
    pub(crate) to: u32,
}

/// A point in the format of a backend, which copies, sorts and adds points in this format.
pub(crate) trait PointRepr: Copy + PartialEq + Send + Sync {
    /// The curve of the point.
    type Curve: SWCurveConfig;
    /// Proof that the processor has the instructions that `add_pairs` needs.
    type Processor: Copy + Send + Sync;

    /// Returns the point at infinity.
    fn infinity() -> Self;
    /// Converts a point of arkworks.
    fn from_affine(point: &Affine<Self::Curve>) -> Self;
    /// Returns the point in arkworks' format.
    fn to_affine(self) -> Affine<Self::Curve>;
    /// Returns the negative of the point.
    #[must_use]
    fn negated(self) -> Self;
    /// Adds the two points of each pair, and writes the sum to the pair's index in `sums`.
    fn add_pairs(processor: Self::Processor, points: &[Self], pairs: &[Pair], sums: &mut [Self]);
}

/// The portable backend uses the points of arkworks.
impl<P: Curve> PointRepr for Affine<P> {
    type Curve = P;
    type Processor = ();

    fn infinity() -> Self {
        Self::identity()
    }

    fn from_affine(point: &Self) -> Self {
        *point
    }

    fn to_affine(self) -> Self {
        self
    }

    fn negated(self) -> Self {
        -self
    }

    fn add_pairs((): (), points: &[Self], pairs: &[Pair], sums: &mut [Self]) {
        batch::add_pairs(points, pairs, sums);
    }
}
