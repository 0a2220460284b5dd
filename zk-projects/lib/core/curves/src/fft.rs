//! The FFTs of a Groth16 prover: from the values of A(X) and B(X) on a domain of n roots of unity
//! to those of `A(X) B(X) - C(X)` on its odd coset, where C equals A B on the domain.
//!
//! A transform is a tree of remainders. The remainder of a polynomial modulo `X^2h - t^2` has the
//! halves `low + X^h high`. A block of h *butterflies* turns it into the remainders modulo `X^h -
//! t` and `X^h + t`, which are `low + t high` and `low - t high`. The leaves are the polynomial's
//! values, in bit-reversed order. All butterflies of a block have the same *twiddle factor* t, for
//! A, B and C, so it pays to prepare it.
//!
//! With k lanes, lane l holds the rows that are l modulo k. They form a tree of their own, below
//! the remainder modulo `X^(n/k) - w^(l n/k)`. Only the step from the domain's k remainders to
//! those of the coset mixes the lanes.
//!
//! ```text
//!   values on the domain  --inverse-->  k remainders  --mix-->  k remainders  --forward-->  values on the coset
//! ```

pub mod parts;

use ark_ff::{BigInteger, Field, PrimeField};
use ark_poly::{EvaluationDomain, Radix2EvaluationDomain};
use rayon::prelude::*;

use crate::backend::{Backend, Job};
use crate::field::{Arithmetic, Montgomery};
use crate::lanes::simd::{MAX_LANES, Simd, prefetch};
use crate::lanes::{Engine, Prime, PrimeLanes};
use crate::scalar::Scalar;
use crate::{ScalarField, Wiped, parallel};

/// Number of vectors that one thread processes at a time.
const VECTORS_PER_TASK: usize = 1 << 8;

/// Returns the root of unity of order `size` that snarkjs uses: a power of 5, which is the smallest
/// number without a square root. On BLS12-381, arkworks would take a power of 7.
///
/// # Panics
///
/// If `size` is not a power of two, or the field has no such root. Both curves have 2^28.
#[must_use]
pub fn root_of_unity<F: PrimeField>(size: usize) -> F {
    assert!(size.is_power_of_two() && size.ilog2() <= F::TWO_ADICITY);
    let mut order = F::MODULUS;
    order.sub_with_borrow(&1_u64.into());
    F::from(5_u64).pow(order >> size.ilog2())
}

/// Returns the powers of [`root_of_unity`] as a domain for arkworks' FFT.
///
/// # Panics
///
/// As that function.
#[must_use]
pub fn domain<F: PrimeField>(size: usize) -> Radix2EvaluationDomain<F> {
    let root = root_of_unity::<F>(size);
    Radix2EvaluationDomain {
        group_gen: root,
        group_gen_inv: root.pow([size as u64 - 1]),
        ..EvaluationDomain::new(size).expect("the field has this root")
    }
}

/// Returns a polynomial's values on the [`domain`] of `size` points. It has at most as many
/// coefficients.
#[inline(never)]
pub fn evaluate<F: PrimeField>(coefficients: &[F], size: usize) -> Vec<F> {
    domain::<F>(size).fft(coefficients)
}

/// The values of A and of B on the domain, each times `scale`. See [`ScalarField::quotient`].
pub struct Rows<F: Copy> {
    /// The values of A. Their number is a power of two, up to 2^27.
    pub a: Wiped<F>,
    /// As many values of B.
    pub b: Wiped<F>,
    /// A factor that is not zero.
    pub scale: F,
}

impl<F: Copy> Rows<F> {
    pub(crate) fn quotient(self, backend: Backend) -> Wiped<Scalar>
    where
        Self: Job<Output = Wiped<Scalar>>,
    {
        assert!(self.a.len().is_power_of_two() && self.a.len() == self.b.len());
        match self.a.len() {
            ..MAX_LANES => Backend::SINGLE_LANE.run(self),
            _ => backend.run(self),
        }
    }
}

impl<F: ScalarField + Prime> Job for Rows<F> {
    type Output = Wiped<Scalar>;

    fn run<E: Engine>(self) -> Wiped<Scalar> {
        let n = self.a.len();
        let shift = root_of_unity::<F>(2 * n);
        let root = shift.square();
        let scale = self.scale.square();

        let mut values = load::<E::Lanes<F>>([self.a, self.b]);
        let count = values.len();
        let factor = &mut E::Lanes::<F>::zero_factor();
        let inverse = Tree::<E::Lanes<F>>::new(root.pow([n as u64 - 1]), F::ONE, count);
        inverse.transform::<false>(&mut values, Block::ROOT, factor);
        mix::<E::Lanes<F>>(&mut values, shift);
        let forward = Tree::<E::Lanes<F>>::new(root, shift, count);
        forward.transform::<true>(&mut values, Block::ROOT, factor);
        store::<E::Lanes<F>>(&values, scale)
    }
}

/// Neighbouring rows of A, B and C.
type Values<L> = [<L as PrimeLanes>::Compact; 3];

/// Reverses the bits of `index` modulo `count`, a power of two.
fn bit_reversed(index: usize, count: usize) -> usize {
    let unused = usize::BITS - count.ilog2();
    index.reverse_bits().unbounded_shr(unused)
}

/// Returns the leaves of the domain, as `(1.2 p, load 1)`.
fn load<L: PrimeLanes<Field: ScalarField>>([a, b]: [Wiped<L::Field>; 2]) -> Wiped<Values<L>> {
    let count = a.len() / L::LANES;
    let leaves = (0..count).into_par_iter().with_min_len(VECTORS_PER_TASK);
    let leaves = leaves.map(|index| {
        let first = bit_reversed(index, count) * L::LANES;
        L::Vector::run(
            #[inline(always)]
            || {
                let a = L::import(|lane| &a[first + lane]);
                let b = L::import(|lane| &b[first + lane]);
                [a.compact(), b.compact(), a.times(&b).compact()]
            },
        )
    });
    Wiped(leaves.collect())
}

/// Returns `(A B - C) / scale` for the leaves of the coset, which are `(56 p, load 4)`.
fn store<L: PrimeLanes<Field: ScalarField>>(
    values: &[Values<L>],
    scale: L::Field,
) -> Wiped<Scalar> {
    // This factor also removes the Montgomery factor, so an element's words are the integer.
    let factor = L::Field::INVERSE_RADIX / scale;

    let mut scalars = Wiped(vec![Scalar::default(); values.len() * L::LANES]);
    let tasks = scalars.chunks_mut(VECTORS_PER_TASK * L::LANES);
    parallel::map(tasks.enumerate(), |(task, scalars)| {
        L::Vector::run(
            #[inline(always)]
            || {
                let factor = L::splat(&factor);
                for (at, scalars) in scalars.chunks_mut(L::LANES).enumerate() {
                    let leaf =
                        |at| &values[bit_reversed(task * VECTORS_PER_TASK + at, values.len())];
                    prefetch(leaf(at + 2));
                    let [a, b, c] = leaf(at);
                    let product = L::expand(a).reduce().times(&L::expand(b).reduce());
                    // The difference is (3.2 p, load 3).
                    let difference = product.sub::<2, 1>(&L::expand(c).reduce());
                    difference.times(&factor).export(|lane, element| {
                        scalars[lane] = Scalar::from_integer::<L::Field>(*element.words());
                    });
                }
            },
        );
    });
    scalars
}

/// Turns the remainders of the domain, each times n / k, into those of the coset. `shift` is the
/// coset's first point. Takes `(1.2 p, load 1)`, and gives `(1.01 p, load 1)`.
fn mix<L: PrimeLanes<Field: ScalarField>>(values: &mut [Values<L>], shift: L::Field) {
    let k = L::LANES;
    let entries = half_entries(shift, values.len(), k);

    // The entry depends only on the distance of two lanes. So the lanes l and l + k/2 of the result
    // are P + M and P - M, where P needs only the sums of such pairs of lanes, and M only their
    // differences. The lower lanes compute M, and the upper ones -P.
    let half = k.div_ceil(2);
    let column = |from: usize| {
        let entry = |to: usize| entries[(k + to - from) % k];
        let lanes = Vec::from_iter((0..k).map(|to| match k {
            1 => entry(0) + entry(0),
            _ if to < half => entry(to) - entry(to + half),
            _ => entry(to) + entry(to + half),
        }));
        let mut factor = L::zero_factor();
        L::Vector::run(
            #[inline(always)]
            || L::import(|to| &lanes[to]).prepare(&mut factor),
        );
        factor
    };
    let columns = Vec::from_iter((0..half).map(column));
    let upper = std::array::from_fn(|lane| u64::from(lane >= half).wrapping_neg());

    let tasks = values.as_flattened_mut().chunks_mut(VECTORS_PER_TASK);
    parallel::map(tasks, |values| {
        L::Vector::run(
            #[inline(always)]
            || {
                for compact in values {
                    let value = L::expand(compact);
                    *compact = mix_lanes(&value, &columns, L::Vector::load(&upper)).compact();
                }
            },
        );
    });
}

/// Returns half of the entries of the matrix of [`mix`] for `k` lanes with this number of `rows`
/// each. Entry d leads from any lane l to the lane l + d.
fn half_entries<F: ScalarField>(shift: F, rows: usize, k: usize) -> Vec<F> {
    // Write the polynomial as the sum of `X^(j n/k) p_j`, and g for `shift^(n/k)`. Remainder l of
    // the domain is the sum of `g^(2 l j) p_j`, and that of the coset the sum of `g^((2 l + 1) j)
    // p_j`. An inverse transform of size k gives the p_j, and so a matrix.
    let g = shift.pow([rows as u64]);
    let scale = F::ONE / F::from((2 * rows * k) as u64);
    let entry = |distance: usize| {
        let step = g.pow([2 * distance as u64 + 1]);
        powers(step).take(k).sum::<F>() * scale
    };
    Vec::from_iter((0..k).map(entry))
}

/// Multiplies the lanes by the matrix of [`mix`]. `upper` is the mask of the upper half.
#[inline(always)]
fn mix_lanes<L: PrimeLanes>(value: &L, columns: &[L::Factor], upper: L::Vector) -> L {
    let mut term = L::zero();
    let mut sum = L::zero();
    let half = L::LANES / 2;
    if half == 0 {
        term.set_multiple(value, &columns[0]);
        return term;
    }

    // A pair is (8.5 p, load 4), and the sum of up to four terms (4.1 p, load 4).
    for (from, column) in columns[..half].iter().enumerate() {
        let pair = value
            .shuffle(|_| from)
            .signed_sub(upper, &value.shuffle(|_| from + half));
        term.set_multiple(&pair, column);
        sum = sum.add(&term);
    }
    let sum = sum.reduce();
    sum.signed_sub(upper, &sum.shuffle(|lane| lane ^ half))
        .reduce()
}

fn powers<F: Arithmetic>(base: F) -> impl Iterator<Item = F> {
    std::iter::successors(Some(F::ONE), move |power| Some(power.times(&base)))
}

/// A node of a [`Tree`].
#[derive(Clone, Copy)]
struct Block {
    depth: usize,
    /// The position among the blocks of this depth.
    index: usize,
}

impl Block {
    const ROOT: Self = Self { depth: 0, index: 0 };

    fn child(self, which: usize) -> Self {
        Self {
            depth: self.depth + 1,
            index: 2 * self.index + which,
        }
    }
}

/// The twiddle factors of a transform. That of block b at depth d is `depths[d] * blocks[b]`.
struct Tree<L: PrimeLanes> {
    depths: Vec<L>,
    /// Roots of unity in bit-reversed order.
    blocks: Vec<L::Field>,
}

impl<L: PrimeLanes<Field: ScalarField>> Tree<L> {
    /// Creates the tree for `count` vectors, whose row i belongs to the point `shift * root^i`.
    fn new(root: L::Field, shift: L::Field, count: usize) -> Self {
        let mut tree = Self {
            depths: Vec::new(),
            blocks: vec![L::Field::ONE],
        };
        for depth in 0..count.ilog2() {
            let half = [(count >> (depth + 1)) as u64];
            let first = shift.pow(half);
            let step = root.pow(half);
            let lanes = Vec::from_iter(powers(step).take(L::LANES).map(|power| power * first));
            tree.depths.push(L::Vector::run(
                #[inline(always)]
                || L::import(|lane| &lanes[lane]),
            ));

            if depth > 0 {
                let step = step.pow([L::LANES as u64]);
                tree.blocks.extend_from_within(..);
                let later = tree.blocks[1 << (depth - 1)..].chunks_mut(1 << 12);
                parallel::map(later, |blocks| {
                    blocks
                        .iter_mut()
                        .for_each(|block| *block = block.times(&step));
                });
            }
        }
        tree
    }

    /// Goes from a remainder to its leaves if `FORWARD`. Otherwise goes back, if the tree has the
    /// inverse roots, and multiplies by the number of leaves. `factor` is scratch space.
    fn transform<const FORWARD: bool>(
        &self,
        values: &mut [Values<L>],
        block: Block,
        factor: &mut L::Factor,
    ) {
        if values.len() < 2 {
            return;
        }
        let (low, high) = values.split_at_mut(values.len() / 2);
        if FORWARD {
            self.butterflies::<FORWARD>(low, high, block, factor);
        }
        if low.len() >= VECTORS_PER_TASK {
            self.transform_in_parallel::<FORWARD>(low, high, block);
        } else if low.len() > 1 {
            self.transform::<FORWARD>(low, block.child(0), factor);
            self.transform::<FORWARD>(high, block.child(1), factor);
        }
        if !FORWARD {
            self.butterflies::<FORWARD>(low, high, block, factor);
        }
    }

    #[inline(never)]
    fn transform_in_parallel<const FORWARD: bool>(
        &self,
        low: &mut [Values<L>],
        high: &mut [Values<L>],
        block: Block,
    ) {
        parallel::map([(low, 0), (high, 1)], |(values, which)| {
            self.transform::<FORWARD>(values, block.child(which), &mut L::zero_factor());
        });
    }

    fn butterflies<const FORWARD: bool>(
        &self,
        low: &mut [Values<L>],
        high: &mut [Values<L>],
        block: Block,
        factor: &mut L::Factor,
    ) {
        if low.len() > VECTORS_PER_TASK {
            let tasks = low.chunks_mut(VECTORS_PER_TASK);
            parallel::map(
                tasks.zip(high.chunks_mut(VECTORS_PER_TASK)),
                |(low, high)| {
                    self.butterflies::<FORWARD>(low, high, block, &mut L::zero_factor());
                },
            );
            return;
        }

        L::Vector::run(
            #[inline(always)]
            || {
                let twiddle = self.depths[block.depth].times(&L::splat(&self.blocks[block.index]));
                let low = low.as_flattened_mut();
                let high = high.as_flattened_mut();
                // A few products do not pay for preparing the factor.
                if low.len() < 6 {
                    butterflies::<L, FORWARD>(
                        low,
                        high,
                        #[inline(always)]
                        |product, value| product.set_product(value, &twiddle, None),
                    );
                } else {
                    twiddle.prepare(factor);
                    butterflies::<L, FORWARD>(
                        low,
                        high,
                        #[inline(always)]
                        |product, value| product.set_multiple(value, factor),
                    );
                }
            },
        );
    }
}

/// Computes the butterflies of a block. `twiddle` multiplies `(56 p, load 4)` by at most 1.02 p.
/// The product is carried, and below `56 * 1.02 p / 69 + 1.03 p`, which is less than 1.9 p.
#[inline(always)]
fn butterflies<L: PrimeLanes, const FORWARD: bool>(
    low: &mut [L::Compact],
    high: &mut [L::Compact],
    twiddle: impl Fn(&mut L, &L),
) {
    let mut product = L::zero();
    for (low, high) in low.iter_mut().zip(high) {
        if FORWARD {
            // The values grow by at most 2 p at each of up to 27 depths: (56 p, load 4).
            twiddle(&mut product, &L::expand(high));
            let a = L::expand(low).carry();
            *low = a.add(&product).compact();
            *high = a.sub::<2, 1>(&product).compact();
        } else {
            // The difference is (3.2 p, load 3), so the values stay (1.2 p, load 1).
            let a = L::expand(low);
            let b = L::expand(high);
            *low = a.add(&b).reduce().compact();
            twiddle(&mut product, &a.sub::<2, 1>(&b));
            *high = product.compact();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<F: ScalarField + Prime>(a: &[F], b: &[F], scale: F) {
        let domain = domain::<F>(a.len());
        let coset = domain.get_coset(root_of_unity(2 * a.len())).unwrap();
        let c = domain.mul_polynomials_in_evaluation_domain(a, b);
        let [on_a, on_b, on_c] = [a, b, &c].map(|values| coset.fft(&domain.ifft(values)));
        let expected = (0..a.len()).map(|row| on_a[row] * on_b[row] - on_c[row]);
        let expected = Scalar::from_elements(&Vec::from_iter(expected));

        for backend in Backend::available() {
            let [a, b] = [a, b].map(|rows| Wiped(rows.iter().map(|row| scale * row).collect()));
            let size = a.len();
            let quotient = Rows { a, b, scale }.quotient(backend);
            assert!(*quotient == *expected, "{backend:?}: {size} rows");
        }
    }

    #[test]
    fn quotient_matches_arkworks() {
        fn check_field<F: ScalarField + Prime>() {
            let mut random = ark_std::test_rng();
            for log2 in [0, 1, 2, 3, 4, 5, 8, 15] {
                let mut rows = || Vec::from_iter((0..1 << log2).map(|_| F::rand(&mut random)));
                check(&rows(), &rows(), rows()[0]);
            }
        }
        check_field::<ark_bn254::Fr>();
        check_field::<ark_bls12_381::Fr>();
    }

    #[test]
    fn quotient_of_extreme_rows_matches_arkworks() {
        fn check_field<F: ScalarField + Prime>() {
            let highest = -F::INVERSE_RADIX;
            for pattern in [
                [F::ZERO; 2],
                [highest; 2],
                [highest, F::ZERO],
                [F::ONE, -F::ONE],
            ] {
                check(&pattern.repeat(128), &[highest; 256], F::ONE);
            }
        }
        check_field::<ark_bn254::Fr>();
        check_field::<ark_bls12_381::Fr>();
    }
}
