//! Multi-scalar multiplication (MSM): the sum of `scalar * point` over many points. A prover spends
//! most of its time here.
//!
//! The algorithm is Pippenger's bucket method with signed digits: each scalar is split into windows
//! of a few bits. For each window the points are sorted into buckets by their digit, every bucket
//! is added up, and the sums are weighted by their digits. [Bernstein, Doumen, Lange, Oosterwijk:
//! Faster batch forgery identification][bdlo], section 4, describes the method.
//!
//! Guarantees: the sum is exact for any scalars and any points, also for infinity and repeated
//! points.
//!
//! Limits: its time depends on the scalars, for example on how many are zero. An attacker who can
//! measure a prover's time to microseconds may learn this number, as with every Groth16 prover in
//! use.
//!
//! Almost all additions are of affine points that share an inversion (`batch`): they take six
//! multiplications each, where the usual formulas need eleven and more. Many buckets are added up
//! together: each round adds neighbouring points, which halves every bucket. The buckets' sums are
//! weighted by the same method (`buckets`). The buckets keep their sums, so the points can come in
//! pieces ([`Sum`]). Only one piece is sorted at a time, which bounds the memory.
//!
//! ```text
//!   scalars  --digits-->  3 -1 0 2 ...      one row of digits for each window
//!   points   --sort---->  |b1: P7 -P2 P9| |b2: P1| |b3: P0 P4|     -P goes where P goes
//!            --halve--->  |b1: P7-P2, P9| ...  until each holds one
//!            --weigh--->  1 b1 + 2 b2 + 3 b3
//! ```
//!
//! [bdlo]: https://eprint.iacr.org/2012/549

pub(crate) mod backend;
mod batch;
mod buckets;
mod digits;
mod fixed_base;

use ark_bn254::Fr;
use ark_ec::AdditiveGroup;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ff::{One, Zero};

use buckets::{Buckets, BucketsOf, WindowSum};

pub use backend::{Backend, Curve};
pub use digits::{SignedDigits, best_window};
pub use fixed_base::multiples;

/// Number of points that are sorted into the buckets at a time. A sum is slower if its points come
/// in smaller pieces.
pub const PIECE: usize = 1 << 16;

/// A sum of `scalar * point`, to which points are added piece by piece.
pub struct Sum<P: Curve> {
    window: usize,
    buckets: Box<dyn Buckets<P>>,
}

impl<P: Curve> Sum<P> {
    /// Creates an empty sum that is fastest for this number of [`long_scalars`].
    #[must_use]
    pub fn new(long_scalars: usize) -> Self {
        P::empty_sum(best_window(long_scalars))
    }

    fn with_backend(backend: Backend, window: usize) -> Self {
        let buckets = buckets(backend, window, digits::max_windows(window));
        Self { window, buckets }
    }

    /// Adds the product of each point and its scalar, on all cores.
    ///
    /// # Panics
    ///
    /// If there are not as many scalars as points.
    pub fn add(&mut self, points: &[Affine<P>], scalars: &[Fr]) {
        assert_eq!(scalars.len(), points.len(), "a number for each point");
        for (points, scalars) in points.chunks(PIECE).zip(scalars.chunks(PIECE)) {
            let digits = SignedDigits::new(scalars, self.window);
            self.buckets.add(points, &digits);
        }
    }

    /// Returns the sum of all products.
    pub fn finish(self) -> Projective<P> {
        let mut sum = Projective::ZERO;
        // Horner's rule, from the highest window down.
        for weighed in self.buckets.weigh().iter().rev() {
            weighed.add_to_double(&mut sum);
        }
        sum
    }
}

/// Returns the sum of `scalar * point` over all points.
///
/// # Panics
///
/// If there are not as many scalars as points.
pub fn msm<P: Curve>(points: &[Affine<P>], scalars: &[Fr]) -> Projective<P> {
    let mut sum = Sum::new(long_scalars(scalars));
    sum.add(points, scalars);
    sum.finish()
}

/// Returns the sum of `digit * point` over all points, for each window.
///
/// # Panics
///
/// If there are not as many scalars as points.
pub fn window_sums<P: Curve>(points: &[Affine<P>], digits: &SignedDigits) -> Vec<Projective<P>> {
    assert_eq!(digits.len(), points.len(), "a number for each point");
    let mut buckets = buckets(Backend::best(), digits.window(), digits.windows());
    buckets.add(points, digits);

    let sum = |weighed: &WindowSum<P>| {
        let mut sum = Projective::ZERO;
        weighed.add_to_double(&mut sum);
        sum
    };
    buckets.weigh().iter().map(sum).collect()
}

/// Counts the scalars that need an addition in most windows: all except 0 and 1.
#[must_use]
pub fn long_scalars(scalars: &[Fr]) -> usize {
    let is_long = |scalar: &&Fr| !(scalar.is_zero() || scalar.is_one());
    scalars.iter().filter(is_long).count()
}

/// Returns empty buckets for `windows` windows of `window` bits.
fn buckets<P: Curve>(backend: Backend, window: usize, windows: usize) -> Box<dyn Buckets<P>> {
    match backend {
        Backend::Portable => Box::new(BucketsOf::<Affine<P>>::new((), window, windows)),
        #[cfg(target_arch = "x86_64")]
        Backend::Ifma(ifma) => Box::new(BucketsOf::<P::Wide>::new(ifma, window, windows)),
    }
}

#[cfg(test)]
mod tests {
    use ark_ec::short_weierstrass::SWCurveConfig;
    use ark_ec::{CurveGroup, PrimeGroup};
    use ark_ff::{Field, UniformRand};
    use ark_std::rand::Rng;

    use super::*;

    /// Returns test data with many special cases: equal points, opposite points, infinity and small
    /// scalars.
    fn crowded<P>(count: usize, random: &mut impl Rng) -> (Vec<Affine<P>>, Vec<Fr>)
    where
        P: SWCurveConfig<ScalarField = Fr>,
    {
        let few: Vec<Projective<P>> = (0..3_u64)
            .map(|at| Projective::<P>::generator() * Fr::from(at))
            .collect();
        let point = |random: &mut _| match Rng::gen_range(random, 0..4) {
            0 => few[Rng::gen_range(random, 0..few.len())],
            1 => -few[Rng::gen_range(random, 0..few.len())],
            _ => Projective::rand(random),
        };
        let points: Vec<_> = (0..count).map(|_| point(random)).collect();
        let number = |random: &mut _| match Rng::gen_range(random, 0..5) {
            0 => Fr::zero(),
            1 => Fr::ONE,
            2 => -Fr::ONE,
            _ => Fr::rand(random),
        };
        let numbers = (0..count).map(|_| number(random)).collect();
        (Projective::normalize_batch(&points), numbers)
    }

    fn one_by_one<P: SWCurveConfig<ScalarField = Fr>>(
        points: &[Affine<P>],
        numbers: &[Fr],
    ) -> Projective<P> {
        points
            .iter()
            .zip(numbers)
            .map(|(point, number)| *point * number)
            .sum()
    }

    fn agrees_with_adding_one_by_one<P: Curve>(backend: Backend) {
        let mut random = ark_std::test_rng();
        for count in [0, 1, 2, 3, 7, 64, 65, 300] {
            let (points, numbers) = crowded::<P>(count, &mut random);
            let expected = one_by_one(&points, &numbers);
            for piece in [300, 50, 2] {
                let mut sum = Sum::with_backend(backend, best_window(count));
                for (points, numbers) in points.chunks(piece).zip(numbers.chunks(piece)) {
                    sum.add(points, numbers);
                }
                assert_eq!(sum.finish(), expected, "{count} points, {piece} at a time");
            }
        }
    }

    #[test]
    fn bucket_sum_matches_the_naive_sum() {
        agrees_with_adding_one_by_one::<ark_bn254::g1::Config>(Backend::Portable);
        agrees_with_adding_one_by_one::<ark_bn254::g2::Config>(Backend::Portable);
    }

    #[test]
    fn avx512_bucket_sum_matches_the_naive_sum() {
        if Backend::best() == Backend::Portable {
            // Write to standard error directly: the test runner hides the captured output of tests
            // that pass.
            let line = b"SKIPPED: this processor has no AVX-512 IFMA: bucket sums\n";
            std::io::Write::write_all(&mut std::io::stderr(), line)
                .expect("standard error is writable");
            return;
        }
        agrees_with_adding_one_by_one::<ark_bn254::g1::Config>(Backend::best());
        agrees_with_adding_one_by_one::<ark_bn254::g2::Config>(Backend::best());
    }

    #[test]
    fn msm_of_many_points_matches_naive_sum() {
        let mut random = ark_std::test_rng();
        let (points, numbers) = crowded::<ark_bn254::g1::Config>(5000, &mut random);
        assert_eq!(msm(&points, &numbers), one_by_one(&points, &numbers));
    }

    #[test]
    fn msm_of_more_points_than_one_piece_matches_the_naive_sum() {
        let mut random = ark_std::test_rng();
        let (few, _) = crowded::<ark_bn254::g1::Config>(7, &mut random);
        let points: Vec<_> = few.iter().copied().cycle().take(PIECE + 100).collect();
        let small = |_| Fr::from(random.gen_range(0..1000_u32));
        let numbers: Vec<Fr> = points.iter().map(small).collect();
        let total = |first| numbers.iter().skip(first).step_by(few.len()).sum();
        let totals: Vec<Fr> = (0..few.len()).map(total).collect();
        assert_eq!(msm(&points, &numbers), one_by_one(&few, &totals));
    }
}
