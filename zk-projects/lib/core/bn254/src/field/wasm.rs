//! Field arithmetic for WebAssembly, which has neither a carry flag nor a product of 128 bits.
//!
//! The factors of a Montgomery multiplication are split into nine limbs of 29 bits. A sum of 27
//! products of such limbs fits into 64 bits, so a whole column of the product needs no carries.
//! Adding one column after the other also needs few registers. This is the method FIPS of [Koç,
//! Acar, Kaliski: Analyzing and Comparing Montgomery Multiplication Algorithms][kak].
//!
//! [kak]: https://doi.org/10.1109/40.502403

use ark_bn254::{Fq, Fq2};
use ark_ff::{AdditiveGroup, BigInt, Fp256, MontBackend, MontConfig};

type Element<M> = Fp256<MontBackend<M, 4>>;
type Limbs = [u64; LIMBS];

const LIMBS: usize = 9;
const BITS: usize = 29;
const MASK: u64 = (1 << BITS) - 1;
/// A product divides by 2^261, but arkworks' form needs a division by 2^256. So one factor is
/// shifted left by this many bits.
const EXCESS: usize = LIMBS * BITS - 256;

/// Repeats a block for each index of a limb. The compiler would keep a loop, which takes almost
/// twice as long.
macro_rules! for_each_limb {
    ($index:ident, $body:block) => { for_each_limb!($index, $body, 0 1 2 3 4 5 6 7 8) };
    ($index:ident, $body:block, $($value:literal)*) => {$({ let $index: usize = $value; $body })*};
}

/// Returns `a * b`. The modulus must be below 2^254.
#[inline(always)]
pub(super) fn product<M: MontConfig<4>>(a: &Element<M>, b: &Element<M>) -> Element<M> {
    sum_of_products([(&split(&a.0.0, 0), &split(&b.0.0, EXCESS))])
}

/// Returns `a * b`. Four products with two reductions are faster here than Karatsuba's method.
#[inline(never)]
pub(super) fn complex_product(a: &Fq2, b: &Fq2) -> Fq2 {
    let a0 = &split(&a.c0.0.0, 0);
    let a1 = &split(&a.c1.0.0, 0);
    let minus_a1 = &split(&difference(&Fq::ZERO, &a.c1).0.0, 0);
    let b0 = &split(&b.c0.0.0, EXCESS);
    let b1 = &split(&b.c1.0.0, EXCESS);

    let real = sum_of_products([(a0, b0), (minus_a1, b1)]);
    let imaginary = sum_of_products([(a0, b1), (a1, b0)]);
    Fq2::new(real, imaginary)
}

/// Returns the sum of one or two products, divided by 2^261.
#[inline(always)]
fn sum_of_products<M: MontConfig<4>, const N: usize>(pairs: [(&Limbs, &Limbs); N]) -> Element<M> {
    let modulus = const { split(&M::MODULUS.0, 0) };
    let mut sum = 0;

    // Choose each limb of `factor` so that adding `factor * modulus` makes one more column zero.
    let mut factor = [0; LIMBS];
    for_each_limb!(column, {
        for (a, b) in pairs {
            sum = add_column(sum, a, b, column);
        }
        sum = add_column(sum, &factor, &modulus, column);
        factor[column] = sum.wrapping_mul(M::INV) & MASK;
        sum = (sum + factor[column] * modulus[0]) >> BITS;
    });

    // The upper columns are the result.
    let mut result = [0; LIMBS];
    for_each_limb!(index, {
        for (a, b) in pairs {
            sum = add_column(sum, a, b, LIMBS + index);
        }
        sum = add_column(sum, &factor, &modulus, LIMBS + index);
        result[index] = sum & MASK;
        sum >>= BITS;
    });
    debug_assert_eq!(sum, 0);

    // The result is below 1.5 times the modulus, and rarely reaches the modulus.
    let words = join(result);
    if words[3] < M::MODULUS.0[3] {
        Element::new_unchecked(BigInt(words))
    } else {
        subtract::<M>(words, M::MODULUS.0)
    }
}

/// Adds all products `a[i] * b[j]` with `i + j = column` to `sum`.
#[inline(always)]
fn add_column(mut sum: u64, a: &Limbs, b: &Limbs, column: usize) -> u64 {
    for (index, limb) in a.iter().enumerate() {
        if let Some(other) = b.get(column.wrapping_sub(index)) {
            sum += limb * other;
        }
    }
    sum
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
const fn split(words: &[u64; 4], shift: usize) -> Limbs {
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

/// Returns the number with these limbs.
#[inline(always)]
fn join(limbs: Limbs) -> [u64; 4] {
    let mut words = [0; 4];
    for (index, limb) in limbs.into_iter().enumerate() {
        let word = index * BITS / 64;
        let bit = index * BITS % 64;
        words[word] |= limb << bit;
        if bit + BITS > 64 && word < 3 {
            words[word + 1] |= limb >> (64 - bit);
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
