//! The Lagrange points from which the initial key of a circuit is computed, as points or as
//! numbers.

use ark_bn254::Fr;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{One, Zero};
use zeroize::{Zeroize, Zeroizing};

use bn254::field::Arithmetic;
use bn254::msm::{msm, multiples};
use bn254::multiply::{Factor, Split, products};

/// The Lagrange points and powers from which an initial key is computed, for a domain of size n.
#[derive(Zeroize)]
pub(crate) struct Basis<E1, E2> {
    /// The n Lagrange points of tau in G1.
    pub(crate) tau_g1: Vec<E1>,
    /// The n Lagrange points of tau in G2.
    pub(crate) tau_g2: Vec<E2>,
    /// The n Lagrange points times alpha, in G1.
    pub(crate) alpha_tau_g1: Vec<E1>,
    /// The n Lagrange points times beta, in G1.
    pub(crate) beta_tau_g1: Vec<E1>,
    /// The Lagrange points with odd index of the domain of size 2n, in G1.
    pub(crate) odd_g1: Vec<E1>,
    /// `tau^i (tau^n - 1)` in G1, for i below [`hashed_powers`](super::circuit::hashed_powers).
    pub(crate) vanishing_g1: Vec<E1>,
    /// The factor for the points L and H of the key: 1, unless the caller knows the secret delta
    /// and divides by it in advance.
    pub(crate) inverse_delta: Fr,
    pub(crate) alpha_g1: E1,
    pub(crate) beta_g1: E1,
    pub(crate) beta_g2: E2,
}

/// A point of type `P`, or its discrete logarithm: a value that can be multiplied by coefficients
/// and summed.
pub(crate) trait Element<P>: Copy + Send + Sync {
    /// The sum before its conversion to a point.
    type Sum: Send;

    /// Returns the sum of the elements times their coefficients.
    fn sum(terms: impl Iterator<Item = (Fr, Self)>) -> Self::Sum;

    /// Converts sums to points.
    fn points(sums: Vec<Self::Sum>) -> Vec<P>;
}

/// Smallest number of terms for which a multi-scalar multiplication is faster than single products.
const MIN_MSM_TERMS: usize = 64;

impl<C: Split> Element<Self> for Affine<C> {
    type Sum = Projective<C>;

    fn sum(terms: impl Iterator<Item = (Fr, Self)>) -> Projective<C> {
        let minus_one = -Fr::one();
        let mut sum = Projective::<C>::zero();
        let mut bases = Vec::new();
        let mut scalars = Vec::new();
        for (coefficient, point) in terms {
            if coefficient.is_one() {
                sum += point;
            } else if coefficient == minus_one {
                sum -= point;
            } else {
                bases.push(point);
                scalars.push(coefficient);
            }
        }

        if bases.len() < MIN_MSM_TERMS {
            let factors = scalars.into_iter().map(Factor::new::<C>);
            let pairs: Vec<_> = factors.zip(bases).collect();
            products(&pairs)
                .into_iter()
                .fold(sum, |sum, product| sum + product)
        } else {
            sum + msm(&bases, &scalars)
        }
    }

    fn points(sums: Vec<Projective<C>>) -> Vec<Self> {
        Projective::normalize_batch(&sums)
    }
}

/// A point represented by its discrete logarithm. The logarithm is secret, because tau can be
/// computed from it.
#[derive(Clone, Copy, Zeroize)]
pub(crate) struct DiscreteLog(pub(crate) Fr);

impl<C: Split> Element<Affine<C>> for DiscreteLog {
    type Sum = Fr;

    fn sum(terms: impl Iterator<Item = (Fr, Self)>) -> Fr {
        let products = terms.map(|(coefficient, Self(log))| coefficient.times(&log));
        products.fold(Fr::zero(), |sum, product| sum.plus(&product))
    }

    fn points(sums: Vec<Fr>) -> Vec<Affine<C>> {
        multiples(Affine::generator(), &Zeroizing::new(sums))
    }
}
