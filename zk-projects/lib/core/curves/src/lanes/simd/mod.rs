//! Vectors of 64-bit lanes: the only code of [`super`] that depends on the processor.

#[cfg(target_arch = "x86_64")]
mod x86;

#[cfg(target_arch = "x86_64")]
pub(crate) use x86::{Avx2, Avx512, Ifma};

/// The largest number of lanes.
pub(crate) const MAX_LANES: usize = 8;

/// A vector of 64-bit lanes. The operations work on each lane, and wrap around.
pub(crate) trait Simd: Copy + Send + Sync + 'static {
    /// Number of lanes.
    const LANES: usize;

    /// Calls `work` in a function of its own, which may use the vector's instructions.
    fn run<R>(work: impl FnOnce() -> R) -> R;

    /// Returns a vector of the first words.
    fn load(words: &[u64; MAX_LANES]) -> Self;
    /// Returns the lanes, filled up with zeros.
    fn words(self) -> [u64; MAX_LANES];
    /// Returns the first word of `pair(lane)` for each lane, and then the second.
    fn gather<'a>(pair: impl Fn(usize) -> &'a [u64; 2]) -> [Self; 2];
    /// Returns whether any bit is set.
    fn any(self) -> bool;

    fn add(self, other: Self) -> Self;
    fn sub(self, other: Self) -> Self;
    fn and(self, other: Self) -> Self;
    fn or(self, other: Self) -> Self;
    fn xor(self, other: Self) -> Self;
    /// Multiplies the lower 32 bits of each lane.
    fn mul(self, other: Self) -> Self;
    fn shl(self, bits: usize) -> Self;
    fn shr(self, bits: usize) -> Self;

    /// Returns `self + a b`, for factors of 32 bits. IFMA takes the lower 52 bits of each factor,
    /// and adds only the lower 52 bits of the product.
    #[inline(always)]
    fn add_low(self, a: Self, b: Self) -> Self {
        self.add(a.mul(b))
    }

    /// Adds the bits of `a b` that [`Self::add_low`] leaves out, shifted down.
    #[inline(always)]
    fn add_high(self, _: Self, _: Self) -> Self {
        self
    }

    /// Returns `self`, but stops the compiler from reordering the sums of a product. It would then
    /// run out of registers.
    #[inline(always)]
    fn pin(self) -> Self {
        self
    }

    /// Returns `word` in all lanes.
    #[inline(always)]
    fn splat(word: u64) -> Self {
        Self::load(&[word; MAX_LANES])
    }

    /// Returns the mask of the lanes that are below `limit`. All numbers are below 2^63.
    #[inline(always)]
    fn below(self, limit: u64) -> Self {
        Self::splat(0).sub(self.sub(Self::splat(limit)).shr(63))
    }

    /// Returns the bits of `self` that `other` lacks.
    #[inline(always)]
    fn without(self, other: Self) -> Self {
        self.xor(self.and(other))
    }
}

/// The vector with one lane.
impl Simd for u64 {
    const LANES: usize = 1;

    #[inline(never)]
    fn run<R>(work: impl FnOnce() -> R) -> R {
        work()
    }
    #[inline(always)]
    fn load(words: &[u64; MAX_LANES]) -> Self {
        words[0]
    }
    #[inline(always)]
    fn words(self) -> [u64; MAX_LANES] {
        let mut words = [0; MAX_LANES];
        words[0] = self;
        words
    }
    #[inline(always)]
    fn gather<'a>(pair: impl Fn(usize) -> &'a [u64; 2]) -> [Self; 2] {
        *pair(0)
    }
    #[inline(always)]
    fn any(self) -> bool {
        self != 0
    }
    #[inline(always)]
    fn add(self, other: Self) -> Self {
        self.wrapping_add(other)
    }
    #[inline(always)]
    fn sub(self, other: Self) -> Self {
        self.wrapping_sub(other)
    }
    #[inline(always)]
    fn and(self, other: Self) -> Self {
        self & other
    }
    #[inline(always)]
    fn or(self, other: Self) -> Self {
        self | other
    }
    #[inline(always)]
    fn xor(self, other: Self) -> Self {
        self ^ other
    }
    #[inline(always)]
    fn mul(self, other: Self) -> Self {
        u64::from(self as u32) * u64::from(other as u32)
    }
    #[inline(always)]
    fn shl(self, bits: usize) -> Self {
        self << bits
    }
    #[inline(always)]
    fn shr(self, bits: usize) -> Self {
        self >> bits
    }
}

/// Asks the processor to load `item` into its cache.
#[inline(always)]
pub(crate) fn prefetch<T>(item: &T) {
    #[cfg(target_arch = "x86_64")]
    x86::prefetch(item);
    #[cfg(not(target_arch = "x86_64"))]
    let _ = item;
}
