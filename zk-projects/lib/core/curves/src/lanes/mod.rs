//! Arithmetic on several field elements at once, one in each *lane* of a vector register.
//!
//! The multi-scalar multiplication, the FFT and the products of points are written once, for the
//! trait [`Lanes`]. It has three implementations:
//!
//! | type | an element is | for |
//! |---|---|---|
//! | [`Limbs`] | limbs of 29 bits (28 for the coordinates of BLS12-381, and 52 with IFMA), with one limb of each element in a vector | AVX2, AVX-512, IFMA, and WebAssembly with one lane |
//! | [`Plain`] | words of 64 bits, as in arkworks, in one lane | all other processors |
//! | [`Complex`] | a pair of the above | the coordinates of G2 |
//!
//! # Bounds
//!
//! To save time, sums and differences are neither reduced modulo p nor carried from limb to limb.
//! So each operation states two bounds, and each caller shows that it keeps them:
//!
//! - The *value* is below a multiple of p.
//! - The *load* is k if each limb is at most k times its largest value. A number with load 1 is
//!   *carried*.
//!
//! The comments write both as `(5.5 p, load 3)`. [`Plain`] always reduces, and so keeps any bound.
//!
//! # Inlining
//!
//! The compiler may use vector instructions only within [`Simd::run`]. Everything that is called
//! there needs `#[inline(always)]`, closures too. Without it, the code is correct but slow.

mod complex;
mod limbs;
#[cfg(not(target_family = "wasm"))]
mod plain;
pub(crate) mod simd;
#[cfg(test)]
mod tests;

use ark_ff::{Field, Fp2, Fp2Config, Fp256, MontBackend, MontConfig};

use crate::field::Arithmetic;
use complex::Complex;
use limbs::Limbs;
#[cfg(not(target_family = "wasm"))]
pub(crate) use plain::Words;
use simd::Simd;

/// An element of a field in each lane. See the [bounds](self#bounds).
pub(crate) trait Lanes: Copy + Send + Sync + 'static {
    /// The field, in arkworks' form.
    type Field: Field;
    /// The vector. As a *mask*, it has all bits set in the lanes that it selects.
    type Vector: Simd;
    /// One element in memory: the words of a carried number below 2.5 p.
    type Packed: Copy + PartialEq + Send + Sync;

    /// Number of lanes.
    const LANES: usize = Self::Vector::LANES;
    /// The packed number 0.
    const PACKED_ZERO: Self::Packed;

    /// Returns zero in all lanes.
    fn zero() -> Self;

    /// Converts `element(lane)` for each lane. The result is `(1.01 p, load 1)`.
    fn import<'a>(element: impl Fn(usize) -> &'a Self::Field) -> Self;
    /// Calls `write` with each lane and its element. Takes `(64 p, load 6)`.
    fn export(&self, write: impl FnMut(usize, Self::Field));
    /// Loads `packed(lane)` into each lane.
    fn unpack<'a>(packed: impl Fn(usize) -> &'a Self::Packed) -> Self;
    /// Calls `write` with each lane and its number. Takes `(2.5 p, load 1)`.
    fn pack(&self, write: impl FnMut(usize, Self::Packed));

    /// Returns `self + other`. The values and the loads add up.
    fn add(&self, other: &Self) -> Self;
    /// Returns `self - other + K p`, where `other` is `((K - 0.1) p, load LOAD)`. The load grows by
    /// `LOAD + 1`.
    fn sub<const K: u64, const LOAD: u64>(&self, other: &Self) -> Self;
    /// Returns `self - other`, or `-self - other` in the lanes of the mask `negative`. Takes two
    /// numbers of `(2.5 p, load 1)`. The result is `(8.5 p, load 4)`.
    fn signed_sub(&self, negative: Self::Vector, other: &Self) -> Self;
    /// Returns the same element as `(1.01 p, load 1)`. Takes `(64 p, load 8)`.
    fn reduce(&self) -> Self;

    /// Sets `self` to `a b + plus`. Takes `a` of `(9 p, load 6)`, `b` of `(1.5 p, load 1)`, and
    /// `plus` as for [`Self::reduce`]. The result is `(1.4 p, load 1)`, and 1.01 p more with
    /// `plus`.
    ///
    /// In a prime field, `a` may be up to 64 p, and the result is below `a b / 69 p + 1.03 p`.
    fn set_product(&mut self, a: &Self, b: &Self, plus: Option<&Self>);
    /// Like [`Self::set_product`], for `a^2 + plus`. Takes `a` of `(2.5 p, load 1)`.
    fn set_square(&mut self, a: &Self, plus: Option<&Self>);

    /// Returns the mask of the lanes that are zero modulo p. Takes `(64 p, load 8)`.
    fn zero_lanes(&self) -> Self::Vector;
    /// Like [`Self::zero_lanes`] and far cheaper, but now and then selects another lane too. Takes
    /// `(8 p, load 8)`.
    fn maybe_zero_lanes(&self) -> Self::Vector;
    /// Returns `chosen` in the lanes of `mask`, and `self` in the others.
    fn replace(&self, mask: Self::Vector, chosen: &Self) -> Self;

    /// Returns `element` in all lanes, as `(1.01 p, load 1)`.
    #[inline(always)]
    fn splat(element: &Self::Field) -> Self {
        Self::import(
            #[inline(always)]
            |_| element,
        )
    }

    /// Returns `self * other`, with the bounds of [`Self::set_product`].
    #[inline(always)]
    fn times(&self, other: &Self) -> Self {
        let mut product = Self::zero();
        product.set_product(self, other, None);
        product
    }
}

/// Lanes of a prime field, with the further operations of the FFT and of [`Complex`].
pub(crate) trait PrimeLanes: Lanes {
    /// A constant that is prepared for many products.
    type Factor: Send + Sync;
    /// All lanes in less memory.
    type Compact: Copy + Send + Sync;

    /// Returns the same value with a load of at most just above 1. Takes load 8.
    fn carry(&self) -> Self;
    /// Returns the element of the lane `source(lane)` in each lane.
    fn shuffle(&self, source: impl Fn(usize) -> usize) -> Self;

    /// Returns the factor 0.
    fn zero_factor() -> Self::Factor;
    /// Prepares `self`, of `(1.2 p, load 1)`, as a factor. This takes as long as two products.
    fn prepare(&self, factor: &mut Self::Factor);
    /// Sets `self` to `a factor`, in 60 % of the time of a product. Takes `a` of `(64 p, load 6)`.
    /// The result is `(1.01 p, load 1)`.
    fn set_multiple(&mut self, a: &Self, factor: &Self::Factor);

    /// Returns the compact form. Takes load 8.
    fn compact(&self) -> Self::Compact;
    /// Reverses [`Self::compact`].
    fn expand(compact: &Self::Compact) -> Self;

    /// Sets `out` to `a b + plus` for complex numbers, whose real part comes first. The bounds are
    /// those of [`Lanes::set_product`].
    fn complex_product(out: &mut [Self; 2], a: &[Self; 2], b: &[Self; 2], plus: Option<&[Self; 2]>);
    /// The same for [`Lanes::set_square`].
    fn complex_square(out: &mut [Self; 2], a: &[Self; 2], plus: Option<&[Self; 2]>);
}

/// A way to compute with lanes of any prime field. Each vector is one, with [`Limbs`].
pub(crate) trait Engine: 'static {
    type Lanes<F: Prime>: PrimeLanes<Field = F>;
}

impl<S: Simd> Engine for S {
    type Lanes<F: Prime> = F::Limbs<S>;
}

/// The engine of [`Backend::SINGLE_LANE`](crate::backend::Backend::SINGLE_LANE).
#[cfg(target_family = "wasm")]
pub(crate) type SingleLane = u64;
#[cfg(not(target_family = "wasm"))]
pub(crate) type SingleLane = Words;

/// The engine for a vector that multiplies numbers of 52 bits.
#[cfg(target_arch = "x86_64")]
pub(crate) struct Wide<S>(S);

#[cfg(target_arch = "x86_64")]
impl<S: Simd> Engine for Wide<S> {
    type Lanes<F: Prime> = F::WideLimbs<S>;
}

/// A prime field, with its choice of limbs.
pub(crate) trait Prime: Arithmetic {
    type Limbs<S: Simd>: PrimeLanes<Field = Self>;
    #[cfg(target_arch = "x86_64")]
    type WideLimbs<S: Simd>: PrimeLanes<Field = Self>;
}

impl<M: MontConfig<4>> Prime for Fp256<MontBackend<M, 4>> {
    type Limbs<S: Simd> = Limbs<S, M, 4, 9, 29>;
    #[cfg(target_arch = "x86_64")]
    type WideLimbs<S: Simd> = Limbs<S, M, 4, 5, 52>;
}

#[cfg(not(target_family = "wasm"))]
impl<M: MontConfig<6>> Prime for ark_ff::Fp384<MontBackend<M, 6>> {
    #[cfg(any(test, not(debug_assertions)))]
    type Limbs<S: Simd> = Limbs<S, M, 6, 14, 28>;
    /// Vectors of this many limbs would add minutes to a debug build.
    #[cfg(all(debug_assertions, not(test)))]
    type Limbs<S: Simd> = plain::Plain<Self>;
    #[cfg(target_arch = "x86_64")]
    type WideLimbs<S: Simd> = Limbs<S, M, 6, 8, 52>;
}

/// The field of a curve's coordinates.
pub(crate) trait Coordinate: Arithmetic {
    type Lanes<E: Engine>: Lanes<Field = Self>;
}

impl<F: Prime> Coordinate for F {
    type Lanes<E: Engine> = E::Lanes<Self>;
}

impl<C: Fp2Config<Fp: Prime>> Coordinate for Fp2<C> {
    type Lanes<E: Engine> = Complex<E::Lanes<C::Fp>, C>;
}

/// Returns `a b` with one lane of [`Limbs`].
#[cfg(any(test, target_family = "wasm"))]
pub(crate) fn single_product<M: MontConfig<4>>(
    a: &Fp256<MontBackend<M, 4>>,
    b: &Fp256<MontBackend<M, 4>>,
) -> Fp256<MontBackend<M, 4>> {
    Limbs::<u64, M, 4, 9, 29>::single_product(a, b)
}
