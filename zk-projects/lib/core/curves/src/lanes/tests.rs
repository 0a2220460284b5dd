//! Compares each operation with arkworks, also for the largest numbers that its bounds allow.
//! Random numbers never come near these.

use std::marker::PhantomData;

use ark_bn254::{Fq, FqConfig, FrConfig};
use ark_ff::{Fp, UniformRand};
use num_bigint::BigUint;

use super::simd::MAX_LANES;
use super::*;
use crate::backend::{Backend, Job};

/// A number of [`Limbs`], with what a test must know about it.
struct Probe<S, M, const W: usize, const L: usize, const BITS: usize>(PhantomData<(S, M)>);

impl<S: Simd, M: MontConfig<W>, const W: usize, const L: usize, const BITS: usize>
    Probe<S, M, W, L, BITS>
{
    /// Returns numbers of `(bound p, load)`, where `bound` is in hundredths.
    fn samples(bound: u64, load: u64) -> Vec<Limbs<S, M, W, L, BITS>> {
        let p = BigUint::from(M::MODULUS);
        let limit = &p * bound / 100_u32;
        let split = |number: &BigUint| -> [u64; L] {
            let bound = |at: usize| if at < L - 1 { 1 << BITS } else { u64::MAX };
            let limb = |at: usize| (number >> (at * BITS)) % bound(at);
            std::array::from_fn(|at| limb(at).try_into().unwrap())
        };

        let mut full = [load * ((1 << BITS) - 1); L];
        full[L - 1] = split(&limit)[L - 1] - load;
        let mut numbers = vec![full, split(&(&limit - 1_u32))];
        for multiple in [0, 1, bound / 100] {
            let near = [
                &p * multiple,
                &p * multiple + 1_u32,
                &p * multiple + &p - 1_u32,
            ];
            numbers.extend(near.iter().filter(|number| **number < limit).map(split));
        }
        let mut random = ark_std::test_rng();
        let mut any = || Fp::<MontBackend<M, W>, W>::rand(&mut random);
        numbers.extend((0..3).map(|_| split(&any().into())));

        // Each number comes in each lane.
        let vector = |first: usize| {
            let limb = |at, lane: usize| numbers[(first + lane) % numbers.len()][at];
            Limbs::from_fn(|at| S::load(&std::array::from_fn(|lane| limb(at, lane))))
        };
        (0..numbers.len()).map(vector).collect()
    }

    fn integer(number: &Limbs<S, M, W, L, BITS>, lane: usize) -> BigUint {
        let limbs = number.0.iter().rev().map(|limb| limb.words()[lane]);
        limbs.fold(BigUint::ZERO, |sum, limb| (sum << BITS) + limb)
    }

    /// Returns the first lanes' elements.
    fn elements(number: &Limbs<S, M, W, L, BITS>) -> Vec<Fp<MontBackend<M, W>, W>> {
        let inverse = Fp::from(BigUint::from(1_u32) << (L * BITS))
            .inverse()
            .unwrap();
        let element = |lane| Fp::from(Self::integer(number, lane)) * inverse;
        (0..S::LANES).map(element).collect()
    }

    /// Checks that `result` is `(bound p, load)`, and has the elements `expected(lane)`.
    #[track_caller]
    fn check(
        result: &Limbs<S, M, W, L, BITS>,
        (bound, load): (u64, u64),
        expected: impl Fn(usize) -> Fp<MontBackend<M, W>, W>,
    ) {
        for (lane, element) in Self::elements(result).into_iter().enumerate() {
            assert_eq!(element, expected(lane));
            assert!(Self::integer(result, lane) * 100_u32 < BigUint::from(M::MODULUS) * bound);
            let mut limbs = result.0.iter().map(|limb| limb.words()[lane]);
            assert!(limbs.all(|limb| limb <= load * ((1 << BITS) - 1)));
        }
    }

    fn check_single_operands() {
        for a in Self::samples(6400, 8) {
            let x = Self::elements(&a);
            Self::check(&a.reduce(), (101, 1), |lane| x[lane]);
            Self::check(&a.carry(), (6400, 2), |lane| x[lane]);
            Self::check(&a.shuffle(|at| at / 2), (6400, 8), |at| x[at / 2]);
            let zeros = x.iter().map(|x| u64::from(*x == 0.into()).wrapping_neg());
            assert!(zeros.eq(a.zero_lanes().words()[..S::LANES].iter().copied()));
        }
        for a in Self::samples(800, 8) {
            assert!(!a.zero_lanes().without(a.maybe_zero_lanes()).any());
        }
        for a in Self::samples(6400, 6) {
            let x = Self::elements(&a);
            a.export(|lane, element| assert_eq!(element, x[lane]));
            Self::check(&Limbs::import(|lane| &x[lane]), (101, 1), |lane| x[lane]);
        }
    }

    fn check_products() {
        let plus = Self::samples(6400, 8);
        let mut result = Limbs::zero();
        for (b, plus) in Self::samples(150, 1).iter().zip(&plus) {
            let (y, z) = (Self::elements(b), Self::elements(plus));
            for a in Self::samples(900, 6) {
                let x = Self::elements(&a);
                Self::check(&a.times(b), (120, 1), |lane| x[lane] * y[lane]);
                result.set_product(&a, b, Some(plus));
                Self::check(&result, (221, 1), |lane| x[lane] * y[lane] + z[lane]);
            }
            for a in Self::samples(250, 1) {
                let x = Self::elements(&a);
                result.set_square(&a, Some(plus));
                Self::check(&result, (221, 1), |lane| x[lane].square() + z[lane]);
            }
        }

        for b in Self::samples(102, 1) {
            let (y, mut factor) = (Self::elements(&b), Limbs::zero_factor());
            b.prepare(&mut factor);
            for a in Self::samples(6400, 6) {
                let x = Self::elements(&a);
                Self::check(&a.times(&b), (195, 1), |lane| x[lane] * y[lane]);
                result.set_multiple(&a, &factor);
                Self::check(&result, (101, 1), |lane| x[lane] * y[lane]);
            }
        }
    }

    /// Checks the operation that only scalars need.
    fn check_compact() {
        for a in Self::samples(6400, 8) {
            let x = Self::elements(&a);
            Self::check(&Limbs::expand(&a.compact()), (6400, 8), |lane| x[lane]);
        }
    }

    /// Checks the operations that only coordinates need.
    fn check_coordinates() {
        for b in Self::samples(1190, 5) {
            let y = Self::elements(&b);
            Self::check(&Limbs::zero().sub::<12, 5>(&b), (1201, 6), |lane| -y[lane]);
        }

        let even_lanes = S::load(&std::array::from_fn(|lane| [u64::MAX, 0][lane % 2]));
        let coordinates = Self::samples(250, 1);
        for a in &coordinates {
            let x = Self::elements(a);
            let mut packed = [[0; W]; MAX_LANES];
            a.pack(|lane, words| packed[lane] = words);
            Self::check(&Limbs::unpack(|lane| &packed[lane]), (250, 1), |lane| {
                x[lane]
            });

            for b in &coordinates {
                let y = Self::elements(b);
                let difference = |lane: usize| [-x[lane], x[lane]][lane % 2] - y[lane];
                Self::check(&a.signed_sub(even_lanes, b), (850, 4), difference);

                let mut square = [*a; 2];
                Limbs::complex_square(&mut square, &[*a, *b], None);
                Self::check(&square[0], (140, 1), |at| x[at].square() - y[at].square());
                Self::check(&square[1], (140, 1), |at| (x[at] + x[at]) * y[at]);
            }
        }

        let (loose, carried) = (Self::samples(900, 6), Self::samples(150, 1));
        for (a, b) in loose
            .iter()
            .flat_map(|a| carried.iter().map(move |b| (a, b)))
        {
            for (c, d) in [(a, b), (&loose[0], &carried[2])] {
                let [w, x, y, z] = [a, c, b, d].map(Self::elements);
                let mut product = [*a; 2];
                Limbs::complex_product(&mut product, &[*a, *c], &[*b, *d], None);
                Self::check(&product[0], (140, 1), |at| w[at] * y[at] - x[at] * z[at]);
                Self::check(&product[1], (140, 1), |at| w[at] * z[at] + x[at] * y[at]);
            }
        }
    }
}

struct Bounds;

impl Job for Bounds {
    type Output = ();

    fn run<E: Engine>(self) {
        type Vector<E> = <<E as Engine>::Lanes<Fq> as Lanes>::Vector;
        macro_rules! check {
            ($($field:ty, $words:literal, $limbs:literal, $bits:literal: $check:ident;)*) => {$(
                Probe::<Vector<E>, $field, $words, $limbs, $bits>::check_single_operands();
                Probe::<Vector<E>, $field, $words, $limbs, $bits>::check_products();
                Probe::<Vector<E>, $field, $words, $limbs, $bits>::$check();
            )*};
        }

        if const { size_of::<E::Lanes<Fq>>() == 5 * size_of::<Vector<E>>() } {
            check! {
                FqConfig, 4, 5, 52: check_coordinates;
                FrConfig, 4, 5, 52: check_compact;
                ark_bls12_381::FqConfig, 6, 8, 52: check_coordinates;
                ark_bls12_381::FrConfig, 4, 5, 52: check_compact;
            }
        } else {
            check! {
                FqConfig, 4, 9, 29: check_coordinates;
                FrConfig, 4, 9, 29: check_compact;
                ark_bls12_381::FqConfig, 6, 14, 28: check_coordinates;
                ark_bls12_381::FrConfig, 4, 9, 29: check_compact;
            }
        }
    }
}

#[test]
fn limbs_match_arkworks_and_keep_their_bounds() {
    for backend in Backend::available() {
        backend.run(Bounds);
    }
}
