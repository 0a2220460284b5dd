//! Connects this module's code to the groups that it supports.

use ark_ec::short_weierstrass::Affine;

use super::products::{self, CHUNK_SIZE};
use super::{Halving, Ifma, Packed, PackedG1, PackedG2};
use crate::Group;
use crate::msm::groups::AdderJob;
use crate::multiply::{Factor, in_parts};

/// The operations of a group with IFMA. By default there are none, and the lanes do the work.
pub(crate) trait Accelerated: Group {
    /// Runs the job, or returns it.
    fn run<J: AdderJob<Self>>(_: Ifma, job: J) -> Result<J::Output, J> {
        Err(job)
    }

    fn wide_products(_: Ifma, _: &[&(Factor, Affine<Self>)]) -> Option<Vec<Affine<Self>>> {
        None
    }

    fn wide_sums_and_differences(
        _: Ifma,
        _: &[[Affine<Self>; 2]],
    ) -> Option<Vec<[Affine<Self>; 2]>> {
        None
    }
}

impl Accelerated for ark_bls12_381::g1::Config {}
impl Accelerated for ark_bls12_381::g2::Config {}

/// A group of BN254, whose coordinates fit the five limbs of this module.
pub(crate) trait WideGroup: Group {
    type Wide: Packed<Curve = Self>;
}

macro_rules! wide_group {
    ($config:ty, $wide:ty) => {
        impl WideGroup for $config {
            type Wide = $wide;
        }

        impl Accelerated for $config {
            fn run<J: AdderJob<Self>>(ifma: Ifma, job: J) -> Result<J::Output, J> {
                Ok(job.run(Halving::<$wide, _>::new(ifma)))
            }

            fn wide_products(
                ifma: Ifma,
                pairs: &[&(Factor, Affine<Self>)],
            ) -> Option<Vec<Affine<Self>>> {
                let work = |part: &[_]| products::products(ifma, part);
                Some(in_parts(pairs, CHUNK_SIZE, work))
            }

            fn wide_sums_and_differences(
                ifma: Ifma,
                pairs: &[[Affine<Self>; 2]],
            ) -> Option<Vec<[Affine<Self>; 2]>> {
                let work = |part: &[_]| products::sums_and_differences(ifma, part);
                Some(in_parts(pairs, CHUNK_SIZE, work))
            }
        }
    };
}

wide_group!(ark_bn254::g1::Config, PackedG1);
wide_group!(ark_bn254::g2::Config, PackedG2);
