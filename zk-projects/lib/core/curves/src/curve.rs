//! The supported curves, as types and as names.

use std::fmt;

#[cfg(not(target_family = "wasm"))]
use ark_bls12_381::Bls12_381;
use ark_bn254::Bn254;
use ark_ec::pairing::Pairing;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ff::{BigInt, Field, PrimeField};

use crate::backend::Backend;
use crate::encoding::Encoded;
use crate::fft::Rows;
use crate::field::Montgomery;
use crate::scalar::Scalar;
use crate::{Group, Wiped};

/// A pairing-friendly curve: [`Bn254`] or [`Bls12_381`].
pub trait Curve:
    Pairing<
        ScalarField = <Self as Curve>::Fr,
        BaseField = <Self as Curve>::Fq,
        TargetField: Field<BasePrimeField = <Self as Curve>::Fq>,
        G1 = G1Projective<Self>,
        G1Affine = G1Affine<Self>,
        G2 = G2Projective<Self>,
        G2Affine = G2Affine<Self>,
    >
{
    /// The curve as a value.
    const NAME: CurveName = Self::Fr::CURVE;

    /// The scalars: the integers modulo the order r of G1 and G2.
    type Fr: ScalarField;
    /// The coordinates of G1: the integers modulo q.
    type Fq: Montgomery + Encoded;
    /// The group G1.
    type Group1: Group<ScalarField = Self::Fr, BaseField = Self::Fq>;
    /// The group G2, whose coordinates are pairs.
    type Group2: Group<ScalarField = Self::Fr, BaseField: Field<BasePrimeField = Self::Fq>>;
}

/// A scalar of the curve `E`.
pub type Fr<E> = <E as Curve>::Fr;
/// A coordinate in G1.
pub type Fq<E> = <E as Curve>::Fq;
/// A point of G1, as it is stored.
pub type G1Affine<E> = Affine<<E as Curve>::Group1>;
/// A point of G2, as it is stored.
pub type G2Affine<E> = Affine<<E as Curve>::Group2>;
/// A point of G1, as it is added.
pub type G1Projective<E> = Projective<<E as Curve>::Group1>;
/// A point of G2, as it is added.
pub type G2Projective<E> = Projective<<E as Curve>::Group2>;

/// The scalars of a [`Curve`]. The modulus is below 2^255.
pub trait ScalarField: Montgomery<BigInt = BigInt<4>> {
    /// The curve with these scalars.
    const CURVE: CurveName;

    /// Returns the values of `A(X) B(X) - C(X)` on the coset: the 2n-th roots of unity that are not
    /// n-th roots. See [`crate::fft`].
    ///
    /// # Panics
    ///
    /// If the fields of `rows` are not as documented.
    fn quotient(rows: Rows<Self>) -> Wiped<Scalar>;
}

macro_rules! curve {
    ($curve:ident, $library:ident) => {
        impl Curve for $curve {
            type Fr = $library::Fr;
            type Fq = $library::Fq;
            type Group1 = $library::g1::Config;
            type Group2 = $library::g2::Config;
        }

        impl ScalarField for $library::Fr {
            const CURVE: CurveName = CurveName::$curve;

            #[inline(never)]
            fn quotient(rows: Rows<Self>) -> Wiped<Scalar> {
                rows.quotient(Backend::current())
            }
        }
    };
}

curve!(Bn254, ark_bn254);
// The program for browsers has only BN254.
#[cfg(not(target_family = "wasm"))]
curve!(Bls12_381, ark_bls12_381);

/// Evaluates an expression in which a type name stands for the curve with a [`CurveName`].
///
/// ```
/// use curves::{CurveName, G1Affine, with_curve};
///
/// let bytes = with_curve!(CurveName::Bls12_381, E => size_of::<G1Affine<E>>());
/// assert_eq!(bytes, 96);
/// ```
#[macro_export]
macro_rules! with_curve {
    ($name:expr, $curve:ident => $body:expr) => {
        match $name {
            $crate::CurveName::Bn254 => {
                type $curve = $crate::Bn254;
                $body
            }
            $crate::CurveName::Bls12_381 => {
                type $curve = $crate::Bls12_381;
                $body
            }
        }
    };
}

/// Compiles generic functions for each curve in the calling crate, and with its optimisation level.
///
/// Rust compiles a generic function again in each crate that calls it, unless the function is
/// `#[inline(never)]` and a dependency has compiled it. The linker drops those that nobody calls.
#[macro_export]
macro_rules! compile_for_each_curve {
    ($curve:ident => $($function:expr),* $(,)?) => {
        #[cfg(not(target_family = "wasm"))]
        #[doc(hidden)]
        #[inline(never)]
        pub fn compile_for_each_curve(name: $crate::CurveName) {
            $crate::with_curve!(name, $curve => {
                std::hint::black_box([$($function as *const ()),*]);
            });
        }
    };
}

/// The name of a [`Curve`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CurveName {
    /// BN254, also called alt_bn128. It has about 100 bits of security.
    Bn254,
    /// BLS12-381, which has about 126 bits of security.
    Bls12_381,
}

impl CurveName {
    /// All supported curves.
    pub const ALL: [Self; 2] = [Self::Bn254, Self::Bls12_381];

    /// Returns the name in the options and files of circom and snarkjs.
    #[must_use]
    pub fn in_snarkjs(self) -> &'static str {
        match self {
            Self::Bn254 => "bn128",
            Self::Bls12_381 => "bls12381",
        }
    }

    /// Returns the curve whose r or q has these bytes, the lowest first.
    #[must_use]
    pub fn with_modulus(bytes: &[u8]) -> Option<Self> {
        let moduli = [
            (Self::Bn254, &ark_bn254::Fr::MODULUS.0[..]),
            (Self::Bn254, &ark_bn254::Fq::MODULUS.0),
            (Self::Bls12_381, &ark_bls12_381::Fr::MODULUS.0),
            (Self::Bls12_381, &ark_bls12_381::Fq::MODULUS.0),
        ];
        let has_bytes = |words: &[u64]| {
            words
                .iter()
                .flat_map(|word| word.to_le_bytes())
                .eq(bytes.iter().copied())
        };
        moduli
            .into_iter()
            .find_map(|(name, words)| has_bytes(words).then_some(name))
    }
}

impl fmt::Display for CurveName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Bn254 => "BN254",
            Self::Bls12_381 => "BLS12-381",
        })
    }
}
