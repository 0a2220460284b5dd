//! Arithmetic on the pairing-friendly curves BN254 and BLS12-381: point and field encodings,
//! subgroup checks, GLV scalar multiplication, multi-scalar multiplication (MSM) by Pippenger's
//! bucket method, and the prover's FFT.
//!
//! Code for any curve has a parameter `E: Curve`. [`with_curve`] chooses it at run time.
//!
//! ```text
//!   msm    multiply    subgroup   fft       the algorithms, each written once
//!          affine                           many additions of points that share an inversion
//!          lanes                            a field element in each lane of a vector
//!          backend                          chooses the vector at run time
//! ```

mod affine;
pub mod backend;
mod curve;
pub mod encoding;
pub mod fft;
pub mod field;
mod group;
mod lanes;
pub mod msm;
pub mod multiply;
pub mod parallel;
pub mod scalar;
mod subgroup;
mod wiped;

pub use ark_bls12_381::Bls12_381;
pub use ark_bn254::Bn254;
pub use curve::{
    Curve, CurveName, Fq, Fr, G1Affine, G1Projective, G2Affine, G2Projective, ScalarField,
};
pub use group::Group;
pub use wiped::Wiped;

compile_for_each_curve!(E =>
    fft::evaluate::<Fr<E>>,
    msm::msm::<<E as Curve>::Group1>,
    msm::msm::<<E as Curve>::Group2>,
    multiply::Factor::new::<<E as Curve>::Group1>,
    multiply::Factor::new::<<E as Curve>::Group2>,
);
