//! The operations on many points of G1 or G2.

use ark_ec::CurveConfig;
use ark_ec::scalar_mul::glv::GLVConfig;
use ark_ec::short_weierstrass::Affine;

use crate::backend::Backend;
use crate::encoding::{self, Encoded};
use crate::lanes::Coordinate;
use crate::msm::{self, Sum, Windows};
use crate::multiply::{self, Factor};
use crate::{ScalarField, subgroup};

/// G1 or G2 of a curve. The functions use all cores and the [current](Backend::current) backend.
///
/// They are not generic, so they are compiled once and for speed, even if the caller is optimised
/// for size.
pub trait Group: GLVConfig<ScalarField: ScalarField, BaseField: Encoded> {
    /// The smallest prime factor of the cofactor, or `None` if each point of the curve is in the
    /// subgroup of order r.
    const SMALLEST_FACTOR: Option<usize>;

    /// Creates an empty sum for scalars that fit the windows.
    fn sum(windows: Windows) -> Sum<Self>;

    /// Multiplies `point` by each of the scalars.
    fn multiples(point: Affine<Self>, scalars: &[Self::ScalarField]) -> Vec<Affine<Self>>;

    /// Multiplies each point of the subgroup by its scalar. Many products together are faster.
    fn products(pairs: &[(Factor, Affine<Self>)]) -> Vec<Affine<Self>>;

    /// Returns the sum and the difference of the two points of each pair.
    fn sums_and_differences(pairs: &[[Affine<Self>; 2]]) -> Vec<[Affine<Self>; 2]>;

    /// Reads a list of points in the Montgomery form. Returns `None` if one is not on the curve.
    /// Ignores bytes after the last whole point.
    fn read_all(bytes: &[u8]) -> Option<Vec<Affine<Self>>>;

    /// Returns the index of the first point that is not in the subgroup of order r. All points must
    /// be on the curve. Many points are checked together, as module `subgroup` describes.
    fn find_non_subgroup_point(points: &[Affine<Self>]) -> Option<usize>;
}

/// A curve `y^2 = x^3 + b` whose points every backend can add.
pub(crate) trait LaneGroup: Group<BaseField: Coordinate> {}

/// The lanes in which the engine `E` holds the coordinates of the group `P`.
pub(crate) type LanesOf<P, E> = <<P as CurveConfig>::BaseField as Coordinate>::Lanes<E>;

macro_rules! group {
    ($config:ty, $smallest_factor:expr) => {
        impl LaneGroup for $config {}

        impl Group for $config {
            const SMALLEST_FACTOR: Option<usize> = $smallest_factor;

            #[inline(never)]
            fn sum(windows: Windows) -> Sum<Self> {
                Sum::with_backend(Backend::current(), windows)
            }

            #[inline(never)]
            fn multiples(point: Affine<Self>, scalars: &[Self::ScalarField]) -> Vec<Affine<Self>> {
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
            fn read_all(bytes: &[u8]) -> Option<Vec<Affine<Self>>> {
                encoding::read_all(Backend::current(), bytes)
            }

            #[inline(never)]
            fn find_non_subgroup_point(points: &[Affine<Self>]) -> Option<usize> {
                subgroup::find_non_subgroup_point(points)
            }
        }
    };
}

group!(ark_bn254::g1::Config, None);
group!(ark_bn254::g2::Config, Some(10069));
#[cfg(not(target_family = "wasm"))]
group!(ark_bls12_381::g1::Config, Some(3));
#[cfg(not(target_family = "wasm"))]
group!(ark_bls12_381::g2::Config, Some(13));

/// Calls a generic test function for each group of each curve.
#[cfg(test)]
macro_rules! for_each_group {
    ($test:ident $(, $argument:expr)*) => {{
        $test::<ark_bn254::g1::Config>($($argument),*);
        $test::<ark_bn254::g2::Config>($($argument),*);
        $test::<ark_bls12_381::g1::Config>($($argument),*);
        $test::<ark_bls12_381::g2::Config>($($argument),*);
    }};
}
#[cfg(test)]
pub(crate) use for_each_group;
