//! The operations on many points of G1 or G2.

use ark_bn254::{Fr, g1, g2};
use ark_ec::scalar_mul::glv::GLVConfig;
use ark_ec::short_weierstrass::Affine;

use crate::affine;
#[cfg(target_arch = "x86_64")]
use crate::avx512::{Packed, PackedG1, PackedG2};
use crate::backend::Backend;
use crate::lanes::Coordinate;
use crate::msm::{self, Sum, Windows};
use crate::multiply::{self, Factor};

/// The curve of G1 or G2. Its functions use all cores and the [current](Backend::current) backend.
///
/// They are not generic, so they are compiled once and for speed, even if the caller is optimised
/// for size.
pub trait Curve: GLVConfig<ScalarField = Fr> {
    /// Creates an empty sum for scalars that fit the windows.
    fn sum(windows: Windows) -> Sum<Self>;

    /// Multiplies `point` by each of the scalars.
    fn multiples(point: Affine<Self>, scalars: &[Fr]) -> Vec<Affine<Self>>;

    /// Multiplies each point by its scalar. Many products together are faster.
    fn products(pairs: &[(Factor, Affine<Self>)]) -> Vec<Affine<Self>>;

    /// Returns the sum and the difference of the two points of each pair.
    fn sums_and_differences(pairs: &[[Affine<Self>; 2]]) -> Vec<[Affine<Self>; 2]>;

    /// Returns whether each point is on the curve, or is infinity.
    fn contains(points: &[Affine<Self>]) -> bool;
}

/// A curve `y^2 = x^3 + b` whose points every backend can add.
pub(crate) trait Group: Curve<BaseField: Coordinate> {
    /// The type of the points in the code for IFMA.
    #[cfg(target_arch = "x86_64")]
    type Wide: Packed<Curve = Self>;
}

macro_rules! group {
    ($config:ty, $wide:ty) => {
        impl Group for $config {
            #[cfg(target_arch = "x86_64")]
            type Wide = $wide;
        }

        impl Curve for $config {
            #[inline(never)]
            fn sum(windows: Windows) -> Sum<Self> {
                Sum::with_backend(Backend::current(), windows)
            }

            #[inline(never)]
            fn multiples(point: Affine<Self>, scalars: &[Fr]) -> Vec<Affine<Self>> {
                msm::multiples(Backend::current(), point, scalars)
            }

            #[inline(never)]
            fn products(pairs: &[(Factor, Affine<Self>)]) -> Vec<Affine<Self>> {
                multiply::products(Backend::current(), pairs)
            }

            #[inline(never)]
            fn sums_and_differences(pairs: &[[Affine<Self>; 2]]) -> Vec<[Affine<Self>; 2]> {
                multiply::sums_and_differences(Backend::current(), pairs)
            }

            #[inline(never)]
            fn contains(points: &[Affine<Self>]) -> bool {
                affine::are_on_curve(Backend::current(), points)
            }
        }
    };
}

group!(g1::Config, PackedG1);
group!(g2::Config, PackedG2);
