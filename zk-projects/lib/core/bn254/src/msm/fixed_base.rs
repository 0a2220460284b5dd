//! Many multiples of one point. A table holds `digit * 2^(window * index) * point` for each digit
//! of each window, so that a product is a sum of one entry for each window.

use ark_bn254::Fr;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AdditiveGroup, AffineRepr, CurveGroup};
use rayon::prelude::*;

use super::backend::PointRepr;
use super::buckets::{Groups, Scratch, bucket};
use super::digits::max_windows;
use super::{Backend, Curve, SignedDigits, best_window};

/// Number of products that are added up together.
const CHUNK_SIZE: usize = 256;
/// Largest window in bits. The table for a larger one would not fit into the processor's cache.
const MAX_WINDOW: usize = 12;

/// Multiplies `point` by each of the scalars.
#[must_use]
pub fn multiples<P: Curve>(point: Affine<P>, scalars: &[Fr]) -> Vec<Affine<P>> {
    match Backend::best() {
        Backend::Portable => multiples_in::<Affine<P>, P>((), point, scalars),
        #[cfg(target_arch = "x86_64")]
        Backend::Ifma(ifma) => multiples_in::<P::Wide, P>(ifma, point, scalars),
    }
}

fn multiples_in<F: PointRepr<Curve = P>, P: Curve>(
    processor: F::Processor,
    point: Affine<P>,
    scalars: &[Fr],
) -> Vec<Affine<P>> {
    // A wider window means fewer additions for each scalar, but a larger table. `best_window` makes
    // the same trade between points and buckets. A table entry costs about twice as much as a
    // bucket, which has the same effect as half as many scalars.
    let window = best_window(scalars.len() / 2).min(MAX_WINDOW);
    let table = table::<F, P>(point, window);

    let products = |scalars: &[Fr]| {
        // Collect one group of points for each scalar: a table entry for each non-zero digit.
        let digits = SignedDigits::new(scalars, window);
        let mut points = Vec::with_capacity(scalars.len() * table.len());
        let mut sizes = vec![0; scalars.len()];
        for (scalar_index, size) in sizes.iter_mut().enumerate() {
            for (window_index, row) in table.iter().enumerate().take(digits.windows()) {
                let digit = digits.row(window_index)[scalar_index];
                if digit != 0 {
                    // An entry is `[multiple, -multiple]`. The sign selects one without a branch.
                    let entry = &row[bucket(digit)];
                    points.push(entry[usize::from(digit < 0)]);
                    *size += 1;
                }
            }
        }

        // The sum of a group is the product for its scalar.
        let mut sums = vec![F::infinity(); scalars.len()];
        Groups { points, sizes }.drain_sums(processor, &mut Scratch::default(), &mut sums);
        sums.into_iter().map(F::to_affine)
    };
    scalars
        .par_chunks(CHUNK_SIZE)
        .flat_map_iter(products)
        .collect()
}

/// Returns one row for each window. A row contains the multiple for each positive digit, and its
/// negative.
fn table<F: PointRepr<Curve = P>, P: Curve>(point: Affine<P>, window: usize) -> Vec<Vec<[F; 2]>> {
    // The base of row i is `2^(window * i) * point`.
    let doubled = std::iter::successors(Some(point.into_group()), |point| Some(point.double()));
    let windows = max_windows(window);
    let bases: Vec<_> = doubled.step_by(window).take(windows).collect();

    // The absolute value of a signed digit is at most `2^(window - 1)`.
    let row = |base: Affine<P>| {
        let multiples = std::iter::successors(Some(base.into_group()), |sum| Some(*sum + base));
        let multiples: Vec<_> = multiples.take(1 << (window - 1)).collect();
        let multiples = Projective::normalize_batch(&multiples);
        let multiples = multiples.iter().map(F::from_affine);
        multiples.map(|point| [point, point.negated()]).collect()
    };
    Projective::normalize_batch(&bases)
        .into_par_iter()
        .map(row)
        .collect()
}

#[cfg(test)]
mod tests {
    use ark_bn254::{G1Affine, G2Affine};
    use ark_ff::{Field, UniformRand};

    use super::*;

    fn agrees_with_single_products<P: Curve>(point: Affine<P>, scalars: &[Fr]) {
        let expected: Vec<_> = scalars.iter().map(|scalar| point * scalar).collect();
        assert_eq!(multiples(point, scalars), expected);
        assert_eq!(multiples_in::<Affine<P>, P>((), point, scalars), expected);
    }

    #[test]
    fn multiples_match_single_products() {
        let mut random = ark_std::test_rng();
        let mut scalars = vec![-Fr::ONE, Fr::ZERO, Fr::ONE];
        scalars.extend((0..CHUNK_SIZE).map(|_| Fr::rand(&mut random)));
        for count in [0, 1, scalars.len()] {
            agrees_with_single_products(G1Affine::generator(), &scalars[..count]);
            agrees_with_single_products(G2Affine::generator(), &scalars[..count]);
        }
    }
}
