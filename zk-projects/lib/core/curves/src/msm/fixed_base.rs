//! Many multiples of one point. A table holds `digit * 2^start * point` for each positive digit of
//! each window, so that a product is a sum of one entry for each window.

use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AdditiveGroup, AffineRepr, CurveGroup};
use ark_ff::PrimeField;

use super::{Groups, Windows, add_groups};
use crate::affine::{Point, Reference};
use crate::backend::{Backend, Job};
use crate::group::{LaneGroup, LanesOf};
use crate::lanes::{Engine, Lanes};
use crate::parallel;
use crate::scalar::Scalar;

/// Number of products that are added up together.
const CHUNK_SIZE: usize = 1 << 10;
/// Number of scalars that determine the windows. The table for more would not fit into the
/// processor's cache.
const MAX_PLANNED: usize = 1 << 14;

/// Multiplies `point` by each of the scalars.
pub(crate) fn multiples<P: LaneGroup>(
    backend: Backend,
    point: Affine<P>,
    scalars: &[P::ScalarField],
) -> Vec<Affine<P>> {
    if point.is_zero() {
        return vec![point; scalars.len()];
    }
    backend.run(Multiples { point, scalars })
}

struct Multiples<'a, P: LaneGroup> {
    point: Affine<P>,
    scalars: &'a [P::ScalarField],
}

impl<P: LaneGroup> Job for Multiples<'_, P> {
    type Output = Vec<Affine<P>>;

    fn run<E: Engine>(self) -> Vec<Affine<P>> {
        // A wider window means fewer additions for each scalar, but a larger table. A sum makes the
        // same trade, and a table entry costs about four times as much as a bucket.
        let planned = (self.scalars.len() / 4).clamp(1, MAX_PLANNED);
        let longest = Scalar(P::ScalarField::MODULUS_MINUS_ONE_DIV_TWO);
        let windows = Windows::for_scalars(&[&vec![longest; planned]]);
        let table = table::<P, LanesOf<P, E>>(self.point, &windows);

        let products = |scalars: &[P::ScalarField]| {
            let mut groups =
                Groups::with_capacity(scalars.len(), scalars.len() * windows.all.len());
            for (target, scalar) in Scalar::from_elements(scalars).iter().enumerate() {
                let biased = windows.biased(*scalar);
                let mut row = 0;
                let entries = windows.all.iter().filter_map(|window| {
                    let digit = window.digit(&biased);
                    let entry = (digit.unsigned_abs() as usize).checked_sub(1);
                    let entry = entry.map(|entry| Reference::new(row + entry, digit < 0));
                    row += window.buckets();
                    entry
                });
                groups.push(target, entries);
            }

            let mut sums = vec![Point::INFINITY; scalars.len()];
            add_groups(&table, &groups, &mut sums);
            Point::export(&sums)
        };
        parallel::map(self.scalars.chunks(CHUNK_SIZE), products).concat()
    }
}

/// Returns the rows of all windows, one after the other.
fn table<P: LaneGroup, L: Lanes<Field = P::BaseField>>(
    point: Affine<P>,
    windows: &Windows,
) -> Vec<Point<L>> {
    let doubled = std::iter::successors(Some(point.into_group()), |point| Some(point.double()));
    let doubled: Vec<_> = doubled.take(windows.end()).collect();

    let rows = parallel::map(&windows.all, |window| {
        let base = doubled[window.start].into_affine();
        let multiples = std::iter::successors(Some(base.into_group()), |sum| Some(*sum + base));
        let multiples =
            Projective::normalize_batch(&Vec::from_iter(multiples.take(window.buckets())));
        let mut row = vec![Point::INFINITY; multiples.len()];
        Point::import(&mut row, |at| &multiples[at]);
        row
    });
    rows.concat()
}
