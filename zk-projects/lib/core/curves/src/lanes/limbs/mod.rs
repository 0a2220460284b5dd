//! Montgomery arithmetic with limbs that leave room for carries.
//!
//! Vectors multiply 32 bits by 32 bits and have no carry flag. With 29 bits in a limb, 64 products
//! of limbs fit into one lane, so a whole column of a long multiplication needs no carries.
//!
//! AVX-512 IFMA multiplies *wide* limbs of 52 bits, and adds each half of the product to a column
//! ([Gueron, Krasnov: Software implementation of modular exponentiation, using advanced vector
//! instructions][gk]). It ignores higher bits, so wide factors are carried first.
//!
//! An element x is held as `x R` modulo p, where R is 2 to the power of all limbs' bits. For BN254,
//! R is 2^261, or 169 p, and with wide limbs 84 p. The bounds assume that R is at least 84 p for a
//! field of coordinates, and at least 69 p for one of scalars. The wide scalars of BLS12-381 have
//! only 35 p, so there a factor is reduced first.
//!
//! [gk]: https://doi.org/10.1007/978-3-642-31662-3_9

mod columns;

use std::marker::PhantomData;

use ark_ff::{BigInt, BigInteger, Fp, MontBackend, MontConfig};

use super::simd::{MAX_LANES, Simd};
use super::{Lanes, PrimeLanes};
use columns::Columns;

/// An element of the field `M` in each lane of the vector `S`. The modulus has `W` words of 64
/// bits, or `L` limbs of `BITS` bits. The lowest limb comes first.
pub(crate) struct Limbs<S, M, const W: usize, const L: usize, const BITS: usize>(
    pub(super) [S; L],
    pub(super) PhantomData<fn() -> M>,
);

/// The largest number of limbs, which suits a modulus of 381 bits.
const MAX_LIMBS: usize = 14;

/// Repeats a block for each index of a limb. The compiler would keep a loop with a long body, and
/// the limbs would then live in memory instead of in registers.
macro_rules! for_each_limb {
    ($index:ident, $body:block) => { for_each_limb!($index, $body, 0 1 2 3 4 5 6 7 8 9 10 11 12 13) };
    ($index:ident, $body:block, $($value:literal)*) => {$(
        if const { $value < L } {
            let $index: usize = const { $value % L };
            $body
        }
    )*};
}
use for_each_limb;

type Element<M, const W: usize> = Fp<MontBackend<M, W>, W>;

impl<S: Copy, M, const W: usize, const L: usize, const BITS: usize> Copy
    for Limbs<S, M, W, L, BITS>
{
}

impl<S: Copy, M, const W: usize, const L: usize, const BITS: usize> Clone
    for Limbs<S, M, W, L, BITS>
{
    #[inline(always)]
    fn clone(&self) -> Self {
        *self
    }
}

impl<S: Simd, M: MontConfig<W>, const W: usize, const L: usize, const BITS: usize>
    Limbs<S, M, W, L, BITS>
{
    const MASK: u64 = (1 << BITS) - 1;
    const IS_WIDE: bool = BITS == 52;
    pub(super) const MODULUS: [u64; L] = {
        // A column adds up L products with a load of 6, and L for the reduction. With wide limbs,
        // it has 12 bits to spare for 6 L halves of products.
        assert!(Self::IS_WIDE || (BITS <= 29 && 7 * L < 1 << (64 - 2 * BITS)));
        assert!(L <= MAX_LIMBS && W.is_multiple_of(2));
        Self::split(M::MODULUS)
    };
    /// arkworks' Montgomery factor 2^(64 W) is smaller than R by this many bits.
    const EXCESS: usize = L * BITS - 64 * W;

    const fn split(number: BigInt<W>) -> [u64; L] {
        let mut limbs = [0; L];
        let mut bit = 0;
        while bit < 64 * W {
            limbs[bit / BITS] |= (number.0[bit / 64] >> (bit % 64) & 1) << (bit % BITS);
            bit += 1;
        }
        limbs
    }

    /// Returns the limbs of `2^exponent` in arkworks' Montgomery form.
    const fn power_of_two(exponent: usize) -> [u64; L] {
        let mut power = [0; W];
        power[exponent / 64] = 1 << (exponent % 64);
        Self::split(Element::<M, W>::new(BigInt(power)).0)
    }

    /// Returns the limbs of `multiple * p`. Each but the last borrows `load` units from the next,
    /// so that no limb becomes negative when a number of that load is subtracted.
    const fn bias(multiple: u64, load: u64) -> [u64; L] {
        let mut limbs = [0; L];
        let mut rest = 0;
        let mut at = 0;
        while at < L {
            rest += Self::MODULUS[at] * multiple;
            let borrowed = if at < L - 1 { load << BITS } else { 0 };
            let lent = if at > 0 { load } else { 0 };
            limbs[at] = (rest & Self::MASK) + borrowed - lent;
            assert!(limbs[at] <= (load + 1) * Self::MASK);
            rest >>= BITS;
            at += 1;
        }
        assert!(rest == 0, "the multiple is below R");
        limbs
    }

    #[inline(always)]
    pub(super) fn from_fn(limb: impl Fn(usize) -> S) -> Self {
        let mut limbs = [S::splat(0); L];
        for_each_limb!(at, { limbs[at] = limb(at) });
        Self(limbs, PhantomData)
    }

    #[inline(always)]
    fn constant(limbs: &[u64; L]) -> Self {
        Self::from_fn(
            #[inline(always)]
            |at| S::splat(limbs[at]),
        )
    }

    /// Returns `number(lane) * 2^shift` for each lane, carried.
    #[inline(always)]
    fn from_words<'a>(number: impl Fn(usize) -> &'a [u64; W], shift: usize) -> Self {
        let mut words = [S::splat(0); W];
        for at in 0..W / 2 {
            [words[2 * at], words[2 * at + 1]] = S::gather(
                #[inline(always)]
                |lane| &number(lane).as_chunks().0[at],
            );
        }

        let mask = S::splat(Self::MASK);
        Self::from_fn(
            #[inline(always)]
            |at| {
                let Some(first) = (at * BITS).checked_sub(shift) else {
                    return words[0].shl(shift).and(mask);
                };
                let word = first / 64;
                let bit = first % 64;
                let mut limb = words[word].shr(bit);
                if bit + BITS > 64 && word + 1 < W {
                    limb = limb.or(words[word + 1].shl(64 - bit));
                }
                limb.and(mask)
            },
        )
    }

    /// Returns the element in a form that the vector can multiply. Takes `(64 p, load 6)`.
    #[inline(always)]
    fn factor(&self) -> Self {
        if const { !Self::IS_WIDE } {
            *self
        } else if const { 69 * Self::MODULUS[L - 1] > Self::MASK } {
            self.reduce()
        } else {
            self.carry()
        }
    }

    /// Sets `self` to the sum of the products, divided by R, plus `plus`. The products of the loads
    /// add up to at most 6, and wide factors are carried. The result is carried. It is at most
    /// 1.001 p above the sum divided by R, and 1.01 p more with `plus`.
    #[inline(always)]
    fn set_sum_of_products<const N: usize>(
        &mut self,
        pairs: [(&Self, &Self); N],
        plus: Option<&Self>,
    ) {
        S::run(
            #[inline(always)]
            move || {
                let mut columns = Columns::new();
                for_each_limb!(row, {
                    columns.add_row(row, pairs[0].0.0[row], pairs[0].1);
                    if N == 2 {
                        columns.add_row(row, pairs[N - 1].0.0[row], pairs[N - 1].1);
                    }
                    columns.eliminate(row);
                });
                columns.finish(L, plus, self);
            },
        );
    }

    /// Converts the words of a number below 2 p, which is in arkworks' Montgomery form.
    #[inline(always)]
    fn element(words: [u64; W]) -> Element<M, W> {
        let mut number = BigInt(words);
        if number >= M::MODULUS {
            number.sub_with_borrow(&M::MODULUS);
        }
        Fp::new_unchecked(number)
    }

    /// Returns `a b`. The factor R of `a` cancels, so `b` and the result have arkworks' factor.
    #[cfg(any(test, target_family = "wasm"))]
    pub(super) fn single_product(a: &Element<M, W>, b: &Element<M, W>) -> Element<M, W> {
        // The product is below 2^EXCESS p p / R + 1.001 p, which is less than 1.5 p.
        let a = Self::from_words(|_| &a.0.0, Self::EXCESS);
        let mut product = *b;
        a.times(&Self::unpack(|_| &b.0.0))
            .pack(|_, words| product = Self::element(words));
        product
    }
}

impl<S: Simd, M: MontConfig<W>, const W: usize, const L: usize, const BITS: usize> Lanes
    for Limbs<S, M, W, L, BITS>
{
    type Field = Element<M, W>;
    type Vector = S;
    type Packed = [u64; W];

    const PACKED_ZERO: [u64; W] = [0; W];

    #[inline(always)]
    fn zero() -> Self {
        Self([S::splat(0); L], PhantomData)
    }

    #[inline(always)]
    fn import<'a>(element: impl Fn(usize) -> &'a Self::Field) -> Self {
        // A shifted number is below 2^EXCESS p: 32 p for BN254. Beyond 256 p, it takes a product.
        let is_shifted = const { Self::EXCESS <= 8 };
        let words = Self::from_words(
            #[inline(always)]
            |lane| &element(lane).0.0,
            if is_shifted { Self::EXCESS } else { 0 },
        );
        if is_shifted {
            words.reduce()
        } else {
            words.times(&Self::constant(
                &const { Self::power_of_two(2 * Self::EXCESS) },
            ))
        }
    }

    #[inline(always)]
    fn export(&self, mut write: impl FnMut(usize, Self::Field)) {
        // The product is below 64 p p / R + 1.001 p, which is less than 2 p.
        let factor = Self::constant(&const { Self::split(M::R) });
        self.times(&factor).pack(
            #[inline(always)]
            |lane, words| write(lane, Self::element(words)),
        );
    }

    #[inline(always)]
    fn unpack<'a>(packed: impl Fn(usize) -> &'a [u64; W]) -> Self {
        Self::from_words(packed, 0)
    }

    #[inline(always)]
    fn pack(&self, mut write: impl FnMut(usize, [u64; W])) {
        let mut words = [S::splat(0); W];
        for_each_limb!(at, {
            let word = at * BITS / 64;
            let bit = at * BITS % 64;
            words[word] = words[word].or(self.0[at].shl(bit));
            if bit + BITS > 64 && word + 1 < W {
                words[word + 1] = self.0[at].shr(64 - bit);
            }
        });

        let mut lanes = [[0; MAX_LANES]; W];
        for at in 0..W {
            lanes[at] = words[at].words();
        }
        for lane in 0..S::LANES {
            let mut number = [0; W];
            for (word, lanes) in number.iter_mut().zip(&lanes) {
                *word = lanes[lane];
            }
            write(lane, number);
        }
    }

    #[inline(always)]
    fn add(&self, other: &Self) -> Self {
        Self::from_fn(
            #[inline(always)]
            |at| self.0[at].add(other.0[at]),
        )
    }

    #[inline(always)]
    fn sub<const K: u64, const LOAD: u64>(&self, other: &Self) -> Self {
        let bias = const { Self::bias(K, LOAD) };
        Self::from_fn(
            #[inline(always)]
            |at| self.0[at].add(S::splat(bias[at])).sub(other.0[at]),
        )
    }

    #[inline(always)]
    fn signed_sub(&self, negative: S, other: &Self) -> Self {
        // A negative limb wraps around, and the bias for two numbers makes it positive again.
        let signed = Self::from_fn(
            #[inline(always)]
            |at| self.0[at].xor(negative).sub(negative),
        );
        signed.sub::<6, 2>(other)
    }

    #[inline(always)]
    fn reduce(&self) -> Self {
        let mut reduced = *self;
        Columns::new().finish(0, Some(self), &mut reduced);
        reduced
    }

    /// The result is below 9 p 1.5 p / R + 1.001 p, which is less than 1.2 p.
    #[inline(always)]
    fn set_product(&mut self, a: &Self, b: &Self, plus: Option<&Self>) {
        if const { Self::IS_WIDE } {
            self.set_sum_of_products([(&a.factor(), b)], plus);
        } else {
            self.set_sum_of_products([(a, b)], plus);
        }
    }

    #[inline(always)]
    fn set_square(&mut self, a: &Self, plus: Option<&Self>) {
        // The rows of a square double a limb, which a wide one has no room for.
        if const { Self::IS_WIDE } {
            return self.set_sum_of_products([(a, a)], plus);
        }
        S::run(
            #[inline(always)]
            move || {
                let mut columns = Columns::new();
                for_each_limb!(row, {
                    columns.add_square_row(row, a);
                    columns.eliminate(row);
                });
                columns.finish(L, plus, self);
            },
        );
    }

    #[inline(always)]
    fn zero_lanes(&self) -> S {
        // A reduced multiple of p is 0 or p.
        let reduced = self.reduce();
        let mut from_zero = S::splat(0);
        let mut from_modulus = S::splat(0);
        for_each_limb!(at, {
            from_zero = from_zero.or(reduced.0[at]);
            from_modulus = from_modulus.or(reduced.0[at].xor(S::splat(Self::MODULUS[at])));
        });
        from_zero.below(1).or(from_modulus.below(1))
    }

    #[inline(always)]
    fn maybe_zero_lanes(&self) -> S {
        // If the number is k p, its lowest limb divided by p is k, modulo 2^BITS.
        let inverse = S::splat(M::INV.wrapping_neg());
        let multiple = S::splat(0).add_low(self.0[0], inverse);
        multiple.and(S::splat(Self::MASK)).below(8)
    }

    #[inline(always)]
    fn replace(&self, mask: S, chosen: &Self) -> Self {
        Self::from_fn(
            #[inline(always)]
            |at| self.0[at].without(mask).or(chosen.0[at].and(mask)),
        )
    }
}

impl<S: Simd, M: MontConfig<W>, const W: usize, const L: usize, const BITS: usize> PrimeLanes
    for Limbs<S, M, W, L, BITS>
{
    /// Row i is `w 2^((i + 2) BITS)` modulo p, for the constant w. Limb i of a number is multiplied
    /// by row i, so the sum has only two columns too many.
    type Factor = [Self; L];
    /// Two limbs, or one wide limb, in each of W + 1 words.
    type Compact = ([S; W], S);

    #[inline(always)]
    fn carry(&self) -> Self {
        if const { Self::IS_WIDE } {
            // Each carry waits for the one below it, so that the load is exactly 1.
            let mut limbs = self.0;
            for at in 1..L {
                limbs[at] = limbs[at].add(limbs[at - 1].shr(BITS));
                limbs[at - 1] = limbs[at - 1].and(S::splat(Self::MASK));
            }
            return Self(limbs, PhantomData);
        }
        Self::from_fn(
            #[inline(always)]
            |at| {
                let mut limb = self.0[at];
                if at < L - 1 {
                    limb = limb.and(S::splat(Self::MASK));
                }
                if at > 0 {
                    limb = limb.add(self.0[at - 1].shr(BITS));
                }
                limb
            },
        )
    }

    #[inline(always)]
    fn shuffle(&self, source: impl Fn(usize) -> usize) -> Self {
        Self::from_fn(
            #[inline(always)]
            |at| {
                let (words, mut shuffled) = (self.0[at].words(), [0; MAX_LANES]);
                for (lane, word) in shuffled[..S::LANES].iter_mut().enumerate() {
                    *word = words[source(lane)];
                }
                S::load(&shuffled)
            },
        )
    }

    #[inline(always)]
    fn zero_factor() -> [Self; L] {
        [Self::zero(); L]
    }

    #[inline(always)]
    fn prepare(&self, rows: &mut [Self; L]) {
        // `self` is w R.
        rows[L - 2] = *self;
        let one_limb = const { Self::power_of_two(BITS + Self::EXCESS) };
        rows[L - 1].set_product(self, &Self::constant(&one_limb), None);
        for row in (0..L - 2).rev() {
            let mut columns = Columns::new();
            columns.add_number(0, &rows[row + 1]);
            columns.clear(0);
            columns.finish(1, None, &mut rows[row]);
        }
    }

    #[inline(always)]
    fn set_multiple(&mut self, a: &Self, factor: &[Self; L]) {
        S::run(
            #[inline(always)]
            move || {
                // The sum is below 6 L 2^BITS 1.2 p, so less than 2^-20 p is left of it. Clearing
                // adds less than 1.001 p.
                let mut columns = Columns::new();
                let carried;
                let a = if const { Self::IS_WIDE } {
                    carried = a.factor();
                    &carried
                } else {
                    a
                };
                for_each_limb!(row, { columns.add_row(0, a.0[row], &factor[row]) });
                columns.clear(0);
                columns.clear(1);
                columns.finish(2, None, self);
            },
        );
    }

    #[inline(always)]
    fn compact(&self) -> Self::Compact {
        let per_word = const { 64 / BITS };
        const { assert!(L <= 64 / BITS * (W + 1)) };
        let mut compact = ([S::splat(0); W], S::splat(0));
        for_each_limb!(at, {
            let word = compact.0.get_mut(at / per_word).unwrap_or(&mut compact.1);
            *word = word.or(self.0[at].shl(32 * (at % per_word)));
        });
        compact
    }

    #[inline(always)]
    fn expand(compact: &Self::Compact) -> Self {
        Self::from_fn(
            #[inline(always)]
            |at| {
                let per_word = const { 64 / BITS };
                let word = compact.0.get(at / per_word).unwrap_or(&compact.1);
                match at % per_word {
                    0 if at == L - 1 || Self::IS_WIDE => *word,
                    0 => word.and(S::splat(u32::MAX.into())),
                    _ => word.shr(32),
                }
            },
        )
    }

    #[inline(always)]
    fn complex_product(
        [real, imaginary]: &mut [Self; 2],
        a: &[Self; 2],
        b: &[Self; 2],
        plus: Option<&[Self; 2]>,
    ) {
        // Four products with two reductions are faster than Karatsuba's three with three. The loads
        // give at most 1 * 1 + 1 * 2, and the values (9 * 1.5 + 9 * 2) / 84 + 1.001 < 1.4.
        let a = [a[0].carry(), a[1].carry()];
        let negative = Self::zero().sub::<2, 1>(&b[1]).factor();
        let [plus_real, plus_imaginary] = parts(plus);
        real.set_sum_of_products([(&a[0], &b[0]), (&a[1], &negative)], plus_real);
        imaginary.set_sum_of_products([(&a[0], &b[1]), (&a[1], &b[0])], plus_imaginary);
    }

    #[inline(always)]
    fn complex_square([real, imaginary]: &mut [Self; 2], a: &[Self; 2], plus: Option<&[Self; 2]>) {
        // The loads give at most 2 * 3, and the values 5 * 5.5 / 84 + 1.001 < 1.4.
        let sum = a[0].add(&a[1]).factor();
        let difference = a[0].sub::<3, 1>(&a[1]).factor();
        let [plus_real, plus_imaginary] = parts(plus);
        real.set_sum_of_products([(&sum, &difference)], plus_real);
        imaginary.set_sum_of_products([(&a[0].add(&a[0]).factor(), &a[1])], plus_imaginary);
    }
}

#[inline(always)]
fn parts<T>(pair: Option<&[T; 2]>) -> [Option<&T>; 2] {
    pair.map_or([None; 2], |[first, second]| [Some(first), Some(second)])
}
