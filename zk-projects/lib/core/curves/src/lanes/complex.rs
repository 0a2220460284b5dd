//! Lanes of a quadratic extension, whose elements are `c0 + c1 i` with `i^2 = -1`.

use std::marker::PhantomData;

use ark_ff::{AdditiveGroup, Fp2, Fp2Config};

use super::simd::{MAX_LANES, Simd};
use super::{Lanes, PrimeLanes};

/// The parts c0 and c1. The bounds of [`Lanes`] hold for each of them.
pub(crate) struct Complex<L, C>([L; 2], PhantomData<fn() -> C>);

impl<L: Copy, C> Copy for Complex<L, C> {}

impl<L: Copy, C> Clone for Complex<L, C> {
    #[inline(always)]
    fn clone(&self) -> Self {
        *self
    }
}

impl<L, C> Complex<L, C> {
    #[inline(always)]
    pub(super) fn from_fn(part: impl Fn(usize) -> L) -> Self {
        Self([part(0), part(1)], PhantomData)
    }
}

impl<L: PrimeLanes, C: Fp2Config<Fp = L::Field>> Lanes for Complex<L, C> {
    type Field = Fp2<C>;
    type Vector = L::Vector;
    type Packed = [L::Packed; 2];

    const PACKED_ZERO: Self::Packed = [L::PACKED_ZERO; 2];

    #[inline(always)]
    fn zero() -> Self {
        Self([L::zero(); 2], PhantomData)
    }

    #[inline(always)]
    fn import<'a>(element: impl Fn(usize) -> &'a Fp2<C>) -> Self {
        let real = L::import(
            #[inline(always)]
            |lane| &element(lane).c0,
        );
        let imaginary = L::import(
            #[inline(always)]
            |lane| &element(lane).c1,
        );
        Self([real, imaginary], PhantomData)
    }

    #[inline(always)]
    fn export(&self, mut write: impl FnMut(usize, Fp2<C>)) {
        let mut real = [C::Fp::ZERO; MAX_LANES];
        self.0[0].export(|lane, part| real[lane] = part);
        self.0[1].export(|lane, part| write(lane, Fp2::new(real[lane], part)));
    }

    #[inline(always)]
    fn unpack<'a>(packed: impl Fn(usize) -> &'a Self::Packed) -> Self {
        Self::from_fn(
            #[inline(always)]
            |part| {
                L::unpack(
                    #[inline(always)]
                    |lane| &packed(lane)[part],
                )
            },
        )
    }

    #[inline(always)]
    fn pack(&self, mut write: impl FnMut(usize, Self::Packed)) {
        let mut real = [L::PACKED_ZERO; MAX_LANES];
        self.0[0].pack(|lane, part| real[lane] = part);
        self.0[1].pack(|lane, part| write(lane, [real[lane], part]));
    }

    #[inline(always)]
    fn add(&self, other: &Self) -> Self {
        Self::from_fn(
            #[inline(always)]
            |part| self.0[part].add(&other.0[part]),
        )
    }

    #[inline(always)]
    fn sub<const K: u64, const LOAD: u64>(&self, other: &Self) -> Self {
        Self::from_fn(
            #[inline(always)]
            |part| self.0[part].sub::<K, LOAD>(&other.0[part]),
        )
    }

    #[inline(always)]
    fn signed_sub(&self, negative: L::Vector, other: &Self) -> Self {
        Self::from_fn(
            #[inline(always)]
            |part| self.0[part].signed_sub(negative, &other.0[part]),
        )
    }

    #[inline(always)]
    fn reduce(&self) -> Self {
        Self([self.0[0].reduce(), self.0[1].reduce()], PhantomData)
    }

    #[inline(always)]
    fn set_product(&mut self, a: &Self, b: &Self, plus: Option<&Self>) {
        L::complex_product(&mut self.0, &a.0, &b.0, plus.map(|plus| &plus.0));
    }

    #[inline(always)]
    fn set_square(&mut self, a: &Self, plus: Option<&Self>) {
        L::complex_square(&mut self.0, &a.0, plus.map(|plus| &plus.0));
    }

    #[inline(always)]
    fn zero_lanes(&self) -> L::Vector {
        self.0[0].zero_lanes().and(self.0[1].zero_lanes())
    }

    #[inline(always)]
    fn maybe_zero_lanes(&self) -> L::Vector {
        self.0[0].maybe_zero_lanes()
    }

    #[inline(always)]
    fn replace(&self, mask: L::Vector, chosen: &Self) -> Self {
        Self::from_fn(
            #[inline(always)]
            |part| self.0[part].replace(mask, &chosen.0[part]),
        )
    }
}
