//! Eight elements of BN254's base field at once, with AVX-512 IFMA.
//!
//! An element is five limbs of 52 bits, because `vpmadd52` multiplies 52 by 52 bits; limb i of
//! eight elements is one register. Products are Montgomery's with R = 2^260 ([Gueron, Krasnov:
//! Software implementation of modular exponentiation, using advanced vector instructions][gk]),
//! where arkworks has R = 2^256: elements are multiplied by 16 on the way in ([`super::packed`]).
//!
//! A stored element is *reduced*: below q. In registers it may be *loose*: below 4 q, each limb
//! below 2^52. Sums and differences that are used in a product or in `reduce` are below 8 q.
//! Products take and return loose elements: with a, b < 8 q, a b / 2^260 + q < 2 q.
//!
//! [gk]: https://doi.org/10.1007/978-3-642-31662-3_9

use std::arch::x86_64::{
    __m512i, __mmask8, _mm512_add_epi64, _mm512_and_si512, _mm512_cmpeq_epi64_mask,
    _mm512_loadu_si512, _mm512_madd52hi_epu64, _mm512_madd52lo_epu64, _mm512_mask_blend_epi64,
    _mm512_movepi64_mask, _mm512_or_si512, _mm512_set1_epi64, _mm512_setzero_si512,
    _mm512_slli_epi64, _mm512_srai_epi64, _mm512_srli_epi64, _mm512_storeu_si512, _mm512_sub_epi64,
};

use ark_bn254::{Fq, Fq2};
use ark_ff::{BigInt, Field, PrimeField};
use zeroize::Zeroize;

/// Number of field elements in a vector.
pub(crate) const LANES: usize = 8;
const LIMBS: usize = 5;
const MASK: u64 = (1 << 52) - 1;

/// The numbers q, 2 q and 4 q in limbs of 52 bits. q is the modulus of the base field.
const MULTIPLES: [[u64; LIMBS]; 3] = [multiple(0), multiple(1), multiple(2)];
/// The constant -1 / q modulo 2^52 of Montgomery's multiplication. q is the modulus of the base
/// field.
const NEGATIVE_INVERSE: u64 = negative_inverse();

/// Returns the modulus q of the base field times 2^`shift`, in limbs of 52 bits.
const fn multiple(shift: u32) -> [u64; LIMBS] {
    let q = Fq::MODULUS.0;
    // q has 254 bits, so q shifted left by two bits still fits into four words.
    let mut words = [0; 4];
    let mut at = 0;
    while at < 4 {
        let below = if at == 0 || shift == 0 {
            0
        } else {
            q[at - 1] >> (64 - shift)
        };
        words[at] = (q[at] << shift) | below;
        at += 1;
    }

    [
        words[0] & MASK,
        ((words[0] >> 52) | (words[1] << 12)) & MASK,
        ((words[1] >> 40) | (words[2] << 24)) & MASK,
        ((words[2] >> 28) | (words[3] << 36)) & MASK,
        words[3] >> 16,
    ]
}

const fn negative_inverse() -> u64 {
    let q = Fq::MODULUS.0[0];
    // Each step of Newton's iteration doubles the number of correct bits. q is its own inverse
    // modulo 8.
    let mut inverse = q;
    let mut round = 0;
    while round < 5 {
        inverse = inverse.wrapping_mul(2_u64.wrapping_sub(q.wrapping_mul(inverse)));
        round += 1;
    }
    inverse.wrapping_neg() & MASK
}

/// The multiple of the field's modulus q that is added to a difference to keep it positive.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Above {
    /// Adds the modulus q. The subtracted element must be at most q.
    One = 0,
    /// Adds twice the modulus q. The subtracted element must be at most 2 q.
    Two = 1,
    /// Adds four times the modulus q. The subtracted element must be at most 4 q.
    Four = 2,
}

/// Eight elements of a field, one in each lane.
pub(crate) trait Lanes: Copy + Zeroize {
    /// One element of the field in memory.
    type Number: Field;
    /// The 64-bit words of eight elements below the modulus q: the first register contains the
    /// first word of each element, and so on.
    type Words;

    unsafe fn unpack(words: Self::Words) -> Self;
    /// Converts elements below the modulus q from limbs of 52 bits to 64-bit words.
    unsafe fn pack(self) -> Self::Words;
    /// Returns `number` in each lane.
    unsafe fn splat(number: Self::Number) -> Self;
    /// Returns the elements of the lanes as an array. All elements must be below the modulus q.
    unsafe fn to_array(self) -> [Self::Number; LANES];
    unsafe fn from_array(numbers: [Self::Number; LANES]) -> Self;
    /// Multiplies elements below 4 q, where q is the modulus. The result is below 4 q.
    unsafe fn mul(self, other: Self) -> Self;
    /// Squares elements below 4 q, where q is the modulus. The result is below 4 q.
    unsafe fn square(self) -> Self;
    /// Adds elements. The sum must stay below 8 times the modulus q, or below 4 q if the sum
    /// becomes a factor in Fq2.
    unsafe fn plus(self, other: Self) -> Self;
    /// Returns `self - other + above`, which must be below 8 q. `above` is a multiple of the
    /// modulus q, and must be at least `other`.
    unsafe fn minus(self, other: Self, above: Above) -> Self;
    /// Reduces each lane modulo q. The input must be below 4 q, or have the form `product - a - b`
    /// with `a` and `b` below q.
    unsafe fn reduce(self) -> Self;
    /// Returns the lanes in which the elements of `self` and `other` are equal. All elements must
    /// be below the modulus q.
    unsafe fn equal(self, other: Self) -> __mmask8;
    /// Replaces the elements in the lanes of the mask by those of `other`.
    unsafe fn replaced(self, mask: __mmask8, other: Self) -> Self;
}

/// Eight elements of Fq.
#[derive(Debug, Clone, Copy, Zeroize)]
pub(crate) struct Fq8([__m512i; LIMBS]);

#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
fn constant(limbs: &[u64; LIMBS]) -> [__m512i; LIMBS] {
    limbs.map(|limb| _mm512_set1_epi64(limb.cast_signed()))
}

/// Adds the part of each limb above 52 bits to the next limb, or borrows from it if a limb is
/// negative.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
fn carry(mut limbs: [__m512i; LIMBS]) -> [__m512i; LIMBS] {
    let mask = _mm512_set1_epi64(MASK.cast_signed());
    for at in 0..LIMBS - 1 {
        let over = _mm512_srai_epi64::<52>(limbs[at]);
        limbs[at + 1] = _mm512_add_epi64(limbs[at + 1], over);
        limbs[at] = _mm512_and_si512(limbs[at], mask);
    }
    limbs
}

/// Subtracts a multiple of the modulus q in those lanes where the result is not negative.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
fn subtract_if_not_below(limbs: [__m512i; LIMBS], multiple: Above) -> [__m512i; LIMBS] {
    let subtrahend = constant(&MULTIPLES[multiple as usize]);
    let mut less = limbs;
    for at in 0..LIMBS {
        less[at] = _mm512_sub_epi64(limbs[at], subtrahend[at]);
    }
    let less = carry(less);

    let is_negative = _mm512_movepi64_mask(less[LIMBS - 1]);
    let mut chosen = less;
    for at in 0..LIMBS {
        chosen[at] = _mm512_mask_blend_epi64(is_negative, less[at], limbs[at]);
    }
    chosen
}

#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
fn add(left: [__m512i; LIMBS], right: [__m512i; LIMBS]) -> [__m512i; LIMBS] {
    let mut sum = left;
    for at in 0..LIMBS {
        sum[at] = _mm512_add_epi64(left[at], right[at]);
    }
    carry(sum)
}

impl Lanes for Fq8 {
    type Number = Fq;
    type Words = [__m512i; 4];

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn unpack([w0, w1, w2, w3]: Self::Words) -> Self {
        let mask = _mm512_set1_epi64(MASK.cast_signed());
        Self([
            _mm512_and_si512(w0, mask),
            _mm512_and_si512(
                _mm512_or_si512(_mm512_srli_epi64::<52>(w0), _mm512_slli_epi64::<12>(w1)),
                mask,
            ),
            _mm512_and_si512(
                _mm512_or_si512(_mm512_srli_epi64::<40>(w1), _mm512_slli_epi64::<24>(w2)),
                mask,
            ),
            _mm512_and_si512(
                _mm512_or_si512(_mm512_srli_epi64::<28>(w2), _mm512_slli_epi64::<36>(w3)),
                mask,
            ),
            _mm512_srli_epi64::<16>(w3),
        ])
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn pack(self) -> Self::Words {
        let [l0, l1, l2, l3, l4] = self.0;
        [
            _mm512_or_si512(l0, _mm512_slli_epi64::<52>(l1)),
            _mm512_or_si512(_mm512_srli_epi64::<12>(l1), _mm512_slli_epi64::<40>(l2)),
            _mm512_or_si512(_mm512_srli_epi64::<24>(l2), _mm512_slli_epi64::<28>(l3)),
            _mm512_or_si512(_mm512_srli_epi64::<36>(l3), _mm512_slli_epi64::<16>(l4)),
        ]
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn splat(number: Fq) -> Self {
        let words = number.0.0.map(|word| _mm512_set1_epi64(word.cast_signed()));
        Self::unpack(words)
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn to_array(self) -> [Fq; LANES] {
        let rows = self.pack().map(|word| {
            let mut row = [0_u64; LANES];
            // SAFETY: a row is 64 bytes long; the store needs no alignment.
            unsafe { _mm512_storeu_si512(row.as_mut_ptr().cast(), word) };
            row
        });
        std::array::from_fn(|lane| Fq::new_unchecked(BigInt(rows.map(|row| row[lane]))))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn from_array(numbers: [Fq; LANES]) -> Self {
        let words = std::array::from_fn(|at| {
            let words = numbers.map(|number| number.0.0[at]);
            // SAFETY: the array is 64 bytes long; the load needs no alignment.
            unsafe { _mm512_loadu_si512(words.as_ptr().cast()) }
        });
        Self::unpack(words)
    }

    // Not inlined: a call costs little compared with a hundred multiplications, and inlined copies
    // would take the compiler minutes.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline(never)]
    unsafe fn mul(self, other: Self) -> Self {
        let q = constant(&MULTIPLES[0]);
        let inverse = _mm512_set1_epi64(NEGATIVE_INVERSE.cast_signed());
        let zero = _mm512_setzero_si512();

        // One limb more than an element has, because each round drops the lowest limb.
        let mut sum = [zero; LIMBS + 1];
        for left in self.0 {
            for at in 0..LIMBS {
                sum[at] = _mm512_madd52lo_epu64(sum[at], left, other.0[at]);
                sum[at + 1] = _mm512_madd52hi_epu64(sum[at + 1], left, other.0[at]);
            }

            // Add the multiple of q that makes the lowest limb zero.
            let factor = _mm512_madd52lo_epu64(zero, sum[0], inverse);
            for at in 0..LIMBS {
                sum[at] = _mm512_madd52lo_epu64(sum[at], factor, q[at]);
                sum[at + 1] = _mm512_madd52hi_epu64(sum[at + 1], factor, q[at]);
            }

            let over = _mm512_srli_epi64::<52>(sum[0]);
            sum = [
                _mm512_add_epi64(sum[1], over),
                sum[2],
                sum[3],
                sum[4],
                sum[5],
                zero,
            ];
        }
        Self(carry([sum[0], sum[1], sum[2], sum[3], sum[4]]))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn square(self) -> Self {
        self.mul(self)
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn plus(self, other: Self) -> Self {
        Self(add(self.0, other.0))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn minus(self, other: Self, above: Above) -> Self {
        let above = constant(&MULTIPLES[above as usize]);
        let mut difference = self.0;
        for at in 0..LIMBS {
            let raised = _mm512_add_epi64(self.0[at], above[at]);
            difference[at] = _mm512_sub_epi64(raised, other.0[at]);
        }
        Self(carry(difference))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn reduce(self) -> Self {
        // The element is below 4 q: subtract 2 q and then q, each only if the result is not
        // negative.
        let below_2 = subtract_if_not_below(self.0, Above::Two);
        Self(subtract_if_not_below(below_2, Above::One))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn equal(self, other: Self) -> __mmask8 {
        let mut mask = __mmask8::MAX;
        for at in 0..LIMBS {
            mask &= _mm512_cmpeq_epi64_mask(self.0[at], other.0[at]);
        }
        mask
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn replaced(self, mask: __mmask8, other: Self) -> Self {
        let mut chosen = self.0;
        for (limb, other) in chosen.iter_mut().zip(other.0) {
            *limb = _mm512_mask_blend_epi64(mask, *limb, other);
        }
        Self(chosen)
    }
}

/// Eight elements of Fq2, `c0 + c1 u` with `u^2 = -1`.
#[derive(Debug, Clone, Copy, Zeroize)]
pub(crate) struct Fq2x8 {
    c0: Fq8,
    c1: Fq8,
}

impl Lanes for Fq2x8 {
    type Number = Fq2;
    type Words = [__m512i; 8];

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn unpack([a, b, c, d, e, f, g, h]: Self::Words) -> Self {
        Self {
            c0: Fq8::unpack([a, b, c, d]),
            c1: Fq8::unpack([e, f, g, h]),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn pack(self) -> Self::Words {
        let [a, b, c, d] = self.c0.pack();
        let [e, f, g, h] = self.c1.pack();
        [a, b, c, d, e, f, g, h]
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn splat(number: Fq2) -> Self {
        Self {
            c0: Fq8::splat(number.c0),
            c1: Fq8::splat(number.c1),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn to_array(self) -> [Fq2; LANES] {
        let c0 = self.c0.to_array();
        let c1 = self.c1.to_array();
        std::array::from_fn(|lane| Fq2::new(c0[lane], c1[lane]))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn from_array(numbers: [Fq2; LANES]) -> Self {
        Self {
            c0: Fq8::from_array(numbers.map(|number| number.c0)),
            c1: Fq8::from_array(numbers.map(|number| number.c1)),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn mul(self, other: Self) -> Self {
        // Karatsuba: three products. The sums are below 8 q, the products below 2 q, and both parts
        // of the result below 4 q.
        let low = self.c0.mul(other.c0);
        let high = self.c1.mul(other.c1);
        let left = Fq8(add(self.c0.0, self.c1.0));
        let right = Fq8(add(other.c0.0, other.c1.0));
        let both = Fq8(add(low.0, high.0));
        let crossed = left.mul(right).minus(both, Above::Four);
        Self {
            c0: low.minus(high, Above::Two),
            c1: Fq8(subtract_if_not_below(crossed.0, Above::Four)),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn square(self) -> Self {
        // The square is (c0 + c1)(c0 - c1) + 2 c0 c1 u.
        let sum = Fq8(add(self.c0.0, self.c1.0));
        let difference = self.c0.minus(self.c1, Above::Four);
        let product = self.c0.mul(self.c1);
        Self {
            c0: sum.mul(difference),
            c1: Fq8(add(product.0, product.0)),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn plus(self, other: Self) -> Self {
        Self {
            c0: self.c0.plus(other.c0),
            c1: self.c1.plus(other.c1),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn minus(self, other: Self, above: Above) -> Self {
        Self {
            c0: self.c0.minus(other.c0, above),
            c1: self.c1.minus(other.c1, above),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn reduce(self) -> Self {
        let below_4 = |number: Fq8| Fq8(subtract_if_not_below(number.0, Above::Four));
        Self {
            c0: below_4(self.c0).reduce(),
            c1: below_4(self.c1).reduce(),
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn equal(self, other: Self) -> __mmask8 {
        self.c0.equal(other.c0) & self.c1.equal(other.c1)
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn replaced(self, mask: __mmask8, other: Self) -> Self {
        Self {
            c0: self.c0.replaced(mask, other.c0),
            c1: self.c1.replaced(mask, other.c1),
        }
    }
}
