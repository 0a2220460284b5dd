//! BN254: encodings of points and numbers, subgroup checks, and fast products and sums of points.

#[cfg(target_arch = "x86_64")]
mod avx512;
pub mod curve;
pub mod field;
pub mod msm;
pub mod multiply;
