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
//! multiplications each, where the usual formulas need eleven and more. All buckets are added up
//! together: each round adds neighbouring points, which halves every bucket. The buckets' sums are
//! weighted by the same method (`buckets`). Several lists of points use the same buckets, so that
//! the buckets are weighted only once ([`sum`]).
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

use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};
use ark_ec::{AdditiveGroup, AffineRepr};
use ark_ff::{One, Zero};
use rayon::prelude::*;

use backend::PointRepr;
use buckets::{PreparedPoints, WindowSum};

pub use backend::{Backend, Curve};
pub use digits::{SignedDigits, best_window};
pub use fixed_base::multiples;

/// A list of points, and their scalars as signed digits.
#[derive(Debug)]
pub struct MsmTerm<'a, P: SWCurveConfig> {
    points: &'a [Affine<P>],
    digits: &'a SignedDigits,
}

impl<'a, P: SWCurveConfig> MsmTerm<'a, P> {
    /// Pairs points with their scalars.
    #[must_use]
    pub fn new(points: &'a [Affine<P>], digits: &'a SignedDigits) -> Self {
        Self { points, digits }
    }
}

/// Returns the sum of `scalar * point` over the points of all parts.
///
/// # Panics
///
/// If a part does not have one number for each point, or the parts have windows of different
/// widths.
pub fn sum<P: Curve>(parts: &[MsmTerm<'_, P>]) -> Projective<P> {
    sum_with(Backend::best(), parts)
}

/// Computes [`sum`] with the given backend.
///
/// # Panics
///
/// If a part does not have one number for each point, or the parts have windows of different
/// widths.
pub fn sum_with<P: Curve>(backend: Backend, parts: &[MsmTerm<'_, P>]) -> Projective<P> {
    let Some(first) = parts.first() else {
        return Projective::ZERO;
    };
    let window = first.digits.window();
    for part in parts {
        assert_eq!(
            part.digits.window(),
            window,
            "all parts have windows of the same width"
        );
        assert_eq!(
            part.digits.len(),
            part.points.len(),
            "a number for each point"
        );
    }
    let mut sum = Projective::ZERO;
    for weighed in windows(backend, parts, window).iter().rev() {
        weighed.add_to_double(&mut sum);
    }
    sum
}

/// Returns the sum of `digit * point` over all points, for each window.
///
/// # Panics
///
/// If there are not as many scalars as points.
pub fn window_sums<P: Curve>(points: &[Affine<P>], digits: &SignedDigits) -> Vec<Projective<P>> {
    assert_eq!(digits.len(), points.len(), "a number for each point");
    let parts = [MsmTerm::new(points, digits)];
    let sum = |weighed: &WindowSum<P>| {
        let mut sum = Projective::ZERO;
        weighed.add_to_double(&mut sum);
        sum
    };
    let windows = windows(Backend::best(), &parts, digits.window());
    windows.iter().map(sum).collect()
}

fn windows<P: Curve>(
    backend: Backend,
    parts: &[MsmTerm<'_, P>],
    window: usize,
) -> Vec<WindowSum<P>> {
    match backend {
        Backend::Portable => windows_in::<Affine<P>>((), parts, window),
        #[cfg(target_arch = "x86_64")]
        Backend::Ifma(ifma) => windows_in::<P::Wide>(ifma, parts, window),
    }
}

/// Number of points that are processed together. A point counts once for each window that is
/// processed at the same time. More points at once are faster, because they share inversions, as
/// long as they fit into the processor's cache.
const POINTS_TOGETHER: usize = 1 << 15;

fn windows_in<F: PointRepr>(
    processor: F::Processor,
    parts: &[MsmTerm<'_, F::Curve>],
    window: usize,
) -> Vec<WindowSum<F::Curve>> {
    let entered: Vec<_> = parts.iter().map(PreparedPoints::<F>::new).collect();
    let points: usize = entered.iter().map(PreparedPoints::len).sum();
    let windows = parts[0].digits.windows();
    let together = (POINTS_TOGETHER / points.max(1)).clamp(1, windows);
    let together = windows.div_ceil(windows.div_ceil(together));
    let sums: Vec<_> = (0..windows.div_ceil(together))
        .into_par_iter()
        .map(|chunk| {
            let from = chunk * together;
            let range = from..windows.min(from + together);
            buckets::window_sums(processor, &entered, range, window)
        })
        .collect();
    sums.into_iter().flatten().collect()
}

/// Returns the sum of `scalar * point` over all points.
///
/// # Panics
///
/// If there are not as many scalars as points.
pub fn msm<P: Curve>(points: &[Affine<P>], numbers: &[ark_bn254::Fr]) -> Projective<P> {
    let digits = SignedDigits::new(numbers, best_window(long_products(points, numbers)));
    sum(&[MsmTerm::new(points, &digits)])
}

/// Counts the products that need an addition in most windows: the point is not infinity, and the
/// scalar is neither 0 nor 1.
#[must_use]
pub fn long_products<P: Curve>(points: &[Affine<P>], numbers: &[ark_bn254::Fr]) -> usize {
    let pairs = points.iter().zip(numbers);
    let long =
        pairs.filter(|(point, number)| !(point.is_zero() || number.is_zero() || number.is_one()));
    long.count()
}

#[cfg(test)]
mod tests {
    use ark_bn254::Fr;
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
            let digits = SignedDigits::new(&numbers, best_window(count));
            let part = MsmTerm::new(&points, &digits);
            let expected = one_by_one(&points, &numbers);
            assert_eq!(sum_with(backend, &[part]), expected, "{count} points");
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
    fn msm_of_several_point_lists_matches_the_naive_sum() {
        let mut random = ark_std::test_rng();
        let (left, left_numbers) = crowded::<ark_bn254::g1::Config>(100, &mut random);
        let (right, right_numbers) = crowded(50, &mut random);
        let digits = SignedDigits::new(&left_numbers, 6);
        let others = SignedDigits::new(&right_numbers, 6);
        let together = sum(&[MsmTerm::new(&left, &digits), MsmTerm::new(&right, &others)]);
        let expected = one_by_one(&left, &left_numbers) + one_by_one(&right, &right_numbers);
        assert_eq!(together, expected);
    }
}
