//! Arithmetic on single field elements. The results are those of `ark-ff`, but they are computed
//! faster.
//!
//! `ark-ff` reduces its results with branches, which the processor often predicts wrongly, and it
//! uses the instructions of ADX only if the whole program is compiled for them. On x86-64, this
//! module has no such branches, and detects ADX when the program runs. WebAssembly multiplies with
//! limbs of 29 bits. On other processors, the module calls `ark-ff`.

#[cfg(target_arch = "x86_64")]
mod x86;

use ark_ff::{BigInt, Field, Fp, Fp2, Fp2Config, MontBackend, MontConfig, PrimeField};
use ruint::Uint;

/// The operations `+`, `-`, `*` and `/` of a field.
pub trait Arithmetic: Field {
    /// Returns `self + other`.
    #[must_use]
    #[inline]
    fn plus(&self, other: &Self) -> Self {
        *self + other
    }
    /// Returns `self - other`.
    #[must_use]
    #[inline]
    fn minus(&self, other: &Self) -> Self {
        *self - other
    }
    /// Returns `self * other`.
    #[must_use]
    #[inline]
    fn times(&self, other: &Self) -> Self {
        *self * other
    }
    /// Returns `self * self`.
    #[must_use]
    #[inline]
    fn squared(&self) -> Self {
        self.times(self)
    }
    /// Returns `1 / self`, or `None` for zero.
    #[must_use]
    fn inverted(&self) -> Option<Self>;
}

type Element<M, const N: usize> = Fp<MontBackend<M, N>, N>;

#[cfg(not(target_arch = "x86_64"))]
impl<M: MontConfig<4>> Arithmetic for Element<M, 4> {
    #[cfg(target_family = "wasm")]
    #[inline]
    fn times(&self, other: &Self) -> Self {
        crate::lanes::single_product(self, other)
    }

    fn inverted(&self) -> Option<Self> {
        inverse::<M, 4, 256>(self)
    }
}

#[cfg(not(target_arch = "x86_64"))]
impl<M: MontConfig<6>> Arithmetic for Element<M, 6> {
    fn inverted(&self) -> Option<Self> {
        inverse::<M, 6, 384>(self)
    }
}

/// A prime field whose element x is held as the words of `x R`, where R is 2 to the power of all
/// their bits. arkworks and the files of snarkjs have this *Montgomery form*.
pub trait Montgomery: PrimeField + Arithmetic {
    /// The element R, whose words are R^2.
    const RADIX: Self;
    /// The element 1 / R, whose words are 1.
    const INVERSE_RADIX: Self;

    /// Returns the element with these words, which are below the modulus.
    fn from_words(words: Self::BigInt) -> Self;
    /// Returns the words.
    fn words(&self) -> &Self::BigInt;

    /// Converts an integer below the modulus.
    #[inline]
    fn from_integer(integer: Self::BigInt) -> Self {
        Self::from_words(integer).times(&Self::RADIX)
    }

    /// Returns the integer below the modulus.
    #[inline]
    fn to_integer(&self) -> Self::BigInt {
        *self.times(&Self::INVERSE_RADIX).words()
    }
}

impl<M: MontConfig<N>, const N: usize> Montgomery for Element<M, N>
where
    Self: Arithmetic<BasePrimeField = Self>,
{
    const RADIX: Self = Self::new_unchecked(M::R2);
    const INVERSE_RADIX: Self = Self::new_unchecked(BigInt::one());

    #[inline(always)]
    fn from_words(words: BigInt<N>) -> Self {
        Self::new_unchecked(words)
    }

    #[inline(always)]
    fn words(&self) -> &BigInt<N> {
        &self.0
    }
}

/// Inverts with Lehmer's algorithm, which is several times as fast as the binary one of `ark-ff`.
fn inverse<M: MontConfig<N>, const N: usize, const BITS: usize>(
    element: &Element<M, N>,
) -> Option<Element<M, N>> {
    let modulus = Uint::<BITS, N>::from_limbs(M::MODULUS.0);
    let inverse = Uint::from_limbs(element.0.0).inv_mod(modulus)?;
    // The words were x R, and are now 1 / (x R). Each product below multiplies them by R.
    let r = Fp::new_unchecked(M::R2);
    Some(Fp::new_unchecked(BigInt(inverse.into_limbs())) * r * r)
}

/// An element is `c0 + c1 i`, with `i^2 = -1`.
impl<C: Fp2Config<Fp: Arithmetic>> Arithmetic for Fp2<C> {
    #[inline]
    fn plus(&self, other: &Self) -> Self {
        Self::new(self.c0.plus(&other.c0), self.c1.plus(&other.c1))
    }

    #[inline]
    fn minus(&self, other: &Self) -> Self {
        Self::new(self.c0.minus(&other.c0), self.c1.minus(&other.c1))
    }

    fn inverted(&self) -> Option<Self> {
        let norm = self.c0.squared().plus(&self.c1.squared()).inverted()?;
        Some(Self::new(self.c0.times(&norm), -self.c1.times(&norm)))
    }
}

#[cfg(test)]
mod tests {
    use ark_bn254::{Fq, Fq2, Fr};
    use ark_ff::{BigInteger, UniformRand};

    use super::*;

    /// Returns random elements, and elements whose words cause the longest carries.
    fn samples<M: MontConfig<N>, const N: usize>() -> Vec<Element<M, N>> {
        let mut random = ark_std::test_rng();
        let mut highest = M::MODULUS;
        highest.sub_with_borrow(&BigInt::one());
        let pattern = |bits: usize| {
            let mut words = std::array::from_fn(|at| [0, u64::MAX][bits >> at & 1]);
            words[N - 1] &= M::MODULUS.0[N - 1] - 1;
            BigInt(words)
        };
        let extreme = (0..1 << N).map(pattern).chain([highest, BigInt::one()]);
        let extreme = extreme.map(Fp::new_unchecked);
        extreme
            .chain((0..100).map(|_| Fp::rand(&mut random)))
            .collect()
    }

    fn agrees_with_arkworks<F: Arithmetic>(samples: &[F]) {
        for a in samples {
            assert_eq!(a.squared(), a.square());
            assert_eq!(a.inverted(), a.inverse());
            for b in samples {
                assert_eq!(
                    [a.plus(b), a.minus(b), a.times(b)],
                    [*a + b, *a - b, *a * b]
                );
            }
        }
    }

    #[test]
    fn code_for_webassembly_matches_arkworks() {
        let samples: Vec<Fr> = samples();
        for a in &samples {
            for b in &samples {
                assert_eq!(crate::lanes::single_product(a, b), *a * b);
            }
        }
    }

    #[test]
    fn results_match_arkworks() {
        agrees_with_arkworks::<Fr>(&samples());
        agrees_with_arkworks::<ark_bls12_381::Fr>(&samples());
        agrees_with_arkworks::<ark_bls12_381::Fq>(&samples());
        let random = &mut ark_std::test_rng();
        agrees_with_arkworks(&[(); 9].map(|()| ark_bls12_381::Fq2::rand(random)));
        let parts: Vec<Fq> = samples();
        agrees_with_arkworks(&parts);
        let pairs = parts.windows(2).map(|pair| Fq2::new(pair[0], pair[1]));
        agrees_with_arkworks(&pairs.collect::<Vec<_>>());
    }
}
