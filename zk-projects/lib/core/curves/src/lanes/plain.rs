//! One lane with words of 64 bits. Without vectors, 32 products of words are faster than 171
//! products of limbs.

use std::hint::select_unpredictable;

use super::{Engine, Lanes, Prime, PrimeLanes};
use crate::field::Arithmetic;

/// The engine whose lanes are [`Plain`].
pub(crate) struct Words;

impl Engine for Words {
    type Lanes<F: Prime> = Plain<F>;
}

/// A reduced element, as arkworks has it.
#[derive(Clone, Copy)]
pub(crate) struct Plain<F>(F);

impl<F: Arithmetic> Plain<F> {
    #[inline(always)]
    fn with_sum(number: F, plus: Option<&Self>) -> Self {
        match plus {
            Some(plus) => Self(number.plus(&plus.0)),
            None => Self(number),
        }
    }
}

impl<F: Arithmetic> Lanes for Plain<F> {
    type Field = F;
    type Vector = u64;
    type Packed = F;

    const PACKED_ZERO: F = F::ZERO;

    #[inline(always)]
    fn zero() -> Self {
        Self(F::ZERO)
    }
    #[inline(always)]
    fn import<'a>(element: impl Fn(usize) -> &'a F) -> Self {
        Self(*element(0))
    }
    #[inline(always)]
    fn export(&self, mut write: impl FnMut(usize, F)) {
        write(0, self.0);
    }
    #[inline(always)]
    fn unpack<'a>(packed: impl Fn(usize) -> &'a F) -> Self {
        Self::import(packed)
    }
    #[inline(always)]
    fn pack(&self, write: impl FnMut(usize, F)) {
        self.export(write);
    }
    #[inline(always)]
    fn add(&self, other: &Self) -> Self {
        Self(self.0.plus(&other.0))
    }
    #[inline(always)]
    fn sub<const K: u64, const LOAD: u64>(&self, other: &Self) -> Self {
        Self(self.0.minus(&other.0))
    }
    #[inline(always)]
    fn signed_sub(&self, negative: u64, other: &Self) -> Self {
        let signed = self.replace(negative, &Self(F::ZERO.minus(&self.0)));
        Self(signed.0.minus(&other.0))
    }
    #[inline(always)]
    fn reduce(&self) -> Self {
        *self
    }
    #[inline(always)]
    fn set_product(&mut self, a: &Self, b: &Self, plus: Option<&Self>) {
        *self = Self::with_sum(a.0.times(&b.0), plus);
    }
    #[inline(always)]
    fn set_square(&mut self, a: &Self, plus: Option<&Self>) {
        *self = Self::with_sum(a.0.squared(), plus);
    }
    #[inline(always)]
    fn zero_lanes(&self) -> u64 {
        u64::from(self.0.is_zero()).wrapping_neg()
    }
    #[inline(always)]
    fn maybe_zero_lanes(&self) -> u64 {
        self.zero_lanes()
    }
    #[inline(always)]
    fn replace(&self, mask: u64, chosen: &Self) -> Self {
        *select_unpredictable(mask == 0, self, chosen)
    }
}

impl<F: Arithmetic> PrimeLanes for Plain<F> {
    type Factor = Self;
    type Compact = Self;

    #[inline(always)]
    fn carry(&self) -> Self {
        *self
    }
    #[inline(always)]
    fn shuffle(&self, _: impl Fn(usize) -> usize) -> Self {
        *self
    }
    #[inline(always)]
    fn zero_factor() -> Self {
        Self::zero()
    }
    #[inline(always)]
    fn prepare(&self, factor: &mut Self) {
        *factor = *self;
    }
    #[inline(always)]
    fn set_multiple(&mut self, a: &Self, factor: &Self) {
        self.set_product(a, factor, None);
    }
    #[inline(always)]
    fn compact(&self) -> Self {
        *self
    }
    #[inline(always)]
    fn expand(compact: &Self) -> Self {
        *compact
    }

    /// Karatsuba's method: three products instead of four.
    fn complex_product(
        out: &mut [Self; 2],
        [Self(a0), Self(a1)]: &[Self; 2],
        [Self(b0), Self(b1)]: &[Self; 2],
        plus: Option<&[Self; 2]>,
    ) {
        let (low, high) = (a0.times(b0), a1.times(b1));
        let all = a0.plus(a1).times(&b0.plus(b1));
        out[0] = Self::with_sum(low.minus(&high), plus.map(|plus| &plus[0]));
        out[1] = Self::with_sum(all.minus(&low).minus(&high), plus.map(|plus| &plus[1]));
    }

    fn complex_square(
        out: &mut [Self; 2],
        [Self(a0), Self(a1)]: &[Self; 2],
        plus: Option<&[Self; 2]>,
    ) {
        let mixed = a0.times(a1);
        let real = a0.plus(a1).times(&a0.minus(a1));
        out[0] = Self::with_sum(real, plus.map(|plus| &plus[0]));
        out[1] = Self::with_sum(mixed.plus(&mixed), plus.map(|plus| &plus[1]));
    }
}
