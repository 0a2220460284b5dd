//! The vectors of x86-64.
//!
//! Their operations are safe functions, although not every processor has the instructions. This is
//! sound because the vector types are private: other code gets one only as the type parameter of a
//! [`Job`], from an [`Avx2`], an [`Avx512`] or an [`Ifma`], and these exist only if the
//! instructions do.

#![allow(unsafe_code, reason = "vector instructions")]

use std::arch::asm;
use std::arch::x86_64::*;

use super::{MAX_LANES, Simd};
use crate::backend::Job;
use crate::lanes::Wide;

/// Proof that the processor has AVX2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Avx2(());

impl Avx2 {
    pub(crate) fn detect() -> Option<Self> {
        is_x86_feature_detected!("avx2").then_some(Self(()))
    }

    pub(crate) fn run<J: Job>(self, job: J) -> J::Output {
        job.run::<Four>()
    }

    /// Returns true if this processor computes a vector as two halves, one after the other.
    pub(crate) fn is_half_width() -> bool {
        let vendor = __cpuid(0).ebx.to_le_bytes();
        has_half_width(vendor, __cpuid(1).eax)
    }
}

/// Recognises AMD's processors before Zen 2, and Hygon's, by the start of the vendor's name and
/// their signature. Zen 2 begins with model 0x30 of family 0x17.
fn has_half_width(vendor: [u8; 4], signature: u32) -> bool {
    let family = (signature >> 8 & 0xf) + (signature >> 20 & 0xff);
    let model = (signature >> 4 & 0xf) | (signature >> 12 & 0xf0);
    match &vendor {
        b"Auth" => (family, model) < (0x17, 0x30),
        b"Hygo" => family == 0x18,
        _ => false,
    }
}

/// Proof that the processor has AVX-512 F.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Avx512(());

impl Avx512 {
    pub(crate) fn detect() -> Option<Self> {
        is_x86_feature_detected!("avx512f").then_some(Self(()))
    }

    pub(crate) fn run<J: Job>(self, job: J) -> J::Output {
        job.run::<Eight>()
    }
}

/// Proof that the processor has AVX-512 F and IFMA, which multiplies numbers of 52 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ifma(());

impl Ifma {
    pub(crate) fn detect() -> Option<Self> {
        Avx512::detect()?;
        is_x86_feature_detected!("avx512ifma").then_some(Self(()))
    }

    pub(crate) fn run<J: Job>(self, job: J) -> J::Output {
        job.run::<Wide<EightFused>>()
    }
}

#[derive(Clone, Copy)]
struct Four(__m256i);

#[derive(Clone, Copy)]
struct Eight(__m512i);

#[derive(Clone, Copy)]
struct EightFused(__m512i);

/// Defines the operations that differ between the vectors only in their names.
macro_rules! operations {
    ($feature:literal, $shl:ident, $shr:ident, $($name:ident $intrinsic:ident),*) => {
        const LANES: usize = size_of::<Self>() / 8;

        #[inline(always)]
        fn run<R>(work: impl FnOnce() -> R) -> R {
            #[target_feature(enable = $feature)]
            #[inline(never)]
            fn run<R>(work: impl FnOnce() -> R) -> R {
                work()
            }
            // SAFETY: see the module's documentation.
            unsafe { run(work) }
        }

        #[inline(always)]
        fn load(words: &[u64; MAX_LANES]) -> Self {
            // SAFETY: a vector consists of at most `MAX_LANES` words, with any values.
            unsafe { words.as_ptr().cast::<Self>().read_unaligned() }
        }

        #[inline(always)]
        fn words(self) -> [u64; MAX_LANES] {
            let mut words = [0; MAX_LANES];
            // SAFETY: a vector consists of at most `MAX_LANES` words.
            unsafe { words.as_mut_ptr().cast::<Self>().write_unaligned(self) };
            words
        }

        #[inline(always)]
        fn shl(self, bits: usize) -> Self {
            // SAFETY: see the module's documentation.
            Self(unsafe { $shl(self.0, Self::splat(bits as u64).0) })
        }

        #[inline(always)]
        fn shr(self, bits: usize) -> Self {
            // SAFETY: see the module's documentation.
            Self(unsafe { $shr(self.0, Self::splat(bits as u64).0) })
        }

        $(
            #[inline(always)]
            fn $name(self, other: Self) -> Self {
                // SAFETY: see the module's documentation.
                Self(unsafe { $intrinsic(self.0, other.0) })
            }
        )*
    };
}

/// Defines [`Simd::pin`].
macro_rules! pin {
    ($feature:literal, $register:ident, $class:ident) => {
        #[inline(always)]
        fn pin(self) -> Self {
            // Without the option `nomem`, the compiler also loads operands again instead of
            // keeping them in registers.
            #[target_feature(enable = $feature)]
            #[inline]
            fn pin(mut vector: $register) -> $register {
                // SAFETY: there is no instruction.
                unsafe { asm!("/* {0} */", inout($class) vector, options(nostack, preserves_flags)) };
                vector
            }
            // SAFETY: see the module's documentation.
            Self(unsafe { pin(self.0) })
        }
    };
}

impl Simd for Four {
    pin!("avx2", __m256i, ymm_reg);
    operations!(
        "avx2", _mm256_sllv_epi64, _mm256_srlv_epi64,
        add _mm256_add_epi64, sub _mm256_sub_epi64, mul _mm256_mul_epu32,
        and _mm256_and_si256, or _mm256_or_si256, xor _mm256_xor_si256
    );

    #[inline(always)]
    fn gather<'a>(pair: impl Fn(usize) -> &'a [u64; 2]) -> [Self; 2] {
        // SAFETY: see the module's documentation.
        unsafe {
            let even = two_pairs(pair(0), pair(2));
            let odd = two_pairs(pair(1), pair(3));
            [
                Self(_mm256_unpacklo_epi64(even, odd)),
                Self(_mm256_unpackhi_epi64(even, odd)),
            ]
        }
    }

    #[inline(always)]
    fn any(self) -> bool {
        // SAFETY: see the module's documentation.
        unsafe { _mm256_testz_si256(self.0, self.0) == 0 }
    }
}

/// Defines the operations of AVX-512 F.
macro_rules! eight_lanes {
    ($feature:literal) => {
        operations!(
            $feature, _mm512_sllv_epi64, _mm512_srlv_epi64,
            add _mm512_add_epi64, sub _mm512_sub_epi64, mul _mm512_mul_epu32,
            and _mm512_and_si512, or _mm512_or_si512, xor _mm512_xor_si512
        );

        #[inline(always)]
        fn gather<'a>(pair: impl Fn(usize) -> &'a [u64; 2]) -> [Self; 2] {
            // SAFETY: see the module's documentation.
            unsafe {
                let even = _mm512_castsi256_si512(two_pairs(pair(0), pair(2)));
                let even = _mm512_inserti64x4::<1>(even, two_pairs(pair(4), pair(6)));
                let odd = _mm512_castsi256_si512(two_pairs(pair(1), pair(3)));
                let odd = _mm512_inserti64x4::<1>(odd, two_pairs(pair(5), pair(7)));
                [
                    Self(_mm512_unpacklo_epi64(even, odd)),
                    Self(_mm512_unpackhi_epi64(even, odd)),
                ]
            }
        }

        #[inline(always)]
        fn any(self) -> bool {
            // SAFETY: see the module's documentation.
            unsafe { _mm512_test_epi64_mask(self.0, self.0) != 0 }
        }
    };
}

impl Simd for Eight {
    eight_lanes!("avx512f");
    pin!("avx512f", __m512i, zmm_reg);
}

/// The compiler cannot reorder fused sums, so this vector needs no [`Simd::pin`].
impl Simd for EightFused {
    eight_lanes!("avx512f,avx512ifma");

    #[inline(always)]
    fn add_low(self, a: Self, b: Self) -> Self {
        // SAFETY: see the module's documentation.
        Self(unsafe { _mm512_madd52lo_epu64(self.0, a.0, b.0) })
    }

    #[inline(always)]
    fn add_high(self, a: Self, b: Self) -> Self {
        // SAFETY: see the module's documentation.
        Self(unsafe { _mm512_madd52hi_epu64(self.0, a.0, b.0) })
    }
}

#[target_feature(enable = "avx")]
#[inline]
fn two_pairs(low: &[u64; 2], high: &[u64; 2]) -> __m256i {
    // SAFETY: the instructions read 16 bytes at each address.
    unsafe { _mm256_loadu2_m128i(high.as_ptr().cast(), low.as_ptr().cast()) }
}

#[inline(always)]
pub(super) fn prefetch<T>(item: &T) {
    const CACHE_LINE: usize = 64;
    let start = std::ptr::from_ref(item).cast::<i8>();
    for line in 0..size_of::<T>().div_ceil(CACHE_LINE) {
        // SAFETY: every processor of x86-64 has SSE, and a prefetch accesses no memory.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(start.wrapping_add(line * CACHE_LINE)) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_amd_before_zen_2_has_vectors_of_half_width() {
        for (name, vendor, signature, expected) in [
            ("Zen", b"Auth", 0x0080_0f12, true),
            ("Zen+", b"Auth", 0x0081_0f81, true),
            ("Zen 2", b"Auth", 0x0083_0f10, false),
            ("Zen 3", b"Auth", 0x00a0_0f11, false),
            ("Skylake", b"Genu", 0x0005_0654, false),
        ] {
            assert_eq!(has_half_width(*vendor, signature), expected, "{name}");
        }
    }
}
