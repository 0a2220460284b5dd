//! Arithmetic on the pairing-friendly curve BN254: point and field encodings, subgroup checks, GLV
//! scalar multiplication, and multi-scalar multiplication (MSM) by Pippenger's bucket method.

#[cfg(target_arch = "x86_64")]
mod avx512;
pub mod curve;
pub mod field;
pub mod msm;
pub mod multiply;
