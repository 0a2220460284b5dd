//! Multiplies many points by their scalars in one [`Batch`], so that each step needs one inversion.
//!
//! ```text
//! k1 or k2, made odd   5 -3 15 1 ... -7       up to 32 odd digits of four bits
//! multiples of P       P, 3 P, ... 15 P       for k1; the same multiples of lambda P for k2
//! for each digit       sum = 16 sum + one multiple of P + one of lambda P
//! ```
//!
//! No digit is zero, so all lanes take the same steps: 125 doublings with 7 multiplications each,
//! and 72 additions with 6 each.

use ark_ec::short_weierstrass::Affine;

use super::Factor;
use crate::Wiped;
use crate::affine::{Batch, Point, Reference};
use crate::backend::Job;
use crate::group::{LaneGroup, LanesOf};
use crate::lanes::{Engine, Lanes};

/// Number of points that share their inversions, and whose multiples fit into the cache.
pub(super) const CHUNK_SIZE: usize = 1 << 10;

/// Number of bits of a digit.
const WINDOW: u32 = 4;
/// Number of rows of the table with odd multiples. The next row has 2 P.
const ODD_ROWS: usize = 1 << (WINDOW - 1);

/// The products of finite points and their scalars.
pub(super) struct Products<'a, P: LaneGroup>(pub(super) &'a [&'a (Factor, Affine<P>)]);

impl<P: LaneGroup> Job for Products<'_, P> {
    type Output = Vec<Affine<P>>;

    fn run<E: Engine>(self) -> Vec<Affine<P>> {
        products::<P, LanesOf<P, E>>(self.0)
    }
}

fn products<P: LaneGroup, L: Lanes<Field = P::BaseField>>(
    pairs: &[&(Factor, Affine<P>)],
) -> Vec<Affine<P>> {
    let mut batch = Batch::<L>::with_capacity(pairs.len());
    let table = table(&mut batch, pairs);
    let half = |at: usize, side: usize| pairs[at].0.halves[side];

    // Short scalars need fewer digits, and have no k2.
    let largest = |side| (0..pairs.len()).fold(0, |largest, at| half(at, side).1.max(largest));
    let sides = if largest(1) == 0 { 1 } else { 2 };
    let windows = ((largest(0).max(largest(1)) + 2).ilog2() + 1).div_ceil(WINDOW);

    // Returns the entry of the table for a digit, or for the correction that comes last.
    let entry = |at: usize, side: usize, window: Option<u32>| {
        let (is_negative, k) = half(at, side);
        // The digits are those of k + 1 or k + 2, whichever is odd.
        let (row, is_subtracted) = match window {
            None => (ODD_ROWS * (k & 1) as usize, true),
            Some(window) => {
                // Twice a window's bits minus 15 is odd. These digits add up to the odd number.
                let shifted = k.div_ceil(2) + (1 << (WINDOW * windows - 1));
                let bits = (shifted >> (WINDOW * window)) as i32 & ((1 << WINDOW) - 1);
                let digit = 2 * bits - ((1 << WINDOW) - 1);
                (digit.unsigned_abs() as usize / 2, digit < 0)
            }
        };
        let row = side * (ODD_ROWS + 1) + row;
        Reference::new(row * pairs.len() + at, is_negative != is_subtracted)
    };

    batch.start(pairs.len(), |at| {
        let first = entry(at, 0, Some(windows - 1));
        (&table[first.index()], first.is_negative())
    });
    let mut references = Wiped(vec![Reference::default(); batch.len()]);
    for window in (0..windows).rev().map(Some).chain([None]) {
        let is_first = window == Some(windows - 1);
        if window.is_some() && !is_first {
            (0..WINDOW).for_each(|_| batch.double());
        }
        for side in usize::from(is_first)..sides {
            for (at, reference) in references[..pairs.len()].iter_mut().enumerate() {
                *reference = entry(at, side, window);
            }
            batch.add(&table, &references);
        }
    }

    let mut products = vec![Point::INFINITY; pairs.len()];
    batch.read(0..pairs.len(), |at, product| products[at] = product);
    Point::export(&products)
}

/// Returns a row with each odd multiple of the points and one with their doubles, and then the same
/// for lambda times the points.
fn table<P: LaneGroup, L: Lanes<Field = P::BaseField>>(
    batch: &mut Batch<L>,
    pairs: &[&(Factor, Affine<P>)],
) -> Vec<Point<L>> {
    let count = pairs.len();
    let mut table = Vec::with_capacity(2 * (ODD_ROWS + 1) * count);
    table.resize((ODD_ROWS + 1) * count, Point::INFINITY);
    Point::import(&mut table[..count], |at| &pairs[at].1);

    batch.start(count, |at| (&table[at], false));
    batch.double();
    batch.read(0..count, |at, sum| table[ODD_ROWS * count + at] = sum);

    batch.start(count, |at| (&table[at], false));
    let double = |at: usize| Reference::new(ODD_ROWS * count + at.min(count - 1), false);
    let doubles = Vec::from_iter((0..batch.len()).map(double));
    for row in 1..ODD_ROWS {
        batch.add(&table, &doubles);
        batch.read(0..count, |at, sum| table[row * count + at] = sum);
    }

    // lambda (x, y) = (beta x, y).
    table.extend_from_within(..);
    Point::scale_x(&mut table[(ODD_ROWS + 1) * count..], &P::ENDO_COEFFS[0]);
    table
}
