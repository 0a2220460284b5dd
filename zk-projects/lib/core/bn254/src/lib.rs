//! Arithmetic on the pairing-friendly curve BN254: point and field encodings, subgroup checks, GLV
//! scalar multiplication, multi-scalar multiplication (MSM) by Pippenger's bucket method, and the
//! prover's FFT.
//!
//! ```text
//!   msm    multiply    curve      fft       the algorithms, each written once
//!          affine                           many additions of points that share an inversion
//!          lanes                            a field element in each lane of a vector
//!          backend                          chooses the vector at run time
//! ```
//!
//! With AVX-512 IFMA, the module `avx512` adds the points instead of `affine`.

mod affine;
#[cfg(target_arch = "x86_64")]
mod avx512;
pub mod backend;
pub mod curve;
pub mod fft;
pub mod field;
mod group;
mod lanes;
pub mod msm;
pub mod multiply;
pub mod scalar;
mod wiped;

pub use group::Curve;
pub use wiped::Wiped;
