//! Arithmetic on single field elements. The results are those of `ark-ff`, but they are computed
//! faster.
//!
//! `ark-ff` reduces its results with branches, which the processor often predicts wrongly, and it
//! uses the instructions of ADX only if the whole program is compiled for them. On x86-64, this
//! module has no such branches, and detects ADX when the program runs. WebAssembly multiplies with
//! limbs of 29 bits. On other processors, the module calls `ark-ff`.

#[cfg(target_arch = "x86_64")]
mod x86;

use ark_bn254::{Fq2, Fr};
use ark_ff::{BigInt, Field, Fp256, MontBackend, MontConfig};
use ruint::aliases::U256;

/// The operations `+`, `-`, `*` and `/` of a field of BN254.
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

type Element<M> = Fp256<MontBackend<M, 4>>;

#[cfg(not(target_arch = "x86_64"))]
impl<M: MontConfig<4>> Arithmetic for Element<M> {
    #[cfg(target_family = "wasm")]
    #[inline]
    fn times(&self, other: &Self) -> Self {
        crate::lanes::single_product(self, other)
    }

    fn inverted(&self) -> Option<Self> {
        inverse(self)
    }
}

/// Converts an integer below r.
#[must_use]
#[inline]
pub fn from_integer(integer: BigInt<4>) -> Fr {
    Fr::new_unchecked(integer).times(&Fr::new_unchecked(Fr::R2))
}

/// Returns the integer below r.
#[inline]
pub fn to_integer(element: &Fr) -> BigInt<4> {
    // The product with the Montgomery form 1 removes the Montgomery factor.
    element.times(&Fr::new_unchecked(BigInt::one())).0
}

/// Inverts with Lehmer's algorithm, which is several times as fast as the binary one of `ark-ff`.
fn inverse<M: MontConfig<4>>(element: &Element<M>) -> Option<Element<M>> {
    let inverse = U256::from_limbs(element.0.0).inv_mod(U256::from_limbs(M::MODULUS.0))?;
    // The words were x R, and are now 1 / (x R). Each product below multiplies them by R.
    let r = Element::new_unchecked(M::R2);
    Some(Element::new_unchecked(BigInt(inverse.into_limbs())) * r * r)
}

/// An element is `c0 + c1 i`, with `i^2 = -1`.
impl Arithmetic for Fq2 {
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
    use ark_bn254::Fq;
    use ark_ff::{BigInteger, UniformRand};

    use super::*;

    /// Returns random elements, and elements whose words cause the longest carries.
    fn samples<M: MontConfig<4>>() -> Vec<Fp256<MontBackend<M, 4>>> {
        let mut random = ark_std::test_rng();
        let mut highest = M::MODULUS;
        highest.sub_with_borrow(&BigInt::one());
        let word = |bits: u64, at: usize| [0, u64::MAX][(bits >> at) as usize & 1];
        let pattern = |bits| {
            BigInt([
                word(bits, 0),
                word(bits, 1),
                word(bits, 2),
                word(bits, 3) >> 3,
            ])
        };
        let extreme = (0..16).map(pattern).chain([highest, BigInt::one()]);
        let extreme = extreme.map(Fp256::new_unchecked);
        extreme
            .chain((0..100).map(|_| Fp256::rand(&mut random)))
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
        let parts: Vec<Fq> = samples();
        agrees_with_arkworks(&parts);
        let pairs = parts.windows(2).map(|pair| Fq2::new(pair[0], pair[1]));
        agrees_with_arkworks(&pairs.collect::<Vec<_>>());
    }
}
