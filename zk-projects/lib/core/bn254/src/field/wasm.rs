//! Field arithmetic for WebAssembly, which has neither a carry flag nor a product of 128 bits.
//!
//! The factors of a Montgomery multiplication are split into nine limbs of 29 bits. A sum of 18
//! products of such limbs fits into 64 bits, so the inner loop needs no carries.

use ark_ff::{BigInt, Fp256, MontBackend, MontConfig};

type Element<M> = Fp256<MontBackend<M, 4>>;

const LIMBS: usize = 9;
const BITS: usize = 29;
const MASK: u64 = (1 << BITS) - 1;
/// The loop divides by 2^261, but arkworks' form needs a division by 2^256. So one factor is
/// shifted left by this many bits.
const EXCESS: usize = LIMBS * BITS - 256;

/// Returns `a * b`. The modulus must be below 2^254.
#[inline(always)]
pub(super) fn product<M: MontConfig<4>>(a: &Element<M>, b: &Element<M>) -> Element<M> {
    let a = split(&a.0.0, 0);
    let b = split(&b.0.0, EXCESS);
    let modulus = const { split(&M::MODULUS.0, 0) };

    let mut sum = [0; LIMBS];
    for limb in a {
        // Add a multiple of the modulus that makes the lowest limb 0, and drop this limb.
        let lowest = sum[0] + limb * b[0];
        let factor = lowest.wrapping_mul(M::INV) & MASK;
        for index in 1..LIMBS {
            sum[index - 1] = sum[index] + limb * b[index] + factor * modulus[index];
        }
        sum[0] += (lowest + factor * modulus[0]) >> BITS;
        sum[LIMBS - 1] = 0;
    }

    // The result is below 1.25 times the modulus.
    subtract::<M>(join(sum), M::MODULUS.0)
}

/// Returns `a + b`.
#[inline(always)]
pub(super) fn sum<M: MontConfig<4>>(a: &Element<M>, b: &Element<M>) -> Element<M> {
    subtract::<M>(add(a.0.0, b.0.0), M::MODULUS.0)
}

/// Returns `a - b`.
#[inline(always)]
pub(super) fn difference<M: MontConfig<4>>(a: &Element<M>, b: &Element<M>) -> Element<M> {
    subtract::<M>(a.0.0, b.0.0)
}

/// Returns `a - b`, plus the modulus if that is negative. Has no branch, which the processor would
/// often predict wrongly.
#[inline(always)]
fn subtract<M: MontConfig<4>>(mut a: [u64; 4], b: [u64; 4]) -> Element<M> {
    let mut borrow = false;
    let mut correction = M::MODULUS.0;
    for index in 0..4 {
        (a[index], borrow) = a[index].borrowing_sub(b[index], borrow);
    }

    // The mask is all ones after a borrow, else zero. So the correction is the modulus or 0.
    for word in &mut correction {
        *word &= u64::from(borrow).wrapping_neg();
    }
    Element::new_unchecked(BigInt(add(a, correction)))
}

/// Returns `a + b` modulo 2^256.
#[inline(always)]
fn add(mut a: [u64; 4], b: [u64; 4]) -> [u64; 4] {
    let mut carry = false;
    for index in 0..4 {
        (a[index], carry) = a[index].carrying_add(b[index], carry);
    }
    a
}

/// Returns the limbs of `words << shift`.
#[inline(always)]
const fn split(words: &[u64; 4], shift: usize) -> [u64; LIMBS] {
    let mut limbs = [words[0] << shift & MASK; LIMBS];
    let mut index = 1;
    while index < LIMBS {
        let word = (index * BITS - shift) / 64;
        let bit = (index * BITS - shift) % 64;
        let high = if bit + BITS > 64 && word < 3 {
            words[word + 1] << (64 - bit)
        } else {
            0
        };
        limbs[index] = (words[word] >> bit | high) & MASK;
        index += 1;
    }
    limbs
}

/// Returns the number with these limbs, which may have more than 29 bits.
#[inline(always)]
fn join(limbs: [u64; LIMBS]) -> [u64; 4] {
    let mut words = [0; 4];
    let mut carry = 0;
    for (index, limb) in limbs.into_iter().enumerate() {
        let word = index * BITS / 64;
        let bit = index * BITS % 64;
        let value = (limb + carry) & MASK;
        carry = (limb + carry) >> BITS;
        words[word] |= value << bit;
        if bit + BITS > 64 && word < 3 {
            words[word + 1] |= value >> (64 - bit);
        }
    }
    words
}

/// The functions are not generic, so that they are optimised for speed even if the caller is
/// optimised for size.
#[cfg(target_family = "wasm")]
macro_rules! arithmetic {
    ($($field:ty),*) => {$(
        impl super::Arithmetic for $field {
            #[inline(never)]
            fn plus(&self, other: &Self) -> Self {
                sum(self, other)
            }
            #[inline(never)]
            fn minus(&self, other: &Self) -> Self {
                difference(self, other)
            }
            #[inline(never)]
            fn times(&self, other: &Self) -> Self {
                product(self, other)
            }
        }
    )*};
}

#[cfg(target_family = "wasm")]
arithmetic!(ark_bn254::Fq, ark_bn254::Fr);
