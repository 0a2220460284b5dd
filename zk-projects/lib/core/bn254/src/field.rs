//! Field arithmetic for inner loops. The results are those of `ark-ff`, but they are computed
//! faster.
//!
//! `ark-ff` reduces its results with branches, which the processor often predicts wrongly, and it
//! uses the instructions of ADX only if the whole program is compiled for them. On x86-64, this
//! module has no such branches, and detects ADX when the program runs. WebAssembly has code of its
//! own. On other processors, the module calls `ark-ff`.

#[cfg(any(test, target_family = "wasm"))]
mod wasm;
#[cfg(target_arch = "x86_64")]
mod x86;

use ark_bn254::Fq2;
use ark_ff::Field;

/// The operations `+`, `-` and `*` of a field of BN254.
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
}

#[cfg(not(any(target_arch = "x86_64", target_family = "wasm")))]
impl<P: ark_ff::FpConfig<4>> Arithmetic for ark_ff::Fp256<P> {}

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

    #[cfg(target_family = "wasm")]
    fn times(&self, other: &Self) -> Self {
        wasm::complex_product(self, other)
    }

    /// Karatsuba's method: three products instead of four.
    #[cfg(not(target_family = "wasm"))]
    fn times(&self, other: &Self) -> Self {
        let low = self.c0.times(&other.c0);
        let high = self.c1.times(&other.c1);
        let all = self.c0.plus(&self.c1).times(&other.c0.plus(&other.c1));
        Self::new(low.minus(&high), all.minus(&low).minus(&high))
    }

    fn squared(&self) -> Self {
        let mixed = self.c0.times(&self.c1);
        let real = self.c0.plus(&self.c1).times(&self.c0.minus(&self.c1));
        Self::new(real, mixed.plus(&mixed))
    }
}

#[cfg(test)]
mod tests {
    use ark_bn254::{Fq, Fr};
    use ark_ff::{BigInt, BigInteger, Fp256, MontBackend, MontConfig, UniformRand};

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
        fn check<M: MontConfig<4>>(samples: &[Fp256<MontBackend<M, 4>>]) {
            for a in samples {
                for b in samples {
                    let results = [wasm::sum(a, b), wasm::difference(a, b), wasm::product(a, b)];
                    assert_eq!(results, [*a + b, *a - b, *a * b]);
                }
            }
        }
        check(&samples::<ark_bn254::FqConfig>());
        check(&samples::<ark_bn254::FrConfig>());

        let parts: Vec<Fq> = samples();
        for a in &parts {
            for b in &parts {
                for (x, y) in [
                    (Fq2::new(*a, *b), Fq2::new(*b, *a)),
                    (Fq2::new(*a, *a), Fq2::new(*b, -*b)),
                ] {
                    assert_eq!(wasm::complex_product(&x, &y), x * y);
                }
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
