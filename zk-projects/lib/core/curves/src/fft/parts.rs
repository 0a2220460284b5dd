//! The [quotient](super) over BN254 as jobs for threads that share no memory. Each of k *parts*
//! does the work of one of k lanes, so part l has the rows that are l modulo k.
//!
//! ```text
//!           ┌─> interpolate ─┐ ┌─> evaluate ─> rows 0, 2, 4, ...
//!   divide ─┤                ├─┤
//!           └─> interpolate ─┘ └─> evaluate ─> rows 1, 3, 5, ...
//! ```
//!
//! The jobs exchange the words of field elements, and panic on any other bytes.

use ark_bn254::Fr;
use ark_ff::Field;

use super::{Block, Rows, Tree, Values, half_entries, load, root_of_unity, store};
use crate::Wiped;
use crate::encoding::{SCALAR_BYTES, read_doubled_montgomery, write_words};
use crate::field::Montgomery;
use crate::lanes::{Engine, PrimeLanes, SingleLane};
use crate::scalar::Scalar;

/// The largest number of parts. Each one reads the remainders of all, so more would gain little.
pub const MAX_PARTS: usize = 4;

type Lane = <SingleLane as Engine>::Lanes<Fr>;

/// One of `count` parts. That is a power of two, up to [`MAX_PARTS`] and the number of rows.
#[derive(Debug, Clone, Copy)]
pub struct Part {
    /// The number of the part's first row.
    pub index: usize,
    /// Number of parts.
    pub count: usize,
}

/// Returns the arguments of [`interpolate`] for `count` parts, one after the other.
#[must_use]
pub fn divide(rows: &Rows<Fr>, count: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 * rows.a.len() * SCALAR_BYTES);
    for first in 0..count {
        for values in [&rows.a, &rows.b] {
            for value in values[first..].iter().step_by(count) {
                write_words(value.words(), &mut bytes);
            }
        }
    }
    bytes
}

/// Returns the remainders of A, B and C that a part's rows determine.
#[must_use]
pub fn interpolate(rows: &[u8], part: Part) -> Vec<u8> {
    interpolate_with::<Lane>(rows, part)
}

/// Returns a part's rows of the quotient. `remainders` has the results of [`interpolate`] for all
/// parts, one after the other. `scale` is that of the [`Rows`].
#[must_use]
pub fn evaluate(remainders: &[u8], scale: Fr, part: Part) -> Wiped<Scalar> {
    evaluate_with::<Lane>(remainders, scale, part)
}

fn element(bytes: &[u8; SCALAR_BYTES]) -> Fr {
    read_doubled_montgomery(bytes).expect("the previous job has written an element")
}

fn interpolate_with<L: PrimeLanes<Field = Fr>>(rows: &[u8], part: Part) -> Vec<u8> {
    let (a, b) = rows.split_at(rows.len() / 2);
    let elements = |bytes: &[u8]| Wiped(bytes.as_chunks().0.iter().map(element).collect());
    let mut values = load::<L>([a, b].map(elements));

    let size = values.len() * part.count;
    let root = root_of_unity::<Fr>(size).pow([size as u64 - 1]);
    let tree = tree_of::<L>(part, root, Fr::ONE, values.len());
    tree.transform::<false>(&mut values, Block::ROOT, &mut L::zero_factor());

    let mut bytes = Vec::with_capacity(3 * values.len() * SCALAR_BYTES);
    for value in values.as_flattened() {
        L::expand(value).export(|_, element| write_words(element.words(), &mut bytes));
    }
    bytes
}

fn evaluate_with<L: PrimeLanes<Field = Fr>>(
    remainders: &[u8],
    scale: Fr,
    part: Part,
) -> Wiped<Scalar> {
    let (remainders, _) = remainders.as_chunks();
    let size = remainders.len() / 3;
    let shift = root_of_unity::<Fr>(2 * size);
    let mut values = mix::<L>(remainders, shift, part);

    let tree = tree_of::<L>(part, shift.square(), shift, values.len());
    tree.transform::<true>(&mut values, Block::ROOT, &mut L::zero_factor());
    store::<L>(&values, scale.square())
}

/// Returns the tree of a part with this number of `rows`. In the whole transform, row i belongs to
/// the point `shift * root^i`.
fn tree_of<L: PrimeLanes<Field = Fr>>(part: Part, root: Fr, shift: Fr, rows: usize) -> Tree<L> {
    let first = shift * root.pow([part.index as u64]);
    Tree::new(root.pow([part.count as u64]), first, rows)
}

/// Works like [`super::mix`], but returns only the remainders of `part`.
fn mix<L: PrimeLanes<Field = Fr>>(
    remainders: &[[u8; SCALAR_BYTES]],
    shift: Fr,
    Part { index, count }: Part,
) -> Wiped<Values<L>> {
    assert!(count <= MAX_PARTS);
    let rows = remainders.len() / 3 / count;
    let entries = half_entries(shift, rows, count);
    let factors = Vec::from_iter((0..count).map(|from| {
        let half = entries[(count + index - from) % count];
        let mut factor = L::zero_factor();
        L::splat(&(half + half)).prepare(&mut factor);
        factor
    }));

    // The sum of up to four terms is (4.1 p, load 4).
    let mixed = |at: usize| {
        let mut term = L::zero();
        let mut sum = L::zero();
        for (from, factor) in factors.iter().enumerate() {
            let value = element(&remainders[3 * rows * from + at]);
            term.set_multiple(&L::splat(&value), factor);
            sum = sum.add(&term);
        }
        sum.reduce().compact()
    };
    let row = |row: usize| [0, 1, 2].map(|polynomial| mixed(3 * row + polynomial));
    Wiped((0..rows).map(row).collect())
}

#[cfg(test)]
mod tests {
    use ark_ff::UniformRand;

    use super::*;
    use crate::backend::Backend;

    fn check<L: PrimeLanes<Field = Fr>>(size: usize, count: usize) {
        let mut random = ark_std::test_rng();
        let scale = Fr::rand(&mut random);
        let [a, b] = [(); 2].map(|()| Wiped((0..size).map(|_| Fr::rand(&mut random)).collect()));
        let rows = Rows { a, b, scale };

        let divided = divide(&rows, count);
        let parts = (0..count).map(|index| Part { index, count });
        let jobs = divided.chunks(divided.len() / count).zip(parts.clone());
        let remainders =
            Vec::from_iter(jobs.flat_map(|(rows, part)| interpolate_with::<L>(rows, part)));

        let whole = rows.quotient(Backend::SINGLE_LANE);
        for part in parts {
            let expected = whole[part.index..].iter().step_by(count);
            let quotient = evaluate_with::<L>(&remainders, scale, part);
            assert!(quotient.iter().eq(expected), "{part:?} of {size} rows");
        }
    }

    #[test]
    fn parts_give_the_rows_of_the_whole_quotient() {
        for size in [1, 2, 4, 8, 4096] {
            for count in [1, 2, MAX_PARTS].into_iter().filter(|count| *count <= size) {
                check::<Lane>(size, count);
                check::<<u64 as Engine>::Lanes<Fr>>(size, count);
            }
        }
    }
}
